"""Active health checks of upstreams. They run once per node, not once per worker."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Final

from swarmpy.core.routes.table import IngressTable
from swarmpy.interfaces import Clock
from swarmpy.pb.http_pb2 import Upstream
from swarmpy.pb.types_pb2 import HttpAction
from swarmpy.rpc.http_get import http_get
from swarmpy.task_group import TaskGroup

EVERY_S: Final = 5.0
TIMEOUT_S: Final = 2.0
FAILURES_MAX: Final = 2
"""Consecutive failures that mark an upstream unhealthy. One success marks it healthy again."""
AT_ONCE: Final = 64


class Checks:
    """Tracks which upstreams of a routing table fail their health check."""

    def __init__(self, clock: Clock, tell: Callable[[frozenset[str]], Awaitable[None]]) -> None:
        """`on_change` is called with the ids of the unhealthy upstreams whenever they change."""
        self._clock = clock
        self._tell = tell
        self._asked: dict[str, tuple[Upstream, HttpAction]] = {}
        self._failures: Counter[str] = Counter()
        self._places = asyncio.Semaphore(AT_ONCE)

    def follow(self, table: IngressTable) -> None:
        """Check the upstreams of this table from now on."""
        self._asked = {
            upstream.id: (upstream, pool.policy.health_check)
            for pool in table.pools.values()
            if pool.HasField("policy") and pool.policy.HasField("health_check")
            for upstream in pool.upstreams
        }

    async def run(self) -> None:
        """Check every upstream every 5 seconds until cancelled."""
        told: frozenset[str] = frozenset()
        while True:
            asked = self._asked
            async with TaskGroup() as tasks:
                for upstream, action in asked.values():
                    tasks.create_task(self._ask(upstream, action))
            for gone in self._failures.keys() - asked.keys():
                del self._failures[gone]
            failing = frozenset(one for one, n in self._failures.items() if n >= FAILURES_MAX)
            if failing != told:
                await self._tell(failing)
                told = failing
            await self._clock.sleep(EVERY_S)

    async def _ask(self, upstream: Upstream, action: HttpAction) -> None:
        async with self._places:
            try:
                async with asyncio.timeout(TIMEOUT_S):
                    why = await http_get(upstream.host, upstream.port, action)
            except (OSError, ValueError, TimeoutError, asyncio.IncompleteReadError):
                why = "no response"
        if why:
            self._failures[upstream.id] += 1
        else:
            del self._failures[upstream.id]
