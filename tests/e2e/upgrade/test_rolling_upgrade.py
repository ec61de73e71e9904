"""Three managers are upgraded from the latest release with `swarmpy restart`, under load.

Old and new nodes replicate and serve at each step.
"""

import contextlib
import itertools
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
from pathlib import Path

import pytest

import swarmpy
from swarmpy.core.cluster.capabilities import CAPABILITIES, MINIMUM
from swarmpy.errors import SwarmPyError
from tests.e2e.cluster import until
from tests.e2e.hosts import FABRIC, run
from tests.release.checkout import LATEST, environment_for, release_tree
from tests.release.mixed_cluster import WAIT_S, MixedCluster, containers

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(600)]

STACK = """
services:
  web:
    image: swarmpy/hello:1
    ports: ["8080:80"]
    networks: [front]
    stop_grace_period: 1s
    x-swarmpy: {ingress: {host: shop.example}}
    deploy: {replicas: 3}
networks:
  front: {driver: overlay}  # encrypted, so traffic between nodes uses the tunnel
"""
LEASE = "{apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: %s}}"
NEXT_VERSION = "99.0.0"
# Only SwarmPy's DNS server knows this name. The engine's own would answer for "web".
CONTAINER_LOAD = """
rm -f /tmp/stop
while [ ! -e /tmp/stop ]; do
  timeout 15 wget -qO- http://tasks.web/ http://web/ 2>&1 || echo "FAILED $(date +%X)"
  sleep 0.3
done
"""
NUMBERS = itertools.count()


@pytest.fixture
def cluster(make_hosts, tmp_path):
    """Three managers of the release with the default heartbeat, each with one task."""
    release_tree(LATEST)
    cluster = MixedCluster(make_hosts(3))
    first, *others = cluster.hosts
    cluster.init(first)
    for host in others:
        cluster.join(host, "manager")
    until(lambda: cluster.all_ready(first), WAIT_S, "three nodes are ready")
    file = tmp_path / "stack.yaml"
    file.write_text(STACK)
    cluster.swarmpy(first, "stack", "deploy", "-c", str(file), "shop")
    assert [len(containers(host)) for host in cluster.hosts] == [1, 1, 1]
    return cluster


@pytest.fixture(scope="module")
def next_version(tmp_path_factory):
    """The environment that runs a copy of this code with another version number."""
    tree = tmp_path_factory.mktemp("next")
    shutil.copytree(Path(swarmpy.__file__).parent, tree / "swarmpy")
    init = tree / "swarmpy" / "__init__.py"
    init.write_text(init.read_text().replace(f'"{swarmpy.__version__}"', f'"{NEXT_VERSION}"'))
    return environment_for(tree)


def restart(cluster, host, environment=None):
    cluster.upgraded.add(host)
    state_dir = str(cluster.state_dir(host))
    cluster.swarmpy(host, "restart", "--state-dir", state_dir, environment=environment)


def restart_with_release(cluster, host):
    cluster.upgraded.discard(host)
    cluster.swarmpy(host, "restart", "--state-dir", str(cluster.state_dir(host)))


def upgrade_remaining(cluster):
    for host in cluster.hosts:
        if host not in cluster.upgraded:
            restart(cluster, host)


def workload(cluster):
    """Return the running containers and every task that was ever created."""
    tasks = {task.id for task in cluster.rows(cluster.hosts[0]).task}
    return tasks, {host.name: containers(host) for host in cluster.hosts}


def events(cluster):
    return [event.reason for event in cluster.rows(cluster.hosts[0]).event]


def swarmpy_processes(host):
    """Return the command line by pid, for the processes of SwarmPy on a host."""
    found = {}
    for pid in run("ip", "netns", "pids", host.namespace).split():
        with contextlib.suppress(OSError):
            command = Path(f"/proc/{pid}/cmdline").read_text().replace("\0", " ")
            if re.search(r"-m swarmpy\.(daemon|gossip|ingress|traffic)", command):
                found[int(pid)] = command
    return found


@contextlib.contextmanager
def writes_are_kept(cluster):
    """Write through each manager in turn during the block; then find each acknowledged write."""
    acknowledged, stop = set(), threading.Event()

    def write():
        for host in itertools.cycle(cluster.hosts):
            if stop.wait(0.1):
                return
            with contextlib.suppress(SwarmPyError), cluster.client(host) as client:
                acknowledged.add(client.create_config(f"config-{next(NUMBERS)}", b"x").id)

    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield
    finally:
        stop.set()
        writer.join()
    assert len(acknowledged) >= 10
    for host in cluster.hosts:
        assert acknowledged <= {row.id for row in cluster.rows(host).config}


def start_load(enter, targets):
    argv = [*enter, sys.executable, str(Path(__file__).with_name("load.py")), *targets]
    return subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def external_load(targets):
    return start_load(["nsenter", f"--net=/run/netns/{FABRIC}"], targets)


def check_load(process):
    results = json.loads(process.communicate(timeout=WAIT_S)[0])
    print(results)
    assert {name: item["failed"][:5] for name, item in results.items() if item["failed"]} == {}
    assert min(item["succeeded"] for item in results.values()) >= 10


@contextlib.contextmanager
def no_request_fails(cluster):
    """Load every host's ingress, published port, userspace proxy, DNS server and overlay."""
    hosts = cluster.hosts
    targets = [f"shop.example@{host.address}:80" for host in hosts]
    targets += [f"{host.address}:8080" for host in hosts]
    clients = [external_load(targets)]
    clients += [start_load(host.inside(), ["127.0.0.1:8080"]) for host in hosts]
    execs = [
        ["docker", "-H", host.docker_host, "exec", host.docker("ps", "-q").strip()]
        for host in hosts
    ]
    loops = [
        subprocess.Popen([*argv, "sh", "-c", CONTAINER_LOAD], stdout=subprocess.PIPE, text=True)
        for argv in execs
    ]
    try:
        yield
    except BaseException:
        for client in clients:  # they would load the swarm during the remaining tests
            client.kill()
            client.communicate()
        raise
    finally:
        for argv in execs:
            run(*argv, "touch", "/tmp/stop")
        outputs = [loop.communicate(timeout=WAIT_S)[0] for loop in loops]
    for client in clients:
        check_load(client)
    for output in outputs:
        assert [line for line in output.splitlines() if "FAILED" in line or "wget" in line] == []
        assert output.count("hello from") >= 10


def check_versions(cluster):
    """Each node is described by the version that it runs, whichever version the leader has."""
    for node in cluster.rows(cluster.hosts[0]).node:
        is_new = node.status.address in {host.address for host in cluster.upgraded}
        expected = (
            (swarmpy.__version__, sorted(CAPABILITIES)) if is_new else (LATEST, sorted(MINIMUM))
        )
        assert (node.description.swarmpy_version, node.description.capabilities) == expected


def check_replication(cluster, managers):
    """Write through each manager and read through each."""
    written = set()
    for host in managers:
        with cluster.client(host) as client:
            for _ in range(20):
                written.add(client.create_config(f"config-{next(NUMBERS)}", b"x").id)
    for host in managers:
        assert written <= {row.id for row in cluster.rows(host).config}


def check_mixed_swarm(cluster, old, new):
    """Tasks reach each other, and both command lines work with the agents and managers of both."""
    check_versions(cluster)
    tasks = [task for task in cluster.rows(old).task if task.addresses]
    addresses = [task.addresses[0].address.partition("/")[0] for task in tasks]
    script = " && ".join(f"timeout 15 wget -qO- http://{one}/" for one in addresses)
    for host in cluster.hosts:
        pages = host.docker("exec", host.docker("ps", "-q").strip(), "sh", "-c", script)
        assert pages.count("hello from") == len(cluster.hosts)
    name = f"job-{next(NUMBERS)}"
    job = ("--name", name, "--mode", "global-job", "swarmpy/hello:1", "echo", "finished")
    cluster.swarmpy(new, "service", "create", *job)
    assert cluster.swarmpy(old, "service", "logs", name).stdout.count("finished") == 3
    cluster.swarmpy(new, "apply", "-f", "-", stdin=LEASE % name)
    assert name in cluster.swarmpy(old, "kubectl", "get", "leases").stdout


@contextlib.contextmanager
def nothing_is_disturbed(cluster):
    before = workload(cluster)
    with no_request_fails(cluster), writes_are_kept(cluster):
        yield
    assert "NodeDown" not in events(cluster)
    assert workload(cluster) == before


def check_quorum_of_two_versions(cluster):
    """Stop the follower that has the leader's version, so that each write needs both versions."""
    leader = cluster.leader(cluster.hosts[0])
    [same] = [
        host
        for host in cluster.hosts
        if host != leader and (host in cluster.upgraded) == (leader in cluster.upgraded)
    ]
    pid = int((cluster.state_dir(same) / "daemon.pid").read_text())
    with cluster.client(leader) as client:
        os.kill(pid, signal.SIGSTOP)
        try:
            client.create_config(f"config-{next(NUMBERS)}", b"x")
        finally:
            os.kill(pid, signal.SIGCONT)


def check_a_released_leader_leads_a_new_manager(cluster):
    leader = cluster.leader(cluster.hosts[0])
    follower = next(host for host in cluster.hosts if host != leader)
    with nothing_is_disturbed(cluster):
        restart(cluster, follower)
    assert cluster.leader(leader) == leader
    check_mixed_swarm(cluster, leader, follower)
    check_quorum_of_two_versions(cluster)


def check_a_new_leader_leads_a_released_manager(cluster):
    old = cluster.leader(cluster.hosts[0])
    with nothing_is_disturbed(cluster):
        for host in cluster.hosts:
            if host != old and host not in cluster.upgraded:
                restart(cluster, host)
        restart_with_release(cluster, old)  # it hands over the leadership
    leader = cluster.leader(old)
    assert leader in cluster.upgraded
    check_mixed_swarm(cluster, old, leader)
    check_quorum_of_two_versions(cluster)


def check_the_upgrade_ends_with_no_container_restarted(cluster):
    before = workload(cluster)
    upgrade_remaining(cluster)
    check_versions(cluster)
    check_replication(cluster, cluster.hosts)
    assert "NodeDown" not in events(cluster)
    assert workload(cluster) == before


def test_a_rolling_upgrade_fails_no_request_and_restarts_no_container(cluster):
    check_a_released_leader_leads_a_new_manager(cluster)
    check_a_new_leader_leads_a_released_manager(cluster)
    check_the_upgrade_ends_with_no_container_restarted(cluster)


def test_a_manager_goes_back_to_the_release(cluster):
    upgrade_remaining(cluster)
    with nothing_is_disturbed(cluster):
        restart_with_release(cluster, cluster.leader(cluster.hosts[0]))
    check_versions(cluster)
    check_the_upgrade_ends_with_no_container_restarted(cluster)


def test_an_upgrade_to_the_next_version_fails_no_request(cluster, next_version):
    upgrade_remaining(cluster)
    announced = events(cluster).count("NodeRestarting")
    old = {host: swarmpy_processes(host).keys() for host in cluster.hosts}
    leader = cluster.leader(cluster.hosts[0])
    with nothing_is_disturbed(cluster):
        for host in sorted(cluster.hosts, key=lambda host: host != leader):
            restart(cluster, host, next_version)
        until(
            lambda: not any(old[host] & swarmpy_processes(host).keys() for host in old),
            WAIT_S,
            "no process runs the previous version",
        )
    nodes = cluster.json(leader, "node", "ls")
    assert [node["description"]["swarmpy_version"] for node in nodes] == [NEXT_VERSION] * 3
    assert events(cluster).count("NodeRestarting") == announced + 3


def test_a_restart_of_the_engine_fails_no_request_on_other_nodes(cluster):
    upgrade_remaining(cluster)
    before = workload(cluster)
    host, *others = cluster.hosts
    targets = [f"{other.address}:8080" for other in others]
    client = external_load([*targets, *(f"shop.example@{other.address}:80" for other in others)])
    host.stop_engine()
    host.start_engine()
    assert workload(cluster) == before
    check_load(client)


def test_traffic_is_served_while_the_next_daemon_fails_and_ends_with_stop(cluster, tmp_path):
    upgrade_remaining(cluster)
    host, state_dir = cluster.hosts[2], str(cluster.state_dir(cluster.hosts[2]))
    shutil.copytree(Path(swarmpy.__file__).parent, tmp_path / "swarmpy")
    (tmp_path / "swarmpy/daemon/__main__.py").write_text("raise RuntimeError('a broken build')")

    def fail_to_restart():
        argv = ("restart", "--state-dir", state_dir)
        result = cluster.swarmpy(host, *argv, environment=environment_for(tmp_path), check=False)
        assert result.returncode == 5
        assert "RuntimeError: a broken build" in result.stderr

    before = workload(cluster)
    client = external_load([f"shop.example@{host.address}:80"])
    fail_to_restart()
    restart(cluster, host)
    check_load(client)
    assert workload(cluster) == before

    fail_to_restart()
    cluster.swarmpy(host, "stop", "--state-dir", state_dir)
    until(lambda: not swarmpy_processes(host), 10, "no process is left")
    assert containers(host) == before[1][host.name]
