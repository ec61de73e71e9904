"""Creates a listener's sockets: the one that clients connect to, and those to endpoints."""

import socket
import sys
from contextlib import suppress
from typing import Final

from swarmpy.core.network.routing import Listener
from swarmpy.core.network.task_ports import RELAYED_MARK
from swarmpy.dataplane.mesh.ports import SOCKETS, open_port
from swarmpy.system.listening_sockets import ListeningSockets

EVERY_PORT: Final = 0
"""As a listener's port: all ports of its address. As an endpoint's: the requested port."""


class SocketFactory:
    """Creates non-blocking sockets in the host's namespace. Every method may raise OSError."""

    def __init__(
        self, host: str, sockets: ListeningSockets | None = None, *, shares_ports: bool = True
    ) -> None:
        """`shares_ports` is as in `open_port`."""
        self.host = host
        self._shares_ports = shares_ports
        self._sockets = sockets or ListeningSockets()

    def open(self, listener: Listener) -> socket.socket:
        """Return a bound socket. One that the previous process passed on may be listening."""
        kind, host = SOCKETS[listener.protocol][0], listener.address or self.host
        inherited = self._sockets.take(kind, host, listener.port)
        return inherited or self._sockets.track(
            open_port(self.host, listener, shares_ports=self._shares_ports)
        )

    def steer_to(self, sock: socket.socket, listener: Listener) -> None:
        """Steer a listener's traffic to its socket. On the host, binding is sufficient."""

    def socket_for(self, client: str, family: int, kind: int) -> socket.socket:
        """Return a socket for connecting to an endpoint on behalf of the client at an address."""
        return socket.socket(family, kind | socket.SOCK_NONBLOCK)


def mark_if_ipv6(sock: socket.socket, client: str) -> None:
    """Keep an IPv6 client on another host from appearing with one of this node's addresses."""
    if ":" in client and client != "::1" and sys.platform == "linux":
        with suppress(PermissionError):  # such a node has no kernel rules either
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, RELAYED_MARK)
