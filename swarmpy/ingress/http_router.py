"""A node's ingress router: owns the listening sockets, supervises workers, sends them the table."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack
from typing import Final

import structlog

from swarmpy.core.routes.stats import sum_of
from swarmpy.core.routes.table import IngressTable
from swarmpy.ingress.health import Checks
from swarmpy.ingress.ports import Port, opened, why_closed
from swarmpy.ingress.supervisor import Post
from swarmpy.interfaces import Clock
from swarmpy.pb.http_pb2 import IngressReport
from swarmpy.task_group import TaskGroup

log = structlog.get_logger()

FOLLOW_S: Final = 2.0
"""How long to wait for a worker to apply a table. Bounded because stopping tasks wait for it."""
CLOSE_S: Final = 10.0
LOG_EVERY: Final = 100


class HttpRouter:
    """Implements the `Ingress` interface. Call `start` and `close` from the same asyncio task."""

    def __init__(
        self, ports: Sequence[Port], clock: Clock, *, workers: int = 1, log_every: int = LOG_EVERY
    ) -> None:
        """One in `log_every` successful requests is written to the access log."""
        self._ports = ports
        self._clock = clock
        self._workers = workers
        self._log_every = log_every
        self._posts: list[Post] = []
        self._sockets: dict[Port, list[socket.socket]] = {}
        self._closed: dict[str, str] = {}
        self._table = IngressTable()
        self._checks = Checks(clock, self._set_unhealthy)
        self._running = AsyncExitStack()

    async def start(self) -> None:
        """Start the workers. Ports are opened when the first table is installed."""
        tasks = await self._running.enter_async_context(TaskGroup())
        tls_port = next((port.number for port in self._ports if port.is_tls), 443)
        self._posts = [Post(self._clock, self._log_every, tls_port) for _ in range(self._workers)]
        parts = [tasks.create_task(post.run(), name="ingress worker") for post in self._posts]
        parts.append(tasks.create_task(self._checks.run(), name="health checks"))
        for part in parts:
            self._running.callback(part.cancel)

    async def install(self, table: IngressTable) -> Mapping[str, str]:
        self._table = table
        async with TaskGroup() as tasks:
            for post in self._posts:
                tasks.create_task(self._follow(post, table))
        self._checks.follow(table)
        await self._open_ports()
        return self._closed

    async def answered(self) -> None:
        async with TaskGroup() as tasks:
            for post in self._posts:
                tasks.create_task(post.answered())

    async def _follow(self, post: Post, table: IngressTable) -> None:
        try:
            async with asyncio.timeout(FOLLOW_S):
                await post.follow(table)
        except TimeoutError:
            log.warning("ingress_table_update_timed_out", table=table.version)

    async def _open_ports(self) -> None:
        """Open the ports that are still closed, including those that were in use last time."""
        self._closed = {}
        for port in self._ports:
            if port in self._sockets:
                continue
            try:
                sockets = opened(port, len(self._posts))
            except OSError as error:
                self._closed[port.address] = why_closed(port, error)
                continue
            self._sockets[port] = sockets
            for post, sock in zip(self._posts, sockets, strict=True):
                await post.listen(port, sock)

    async def _set_unhealthy(self, ids: frozenset[str]) -> None:
        log.info("ingress_health", unhealthy=sorted(ids))
        for post in self._posts:
            await post.set_unhealthy(ids)

    async def report(self) -> IngressReport:
        whole = sum_of([await post.report() for post in self._posts])
        whole.table_version = self._table.version
        whole.closed.update(self._closed)
        return whole

    async def close(self) -> None:
        for sockets in self._sockets.values():
            for sock in sockets:
                sock.close()  # new clients are now refused and try another node
        self._sockets.clear()
        try:
            async with asyncio.timeout(CLOSE_S), TaskGroup() as tasks:
                for post in self._posts:
                    tasks.create_task(post.leave())
        except TimeoutError:
            log.warning("ingress_drain_timed_out", after_s=CLOSE_S)
        self._posts = []
        await self._running.aclose()
