"""The UDP socket between nodes. Datagrams of equal size are batched with GSO and GRO."""

import contextlib
import errno
import socket
import struct
from collections.abc import Iterator
from typing import Final

from swarmpy.dataplane.wireguard.peer import Endpoint

UDP_SEGMENT, UDP_GRO = 103, 104
"""From linux/udp.h: segmentation offload for sending, and coalescing for receiving."""
BATCH_MAX: Final = 40
"""Datagrams per batch. At 1,500 bytes each, they stay below the UDP limit of 65,507 bytes."""
BUFFER_BYTES: Final = 4 << 20
"""Socket buffer size per direction. Larger buffers lose less in bursts but add latency."""
DROP_ERRNOS: Final = frozenset({
    errno.EAGAIN, errno.ENOBUFS, errno.ECONNREFUSED, errno.ENETUNREACH, errno.EHOSTUNREACH,
    errno.EPERM, errno.EACCES, errno.ENETDOWN,
})  # fmt: skip
"""Errors on which a datagram is simply dropped, as on any network."""


class UdpTransport:
    def __init__(self, address: str, port: int) -> None:
        """Raises OSError if the port is in use or the address is not local."""
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        self._socket = socket.socket(family, socket.SOCK_DGRAM)
        self._socket.setblocking(False)
        for option in (socket.SO_RCVBUF, socket.SO_SNDBUF):
            self._socket.setsockopt(socket.SOL_SOCKET, option, BUFFER_BYTES)
        with contextlib.suppress(OSError):
            self._socket.setsockopt(socket.IPPROTO_UDP, UDP_GRO, 1)
        self._socket.bind((address, port))
        self._buffer = bytearray(1 << 16)
        self._view = memoryview(self._buffer)

    def fileno(self) -> int:
        return self._socket.fileno()

    def send(self, datagrams: list[bytes], endpoint: Endpoint) -> None:
        """Send datagrams in order, dropping those that cannot be sent."""
        start = 0
        while start < len(datagrams):
            size = len(datagrams[start])
            end = start + 1
            # Only the last datagram of a batch may be shorter.
            while end < len(datagrams) and end - start < BATCH_MAX and size <= 1500:
                end += 1
                if len(datagrams[end - 1]) != size:
                    end -= len(datagrams[end - 1]) > size
                    break
            self._send_batch(datagrams[start:end], size, endpoint)
            start = end

    def _send_batch(self, datagrams: list[bytes], size: int, endpoint: Endpoint) -> None:
        try:
            if len(datagrams) == 1:
                self._socket.sendto(datagrams[0], endpoint)
                return
            segment_size = (socket.IPPROTO_UDP, UDP_SEGMENT, struct.pack("H", size))
            self._socket.sendmsg(datagrams, [segment_size], 0, endpoint)
        except OSError as error:
            if error.errno in DROP_ERRNOS:
                return
            if len(datagrams) == 1:
                raise
            for datagram in datagrams:  # the kernel or the route does not support GSO
                self._send_batch([datagram], size, endpoint)

    def receive(self) -> Iterator[tuple[memoryview, Endpoint]]:
        """Yield the datagrams from one read, if any. They are valid only until the next read."""
        try:
            length, ancillary, _, source = self._socket.recvmsg_into([self._buffer], 64)
        except OSError as error:
            if error.errno in DROP_ERRNOS:
                return
            raise
        size = length
        for level, kind, data in ancillary:
            if (level, kind) == (socket.IPPROTO_UDP, UDP_GRO):
                (size,) = struct.unpack_from("i", data)
        for start in range(0, length, size or 1):
            yield self._view[start : min(start + size, length)], source[:2]
