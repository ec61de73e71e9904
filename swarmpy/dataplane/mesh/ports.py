"""Opens the sockets of published ports, and describes why one could not be opened."""

import errno
import ipaddress
import socket
import struct
from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace
from typing import Final

from swarmpy.core.model.protocol import NUMBERS, TCP, UDP
from swarmpy.core.network.routing import Listener
from swarmpy.dataplane.mesh.reactor import Reactor
from swarmpy.observe.port_holder import port_holder

KEEPALIVE_IDLE_S: Final = 30
KEEPALIVE_INTERVAL_S: Final = 10
USER_TIMEOUT_MS: Final = 60_000
"""How long sent data and keepalive probes may remain unacknowledged."""

SOCKETS: Final = {
    protocol: (socket.SOCK_DGRAM if protocol == UDP else socket.SOCK_STREAM, number)
    for protocol, number in NUMBERS.items()
}
IP_FREEBIND: Final = 15
"""From linux/in.h; the socket module does not define it."""
_RESET: Final = struct.pack("ii", 1, 0)


def open_port(host: str, listener: Listener, *, shares_ports: bool = True) -> socket.socket:
    """Return a bound, non-blocking socket that is not listening yet. Raises OSError.

    A listener with its own address is bound on every node, and receives traffic as soon as a node
    has that address. With `shares_ports`, nodes on the same host share the port.
    """
    host = listener.address or host
    sock = socket.socket(family_of(host), *SOCKETS[listener.protocol])
    try:
        sock.setblocking(False)
        if sock.family == socket.AF_INET6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        if listener.protocol == TCP:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            keep_alive(sock)  # accepted connections inherit all this from the listening socket
        if listener.address and shares_ports:
            sock.setsockopt(socket.SOL_IP, IP_FREEBIND, 1)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        sock.bind((host, listener.port))
        if listener.address and ipaddress.ip_address(host).is_loopback:
            # With the sysctl route_localnet, packets from other hosts reach loopback addresses.
            with suppress(PermissionError):  # before Linux 5.7, only root may set this
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"lo")
    except OSError:
        sock.close()
        raise
    return sock


def covered_by_wildcard(listeners: Collection[Listener], host: str) -> set[Listener]:
    """Return the listeners that need no socket because a wildcard listener covers their address.

    The kernel would refuse to bind that port a second time.
    """
    return {
        listener
        for listener in listeners
        if listener.address
        and replace(listener, address="") in listeners
        and _covers(host, listener.address)
    }


def _covers(host: str, address: str) -> bool:
    is_any = ipaddress.ip_address(host).is_unspecified
    return host == address or (is_any and (":" in host or ":" not in address))


def keep_alive(sock: socket.socket) -> None:
    """Enable TCP keepalive, to detect a dead peer."""
    tcp = socket.IPPROTO_TCP
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    sock.setsockopt(tcp, socket.TCP_KEEPIDLE, KEEPALIVE_IDLE_S)
    sock.setsockopt(tcp, socket.TCP_KEEPINTVL, KEEPALIVE_INTERVAL_S)
    sock.setsockopt(tcp, socket.TCP_USER_TIMEOUT, USER_TIMEOUT_MS)


def family_of(host: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in host else socket.AF_INET


def close_with_reset(sock: socket.socket, reactor: Reactor) -> None:
    """Close with a TCP reset, so that the peer sees an error instead of a clean end of stream."""
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET)
    reactor.close_later(sock)


def describe_bind_error(listener: Listener, host: str, error: OSError) -> str:
    """Return a one-line error message for a port that could not be opened."""
    port = f"port {listener.port}/{listener.protocol}"
    if listener.address:
        port, host = f"{port} on {listener.address}", listener.address
    match error.errno:
        case errno.EADDRINUSE:
            return f"{port} is in use by {port_holder(listener.port, listener.protocol)}"
        case errno.EACCES | errno.EPERM:
            return f"{port} requires root or the CAP_NET_BIND_SERVICE capability"
        case errno.EADDRNOTAVAIL:
            return f"{port} cannot be opened: {host} is not an address of this host"
        case errno.EMFILE | errno.ENFILE:
            return f"{port} cannot be opened: too many open files (raise ulimit -n)"
        case _:
            return f"{port} cannot be opened: {error.strerror}"
