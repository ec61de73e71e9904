"""Refuses a path that the router and an upstream could read differently, if that matters.

It matters if a reading belongs to another route that restricts access, or leaves a prefix that the
route adds.
"""

from collections.abc import Collection, Sequence

from swarmpy.core.routes.filter import Filter, restrictions
from swarmpy.core.routes.filters import PathFilter
from swarmpy.core.routes.forward_auth import ForwardAuthFilter
from swarmpy.core.routes.matcher import Matcher
from swarmpy.core.routes.request import Request
from swarmpy.core.routes.url import AMBIGUOUS, has_parent_segment, normalize_path, readings
from swarmpy.pb.http_pb2 import HttpRoute


def restricted_id(route: HttpRoute) -> str:
    """Return the id of a route that keeps some requests from its services, or else ""."""
    blocks_all = not route.shares
    return route.id if blocks_all or restrictions(route.filters) else ""


class PathGuard:
    """Chooses the path that one route forwards."""

    __slots__ = ("_chains", "_preserves_path", "_route_id")

    def __init__(self, route: HttpRoute, chains: Collection[Sequence[Filter]]) -> None:
        """`chains` has the route's filters, and those for the tasks of each earlier version."""
        self._route_id = route.id
        self._preserves_path = route.preserve_path
        self._chains = chains

    def safe_path(
        self, request: Request, matcher: Matcher, restricted_ids: Sequence[str]
    ) -> bytes | None:
        """Return the path to forward for a request that has a `received_path`, or None to refuse.

        `restricted_ids` has the `restricted_id` of each route of `matcher`.
        """
        if self._preserves_path:
            path = request.received_path
        elif AMBIGUOUS.search(request.path):
            path = request.path
        else:
            return request.path
        if any(restricted_ids) and self._may_bypass(path, request, matcher, restricted_ids):
            return None
        if all(_is_filtered_alike(filters, path, request) for filters in self._chains):
            return path
        return None

    def _may_bypass(
        self, path: bytes, request: Request, matcher: Matcher, restricted_ids: Sequence[str]
    ) -> bool:
        found = readings(path)
        if found is None:
            return True
        headers, client = request.headers, request.forwarded.client
        for reading in found:
            rule = matcher.find(headers.hop.host, reading, request.method, headers.lines, client)
            if rule is not None and restricted_ids[rule.route] not in {"", self._route_id}:
                return True
        return False


def _is_filtered_alike(filters: Sequence[Filter], path: bytes, request: Request) -> bool:
    """Return whether the filters treat `path` as they treat the request's normalized path.

    With `..`, it could leave an added prefix, or the path that an authentication service has
    allowed. That service's own rules may also read a backslash or `#` differently from the
    upstream. With another spelling of a prefix, that prefix would not be replaced.
    """
    normalized = request.path
    for one in filters:
        if isinstance(one, PathFilter | ForwardAuthFilter) and has_parent_segment(path):
            return False
        if isinstance(one, ForwardAuthFilter) and (b"\\" in path or b"#" in path):
            return False
        if isinstance(one, PathFilter):
            path = one.rewrite(path, request.matched) or path
            normalized = one.rewrite(normalized, request.matched) or normalized
            if has_parent_segment(path):
                return False
    return normalize_path(path) == normalize_path(normalized)
