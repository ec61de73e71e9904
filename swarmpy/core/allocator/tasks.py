"""Allocates the addresses of NEW tasks and moves them to PENDING, or records why they must wait.

Ports are not handled here: a task is created after its service's ports are allocated, and copies
them.
"""

from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence

from swarmpy.core.allocator.addresses import AddressPool, HeldAddresses
from swarmpy.core.allocator.holdings import Holdings
from swarmpy.core.allocator.subnets import no_subnet_message
from swarmpy.core.allocator.vxlan_ids import needs_vxlan_id, no_vxlan_id_message
from swarmpy.core.findings.causes import cause_in
from swarmpy.core.model.actions import Action, AllocateTask, SetPendingReason
from swarmpy.core.model.events import RecordEvent
from swarmpy.core.model.task import occupies_slot
from swarmpy.core.model.volumes import VolumeAffinity
from swarmpy.core.network.kubernetes_service import service_address
from swarmpy.core.network.overlay import gateway_of, needs_subnet
from swarmpy.core.storage.affinity import VolumeAffinityResolver
from swarmpy.pb.objects_pb2 import (
    EVENT_LEVEL_WARNING,
    Event,
    Network,
    NetworkAddress,
    Task,
)


class NetworkIndex:
    """The networks and their allocations so far, looked up by name or id."""

    def __init__(
        self,
        networks: Mapping[str, Network],
        subnets: Mapping[str, str],
        with_vxlan_id: Container[str],
        pools: Sequence[str],
        vxlan_ids: range,
    ) -> None:
        self._by_id = networks
        self._by_name = {network.spec.name: network for network in networks.values()}
        self.subnets = subnets
        """Subnets by network id. Networks without a subnet are absent."""
        self._with_vxlan_id = with_vxlan_id
        """Ids of the networks that have a VXLAN id."""
        self._vxlan_ids = vxlan_ids
        self.pools = pools

    def find(self, reference: str) -> Network | None:
        return self._by_name.get(reference) or self._by_id.get(reference)

    def allocated(self, network_id: str) -> Network:
        """Return a network with its subnet, which may not be stored yet."""
        spec = self._by_id[network_id].spec
        return Network(id=network_id, spec=spec, subnet=self.subnets[network_id])

    def unavailable_reason(self, task: Task) -> str:
        """Return why one of the task's networks is not usable yet, or "" if all are."""
        for attachment in task.spec.networks:
            network = self.find(attachment.network)
            if network is None:
                return f"network {attachment.network!r} not found"
            if needs_subnet(network) and network.id not in self.subnets:
                return no_subnet_message(network, self.pools)
            if needs_vxlan_id(network) and network.id not in self._with_vxlan_id:
                return no_vxlan_id_message(network, self._vxlan_ids)
        return ""


class AddressPools:
    """The address pool of each network, built on first use."""

    def __init__(
        self,
        networks: NetworkIndex,
        held: HeldAddresses,
        holdings: Holdings,
        pod_network_id: str = "",
    ) -> None:
        self._pod_network_id = pod_network_id
        self._networks = networks
        self._free: dict[str, AddressPool] = {}
        self._held = held
        self._holdings = holdings

    def of(self, network_id: str) -> AddressPool:
        if network_id not in self._free:
            network = self._networks.allocated(network_id)
            # A static address of another network is outside this subnet.
            reserved = self._holdings.static_addresses()
            if network_id == self._pod_network_id:
                reserved.append(service_address(network.subnet))
            held = (*self._held.of(network_id), *self._holdings.vips(network_id))
            self._free[network_id] = AddressPool(
                network.subnet, (), reserved, held, gateway=gateway_of(network)
            )
            self._free[network_id].spare(self._held.last_used(network_id))
        return self._free[network_id]

    def conflict(self, task: Task, networks: NetworkIndex) -> str:
        """Return why a static address that the task requests is unavailable, or ""."""
        for attachment in task.spec.networks:
            network = networks.find(attachment.network)
            if network is None or not attachment.address or not needs_subnet(network):
                continue
            reason = self.of(network.id).unavailable_reason(attachment.address)
            if reason:
                return f"address {attachment.address} of network {network.spec.name} {reason}"
        return ""


def allocate_tasks(
    new_tasks: Iterable[Task],
    networks: NetworkIndex,
    affinities: VolumeAffinityResolver,
    addresses: AddressPools,
    wait_reason: Callable[[Task], str] = lambda _task: "",
) -> Iterator[Action]:
    """Yield the actions for each NEW task that still occupies its slot."""
    reported: set[str] = set()
    for task in new_tasks:
        if not occupies_slot(task):
            continue
        waiting = wait_reason(task)
        affinity = VolumeAffinity(conflict=waiting) if waiting else affinities.resolve(task)
        reason = (
            affinity.conflict
            or networks.unavailable_reason(task)
            or addresses.conflict(task, networks)
        )
        allocated: tuple[NetworkAddress, ...] = ()
        if not reason:
            allocated, exhausted = _allocate_addresses(task, networks, addresses)
            if exhausted is not None:
                reason = no_address_message(exhausted, networks, addresses)
                if exhausted.id not in reported:
                    reported.add(exhausted.id)
                    yield RecordEvent(_no_address_event(exhausted, reason))
        if not reason:
            yield AllocateTask(task.id, allocated, affinity)
        elif reason != task.pending_reason or task.pending_cause not in {0, cause_in(reason)}:
            yield SetPendingReason(task.id, reason)


def _kept_address(task: Task, network: Network, free: AddressPool) -> str:
    """Return the address of the containers that a task takes over, or "" if it cannot have it."""
    for kept in task.reuses.addresses:
        address = kept.address.partition("/")[0]
        if kept.network_id == network.id and not free.unavailable_reason(address):
            return address
    return ""


def _allocate_addresses(
    task: Task, networks: NetworkIndex, addresses: AddressPools
) -> tuple[tuple[NetworkAddress, ...], Network | None]:
    """Return an address in each of the task's networks, or no addresses and the full network."""
    allocated: list[NetworkAddress] = []
    for attachment in task.spec.networks:
        network = networks.find(attachment.network)
        assert network is not None, "the caller checks for missing networks"
        if not needs_subnet(network):
            continue
        free = addresses.of(network.id)
        requested = attachment.address or _kept_address(task, network, free)
        address = free.allocate_specific(requested) if requested else free.allocate()
        if address is None:
            for entry in allocated:
                addresses.of(entry.network_id).release(entry.address)
            return (), network
        aliases = dict.fromkeys((*attachment.aliases, *filter(None, (task.name, task.hostname))))
        allocated.append(NetworkAddress(network_id=network.id, address=address, aliases=aliases))
    return tuple(allocated), None


def no_address_message(network: Network, networks: NetworkIndex, addresses: AddressPools) -> str:
    """Return the message for a network that has no free address."""
    return (
        f"network {network.spec.name} has no free address: all "
        f"{addresses.of(network.id).size} assignable addresses in "
        f"{networks.subnets[network.id]} are in use"
    )


def _no_address_event(network: Network, reason: str) -> Event:
    return Event(
        level=EVENT_LEVEL_WARNING,
        kind="network",
        object_id=network.id,
        object_name=network.spec.name,
        reason="NoAddress",
        message=f"{reason}; give the network a larger subnet, or use a second one",
    )
