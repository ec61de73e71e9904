"""Keeps the requests of a stack's routes served while a deployment changes or drops the routes.

Routes are compared by the requests that they match and not by name, because the names that a file
generates depend on its order. What no new route matches stays in a retiring route. A new route that
takes over a match remembers the old backends, and keeps the precedence over other routes.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence

from swarmpy.core.routes.entry import weighted_backends
from swarmpy.core.routes.filter import restrictions
from swarmpy.core.routes.hosts.host_claims import claimed_at_ms, path_claim, patterns_of
from swarmpy.pb.http_pb2 import HttpMatch, RouteBackend, RouteSpec
from swarmpy.pb.objects_pb2 import Route

MAX_PREVIOUS_BACKENDS = 16


def match_set(specs: Iterable[RouteSpec]) -> set[bytes]:
    """Return a key for each host of each match of these routes."""
    return {key for spec in specs for match in _matches(spec) for _, key in _keys(match)}


def _matches(spec: RouteSpec) -> Sequence[HttpMatch]:
    return spec.matches or [HttpMatch()]


def _keys(match: HttpMatch) -> Iterator[tuple[str, bytes]]:
    one = HttpMatch()
    one.CopyFrom(match)
    one.ClearField("scheme")  # an old route for HTTP must not outrank a redirect to HTTPS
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


def previous_backends(new: RouteSpec, old_routes: Iterable[Route]) -> list[RouteBackend]:
    """Return the backends that served a route's requests before, newest first.

    A backend is omitted if the new route admits clients that the old one refused.
    """
    found: list[RouteBackend] = []
    keys, kept = match_set([new]), restrictions(new.filters)
    current = {(one.service, one.port, one.port_name) for one in new.backends}
    for old in old_routes:
        is_as_strict = all(one in kept for one in restrictions(old.spec.filters))
        if is_as_strict and not keys.isdisjoint(match_set([old.spec])):
            served = (backend for backend, _ in weighted_backends(old.spec.backends))
            for one in (*served, *old.previous_backends):
                if (key := (one.service, one.port, one.port_name)) not in current:
                    current.add(key)
                    found.append(one)
    return found[:MAX_PREVIOUS_BACKENDS] if new.backends else []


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
