"""Keeps the requests of a stack's routes served while a deployment changes or drops the routes.

Routes are compared by the requests that they match and not by name, because the names that a file
generates depend on its order. What no new route matches stays in a retiring route. A new route that
takes over a match or a part of it remembers the old backends. With the same host and path, it also
keeps the precedence over other routes.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import dropwhile

from swarmpy.core.routes.entry import served_specs, weighted_backends
from swarmpy.core.routes.filter import restrictions
from swarmpy.core.routes.hosts.host_claims import (
    ANY_HOST,
    claimed_at_ms,
    covering_patterns,
    path_claim,
    patterns_of,
)
from swarmpy.core.routes.match_sets import canonical_path, covers
from swarmpy.core.routes.matcher import rank_of, specificity
from swarmpy.pb.http_pb2 import HttpFilter, HttpMatch, RouteBackend, RouteSpec
from swarmpy.pb.objects_pb2 import Route

MAX_PREVIOUS_BACKENDS = 16
_REWRITING = frozenset({"strip_prefix", "add_prefix", "replace_prefix", "rewrite_path"})


def match_set(specs: Iterable[RouteSpec]) -> set[bytes]:
    """Return a key for each host of each match of these routes."""
    return {key for spec in specs for match in _matches(spec) for _, key in _keys(match)}


def _matches(spec: RouteSpec) -> Sequence[HttpMatch]:
    return spec.matches or [HttpMatch()]


def _keys(match: HttpMatch) -> Iterator[tuple[str, bytes]]:
    one = HttpMatch()
    one.CopyFrom(match)
    one.ClearField("scheme")  # an old route for HTTP must not outrank a redirect to HTTPS
    one.path_match, one.path = canonical_path(match)
    one.methods.sort()
    one.clients.sort()
    for host in match.hosts or [""]:
        one.hosts[:] = [host.lower()]
        yield host, one.SerializeToString(deterministic=True)


def remainder(old: RouteSpec, taken: set[bytes]) -> RouteSpec | None:
    """Return a route without the matches in `taken`, or None if it has no others."""
    rest = RouteSpec()
    rest.CopyFrom(old)
    del rest.matches[:]
    for match in _matches(old):
        if hosts := [host for host, key in _keys(match) if key not in taken]:
            rest.matches.append(match)
            rest.matches[-1].hosts[:] = filter(None, hosts)
    return rest if rest.matches else None


def previous_backends(
    new: RouteSpec, old_routes: Iterable[Route], recorded: Collection[RouteSpec] = ()
) -> list[RouteBackend]:
    """Return the backends that served a route's requests before, newest first.

    A backend is omitted if the new route admits clients that the old one refused. That is not
    necessary for a `recorded` route, whose restrictions stay as `Route.restricted_parts`.
    """
    found: list[RouteBackend] = []
    kept = restrictions(new.filters)
    current = {(one.service, one.port, one.port_name) for one in new.backends}
    for old in _serving_routes(new, list(old_routes)):
        required = (one for spec in served_specs(old) for one in restrictions(spec.filters))
        if old.spec in recorded or all(one in kept for one in required):
            served = (backend for backend, _ in weighted_backends(old.spec.backends))
            for one in (*served, *old.previous_backends):
                if (key := (one.service, one.port, one.port_name)) not in current:
                    current.add(key)
                    found.append(one)
    return found[:MAX_PREVIOUS_BACKENDS] if new.backends else []


def predecessors_of(
    new: RouteSpec, old_routes: Iterable[RouteSpec], service: str
) -> list[RouteSpec]:
    """Return the routes of a revision that led requests of `new` to a service."""
    serving = _serving_routes(new, [Route(spec=spec) for spec in old_routes])
    return routes_to({service}, (old.spec for old in serving))


def routes_to(services: Collection[str], routes: Iterable[RouteSpec]) -> list[RouteSpec]:
    return [route for route in routes if any(one.service in services for one in route.backends)]


def _serving_routes(new: RouteSpec, old_routes: Sequence[Route]) -> Iterator[Route]:
    """Yield the routes with one of the same matches, and the first that covers each other match.

    A wider route counts only if it rewrites paths alike. Otherwise its backend could be asked for
    a path that another route restricts.
    """
    keys = match_set([new])
    same = [old for old in old_routes if not keys.isdisjoint(match_set([old.spec]))]
    yield from same
    rest = remainder(new, match_set(old.spec for old in same)) if old_routes else None
    for pattern, match in patterns_of(rest) if rest else ():
        hosts = covering_patterns(pattern)
        wider = {
            rank_of(old, other, "" if host == ANY_HOST else host): old
            for old in old_routes
            for host, other in patterns_of(old.spec)
            if host in hosts and covers(other, match) and old.spec.backends
        }
        if wider and _rewrite_alike((first := wider[min(wider)]).spec, new):
            yield first


def _rewrite_alike(wide: RouteSpec, narrow: RouteSpec) -> bool:
    """The result of `replace_prefix` depends on the matched path, so it counts as different."""
    first, second = rewrites(wide), rewrites(narrow)
    return first == second and not any(one.HasField("replace_prefix") for one in first)


def rewrites(route: RouteSpec) -> list[HttpFilter]:
    return [one for one in route.filters if one.WhichOneof("filter") in _REWRITING]


def previous_prefixes(new: RouteSpec, predecessors: Sequence[RouteSpec]) -> list[HttpFilter] | None:
    """Return the prefix filters for the version behind `predecessors`, or None for those of `new`.

    They apply only if that version had them for each match. On another match, they could produce a
    path that none of its routes exposed.
    """
    if not match_set([new]) <= match_set(predecessors):
        return None
    filters = rewrites(predecessors[0])
    if filters == rewrites(new) or any(rewrites(old) != filters for old in predecessors):
        return None
    return filters if all(map(_can_rewrite_last, (new, *predecessors))) else None


def _can_rewrite_last(route: RouteSpec) -> bool:
    """A regular expression can refuse a request, and authentication can depend on the new path."""
    kinds = [one.WhichOneof("filter") for one in route.filters]
    from_first_rewrite = dropwhile(lambda kind: kind not in _REWRITING, kinds)
    return {"rewrite_path", "forward_auth"}.isdisjoint(from_first_rewrite)


def path_specificity(
    new: RouteSpec, predecessors: Collection[Route], rivals: Collection[Route]
) -> dict[str, int]:
    """Return `Route.path_specificity`. `rivals` are routes of other stacks.

    The spelling of a path must not move requests between stacks. A match therefore ranks as its
    predecessor did, or else no higher than a rival with the same path that it would shadow. Ranking
    all paths by their canonical form instead would reorder the routes that 0.4 has stored.
    """
    found = {}
    for pattern, match in patterns_of(new) if rivals else ():
        key, own = path_claim(pattern, match), specificity(match)
        if not (contested := list(_with_claim(rivals, key))):
            continue
        inherited = [
            (old.path == match.path, value)
            for old, value in _with_claim(predecessors, key)
            if covers(old, match) and covers(match, old)
        ]
        limits = [value for other, value in contested if covers(match, other)]
        if (ranked := max(inherited)[1] if inherited else min([own, *limits])) != own:
            found[key] = ranked
    return found


def _with_claim(routes: Iterable[Route], key: str) -> Iterator[tuple[HttpMatch, int]]:
    for route in routes:
        for pattern, match in patterns_of(route.spec):
            if path_claim(pattern, match) == key:
                yield match, route.path_specificity.get(key, specificity(match))


def claim_times(
    new: RouteSpec, predecessors: Iterable[Route], contested: Collection[str], now_ms: int
) -> dict[str, int]:
    """Return `Route.claimed_at_ms`. `contested` has the host patterns of all other routes.

    A host or path that no predecessor has is claimed now, so an old route cannot take it from a
    younger one. An uncontested host needs no record, because any later claim is younger.
    """
    times = dict.fromkeys(_claims(new, contested), now_ms)
    for old in predecessors if times else ():
        for key in times.keys() & _claims(old.spec, contested):
            times[key] = min(times[key], claimed_at_ms(old, key))
    return times


def _claims(spec: RouteSpec, patterns: Collection[str]) -> Iterator[str]:
    for pattern, match in patterns_of(spec):
        if pattern in patterns:
            yield from (pattern, path_claim(pattern, match))


def after_success(route: Route) -> tuple[RouteBackend, ...]:
    """Return the previous backends that a rollback of one of the route's services would need."""
    services = {one.service for one in route.spec.backends}
    return tuple(one for one in route.previous_backends if one.service in services)
