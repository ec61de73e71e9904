"""Converts a route to routing table entries, with the upstream pools behind it."""

from collections.abc import Iterator, Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass, replace
from hashlib import blake2b

from swarmpy.core.model.canary import POOL_SUFFIX
from swarmpy.core.routes.auth_address import auth_port
from swarmpy.core.routes.matcher import Rank, matches_by_rank
from swarmpy.pb.dispatcher_pb2 import Backend, ServiceEndpoints
from swarmpy.pb.http_pb2 import (
    ForwardAuth,
    HttpRoute,
    PoolShare,
    RouteBackend,
    RouteSpec,
    Upstream,
    UpstreamPool,
)
from swarmpy.pb.objects_pb2 import Route


@dataclass(frozen=True, slots=True)
class TableEntry:
    """A route at one rank in the table."""

    rank: Rank
    route: HttpRoute
    to_tls: HttpRoute | None
    """Redirects HTTP requests for an HTTPS-only route. It ranks after all other routes, so a route
    that matches HTTP takes precedence.
    """
    pools: Sequence[tuple[str, UpstreamPool]]
    """Pairs of pool id and pool."""

    def ranked(self) -> Iterator[tuple[tuple[bool, Rank], HttpRoute]]:
        """Yield the route and its redirect, each with its sort key."""
        yield (False, self.rank), self.route
        if self.to_tls is not None:
            yield (True, self.rank), self.to_tls


def table_entries(
    stored: Route, services: Mapping[str, ServiceEndpoints], node_id: str
) -> Iterator[TableEntry]:
    """Yield the entries of a route. A restricted part precedes the rest at the same rank."""
    for index, spec in enumerate(served_specs(stored)):
        part = stored
        if stored.restricted_parts:
            part = deepcopy(stored)
            part.spec.CopyFrom(spec)
        for entry in _entries(part, services, node_id):
            yield (
                replace(entry, rank=(*entry.rank[:-1], f"{stored.id} {index:06}"))
                if index
                else entry
            )


def served_specs(route: Route) -> Iterator[RouteSpec]:
    """Yield a complete spec for each restricted part of a route, and then its own."""
    for part in route.restricted_parts:
        spec = deepcopy(route.spec)
        del spec.matches[:], spec.filters[:]
        spec.MergeFrom(part)
        yield spec
    yield route.spec


def _entries(
    stored: Route, services: Mapping[str, ServiceEndpoints], node_id: str
) -> Iterator[TableEntry]:
    """The share of a backend without tasks goes to the other backends."""
    found = [*_pools(stored, services, node_id)]
    mirrors = [
        (_pool(stored, one, services[one.service], node_id), one.mirror_percent)
        for one in stored.spec.backends
        if one.mirror_percent and one.service in services
    ]
    auth_pools = {
        index: _auth_pool(one.forward_auth, services[one.forward_auth.service], node_id)
        for index, one in enumerate(stored.spec.filters)
        if one.forward_auth.service and one.forward_auth.service in services
    }
    used = [*[pool for pool, _ in found + mirrors], *auth_pools.values()]
    pools = tuple([(pool.id, pool) for pool in used])
    shares = [PoolShare(pool_id=pool.id, weight=weight) for pool, weight in found]
    for rank, matches in matches_by_rank(stored).items():
        route = HttpRoute(
            id=stored.id,
            name=stored.spec.name,
            matches=matches,
            filters=stored.spec.filters,
            task_prefixes=stored.task_prefixes,
            shares=shares,
            mirrors=[PoolShare(pool_id=pool.id, weight=percent) for pool, percent in mirrors],
            redirect_to_tls=stored.spec.tls.redirect,
            hsts_s=stored.spec.tls.hsts_s,
            preserve_path=stored.spec.preserve_path,
            compress=stored.spec.compress if stored.spec.HasField("compress") else None,
            cors=stored.spec.cors if stored.spec.HasField("cors") else None,
            maintenance_page=stored.spec.maintenance_page,
            trusted_headers=stored.spec.trusted_headers,
            auth_pools={index: pool.id for index, pool in auth_pools.items()},
        )
        yield TableEntry(rank, route, _to_tls(route), pools)


def _to_tls(route: HttpRoute) -> HttpRoute | None:
    secure = [match for match in route.matches if match.scheme == "https"]
    if not secure:
        return None
    to_tls = HttpRoute(id=route.id, name=route.name, matches=secure, redirect_to_tls=True)
    to_tls.preserve_path = route.preserve_path
    for match in to_tls.matches:
        match.scheme = "http"
    return to_tls


def _pools(
    route: Route, services: Mapping[str, ServiceEndpoints], node_id: str
) -> Iterator[tuple[UpstreamPool, int]]:
    """Yield each pool of a route with its weight. Previous services serve if no other can."""
    found = _weighted_pools(route, weighted_backends(route.spec.backends), services, node_id)
    if route.previous_backends and not any(pool.upstreams for pool, _ in found):
        seen = {one.service for one in route.spec.backends}
        for backend in route.previous_backends:
            if backend.service not in seen:
                seen.add(backend.service)
                found += _weighted_pools(route, [(backend, backend.weight or 1)], services, node_id)
        found = [one for one in found if one[0].upstreams or one[0].hold] or found
    with_upstreams = [one for one in found if one[0].upstreams]
    yield from with_upstreams or found


def _weighted_pools(
    route: Route,
    weighted: Sequence[tuple[RouteBackend, int]],
    services: Mapping[str, ServiceEndpoints],
    node_id: str,
) -> list[tuple[UpstreamPool, int]]:
    backends = [
        (backend, services[backend.service], weight)
        for backend, weight in weighted
        if backend.service in services
    ]
    has_canary = any(endpoints.HasField("canary") for _, endpoints, _ in backends)
    return [
        (pool, weight * percent if has_canary else weight)
        for backend, endpoints, weight in backends
        for pool, percent in _versions(route, backend, endpoints, node_id)
    ]


def _versions(
    route: Route, backend: RouteBackend, endpoints: ServiceEndpoints, node_id: str
) -> list[tuple[UpstreamPool, int]]:
    """Return a backend's pool and that of its ready canary tasks, if any, with percentages."""
    pool = _pool(route, backend, endpoints, node_id)
    if not endpoints.HasField("canary"):
        return [(pool, 100)]
    canary = _pool(route, backend, endpoints, node_id, is_canary=True)
    if not canary.upstreams or not pool.upstreams:
        return [(canary if canary.upstreams else pool, 100)]
    return [(pool, 100 - endpoints.canary.percent), (canary, endpoints.canary.percent)]


def weighted_backends(backends: Sequence[RouteBackend]) -> list[tuple[RouteBackend, int]]:
    """Return the backends that serve traffic. If none has a weight, they share equally."""
    if not any(one.weight for one in backends):
        return [(one, 1) for one in backends if not one.mirror_percent]
    return [(one, one.weight) for one in backends if one.weight]


def _pool(
    route: Route,
    backend: RouteBackend,
    endpoints: ServiceEndpoints,
    node_id: str,
    *,
    is_canary: bool = False,
) -> UpstreamPool:
    """Return the pool for one service port. During a canary, it has the old or the new tasks.

    A task that lacks the port is reached at one of the route's previous ports, with that port's TLS
    settings. Routes with the same TLS settings, without such tasks and without a policy share the
    pool, and therefore its upstream statistics.
    """
    port = (backend.port_name or str(backend.port)) + (POOL_SUFFIX if is_canary else "")
    upstreams = [*_upstreams(endpoints, backend, node_id)]
    own_count = len(upstreams)
    for previous in route.previous_backends:
        if previous.service == backend.service:
            known = {one.task_id for one in upstreams}
            others = _upstreams(endpoints, previous, node_id)
            upstreams += (one for one in others if one.task_id not in known)
    pool_id = f"{endpoints.id}:{port}{_tls_suffix(backend)}"
    has_policy = route.spec.HasField("policy")
    if has_policy or len(upstreams) > own_count:
        pool_id += f"@{route.id}"
    if endpoints.HasField("canary"):
        old = set(endpoints.canary.old_task_ids)
        upstreams = [one for one in upstreams if (one.task_id not in old) == is_canary]
    return UpstreamPool(
        id=pool_id,
        name=f"{endpoints.name}:{port}",
        policy=route.spec.policy if has_policy else None,
        hold=endpoints.hold_s > 0,
        upstreams=upstreams,
    )


def _auth_pool(auth: ForwardAuth, endpoints: ServiceEndpoints, node_id: str) -> UpstreamPool:
    """Return all tasks of an authentication service. No route's policy or canary applies."""
    port = auth_port(auth)
    return UpstreamPool(
        id=f"{endpoints.id}:{port}@auth",
        name=f"{endpoints.name}:{port}",
        hold=endpoints.hold_s > 0,
        upstreams=_upstreams(endpoints, RouteBackend(port=port), node_id),
    )


def _upstreams(
    endpoints: ServiceEndpoints, wanted: RouteBackend, node_id: str
) -> Iterator[Upstream]:
    seen: set[str] = set()
    suffix = _tls_suffix(wanted)
    for frontend in endpoints.frontends:
        port = frontend.port
        if port.name != wanted.port_name if wanted.port_name else port.target != wanted.port:
            continue
        may_fall_back = wanted.HasField("fallback_port") and not port.published
        is_mapped = endpoints.HasField("balancer") or may_fall_back
        for backend in frontend.backends:
            upstream = _upstream(backend, node_id)
            if suffix:
                upstream.id += suffix
                upstream.tls.CopyFrom(wanted.tls)
            # Behind a published port, a task of another version may have another target.
            if (is_mapped or backend.target in {0, port.target}) and upstream.id not in seen:
                seen.add(upstream.id)
                yield upstream


def _tls_suffix(backend: RouteBackend) -> str:
    """Return the end of a backend's ids, so that only equal TLS settings share connections."""
    if not backend.HasField("tls"):
        return ""
    settings = backend.tls.SerializeToString(deterministic=True)
    return f":tls-{blake2b(settings, digest_size=8).hexdigest()}"


def _upstream(backend: Backend, node_id: str) -> Upstream:
    """Return the upstream. A local task is reached at its own address, if it has one."""
    host, port = backend.host, backend.port
    if node_id and backend.node_id == node_id and backend.address:
        host, port = backend.address, backend.target
    upstream_id = f"{backend.task_id}:{backend.port}"
    return Upstream(id=upstream_id, task_id=backend.task_id, host=host, port=port)
