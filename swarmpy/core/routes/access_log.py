"""What the ingress workers, the nodes and the leader have in common for the access log."""

import math
import re
from collections.abc import Container, Iterable
from typing import Final

from swarmpy.errors import InvalidInput
from swarmpy.pb.access_log_pb2 import AccessLogQuery
from swarmpy.pb.ingress_local_pb2 import IngressClient

ALL_ROUTES: Final = "*"
"""In place of a route id. It includes the requests that matched no route."""
TRACE_S: Final = 15.0
"""How long a router follows a route, or counts its clients, after the last query."""
CLIENTS_LISTED: Final = 100
SLOW_S: Final = 1.0
"""A request that takes at least this long is stored, and not only sampled."""
_HIDDEN: Final = b"***"
_STATUS: Final = re.compile(r"[1-9]([0-9]{2}|xx)")


def is_selected(route_id: str, route_ids: Container[str]) -> bool:
    return route_id in route_ids or ALL_ROUTES in route_ids


def check_filters(query: AccessLogQuery) -> None:
    """Raise InvalidInput for a status or a duration that cannot select requests."""
    for status in query.statuses:
        if not _STATUS.fullmatch(status.lower()):
            raise InvalidInput(
                f"invalid status {status!r}: expected a code such as 404 or a class such as 5xx"
            )
    if not 0 <= query.slower_than < math.inf:
        raise InvalidInput(f"invalid duration {query.slower_than}: expected 0 seconds or more")


def passes_filters(query: AccessLogQuery, status: int, took_s: float) -> bool:
    """Return whether a request has one of the query's statuses, and is slow enough for it."""
    if query.slower_than and took_s <= query.slower_than:
        return False
    names = (str(status), f"{status // 100}xx")
    return not query.statuses or any(wanted.lower() in names for wanted in query.statuses)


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
