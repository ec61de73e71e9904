"""`python -m swarmpy.dataplane.wireguard NAME ADDRESS PORT` creates a WireGuard interface.

The command returns once the interface exists. The background process exits when the interface is
deleted, not when its parent exits, so traffic continues while no daemon runs. It drops its
privileges before it reads a packet, so the daemon has to remove the control socket's file.
"""

import errno
import gc
import os
import select
import socket
import sys
import time
from collections.abc import Iterable
from typing import Final

from swarmpy.dataplane.wireguard.control import SOCKETS, serve
from swarmpy.dataplane.wireguard.handshake import load_backends
from swarmpy.dataplane.wireguard.peer import Peer
from swarmpy.dataplane.wireguard.tun import open_tun
from swarmpy.dataplane.wireguard.tunnel import Tunnel
from swarmpy.dataplane.wireguard.udp import UdpTransport
from swarmpy.system.linux import drop_privileges

PACKETS_PER_TURN: Final = 64
"""Packets handled in one direction before switching to the other."""
PACKET_MAX_BYTES: Final = 1 << 16
TICK_S: Final = 1.0
BIND_TIMEOUT_S: Final = 2.0
"""How long to wait for a port that is in use."""
DROP_ERRNOS: Final = frozenset({errno.EAGAIN, errno.EIO, errno.EINVAL, errno.ENOBUFS, errno.ENOMEM})
"""Errors that only drop a packet: the interface is down or rejects it."""


class Program:
    def __init__(self, name: str, address: str, port: int) -> None:
        """Raises OSError."""
        self._tun = open_tun(name)
        self._transport = _bind(address, port)
        self._address = address
        self._tunnel = Tunnel()
        SOCKETS.mkdir(mode=0o700, exist_ok=True)
        path = SOCKETS / f"{name}.sock"
        path.unlink(missing_ok=True)
        self._control = socket.socket(socket.AF_UNIX)
        self._control.bind(str(path))
        path.chmod(0o600)
        self._control.listen()

    def run(self) -> None:
        """Forward packets until the interface is deleted."""
        poll = select.epoll()
        for descriptor in (self._tun, self._transport.fileno(), self._control.fileno()):
            poll.register(descriptor, select.EPOLLIN)
        tick_at = time.monotonic()
        while True:
            ready = {descriptor for descriptor, _ in poll.poll(TICK_S)}
            now = time.monotonic()
            if self._tun in ready:
                self._send(now)
            if self._transport.fileno() in ready:
                self._receive(now)
            if self._control.fileno() in ready and not serve(
                self._control.accept()[0], self._tunnel, self._address
            ):
                return
            if now >= tick_at:
                tick_at = now + TICK_S
                self._tunnel.tick(now)
                self._flush(self._tunnel.peers.values())

    def _send(self, now: float) -> None:
        busy: dict[Peer, None] = {}
        for _ in range(PACKETS_PER_TURN):
            try:
                packet = os.read(self._tun, PACKET_MAX_BYTES)
            except BlockingIOError:
                break
            peer = self._tunnel.send(packet, now)
            if peer is not None:
                busy[peer] = None
        self._flush(busy)

    def _receive(self, now: float) -> None:
        busy: dict[Peer, None] = {}
        for datagram, source in self._transport.receive():
            peer, packet = self._tunnel.receive(datagram, source, now)
            if packet is not None:
                self._deliver(packet)
            if peer is not None:
                busy[peer] = None
        self._flush(busy)

    def _deliver(self, packet: bytes) -> None:
        try:
            os.write(self._tun, packet)
        except OSError as error:
            if error.errno not in DROP_ERRNOS:
                raise

    def _flush(self, peers: Iterable[Peer]) -> None:
        for peer in peers:
            if peer.outbox:
                self._transport.send(peer.outbox, peer.endpoint)
                peer.outbox.clear()


def _bind(address: str, port: int) -> UdpTransport:
    """Bind the socket, giving a previous process time to exit."""
    give_up_at = time.monotonic() + BIND_TIMEOUT_S
    while True:
        try:
            return UdpTransport(address, port)
        except OSError as error:
            if error.errno != errno.EADDRINUSE or time.monotonic() >= give_up_at:
                raise
        time.sleep(BIND_TIMEOUT_S / 20)  # noqa: TID251  # the process has nothing else to do yet


def main() -> int:
    name, address, port = sys.argv[1:]
    try:
        program = Program(name, address, int(port))
        load_backends()
        drop_privileges()
    except OSError as error:
        sys.stderr.write(f"{error.strerror or error}\n")
        return 1
    if os.fork():
        return 0
    os.setsid()
    devnull = os.open(os.devnull, os.O_RDWR)
    for standard in range(3):
        os.dup2(devnull, standard)
    gc.freeze()  # imported objects are permanent, so the collector can skip them
    try:
        program.run()
    except OSError as error:
        return int(error.errno != errno.EBADFD)  # the interface was removed
    return 0


if __name__ == "__main__":
    sys.exit(main())
