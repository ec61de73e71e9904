"""Deploying and removing stacks a hundred times leaks no kernel state, volumes or files."""

import re
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import pytest

from swarmpy import SyncClient
from swarmpy.manifest.load import load_stack
from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import Host, run

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(900)]

STACK = """
services:
  web:
    image: swarmpy/hello:1
    ports: ["$PORT:80"]
    networks: [secret, plain]
    stop_grace_period: 0s
    volumes: ["data:/data"]
networks:
  secret: {driver: overlay}
  plain: {driver: overlay, driver_opts: {encrypted: "false"}}
volumes: {data: {}}
"""
VOLATILE_LINE = re.compile("[#:]|.*DOCKER-USER$")
"""Lines to ignore: dates, counters, and a rule that the engine duplicates when it creates networks
concurrently.
"""
PORTS = range(8080, 8085)
STATE_COMMANDS = (
    ("ip", "-o", "link"),
    ("ip", "-o", "address"),
    ("ip", "rule"),
    ("ip", "route", "show", "table", "all"),
    ("ip", "neigh", "show", "nud", "permanent"),  # other entries are learned and expire
    ("bridge", "fdb"),
    ("ip", "netns"),
    ("nft", "--stateless", "list", "ruleset"),
    ("iptables-save",),
)


@pytest.fixture(scope="module")
def cluster(make_hosts: Callable[[int], list[Host]]) -> Cluster:
    cluster = Cluster(make_hosts(1))
    cluster.init(cluster.hosts[0])
    return cluster


def test_a_hundred_deployments_leak_nothing(cluster: Cluster, tmp_path: Path) -> None:
    [host] = cluster.hosts
    file = tmp_path / "stack.yaml"
    file.write_text(STACK)
    specs = [
        load_stack([file], name=f"brief{port}", environment={"PORT": str(port)}).spec
        for port in PORTS
    ]

    def deploy_and_remove(times: int) -> None:
        for _ in range(times):
            for spec in specs:
                client.deploy(spec)
            for port in PORTS:
                until(lambda port=port: cluster.get(host, port), 30, f"{port} responds")  # type: ignore[misc]
            for spec in specs:
                client.remove_stack(spec.name, volumes=True)
            until(lambda: not client.stacks(), 30, "the stacks are gone")

    with SyncClient.connect(f"unix://{cluster.state_dir(host)}/swarmpy.sock") as client:
        deploy_and_remove(1)
        until(lambda: is_clean(host), 30, "the stacks are cleaned up")
        before, open_before = host_state(host), count_open_files(cluster, host)
        deploy_and_remove(100 // len(PORTS))
        until(lambda: is_clean(host), 30, "the stacks are cleaned up")
    now = host_state(host)
    added, removed = now - before, before - now
    assert (added, removed) == (Counter(), Counter())
    assert count_open_files(cluster, host) <= open_before + 5


def host_state(host: Host) -> Counter[str]:
    """Return the lines that describe the host's network state and volumes."""
    output = [host.exec(*one) for one in STATE_COMMANDS]
    output.append(host.docker("volume", "ls"))
    return Counter(
        line for text in output for line in text.splitlines() if not VOLATILE_LINE.match(line)
    )


def is_clean(host: Host) -> bool:
    """Return whether no network or volume of the stacks remains."""
    return not any(re.search(r"swb\d|brief", line) for line in host_state(host))


def count_open_files(cluster: Cluster, host: Host) -> int:
    """Return how many files the node's processes have open."""
    pids = cluster.node_pids(host)
    pids += [int(pid) for one in pids for pid in run("pgrep", "-P", str(one), check=False).split()]
    return sum(len(list(Path(f"/proc/{pid}/fd").iterdir())) for pid in set(pids))
