"""Opens the sockets of published ports, and says in words why one cannot be opened."""

from __future__ import annotations

import errno
import ipaddress
import socket
import struct
from collections.abc import Collection
from dataclasses import replace
from typing import Final

from swarmpy.core.model.protocol import NUMBERS, TCP, UDP
from swarmpy.core.network.routing import Listener
from swarmpy.dataplane.mesh.reactor import Reactor
from swarmpy.observe.port_holder import port_holder

KEEPALIVE_IDLE_S: Final = 30
KEEPALIVE_INTERVAL_S: Final = 10
SILENCE_MAX_MS: Final = 60_000
"""How long sent bytes, and probes of a silent host, may go unacknowledged."""

SOCKETS: Final = {
    protocol: (socket.SOCK_DGRAM if protocol == UDP else socket.SOCK_STREAM, number)
    for protocol, number in NUMBERS.items()
}
IP_FREEBIND: Final = 15
"""Of linux/in.h, which Python does not name."""
_RESET: Final = struct.pack("ii", 1, 0)


def open_port(host: str, listener: Listener) -> socket.socket:
    """Return a bound, non-blocking socket, which does not listen yet. Raises OSError.

    A listener with an address of its own is there on every node, and answers on the one that has
    the address, as soon as it has. Nodes that share a machine share it.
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
        if listener.address:
            sock.setsockopt(socket.SOL_IP, IP_FREEBIND, 1)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        sock.bind((host, listener.port))
    except OSError:
        sock.close()
        raise
    return sock


def served_by_others(listeners: Collection[Listener], host: str) -> set[Listener]:
    """Return the listeners that need no socket: one that answers at an address among others does
    for that address alone, too, and the kernel would give that port to nobody else.
    """
    return {
        one
        for one in listeners
        if one.address and replace(one, address="") in listeners and _answers_at(host, one.address)
    }


def _answers_at(host: str, address: str) -> bool:
    is_any = ipaddress.ip_address(host).is_unspecified
    return host == address or (is_any and (":" in host or ":" not in address))


def keep_alive(sock: socket.socket) -> None:
    """Notice when the other host is gone."""
    tcp = socket.IPPROTO_TCP
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    sock.setsockopt(tcp, socket.TCP_KEEPIDLE, KEEPALIVE_IDLE_S)
    sock.setsockopt(tcp, socket.TCP_KEEPINTVL, KEEPALIVE_INTERVAL_S)
    sock.setsockopt(tcp, socket.TCP_USER_TIMEOUT, SILENCE_MAX_MS)


def family_of(host: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in host else socket.AF_INET


def close_with_reset(sock: socket.socket, reactor: Reactor) -> None:
    """Close so that the other end sees an error, not the end of a complete answer."""
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET)
    reactor.retire(sock)


def why_not(listener: Listener, host: str, error: OSError) -> str:
    """Return one line for people about a port that did not open."""
    port = f"port {listener.port}/{listener.protocol}"
    match error.errno:
        case errno.EADDRINUSE:
            return f"{port} is in use by {port_holder(listener.port, listener.protocol)}"
        case errno.EACCES | errno.EPERM:
            return f"{port} needs root, or the capability CAP_NET_BIND_SERVICE"
        case errno.EADDRNOTAVAIL:
            return f"{port} cannot be opened: {host} is no address of this machine"
        case errno.EMFILE | errno.ENFILE:
            return f"{port} cannot be opened: too many files are open (ulimit -n)"
        case _:
            return f"{port} cannot be opened: {error.strerror}"
