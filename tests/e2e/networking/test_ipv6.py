"""Dual-stack (IPv4 and IPv6) containers on three hosts."""

from collections.abc import Callable

import pytest

from swarmpy.core.network.dual_stack import DualStack
from swarmpy.pb.objects_pb2 import Network
from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import Host
from tests.e2e.networking.test_overlay import ServiceContainers, pairs

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(300)]

STACK = """
services:
  web: {image: "swarmpy/hello:1", networks: [secret], ports: ["8080:80"], deploy: {mode: global}}
  db: {image: "swarmpy/hello:1", networks: [plain], deploy: {mode: global}}
  vault: {image: "swarmpy/hello:1", networks: [closed], deploy: {mode: global}}
networks:
  secret: {enable_ipv6: true}
  plain:
    driver: overlay
    driver_opts: {encrypted: "false"}
    ipam: {config: [{subnet: 10.20.0.0/24}, {subnet: "fd00:5::/64"}]}
  closed: {enable_ipv6: true, internal: true}
"""


@pytest.fixture(scope="module")
def cluster(
    make_hosts: Callable[[int], list[Host]], tmp_path_factory: pytest.TempPathFactory
) -> Cluster:
    cluster = Cluster(make_hosts(3))
    first, *others = cluster.hosts
    for host in cluster.hosts:
        host.exec("ip", "addr", "add", f"{lan(host)}/64", "dev", "eth0", "nodad")
    cluster.init(first)
    for host in others:
        cluster.join(host, "worker")
    until(lambda: cluster.all_ready(first), 30, "three nodes are ready")
    file = tmp_path_factory.mktemp("stack") / "stack.yaml"
    file.write_text(STACK)
    cluster.swarmpy(first, "stack", "deploy", "-c", str(file), "six")
    return cluster


def lan(host: Host) -> str:
    """Return a host's IPv6 address on the LAN."""
    return f"fd99::{host.number}"


def ipv6_of(cluster: Cluster, service: str) -> dict[str, str]:
    """Return host address -> IPv6 address of the service's task on that host."""
    rows = cluster.json(cluster.hosts[0], "network", "ls")
    networks = DualStack.of(Network(subnet=r["subnet"], ipv6_subnet=r["ipv6_subnet"]) for r in rows)
    return {
        host: networks.ipv6(one)
        for host, one in ServiceContainers(cluster, service).address.items()
    }


@pytest.mark.parametrize("service", ["six_web", "six_db"])
def test_containers_on_different_hosts_reach_each_other_by_ipv6(
    cluster: Cluster, service: str
) -> None:
    containers, addresses = ServiceContainers(cluster, service), ipv6_of(cluster, service)
    assert len(addresses) == 3
    for one, other in pairs(cluster):
        address = addresses[other.address]
        assert containers.reaches(one, address), f"{one.name} does not reach {other.name}"
        assert containers.reaches(one, address, size=4000), "fragmented packets do not arrive"
        assert containers.can_fetch(one, f"[{address}]")
        assert containers.reaches(one, containers.address[other.address]), "IPv4 still works"


def test_dns_returns_ipv6_addresses(cluster: Cluster) -> None:
    containers, addresses = ServiceContainers(cluster, "six_web"), ipv6_of(cluster, "six_web")
    for host in cluster.hosts:
        until(
            lambda host=host: (
                set(addresses.values())  # type: ignore[misc]
                <= set(containers.run(host, "nslookup", "tasks.web").split())
            ),
            60,
            "every task is in DNS",
        )


def test_a_container_reaches_only_networks_that_it_joined_by_ipv6(cluster: Cluster) -> None:
    host, other = cluster.hosts[:2]
    other.exec("ip", "route", "add", "fd00::/8", "via", lan(host))
    of = {one: set(ipv6_of(cluster, one).values()) for one in ("six_web", "six_db", "six_vault")}
    for one, own in of.items():
        outside = set() if one == "six_vault" else {lan(other)}
        found = ServiceContainers(cluster, one).reachable_addresses(
            host, *set().union(*of.values()), lan(other)
        )
        assert found == own | outside, one


def test_a_published_port_serves_ipv6_clients(cluster: Cluster) -> None:
    client, *others = cluster.hosts
    for host in others:
        output = client.exec("curl", "-s", "-m", "5", f"http://[{lan(host)}]:8080/")
        assert "hello from" in output
