"""Refuses a path that the router and an upstream could read differently, if that matters.

It matters if a reading belongs to another route that restricts access, or leaves a prefix that the
route adds. Many upstreams also ignore case and a trailing slash, so that `/Admin/` is `/admin`.
"""

from collections.abc import Collection, Iterator, Sequence
from copy import deepcopy

from swarmpy.core.routes.filter import Filter, restrictions
from swarmpy.core.routes.filters import PathFilter
from swarmpy.core.routes.forward_auth import ForwardAuthFilter
from swarmpy.core.routes.matcher import Matcher, Rule
from swarmpy.core.routes.request import Request
from swarmpy.core.routes.url import (
    AMBIGUOUS,
    caseless,
    encoded_form,
    has_parent_segment,
    normalize_path,
    readings,
)
from swarmpy.pb.http_pb2 import PATH_MATCH_EXACT, PATH_MATCH_REGEX, HttpMatch, HttpRoute


def restricted_id(route: HttpRoute) -> str:
    """Return the id of a route that keeps some requests from its services, or else ""."""
    blocks_all = not route.shares
    return route.id if blocks_all or restrictions(route.filters) else ""


def loose_rules(route: HttpRoute) -> list[Rule]:
    """Return the rules by which a restricted route matches the other spellings of its paths.

    They apply to a `caseless` path. Raises InvalidInput.
    """
    # A route that only redirects restricts nothing, and often leads from /a to /a/.
    is_blocked = not (route.shares or route.filters or route.redirect_to_tls or route.text)
    if not (is_blocked or restrictions(route.filters)):
        return []
    with_path = (match for match in route.matches if match.path.strip("/"))
    return [Rule(loose) for match in with_path for loose in _loosened(match)]


def _loosened(match: HttpMatch) -> Iterator[HttpMatch]:
    loose = deepcopy(match)
    for exception in loose.unless:
        if exception.path and exception.path_match == PATH_MATCH_REGEX:
            exception.path = f"(?i){exception.path}"
    if match.path_match == PATH_MATCH_REGEX:
        loose.path = f"(?i)(?:{match.path})/?"
        yield loose
        return
    loose.path = encoded_form(caseless(match.path.encode())).decode()
    yield loose
    if match.path_match == PATH_MATCH_EXACT or match.path.endswith("/"):
        other = deepcopy(loose)
        other.path = loose.path[:-1] if loose.path.endswith("/") else f"{loose.path}/"
        other.path_match = PATH_MATCH_EXACT
        yield other


class RestrictedRoutes:
    """The routes of a table that restrict access, for the requests of one scheme."""

    __slots__ = ("_loose", "has_paths", "ids")

    def __init__(self, ids: Sequence[str], loose: Sequence[Sequence[Rule]], scheme: str) -> None:
        """`ids` and `loose` have the `restricted_id` and the `loose_rules` of each route."""
        self.ids = ids
        self.has_paths: bool = any(loose)
        """If not, `precedes` is false for every request."""
        self._loose = Matcher(loose if self.has_paths else (), scheme)

    def precedes(self, route: int, path: bytes, request: Request) -> bool:
        """Return whether one before the route at this index has another spelling of the path."""
        headers, client = request.headers, request.forwarded.client
        host = headers.hop.host
        rule = self._loose.find(host, caseless(path), request.method, headers.lines, client)
        return rule is not None and rule.route < route and self.ids[rule.route] != self.ids[route]


class PathGuard:
    """Chooses the path that one route forwards."""

    __slots__ = ("_chains", "_preserves_path", "_route_id")

    def __init__(self, route: HttpRoute, chains: Collection[Sequence[Filter]]) -> None:
        """`chains` has the route's filters, and those for the tasks of each earlier version."""
        self._route_id = route.id
        self._preserves_path = route.preserve_path
        self._chains = chains

    def safe_path(
        self, request: Request, index: int, matcher: Matcher, restricted: RestrictedRoutes
    ) -> bytes | None:
        """Return the path to forward, or None to refuse. `index` is this route's in `matcher`."""
        if restricted.has_paths and restricted.precedes(index, request.path, request):
            return None
        if not request.received_path:
            return request.path
        if self._preserves_path:
            path = request.received_path
        elif AMBIGUOUS.search(request.path):
            path = request.path
        else:
            return request.path
        if any(restricted.ids) and self._may_bypass(path, request, matcher, restricted):
            return None
        if all(_is_filtered_alike(filters, path, request) for filters in self._chains):
            return path
        return None

    def _may_bypass(
        self, path: bytes, request: Request, matcher: Matcher, restricted: RestrictedRoutes
    ) -> bool:
        found = readings(path)
        if found is None:
            return True
        headers, client = request.headers, request.forwarded.client
        for reading in found:
            rule = matcher.find(headers.hop.host, reading, request.method, headers.lines, client)
            if rule is None:
                continue
            if restricted.ids[rule.route] not in {"", self._route_id}:
                return True
            if restricted.precedes(rule.route, reading, request):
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
