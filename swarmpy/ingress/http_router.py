"""A node's ingress router: owns the listening sockets, supervises workers, sends them the table."""

import asyncio
import itertools
import socket
from collections.abc import Collection, Mapping, Sequence
from contextlib import AsyncExitStack
from typing import Final

import structlog

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.routes.reports.stats import merge_reports
from swarmpy.core.routes.table import IngressTable
from swarmpy.ingress.health import HealthChecker
from swarmpy.ingress.isolation import IsolationChecker
from swarmpy.ingress.ports import Port, describe_bind_error, open_listeners
from swarmpy.ingress.request_buffer import RequestBuffer
from swarmpy.ingress.supervisor import WorkerSupervisor
from swarmpy.interfaces import Clock
from swarmpy.pb.http_pb2 import IngressReport, TaskTraffic
from swarmpy.pb.ingress_local_pb2 import IngressHealth, IngressTrace
from swarmpy.system.listening_sockets import ListeningSockets

log = structlog.get_logger()

UPDATE_TIMEOUT_S: Final = 2.0
"""How long to wait for a worker to apply a table. Bounded because stopping tasks wait for it."""
DRAIN_TIMEOUT_S: Final = 10.0
HANDOVER_DRAIN_TIMEOUT_S: Final = 30.0
HANDOVER_IDLE_GRACE_S: Final = 2.0
"""Closing an idle connection fails a request that is just being sent, so busy clients get this
long to send one more and be told to reconnect.
"""
LOG_EVERY: Final = 100


class HttpRouter:
    """Implements `Ingress`, except for `read_log`. Call `start` and `close` from the same task."""

    def __init__(
        self,
        ports: Sequence[Port],
        clock: Clock,
        *,
        workers: int = 1,
        log_every: int = LOG_EVERY,
        sockets: ListeningSockets | None = None,
        requests: RequestBuffer | None = None,
    ) -> None:
        """One in `log_every` successful requests is logged. The entries go to `requests`."""
        self._requests = requests or RequestBuffer()
        self.has_successor = False
        """The next process accepts on the same sockets, so `close` can take more time."""
        self._registry = sockets
        self._ports = ports
        self._excluded: Collection[int] = ()
        self._clock = clock
        self._workers = workers
        self._log_every = log_every
        self._supervisors: list[WorkerSupervisor] = []
        self._sockets: dict[Port, list[socket.socket]] = {}
        self._closed: dict[str, str] = {}
        self._table = IngressTable()
        self._health_checker = HealthChecker(clock, self._send_health)
        self._isolation_checker = IsolationChecker(self._send_health)
        self._sending_health = asyncio.Lock()
        self._running = AsyncExitStack()

    @property
    def port_numbers(self) -> Sequence[int]:
        return [port.number for port in self._ports]

    async def start(self, excluded: Collection[int] = ()) -> None:
        """Start the workers. Ports are opened when the first table is installed."""
        self._excluded = excluded
        tasks = await self._running.enter_async_context(TaskGroup())
        tls_port = next((port.number for port in self._ports if port.is_tls), 443)
        self._supervisors = [
            WorkerSupervisor(self._clock, self._log_every, tls_port, self._requests)
            for _ in range(self._workers)
        ]
        parts = [
            tasks.create_task(supervisor.run(), name="ingress worker")
            for supervisor in self._supervisors
        ]
        parts.append(tasks.create_task(self._health_checker.run(), name="health checks"))
        parts.append(tasks.create_task(self._isolation_checker.run(), name="isolation checks"))
        for part in parts:
            self._running.callback(part.cancel)

    async def install(self, table: IngressTable) -> Mapping[str, str]:
        self._table = table
        async with TaskGroup() as tasks:
            for supervisor in self._supervisors:
                tasks.create_task(self._update(supervisor, table))
        self._health_checker.update(table)
        self._isolation_checker.update(table)
        await self._open_ports()
        return self._closed

    async def wait_for_workers(self) -> None:
        """Wait until every worker has started. `install` gives up on that after a while."""
        for supervisor in self._supervisors:
            await supervisor.wait_for_worker()

    def draining(self) -> Sequence[TaskTraffic]:
        return [traffic for supervisor in self._supervisors for traffic in supervisor.draining]

    async def _update(self, supervisor: WorkerSupervisor, table: IngressTable) -> None:
        try:
            async with asyncio.timeout(UPDATE_TIMEOUT_S):
                await supervisor.update(table)
        except TimeoutError:
            log.warning("ingress_table_update_timed_out", table=table.version)

    async def _open_ports(self) -> None:
        """Open the ports that are still closed, including those that were in use last time."""
        self._closed = {}
        for port in self._ports:
            if port in self._sockets or port.number in self._excluded:
                continue
            try:
                sockets = open_listeners(port, len(self._supervisors), self._registry)
            except OSError as error:
                self._closed[port.address] = describe_bind_error(port, error)
                continue
            self._sockets[port] = sockets
            for supervisor, sock in zip(itertools.cycle(self._supervisors), sockets):
                await supervisor.listen(port, sock)

    async def _send_health(self) -> None:
        async with self._sending_health:
            unhealthy = sorted(self._health_checker.unhealthy_ids)
            is_isolated = self._isolation_checker.is_isolated
            log.info("ingress_health", unhealthy=unhealthy, is_isolated=is_isolated)
            health = IngressHealth(unhealthy=unhealthy, is_isolated=is_isolated)
            for supervisor in self._supervisors:
                await supervisor.set_health(health)

    async def trace(self, order: IngressTrace) -> None:
        for supervisor in self._supervisors:
            await supervisor.trace(order)

    async def report(self) -> IngressReport:
        total = merge_reports([await supervisor.report() for supervisor in self._supervisors])
        total.table_version = self._table.version
        total.closed.update(self._closed)
        return total

    async def close(self) -> None:
        for sockets in self._sockets.values():
            for sock in sockets:
                sock.close()  # new clients are now refused and try another node
        self._sockets.clear()
        timeout_s = HANDOVER_DRAIN_TIMEOUT_S if self.has_successor else DRAIN_TIMEOUT_S
        idle_grace_s = HANDOVER_IDLE_GRACE_S if self.has_successor else 0.0
        try:
            async with asyncio.timeout(timeout_s), TaskGroup() as tasks:
                for supervisor in self._supervisors:
                    tasks.create_task(supervisor.drain(idle_grace_s))
        except TimeoutError:
            log.warning("ingress_drain_timed_out", after_s=timeout_s)
        self._supervisors = []
        await self._running.aclose()
