"""A non-blocking UDP socket that reads a bounded batch of packets per event loop iteration."""

import asyncio
import ipaddress
import socket
from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache
from typing import Final

from swarmpy.errors import InvalidInput, WrongState
from swarmpy.rpc.address import join_address, split_address

PACKETS_PER_ITERATION: Final = 64
ENTRIES_PER_ITERATION: Final = 200
"""Entries processed before returning to the event loop. Higher values delay timers, and a late ack
causes a false suspicion. Lower values need more iterations for the same work.
"""
BUFFER_BYTES: Final = 1 << 20
"""The kernel's send and receive buffer size. Packets queue there while the process is busy."""
READ_BYTES: Final = 2048
"""Larger than any gossip packet."""

type OnDatagram = Callable[[bytes, tuple[str, int]], int]
"""Handles a packet and its unverified source address; returns the number of entries in it."""


class UdpSocket:
    """Binds when created, and receives between `open` and `close`."""

    def __init__(self, address: str) -> None:
        """Bind to host:port. Raises WrongState if the address is in use or not on this host."""
        host, port = split_address(address)
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        self._socket = socket.socket(family, socket.SOCK_DGRAM)
        self._socket.setblocking(False)
        for option in (socket.SO_RCVBUF, socket.SO_SNDBUF):
            self._socket.setsockopt(socket.SOL_SOCKET, option, BUFFER_BYTES)
        try:
            self._socket.bind((host, port))
        except OSError as error:
            self._socket.close()
            raise WrongState(
                f"cannot listen on {address} (UDP): {error.strerror}",
                remedy="stop the program that uses the port, or choose another --gossip-port",
            ) from error
        self._second_port = 0
        self.address: Final = join_address(host, self._socket.getsockname()[1])

    def open(self, on_datagram: OnDatagram) -> None:
        self._on_datagram = on_datagram
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(self._socket, self._readable)

    def send(self, address: str, data: bytes) -> bool:
        """Send a packet. Return False if the kernel rejects it or the address is invalid."""
        target = sockaddr(address)
        if target is None:
            return False
        try:
            self._socket.sendto(data, target)
        except OSError:  # full buffer, no route or a firewall: treat it as packet loss
            return False
        return True

    def send_from_second_port(self, address: str, data: bytes) -> None:
        """The port is reused while it is free, because receivers keep state for each source."""
        if target := sockaddr(address):
            with suppress(OSError), socket.socket(self._socket.family, socket.SOCK_DGRAM) as sock:
                port, self._second_port = self._second_port, 0
                sock.bind((self._socket.getsockname()[0], port))
                self._second_port = sock.getsockname()[1]
                sock.sendto(data, socket.MSG_DONTWAIT, target)

    def close(self) -> None:
        if self._socket.fileno() >= 0:
            asyncio.get_running_loop().remove_reader(self._socket)
            self._socket.close()

    def _readable(self) -> None:
        """Read one batch of packets. The event loop calls again if more are queued."""
        entries = 0
        for _ in range(PACKETS_PER_ITERATION):
            try:
                data, source = self._socket.recvfrom(READ_BYTES)
            except OSError:  # no more packets, or an ICMP error for an earlier one
                return
            entries += self._on_datagram(data, source[:2])
            if entries >= ENTRIES_PER_ITERATION or self._socket.fileno() < 0:
                return


@lru_cache(maxsize=32_768)
def sockaddr(address: str) -> tuple[str, int] | None:
    """Parse "host:port". Return None unless the host is an IP address: a DNS lookup would block."""
    try:
        host, port = split_address(address)
        ipaddress.ip_address(host)
    except InvalidInput, ValueError:
        return None
    return (host, port) if port else None
