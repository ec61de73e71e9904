"""Deploying and removing stacks a hundred times leaks no kernel state, volumes or files."""

from __future__ import annotations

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
CHANGES = re.compile("[#:]|.*DOCKER-USER$")
"""Lines to ignore: dates, counters, and a rule that the engine duplicates when it creates networks
concurrently.
"""
PORTS = range(8080, 8085)
LISTED = (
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

    def come_and_go(times: int) -> None:
        for _ in range(times):
            for spec in specs:
                client.deploy(spec)
            for port in PORTS:
                until(lambda port=port: cluster.get(host, port), 30, f"{port} responds")  # type: ignore[misc]
            for spec in specs:
                client.remove_stack(spec.name, volumes=True)
            until(lambda: not client.stacks(), 30, "the stacks are gone")

    with SyncClient.connect(f"unix://{cluster.state_dir(host)}/swarmpy.sock") as client:
        come_and_go(1)
        until(lambda: is_clean(host), 30, "the stacks are cleaned up")
        before, open_before = traces(host), files(cluster, host)
        come_and_go(100 // len(PORTS))
        until(lambda: is_clean(host), 30, "the stacks are cleaned up")
    now = traces(host)
    more, less = now - before, before - now
    assert (more, less) == (Counter(), Counter())
    assert files(cluster, host) <= open_before + 5


def traces(host: Host) -> Counter[str]:
    """Return the lines that describe the host's network state and volumes."""
    said = [host.exec(*one) for one in LISTED]
    said.append(host.docker("volume", "ls"))
    return Counter(line for text in said for line in text.splitlines() if not CHANGES.match(line))


def is_clean(host: Host) -> bool:
    """Return whether no network or volume of the stacks remains."""
    return not any("swb" in line or "brief" in line for line in traces(host))


def files(cluster: Cluster, host: Host) -> int:
    """Return how many files the node's processes have open."""
    pids = cluster.node_pids(host)
    pids += [int(pid) for one in pids for pid in run("pgrep", "-P", str(one), check=False).split()]
    return sum(len(list(Path(f"/proc/{pid}/fd").iterdir())) for pid in set(pids))
