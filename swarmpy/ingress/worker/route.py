"""A worker's compiled form of a route: its filters and weighted pools."""

from collections.abc import Mapping, Sequence
from typing import Final

from swarmpy.core.routes.filter import Filter, restrictions
from swarmpy.core.routes.filters import (
    CorsFilter,
    DirectResponseFilter,
    HeaderFilter,
    PathFilter,
    RedirectFilter,
    build_filter,
)
from swarmpy.core.routes.forward_auth import ForwardAuthFilter
from swarmpy.core.routes.identity import IdentityHeaders, identity_of
from swarmpy.core.routes.matcher import compile_rules
from swarmpy.core.routes.path_guard import PathGuard, loose_rules, restricted_id
from swarmpy.core.routes.request import Request
from swarmpy.core.routes.trusted_proxies import TrustedHeaders
from swarmpy.ingress.worker.compression import CompressionRule
from swarmpy.ingress.worker.outside import OutsidePool
from swarmpy.ingress.worker.pool import Pool
from swarmpy.pb.http_pb2 import HeaderChange, HttpRoute, Redirect

_NO_POOLS: Final[Mapping[Filter, Pool]] = {}
_NO_PREFIXES: Final[Mapping[str, tuple[Filter, ...]]] = {}


class RouteCounters:
    """Counters of one route since the worker started."""

    __slots__ = ("bytes_in", "bytes_out", "responses")

    def __init__(self) -> None:
        self.responses: list[int] = [0] * 10
        """Response counts, indexed by the first digit of the status."""
        self.bytes_in: int = 0
        self.bytes_out: int = 0

    def record(self, status: int, bytes_in: int, bytes_out: int) -> None:
        """Count one request."""
        self.responses[status // 100] += 1
        self.bytes_in += bytes_in
        self.bytes_out += bytes_out


class WeightedPool:
    """A pool and its weight within a route."""

    __slots__ = ("credit", "pool", "weight")

    def __init__(self, pool: Pool, weight: int) -> None:
        self.pool = pool
        self.weight = weight
        self.credit: int = 0


class Route:
    """A route's match rules, filters, pools and mirrors."""

    __slots__ = (
        "_shares", "auth_pools", "compression", "filters", "foreign_identity", "id", "identity",
        "loose_rules", "maintenance_page", "mirrors", "name", "path_guard", "restricted_id",
        "restrictions", "rules", "services", "task_prefixes", "trusted_headers",
    )  # fmt: skip

    def __init__(self, spec: HttpRoute, pools: Mapping[str, Pool], tls_port: int) -> None:
        """Raises InvalidInput if the route is invalid."""
        self.id = spec.id
        self.name = spec.name
        self.rules = compile_rules(spec)
        filters = [build_filter(one) for one in spec.filters]
        self.auth_pools = _auth_pools(spec, filters, pools)
        self.restrictions = tuple([one.SerializeToString() for one in restrictions(spec.filters)])
        self.restricted_id: str = restricted_id(spec)
        self.loose_rules = loose_rules(spec)
        self.identity: IdentityHeaders | None = identity_of(spec)
        """The headers that it sets after a login, or accepts only from a proxy."""
        self.foreign_identity: IdentityHeaders | None = None
        """Those that only other routes to its services do. The table sets it."""
        self.services = frozenset(
            [pools[one.pool_id].name.rpartition(":")[0] for one in (*spec.shares, *spec.mirrors)]
        )
        names = spec.trusted_headers
        self.trusted_headers = TrustedHeaders(names) if names else None
        self.compression = CompressionRule(spec.compress) if spec.HasField("compress") else None
        self.maintenance_page: bytes = spec.maintenance_page
        if spec.text:
            filters.append(DirectResponseFilter(spec.text))
        if spec.cors.origins:  # before authentication: a preflight request has no credentials
            filters.insert(0, CorsFilter(spec.cors))
        if spec.hsts_s:
            age = {"Strict-Transport-Security": f"max-age={spec.hsts_s:.0f}"}
            filters.insert(0, HeaderFilter(HeaderChange(response=age)))
        if spec.redirect_to_tls:
            port = 0 if tls_port == 443 else tls_port
            redirect = Redirect(scheme="https", port=port, permanent=True)
            filters.insert(0, RedirectFilter(redirect, is_own_port=True))
        self.filters = tuple(filters)
        self.task_prefixes = _task_prefixes(spec)
        """By task id, the path filters that replace those in `filters`."""
        self.path_guard = PathGuard(spec, tuple({self.filters, *self.task_prefixes.values()}))
        is_weighted = any(share.weight for share in spec.shares)
        self._shares = tuple(
            [
                WeightedPool(pools[one.pool_id], one.weight if is_weighted else 1)
                for one in spec.shares
            ]
        )
        self.mirrors = tuple([WeightedPool(pools[one.pool_id], one.weight) for one in spec.mirrors])

    def rewrite_for(self, task_id: str, request: Request, path: bytes) -> None:
        """Give a request the path that a task expects. `path` is its path before all filters."""
        request.path = path
        request.prefix = b""
        for one in self.task_prefixes.get(task_id, self.filters):
            if isinstance(one, PathFilter):
                one.apply(request, 0.0)

    def reject_held(self) -> None:
        """Respond with 503 to the requests that wait for a task of this route's services."""
        for share in self._shares:
            share.pool.reject_held()

    def mirrors_due(self) -> list[Pool]:
        """Return the pools that mirror the next request. A mirror's weight is a percentage."""
        due = []
        for mirror in self.mirrors:
            copies, mirror.credit = divmod(mirror.credit + mirror.weight, 100)
            due += [mirror.pool] * copies
        return due

    def pool(self, request: Request) -> Pool | None:
        """Return the pool of the client's sticky cookie, or the next one by weight.

        Pools without upstreams are skipped while others have some.

        This is smooth weighted round robin: each pool gains its weight and the chosen one loses the
        total, so no pool is ever more than one request away from its share.
        """
        if len(self._shares) == 1:
            return self._shares[0].pool
        for share in self._shares:
            if share.pool.sticky_upstream(request) is not None:
                return share.pool
        best: WeightedPool | None = None
        for share in self._shares:
            share.credit += share.weight
            is_available = share.weight and share.pool.upstreams
            if is_available and (best is None or share.credit > best.credit):
                best = share
        if best is None:
            holding = [one.pool for one in self._shares if one.weight and one.pool.is_holding]
            return holding[0] if holding else None
        best.credit -= sum([share.weight for share in self._shares])
        return best.pool


def _auth_pools(
    spec: HttpRoute, filters: Sequence[Filter], pools: Mapping[str, Pool]
) -> Mapping[Filter, Pool]:
    """Return the pool of each forward authentication filter. It is empty if its service is gone."""
    found: dict[Filter, Pool] = {}
    for index, one in enumerate(filters):
        if isinstance(one, ForwardAuthFilter):
            if not spec.filters[index].forward_auth.service:
                found[one] = OutsidePool(one.address)
            elif index in spec.auth_pools:
                found[one] = pools[spec.auth_pools[index]]
            else:
                found[one] = Pool("", 1)
    return found or _NO_POOLS


def _task_prefixes(spec: HttpRoute) -> Mapping[str, tuple[Filter, ...]]:
    found: dict[str, tuple[Filter, ...]] = {}
    for version in spec.task_prefixes:
        found.update(dict.fromkeys(version.task_ids, tuple(map(build_filter, version.filters))))
    return found or _NO_PREFIXES
