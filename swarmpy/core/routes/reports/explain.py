"""Explains which route a URL matches, using the same parser and matcher as the routers."""

import re
from collections.abc import Iterator, Sequence

from swarmpy.core.routes import refusals
from swarmpy.core.routes.errors import RefusedRequest
from swarmpy.core.routes.filter import restrictions
from swarmpy.core.routes.filters import PathFilter, build_filter
from swarmpy.core.routes.headers import Forwarded, Headers
from swarmpy.core.routes.hosts.idna_names import ascii_host
from swarmpy.core.routes.matcher import Matcher, Rule, compile_rules
from swarmpy.core.routes.path_guard import PathGuard, RestrictedRoutes, loose_rules, restricted_id
from swarmpy.core.routes.ranges import AddressRanges
from swarmpy.core.routes.request import Request
from swarmpy.core.routes.table import IngressTable
from swarmpy.core.routes.url import HEALTH_PATH
from swarmpy.errors import InvalidInput
from swarmpy.pb.control_pb2 import ExplainUrlRequest, UrlExplanation
from swarmpy.pb.http_pb2 import HttpMatch, HttpRoute, ServerCertificate

UNKNOWN_CLIENT = "0.0.0.0"  # noqa: S104  an address that no client has
PATHS_SHOWN = 5
_URL = re.compile(
    r"(?is)(?:(?P<scheme>https?)://|(?![^/?#]*://))"
    r"(?:[^/?#]*@)?(?P<authority>[^/?#@:][^/?#@]*)(?P<target>(?:[/?][^#]*)?)(?:#.*)?"
)
"""A client sends neither the user nor the fragment."""


def explain_url(request: ExplainUrlRequest, table: IngressTable) -> UrlExplanation:
    """Explain how the table handles a request. Raises InvalidInput if the URL is invalid."""
    url = _URL.fullmatch(request.url.strip())
    if url is None:
        raise InvalidInput(
            f"invalid URL {request.url!r}, expected a URL such as https://shop.example/cart",
            remedy="include at least a host name",
        )
    scheme = (url["scheme"] or "http").lower()
    try:
        parsed = _parse(request, scheme, url["authority"], url["target"])
        if parsed.path == HEALTH_PATH:
            return UrlExplanation(summary="the router answers this health check itself")
        _check_path(parsed, table, scheme)
    except RefusedRequest as error:
        refusal = error.refusal
        summary = f"the request is refused with status {refusal.status}: {refusal.reason}"
        return UrlExplanation(summary=summary, refusal=refusal.code)
    return _explain_request(parsed, table, scheme)


def _parse(request: ExplainUrlRequest, scheme: str, authority: str, target: str) -> Request:
    """Parse the request that a client would send. Raises RefusedRequest."""
    host, colon, port = authority.partition(":")
    lines = [f"{name}: {value}" for name, value in request.headers.items()]
    if "host" not in map(str.lower, request.headers):
        lines.append(f"Host: {ascii_host(host)}{colon}{port}")
    request_line = f"{request.method or 'GET'} /{target.removeprefix('/')}".encode()
    block = "\r\n".join(lines).encode()
    if len(request_line + b" HTTP/1.1\r\n" + block + b"\r\n\r\n") > refusals.HEAD_MAX_BYTES:
        raise RefusedRequest(refusals.HEAD_SIZE)
    client = Forwarded(request.client or UNKNOWN_CLIENT, 0, 0, is_tls=scheme == "https")
    return Request(request_line, Headers(block), client)


def _check_path(request: Request, table: IngressTable, scheme: str) -> None:
    """Raise RefusedRequest if the matching route does not accept the spelling of the path."""
    matcher = Matcher(map(compile_rules, table.routes), scheme)
    rule = matcher.find(*_query(request))
    if rule is None:
        return
    route, request.matched = table.routes[rule.route], rule.path
    versions = [route.filters, *(one.filters for one in route.task_prefixes)]
    chains = [[build_filter(one) for one in filters] for filters in versions]
    ids, loose = [*map(restricted_id, table.routes)], [*map(loose_rules, table.routes)]
    restricted = RestrictedRoutes(ids, loose, scheme)
    if PathGuard(route, chains).safe_path(request, rule.route, matcher, restricted) is None:
        raise RefusedRequest(refusals.AMBIGUOUS_PATH)
    normalized = request.path
    for one in chains[0]:
        if isinstance(one, PathFilter) and one.apply(request, 0.0) is not None:
            raise RefusedRequest(refusals.AMBIGUOUS_PATH)
    request.path = normalized


def _query(request: Request) -> tuple[bytes, bytes, bytes, bytes, str]:
    """Return the arguments of `Matcher.find`."""
    headers = request.headers
    return headers.hop.host, request.path, request.method, headers.lines, request.forwarded.client


def _explain_request(request: Request, table: IngressTable, scheme: str) -> UrlExplanation:
    host = request.headers.hop.host
    routes = list(_matching_routes(table, scheme, request))
    explanation = UrlExplanation(routes=routes)
    if scheme == "https":
        explanation.certificate = _certificate_hosts(table.certificates, host.decode())
    if not routes:
        explanation.summary = _describe_miss(table, host, scheme)
        return explanation
    pool_ids = dict.fromkeys(share.pool_id for share in routes[0].shares)
    explanation.pools.extend(table.pools[pool_id] for pool_id in pool_ids)
    explanation.summary = _describe_outcome(routes[0], explanation, scheme)
    explanation.summary += _describe_restrictions(routes[0], request.forwarded.client)
    return explanation


def _matching_routes(table: IngressTable, scheme: str, request: Request) -> Iterator[HttpRoute]:
    """Yield each matching route in order, reduced to the match that applied."""
    for route in table.routes:
        for match in route.matches:
            one = HttpRoute()
            one.CopyFrom(route)
            del one.matches[:]
            one.matches.append(match)
            if Matcher([compile_rules(one)], scheme).find(*_query(request)) is not None:
                yield one
                break


def _describe_outcome(route: HttpRoute, explanation: UrlExplanation, scheme: str) -> str:
    matched = f"route {route.name} matches {describe_match(route.matches[0])}"
    if route.redirect_to_tls and scheme == "http":
        return f"{matched} and redirects to HTTPS"
    count = sum(len(pool.upstreams) for pool in explanation.pools)
    if any(one.HasField("redirect") for one in route.filters) and not count:
        return f"{matched} and redirects the client"
    if not count:
        page = " with its maintenance page" if route.maintenance_page else ""
        return f"{matched} but returns 503{page}: no task is ready"
    return f"{matched}; {count} task{'s' * (count != 1)} available"


def _describe_restrictions(route: HttpRoute, client: str) -> str:
    """Return a clause for each filter that refuses the request, or may refuse it."""
    clauses = []
    for one in restrictions(route.filters):
        ranges = one.ip_allow_list.ranges
        if not one.HasField("ip_allow_list"):
            clauses.append("it requires a login")
        elif client == UNKNOWN_CLIENT:
            clauses.append(f"clients outside {', '.join(ranges)} get status 403")
        elif not AddressRanges(ranges).contains(client):
            clauses.append(f"{client} is refused with status 403")
    return "".join(f"; {clause}" for clause in clauses)


def _describe_miss(table: IngressTable, host: bytes, scheme: str) -> str:
    """Explain why no route matches, listing what the routes of this host do match."""
    name = host.decode()
    if not Matcher(map(compile_rules, table.routes), scheme).has_host(host):
        status = "421" if scheme == "https" else "404"
        return f"no route matches host {name}: the response is {status}"
    matches = dict.fromkeys(
        describe_match(match)
        for route in table.routes
        for match in route.matches
        if Matcher([[Rule(HttpMatch(hosts=match.hosts))]]).has_host(host)
    )
    shown = "; ".join(list(matches)[:PATHS_SHOWN])
    return f"the response is 404: the routes for {name} only match {shown}"


def describe_match(match: HttpMatch) -> str:
    """Describe a match for display."""
    kinds = {0: "", 1: " exactly", 2: " as text", 3: " as a pattern"}
    words = [" or ".join(match.hosts) or "any host"]
    if match.scheme:
        words.append(f"by {match.scheme}")
    if match.path:
        words.append(f"path {match.path}{kinds[match.path_match]}")
    if match.methods:
        words.append("method " + " or ".join(match.methods))
    words.extend(f"header {header.name}: {header.value}" for header in match.headers)
    if match.clients:
        words.append("client in " + " or ".join(match.clients))
    return ", ".join(words)


def _certificate_hosts(certificates: Sequence[ServerCertificate], host: str) -> str:
    """Return the hosts of the certificate that a client would receive, or "" if none."""
    for wanted in (host, f"*.{host.partition('.')[2]}"):
        for one in certificates:
            if wanted in one.hosts and not one.tls_alpn_token:
                return ", ".join(one.hosts)
    return ", ".join(certificates[0].hosts) if certificates else ""
