"""What the ingress workers, the nodes and the leader have in common for the access log."""

from collections.abc import Container, Iterable
from typing import Final

from swarmpy.pb.ingress_local_pb2 import IngressClient

ALL_ROUTES: Final = "*"
"""In place of a route id. It includes the requests that matched no route."""
TRACE_S: Final = 15.0
"""How long a router follows a route, or counts its clients, after the last query."""
CLIENTS_LISTED: Final = 100
_HIDDEN: Final = b"***"


def is_selected(route_id: str, route_ids: Container[str]) -> bool:
    return route_id in route_ids or ALL_ROUTES in route_ids


def hide_query_values(url: bytes) -> bytes:
    """Replace each value in a URL's query. A part without a value may be a token itself."""
    address, _, query = url.partition(b"?")
    if not query:
        return url
    parts = []
    for part in query.split(b"&"):
        name, _, value = part.partition(b"=")
        has_value = bool(value.strip(b"="))  # Base64 is padded with this character
        parts.append(name + b"=" + _HIDDEN if has_value else _HIDDEN)
    return address + b"?" + b"&".join(parts)


def busiest_clients(counts: Iterable[IngressClient]) -> list[IngressClient]:
    """Sum the counts by address. Return the largest first, and then one sum of all the others."""
    totals: dict[str, IngressClient] = {"": IngressClient()}
    for count in counts:
        if count.address not in totals:
            totals[count.address] = IngressClient(address=count.address)
        _add(totals[count.address], count)
    others = totals.pop("")
    ranked = sorted(totals.values(), key=lambda one: (-one.requests, one.address))
    for count in ranked[CLIENTS_LISTED:]:
        _add(others, count)
    listed = ranked[:CLIENTS_LISTED]
    return [*listed, others] if others.requests else listed


def _add(total: IngressClient, count: IngressClient) -> None:
    total.requests += count.requests
    total.server_errors += count.server_errors
