"""Deliberate stops of a volume's node, and the loss of one of two hosts."""

import time

import pytest

from tests.e2e import hosts as test_hosts
from tests.e2e.cluster import Cluster, until
from tests.e2e.standby.test_auto_failover import DELAY_S, Site

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(600)]

STACK = """
services:
  db:
    image: swarmpy/hello:1
    healthcheck: {disable: true}
    restart: always
    command:
      - sh
      - -c
      - trap exit TERM; while :; do echo $$(hostname) $$(date +%s) | tee -a /data/log; sleep 1; done
    volumes: ["data:/data"]
  agent:
    image: swarmpy/hello:1
    healthcheck: {disable: true}
    command: [sh, -c, "echo started; sleep 9999"]
    deploy: {mode: global}
volumes:
  data: {x-swarmpy: {standby: {every: 30s, pool_size: 256m, SETTINGS}}}
"""


@pytest.fixture
def make_site(make_hosts, tmp_path):
    def make(roles, settings=""):
        cluster = Cluster(make_hosts(len(roles)))
        first, *others = cluster.hosts
        cluster.init(first, "--hostname", first.name)
        for host, role in zip(others, roles[1:], strict=True):
            cluster.join(host, role, "--hostname", host.name)
        (tmp_path / "shop.yaml").write_text(STACK.replace("SETTINGS", settings))
        cluster.swarmpy(first, "stack", "deploy", "-c", str(tmp_path / "shop.yaml"), "shop")
        return Site(cluster)

    yield make
    test_hosts.down()


def local(cluster, host, *argv, **options):
    result = cluster.swarmpy(host, *argv, "--state-dir", str(cluster.state_dir(host)), **options)
    print(f"{host.name}$ {' '.join(argv)}\n{result.stdout}{result.stderr}")
    return result


def writer(host):
    return host.docker("ps", "-q", "--filter", "name=shop_db").split()


def test_a_restart_keeps_the_task_and_a_stop_hands_it_over(make_site):
    site = make_site(["manager"] * 3, f"failover: auto, failover_after: {DELAY_S}s")
    cluster, (source, standby) = site.cluster, site.pair()
    (container,) = writer(source)
    local(cluster, source, "restart")
    assert site.pair() == (source, standby)
    assert writer(source) == [container]

    written = source.docker("exec", container, "cat", "/data/log").splitlines()
    started_s = time.time()
    output = local(cluster, source, "stop").stdout
    print(f"the stop took {time.time() - started_s:.1f} s")
    assert f"moved to {standby.name}; nothing was lost" in output
    found = standby.docker("exec", *writer(standby), "cat", "/data/log").splitlines()
    old = [line.split() for line in found if line.split()[0] == written[0].split()[0]]
    assert int(old[-1][1]) >= int(started_s) - 1
    assert found[: len(written)] == written

    # Its standby is stopped now, so the next stop leaves the task where it is.
    local(cluster, source, "start")
    assert site.pair()[0] == standby
    running = writer(standby)
    local(cluster, site.via, "stop")
    assert "Its tasks stay on this node" in local(cluster, standby, "stop").stderr
    time.sleep(DELAY_S + 5)
    assert writer(standby) == running


def test_the_printed_commands_recover_from_the_loss_of_one_of_two_managers(make_site):
    site = make_site(["manager"] * 2)
    cluster = site.cluster
    deployed_ms = time.time() * 1000 + 2000

    def has_copy():
        snapshot = (site.volume().get("standby") or {}).get("snapshot") or {}
        return int(snapshot.get("taken_at_ms", 0)) > deployed_ms

    until(has_copy, 90, "the standby has some writes")
    lost, survivor = sorted(cluster.hosts, key=lambda host: not writer(host))
    lost.power_off()
    lost_s = time.time()
    until(lambda: "NoLeader" in cluster.swarmpy(survivor, "status", check=False).stdout, 30, "")
    for command in ("status", "node ls", "volume failover --force shop_data", "logs shop_db"):
        result = cluster.swarmpy(survivor, *command.split(), check=False)
        print(f"$ {command}\n{result.stdout}{result.stderr}")
        assert result.returncode
        assert "permanently lost, run swarmpy init --force" in result.stdout + result.stderr
    logs = cluster.swarmpy(survivor, "service", "logs", "shop_agent")
    assert logs.stdout == f"shop_agent@{survivor.name} | started\n"
    assert "all other nodes" in logs.stderr

    local(cluster, survivor, "init", "--force-new-cluster")

    def remedies():
        result = cluster.swarmpy(survivor, "status", check=False)
        return result.stdout if "volume failover" in result.stdout else ""

    until(remedies, 60, "status names the failover")
    print(remedies())
    print(cluster.swarmpy(survivor, "volume", "failover", "--force", "shop_data").stdout)
    found = survivor.docker("exec", *writer(survivor), "cat", "/data/log").splitlines()
    assert int(found[0].split()[1]) < lost_s


def test_a_worker_without_its_manager_names_the_restore_and_shows_its_logs(make_site):
    cluster = make_site(["manager", "worker"]).cluster
    manager, worker = cluster.hosts
    assert cluster.swarmpy(worker, "service", "logs", "shop_agent", check=False).returncode
    assert "permanently lost" not in cluster.swarmpy(worker, "node", "ls", check=False).stderr
    manager.power_off()
    until(
        lambda: "permanently lost" in cluster.swarmpy(worker, "node", "ls", check=False).stderr,
        60,
        "",
    )
    assert "restore --repository" in cluster.swarmpy(worker, "status", check=False).stdout
    refused = local(cluster, worker, "init", "--force-new-cluster", check=False)
    assert "restore --repository" in refused.stderr
    assert "started" in cluster.swarmpy(worker, "logs", "shop_agent").stdout


def test_leave_says_what_became_of_each_standby_volume(make_site):
    site = make_site(["manager"] * 3, f"failover: auto, failover_after: {DELAY_S}s")
    cluster, (source, standby) = site.cluster, site.pair()
    output = local(cluster, source, "leave", "--force").stdout
    assert f"moved to {standby.name}; nothing was lost" in output

    (third,) = (host for host in cluster.hosts if host not in (source, standby))
    third.power_off()
    warnings = local(cluster, standby, "leave", "--force").stderr
    assert "volume shop_data was not handed over" in warnings
    assert "Its data stays on this host" in warnings
