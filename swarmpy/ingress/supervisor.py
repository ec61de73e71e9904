"""Supervises one worker: restarts it when it exits and sends each new worker the full state."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Collection
from typing import Final

import structlog

from swarmpy.core.routes.stats import sum_of
from swarmpy.core.routes.table import IngressTable
from swarmpy.errors import InvalidInput
from swarmpy.ingress.child import Child, child
from swarmpy.ingress.ports import Port
from swarmpy.ingress.table_diff import change
from swarmpy.interfaces import Clock
from swarmpy.pb.http_pb2 import IngressReport
from swarmpy.pb.ingress_local_pb2 import (
    IngressDrain,
    IngressHealth,
    IngressNews,
    IngressOrder,
    IngressRequests,
    IngressTell,
)

log = structlog.get_logger()

RESTART_MIN_S: Final = 0.05
RESTART_MAX_S: Final = 5.0
STEADY_S: Final = 30.0
"""A worker that ran this long did not fail at startup, so the restart backoff is reset."""
REPORT_S: Final = 1.0


class Post:
    """Holds the state that a worker needs and the counters that it has reported."""

    def __init__(self, clock: Clock, log_every: int, tls_port: int) -> None:
        self._clock = clock
        self._log_every = log_every
        self._tls_port = tls_port
        self._ports: list[tuple[Port, socket.socket]] = []
        self._table = IngressTable()
        self._unhealthy: Collection[str] = ()
        self._child: Child | None = None
        self._heard = asyncio.Condition()
        self._giving = asyncio.Lock()
        """Ensures that a new worker receives each socket exactly once."""
        self._version: int | None = None
        """Version of the table that the worker has applied."""
        self._answered = 0
        """Newest table version for which no request is waiting on a removed upstream."""
        self._counted = IngressReport()
        """The current worker's last report."""
        self._before = IngressReport()
        """Sum of the reports of earlier workers."""
        self._reports = 0
        self._is_leaving = False

    # --- commands

    async def listen(self, port: Port, sock: socket.socket) -> None:
        """Accept connections on an additional socket."""
        async with self._giving:
            self._ports.append((port, sock))
            if self._child is not None:
                with contextlib.suppress(OSError):  # the next worker gets them all
                    await self._child.listen([(port, sock)], self._log_every)

    async def follow(self, table: IngressTable) -> None:
        """Send the table and wait until a worker has applied it."""
        before, self._table = self._table, table
        await self._send(self._news_since(before))
        async with self._heard:
            await self._heard.wait_for(lambda: self._version == table.version)

    async def answered(self) -> None:
        """Wait until no request awaits a response from a removed upstream, or the worker exits."""
        version = self._table.version
        async with self._heard:
            await self._heard.wait_for(lambda: self._answered >= version or not self._child)

    async def set_unhealthy(self, ids: Collection[str]) -> None:
        """Mark upstreams as unhealthy. They are used only if no other is available."""
        self._unhealthy = ids
        await self._send(IngressOrder(health=IngressHealth(unhealthy=ids)))

    async def report(self) -> IngressReport:
        """Return the sum of the counters reported by the current and all earlier workers."""
        if self._child is not None:
            wanted = self._reports + 1
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(REPORT_S), self._heard:
                    await self._send(IngressOrder(tell=IngressTell()))
                    await self._heard.wait_for(lambda: self._reports >= wanted or not self._child)
        return sum_of([self._before, self._counted])

    async def leave(self) -> None:
        """Wait for requests in flight to finish. The worker is not restarted afterwards."""
        self._is_leaving = True
        await self._send(IngressOrder(drain=IngressDrain()))
        async with self._heard:
            await self._heard.wait_for(lambda: self._child is None)

    def _news_since(self, before: IngressTable) -> IngressOrder:
        return IngressOrder(change=change(before, self._table, self._tls_port))

    async def _send(self, order: IngressOrder) -> None:
        if self._child is not None:
            with contextlib.suppress(OSError):  # the next worker receives the full state
                await self._child.send(order)

    # --- the worker

    async def run(self) -> None:
        """Keep a worker running until cancelled or drained."""
        pause_s = RESTART_MIN_S
        while not self._is_leaving:
            began = self._clock.monotonic()
            try:
                async with child() as worker:
                    await self._serve(worker)
            except (OSError, InvalidInput, asyncio.IncompleteReadError) as error:
                if not self._is_leaving:
                    log.warning("ingress_worker_exited", why=str(error) or type(error).__name__)
            if self._clock.monotonic() - began > STEADY_S:
                pause_s = RESTART_MIN_S
            if not self._is_leaving:
                await self._clock.sleep(pause_s)
            pause_s = min(2 * pause_s, RESTART_MAX_S)

    async def _serve(self, worker: Child) -> None:
        """Send a new worker the full state, then handle its messages until it exits."""
        try:
            async with self._giving:
                self._child = worker
                # Send the table first, or clients in the backlog would be served from an empty one.
                await worker.send(
                    IngressOrder(change=change(IngressTable(), self._table, self._tls_port))
                )
                health = IngressHealth(unhealthy=self._unhealthy)
                await worker.send(IngressOrder(health=health))
                await worker.listen(self._ports, self._log_every)
            while True:
                await self._hear(await worker.read())
        finally:
            self._child = None
            self._version = None
            self._before = sum_of([self._before, self._counted])
            self._counted = IngressReport()
            async with self._heard:
                self._heard.notify_all()

    async def _hear(self, news: IngressNews) -> None:
        match news.WhichOneof("news"):
            case "followed":
                self._version = news.followed.version
                if news.followed.refusal:
                    log.error("ingress_table_invalid", why=news.followed.refusal)
            case "answered":
                self._answered = news.answered.version
            case "report":
                self._counted = news.report
                self._reports += 1
            case "requests":
                _log(news.requests)
                return
            case None:
                return
        async with self._heard:
            self._heard.notify_all()


def _log(told: IngressRequests) -> None:
    for one in told.requests:
        fields = {field.name: value for field, value in one.ListFields()}
        log.info("http_request", **fields)
    if told.untold:
        log.warning("access_log_entries_dropped", count=told.untold)
