"""The rules of one host, found by path without trying them all."""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.core.routes.rule import Rule
from swarmpy.pb.http_pb2 import PATH_MATCH_EXACT, PATH_MATCH_REGEX, PATH_MATCH_TEXT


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
