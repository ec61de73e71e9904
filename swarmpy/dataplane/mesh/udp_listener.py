"""Proxies UDP at one published port. A client keeps its endpoint until it goes idle."""

import socket
import struct
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final

from swarmpy.core.network.routing import Listener
from swarmpy.dataplane.mesh.balance import Balancer, Target
from swarmpy.dataplane.mesh.reactor import READABLE, Reactor
from swarmpy.dataplane.mesh.socket_factory import EVERY_PORT, SocketFactory, mark_if_ipv6

IDLE_S: Final = 30.0
"""Idle timeout of a client.

A longer one wastes descriptors. A shorter one moves slow exchanges to another endpoint midway.
"""
SWEEP_S: Final = 5.0
CLIENTS_MAX: Final = 1024
"""Per port, with one descriptor each. Beyond this, the least recently active client is evicted."""
DATAGRAMS_PER_TURN: Final = 64
DATAGRAM_MAX_BYTES: Final = 65_535

IP_PKTINFO, IP_ORIGDSTADDR = 8, 20  # linux/in.h; the socket module does not define them
_ANCILLARY_BYTES: Final = 2 * socket.CMSG_SPACE(20)

type Client = tuple[Any, bytes, int]
"""A client's source address, and the pktinfo and port of the local address that it sends to.

On a host with several addresses, replies must come from that same address.
"""


class Association:
    """One client and its endpoint."""

    __slots__ = ("last_s", "reply_sock", "sock", "target")

    def __init__(
        self, sock: socket.socket, reply_sock: socket.socket, target: Target, now_s: float
    ) -> None:
        self.sock = sock
        self.reply_sock = reply_sock
        """The socket from which replies are sent to the client."""
        self.target = target
        self.last_s = now_s


class UdpListener:
    """One port."""

    def __init__(
        self, reactor: Reactor, balancer: Balancer, factory: SocketFactory, listener: Listener
    ) -> None:
        """Open the port. Raises OSError."""
        self.balancer = balancer
        self._reactor = reactor
        self._buffer = memoryview(bytearray(DATAGRAM_MAX_BYTES))
        self._associations: OrderedDict[Client, Association] = OrderedDict()
        self._factory = factory
        self._listener = listener
        self._sock = factory.open(listener)
        if listener.port == EVERY_PORT:
            self._sock.setsockopt(socket.IPPROTO_IP, IP_ORIGDSTADDR, 1)
        if self._sock.family == socket.AF_INET6:
            self._sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
        else:
            self._sock.setsockopt(socket.IPPROTO_IP, IP_PKTINFO, 1)
        reactor.watch(self._sock.fileno(), READABLE, self._receive)
        self._timer = reactor.call_later(SWEEP_S, self._sweep)

    def refresh(self) -> None:
        """Drop the clients of removed endpoints. Their next datagram picks a new one."""
        self._factory.steer_to(self._sock, self._listener)
        for client, association in list(self._associations.items()):
            if association.target not in self.balancer:
                self._drop(client)

    def close(self) -> None:
        """Release the port immediately, and drop all clients."""
        self._timer.cancel()
        for client in list(self._associations):
            self._drop(client)
        self._reactor.unwatch(self._sock.fileno())
        self._sock.close()

    def _receive(self, _events: int) -> None:
        for _ in range(DATAGRAMS_PER_TURN):
            try:
                length, ancillary, _, address = self._sock.recvmsg_into(
                    [self._buffer], _ANCILLARY_BYTES
                )
            except OSError:
                return
            client = (
                address,
                _reply_pktinfo(ancillary),
                self._listener.port or _original_port(ancillary),
            )
            association = self._associations.get(client) or self._associate(client)
            if association is None:
                continue
            self._associations.move_to_end(client)
            association.last_s = self._reactor.now_s
            try:
                association.sock.send(self._buffer[:length])
            except BlockingIOError:
                continue  # datagrams may be lost
            except OSError:
                self._on_failure(client, association)

    def _associate(self, client: Client) -> Association | None:
        now_s = self._reactor.now_s
        host, port = client[0][0].removeprefix("::ffff:"), client[2]
        target = self.balancer.pick(now_s, client=host)
        if target is None:
            return None
        if len(self._associations) >= CLIENTS_MAX:
            self._drop(next(iter(self._associations)))
        try:
            sock = self._factory.socket_for(host, target.family, socket.SOCK_DGRAM)
        except OSError:  # no file descriptor left
            return None
        mark_if_ipv6(sock, host)
        association = Association(sock, self._sock, target, now_s)
        target.open += 1
        self._associations[client] = association
        try:
            sock.connect(target.address(port))
            if self._listener.port == EVERY_PORT:
                association.reply_sock = self._factory.open(replace(self._listener, port=port))
        except OSError:
            self._on_failure(client, association)
            return None
        self._reactor.watch(sock.fileno(), READABLE, self._reply_handler(client, association))
        return association

    def _reply_handler(self, client: Client, association: Association) -> Callable[[int], None]:
        address, own_address, _ = client
        if self._sock.family == socket.AF_INET6:
            ancillary = (socket.IPPROTO_IPV6, socket.IPV6_PKTINFO, own_address)
        else:
            ancillary = (socket.IPPROTO_IP, IP_PKTINFO, own_address)

        def answer(_events: int) -> None:
            for _ in range(DATAGRAMS_PER_TURN):
                try:
                    length = association.sock.recv_into(self._buffer)
                except BlockingIOError:
                    return
                except OSError:
                    self._on_failure(client, association)
                    return
                association.last_s = self._reactor.now_s
                try:
                    association.reply_sock.sendmsg([self._buffer[:length]], [ancillary], 0, address)
                except OSError:
                    continue  # datagrams may be lost

        return answer

    def _on_failure(self, client: Client, association: Association) -> None:
        self.balancer.record_failure(association.target, self._reactor.now_s)
        self._drop(client)

    def _drop(self, client: Client) -> None:
        association = self._associations.pop(client)
        association.target.open -= 1
        self._reactor.close_later(association.sock)
        if association.reply_sock is not self._sock:
            association.reply_sock.close()

    def _sweep(self) -> None:
        idle_since_s = self._reactor.now_s - IDLE_S
        for client, association in list(self._associations.items()):
            if association.last_s <= idle_since_s:
                self._drop(client)
        self._timer = self._reactor.call_later(SWEEP_S, self._sweep)


def _reply_pktinfo(ancillary: list[tuple[int, int, bytes]]) -> bytes:
    """Return the pktinfo for replies: the local address, and any interface."""
    for level, kind, data in ancillary:
        if level == socket.IPPROTO_IP and kind == IP_PKTINFO:
            _interface, own, _header = struct.unpack("i4s4s", data)
            return struct.pack("i4s4s", 0, own, bytes(4))
        if level == socket.IPPROTO_IPV6 and kind == socket.IPV6_PKTINFO:
            return data
    return b""


def _original_port(ancillary: list[tuple[int, int, bytes]]) -> int:
    """Return the original destination port of a datagram."""
    return next(int.from_bytes(data[2:4]) for _, kind, data in ancillary if kind == IP_ORIGDSTADDR)
