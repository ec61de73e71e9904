"""Supervises one worker: replaces it if it exits or freezes, and sends each the full state."""

import asyncio
import contextlib
import socket
from collections.abc import Sequence
from typing import Final

import structlog

from swarmpy.concurrency.task_group import raising_first_error
from swarmpy.core.routes.reports.stats import merge_reports
from swarmpy.core.routes.table import IngressTable
from swarmpy.errors import InvalidInput
from swarmpy.ingress.ports import Port
from swarmpy.ingress.request_buffer import RequestBuffer
from swarmpy.ingress.table_diff import diff_tables
from swarmpy.ingress.worker_process import WorkerProcess, spawn_worker
from swarmpy.interfaces import Clock
from swarmpy.pb.http_pb2 import IngressReport, TaskTraffic
from swarmpy.pb.ingress_local_pb2 import (
    IngressDrain,
    IngressHealth,
    IngressNews,
    IngressOrder,
    IngressRequests,
    IngressTell,
    IngressTrace,
)
from swarmpy.system.watchdog import Cause, Watchdog

log = structlog.get_logger()

RESTART_MIN_S: Final = 0.05
RESTART_MAX_S: Final = 5.0
STABLE_AFTER_S: Final = 30.0
"""A worker that ran this long did not fail at startup, so the restart backoff is reset."""
REPORT_TIMEOUT_S: Final = 1.0


class WorkerSupervisor:
    """Holds the state that a worker needs and the counters that it has reported."""

    def __init__(
        self, clock: Clock, log_every: int, tls_port: int, requests: RequestBuffer
    ) -> None:
        self._clock = clock
        self._requests = requests
        self._log_every = log_every
        self._tls_port = tls_port
        self._ports: list[tuple[Port, socket.socket]] = []
        self._table = IngressTable()
        self._health = IngressHealth()
        self._worker: WorkerProcess | None = None
        self._changed = asyncio.Condition()
        self._handoff_lock = asyncio.Lock()
        """Ensures that a new worker receives each socket exactly once."""
        self._version: int | None = None
        """Version of the table that the worker has applied."""
        self.draining: Sequence[TaskTraffic] = ()
        """The worker's traffic to removed upstreams."""
        self._last_report = IngressReport()
        """The current worker's last report."""
        self._earlier_reports = IngressReport()
        """Sum of the reports of earlier workers."""
        self._reports = 0
        self._is_draining = False
        self._watchdog = Watchdog()

    # --- commands

    async def listen(self, port: Port, sock: socket.socket) -> None:
        """Accept connections on an additional socket."""
        async with self._handoff_lock:
            self._ports.append((port, sock))
            if self._worker is not None:
                with contextlib.suppress(OSError):  # the next worker gets them all
                    await self._worker.listen([(port, sock)], self._log_every)

    async def update(self, table: IngressTable) -> None:
        """Send the table and wait until a worker has applied it."""
        before, self._table = self._table, table
        await self._send(self._diff_since(before))
        async with self._changed:
            await self._changed.wait_for(lambda: self._version == table.version)

    async def wait_for_worker(self) -> None:
        """Wait until a worker is running and has applied a table."""
        async with self._changed:
            await self._changed.wait_for(lambda: self._version is not None)

    async def set_health(self, health: IngressHealth) -> None:
        """Send the results of the node's active checks."""
        self._health = health
        await self._send(IngressOrder(health=health))

    async def trace(self, order: IngressTrace) -> None:
        """Start or renew a trace. A worker that is not running gets the next renewal."""
        await self._send(IngressOrder(trace=order))

    async def report(self) -> IngressReport:
        """Return the sum of the counters reported by the current and all earlier workers."""
        if self._worker is not None:
            wanted = self._reports + 1
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(REPORT_TIMEOUT_S), self._changed:
                    await self._send(IngressOrder(tell=IngressTell()))
                    await self._changed.wait_for(
                        lambda: self._reports >= wanted or not self._worker
                    )
        return merge_reports([self._earlier_reports, self._last_report])

    async def drain(self, idle_grace_s: float = 0.0) -> None:
        """Wait for requests in flight to finish. The worker is not restarted afterwards."""
        self._is_draining = True
        await self._send(IngressOrder(drain=IngressDrain(idle_grace_s=idle_grace_s)))
        async with self._changed:
            await self._changed.wait_for(lambda: self._worker is None)

    def _diff_since(self, before: IngressTable) -> IngressOrder:
        return IngressOrder(change=diff_tables(before, self._table, self._tls_port))

    async def _send(self, order: IngressOrder) -> None:
        if self._worker is not None:
            with contextlib.suppress(OSError):  # the next worker receives the full state
                await self._worker.send(order)

    # --- the worker

    async def run(self) -> None:
        """Keep a worker running until cancelled or drained."""
        backoff_s = RESTART_MIN_S
        while not self._is_draining:
            started_at = self._clock.monotonic()
            try:
                async with spawn_worker() as worker, raising_first_error() as group:
                    group.create_task(self._watchdog.watch(worker.pid, _log_frozen))
                    await self._serve(worker)
            except (OSError, InvalidInput, asyncio.IncompleteReadError) as error:
                if not self._is_draining:
                    log.warning("ingress_worker_exited", why=str(error) or type(error).__name__)
            if self._clock.monotonic() - started_at > STABLE_AFTER_S:
                backoff_s = RESTART_MIN_S
            if not self._is_draining:
                await self._clock.sleep(backoff_s)
            backoff_s = min(2 * backoff_s, RESTART_MAX_S)

    async def _serve(self, worker: WorkerProcess) -> None:
        """Send a new worker the full state, then handle its messages until it exits."""
        try:
            async with self._handoff_lock:
                self._worker = worker
                # Send the table first, or clients in the backlog would be served from an empty one.
                await worker.send(
                    IngressOrder(change=diff_tables(IngressTable(), self._table, self._tls_port))
                )
                await worker.send(IngressOrder(health=self._health))
                await worker.listen(self._ports, self._log_every)
            while True:
                await self._handle_message(await worker.read())
        finally:
            self._worker = None
            self._version = None
            self.draining = ()
            del self._last_report.pool_answers[:]  # their times count back from that report
            self._earlier_reports = merge_reports([self._earlier_reports, self._last_report])
            self._last_report = IngressReport()
            async with self._changed:
                self._changed.notify_all()

    async def _handle_message(self, message: IngressNews) -> None:
        self._watchdog.beat()
        match message.WhichOneof("news"):
            case "followed":
                self._version = message.followed.version
                if message.followed.refusal:
                    log.error("ingress_table_invalid", why=message.followed.refusal)
            case "answered":
                self.draining = message.answered.traffic
            case "report":
                self._last_report = message.report
                self._reports += 1
            case "requests":
                self._requests.add(message.requests)
                _log(message.requests)
                return
            case None:
                return
        async with self._changed:
            self._changed.notify_all()


def _log_frozen(cause: Cause) -> None:
    log.error("ingress_worker_frozen", cause=cause)


def _log(batch: IngressRequests) -> None:
    for request in batch.requests:
        fields = {field.name: value for field, value in request.ListFields()}
        log.info("http_request", **fields)
    if batch.dropped:
        log.warning("access_log_entries_dropped", count=sum(batch.dropped.values()))
