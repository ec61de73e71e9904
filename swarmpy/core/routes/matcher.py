"""Orders routes and finds the one that matches a request. Used by routers and by URL explanation.

The highest priority wins, then the longest host, an exact path, the longest path and the oldest
claim. A route with several hosts or paths has a rank for each. Rules are indexed by host and path,
so a lookup does not scan them all.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from operator import attrgetter
from typing import Final

from swarmpy.core.routes.hosts.host_claims import claimed_at_ms, path_claim
from swarmpy.core.routes.pattern import Pattern
from swarmpy.core.routes.ranges import AddressRanges
from swarmpy.core.routes.url import encoded_form, match_form
from swarmpy.pb.http_pb2 import (
    PATH_MATCH_EXACT,
    PATH_MATCH_REGEX,
    PATH_MATCH_TEXT,
    HeaderMatch,
    HttpMatch,
    HttpRoute,
)
from swarmpy.pb.objects_pb2 import Route

type Rank = tuple[int, int, int, int, int, int, str]
"""The smaller rank wins. Two routes never have the same rank."""
_PERCENT: Final = 37


def ranked_routes(routes: Iterable[Route]) -> list[tuple[Route, Sequence[HttpMatch]]]:
    """Return the routes in match order. A route appears once for each of its ranks."""
    by_rank = {
        rank: (one, matches) for one in routes for rank, matches in matches_by_rank(one).items()
    }
    return [by_rank[rank] for rank in sorted(by_rank)]


def matches_by_rank(route: Route) -> Mapping[Rank, Sequence[HttpMatch]]:
    """Group a route's matches by rank."""
    found: dict[Rank, list[HttpMatch]] = {}
    for match in route.spec.matches or [HttpMatch()]:
        for rank, one in _split_by_rank(route, match):
            found.setdefault(rank, []).append(one)
    return found


def _split_by_rank(route: Route, match: HttpMatch) -> Iterator[tuple[Rank, HttpMatch]]:
    """Split a match into one match for each group of hosts with the same rank."""
    hosts: dict[Rank, list[str]] = {}
    for host in match.hosts or [""]:
        hosts.setdefault(rank_of(route, match, host), []).append(host)
    for rank, names in hosts.items():
        one = HttpMatch()
        one.CopyFrom(match)
        one.ClearField("hosts")
        one.hosts.extend(name for name in names if name)
        yield rank, one


def specificity(match: HttpMatch) -> int:
    """Return the length of a path as written. That of an exact path exceeds all others."""
    return len(match.path) + (1 << 30 if match.path_match == PATH_MATCH_EXACT else 0)


def rank_of(route: Route, match: HttpMatch, host: str) -> Rank:
    kind = 2 if not host else 1 if host.startswith("*") else 0
    claim = path_claim(host, match)
    return (
        -route.spec.priority,
        kind,
        -len(host),
        -route.path_specificity.get(claim, specificity(match)),
        claimed_at_ms(route, claim),
        route.created_at_ms,
        route.id,
    )


class HeaderRule:
    """Requires a header with an exact value or a value that matches a pattern."""

    __slots__ = ("_name", "_pattern", "_value")

    def __init__(self, match: HeaderMatch) -> None:
        self._name = match.name.lower().encode()
        self._value = match.value.encode()
        self._pattern = Pattern(match.value) if match.regex else None

    def matches(self, headers: bytes) -> bool:
        """Return whether any header with this name has a value that matches in full."""
        for line in headers.split(b"\r\n"):
            name, _, value = line.partition(b":")
            if name.lower() == self._name and self._value_matches(value.strip(b" \t")):
                return True
        return False

    def _value_matches(self, value: bytes) -> bool:
        if self._pattern is None:
            return value == self._value
        return self._pattern.fullmatch(value)


class Rule:
    """A compiled HttpMatch and the index of its route."""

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
        """Raises InvalidInput if a pattern or an address range is invalid."""
        self.route: int = 0
        """The route's index in the table, assigned by `Matcher`. The smaller wins."""
        self.hosts = tuple([host.lower().encode() for host in match.hosts])
        self.scheme = match.scheme
        self.path = match.path.encode()
        """The path as written in the match."""
        self.kind = match.path_match
        is_pattern = match.path and match.path_match == PATH_MATCH_REGEX
        self._pattern = Pattern(match.path) if is_pattern else None
        self._methods = tuple([method.encode() for method in match.methods])
        self._headers = tuple([HeaderRule(one) for one in match.headers])
        self._clients = AddressRanges(match.clients) if match.clients else None
        self._unless = tuple([Rule(one) for one in match.unless])
        self.is_plain = not (
            self._pattern or self._methods or self._headers or self._clients or self._unless
        )
        """Whether the rule has no conditions other than host and path."""

    def matches(self, path: bytes, method: bytes, headers: bytes, client: str) -> bool:
        """Check the remaining conditions. The caller has matched the host and path prefix."""
        return (
            (not self._methods or method in self._methods)
            and (self._clients is None or self._clients.contains(client))
            and (self._pattern is None or _matches_a_spelling(self._pattern, path))
            and all(header.matches(headers) for header in self._headers)
            and not any(one.matches(path, method, headers, client) for one in self._unless)
        )


def _matches_a_spelling(pattern: Pattern, path: bytes) -> bool:
    """A pattern may be written with or without percent-encoding."""
    return any(pattern.fullmatch(one) for one in _spellings(path))


@lru_cache(1)  # all patterns of a lookup get the same path
def _spellings(path: bytes) -> frozenset[bytes]:
    decoded = match_form(path)
    return frozenset({path, decoded, encoded_form(decoded)})


def compile_rules(route: HttpRoute) -> list[Rule]:
    """Compile a route's matches, any of which selects it. Raises InvalidInput."""
    return [Rule(match) for match in route.matches]


class PathIndex:
    """The rules of one host, indexed by path. Each list is in table order."""

    __slots__ = ("_exact", "_lengths", "_prefixes", "_regex_rules")

    def __init__(self, rules: Iterable[Rule]) -> None:
        """`rules` must be in table order."""
        self._exact: dict[bytes, list[Rule]] = {}
        self._prefixes: dict[bytes, list[Rule]] = {}
        self._regex_rules: list[Rule] = []
        """Regex rules, the only ones that are scanned linearly."""
        for rule in rules:
            path = match_form(rule.path)
            if rule.kind == PATH_MATCH_TEXT or not path:
                self._prefixes.setdefault(path, []).append(rule)
            elif rule.kind == PATH_MATCH_EXACT:
                self._exact.setdefault(path, []).append(rule)
            elif rule.kind == PATH_MATCH_REGEX:
                self._regex_rules.append(rule)
            else:  # by path segment: /a matches /a and everything under /a/
                self._exact.setdefault(path.rstrip(b"/"), []).append(rule)
                self._prefixes.setdefault(path.rstrip(b"/") + b"/", []).append(rule)
        self._lengths = sorted({len(text) for text in self._prefixes})

    def find(
        self, best: Rule | None, path: bytes, method: bytes, headers: bytes, client: str
    ) -> Rule | None:
        """Return the first matching rule if it precedes `best`, or else `best`."""
        key = match_form(path) if _PERCENT in path else path
        if key in self._exact:
            best = _first(self._exact[key], best, path, method, headers, client)
        for length in self._lengths:
            if length > len(key):
                break
            rules = self._prefixes.get(key[:length])
            if rules is not None:
                best = _first(rules, best, path, method, headers, client)
        if self._regex_rules:
            best = _first(self._regex_rules, best, path, method, headers, client)
        return best


def _first(
    rules: list[Rule], best: Rule | None, path: bytes, method: bytes, headers: bytes, client: str
) -> Rule | None:
    """Return the first matching rule if it precedes `best`, or else `best`."""
    for rule in rules:
        if best is not None and rule.route >= best.route:
            break
        if rule.is_plain or rule.matches(path, method, headers, client):
            return rule
    return best


SCHEMES: Final = ("http", "https")
WILDCARD: Final = b"*."
_ANY: Final = b""


class Matcher:
    """An index of a table's routes. Lookup cost does not grow with the number of routes."""

    __slots__ = ("_any", "_has_wildcards", "_paths", "_routes", "_rules", "_schemes")

    def __init__(self, routes: Iterable[Sequence[Rule]], scheme: str = "") -> None:
        """`routes` holds the rules of each route. `scheme` is that of the requests; "" is any."""
        self._schemes = ("", scheme) if scheme else ("", *SCHEMES)
        self._routes: list[Sequence[Rule]] = []
        self._rules: dict[bytes, list[Rule]] = {}
        """Rules by host."""
        self._paths: dict[bytes, PathIndex] = {}
        """Path indexes by host, built on first use because most hosts of a large table are idle."""
        self._any: PathIndex | None = None
        self._has_wildcards: bool = False
        self.update((), enumerate(routes))

    def update(self, removed: Sequence[int], added: Iterable[tuple[int, Sequence[Rule]]]) -> None:
        """Remove the routes at `removed`, then insert `added`. Both are in ascending order."""
        for index in reversed(removed):
            for host, rule in self._rules_by_host(self._routes.pop(index)):
                self._paths.pop(host, None)
                self._rules[host].remove(rule)
                if not self._rules[host]:
                    del self._rules[host]
        for index, rules in added:
            self._routes.insert(index, rules)
            for host, rule in self._rules_by_host(rules):
                self._paths.pop(host, None)
                self._rules.setdefault(host, []).append(rule)
                self._has_wildcards |= host.startswith(WILDCARD)
        for index, rules in enumerate(self._routes):
            for rule in rules:
                rule.route = index
        self._any = self._build_index(_ANY) if _ANY in self._rules else None

    def _rules_by_host(self, rules: Sequence[Rule]) -> list[tuple[bytes, Rule]]:
        applicable = [rule for rule in rules if rule.scheme in self._schemes]
        return [(host, rule) for rule in applicable for host in rule.hosts or (_ANY,)]

    def find(
        self, host: bytes, path: bytes, method: bytes, headers: bytes, client: str
    ) -> Rule | None:
        """Return the first matching rule, or None.

        `host` and `path` must be normalized. `headers` holds the raw header lines.
        """
        best: Rule | None = None
        if host in self._rules:
            paths = self._paths.get(host) or self._build_index(host)
            best = paths.find(best, path, method, headers, client)
        if self._has_wildcards:
            parent = WILDCARD + host.partition(b".")[2]
            if parent in self._rules:
                paths = self._paths.get(parent) or self._build_index(parent)
                best = paths.find(best, path, method, headers, client)
        if self._any is not None:
            best = self._any.find(best, path, method, headers, client)
        return best

    def _build_index(self, host: bytes) -> PathIndex:
        paths = self._paths[host] = PathIndex(sorted(self._rules[host], key=attrgetter("route")))
        return paths

    def has_host(self, host: bytes) -> bool:
        """Return whether any route names the host."""
        return host in self._rules or WILDCARD + host.partition(b".")[2] in self._rules
