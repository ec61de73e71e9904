"""State shared by all connections of a worker, including the active route configuration."""

import sys
from collections import defaultdict
from collections.abc import Collection, Sequence

from swarmpy.core.routes.filter import LocalReply
from swarmpy.core.routes.identity import IdentityHeaders, foreign_identity
from swarmpy.core.routes.matcher import SCHEMES, Matcher
from swarmpy.core.routes.path_guard import RestrictedRoutes
from swarmpy.core.routes.refusals import Refusal
from swarmpy.core.routes.reports.stats import RequestStats
from swarmpy.core.routes.request import Request
from swarmpy.core.routes.trusted_proxies import TrustedProxies
from swarmpy.errors import InvalidInput
from swarmpy.ingress.http1.upstream import Upstream
from swarmpy.ingress.worker.access_log import AccessLog
from swarmpy.ingress.worker.loop import Loop
from swarmpy.ingress.worker.pool import Pool
from swarmpy.ingress.worker.route import Route, RouteCounters
from swarmpy.ingress.worker.thread import BackgroundThread
from swarmpy.ingress.worker.tls import UpstreamTls
from swarmpy.pb.http_pb2 import BackendPolicy, HttpMatch, HttpRoute, UpstreamPool
from swarmpy.pb.http_pb2 import Upstream as UpstreamSpec
from swarmpy.pb.ingress_local_pb2 import IngressChange


class RouteConfig:
    """The compiled routing table. Updates are atomic: a request sees the old table or the new."""

    __slots__ = (
        "_pools",
        "_releasing",
        "_seed",
        "_unhealthy",
        "is_drained",
        "local_stats",
        "matchers",
        "restricted",
        "route_counters",
        "routes",
        "trusted_proxies",
        "upstreams",
        "version",
    )

    def __init__(self, seed: int) -> None:
        """`seed` differs per worker, so that workers do not all pick the same upstream."""
        self._seed = seed
        self._pools: dict[str, Pool] = {}
        self._releasing: set[Pool] = set()
        """The pools that may have held requests left to forward."""
        self._unhealthy: Collection[str] = ()
        self.matchers = [Matcher((), scheme) for scheme in SCHEMES]
        """The matchers for plain HTTP and for HTTPS, in that order."""
        self.routes: list[Route] = []
        """In table order."""
        self.restricted = [RestrictedRoutes((), (), scheme) for scheme in SCHEMES]
        """In the order of `matchers`."""
        self.local_stats = RequestStats()
        """Statistics of the local replies for which no pool was chosen."""
        self.route_counters: defaultdict[str, RouteCounters] = defaultdict(RouteCounters)
        """By route id, for routes that have received requests."""
        self.upstreams: dict[str, Upstream] = {}
        self.trusted_proxies: TrustedProxies | None = None
        self.is_drained: bool = False
        """Whether the node is drained of its tasks."""
        self.version: int = 0

    def update(self, change: IngressChange) -> str:
        """Apply a table diff. Return the errors of invalid routes, whose hosts then get 503."""
        previous: list[Upstream] = []
        for spec in map(UpstreamPool.FromString, change.pools):
            previous += self._update_pool(spec)
        errors: list[str] = []
        if change.routes or change.routes_gone:
            self._update_routes(change, errors)
        for pool_id in change.pools_gone:
            pool = self._pools.pop(pool_id)
            previous += pool.upstreams
            pool.update(BackendPolicy(), [])
        for one in previous:
            one.pools -= 1
            if not one.pools:
                self.upstreams.pop(one.id).drain()
        if change.HasField("settings"):
            ranges = change.settings.trusted_proxies
            self.trusted_proxies = TrustedProxies(ranges) if ranges else None
            self.is_drained = change.settings.is_drained
        self.version = change.version
        return "; ".join(errors)

    def _update_routes(self, change: IngressChange, errors: list[str]) -> None:
        applied = {x for index in change.routes_gone for x in self.routes[index].restrictions}
        for index in reversed(change.routes_gone):
            del self.routes[index]
        for index, route in zip(change.places, change.routes, strict=True):
            route_spec = HttpRoute.FromString(route)
            self.routes.insert(index, self._route(route_spec, change.tls_port, errors))
        ids = [one.restricted_id for one in self.routes]
        loose = [one.loose_rules for one in self.routes]
        self.restricted = [RestrictedRoutes(ids, loose, scheme) for scheme in SCHEMES]
        self._share_identities()
        added = [(index, self.routes[index].rules) for index in change.places]
        for matcher in self.matchers:
            matcher.update(list(change.routes_gone), added)
        for index in change.places:
            if not applied.issuperset(self.routes[index].restrictions):
                self.routes[index].reject_held()  # they have not passed the new restriction
        self._drop_unused_counters()

    def _share_identities(self) -> None:
        """Tell each route which identity headers the other routes to its services set."""
        by_service: dict[str, list[IdentityHeaders]] = {}
        for route in self.routes:
            if route.identity is not None:
                for service in route.services:
                    by_service.setdefault(service, []).append(route.identity)
        for route in self.routes:
            found = [one for service in route.services for one in by_service.get(service, ())]
            route.foreign_identity = foreign_identity(found, route.identity) if found else None

    def _drop_unused_counters(self) -> None:
        if self.route_counters:
            for route_id in self.route_counters.keys() - {one.id for one in self.routes}:
                del self.route_counters[route_id]

    def _update_pool(self, spec: UpstreamPool) -> Sequence[Upstream]:
        """Create or update a pool, and return its previous upstreams."""
        pool = self._pools.get(spec.id)
        if pool is None:
            pool = self._pools[spec.id] = Pool(spec.name, self._seed)
        if pool.is_holding:
            self._releasing.add(pool)
        previous = pool.upstreams
        pool.update(spec.policy, [self._upstream(one) for one in spec.upstreams], hold=spec.hold)
        return previous

    def release_held(self) -> None:
        """Forward more of the requests whose hold has ended. Called at every sweep."""
        if self._releasing:
            pools, self._releasing = self._releasing, set()  # a resumed request may add one
            self._releasing.update([pool for pool in pools if pool.release_held()])

    def successor_pool(self, route: Route, request: Request) -> Pool | None:
        """Return the pool that the current version of a route has for a request that has waited."""
        current = next((one for one in self.routes if one.id == route.id), None)
        pool = None if current is None else current.pool(request)
        if pool is not None:
            self._releasing.add(pool)
        return pool

    def end_holds(self) -> None:
        """Respond to all held requests with 503."""
        for pool in self._pools.values():
            if pool.is_holding:
                pool.update(BackendPolicy(), [])

    def pools(self) -> Collection[Pool]:
        return self._pools.values()

    def set_unhealthy(self, ids: Collection[str]) -> None:
        """Mark upstreams as unhealthy. They are used only if no other is available."""
        self._unhealthy = frozenset(ids)
        for upstream in self.upstreams.values():
            upstream.is_unhealthy = upstream.id in self._unhealthy

    def _route(self, spec: HttpRoute, tls_port: int, errors: list[str]) -> Route:
        try:
            return Route(spec, self._pools, tls_port)
        except InvalidInput as error:
            errors.append(f"{spec.name}: {error.message}")
            hosts = [HttpMatch(hosts=match.hosts) for match in spec.matches]
            return Route(HttpRoute(id=spec.id, name=spec.name, matches=hosts), {}, tls_port)

    def _upstream(self, spec: UpstreamSpec) -> Upstream:
        upstream_id = spec.id
        upstream = self.upstreams.get(upstream_id)
        if upstream is None:
            has_tls = spec.HasField("tls")
            tls = UpstreamTls(spec.tls.ca_pem, spec.tls.server_name) if has_tls else None
            upstream = Upstream(upstream_id, sys.intern(spec.host), spec.port, spec.task_id, tls)
            upstream.is_unhealthy = upstream_id in self._unhealthy
            self.upstreams[upstream_id] = upstream
        upstream.pools += 1
        return upstream


class WorkerState:
    """A worker's event loop, route configuration, access log and request id generator."""

    __slots__ = (
        "_count",
        "_prefix",
        "config",
        "has_successor",
        "is_draining",
        "is_isolated",
        "log",
        "loop",
        "refusals",
        "resolver",
        "thread",
    )

    def __init__(self, loop: Loop, config: RouteConfig, log: AccessLog, prefix: bytes) -> None:
        """`prefix` starts each request id and must be unique among all current and past workers."""
        self.loop = loop
        self.thread = BackgroundThread(loop, "passwords")
        self.resolver = BackgroundThread(loop, "dns")
        self.config = config
        self.log = log
        self._prefix = prefix
        self._count: int = 0
        self.refusals: defaultdict[str, int] = defaultdict(int)
        """Number of refusals, by code."""
        self.has_successor: bool = False
        self.is_draining: bool = False
        """While draining, connections are closed after their current request."""
        self.is_isolated: bool = False

    def health(self) -> LocalReply:
        """Return the response for the health path, which external load balancers poll."""
        if (self.is_draining and not self.has_successor) or self.config.is_drained:
            return LocalReply(503, text=b"draining\n")
        if not self.config.version:
            return LocalReply(503, text=b"no routing table\n")
        if self.is_isolated:
            return LocalReply(503, text=b"no leader and no reachable task\n")
        return LocalReply(200, text=b"ok\n")

    def refuse(self, refusal: Refusal, client: str) -> bytes:
        """Count and log a refusal outside an exchange. Return the request id for its page."""
        request_id = self.next_id()
        self.refusals[refusal.code] += 1
        entry = self.log.add("", client, refusal.status, refusal, self.loop.now)
        if entry is not None:
            entry.id = request_id.decode()
        return request_id

    def next_id(self) -> bytes:
        """Return a unique request id."""
        self._count += 1
        return b"%b-%x" % (self._prefix, self._count)
