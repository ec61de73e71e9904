"""Removes the identity headers that a client sends past the route that would set them.

A service cannot tell by which route a request has come. If one route tells it who the user is, it
would also believe a client's own header on every other.
"""

from collections.abc import Iterable
from typing import Final

from swarmpy.core.routes.forward_auth import RESERVED_HEADERS, fold
from swarmpy.core.routes.pattern import Pattern
from swarmpy.core.routes.request import Request
from swarmpy.pb.http_pb2 import HttpRoute

_KEPT: Final = frozenset({b"authorization", b"cookie", *RESERVED_HEADERS})
"""The service itself verifies credentials."""


class IdentityHeaders:
    """A set of headers, given by folded names and by patterns."""

    __slots__ = ("_except", "names", "patterns")

    def __init__(
        self,
        names: Iterable[bytes],
        patterns: Iterable[Pattern],
        except_for: IdentityHeaders | None = None,
    ) -> None:
        self.names = frozenset(names)
        self.patterns = tuple(patterns)
        self._except = except_for

    def has(self, name: bytes) -> bool:
        folded = fold(name)
        if folded in _KEPT or (self._except is not None and self._except.has(name)):
            return False
        return folded in self.names or any(
            pattern.search(name) or pattern.search(folded) for pattern in self.patterns
        )

    def remove_from(self, request: Request) -> None:
        lines = request.lines.split(b"\r\n")
        kept = [line for line in lines if not self.has(line.partition(b":")[0])]
        if len(kept) < len(lines):
            request.lines = b"\r\n".join(kept)


def identity_of(route: HttpRoute) -> IdentityHeaders | None:
    """Return the headers that a route replaces, or None. Raises InvalidInput."""
    logins = [one.forward_auth for one in route.filters]
    names = [*route.trusted_headers, *[name for one in logins for name in one.response_headers]]
    texts = [one.response_headers_regex for one in logins if one.response_headers_regex]
    if not (names or texts):
        return None
    return IdentityHeaders(
        [fold(name.encode()) for name in names], [Pattern(f"(?i){text}") for text in texts]
    )


def foreign_identity(
    of_service: Iterable[IdentityHeaders], own: IdentityHeaders | None
) -> IdentityHeaders | None:
    """Return what a route with the headers `own` has to remove for its services, or None."""
    others = [one for one in of_service if one is not own]
    if not others:
        return None
    names = [name for one in others for name in one.names]
    patterns = [pattern for one in others for pattern in one.patterns]
    return IdentityHeaders(names, patterns, own)
