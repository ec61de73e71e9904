"""The lifecycle of a five-host swarm: setup, updates and failures."""

import time
from collections.abc import Iterator

import pytest

from tests.e2e.cluster import Cluster, until
from tests.e2e.curl_load import no_failed_request
from tests.e2e.hosts import Host

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def cluster(make_hosts) -> Cluster:
    cluster = Cluster(make_hosts(5))
    h1, h2, h3, h4, h5 = cluster.hosts
    cluster.init(h1)
    for host in (h2, h3):
        cluster.join(host, "manager")
    for host in (h4, h5):
        cluster.join(host, "worker")
    until(lambda: cluster.all_ready(h1), 30, "five nodes are ready")
    return cluster


@pytest.fixture
def hello(cluster: Cluster) -> Iterator[None]:
    """The stack `hello`, with three replicas."""
    cluster.deploy(cluster.hosts[1], "hello.yaml", "hello")
    yield
    remove_stack(cluster, "hello")


@pytest.fixture
def six_replicas(cluster: Cluster, hello: None) -> None:
    """Every host runs a replica of `hello`."""
    cluster.swarmpy(cluster.hosts[0], "service", "scale", "hello_web=6")
    assert all(map(containers, cluster.hosts))
    until(lambda: all(cluster.get(host, 8080) for host in cluster.hosts), 60, "every host serves")


def remove_stack(cluster: Cluster, stack: str) -> None:
    """Remove the swarm's only stack, and check that no container is left."""
    cluster.swarmpy(cluster.hosts[0], "stack", "rm", stack)
    until(
        lambda: not any(host.docker("ps", "-aq").split() for host in cluster.hosts),
        60,
        "no container is left",
    )


def containers(host: Host) -> dict[str, str]:
    """Return container id -> start time for the containers running on a host."""
    ids = host.docker("ps", "-q", "--no-trunc").split()
    if not ids:
        return {}
    # A container may be removed between the two commands; `inspect` still prints the others.
    template = "{{.Id}} {{.State.StartedAt}}"
    lines = host.docker("inspect", "-f", template, *ids, check=False).splitlines()
    return dict(line.split(" ", 1) for line in lines if line)


def agent_on(host: Host) -> str:
    """Return the id of the host's container of the global service `agent`."""
    return host.docker("ps", "-q", "--filter", "label=swarmpy.service=agent")


def pages(cluster: Cluster, host: Host, port: int, times: int = 30) -> set[str]:
    return {cluster.get(host, port) for _ in range(times)}


def test_a_five_node_swarm_is_created_with_one_command_per_host(cluster: Cluster) -> None:
    roles = sorted(node["role"] for node in cluster.json(cluster.hosts[2], "node", "ls"))
    assert roles == ["manager"] * 3 + ["worker"] * 2


def test_init_a_second_time_changes_nothing(cluster: Cluster) -> None:
    result = cluster.swarmpy(
        cluster.hosts[0], "init", "--state-dir", str(cluster.state_dir(cluster.hosts[0])),
        "--advertise-addr", cluster.hosts[0].address, check=False,
    )  # fmt: skip
    assert result.returncode == 1
    assert "is already in a swarm" in result.stderr


@pytest.mark.usefixtures("hello")
def test_every_host_routes_to_every_replica(cluster: Cluster) -> None:
    for host in cluster.hosts:
        found = pages(cluster, host, 8080)
        assert len(found) == 3, f"{host.name} shows {found}"


@pytest.mark.parametrize("replicas", [10, 2])
@pytest.mark.usefixtures("hello")
def test_scaling_reaches_the_requested_replica_count(cluster: Cluster, replicas: int) -> None:
    cluster.swarmpy(cluster.hosts[0], "service", "scale", f"hello_web={replicas}")
    assert len(cluster.running_on(cluster.hosts[0], "hello_web")) == replicas
    running = sum(len(containers(host)) for host in cluster.hosts)
    until(
        lambda: sum(len(containers(host)) for host in cluster.hosts) == replicas,
        60,
        f"{replicas} containers run, not {running}",
    )


def test_an_update_fails_no_request(cluster: Cluster) -> None:
    cluster.deploy(cluster.hosts[0], "rolling-update.yaml", "shop")
    with no_failed_request([f"{cluster.hosts[3].address}:8083"], 2000, cluster.hosts[4].inside()):
        cluster.deploy(
            cluster.hosts[0], "rolling-update.yaml", "shop", HELLO_IMAGE="swarmpy/hello:2"
        )
    assert all("version 2" in page for page in pages(cluster, cluster.hosts[2], 8083, 10))
    remove_stack(cluster, "shop")


@pytest.mark.usefixtures("six_replicas")
def test_tasks_of_a_dead_host_run_elsewhere(cluster: Cluster) -> None:
    victim = cluster.hosts[4]
    victim.power_off()
    cluster_without = [host for host in cluster.hosts if host is not victim]

    def elsewhere() -> int:
        on = cluster.running_on(cluster.hosts[0], "hello_web")
        return sum(address != victim.address for address in on)

    until(
        lambda: elsewhere() == 6,
        60,
        "six replicas run on the hosts that are left",
    )
    assert all(cluster.get(host, 8080) for host in cluster_without)
    victim.power_on()
    cluster.start_node(victim)
    until(lambda: cluster.all_ready(cluster.hosts[0]), 30, "the host is back")
    # It is ready before gossip has set up its tunnels.
    until(lambda: all(cluster.get(victim, 8080) for _ in range(10)), 30, "the host serves again")


def assert_engine_failure_reschedules_tasks(cluster: Cluster, node: Host, cut_off: Host) -> None:
    """Kill a node's engine, while another node is cut off."""
    first = cluster.hosts[0]
    before = containers(node)
    node.kill_engine()
    until(
        lambda: "(engine unresponsive)" in cluster.swarmpy(first, "node", "ls").stdout,
        60,
        "it says so",
    )
    assert cluster.node_states(first)[node.address] == "ready", "an engine may start again"
    away = {node.address, cut_off.address}
    until(
        lambda: len([on for on in cluster.running_on(first, "hello_web") if on not in away]) == 6,
        60,
        f"its tasks are rescheduled: {before}",
    )
    assert cluster.node_states(first)[node.address] == "down"


@pytest.mark.usefixtures("six_replicas")
def test_a_host_serves_again_after_a_30_s_partition(cluster: Cluster) -> None:
    victim, *others = reversed(cluster.hosts)
    victim.unplug()
    plugged_at = time.monotonic() + 30
    assert_engine_failure_reschedules_tasks(cluster, others[0], victim)
    time.sleep(max(0.0, plugged_at - time.monotonic()))
    assert all(cluster.get(host, 8080) for host in others)
    victim.plug()
    until(
        lambda: all(cluster.get(victim, 8080) for _ in range(10)),
        60,
        "ten requests in a row are answered on the host that was cut off",
    )
    others[0].start_engine()
    until(lambda: cluster.all_ready(cluster.hosts[0]), 30, "the host is back")
    until(
        lambda: (
            sum(len(containers(host)) for host in cluster.hosts)
            == len(cluster.running_on(cluster.hosts[0], "hello_web"))
        ),
        30,
        "no extra containers are running",
    )


@pytest.mark.usefixtures("six_replicas")
def test_writes_resume_after_the_leader_dies(cluster: Cluster) -> None:
    leader = cluster.leader(cluster.hosts[0])
    other = next(host for host in cluster.hosts[:3] if host is not leader)
    before = {host.name: containers(host) for host in cluster.hosts}
    cluster.kill_node(leader)
    until(
        lambda: (
            cluster.swarmpy(other, "config", "create", "after-leader", "-", check=False).returncode
            in {0, 6}
        ),
        60,
        "a write is accepted again",
    )
    assert {host.name: containers(host) for host in cluster.hosts} == before
    cluster.start_node(leader)
    until(lambda: cluster.all_ready(leader), 30, "the manager reports all nodes ready")


@pytest.mark.usefixtures("six_replicas")
def test_acknowledged_writes_survive_a_crash_of_all_managers(cluster: Cluster) -> None:
    managers = cluster.hosts[:3]
    names = [f"kept-{number}" for number in range(20)]
    for name in names:
        cluster.swarmpy(
            managers[0], "secret", "create", name, str(cluster.hosts[0].root / "daemon.json")
        )
    before = {host.name: containers(host) for host in cluster.hosts}
    for host in managers:
        cluster.kill_node(host)
    assert all(cluster.get(host, 8080) for host in cluster.hosts[3:]), "traffic needs no manager"
    for host in managers:
        cluster.start_node(host)
    until(
        lambda: cluster.swarmpy(managers[0], "secret", "ls", check=False).returncode == 0,
        30,
        "the managers agree again",
    )
    stored = {row["spec"]["name"] for row in cluster.json(managers[0], "secret", "ls")}
    assert set(names) <= stored
    assert {host.name: containers(host) for host in cluster.hosts} == before


@pytest.mark.usefixtures("six_replicas")
def test_a_restarted_agent_adopts_its_containers(cluster: Cluster) -> None:
    first = cluster.hosts[0]
    cluster.swarmpy(
        first, "service", "create", "swarmpy/hello:1", "--name", "agent", "--mode", "global"
    )
    host = next(host for host in cluster.hosts[3:] if containers(host))
    before, agents = containers(host), agent_on(host)
    cluster.kill_node(host)
    until(
        lambda: cluster.node_states(cluster.hosts[0]).get(host.address) == "down",
        45,  # a new leader gives agents 30 s to reconnect
        "the managers notice that the agent is gone",
    )
    cluster.start_node(host)
    until(lambda: cluster.all_ready(cluster.hosts[0]), 30, "the node is ready again")
    assert set(containers(host).items()) <= set(before.items()), "none was started again"
    time.sleep(5)  # long enough for a replacement to show up
    assert agent_on(host) == agents, "the global task was kept"
    cluster.swarmpy(first, "service", "rm", "agent")
