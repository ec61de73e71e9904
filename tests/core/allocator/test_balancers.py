"""Load balancers get a VIP on each network, and ports that do not conflict."""

from swarmpy.core.allocator.addresses import HeldAddresses
from swarmpy.core.allocator.allocate import AllocatorInput, allocate
from swarmpy.core.model.actions import AllocateBalancer
from swarmpy.pb.objects_pb2 import LoadBalancer, Network, Service
from swarmpy.pb.specs_pb2 import (
    ENDPOINT_MODE_DNS,
    BalancedPort,
    LoadBalancerSpec,
    NetworkAttachment,
    NetworkSpec,
)
from tests.core.scheduler.placement_builders import mesh, service


def balancer(name: str, *ports: BalancedPort) -> LoadBalancer:
    networks = [NetworkAttachment(network="front")]
    return LoadBalancer(id=name, spec=LoadBalancerSpec(name=name, ports=ports, networks=networks))


def allocated(rows: list[LoadBalancer], *services: Service) -> dict[str, AllocateBalancer]:
    """Run the allocator, apply its actions to the load balancers, and return them."""
    front = Network(id="f", spec=NetworkSpec(name="front", driver="bridge"), subnet="10.5.0.0/24")
    holdings = AllocatorInput(
        services={row.id: row for row in services},
        networks={"f": front},
        tasks=(),
        new_tasks=(),
        held=HeldAddresses(lambda _: ()),
        balancers=rows,
    )
    decided = {
        one.balancer_id: one for one in allocate(holdings) if isinstance(one, AllocateBalancer)
    }
    for row in rows:
        if (given := decided.get(row.id)) is not None:
            row.ClearField("virtual_addresses")
            row.virtual_addresses.extend(given.addresses)
            row.ClearField("ports")
            row.ports.extend(given.ports)
            row.allocated, row.allocation_error = not given.error, given.error
    return decided


def test_each_gets_an_address_and_its_ports_and_keeps_both() -> None:
    rows = [balancer("a", BalancedPort(port=80, publish=True)), balancer("b", BalancedPort(port=1))]
    decided = allocated(rows)
    assert [one.addresses[0].address for one in decided.values()] == ["10.5.0.1", "10.5.0.2"]
    assert [port.published for one in decided.values() for port in one.ports] == [30000, 0]
    assert not allocated(rows)


def test_a_port_conflict_with_a_service_does_not_block_the_address() -> None:
    row = balancer("a", BalancedPort(port=80, published=8080))
    owner = service("web", mesh(8080), holds=[mesh(8080)])
    given = allocated([row], owner)["a"]
    assert given.error == "port 8080/tcp is already published by service web"
    assert given.addresses
    assert not given.ports[0].published
    assert allocated([row])["a"].ports[0].published == 8080


def test_no_service_gets_the_port_of_a_load_balancer() -> None:
    row = balancer("a", BalancedPort(port=80, published=8080))
    allocated([row])
    late = service("web", mesh(8080))
    front = AllocatorInput({"web": late}, {}, (), (), HeldAddresses(lambda _: ()), balancers=[row])
    assert "load balancer a" in str(list(allocate(front)))


def test_dns_mode_needs_no_address() -> None:
    row = balancer("a")
    row.spec.mode = ENDPOINT_MODE_DNS
    assert allocated([row])["a"].addresses == ()


def test_ports_are_published_at_external_addresses_unless_they_conflict() -> None:
    rows = [balancer(name, BalancedPort(port=80)) for name in "ab"]
    for row, addresses in zip(rows, (["10.0.0.1"], ["10.0.0.1", "10.0.0.2"]), strict=True):
        row.spec.external_addresses.extend(addresses)
    decided = allocated(rows)
    assert list(decided["a"].ports[0].addresses) == ["10.0.0.1"]
    assert list(decided["b"].ports[0].addresses) == ["10.0.0.2"]
    assert decided["b"].error == "port 80/tcp at 10.0.0.1 is already published by load balancer a"
    assert not allocated(rows)
