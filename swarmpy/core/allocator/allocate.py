"""The allocator's entry point: ports, then networks, then service and task addresses.

This is a single decision because each stage needs the results of the previous one. A network and
its first tasks are allocated in one transaction.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Interface

from swarmpy.core.allocator.addresses import HeldAddresses, held_addresses
from swarmpy.core.allocator.balancers import allocate_balancers
from swarmpy.core.allocator.holdings import Holdings
from swarmpy.core.allocator.ports import allocate_ports
from swarmpy.core.allocator.subnets import allocate_subnets
from swarmpy.core.allocator.tasks import AddressPools, NetworkIndex, allocate_tasks
from swarmpy.core.allocator.virtual_addresses import allocate_virtual_addresses
from swarmpy.core.allocator.vxlan_ids import VXLAN_IDS, allocate_vxlan_ids
from swarmpy.core.model import events
from swarmpy.core.model.actions import Action, AllocateSubnet, AllocateVxlanId
from swarmpy.core.model.volumes import VolumeLookup
from swarmpy.core.network.host_subnets import reserved_subnets
from swarmpy.core.network.kubernetes_service import pod_network
from swarmpy.core.network.overlay import needs_subnet
from swarmpy.core.network.reserved_ports import ALWAYS_RESERVED, ReservedPorts
from swarmpy.core.storage.affinity import AffinityState, VolumeAffinityResolver
from swarmpy.pb.objects_pb2 import LoadBalancer, Network, Node, Service, Task, Volume


@dataclass(frozen=True, slots=True)
class AllocatorInput:
    """All objects that hold or request an allocated resource."""

    services: Mapping[str, Service]
    networks: Mapping[str, Network]
    tasks: Iterable[Task]
    new_tasks: Iterable[Task]
    """The tasks in the NEW state."""
    held: HeldAddresses
    balancers: Sequence[LoadBalancer] = ()
    nodes: Iterable[Node] = ()
    pools: tuple[str, ...] = ()
    vxlan_ids: range = VXLAN_IDS
    find_volume: VolumeLookup = lambda _name: None
    users_of: Callable[[Volume], Iterable[Service]] = lambda _volume: ()
    """Returns the services, and the cron jobs in that form, that use a volume."""
    all_services: Mapping[str, Service] | None = None
    tasks_of: Callable[[str], Iterable[Task]] = lambda _service_id: ()
    stranded_tasks: Iterable[Task] | None = None
    """The tasks with an address in a removed network. If not given, `tasks` are searched."""
    holdings: Holdings | None = None
    """Those of all services and load balancers. If they are given, `services` and `balancers`
    may omit the fully allocated ones.
    """
    reserved_ports: ReservedPorts = ALWAYS_RESERVED
    wait_reason: Callable[[Task], str] = lambda _task: ""
    """Returns why a new task waits for a retiring service or for its successor."""


def allocate(state: AllocatorInput) -> Iterator[Action]:
    """Yield the allocations to make now. Nothing is allocated twice, wherever the caller stops.

    Every call repeats an event while its cause persists, so the caller must drop duplicates.
    """
    holdings = state.holdings or Holdings([*state.services.values(), *state.balancers])
    holders = holdings.ports()
    for ports in allocate_ports(state.services.values(), holders, state.reserved_ports):
        yield ports
        if ports.error:
            service = state.services[ports.service_id]
            yield events.service_event(service, "NoPorts", ports.error, warning=True)
    subnet_of = {obj.id: obj.subnet for obj in state.networks.values() if obj.subnet}
    any_without_subnet = any(
        needs_subnet(obj) and not obj.subnet for obj in state.networks.values()
    )
    stranded = state.tasks if state.stranded_tasks is None else state.stranded_tasks
    used = _used_subnets(stranded) | reserved_subnets(state.nodes) if any_without_subnet else ()
    for action in allocate_subnets(state.networks.values(), state.pools, used):
        yield action
        if isinstance(action, AllocateSubnet):
            subnet_of[action.network_id] = action.subnet
    with_vxlan_id = {obj.id for obj in state.networks.values() if obj.vxlan_id}
    for action in allocate_vxlan_ids(state.networks.values(), state.vxlan_ids):
        yield action
        if isinstance(action, AllocateVxlanId):
            with_vxlan_id.add(action.network_id)
    networks = NetworkIndex(state.networks, subnet_of, with_vxlan_id, state.pools, state.vxlan_ids)
    pods = pod_network(state.networks.values())
    addresses = AddressPools(networks, state.held, holdings, "" if pods is None else pods.id)
    yield from allocate_virtual_addresses(state.services.values(), networks, addresses)
    yield from allocate_balancers(
        state.balancers, holders, networks, addresses, state.reserved_ports
    )
    affinities = VolumeAffinityResolver(
        AffinityState(
            state.tasks,
            state.find_volume,
            state.users_of,
            state.tasks_of,
            state.all_services,
            {node.id: node for node in state.nodes},
        )
    )
    yield from allocate_tasks(state.new_tasks, networks, affinities, addresses, state.wait_reason)


def _used_subnets(tasks: Iterable[Task]) -> set[str]:
    """Return the subnets in which tasks have addresses, including those of removed networks."""
    sample_addresses = {held.network_id: held.address for held in held_addresses(tasks)}
    return {str(IPv4Interface(address).network) for address in sample_addresses.values()}
