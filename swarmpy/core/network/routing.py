"""Builds a node's routing table: its published ports and VIPs, and the endpoints of each."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from swarmpy.core.model.diff import DerivedMapping, changed_keys, patched
from swarmpy.core.model.protocol import TCP, format_protocol
from swarmpy.core.network.endpoints import without_canary_tasks
from swarmpy.core.network.overlay import is_overlay
from swarmpy.core.network.session_affinity import affinity_table
from swarmpy.pb.dispatcher_pb2 import Backend, BalancerOptions, Frontend, Guard, ServiceEndpoints
from swarmpy.pb.objects_pb2 import Network
from swarmpy.pb.types_pb2 import Protocol


@dataclass(frozen=True, slots=True, order=True)
class Listener:
    """A port on which the node listens."""

    protocol: str
    """A key of `PROTOCOLS`."""
    port: int
    address: str = ""
    """The address to listen on. Empty means all addresses of the node."""


@dataclass(frozen=True, slots=True, order=True)
class Endpoint:
    """The address and port of one healthy task."""

    host: str
    port: int
    task_id: str
    is_local: bool = False
    """The task runs on this node."""
    address: str = ""
    """The task's own address, if this node can reach it directly. It listens on `target` there."""
    target: int = 0


@dataclass(frozen=True, slots=True, order=True)
class Vip:
    """A VIP: the address at which the containers on a network reach a service."""

    address: str
    subnet: str
    """The network's subnet (CIDR). Only clients in it can reach the VIP."""


@dataclass(frozen=True, slots=True, order=True)
class VirtualPort:
    """One port of a VIP that maps each port to its own target ports."""

    address: str
    listener: Listener


@dataclass(frozen=True, slots=True)
class RoutingTable:
    """The desired state of a data plane.

    Connections to a port without endpoints are refused, unless it is `held`. An endpoint that is
    listed n times has weight n.
    """

    endpoints: Mapping[Listener, tuple[Endpoint, ...]] = field(default_factory=dict)
    virtual: Mapping[Vip, tuple[str, ...]] = field(default_factory=dict)
    """VIP -> sorted task addresses. Every port of the VIP maps to the same port of a task."""
    own: frozenset[str] = frozenset()
    """Those task addresses that belong to this node's tasks."""
    ports: Mapping[VirtualPort, tuple[tuple[str, int], ...]] = field(default_factory=dict)
    """VIP port -> sorted target addresses and ports. The VIP is also a key of `virtual`."""
    by_client: frozenset[Listener] = frozenset()
    """Listeners with session affinity: the client's address selects the endpoint."""
    proxy_protocol: frozenset[Listener] = frozenset()
    """Listeners whose endpoints receive a PROXY protocol header."""
    snat: frozenset[Listener] = frozenset()
    """Listeners whose endpoints see this node's address instead of the client's."""
    guards: tuple[Guard, ...] = ()
    """Compiled network policies."""
    nodes: frozenset[str] = frozenset()
    """Addresses of the nodes that accept tunnelled traffic with client addresses preserved."""
    held: frozenset[Listener | Vip | VirtualPort] = frozenset()
    """Entries without endpoints at which new TCP connections wait, until a later table decides."""
    retiring: frozenset[Listener] = frozenset()
    """Listeners that another service may take over. Set only in the table of a single service."""
    hold_expiry_s: float | None = field(default=None, compare=False)
    """The monotonic time at which the node's first hold ends."""


@dataclass(frozen=True, slots=True)
class LocalNode:
    """The node for which a routing table is built."""

    node_id: str = ""
    networks: Mapping[str, Network] = field(default_factory=dict)
    """The networks that its tasks are attached to, by id."""
    supports_overlays: bool = True
    """If False, each of its networks is a local bridge."""


NO_NODE = LocalNode()


class RoutingTableBuilder:
    """Builds a node's successive routing tables. Unchanged entries are shared between them."""

    def __init__(self) -> None:
        self._per_service = DerivedMapping[str, ServiceEndpoints, RoutingTable](_service_table)
        self._parts: Mapping[str, RoutingTable] = {}
        self._table = RoutingTable()
        self._has_conflicts = False
        """Two services claim the same port or address."""

    def next(
        self, balancers: Mapping[str, ServiceEndpoints], local_node: LocalNode
    ) -> RoutingTable:
        """Return the same result as `routing_table`, for service endpoints keyed by id."""
        old, new, table = self._parts, self._per_service.update(balancers, local_node), self._table
        changed = changed_keys(old, new)
        if self._has_conflicts or any(
            _shape(old.get(key)) != _shape(new.get(key)) for key in changed
        ):
            table = _merge(new)
            self._has_conflicts = _size(table) < sum(map(_size, new.values()))
        else:
            updates = _merge({key: new[key] for key in changed})
            table = replace(
                table,
                endpoints=patched(table.endpoints, updates.endpoints.items()),
                virtual=patched(table.virtual, updates.virtual.items()),
                ports=patched(table.ports, updates.ports.items()),
            )
        self._parts, self._table = new, table
        return table


def routing_table(
    balancers: Iterable[ServiceEndpoints], local_node: LocalNode = NO_NODE
) -> RoutingTable:
    """Return a node's routing table. `_precedence` decides between two claims of a port."""
    return RoutingTableBuilder().next({service.id: service for service in balancers}, local_node)


def _shape(part: RoutingTable | None) -> object:
    """Return everything in a table except the endpoints of its ports and VIPs."""
    if part is None:
        return None
    rest = replace(part, endpoints={}, virtual={}, ports={})
    return part.endpoints.keys(), part.virtual.keys(), part.ports.keys(), rest


def _size(table: RoutingTable) -> int:
    return len(table.endpoints) + len(table.virtual)


def _merge(by_id: Mapping[str, RoutingTable]) -> RoutingTable:
    parts = [by_id[key] for key in sorted(by_id, reverse=True)]
    endpoints: dict[Listener, tuple[Endpoint, ...]] = {}
    virtual: dict[Vip, tuple[str, ...]] = {}
    ports: dict[VirtualPort, tuple[tuple[str, int], ...]] = {}
    owner: dict[Listener, RoutingTable] = {}
    for part in parts:
        virtual.update(part.virtual)
        ports.update(part.ports)
        for key, found in part.endpoints.items():
            if key not in owner or _precedence(part, key) >= _precedence(owner[key], key):
                endpoints[key], owner[key] = found, part
    return RoutingTable(
        endpoints,
        virtual,
        frozenset(port for part in parts for port in part.own),
        ports,
        frozenset(port for part in parts for port in part.by_client if owner[port] is part),
        frozenset(port for part in parts for port in part.proxy_protocol if owner[port] is part),
        frozenset(port for part in parts for port in part.snat if owner[port] is part),
        held=frozenset(
            key
            for part in parts
            for key in part.held
            if not isinstance(key, Listener) or owner[key] is part
        ),
    )


def _precedence(part: RoutingTable, key: Listener) -> tuple[bool, bool, bool]:
    """A retiring port serves until its successor can. Among equals, the smaller id wins."""
    return bool(part.endpoints[key]), key in part.held, key not in part.retiring


def _service_table(_id: str, balancer: ServiceEndpoints, local_node: LocalNode) -> RoutingTable:
    """Return the routing table for a single service."""
    balancer = without_canary_tasks(balancer)
    frontends = {
        _listener(frontend.port.protocol, frontend.port.published, frontend.port.address): frontend
        for frontend in reversed(balancer.frontends)
        if frontend.port.published
    }
    virtual: dict[Vip, tuple[str, ...]] = {}
    ports: dict[VirtualPort, tuple[tuple[str, int], ...]] = {}
    for address, members in _vips(balancer, local_node):
        virtual[address] = () if balancer.balancer.ports else tuple(at for at, _ in members)
        ports.update(_vip_ports(balancer, address, members))
    return RoutingTable(
        {
            key: _endpoints_of(frontend, balancer.balancer, local_node)
            for key, frontend in frontends.items()
        },
        virtual,
        frozenset(_local_addresses(balancer, local_node)),
        ports,
        frozenset(frontends if balancer.balancer.by_client else ()),
        frozenset(key for key, frontend in frontends.items() if frontend.port.proxy_protocol),
        frozenset(key for key, frontend in frontends.items() if frontend.port.snat),
        held=frozenset(_held(balancer, frontends, virtual) if balancer.hold_s else ()),
        retiring=frozenset(key for key, frontend in frontends.items() if frontend.retiring),
    )


def _held(
    balancer: ServiceEndpoints, listeners: Iterable[Listener], vips: Iterable[Vip]
) -> Iterator[Listener | Vip | VirtualPort]:
    """Yield a service's TCP entries."""
    yield from (listener for listener in listeners if listener.protocol == TCP)
    declared = [_listener(port.protocol, port.port) for port in balancer.balancer.ports]
    for vip in vips:
        yield from (VirtualPort(vip.address, one) for one in declared if one.protocol == TCP)
        if not declared:
            yield vip


def _endpoints_of(
    frontend: Frontend, options: BalancerOptions, local_node: LocalNode
) -> tuple[Endpoint, ...]:
    return tuple(
        sorted(
            _endpoint(backend, local_node)
            for backend in frontend.backends
            if backend.node_id == local_node.node_id or not options.only_local
            for _ in range(options.weights.get(backend.task_id, 1))
        )
    )


def _listener(protocol: Protocol.ValueType, port: int, address: str = "") -> Listener:
    return Listener(format_protocol(protocol), port, address)


def _endpoint(backend: Backend, local_node: LocalNode) -> Endpoint:
    if not local_node.node_id or backend.node_id != local_node.node_id:
        return Endpoint(backend.host, backend.port, backend.task_id)
    return Endpoint(
        backend.host,
        backend.port,
        backend.task_id,
        is_local=True,
        address=backend.address,
        target=backend.target,
    )


def _local_addresses(balancer: ServiceEndpoints, local_node: LocalNode) -> Iterator[str]:
    virtual = {network.network_id for network in balancer.networks if network.virtual_address}
    for member in balancer.members:
        if member.node_id == local_node.node_id:
            for address in member.addresses:
                if address.network_id in virtual and address.network_id in local_node.networks:
                    yield address.address.partition("/")[0]


def _vip_ports(
    balancer: ServiceEndpoints, virtual: Vip, members: Iterable[tuple[str, str]]
) -> Iterator[tuple[VirtualPort, tuple[tuple[str, int], ...]]]:
    """Yield the ports of a load balancer's VIP that have endpoints."""
    for port in balancer.balancer.ports:
        targets = [(at, port.targets[id_]) for at, id_ in members if id_ in port.targets]
        if targets:
            listener = _listener(port.protocol, port.port)
            slots = affinity_table(targets) if balancer.balancer.by_client else tuple(targets)
            yield VirtualPort(virtual.address, listener), slots


def _vips(
    balancer: ServiceEndpoints, local_node: LocalNode
) -> Iterator[tuple[Vip, list[tuple[str, str]]]]:
    """Yield a service's VIPs on this node's networks, each with its sorted (address, task id).

    A bridge network is local to each node, so its VIPs include only local tasks and external
    endpoints, which have no node.
    """
    for attached in balancer.networks:
        network = local_node.networks.get(attached.network_id)
        if network is None or not attached.virtual_address:
            continue
        spans_nodes = local_node.supports_overlays and is_overlay(network.spec)
        found = sorted(
            (address.address.partition("/")[0], member.task_id)
            for member in balancer.members
            if spans_nodes or member.node_id in {local_node.node_id, ""}
            for address in member.addresses
            if address.network_id == network.id
            for _ in range(balancer.balancer.weights.get(member.task_id, 1))
        )
        yield Vip(attached.virtual_address, network.subnet), found
