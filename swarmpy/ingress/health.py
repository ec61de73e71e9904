"""Active health checks of upstreams. They run once per node, not once per worker."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Final

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.routes.table import IngressTable
from swarmpy.interfaces import Clock
from swarmpy.pb.http_pb2 import Upstream
from swarmpy.pb.types_pb2 import HttpAction
from swarmpy.rpc.http_get import http_get

INTERVAL_S: Final = 5.0
TIMEOUT_S: Final = 2.0
FAILURES_MAX: Final = 2
"""Consecutive failures that mark an upstream unhealthy. One success marks it healthy again."""
CONCURRENCY_MAX: Final = 64


class HealthChecker:
    """Tracks which upstreams of a routing table fail their health check."""

    def __init__(self, clock: Clock, on_change: Callable[[], Awaitable[None]]) -> None:
        """`on_change` is called whenever `unhealthy_ids` has changed."""
        self.unhealthy_ids: frozenset[str] = frozenset()
        self._clock = clock
        self._on_change = on_change
        self._targets: dict[str, tuple[Upstream, HttpAction]] = {}
        self._failures: Counter[str] = Counter()
        self._semaphore = asyncio.Semaphore(CONCURRENCY_MAX)

    def update(self, table: IngressTable) -> None:
        """Check the upstreams of this table from now on."""
        self._targets = {
            upstream.id: (upstream, pool.policy.health_check)
            for pool in table.pools.values()
            if pool.HasField("policy") and pool.policy.HasField("health_check")
            for upstream in pool.upstreams
        }

    async def run(self) -> None:
        """Check every upstream every 5 seconds until cancelled."""
        self.unhealthy_ids = frozenset()  # as new workers assume
        while True:
            targets = self._targets
            async with TaskGroup() as tasks:
                for upstream, action in targets.values():
                    tasks.create_task(self._check(upstream, action))
            for gone in self._failures.keys() - targets.keys():
                del self._failures[gone]
            failing = frozenset(
                upstream_id for upstream_id, n in self._failures.items() if n >= FAILURES_MAX
            )
            if failing != self.unhealthy_ids:
                self.unhealthy_ids = failing
                await self._on_change()
            await self._clock.sleep(INTERVAL_S)

    async def _check(self, upstream: Upstream, action: HttpAction) -> None:
        tls = upstream.tls if upstream.HasField("tls") else None
        async with self._semaphore:
            try:
                async with asyncio.timeout(TIMEOUT_S):
                    failure = await http_get(upstream.host, upstream.port, action, tls)
            except OSError, ValueError, TimeoutError, asyncio.IncompleteReadError:
                failure = "no response"
        if failure:
            self._failures[upstream.id] += 1
        else:
            del self._failures[upstream.id]
