"""Builds a node's routing table: the routes in match order, their pools and the certificates."""

from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from swarmpy.core.model.diff import changed_keys
from swarmpy.core.routes.auth_address import auth_backends
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from swarmpy.pb.http_pb2 import (
    PATH_MATCH_EXACT,
    HttpMatch,
    HttpRoute,
    IngressSettings,
    ServerCertificate,
    UpstreamPool,
)
from swarmpy.pb.objects_pb2 import Route

if TYPE_CHECKING:
    from swarmpy.core.routes.entry import TableEntry
    from swarmpy.core.routes.matcher import Rank


@dataclass(frozen=True, slots=True)
class IngressTable:
    """The complete configuration of one node's ingress router."""

    version: int = 0
    """Incremented on each change."""
    routes: Sequence[HttpRoute] = ()
    """The first that matches wins."""
    pools: Mapping[str, UpstreamPool] = field(default_factory=dict)
    """By id."""
    certificates: Sequence[ServerCertificate] = ()
    """The first is the default, for clients that send no server name."""
    settings: IngressSettings = field(default_factory=IngressSettings)


class TableBuilder:
    """Builds a node's successive tables. They share unchanged objects, so updates are cheap."""

    def __init__(self, node_id: str = "") -> None:
        self._node_id = node_id
        self._stored_routes: Mapping[str, Route] = {}
        self._services: Mapping[str, ServiceEndpoints] = {}
        self._routes_by_service: defaultdict[str, set[str]] = defaultdict(set)
        """Maps a service name, whether or not it exists, to the ids of the routes that use it."""
        self._entries: dict[str, list[TableEntry]] = {}
        """By route id."""
        self._routes: list[HttpRoute] = []
        self._ranks: list[tuple[bool, Rank]] = []
        """The sort keys of `_routes`, in ascending order."""
        self._pools: dict[str, UpstreamPool] = {}
        self._users: Counter[str] = Counter()
        """Number of entries that use each pool."""
        self._table = IngressTable()

    def build(
        self,
        routes: Mapping[str, Route],
        endpoints: Collection[ServiceEndpoints],
        certificates: Iterable[ServerCertificate] = (),
        settings: IngressSettings | None = None,
    ) -> IngressTable:
        """Return the table for `routes`, keyed by id. If nothing changed, it is the last table."""
        self._update(dict(routes), _by_name(endpoints))
        ordered = sorted(certificates, key=lambda one: one.id)
        table = IngressTable(
            self._table.version,
            [_challenge_route(one) for one in ordered if one.http_proof] + self._routes,
            self._pools.copy(),
            [one for one in ordered if not one.http_proof],
            settings or IngressSettings(),
        )
        if table != self._table:
            self._table = replace(table, version=table.version + 1)
        return self._table

    def _update(
        self, routes: Mapping[str, Route], services: Mapping[str, ServiceEndpoints]
    ) -> None:
        """Rebuild the entries of the routes that changed or whose services changed."""
        from swarmpy.core.routes.entry import table_entries  # noqa: PLC0415  loads RE2

        stale = set(changed_keys(self._stored_routes, routes))
        for name in changed_keys(self._services, services):
            stale |= self._routes_by_service.pop(name, set())
        for route_id in stale:
            for entry in self._entries.pop(route_id, ()):
                self._remove(entry)
            if route_id in self._stored_routes:
                self._unindex(route_id)
        for route_id in sorted(stale & routes.keys()):
            self._entries[route_id] = [*table_entries(routes[route_id], services, self._node_id)]
            for entry in self._entries[route_id]:
                self._insert(entry)
            for name in _service_names(routes[route_id]):
                self._routes_by_service[name].add(route_id)
        self._stored_routes, self._services = routes, services

    def _unindex(self, route_id: str) -> None:
        for name in _service_names(self._stored_routes[route_id]):
            self._routes_by_service[name].discard(route_id)
            if not self._routes_by_service[name]:
                del self._routes_by_service[name]

    def _insert(self, entry: TableEntry) -> None:
        for rank, route in entry.ranked():
            index = bisect_left(self._ranks, rank)
            self._ranks.insert(index, rank)
            self._routes.insert(index, route)
        for pool_id, pool in entry.pools:
            self._pools[pool_id] = pool
            self._users[pool_id] += 1

    def _remove(self, entry: TableEntry) -> None:
        for rank, _ in entry.ranked():
            index = bisect_left(self._ranks, rank)
            del self._ranks[index], self._routes[index]
        for pool_id, _ in entry.pools:
            self._users[pool_id] -= 1
            if not self._users[pool_id]:
                del self._users[pool_id], self._pools[pool_id]


def _service_names(route: Route) -> set[str]:
    backends = [*route.spec.backends, *route.previous_backends, *auth_backends(route.spec)]
    backends += (one for part in route.restricted_parts for one in auth_backends(part))
    return {backend.service for backend in backends}


def ingress_table(
    routes: Iterable[Route],
    endpoints: Iterable[ServiceEndpoints],
    certificates: Iterable[ServerCertificate] = (),
    node_id: str = "",
) -> IngressTable:
    """Build a node's table from scratch."""
    return TableBuilder(node_id).build(
        {route.id: route for route in routes}, [*endpoints], certificates
    )


def _by_name(endpoints: Collection[ServiceEndpoints]) -> Mapping[str, ServiceEndpoints]:
    """Index endpoints by name. A load balancer takes precedence over a service."""
    services = {one.name: one for one in endpoints}
    services.update({one.name: one for one in endpoints if one.HasField("balancer")})
    return services


def _challenge_route(challenge: ServerCertificate) -> HttpRoute:
    """Return the route for an ACME HTTP-01 challenge (RFC 8555, 8.3). It precedes all others."""
    token = challenge.http_proof.partition(".")[0]
    path = f"/.well-known/acme-challenge/{token}"
    match = HttpMatch(hosts=challenge.hosts, path=path, path_match=PATH_MATCH_EXACT)
    return HttpRoute(id=challenge.id, matches=[match], text=challenge.http_proof)
