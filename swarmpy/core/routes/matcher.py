"""Finds the route of a request: the same for the routers and for whoever explains a URL.

The rules of one host, found by path without trying them all.

One HttpMatch, ready to be compared with many requests.

Which of several routes that match a request wins: routers try them in this order.

The highest priority first, then the longest host, an exact path, the longest path, the oldest
route. A route with several hosts or paths has a place for each.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from operator import attrgetter
from typing import Final, TypeAlias

from swarmpy.core.routes.pattern import Pattern
from swarmpy.core.routes.ranges import Ranges
from swarmpy.pb.http_pb2 import (
    PATH_MATCH_EXACT,
    PATH_MATCH_REGEX,
    PATH_MATCH_TEXT,
    HeaderMatch,
    HttpMatch,
    HttpRoute,
)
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


class HeaderRule:
    """A header that must be there with a value, or with one that a pattern describes."""

    __slots__ = ("_name", "_pattern", "_value")

    def __init__(self, match: HeaderMatch) -> None:
        self._name = match.name.lower().encode()
        self._value = match.value.encode()
        self._pattern = Pattern(match.value) if match.regex else None

    def holds(self, headers: bytes) -> bool:
        """Say whether any line of that name has such a value, whole."""
        for line in headers.split(b"\r\n"):
            name, _, value = line.partition(b":")
            if name.lower() == self._name and self._fits(value.strip(b" \t")):
                return True
        return False

    def _fits(self, value: bytes) -> bool:
        if self._pattern is None:
            return value == self._value
        return self._pattern.is_all_of(value)


class Rule:
    """What must hold of a request, and which route is meant then."""

    __slots__ = (
        "_clients",
        "_headers",
        "_methods",
        "_pattern",
        "_unless",
        "hosts",
        "is_plain",
        "kind",
        "path",
        "route",
        "scheme",
    )

    def __init__(self, match: HttpMatch) -> None:
        """Raises InvalidInput: a pattern or a range cannot be read."""
        self.route: int = 0
        """Its place in the table, as a `Matcher` gives it: the smaller wins."""
        self.hosts = tuple([host.lower().encode() for host in match.hosts])
        self.scheme = match.scheme
        self.path = match.path.encode()
        """What was asked for, as it was written."""
        self.kind = match.path_match
        is_pattern = match.path and match.path_match == PATH_MATCH_REGEX
        self._pattern = Pattern(match.path) if is_pattern else None
        self._methods = tuple([method.encode() for method in match.methods])
        self._headers = tuple([HeaderRule(one) for one in match.headers])
        self._clients = Ranges(match.clients) if match.clients else None
        self._unless = tuple([Rule(one) for one in match.unless])
        self.is_plain = not (
            self._pattern or self._methods or self._headers or self._clients or self._unless
        )
        """Nothing else must hold than host and path."""

    def holds(self, path: bytes, method: bytes, headers: bytes, client: str) -> bool:
        """Say whether a request is meant whose host and beginning of the path are right."""
        return (
            (not self._methods or method in self._methods)
            and (self._clients is None or self._clients.hold(client))
            and (self._pattern is None or self._pattern.is_all_of(path))
            and all(header.holds(headers) for header in self._headers)
            and not any(one.holds(path, method, headers, client) for one in self._unless)
        )


def rules_of(route: HttpRoute) -> list[Rule]:
    """Return what a route wants: any of these. Raises InvalidInput: it cannot be read."""
    return [Rule(match) for match in route.matches]


class Paths:
    """Rules by the way they look at a path; each list is in the order of the table."""

    __slots__ = ("_beginnings", "_exact", "_lengths", "_scanned")

    def __init__(self, rules: Iterable[Rule]) -> None:
        """`rules` are in the order of the table."""
        self._exact: dict[bytes, list[Rule]] = {}
        self._beginnings: dict[bytes, list[Rule]] = {}
        self._scanned: list[Rule] = []
        """Patterns: the only ones that are tried one after the other."""
        for rule in rules:
            path = rule.path
            if rule.kind == PATH_MATCH_TEXT or not path:
                self._beginnings.setdefault(path, []).append(rule)
            elif rule.kind == PATH_MATCH_EXACT:
                self._exact.setdefault(path, []).append(rule)
            elif rule.kind == PATH_MATCH_REGEX:
                self._scanned.append(rule)
            else:  # by whole elements: /a is itself, and whatever begins with /a/
                self._exact.setdefault(path.rstrip(b"/"), []).append(rule)
                self._beginnings.setdefault(path.rstrip(b"/") + b"/", []).append(rule)
        self._lengths = sorted({len(text) for text in self._beginnings})

    def find(
        self, best: Rule | None, path: bytes, method: bytes, headers: bytes, client: str
    ) -> Rule | None:
        """Return the first rule of the table that holds, if it comes before `best`; else that."""
        if path in self._exact:
            best = _first(self._exact[path], best, path, method, headers, client)
        for length in self._lengths:
            if length > len(path):
                break
            rules = self._beginnings.get(path[:length])
            if rules is not None:
                best = _first(rules, best, path, method, headers, client)
        if self._scanned:
            best = _first(self._scanned, best, path, method, headers, client)
        return best


def _first(
    rules: list[Rule], best: Rule | None, path: bytes, method: bytes, headers: bytes, client: str
) -> Rule | None:
    """Return the first that holds and comes before `best`; else that."""
    for rule in rules:
        if best is not None and rule.route >= best.route:
            break
        if rule.is_plain or rule.holds(path, method, headers, client):
            return rule
    return best


SCHEMES: Final = ("http", "https")
WILDCARD: Final = b"*."
_ANY: Final = b""


class Matcher:
    """The routes of a table. What a request costs does not grow with how many there are."""

    __slots__ = ("_any", "_has_parents", "_paths", "_routes", "_rules", "_schemes")

    def __init__(self, routes: Iterable[Sequence[Rule]], scheme: str = "") -> None:
        """`routes` are the rules of each; `scheme` is how the requests come that are looked for;
        without, it may be either.
        """
        self._schemes = ("", scheme) if scheme else ("", *SCHEMES)
        self._routes: list[Sequence[Rule]] = []
        self._rules: dict[bytes, list[Rule]] = {}
        """Host -> who names it."""
        self._paths: dict[bytes, Paths] = {}
        """The same for the hosts that were asked for: of many, most hardly ever are."""
        self._any: Paths | None = None
        self._has_parents: bool = False
        self.follow((), enumerate(routes))

    def follow(self, gone: Sequence[int], come: Iterable[tuple[int, Sequence[Rule]]]) -> None:
        """Take routes from their places, then put others at theirs; both are in rising order."""
        for place in reversed(gone):
            for host, rule in self._named(self._routes.pop(place)):
                self._paths.pop(host, None)
                self._rules[host].remove(rule)
                if not self._rules[host]:
                    del self._rules[host]
        for place, rules in come:
            self._routes.insert(place, rules)
            for host, rule in self._named(rules):
                self._paths.pop(host, None)
                self._rules.setdefault(host, []).append(rule)
                self._has_parents |= host.startswith(WILDCARD)
        for place, rules in enumerate(self._routes):
            for rule in rules:
                rule.route = place
        self._any = self._first_asked(_ANY) if _ANY in self._rules else None

    def _named(self, rules: Sequence[Rule]) -> list[tuple[bytes, Rule]]:
        meant = [rule for rule in rules if rule.scheme in self._schemes]
        return [(host, rule) for rule in meant for host in rule.hosts or (_ANY,)]

    def find(
        self, host: bytes, path: bytes, method: bytes, headers: bytes, client: str
    ) -> Rule | None:
        """Return the first rule that holds; None when no route wants the request.

        `host` and `path` are as `place` returns them, `headers` the lines as they came.
        """
        best: Rule | None = None
        if host in self._rules:
            paths = self._paths.get(host) or self._first_asked(host)
            best = paths.find(best, path, method, headers, client)
        if self._has_parents:
            parent = WILDCARD + host.partition(b".")[2]
            if parent in self._rules:
                paths = self._paths.get(parent) or self._first_asked(parent)
                best = paths.find(best, path, method, headers, client)
        if self._any is not None:
            best = self._any.find(best, path, method, headers, client)
        return best

    def _first_asked(self, host: bytes) -> Paths:
        paths = self._paths[host] = Paths(sorted(self._rules[host], key=attrgetter("route")))
        return paths

    def knows(self, host: bytes) -> bool:
        """Say whether any route names the host."""
        return host in self._rules or WILDCARD + host.partition(b".")[2] in self._rules
