"""A place for one worker: whoever fills it is told everything, and is replaced when it dies."""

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
"""Who lived for so long did not die of how it was started."""
REPORT_S: Final = 1.0


class Post:
    """What its worker must know, and what it has told."""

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
        """A new worker gets each socket once."""
        self._version: int | None = None
        """Of the table that is followed."""
        self._answered = 0
        """Of the newest table without requests from before it."""
        self._counted = IngressReport()
        """By the worker, as far as it was asked."""
        self._before = IngressReport()
        """By the workers before it."""
        self._reports = 0
        self._is_leaving = False

    # --- orders

    async def listen(self, port: Port, sock: socket.socket) -> None:
        """Take clients from one more socket."""
        async with self._giving:
            self._ports.append((port, sock))
            if self._child is not None:
                with contextlib.suppress(OSError):  # the next worker gets them all
                    await self._child.listen([(port, sock)], self._log_every)

    async def follow(self, table: IngressTable) -> None:
        """Return when a worker follows the table."""
        before, self._table = self._table, table
        await self._send(self._news_since(before))
        async with self._heard:
            await self._heard.wait_for(lambda: self._version == table.version)

    async def answered(self) -> None:
        """Return when nobody waits for a task that is not in the table; a dead worker owes none."""
        version = self._table.version
        async with self._heard:
            await self._heard.wait_for(lambda: self._answered >= version or not self._child)

    async def set_unhealthy(self, ids: Collection[str]) -> None:
        """Let these be asked only when nobody else is left."""
        self._unhealthy = ids
        await self._send(IngressOrder(health=IngressHealth(unhealthy=ids)))

    async def report(self) -> IngressReport:
        """Return what all workers of this place have counted, as far as they have told."""
        if self._child is not None:
            wanted = self._reports + 1
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(REPORT_S), self._heard:
                    await self._send(IngressOrder(tell=IngressTell()))
                    await self._heard.wait_for(lambda: self._reports >= wanted or not self._child)
        return sum_of([self._before, self._counted])

    async def leave(self) -> None:
        """Return when the requests under way are done; nobody takes this place any more."""
        self._is_leaving = True
        await self._send(IngressOrder(drain=IngressDrain()))
        async with self._heard:
            await self._heard.wait_for(lambda: self._child is None)

    def _news_since(self, before: IngressTable) -> IngressOrder:
        return IngressOrder(change=change(before, self._table, self._tls_port))

    async def _send(self, order: IngressOrder) -> None:
        if self._child is not None:
            with contextlib.suppress(OSError):  # the next worker is told everything
                await self._child.send(order)

    # --- the worker

    async def run(self) -> None:
        """Keep a worker here until cancelled, or until `leave`."""
        pause_s = RESTART_MIN_S
        while not self._is_leaving:
            began = self._clock.monotonic()
            try:
                async with child() as worker:
                    await self._serve(worker)
            except (OSError, InvalidInput, asyncio.IncompleteReadError) as error:
                if not self._is_leaving:
                    log.warning("ingress_worker_ended", why=str(error) or type(error).__name__)
            if self._clock.monotonic() - began > STEADY_S:
                pause_s = RESTART_MIN_S
            if not self._is_leaving:
                await self._clock.sleep(pause_s)
            pause_s = min(2 * pause_s, RESTART_MAX_S)

    async def _serve(self, worker: Child) -> None:
        """Tell a new worker everything, then hear it until it ends."""
        try:
            async with self._giving:
                self._child = worker
                # The table first: who came while nobody was here must not find it empty.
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
                    log.error("ingress_table_not_read", why=news.followed.refusal)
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
        log.warning("http_requests_untold", count=told.untold)
