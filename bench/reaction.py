"""Measures how soon a swarm of three hosts follows a change or recovers from a fault.

Run as root: python -m bench.reaction

The end-to-end tests check the same events without a deadline. The times include polling, which
adds up to 0.5 s, and the commands that observe the result.
"""

import time
from collections.abc import Callable
from pathlib import Path

from bench.host_swarm import host_swarm
from bench.replicas import IMAGE
from bench.report import row, title
from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import NET, Host
from tests.gitops.servers import Repository, git_daemon
from tests.operator_sim.real import on_bridge

TIMEOUT_S = 120
PARTITION_S = 30
POLL_S = 5
REPLICAS = 6
PORT, BALANCER_PORT = 8080, 8090
LOCAL_IMAGE = "127.0.0.1:1/hello:1"
"""Its registry refuses connections, so no lookup delays a deployment."""


def compose_file(greeting: str, port: int, replicas: int = 1) -> str:
    return f"""
services:
  web:
    image: {LOCAL_IMAGE}
    environment: {{GREETING: {greeting}}}
    labels: {{greeting: {greeting}}}
    ports: ["{port}:80"]
    deploy: {{replicas: {replicas}}}
"""


def deploy(cluster: Cluster, stack: str, text: str) -> None:
    cluster.swarmpy(cluster.hosts[0], "stack", "deploy", "-c", "-", stack, stdin=text)


def measure(what: str, is_done: Callable[[], bool], target_s: float) -> None:
    row(what, f"{until(is_done, TIMEOUT_S, what):.1f} s", f"{target_s:.0f} s")


def serves(cluster: Cluster, host: Host, port: int, greeting: str) -> bool:
    return all(cluster.get(host, port, timeout_s=0.5).startswith(greeting) for _ in range(10))


def change_selector(cluster: Cluster) -> None:
    def all_serve(greeting: str) -> bool:
        return all(serves(cluster, host, BALANCER_PORT, greeting) for host in cluster.hosts)

    manager = cluster.hosts[0]
    deploy(cluster, "green", compose_file("green", PORT + 1))
    options = ("-s", "greeting=blue", "-p", f"{BALANCER_PORT}@80")
    cluster.swarmpy(manager, "balancer", "create", "site", *options)
    until(lambda: all_serve("blue"), TIMEOUT_S, "the load balancer serves")
    cluster.swarmpy(manager, "balancer", "select", "site", "greeting=green")
    measure("new selector, until every host follows it", lambda: all_serve("green"), 2)


def push_commit(cluster: Cluster, directory: Path) -> None:
    """The target is the polling interval plus the time of a manual deployment."""
    manager, repository, port = cluster.hosts[0], Repository(directory), PORT + 2
    deploy(cluster, "shop", compose_file("one", port))
    started_s = time.monotonic()
    deploy(cluster, "shop", compose_file("two", port))
    target_s = POLL_S + time.monotonic() - started_s
    repository.commit("Two", {"compose.yaml": compose_file("two", port)})
    with on_bridge(), git_daemon(repository, f"{NET}.1") as (url, _):
        cluster.swarmpy(manager, "stack", "follow", "shop", url, "--every", f"{POLL_S}s")
        repository.commit("Three", {"compose.yaml": compose_file("three", port)})
        measure(
            "commit, until it serves", lambda: serves(cluster, manager, port, "three"), target_s
        )
        cluster.swarmpy(manager, "stack", "rm", "shop")


def kill_container(cluster: Cluster) -> None:
    first, second, _ = cluster.hosts
    client, victim = (
        host.docker("ps", "-qf", "label=swarmpy.service=blue_web").split()[0]
        for host in (first, second)
    )
    addresses = set(second.docker("exec", victim, "hostname", "-i").split())

    def is_listed() -> bool:
        output = first.docker("exec", client, "nslookup", "-type=a", "tasks.web", check=False)
        return not addresses.isdisjoint(output.split())

    until(is_listed, TIMEOUT_S, "the task is in DNS")
    second.docker("kill", victim)
    measure("killed container, until it has left DNS", lambda: not is_listed(), 2)


def cut_off_host(cluster: Cluster) -> None:
    manager, _, victim = cluster.hosts

    def is_rescheduled() -> bool:
        addresses = cluster.running_on(manager, "blue_web")
        return sum(address != victim.address for address in addresses) == REPLICAS

    victim.unplug()
    ends_at_s = time.monotonic() + PARTITION_S
    measure("lost host, until its tasks run elsewhere", is_rescheduled, 20)
    time.sleep(max(0.0, ends_at_s - time.monotonic()))
    victim.plug()
    measure(
        "end of the partition, until the host serves",
        lambda: serves(cluster, victim, PORT, "blue"),
        2,
    )


def main() -> None:
    with host_swarm(workers=2) as (cluster, _, directory):
        for host in cluster.hosts:
            host.docker("tag", IMAGE, LOCAL_IMAGE)
        deploy(cluster, "blue", compose_file("blue", PORT, REPLICAS))
        title("Reaction times")
        kill_container(cluster)
        change_selector(cluster)
        push_commit(cluster, directory)
        cut_off_host(cluster)


if __name__ == "__main__":
    main()
