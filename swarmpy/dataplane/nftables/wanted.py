"""What the kernel is to do for a routing table, whichever part of it does that. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from swarmpy.core.model.diff import Derived, changed_keys, patched, without
from swarmpy.core.network.routing import Endpoint, Listener, RoutingTable, Virtual, VirtualPort
from swarmpy.core.network.session_affinity import ByClient, by_client
from swarmpy.pb.dispatcher_pb2 import Guard


@dataclass(frozen=True, slots=True, order=True)
class Hop:
    """Where a connection to a published port is sent."""

    address: str
    port: int
    is_own: bool
    """The address is a task's on this node: the answer comes back this way by itself."""


@dataclass(frozen=True, slots=True)
class Rules:
    """What the kernel is to do. A port that nobody stands behind is not in it."""

    published: Mapping[Listener, tuple[Hop, ...]] = field(default_factory=dict)
    virtual: Mapping[Virtual, tuple[str, ...]] = field(default_factory=dict)
    own: frozenset[str] = frozenset()
    """Addresses of this node's tasks."""
    ports: Mapping[VirtualPort, tuple[tuple[str, int], ...]] = field(default_factory=dict)
    """Of virtual addresses that lead nowhere else, and of `external`."""
    external: frozenset[str] = frozenset()
    """Addresses at which some ports are published, and others are not."""
    guards: tuple[Guard, ...] = ()
    """Kept in a table of their own."""
    snat: frozenset[Listener] = frozenset()
    """Whose tasks see this node in place of the client."""
    nodes: frozenset[str] = frozenset()
    """Addresses of others that may send what clients ask with the clients' own addresses."""
    answering: frozenset[str] = frozenset()
    """Those of them that get it so from here."""


@dataclass(frozen=True, slots=True)
class Moved:
    """What leads to others than before: flows may still go where it led then."""

    virtual: frozenset[Virtual] = frozenset()
    ports: frozenset[VirtualPort] = frozenset()
    listeners: frozenset[Listener] = frozenset()

    def and_also(self, other: Moved) -> Moved:
        return Moved(
            self.virtual | other.virtual,
            self.ports | other.ports,
            self.listeners | other.listeners,
        )


def moved(old: Rules, new: Rules) -> Moved:
    """Return what leads to others than before."""
    return Moved(
        frozenset(changed_keys(old.virtual, new.virtual)),
        frozenset(changed_keys(old.ports, new.ports)),
        frozenset(changed_keys(old.published, new.published)),
    )


class RulesOf:
    """The rules for one table after the other, whose hosts are addresses.

    A port behind which nobody stands at an IPv4 address is left to whoever listens on it; so are
    those of IPv6, and those whose tasks are told who asks.
    """

    def __init__(self) -> None:
        self._hops = Derived[Listener, tuple[Endpoint, ...], tuple[Hop, ...]](_hops)
        self._own = Derived[Listener, tuple[Hop, ...], set[str]](_own)

    def __call__(
        self,
        table: RoutingTable,
        nodes: frozenset[str] = frozenset(),
        answering: frozenset[str] = frozenset(),
    ) -> Rules:
        """Return them; `nodes` and `answering` are as in `Rules`."""
        hops = self._hops.of(table.endpoints, table.by_client, table.proxy_protocol)
        external = [one for one in hops if one.address]
        ports = ((VirtualPort(o.address, replace(o, address="")), ways(hops[o])) for o in external)
        return Rules(
            without(hops, external),
            table.virtual,
            table.own.union(*self._own.of(hops).values()),
            patched(table.ports, ports),
            frozenset(one.address for one in external),
            table.guards,
            table.snat,
            nodes,
            answering & nodes,
        )


def ways(hops: tuple[Hop, ...]) -> tuple[tuple[str, int], ...]:
    """Return where they lead, spread as they are."""
    leads = ((hop.address, hop.port) for hop in hops)
    return ByClient(leads) if isinstance(hops, ByClient) else tuple(leads)


def _hops(
    listener: Listener,
    behind: tuple[Endpoint, ...],
    sticky: frozenset[Listener],
    proxied: frozenset[Listener],
) -> tuple[Hop, ...] | None:
    hops = [(_hop(one), one.task_id) for one in behind if one.address or ":" not in one.host]
    if not hops or listener in proxied or ":" in listener.address:
        return None
    if listener in sticky:
        tasks = dict(hops)  # other nodes have other hops for the same tasks
        return by_client(tasks, tasks.get)
    return tuple(sorted(hop for hop, _ in hops))


def _hop(endpoint: Endpoint) -> Hop:
    if endpoint.address:
        return Hop(endpoint.address, endpoint.target, is_own=True)
    return Hop(endpoint.host, endpoint.port, is_own=False)


def _own(_listener: Listener, hops: tuple[Hop, ...]) -> set[str] | None:
    return {hop.address for hop in hops if hop.is_own} or None
