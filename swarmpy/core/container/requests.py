"""Decides from a stopping task's TCP connections whether it still has requests in flight.

The kernel forwards connections to VIPs and published ports, so no router sees their requests. The
task's node therefore reads the statistics of the task's own sockets, which say who sent data last:

    the client, and the task has never sent any    a request                       the whole timeout
    the task has data that it could not send yet   a download                      the whole timeout
    the client, on a connection used before        a request, or a WebSocket pong  a third of it
    the task, just now, to a silent client         a response, or an event stream  a third of it
    the task, earlier                              an idle connection              no wait

The ingress parses HTTP, so it reports its requests and streams exactly (`TaskTraffic`).
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass

DRAIN_TIMEOUT_S = 30.0
"""The default for how long a stopping task may keep running to finish its requests."""
AMBIGUOUS_SHARE = 1 / 3
"""The share of the timeout for connections that may be streams, which never finish."""
RECENT_S = 1.0
"""A pause of this length ends a response, or shows that a new connection brings no request."""


@dataclass(frozen=True, slots=True)
class TcpConnection:
    """A connection that a task has accepted. The times have a resolution of a few ms."""

    address: str
    port: int
    client_port: int
    segments_in: int
    segments_out: int
    """Both count only segments with data."""
    received_ago_s: float
    sent_ago_s: float
    acknowledged_ago_s: float
    """Each is the connection's age if that has not happened yet."""
    unsent_bytes: int = 0


@dataclass(frozen=True, slots=True)
class ServerSockets:
    """The TCP server sockets of a network namespace."""

    connections: Collection[TcpConnection]
    idle_ports: Collection[int]
    """Listening ports without a client, even one that is still connecting or has half-closed."""


def has_requests(
    connections: Iterable[TcpConnection],
    stream_ports: Collection[int],
    elapsed_s: float,
    timeout_s: float,
) -> bool:
    """Return whether a task that has drained for `elapsed_s` should wait for a connection.

    `stream_ports` are the client ports of the connections that are known to be streams.
    """
    waits_if_unsure = elapsed_s < timeout_s * AMBIGUOUS_SHARE
    return any(
        _is_in_flight(one) or (waits_if_unsure and _may_be_in_flight(one, elapsed_s, timeout_s))
        for one in connections
        if one.client_port not in stream_ports
    )


def _is_in_flight(connection: TcpConnection) -> bool:
    return bool(connection.unsent_bytes or (connection.segments_in and not connection.segments_out))


def _may_be_in_flight(connection: TcpConnection, elapsed_s: float, timeout_s: float) -> bool:
    received_s, sent_s = connection.received_ago_s, connection.sent_ago_s
    if not connection.segments_in:
        return received_s < RECENT_S
    if received_s == sent_s:
        # Either a fast response, or a request right after one. A client acknowledges a response
        # on its own unless its next request does.
        is_unanswered = connection.segments_in > connection.segments_out
        return is_unanswered and connection.acknowledged_ago_s == received_s < timeout_s
    if received_s < sent_s:
        return received_s < timeout_s
    return sent_s < RECENT_S and elapsed_s < received_s < timeout_s
