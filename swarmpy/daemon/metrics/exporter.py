"""Computes a node's metrics when Prometheus scrapes them, and runs both metrics listeners.

A scrape runs in its own thread. It uses the main loop only to capture state and to query the
runtime; nothing is computed between scrapes.
"""

import asyncio
import threading
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, Final

from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from swarmpy.agent.network.listeners import NodeListeners
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.model.task import is_running
from swarmpy.daemon.diagnostics.status import NodeStatus
from swarmpy.daemon.keys.renewal import Renewal
from swarmpy.daemon.metrics.access import ScrapeAccess
from swarmpy.daemon.metrics.local import Measurements, local_metrics, measure
from swarmpy.daemon.metrics.loopback_port import serve_metrics
from swarmpy.daemon.metrics.tls_port import serve_metrics_over_tls
from swarmpy.daemon.settings import Settings
from swarmpy.ingress.metrics import IngressMetrics
from swarmpy.interfaces import Clock, Ingress, Runtime, Transport
from swarmpy.observe.metrics import registered
from swarmpy.pb.objects_pb2 import Task
from swarmpy.security.node_identity import NodeIdentity

if TYPE_CHECKING:
    from swarmpy.manager.health.exporter import ManagerExporter


LOOP_TIMEOUT_S: Final = 10.0
"""A scrape fails if the main loop does not respond within this time."""


class Exporter:
    def __init__(self, settings: Settings, status: NodeStatus, clock: Clock) -> None:
        self._settings = settings
        self._status = status
        self._clock = clock
        self._manager: ManagerExporter | None = None

    @contextmanager
    def including(self, manager: ManagerExporter) -> Iterator[None]:
        """Export a manager's metrics for as long as it runs."""
        self._manager = manager
        try:
            yield
        finally:
            self._manager = None

    async def run(  # noqa: PLR0913
        self,
        *,
        runtime: Runtime,
        tasks: Callable[[], Sequence[Task]],
        ingress: Ingress | None,
        renewal: Renewal,
        transport: Transport,
        managers: Callable[[], Sequence[str]],
        listeners: NodeListeners,
    ) -> None:
        """Serve the enabled metrics ports until cancelled. Return at once if there is none."""
        settings, clock = self._settings, self._clock
        if not settings.metrics_port and not settings.metrics_tls_port:
            return

        async def measure_node() -> Measurements:
            running = list(filter(is_running, tasks()))
            return await measure(runtime, running, settings.state_dir, self._status.get())

        async def manager_metrics() -> Iterable[Metric]:
            return () if self._manager is None else self._manager.metrics()

        loop = asyncio.get_running_loop()
        collectors: list[Collector] = [
            _NodeCollector(loop, measure_node, manager_metrics, lambda: renewal.identity)
        ]
        if ingress is not None:
            collectors.append(IngressMetrics(ingress, loop))
        access = ScrapeAccess(lambda: self._manager, managers, transport)
        with registered(collectors):
            async with TaskGroup() as group:
                group.create_task(serve_metrics(settings.metrics_port, listeners, clock))
                group.create_task(
                    serve_metrics_over_tls(settings, renewal, access, listeners, clock)
                )


class _NodeCollector(Collector):
    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        measure_node: Callable[[], Coroutine[Any, Any, Measurements]],
        manager_metrics: Callable[[], Coroutine[Any, Any, Iterable[Metric]]],
        identity: Callable[[], NodeIdentity],
    ) -> None:
        self._loop = loop
        self._measure_node = measure_node
        self._manager_metrics = manager_metrics
        self._identity = identity
        self._manager_lock = threading.Lock()

    def collect(self) -> list[Metric]:
        found, identity = self._on_loop(self._measure_node()), self._identity()
        metrics = list(local_metrics(found, identity.node_id, identity.certificate_pem))
        with self._manager_lock:
            return [*metrics, *self._on_loop(self._manager_metrics())]

    def _on_loop[T](self, work: Coroutine[Any, Any, T]) -> T:
        future = asyncio.run_coroutine_threadsafe(work, self._loop)
        try:
            return future.result(LOOP_TIMEOUT_S)
        finally:
            future.cancel()
