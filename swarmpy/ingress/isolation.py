"""Detects that a node is isolated: it has no leader, and reaches no task of any route.

Its health path then fails, so that a load balancer sends visitors to other nodes. Connections are
tried instead of counting failed requests, because such a node soon gets no more requests.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Final

from swarmpy.core.routes.table import IngressTable
from swarmpy.core.routes.url import DASHBOARD_ROUTE_ID

INTERVAL_S: Final = 2.0
TIMEOUT_S: Final = 2.0
BATCH_SIZE: Final = 128

type Address = tuple[str, int]


class IsolationChecker:
    """Does nothing while the node has a leader."""

    def __init__(self, on_change: Callable[[], Awaitable[None]]) -> None:
        self.is_isolated = False
        self._on_change = on_change
        self._table = IngressTable()
        self._table_changed = asyncio.Event()
        self._last_reached: Address | None = None

    def update(self, table: IngressTable) -> None:
        self._table = table
        self._table_changed.set()

    async def run(self) -> None:
        self.is_isolated = False  # as new workers assume
        while True:
            self._table_changed.clear()
            has_no_leader = self._table.settings.has_no_leader
            is_isolated = has_no_leader and not await self._can_serve(self._table)
            if is_isolated != self.is_isolated:
                self.is_isolated = is_isolated
                await self._on_change()
            with suppress(TimeoutError):
                async with asyncio.timeout(INTERVAL_S if has_no_leader else None):
                    await self._table_changed.wait()

    async def _can_serve(self, table: IngressTable) -> bool:
        pools = [
            table.pools[share.pool_id]
            for route in table.routes
            if route.id != DASHBOARD_ROUTE_ID  # its backend is a local relay to the managers
            for share in route.shares
        ]
        if any(pool.hold and not pool.upstreams for pool in pools):
            return True  # these requests wait for a task, and a hold ends by itself
        addresses = {(one.host, one.port) for pool in pools for one in pool.upstreams}
        last = self._last_reached
        if last is not None and last in addresses and await _accepts_connections(last):
            return True
        self._last_reached = await _first_reachable(sorted(addresses))
        return self._last_reached is not None


async def _first_reachable(addresses: Sequence[Address]) -> Address | None:
    for start in range(0, len(addresses), BATCH_SIZE):
        batch = addresses[start : start + BATCH_SIZE]
        results = await asyncio.gather(*map(_accepts_connections, batch))
        if any(results):
            return batch[results.index(True)]
    return None


async def _accepts_connections(address: Address) -> bool:
    try:
        async with asyncio.timeout(TIMEOUT_S):
            _, writer = await asyncio.open_connection(*address)
    except OSError:  # includes TimeoutError
        return False
    writer.close()
    return True
