"""Converts a routing table to the desired kernel state, for both nftables and IPVS. Pure."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from swarmpy.core.model.diff import DerivedMapping, changed_keys, patched, without
from swarmpy.core.network.routing import Endpoint, Listener, RoutingTable, Vip, VirtualPort
from swarmpy.core.network.session_affinity import AffinityTable, affinity_table
from swarmpy.pb.dispatcher_pb2 import Guard


@dataclass(frozen=True, slots=True, order=True)
class Hop:
    """The DNAT target of a connection to a published port."""

    address: str
    port: int
    is_local: bool
    """The address is a local task's, so replies pass through this node without SNAT."""


@dataclass(frozen=True, slots=True)
class Rules:
    """The desired kernel state. Ports without endpoints are omitted."""

    published: Mapping[Listener, tuple[Hop, ...]] = field(default_factory=dict)
    virtual: Mapping[Vip, tuple[str, ...]] = field(default_factory=dict)
    own: frozenset[str] = frozenset()
    """Addresses of this node's tasks."""
    ports: Mapping[VirtualPort, tuple[tuple[str, int], ...]] = field(default_factory=dict)
    """The ports of VIPs that declare ports, and of `external` addresses."""
    external: frozenset[str] = frozenset()
    """External addresses, on which only specific ports are published."""
    guards: tuple[Guard, ...] = ()
    """Compiled network policies, which have their own table."""
    snat: frozenset[Listener] = frozenset()
    """Listeners whose tasks see this node's address instead of the client's."""
    nodes: frozenset[str] = frozenset()
    """Addresses of the nodes that may tunnel client traffic to this one."""
    reachable: frozenset[str] = frozenset()
    """The subset of `nodes` that this node can reach through the tunnel."""
    held: frozenset[Listener | Vip | VirtualPort] = frozenset()
    """Entries whose TCP SYNs are dropped, so that clients retransmit them until a task is ready."""


@dataclass(frozen=True, slots=True)
class ChangedEntries:
    """The entries whose endpoints have changed. Existing flows may still use the old ones."""

    virtual: frozenset[Vip] = frozenset()
    ports: frozenset[VirtualPort] = frozenset()
    listeners: frozenset[Listener] = frozenset()

    def union(self, other: ChangedEntries) -> ChangedEntries:
        return ChangedEntries(
            self.virtual | other.virtual,
            self.ports | other.ports,
            self.listeners | other.listeners,
        )


def changed_entries(old: Rules, new: Rules) -> ChangedEntries:
    """Return the entries whose endpoints differ."""
    return ChangedEntries(
        frozenset(changed_keys(old.virtual, new.virtual)),
        frozenset(changed_keys(old.ports, new.ports)),
        frozenset(changed_keys(old.published, new.published)),
    )


class RulesBuilder:
    """Builds the rules for successive routing tables whose hosts are IP addresses.

    Some ports are left to the mesh router: those without an IPv4 endpoint, those on an IPv6
    address, and those that use the PROXY protocol.
    """

    def __init__(self) -> None:
        self._hops = DerivedMapping[Listener, tuple[Endpoint, ...], tuple[Hop, ...]](_hops)
        self._own = DerivedMapping[Listener, tuple[Hop, ...], set[str]](_own)

    def __call__(
        self,
        table: RoutingTable,
        nodes: frozenset[str] = frozenset(),
        reachable: frozenset[str] = frozenset(),
    ) -> Rules:
        """Return the rules for a table. `nodes` and `reachable` are as in `Rules`."""
        hops = self._hops.update(table.endpoints, table.by_client, table.proxy_protocol)
        external = [listener for listener in hops if listener.address]
        ports = (
            (VirtualPort(o.address, replace(o, address="")), hop_targets(hops[o])) for o in external
        )
        return Rules(
            without(hops, external),
            table.virtual,
            table.own.union(*self._own.update(hops).values()),
            patched(table.ports, ports),
            frozenset(listener.address for listener in external),
            table.guards,
            table.snat,
            nodes,
            reachable & nodes,
            frozenset(filter(None, map(_held_in_kernel, table.held))),
        )


def _held_in_kernel(key: Listener | Vip | VirtualPort) -> Listener | Vip | VirtualPort | None:
    """Return the kernel's entry, or None for an IPv6 or loopback address of the mesh router."""
    if not isinstance(key, Listener) or not key.address:
        return key
    if ":" in key.address or key.address.startswith("127."):
        return None
    return VirtualPort(key.address, replace(key, address=""))


def hop_targets(hops: tuple[Hop, ...]) -> tuple[tuple[str, int], ...]:
    """Return the address and port of each hop, preserving weights and session affinity."""
    targets = ((hop.address, hop.port) for hop in hops)
    return AffinityTable(targets) if isinstance(hops, AffinityTable) else tuple(targets)


def _hops(
    listener: Listener,
    endpoints: tuple[Endpoint, ...],
    sticky: frozenset[Listener],
    proxied: frozenset[Listener],
) -> tuple[Hop, ...] | None:
    hops = [
        (_hop(endpoint), endpoint.task_id)
        for endpoint in endpoints
        if endpoint.address or ":" not in endpoint.host
    ]
    if not hops or listener in proxied or ":" in listener.address:
        return None
    if listener in sticky:
        tasks = dict(hops)  # hash by task id, because each node has different hops for a task
        return affinity_table(tasks, tasks.get)
    return tuple(sorted(hop for hop, _ in hops))


def _hop(endpoint: Endpoint) -> Hop:
    if endpoint.address:
        return Hop(endpoint.address, endpoint.target, is_local=True)
    return Hop(endpoint.host, endpoint.port, is_local=False)


def _own(_listener: Listener, hops: tuple[Hop, ...]) -> set[str] | None:
    return {hop.address for hop in hops if hop.is_local} or None
