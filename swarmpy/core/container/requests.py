"""Decides from a stopping task's TCP connections whether it still has requests in flight.

The kernel forwards connections to VIPs and published ports, so no router sees their requests. The
task's node therefore reads the statistics of the task's own sockets, which say who sent data last:

    the client, and the task has never sent any    a request                       the whole timeout
    the task has data that it could not send yet   a download                      the whole timeout
    the client, on a connection used before        a request, or a WebSocket pong  a third of it
    the task, just now, to a silent client         a response, or an event stream  a third of it
    the task, earlier                              an idle connection              no wait

If one side is still sending after that third, and the other has been silent since the drain began,
it is a transfer, and gets the whole timeout. An upload after `100 Continue` looks like that.

The ingress parses HTTP, so it reports its requests and streams exactly (`TaskTraffic`).
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace

from swarmpy.pb.http_pb2 import TaskTraffic

DRAIN_TIMEOUT_S = 30.0
"""The default for how long a stopping task may keep running to finish its requests."""
AMBIGUOUS_SHARE = 1 / 3
"""The share of the timeout for connections that may be streams, which never finish."""
RECENT_S = 1.0
"""A pause of this length ends a response, or shows that a new connection brings no request."""
TRANSFER_PAUSE_S = 2.0
"""A pause of this length ends a transfer. A client with a rate limit sends about once a second."""
UNKNOWN_PORT = 0
"""Stands for the requests of the routers of release 0.7, which report no ports."""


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


@dataclass(frozen=True, slots=True)
class OpenRequests:
    """The requests in flight to a stopping task, by the source ports of their connections."""

    routed: Collection[int] = ()
    """Those that the routers report. The port of an HTTP/2 connection can occur several times."""
    direct: frozenset[int] = frozenset()
    """Those that the task's own sockets show."""
    ambiguous: frozenset[int] = frozenset()
    """The sockets that may have a request or a stream."""
    early: frozenset[int] | None = None
    """Those that have been open since the task returned to the routes; None unless it has."""

    @property
    def ports(self) -> frozenset[int]:
        return self.direct.union(self.routed, self.ambiguous)

    @property
    def count(self) -> int:
        """The number of requests that are certain."""
        return len(self.routed) + len(self.direct.difference(self.routed))


def open_requests(
    before: OpenRequests,
    connections: Iterable[TcpConnection],
    traffic: TaskTraffic,
    elapsed_s: float,
    timeout_s: float,
) -> OpenRequests:
    """Return the requests of a task that has drained for `elapsed_s`."""
    routed = tuple(traffic.request_ports)
    if traffic.has_requests and not routed:
        routed = (UNKNOWN_PORT,)
    stream_ports = set(traffic.stream_ports)
    own = [one for one in connections if one.client_port not in stream_ports]
    certain = (x for x in own if _is_in_flight(x) or _is_transferring(x, elapsed_s, timeout_s))
    found = OpenRequests(
        routed,
        frozenset(one.client_port for one in certain),
        frozenset(one.client_port for one in own if _may_be_in_flight(one, elapsed_s, timeout_s)),
    )
    # A later request on the same connection is not an early one.
    return found if before.early is None else replace(found, early=before.early & found.ports)


def _is_in_flight(connection: TcpConnection) -> bool:
    return bool(connection.unsent_bytes or (connection.segments_in and not connection.segments_out))


def _is_transferring(connection: TcpConnection, elapsed_s: float, timeout_s: float) -> bool:
    """Return whether data still flows one way, after the time for ambiguous connections."""
    if elapsed_s < timeout_s * AMBIGUOUS_SHARE:
        return False
    is_upload = connection.received_ago_s < TRANSFER_PAUSE_S and connection.sent_ago_s > elapsed_s
    is_sending = connection.sent_ago_s < TRANSFER_PAUSE_S
    return is_upload or (is_sending and _has_early_request(connection, elapsed_s, timeout_s))


def _has_early_request(connection: TcpConnection, elapsed_s: float, timeout_s: float) -> bool:
    """Return whether the client last sent shortly before the drain. An older one has a stream."""
    return elapsed_s < connection.received_ago_s < elapsed_s + timeout_s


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
    return sent_s < RECENT_S and _has_early_request(connection, elapsed_s, timeout_s)
