"""One HttpMatch, ready to be compared with many requests."""

from __future__ import annotations

from swarmpy.core.routes.pattern import Pattern
from swarmpy.core.routes.ranges import Ranges
from swarmpy.pb.http_pb2 import PATH_MATCH_REGEX, HeaderMatch, HttpMatch, HttpRoute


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
