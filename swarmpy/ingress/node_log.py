"""A node's access log in its daemon: stores what the routers send, and responds to queries."""

import asyncio
from collections import deque
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import structlog

from swarmpy.concurrency.steady_clock import SteadyClock
from swarmpy.core.routes.access_log import TRACE_S, busiest_clients, is_selected, passes_filters
from swarmpy.ingress.request_buffer import RequestBuffer
from swarmpy.interfaces import Clock
from swarmpy.pb.access_log_pb2 import NodeAccessLog, NodeAccessLogRequest
from swarmpy.pb.ingress_local_pb2 import IngressRequest, IngressRequests
lazy from swarmpy.ingress.log_files import KEPT_MS, LogFiles

log = structlog.get_logger()

RECENT_MAX_BYTES: Final = 8 << 20
_US_PER_S: Final = 1_000_000
_TRACE_US: Final = int(TRACE_S * _US_PER_S)


class NodeLog:
    """Call `run` in the parent's TaskGroup. A cursor is a monotonic time in microseconds."""

    def __init__(self, directory: Path, clock: Clock) -> None:
        self._directory = directory
        self._clock = clock
        self._steady_clock = SteadyClock(clock)
        self._files: LogFiles | None = None
        self._files_lock = asyncio.Lock()
        self._unwritten = RequestBuffer()
        self._write_error = ""
        self._changed = asyncio.Event()
        self._recent: deque[tuple[int, bytes]] = deque()
        """The serialized batches that readers may still ask for, each with its cursor."""
        self._recent_bytes = 0
        self._cursor = 0
        self._complete_from = self._next_cursor()
        """`_recent` has all batches after this cursor."""
        self._traced_until = 0

    def add(self, batch: IngressRequests) -> None:
        """Accept a batch from the routers."""
        self._unwritten.add(IngressRequests(requests=batch.requests, dropped=batch.dropped))
        cursor = self._next_cursor()
        if cursor < self._traced_until:
            data = batch.SerializeToString()
            self._recent.append((cursor, data))
            self._recent_bytes += len(data)
            self._forget_old_batches()
        self._changed.set()

    async def run(self) -> None:
        """Write the entries as they arrive, until cancelled."""
        while True:
            try:
                async with asyncio.timeout(TRACE_S if self._recent else None):
                    await self._changed.wait()
            except TimeoutError:
                self._forget_old_batches()
            self._changed.clear()
            async with self._files_lock:
                await self._write()

    async def read(self, request: NodeAccessLogRequest) -> NodeAccessLog:
        """Respond to a query. The caller has the routers trace its routes, if it asks for that."""
        query = request.query
        if query.follow or query.count_clients:
            self._traced_until = self._next_cursor() + _TRACE_US
        if not query.limit:
            return self._read_recent(request)
        async with self._files_lock:
            cursor = self._next_cursor()  # only the batches before it are in the files
            await self._write()
            try:
                result = await asyncio.to_thread(self._read_files, request)
            except OSError as error:
                result = NodeAccessLog(error=f"cannot read its access log: {error.strerror}")
        result.cursor = cursor
        result.error = result.error or self._write_error
        return result

    # --- files

    async def _write(self) -> None:
        if (batch := self._unwritten.take()) is None:
            return
        entries = [*batch.requests, *self._gap_entries(batch.dropped)]
        try:
            await asyncio.to_thread(self._append, entries)
        except OSError as error:
            if not self._write_error:
                log.warning("access_log_not_written", error=str(error))
            self._write_error = f"cannot write its access log: {error.strerror}"
            self._files = None  # the directory is read again, because it may have changed
            for entry in batch.requests:
                batch.dropped[entry.route_id] += 1
            self._unwritten.add(IngressRequests(dropped=batch.dropped))
        else:
            self._write_error = ""

    def _append(self, entries: list[IngressRequest]) -> None:
        now_s = self._steady_clock.expiry_time_s(KEPT_MS / 1000)
        self._opened().append(entries, int(now_s * 1000))

    def _read_files(self, request: NodeAccessLogRequest) -> NodeAccessLog:
        return self._opened().read(request, self._now_ms())

    def _opened(self) -> LogFiles:
        if self._files is None:
            self._files = LogFiles(self._directory)
        return self._files

    # --- traces

    def _read_recent(self, request: NodeAccessLogRequest) -> NodeAccessLog:
        now = self._next_cursor()
        result = NodeAccessLog(cursor=now)
        if not request.cursor:
            return result
        result.has_gap = not max(self._complete_from, now - _TRACE_US) <= request.cursor < now
        batches = [
            IngressRequests.FromString(data)
            for cursor, data in self._recent
            if cursor > request.cursor
        ]
        route_ids = set(request.route_ids)
        if request.query.follow:
            result.requests.extend(self._followed(batches, request))
        if request.query.count_clients:
            counts = (one for batch in batches for one in batch.clients)
            own = (one for one in counts if is_selected(one.route_id, route_ids))
            result.clients.extend(busiest_clients(own))
        return result

    def _followed(
        self, batches: list[IngressRequests], request: NodeAccessLogRequest
    ) -> list[IngressRequest]:
        route_ids, room_bytes = set(request.route_ids), request.max_bytes
        entries, missed = [], 0
        for batch in batches:
            for entry in (*batch.requests, *batch.followed):
                is_wanted = passes_filters(request.query, entry.status, entry.took_s)
                if is_wanted and is_selected(entry.route_id, route_ids):
                    room_bytes -= entry.ByteSize()
                    if room_bytes >= 0:
                        entries.append(entry)
                    else:
                        missed += 1
            missed += sum(n for key, n in batch.missed.items() if is_selected(key, route_ids))
        return [*entries, *self._gap_entries({"": missed})]

    def _forget_old_batches(self) -> None:
        oldest = self._next_cursor() - _TRACE_US
        while self._recent and (
            self._recent[0][0] < oldest or self._recent_bytes > RECENT_MAX_BYTES
        ):
            self._complete_from, data = self._recent.popleft()
            self._recent_bytes -= len(data)

    def _gap_entries(self, counts: Mapping[str, int]) -> list[IngressRequest]:
        return [
            IngressRequest(at_ms=self._now_ms(), route_id=route_id, dropped=count)
            for route_id, count in counts.items()
            if count
        ]

    def _next_cursor(self) -> int:
        self._cursor = max(self._cursor + 1, int(self._clock.monotonic() * _US_PER_S))
        return self._cursor

    def _now_ms(self) -> int:
        return int(self._clock.now() * 1000)
