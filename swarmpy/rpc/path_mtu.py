"""Measures the path MTU to another node without relying on ICMP.

A probe connects to one of the node's TCP ports and sends a single segment of a given size. The
other kernel acknowledges it if it arrives, so the program behind the port takes no part.
Source: RFC 4821, and linux/tcp.h for struct tcp_info.
"""

import asyncio
import contextlib
import socket
import struct
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final

MIN_BYTES: Final = 576
MAX_BYTES: Final = 16_000
"""A probe is the start of a TLS record of 16 KiB, so a TLS server waits for the rest."""
TLS_RECORD: Final = bytes.fromhex("16 0301 4000")
PROBES_PER_ROUND: Final = 9
"""Three rounds then find the MTU of any path on an Ethernet interface."""
CONNECT_TIMEOUT_S: Final = 2.0
ACK_TIMEOUT_S: Final = 0.5
"""In addition to three round trips. It covers a retransmission."""
_TCP_INFO: Final = struct.Struct("=B4xB10xI100xQ")
"""State, options, MSS and the number of acknowledged bytes, which includes the SYN."""
_ESTABLISHED = _HAS_TIMESTAMPS = 1


@dataclass(frozen=True, slots=True)
class Probe:
    size_bytes: int
    """The size of the IP packet. The peer's MSS or an ICMP error may have reduced it."""
    arrived: bool


@dataclass(frozen=True, slots=True)
class PathMtu:
    size_bytes: int
    is_black_hole: bool = False
    """Larger packets are dropped without notice."""


async def search(
    send: Callable[[int], Awaitable[Probe | None]], interface_bytes: int, hint_bytes: int = 0
) -> PathMtu | None:
    """Return the size of the largest packet that arrives, or None if that cannot be determined.

    `send` returns None for an inconclusive probe. `hint_bytes` is the previous result.
    """
    largest = min(interface_bytes, MAX_BYTES)
    first = await send(largest)
    if first is None:
        return None
    if first.arrived:
        return PathMtu(interface_bytes if first.size_bytes >= largest else first.size_bytes)
    passed, failed = MIN_BYTES - 1, first.size_bytes
    sizes = [hint_bytes, hint_bytes + 1] if passed < hint_bytes < failed else []
    while failed - passed > 1:
        results = await asyncio.gather(*map(send, sizes or _spread(passed, failed)))
        probes, before = [probe for probe in results if probe is not None], (passed, failed)
        passed = max([passed, *(probe.size_bytes for probe in probes if probe.arrived)])
        lost = (probe.size_bytes for probe in probes if not probe.arrived)
        failed = min([failed, *(size for size in lost if size > passed)])
        if (passed, failed) == before:
            return None
        sizes = []
    return PathMtu(passed, is_black_hole=True) if passed >= MIN_BYTES else None


def _spread(low: int, high: int) -> list[int]:
    """Return evenly spaced sizes that lie strictly between two sizes."""
    steps = PROBES_PER_ROUND + 1
    return sorted({low + (high - low) * step // steps for step in range(1, steps)} - {low})


async def send_probe(host: str, port: int, mark: int, size_bytes: int) -> Probe | None:
    """Send one packet of at most this size. `mark` is its packet mark, if that is permitted."""
    loop = asyncio.get_running_loop()
    try:
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as sock:
            sock.setblocking(False)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            with contextlib.suppress(PermissionError):
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, mark)
            started_s = loop.time()
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                await loop.sock_connect(sock, (host, port))
            return await _send_segment(sock, size_bytes, loop.time() - started_s)
    except OSError, struct.error:
        return None


async def _send_segment(sock: socket.socket, size_bytes: int, round_trip_s: float) -> Probe | None:
    def info() -> tuple[int, ...]:
        return _TCP_INFO.unpack(
            sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
        )

    _, options, mss, before = info()
    headers = (60 if sock.family == socket.AF_INET6 else 40) + 12 * (options & _HAS_TIMESTAMPS)
    length = sock.send(TLS_RECORD.ljust(min(size_bytes - headers, mss), b"\0"))
    left_s, delay_s = ACK_TIMEOUT_S + 3 * min(round_trip_s, 0.3), 0.002
    while True:
        state, _, mss, acknowledged = info()
        if acknowledged - before >= length:
            return Probe(min(length, mss) + headers, arrived=True)
        if state != _ESTABLISHED:
            return None
        if left_s <= 0:
            return Probe(min(length, mss) + headers, arrived=False)
        await asyncio.sleep(min(delay_s, left_s))
        left_s, delay_s = left_s - delay_s, delay_s * 3
