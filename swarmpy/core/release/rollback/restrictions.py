"""Keeps a route's access restrictions as strong as those of each version that may answer.

A release can drop `allow` because its new code has a login. The old code has none, so the filter
must stay while an old task may get a request. A restriction that a failed release has added stays
too. Both are `Route.restricted_parts`, so the route's spec is always that of a revision.
"""

from collections.abc import Iterable, Iterator, Sequence
from copy import deepcopy

from swarmpy.core.routes.entry import served_specs
from swarmpy.core.routes.filter import restrictions
from swarmpy.core.routes.hosts.host_claims import ANY_HOST, covering_patterns, patterns_of
from swarmpy.core.routes.match_sets import covers
from swarmpy.core.routes.matcher import rank_of
from swarmpy.core.stack.route_succession import match_set, remainder, routes_to
from swarmpy.pb.http_pb2 import HttpFilter, HttpMatch, RouteSpec
from swarmpy.pb.objects_pb2 import Route


def restricted_parts(
    route: RouteSpec,
    stored: Sequence[RouteSpec],
    answering: Sequence[Sequence[RouteSpec]],
    newest: Sequence[RouteSpec],
    inherited: Sequence[Sequence[RouteSpec]] = (),
) -> list[RouteSpec]:
    """Return the parts of one of a stack's `stored` routes that need more restrictions.

    `answering` has the routes of each other revision whose version may answer, and `newest` those
    of the newest revision if a rollback has replaced them. `inherited` has the routes through which
    each previous backend was reached.
    """
    services = {one.service for one in route.backends}
    answering = [*(routes_to(services, routes) for routes in answering), *inherited]
    matches = distinct_matches(
        route, stored, [x for routes in (*answering, newest) for x in routes]
    )
    found = []
    for match in matches:
        filters = list(route.filters)
        if added := serving_route(newest, match):
            filters = _combined(_with_users_of(added, filters), added)
        for routes in answering:
            if old := serving_route(routes, match) or _only_restricted(routes):
                filters = _combined(filters, old)
        found.append((match, filters))
    stricter = [match for match, filters in found if filters != list(route.filters)]
    if not stricter:
        return []
    parts: dict[bytes, RouteSpec] = {}
    for match, filters in found:
        # An open path below a restricted one is a part too, so that it stays open.
        if serving_route([RouteSpec(matches=stricter, backends=route.backends)], match):
            part = RouteSpec(filters=filters)
            parts.setdefault(part.SerializeToString(deterministic=True), part).matches.append(match)
    return list(parts.values())


def distinct_matches(
    route: RouteSpec, stored: Sequence[RouteSpec], others: Iterable[RouteSpec]
) -> list[HttpMatch]:
    """Return a route's matches with one host each, and those of `others` that it would serve."""
    matches = list(single_matches(route))
    for other in (one for one in others if one.backends):
        if rest := remainder(other, match_set([RouteSpec(matches=matches)])):
            matches += (one for one in single_matches(rest) if serving_route(stored, one) == route)
    return matches


def with_restrictions(route: Route) -> Iterator[RouteSpec]:
    """Yield routes that serve as a stored one does, and have no restricted parts."""
    *parts, own = served_specs(route)
    rest = remainder(own, match_set(parts)) if parts else own
    for index, spec in enumerate(filter(None, (rest, *parts))):
        if index:
            spec.name += f"-restricted-{index}"
        yield spec


def single_matches(route: RouteSpec) -> Iterator[HttpMatch]:
    """Yield a route's matches with one host each."""
    for host, match in patterns_of(route):
        single = deepcopy(match)
        single.hosts[:] = [] if host == ANY_HOST else [host]
        yield single


def serving_route(routes: Iterable[RouteSpec], match: HttpMatch) -> RouteSpec | None:
    """Return the first route with a backend that selects all requests of a single host's match."""
    hosts = covering_patterns(match.hosts[0] if match.hosts else ANY_HOST)
    found = {
        rank_of(Route(spec=route), other, "" if host == ANY_HOST else host): route
        for route in routes
        for host, other in patterns_of(route)
        if route.backends and host in hosts and covers(other, match)
    }
    return found[min(found)] if found else None


def _only_restricted(routes: Sequence[RouteSpec]) -> RouteSpec | None:
    """A version without an open route is not opened through a new host or path."""
    return routes[0] if routes and all(restrictions(one.filters) for one in routes) else None


def _combined(filters: list[HttpFilter], other: RouteSpec) -> list[HttpFilter]:
    """Add the restrictions of another route. A client cannot pass two logins of the same kind."""
    logins = {one.WhichOneof("filter") for one in filters} - {"ip_allow_list"}
    added = (one for one in restrictions(other.filters) if one.WhichOneof("filter") not in logins)
    return [*(one for one in added if one not in filters), *filters]


def _with_users_of(newest: RouteSpec, filters: list[HttpFilter]) -> list[HttpFilter]:
    """A password that was changed must not become valid again."""
    login = next((one for one in newest.filters if one.HasField("basic_auth")), None)
    return [login if login and one.HasField("basic_auth") else one for one in filters]
