"""Closes the slowest clients when a worker runs short of descriptors or memory.

Timeouts are long and heads may be large, so they alone do not bound what slow clients can hold.
"""

import os
import resource
from typing import Final

from swarmpy.core.routes import refusals
from swarmpy.ingress.http1.downstream import Http1Downstream
from swarmpy.ingress.http2.downstream import Http2Downstream
from swarmpy.ingress.worker.connection import Connection
from swarmpy.ingress.worker.listener import ProxyHeaderReader, TlsHandshake
from swarmpy.ingress.worker.state import WorkerState

INTERVAL_S: Final = 1.0
SPARE_DESCRIPTORS: Final = 0.1
"""The share of the limit that is kept free for new clients."""
WAIT_MIN_S: Final = 1.0
"""A client that has been silent for less is not closed for its descriptor."""
BUFFERS_MIN_BYTES: Final = 256 << 20
SMALL_BYTES: Final = 16 << 10
"""A connection that holds less is not closed for its memory."""
PAUSED_S: Final = 60.0
SOCKET_BUFFER_BYTES: Final = 1 << 20
"""An estimate of the kernel's memory, charged to a download that has paused for `PAUSED_S`."""


def buffer_limit_bytes() -> int:
    """Return one worker's limit. With a worker for two cores, all get a quarter of the memory."""
    memory_bytes = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    return max(BUFFERS_MIN_BYTES, memory_bytes // 2 // max(os.cpu_count() or 1, 2))


class OverloadGuard:
    """Enforces the limits of one worker. Call `check` at every sweep."""

    __slots__ = ("_buffer_limit_bytes", "_descriptor_limit", "_due_at", "_router")

    def __init__(self, router: WorkerState, buffer_limit_bytes: int) -> None:
        self._router = router
        self._buffer_limit_bytes = buffer_limit_bytes
        self._descriptor_limit: int = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
        self._due_at: float = 0.0

    def check(self) -> None:
        now = self._router.loop.now
        spare = int(self._descriptor_limit * SPARE_DESCRIPTORS)
        if not _has_free_descriptor(below=self._descriptor_limit - spare):
            self._free_descriptors(spare, now)
        if now >= self._due_at:
            self._due_at = now + INTERVAL_S
            self._free_memory(now)

    def _free_descriptors(self, count: int, now: float) -> None:
        slow = [one for one in self._clients() if one.waiting_since() <= now - WAIT_MIN_S]
        slow.sort(key=lambda one: one.waiting_since())
        for client in slow[:count]:
            self._close(client)

    def _free_memory(self, now: float) -> None:
        sizes = {one: _charged_bytes(one, now) for one in self._clients()}
        excess_bytes = sum(sizes.values()) - self._buffer_limit_bytes
        if excess_bytes <= 0:
            return
        large = [one for one, size in sizes.items() if size >= SMALL_BYTES]
        large.sort(key=lambda one: (one.waiting_since(), -sizes[one]))
        for client in large:
            self._close(client)
            excess_bytes -= sizes[client]
            if excess_bytes <= 0:
                return

    def _clients(self) -> list[Connection]:
        return [
            one
            for one in self._router.loop.handlers()
            if isinstance(one, (Http1Downstream, Http2Downstream, TlsHandshake, ProxyHeaderReader))
        ]

    def _close(self, client: Connection) -> None:
        if not client.is_closed:
            self._router.refuse(refusals.SLOW_CLIENT, client.peer_host)
            client.on_end()


def _charged_bytes(client: Connection, now: float) -> int:
    is_paused = client.has_unsent and client.waiting_since() <= now - PAUSED_S
    return client.buffered_bytes() + (SOCKET_BUFFER_BYTES if is_paused else 0)


def _has_free_descriptor(below: int) -> bool:
    """The kernel assigns the lowest free number, so one call answers this."""
    try:
        lowest = os.eventfd(0)
    except OSError:
        return False
    os.close(lowest)
    return lowest < below
