"""Connects an accepted client to an endpoint, retrying other endpoints on failure."""

import errno
import socket
from collections.abc import Callable
from typing import Final

from swarmpy.core.network.proxy_protocol import encode_proxy_header
from swarmpy.dataplane.mesh.balance import Balancer, Target
from swarmpy.dataplane.mesh.ports import close_with_reset
from swarmpy.dataplane.mesh.reactor import FAILED, WRITABLE, Reactor
from swarmpy.dataplane.mesh.socket_factory import SocketFactory, mark_if_ipv6

TRIES: Final = 3
"""Maximum number of endpoints tried for one connection."""
CONNECT_TIMEOUT_S: Final = 2.0

_IN_PROGRESS: Final = frozenset({0, errno.EINPROGRESS})

type AcceptedClient = tuple[socket.socket, str, int, SocketFactory]
"""An accepted client: its socket and address, the requested port, and the listener's factory."""
type Upstream = tuple[socket.socket, Target]
"""A socket connected to an endpoint, and that endpoint."""


class ConnectAttempt:
    """The connect phase of one client. Nothing is read from the client until it succeeds."""

    __slots__ = (
        "_address",
        "_balancer",
        "_began_s",
        "_factory",
        "_on_end",
        "_pending",
        "_port",
        "_reactor",
        "_tried",
        "client",
    )

    def __init__(
        self,
        reactor: Reactor,
        balancer: Balancer,
        accepted: AcceptedClient,
        on_end: Callable[[ConnectAttempt, Upstream | None], None],
    ) -> None:
        """Take ownership of a client.

        `on_end` receives the upstream connection, or None after the client has been closed.
        """
        self.client, self._address, self._port, self._factory = accepted
        self._reactor = reactor
        self._balancer = balancer
        self._on_end = on_end
        self._tried: list[Target] = []
        self._pending: Upstream | None = None

    def try_next(self) -> None:
        """Connect to an untried endpoint. Give up after `TRIES`, or when none is left."""
        now_s = self._began_s = self._reactor.now_s
        while len(self._tried) < TRIES:
            target = self._balancer.pick(now_s, self._tried, self._address)
            if target is None:
                break
            self._tried.append(target)
            if self._connect(target):
                return
            self._balancer.record_failure(target, now_s)
        self._give_up()

    def check_timeout(self) -> None:
        """Try another endpoint if the pending connect has timed out."""
        if self._reactor.now_s - self._began_s >= CONNECT_TIMEOUT_S:
            self._failed()

    def abort(self) -> None:
        """Give up now."""
        self._drop_pending()
        self._give_up()

    def _connect(self, target: Target) -> bool:
        """Start connecting. Return False if that fails immediately."""
        try:
            server = self._factory.socket_for(self._address, target.family, socket.SOCK_STREAM)
        except OSError:  # no file descriptor left
            return False
        if not self._balancer.proxy_protocol:  # a task trusts that header only from a node
            mark_if_ipv6(server, self._address)
        server.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if server.connect_ex(target.address(self._port)) not in _IN_PROGRESS:
            server.close()
            return False
        target.open += 1
        self._pending = (server, target)
        self._reactor.watch(server.fileno(), WRITABLE, self._on_connected)
        return True

    def _on_connected(self, events: int) -> None:
        assert self._pending is not None, "only a pending connect is watched"
        if events & FAILED or not self._send_proxy_header(self._pending[0]):
            self._failed()
        else:
            self._on_end(self, self._pending)

    def _send_proxy_header(self, server: socket.socket) -> bool:
        """Send the PROXY header if it is enabled. Return False if either side has disconnected."""
        if self._balancer.proxy_protocol:
            try:
                server.send(
                    encode_proxy_header(self._address, self.client.getpeername()[1], self._port)
                )
            except OSError:
                return False
        return True

    def _failed(self) -> None:
        target = self._drop_pending()
        if target is not None:
            self._balancer.record_failure(target, self._reactor.now_s)
        self.try_next()

    def _drop_pending(self) -> Target | None:
        if self._pending is None:
            return None
        server, target = self._pending
        self._pending = None
        target.open -= 1
        self._reactor.close_later(server)
        return target

    def _give_up(self) -> None:
        close_with_reset(self.client, self._reactor)
        self._on_end(self, None)
