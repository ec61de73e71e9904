"""Accepts TCP connections at one published port."""

import errno
import socket
from typing import Final

from swarmpy.core.network.routing import Listener
from swarmpy.dataplane.mesh.balance import Balancer
from swarmpy.dataplane.mesh.connection_table import ConnectionTable
from swarmpy.dataplane.mesh.reactor import READABLE, Reactor
from swarmpy.dataplane.mesh.socket_factory import SocketFactory

BACKLOG: Final = 1024
ACCEPTS_PER_TURN: Final = 64
"""Keeps a flood of new connections from starving the open ones."""
PAUSE_S: Final = 0.1
"""Delay before accepting again, after reaching the connection or descriptor limit."""

_EXHAUSTED: Final = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM})


class TcpListener:
    """One port. Without endpoints it is bound but not listening, so connections are refused.

    While it is held, it listens without accepting, so connections wait in the kernel's backlog.
    """

    def __init__(
        self,
        reactor: Reactor,
        balancer: Balancer,
        factory: SocketFactory,
        listener: Listener,
        connections: ConnectionTable,
    ) -> None:
        """Open the port. Raises OSError."""
        self.balancer = balancer
        self._reactor = reactor
        self._connections = connections
        self._factory = factory
        self._listener = listener
        self.is_held = False
        self._listening = False
        self._sock = factory.open(listener)

    def refresh(self) -> None:
        """Apply the endpoints and `is_held`. Raises OSError if another process took the port."""
        should_listen = len(self.balancer) > 0 or self.is_held
        if not (should_listen or self._listening) and self._is_accepting():
            self._sock.shutdown(socket.SHUT_RD)  # inherited while it had endpoints; it stays bound
        if should_listen and not self._listening:
            self._sock.listen(BACKLOG)
            self._factory.steer_to(self._sock, self._listener)
        elif self._listening and not should_listen:
            self._reactor.unwatch(self._sock.fileno())
            self._sock.close()
            self._sock = self._factory.open(self._listener)
        self._listening = should_listen
        if len(self.balancer) > 0:
            self._reactor.watch(self._sock.fileno(), READABLE, self._accept)
        elif should_listen:
            self._reactor.unwatch(self._sock.fileno())

    def close(self) -> None:
        """Release the port immediately. Open connections continue."""
        self._listening = False
        self._reactor.unwatch(self._sock.fileno())
        self._sock.close()

    def _is_accepting(self) -> bool:
        return bool(self._sock.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN))

    def _accept(self, _events: int) -> None:
        for _ in range(ACCEPTS_PER_TURN):
            if self._connections.is_full():
                self._pause()
                return
            try:
                client, address = self._sock.accept()
            except BlockingIOError:
                return
            except OSError as error:
                if error.errno in _EXHAUSTED:
                    self._pause()
                    return
                continue  # this client disconnected before it was accepted
            client.setblocking(False)
            port = self._listener.port or client.getsockname()[1]
            accepted = client, address[0].removeprefix("::ffff:"), port, self._factory
            self._connections.add(accepted, self.balancer)

    def _pause(self) -> None:
        sock = self._sock
        self._reactor.unwatch(sock.fileno())

        def resume() -> None:
            if self._listening and self._sock is sock and len(self.balancer) > 0:
                self._reactor.watch(sock.fileno(), READABLE, self._accept)

        self._reactor.call_later(PAUSE_S, resume)
