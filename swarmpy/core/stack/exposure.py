"""Finds the routes that a deployment opens to everyone, or serves without TLS."""

from collections.abc import Callable, Iterator, Sequence

from swarmpy.core.findings.catalogue.traffic import ROUTE_EXPOSED
from swarmpy.core.routes.filter import restrictions
from swarmpy.core.stack.rollback.restrictions import serving_route, single_matches
from swarmpy.core.stack.route_succession import match_set, routes_to
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.http_pb2 import HttpMatch, RouteSpec


def exposed_routes(before: Sequence[RouteSpec], after: Sequence[RouteSpec]) -> Iterator[Finding]:
    """Yield a risk for each of a stack's routes that loses its last restriction, or its TLS.

    Routes are compared by their requests, because generated names depend on the order in the file.
    """
    for name in _unprotected_successors(before, after, _is_restricted):
        yield ROUTE_EXPOSED(
            name,
            lost="restriction",
            effect_text="admits everyone to requests that needed a login or an allowed address",
        )
    for name in _unprotected_successors(before, after, _has_tls):
        yield ROUTE_EXPOSED(name, lost="tls", effect_text="serves requests without TLS that had it")


def newly_open_routes(before: Sequence[RouteSpec], after: Sequence[RouteSpec]) -> list[str]:
    """Return the names of the unrestricted routes to services that have had no such route."""
    was_open = {name for route in before if not _is_restricted(route) for name in _backends(route)}
    unrestricted = (route for route in after if not _is_restricted(route))
    return [route.name for route in unrestricted if not _backends(route) <= was_open]


def _is_restricted(route: RouteSpec) -> bool:
    return bool(restrictions(route.filters))


def _has_tls(route: RouteSpec) -> bool:
    return route.HasField("tls")


def _unprotected_successors(
    before: Sequence[RouteSpec],
    after: Sequence[RouteSpec],
    is_protected: Callable[[RouteSpec], bool],
) -> list[str]:
    """Return the names of the routes that replace a protected one, and are not protected."""
    names: set[str] = set()
    for old in before:
        if not is_protected(old) or old in after:
            continue
        names.update(new.name for new in _successors(old, before, after) if not is_protected(new))
        # If the host or path changes too, only the backend connects the two routes.
        old_routes, new_routes = (routes_to(_backends(old), side) for side in (before, after))
        if all(map(is_protected, old_routes)) and not any(map(is_protected, new_routes)):
            names.update(new.name for new in new_routes)
    return sorted(names)


def _successors(
    old: RouteSpec, before: Sequence[RouteSpec], after: Sequence[RouteSpec]
) -> Iterator[RouteSpec]:
    """Yield the routes that get the requests of an old one, and have its match or its backend.

    A wider route to another service exposes nothing: it only gets the requests of a removed one.
    """
    for match in single_matches(old):
        scheme = match.scheme or ("https" if _has_tls(old) else "http")
        new = _route_for(after, match, scheme)
        if new is None or _route_for(before, match, scheme) != old:
            continue
        has_same_match = match_set([RouteSpec(matches=[match])]) <= match_set([new])
        if has_same_match or _backends(old) & _backends(new):
            yield new


def _route_for(routes: Sequence[RouteSpec], match: HttpMatch, scheme: str) -> RouteSpec | None:
    """Return the route that serves a match. If there is one for each scheme, `scheme` decides."""
    for_scheme = (
        route
        for route in routes
        if any(one.scheme in {"", scheme} for one in single_matches(route))
    )
    return serving_route(for_scheme, match) or serving_route(routes, match)


def _backends(route: RouteSpec) -> set[str]:
    return {one.service for one in route.backends}
