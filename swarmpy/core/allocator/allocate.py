"""The allocator's entry point: ports, then networks, then service and task addresses.

This is a single decision because each stage needs the results of the previous one. A network and
its first tasks are allocated in one transaction.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Interface

from swarmpy.core.allocator.addresses import HeldAddresses, held_addresses
from swarmpy.core.allocator.balancers import allocate_balancers
from swarmpy.core.allocator.ports import allocate_ports, holders_of
from swarmpy.core.allocator.subnets import allocate_subnets, needs_subnet
from swarmpy.core.allocator.tasks import Addresses, Networks, allocate_tasks
from swarmpy.core.allocator.virtual_addresses import allocate_virtual_addresses
from swarmpy.core.allocator.volume_affinity import Homes
from swarmpy.core.allocator.vxlan_ids import VXLAN_IDS, allocate_vxlan_ids
from swarmpy.core.model import events
from swarmpy.core.model.actions import Action, AllocateSubnet, AllocateVxlanId
from swarmpy.core.model.volumes import Find
from swarmpy.core.network.host_subnets import held_by
from swarmpy.pb.objects_pb2 import LoadBalancer, Network, Node, Service, Task


@dataclass(frozen=True, slots=True)
class Holdings:
    """All objects that hold or request an allocated resource."""

    services: Mapping[str, Service]
    networks: Mapping[str, Network]
    tasks: Iterable[Task]
    waiting: Iterable[Task]
    """The tasks in the NEW state."""
    held: HeldAddresses
    settled: Container[str] = ()
    """Ids of services that are known to be fully allocated."""
    balancers: Sequence[LoadBalancer] = ()
    nodes: Iterable[Node] = ()
    pools: tuple[str, ...] = ()
    vxlan_ids: range = VXLAN_IDS
    find_volume: Find = lambda _name: None


def allocate(holdings: Holdings) -> Iterator[Action]:
    """Yield the allocations to make now. Nothing is allocated twice, wherever the caller stops.

    Every call repeats an event while its cause persists, so the caller must drop duplicates.
    """
    services = holdings.services.values()
    asking = [row for key, row in holdings.services.items() if key not in holdings.settled]
    may_publish = holdings.balancers or any(row.spec.endpoint.ports or row.ports for row in asking)
    holders = holders_of(services, holdings.balancers) if may_publish else {}
    for ports in allocate_ports(asking, holders):
        yield ports
        if ports.error:
            service = holdings.services[ports.service_id]
            yield events.of_service(service, "NoPorts", ports.error, warning=True)
    subnet_of = {row.id: row.subnet for row in holdings.networks.values() if row.subnet}
    waiting = any(needs_subnet(row) and not row.subnet for row in holdings.networks.values())
    used = _used_subnets(holdings.tasks) | held_by(holdings.nodes) if waiting else ()
    for action in allocate_subnets(holdings.networks.values(), holdings.pools, used):
        yield action
        if isinstance(action, AllocateSubnet):
            subnet_of[action.network_id] = action.subnet
    numbered = {row.id for row in holdings.networks.values() if row.vxlan_id}
    for action in allocate_vxlan_ids(holdings.networks.values(), holdings.vxlan_ids):
        yield action
        if isinstance(action, AllocateVxlanId):
            numbered.add(action.network_id)
    networks = Networks(holdings.networks, subnet_of, numbered, holdings.pools, holdings.vxlan_ids)
    addresses = Addresses(subnet_of, holdings.held, (*services, *holdings.balancers))
    yield from allocate_virtual_addresses(asking, networks, addresses)
    yield from allocate_balancers(holdings.balancers, holders, networks, addresses)
    homes = Homes(holdings.tasks, holdings.find_volume)
    yield from allocate_tasks(holdings.waiting, networks, homes, addresses)


def _used_subnets(tasks: Iterable[Task]) -> set[str]:
    """Return the subnets in which tasks have addresses, including those of removed networks."""
    one_of = {held.network_id: held.address for held in held_addresses(tasks)}
    return {str(IPv4Interface(address).network) for address in one_of.values()}
