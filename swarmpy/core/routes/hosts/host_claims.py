"""Decides which namespace a route host belongs to.

A pattern is an exact host, a wildcard ("*.example") or ANY_HOST for a route without a host. The
requests for a pattern belong to the most specific claimed pattern that covers it, and among the
claims of that pattern to the oldest.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable
from typing import NamedTuple

from swarmpy.core.routes.match_sets import canonical_path
from swarmpy.pb.http_pb2 import HttpMatch, RouteSpec
from swarmpy.pb.objects_pb2 import Route

ANY_HOST = "*"


class HostClaim(NamedTuple):
    pattern: str
    namespace: str
    created_at_ms: int


def patterns_of(spec: RouteSpec) -> list[tuple[str, HttpMatch]]:
    """Return each pattern of a route, in lower case, with the match that names it."""
    return [
        (host.lower(), match)
        for match in spec.matches or [HttpMatch()]
        for host in match.hosts or [ANY_HOST]
    ]


def path_claim(host: str, match: HttpMatch) -> str:
    """Return the key in `Route.claimed_at_ms` for a host and path. A host's key is its pattern."""
    kind, path = canonical_path(match)
    return f"{host.lower() or ANY_HOST} {kind} {path}"


def claimed_at_ms(route: Route, key: str) -> int:
    """Return since when a route and its predecessors have had a pattern or a `path_claim`."""
    return route.claimed_at_ms.get(key, route.created_at_ms)


class HostOwners:
    """The claims of all routes, and the patterns that the cluster shares."""

    def __init__(self, claims: Iterable[HostClaim], shared: Collection[str]) -> None:
        self._shared = shared
        self._claims: dict[str, list[HostClaim]] = defaultdict(list)
        for claim in claims:
            self._claims[claim.pattern].append(claim)

    def conflict(self, pattern: str, namespace: str) -> HostClaim | None:
        """Return another namespace's claim whose requests a route for `pattern` could take."""
        narrower = [one for one in self._claims if pattern in covering_patterns(one)[1:]]
        for affected in (pattern, *sorted(narrower)):
            owning = next((one for one in covering_patterns(affected) if one in self._claims), None)
            if owning is None or owning in self._shared or affected in self._shared:
                continue
            claims = self._claims[owning]
            first = min(claims, key=lambda one: (one.created_at_ms, one.namespace != namespace))
            if first.namespace != namespace:
                return first
        return None


def covering_patterns(pattern: str) -> list[str]:
    """Return the patterns that match every request of `pattern`, the most specific first."""
    parent = pattern.partition(".")[2]
    return list(dict.fromkeys([pattern, *([f"*.{parent}"] if parent else []), ANY_HOST]))


def common_hosts(a: RouteSpec, b: RouteSpec, shared: Collection[str]) -> set[str]:
    """Return the patterns of both routes. A `shared` one or ANY_HOST needs the same path too."""
    return {
        pattern
        for pattern, match in patterns_of(a)
        for other_pattern, other in patterns_of(b)
        if pattern == other_pattern
        and (
            match.path == other.path
            or canonical_path(match) == canonical_path(other)
            or (pattern != ANY_HOST and pattern not in shared)
        )
    }
