"""Where the sockets of a port are made: that which is asked, and those that ask endpoints."""

from __future__ import annotations

import socket
from typing import Final

from swarmpy.core.network.routing import Listener
from swarmpy.dataplane.mesh.ports import open_port

EVERY_PORT: Final = 0
"""Of a listener: all of its address. Of an endpoint behind it: the one that was asked."""


class Place:
    """The machine, on one address or all. No socket blocks; every method may raise OSError."""

    def __init__(self, host: str) -> None:
        self.host = host

    def open(self, listener: Listener) -> socket.socket:
        """Return a bound socket."""
        return open_port(self.host, listener)

    def lead_to(self, sock: socket.socket, listener: Listener) -> None:
        """Let a listener's clients come to a socket that is ready. Here they do by themselves."""

    def socket_for(self, client: str, family: int, kind: int) -> socket.socket:
        """Return one to ask an endpoint with, for the client at an address."""
        return socket.socket(family, kind | socket.SOCK_NONBLOCK)
