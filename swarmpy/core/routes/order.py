"""Which of several routes that match a request wins: routers try them in this order.

The highest priority first, then the longest host, an exact path, the longest path, the oldest
route. A route with several hosts or paths has a place for each.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TypeAlias

from swarmpy.pb.http_pb2 import PATH_MATCH_EXACT, HttpMatch
from swarmpy.pb.objects_pb2 import Route

Rank: TypeAlias = tuple[int, int, int, bool, int, int, str]
"""The smaller wins. Of two routes no ranks are equal."""


def in_order(routes: Iterable[Route]) -> list[tuple[Route, Sequence[HttpMatch]]]:
    """Return the routes as they are to be tried, each as often as it has places."""
    tried = {rank: (one, matches) for one in routes for rank, matches in places(one).items()}
    return [tried[rank] for rank in sorted(tried)]


def places(route: Route) -> Mapping[Rank, Sequence[HttpMatch]]:
    """Return where a route is tried, and what it wants there."""
    found: dict[Rank, list[HttpMatch]] = {}
    for match in route.spec.matches or [HttpMatch()]:
        for rank, one in _places(route, match):
            found.setdefault(rank, []).append(one)
    return found


def _places(route: Route, match: HttpMatch) -> Iterator[tuple[Rank, HttpMatch]]:
    """Yield a match for each group of its hosts that rank alike."""
    hosts: dict[Rank, list[str]] = {}
    for host in match.hosts or [""]:
        hosts.setdefault(_rank(route, match, host), []).append(host)
    for rank, names in hosts.items():
        one = HttpMatch()
        one.CopyFrom(match)
        one.ClearField("hosts")
        one.hosts.extend(name for name in names if name)
        yield rank, one


def _rank(route: Route, match: HttpMatch, host: str) -> Rank:
    kind = 2 if not host else 1 if host.startswith("*") else 0
    return (
        -route.spec.priority,
        kind,
        -len(host),
        match.path_match != PATH_MATCH_EXACT,
        -len(match.path),
        route.created_at_ms,
        route.id,
    )
