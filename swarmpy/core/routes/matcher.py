"""Finds the route of a request: the same for the routers and for whoever explains a URL."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from operator import attrgetter
from typing import Final

from swarmpy.core.routes.paths import Paths
from swarmpy.core.routes.rule import Rule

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
