"""Explains which route a URL matches, using the same matcher as the routers."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from urllib.parse import urlsplit

from swarmpy.core.routes.matcher import Matcher, Rule, compile_rules
from swarmpy.core.routes.table import IngressTable
from swarmpy.core.routes.url import normalize_host, target_path
from swarmpy.errors import InvalidInput
from swarmpy.pb.control_pb2 import ExplainUrlRequest, UrlExplanation
from swarmpy.pb.http_pb2 import HttpMatch, HttpRoute, ServerCertificate

UNKNOWN_CLIENT = "0.0.0.0"  # noqa: S104  an address that no client has
PATHS_SHOWN = 5


def explain_url(request: ExplainUrlRequest, table: IngressTable) -> UrlExplanation:
    """Explain how the table handles a request. Raises InvalidInput if the URL is invalid."""
    url = urlsplit(request.url if "://" in request.url else f"http://{request.url}")
    if url.scheme not in {"http", "https"} or not url.hostname:
        raise InvalidInput(
            f"invalid URL {request.url!r}, expected a URL such as https://shop.example/cart",
            remedy="include at least a host name",
        )
    host, path = normalize_host(url.hostname.encode()), target_path((url.path or "/").encode())
    headers = "\r\n".join(f"{name}: {value}" for name, value in request.headers.items())
    method, client = (request.method or "GET").encode(), request.client or UNKNOWN_CLIENT
    routes = list(
        _matching_routes(table, url.scheme, (host, path, method, headers.encode(), client))
    )
    explanation = UrlExplanation(routes=routes)
    if url.scheme == "https":
        explanation.certificate = _certificate_hosts(table.certificates, host.decode())
    if not routes:
        explanation.summary = _describe_miss(table, host, url.scheme)
        return explanation
    pool_ids = dict.fromkeys(share.pool_id for share in routes[0].shares)
    explanation.pools.extend(table.pools[pool_id] for pool_id in pool_ids)
    explanation.summary = _describe_outcome(routes[0], explanation, url.scheme)
    return explanation


def _matching_routes(
    table: IngressTable, scheme: str, query: tuple[bytes, bytes, bytes, bytes, str]
) -> Iterator[HttpRoute]:
    """Yield each matching route in order, reduced to the match that applied.

    `query` holds the arguments of `Matcher.find`.
    """
    for route in table.routes:
        for match in route.matches:
            one = HttpRoute()
            one.CopyFrom(route)
            del one.matches[:]
            one.matches.append(match)
            if Matcher([compile_rules(one)], scheme).find(*query) is not None:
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
