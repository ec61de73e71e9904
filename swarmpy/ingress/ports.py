"""Opens the listening sockets, one per worker and port. The parent keeps them open.

The kernel spreads new connections over the sockets of a port. A worker only has a copy, so no
connection is refused when it dies: clients wait in the backlog for its replacement.
"""

import errno
import socket
from dataclasses import dataclass
from typing import Final

from swarmpy.observe.port_holder import port_holder
from swarmpy.system.listening_sockets import ListeningSockets

BACKLOG: Final = 4096
"""Maximum number of connections waiting to be accepted."""


@dataclass(frozen=True, slots=True)
class Port:
    """A port to listen on, at one address of the node or at all of them."""

    number: int
    is_tls: bool = False
    proxies: tuple[str, ...] = ()
    """Address ranges of trusted proxies. Connections from them start with a PROXY
    protocol header.
    """
    host: str = ""
    """Empty means all addresses, including IPv6 if available."""

    @property
    def address(self) -> str:
        return f"{self.host or '0.0.0.0'}:{self.number}"  # noqa: S104  only for display


def open_listeners(
    port: Port, copies: int, registry: ListeningSockets | None = None
) -> list[socket.socket]:
    """Return at least `copies` listening sockets that share a port, including all inherited ones.

    Raises OSError if the port is unavailable.
    """
    registry = registry or ListeningSockets()
    host = port.host or ("::" if socket.has_dualstack_ipv6() else "0.0.0.0")  # noqa: S104
    sockets = list(iter(lambda: registry.take(socket.SOCK_STREAM, host, port.number), None))
    if not sockets:
        _check_free(host, port.number)
    try:
        while len(sockets) < copies:
            sockets.append(registry.track(_socket(host, port.number, is_shared=True)))
            sockets[-1].listen(BACKLOG)
    except OSError:
        for sock in sockets:
            sock.close()
        raise
    return sockets


def describe_bind_error(port: Port, error: OSError) -> str:
    """Return a message that explains why the port could not be opened."""
    if error.errno == errno.EADDRINUSE:
        return f"port {port.number}/tcp is in use by {port_holder(port.number)}"
    if error.errno in {errno.EACCES, errno.EPERM}:
        return f"port {port.number} requires root: choose a port above 1023"
    return f"port {port.number} cannot be opened: {error.strerror}"


def _check_free(host: str, port: int) -> None:
    """Raise OSError if the port is in use. SO_REUSEPORT would share it with another router."""
    _socket(host, port, is_shared=False).close()


def _socket(host: str, port: int, *, is_shared: bool) -> socket.socket:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    sock = socket.socket(family, socket.SOCK_STREAM)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if is_shared:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        if family == socket.AF_INET6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, host != "::")
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # clients inherit it
        sock.bind((host, port))
    except OSError:
        sock.close()
        raise
    return sock
