"""Allocates the addresses of NEW tasks and moves them to PENDING, or records why they must wait.

Ports are not handled here: a task is created after its service's ports are allocated, and copies
them.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Mapping, Sequence

from swarmpy.core.allocator.addresses import FreeAddresses, HeldAddresses
from swarmpy.core.allocator.subnets import needs_subnet, why_no_subnet
from swarmpy.core.allocator.volume_affinity import Homes
from swarmpy.core.allocator.vxlan_ids import needs_vxlan_id, why_no_vxlan_id
from swarmpy.core.model.actions import Action, AllocateTask, SetPendingReason
from swarmpy.core.model.events import Tell
from swarmpy.core.model.task import keeps_slot
from swarmpy.pb.objects_pb2 import (
    EVENT_LEVEL_WARNING,
    Event,
    LoadBalancer,
    Network,
    NetworkAddress,
    Service,
    Task,
)


class Networks:
    """The networks and their allocations so far, looked up by name or id."""

    def __init__(
        self,
        rows: Mapping[str, Network],
        subnets: Mapping[str, str],
        numbered: Container[str],
        pools: Sequence[str],
        vxlan_ids: range,
    ) -> None:
        self._rows = rows
        self._by_name = {network.spec.name: network for network in rows.values()}
        self.subnets = subnets
        """Subnets by network id. Networks without a subnet are absent."""
        self._numbered = numbered
        """Ids of the networks that have a VXLAN id."""
        self._vxlan_ids = vxlan_ids
        self.pools = pools

    def find(self, reference: str) -> Network | None:
        return self._by_name.get(reference) or self._rows.get(reference)

    def missing(self, task: Task) -> str:
        """Return why one of the task's networks is not usable yet, or "" if all are."""
        for attachment in task.spec.networks:
            network = self.find(attachment.network)
            if network is None:
                return f"network {attachment.network!r} not found"
            if needs_subnet(network) and network.id not in self.subnets:
                return why_no_subnet(network, self.pools)
            if needs_vxlan_id(network) and network.id not in self._numbered:
                return why_no_vxlan_id(network, self._vxlan_ids)
        return ""


class Addresses:
    """The address pool of each network, built on first use."""

    def __init__(
        self,
        subnets: Mapping[str, str],
        held: HeldAddresses,
        owners: Iterable[Service | LoadBalancer] = (),
    ) -> None:
        """`owners` are the services and load balancers that may hold VIPs."""
        self._subnets = subnets
        self._free: dict[str, FreeAddresses] = {}
        self._held = held
        self._owners = owners

    def of(self, network_id: str) -> FreeAddresses:
        if network_id not in self._free:
            taken = [
                held.address
                for owner in self._owners
                for held in owner.virtual_addresses
                if held.network_id == network_id
            ]
            kept = [
                attachment.address
                for owner in self._owners
                if isinstance(owner, Service)
                for attachment in owner.spec.task.networks
                if attachment.address  # an address of another network is outside this subnet
            ]
            self._free[network_id] = FreeAddresses(
                self._subnets[network_id], taken, kept, self._held.of(network_id)
            )
        return self._free[network_id]

    def conflict(self, task: Task, networks: Networks) -> str:
        """Return why a static address that the task requests is unavailable, or ""."""
        for attachment in task.spec.networks:
            network = networks.find(attachment.network)
            if network is None or not attachment.address or not needs_subnet(network):
                continue
            why = self.of(network.id).why_not(attachment.address)
            if why:
                return f"address {attachment.address} of network {network.spec.name} {why}"
        return ""


def allocate_tasks(
    waiting: Iterable[Task],
    networks: Networks,
    homes: Homes,
    addresses: Addresses,
) -> Iterator[Action]:
    """Yield the actions for each NEW task that still occupies its slot."""
    told: set[str] = set()
    for task in waiting:
        if not keeps_slot(task):
            continue
        home = homes.of(task)
        reason = home.conflict or networks.missing(task) or addresses.conflict(task, networks)
        given: tuple[NetworkAddress, ...] = ()
        if not reason:
            given, exhausted = _take(task, networks, addresses)
            if exhausted is not None:
                reason = why_no_address(exhausted, networks, addresses)
                if exhausted.id not in told:
                    told.add(exhausted.id)
                    yield Tell(_no_address(exhausted, reason))
        if not reason:
            yield AllocateTask(task.id, given, home)
        elif reason != task.pending_reason:
            yield SetPendingReason(task.id, reason)


def _take(
    task: Task, networks: Networks, addresses: Addresses
) -> tuple[tuple[NetworkAddress, ...], Network | None]:
    """Return an address in each of the task's networks, or no addresses and the full network."""
    given: list[NetworkAddress] = []
    for attachment in task.spec.networks:
        network = networks.find(attachment.network)
        assert network is not None, "the caller checks for missing networks"
        if not needs_subnet(network):
            continue
        free = addresses.of(network.id)
        address = free.take_this(attachment.address) if attachment.address else free.take()
        if address is None:
            for back in given:
                addresses.of(back.network_id).give_back(back.address)
            return (), network
        aliases = dict.fromkeys((*attachment.aliases, *filter(None, (task.name, task.hostname))))
        given.append(NetworkAddress(network_id=network.id, address=address, aliases=aliases))
    return tuple(given), None


def why_no_address(network: Network, networks: Networks, addresses: Addresses) -> str:
    """Return the message for a network that has no free address."""
    return (
        f"network {network.spec.name} has no free address: all "
        f"{addresses.of(network.id).size} assignable addresses in "
        f"{networks.subnets[network.id]} are in use"
    )


def _no_address(network: Network, reason: str) -> Event:
    return Event(
        level=EVENT_LEVEL_WARNING,
        kind="network",
        object_id=network.id,
        object_name=network.spec.name,
        reason="NoAddress",
        message=f"{reason}; give the network a larger subnet, or use a second one",
    )
