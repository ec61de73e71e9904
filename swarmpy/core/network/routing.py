"""Which ports and addresses a node answers on, and which running tasks stand behind each."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from swarmpy.core.model.diff import Derived, changed_keys, patched
from swarmpy.core.model.protocol import protocol_word
from swarmpy.core.network.overlay import is_overlay
from swarmpy.core.network.session_affinity import by_client
from swarmpy.pb.dispatcher_pb2 import Backend, BalancerOptions, Frontend, Guard, ServiceEndpoints
from swarmpy.pb.objects_pb2 import Network
from swarmpy.pb.types_pb2 import Protocol


@dataclass(frozen=True, slots=True, order=True)
class Listener:
    """A port that the node answers on."""

    protocol: str
    """Of `protocol.PROTOCOLS`."""
    port: int
    address: str = ""
    """The one that it answers at; empty: every one of the node."""


@dataclass(frozen=True, slots=True, order=True)
class Endpoint:
    """Where one healthy task answers."""

    host: str
    port: int
    task_id: str
    is_here: bool = False
    """On this very node."""
    address: str = ""
    """The task's own, if this node reaches it there: then it answers on `target`."""
    target: int = 0


@dataclass(frozen=True, slots=True, order=True)
class Virtual:
    """An address that the containers of a network reach a service by."""

    address: str
    subnet: str
    """The network's, CIDR: nobody else reaches it."""


@dataclass(frozen=True, slots=True, order=True)
class VirtualPort:
    """One port of a virtual address that leads to ports of its own choice."""

    address: str
    listener: Listener


@dataclass(frozen=True, slots=True)
class RoutingTable:
    """What a data plane makes true. Where nobody stands connections are refused; who stands
    somewhere n times gets n times as many as who stands there once.
    """

    endpoints: Mapping[Listener, tuple[Endpoint, ...]] = field(default_factory=dict)
    virtual: Mapping[Virtual, tuple[str, ...]] = field(default_factory=dict)
    """Every port of the address leads to the same port of one of these, in order."""
    own: frozenset[str] = frozenset()
    """Those of them that are this node's own tasks'."""
    ports: Mapping[VirtualPort, tuple[tuple[str, int], ...]] = field(default_factory=dict)
    """Each leads to one of these addresses and ports, in order. `virtual` has its address, too."""
    by_client: frozenset[Listener] = frozenset()
    """Those where a client's address decides which endpoint it meets."""
    proxy_protocol: frozenset[Listener] = frozenset()
    """Those whose endpoints are told first who asks."""
    snat: frozenset[Listener] = frozenset()
    """Those whose endpoints see this node in place of the client."""
    guards: tuple[Guard, ...] = ()
    """Who of the containers may talk to whom."""
    nodes: frozenset[str] = frozenset()
    """Addresses of those that take what clients send with the clients' own addresses."""


@dataclass(frozen=True, slots=True)
class Here:
    """The node whose table is wanted."""

    node_id: str = ""
    networks: Mapping[str, Network] = field(default_factory=dict)
    """Those that its tasks are on, by id."""
    makes_overlays: bool = True
    """Without, every network of it is a bridge of its own."""


NOWHERE = Here()


class RoutingTables:
    """One table after the other of one node; what has not changed is the same in both."""

    def __init__(self) -> None:
        self._each = Derived[str, ServiceEndpoints, RoutingTable](_part)
        self._parts: Mapping[str, RoutingTable] = {}
        self._table = RoutingTable()
        self._has_rivals = False
        """Two balancers want the same port or address."""

    def next(self, balancers: Mapping[str, ServiceEndpoints], here: Here) -> RoutingTable:
        """Return what `routing_table` does of balancers by id."""
        old, new, table = self._parts, self._each.of(balancers, here), self._table
        changed = changed_keys(old, new)
        if self._has_rivals or any(_shape(old.get(key)) != _shape(new.get(key)) for key in changed):
            table = _joined(new)
            self._has_rivals = _size(table) < sum(map(_size, new.values()))
        else:
            news = _joined({key: new[key] for key in changed})
            table = replace(
                table,
                endpoints=patched(table.endpoints, news.endpoints.items()),
                virtual=patched(table.virtual, news.virtual.items()),
                ports=patched(table.ports, news.ports.items()),
            )
        self._parts, self._table = new, table
        return table


def routing_table(balancers: Iterable[ServiceEndpoints], here: Here = NOWHERE) -> RoutingTable:
    """Return the table of one node. Of two balancers with one port the smaller id keeps it."""
    return RoutingTables().next({one.id: one for one in balancers}, here)


def _shape(part: RoutingTable | None) -> object:
    """Return all of a table but who stands behind its ports and addresses."""
    if part is None:
        return None
    rest = replace(part, endpoints={}, virtual={}, ports={})
    return part.endpoints.keys(), part.virtual.keys(), part.ports.keys(), rest


def _size(table: RoutingTable) -> int:
    return len(table.endpoints) + len(table.virtual)


def _joined(by_id: Mapping[str, RoutingTable]) -> RoutingTable:
    parts = [by_id[key] for key in sorted(by_id, reverse=True)]
    endpoints: dict[Listener, tuple[Endpoint, ...]] = {}
    virtual: dict[Virtual, tuple[str, ...]] = {}
    ports: dict[VirtualPort, tuple[tuple[str, int], ...]] = {}
    keeper: dict[Listener, RoutingTable] = {}
    for part in parts:
        endpoints.update(part.endpoints)
        virtual.update(part.virtual)
        ports.update(part.ports)
        keeper.update(dict.fromkeys(part.endpoints, part))
    return RoutingTable(
        endpoints,
        virtual,
        frozenset(one for part in parts for one in part.own),
        ports,
        frozenset(one for part in parts for one in part.by_client if keeper[one] is part),
        frozenset(one for part in parts for one in part.proxy_protocol if keeper[one] is part),
        frozenset(one for part in parts for one in part.snat if keeper[one] is part),
    )


def _part(_id: str, balancer: ServiceEndpoints, here: Here) -> RoutingTable:
    """Return the table of a node that knows of one balancer alone."""
    frontends = {
        _listener(one.port.protocol, one.port.published, one.port.address): one
        for one in reversed(balancer.frontends)
        if one.port.published
    }
    virtual: dict[Virtual, tuple[str, ...]] = {}
    ports: dict[VirtualPort, tuple[tuple[str, int], ...]] = {}
    for address, members in _virtual(balancer, here):
        virtual[address] = () if balancer.balancer.ports else tuple(at for at, _ in members)
        ports.update(_ports(balancer, address, members))
    return RoutingTable(
        {key: _behind(one, balancer.balancer, here) for key, one in frontends.items()},
        virtual,
        frozenset(_own(balancer, here)),
        ports,
        frozenset(frontends if balancer.balancer.by_client else ()),
        frozenset(key for key, one in frontends.items() if one.port.proxy_protocol),
        frozenset(key for key, one in frontends.items() if one.port.snat),
    )


def _behind(frontend: Frontend, options: BalancerOptions, here: Here) -> tuple[Endpoint, ...]:
    return tuple(
        sorted(
            _endpoint(backend, here)
            for backend in frontend.backends
            if backend.node_id == here.node_id or not options.only_local
            for _ in range(options.weights.get(backend.task_id, 1))
        )
    )


def _listener(protocol: Protocol.ValueType, port: int, address: str = "") -> Listener:
    return Listener(protocol_word(protocol), port, address)


def _endpoint(backend: Backend, here: Here) -> Endpoint:
    if not here.node_id or backend.node_id != here.node_id:
        return Endpoint(backend.host, backend.port, backend.task_id)
    return Endpoint(
        backend.host,
        backend.port,
        backend.task_id,
        is_here=True,
        address=backend.address,
        target=backend.target,
    )


def _own(balancer: ServiceEndpoints, here: Here) -> Iterator[str]:
    virtual = {one.network_id for one in balancer.networks if one.virtual_address}
    for member in balancer.members:
        if member.node_id == here.node_id:
            for held in member.addresses:
                if held.network_id in virtual and held.network_id in here.networks:
                    yield held.address.partition("/")[0]


def _ports(
    balancer: ServiceEndpoints, virtual: Virtual, members: Iterable[tuple[str, str]]
) -> Iterator[tuple[VirtualPort, tuple[tuple[str, int], ...]]]:
    """Yield the ports of a load balancer's address that lead to anybody."""
    for port in balancer.balancer.ports:
        leads = [(at, port.targets[id_]) for at, id_ in members if id_ in port.targets]
        if leads:
            listener = _listener(port.protocol, port.port)
            spread = by_client(leads) if balancer.balancer.by_client else tuple(leads)
            yield VirtualPort(virtual.address, listener), spread


def _virtual(
    balancer: ServiceEndpoints, here: Here
) -> Iterator[tuple[Virtual, list[tuple[str, str]]]]:
    """Yield the addresses of a service on the networks that this node is on, and behind each
    the addresses and ids of its tasks, in order.

    A network that is a bridge of each node's own ends there: so do its addresses.
    """
    for one in balancer.networks:
        network = here.networks.get(one.network_id)
        if network is None or not one.virtual_address:
            continue
        everywhere = here.makes_overlays and is_overlay(network.spec)
        found = sorted(
            (held.address.partition("/")[0], member.task_id)
            for member in balancer.members
            if everywhere or member.node_id == here.node_id
            for held in member.addresses
            if held.network_id == network.id
            for _ in range(balancer.balancer.weights.get(member.task_id, 1))
        )
        yield Virtual(one.virtual_address, network.subnet), found
