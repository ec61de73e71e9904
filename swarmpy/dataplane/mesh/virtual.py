"""The mesh router for load balancers' addresses, too, where networks are bridges of one engine.

Only ports that are named can be listened on. On an overlay it would not do: tasks of other nodes
answer to their own gateway.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from dataclasses import replace
from typing import Final

import structlog
from pyroute2 import NetlinkError

from swarmpy.core.affinity import ByClient
from swarmpy.core.routing import Endpoint, Listener, RoutingTable
from swarmpy.dataplane.mesh.annex import Annex
from swarmpy.dataplane.mesh.router import MeshRouter
from swarmpy.seams import Clock

log = structlog.get_logger()

KEEP_EVERY_S: Final = 2.0
"""How soon another node takes over from one that has ended."""
DRAIN_S: Final = 0.2
"""Of a node that ends: meanwhile nobody takes new connections."""


class VirtualMeshRouter(MeshRouter):
    """A second router listens in the annexes, and asks tasks from this machine."""

    carries_virtual_ports = True

    def __init__(
        self, listen_host: str, clock: Clock, rng: random.Random, *, drain_s: float
    ) -> None:
        super().__init__(listen_host, clock, rng, drain_s=drain_s)
        self._second = MeshRouter(listen_host, clock, rng, drain_s=DRAIN_S, place=self._place)
        self._thread_of_annexes = ThreadPoolExecutor(1, "annexes")
        self._lock = asyncio.Lock()
        self._table = RoutingTable()
        self._annexes: dict[str, Annex] = {}
        """By subnet."""
        self._subnets: Mapping[str, str] = {}
        """By virtual address."""

    async def start(self) -> None:
        await super().start()
        await self._second.start()

    async def install(self, table: RoutingTable) -> Mapping[tuple[str, int], str]:
        self._table = table
        return {**await super().install(table), **await self._follow()}

    async def answered(self) -> None:
        await super().answered()
        await self._second.answered()

    async def keep(self) -> None:
        """Take up networks whose bridge has come, or whose node has gone, until cancelled."""
        while True:
            await self._clock.sleep(KEEP_EVERY_S)
            await self._follow()

    async def close(self) -> None:
        await self._second.close()
        await self._in_thread({})
        self._thread_of_annexes.shutdown()
        await super().close()

    async def _follow(self) -> Mapping[tuple[str, int], str]:
        async with self._lock:
            table = self._table
            # One whose last task has left stays: what is open goes on, what comes is refused.
            held = {*self._subnets, *(port.address for port in table.ports)}
            self._subnets = {o.address: o.subnet for o in table.virtual if o.address in held}
            if not held:
                return {}
            await self._in_thread(self._subnets)
            return await self._second.install(self._ours(table))

    async def _in_thread(self, subnets: Mapping[str, str]) -> None:
        await asyncio.wrap_future(self._thread_of_annexes.submit(self._build, subnets))

    def _build(self, subnets: Mapping[str, str]) -> None:
        wanted: dict[str, set[str]] = {}
        for address, subnet in subnets.items():
            wanted.setdefault(subnet, set()).add(address)
        for subnet in self._annexes.keys() | wanted.keys():
            try:
                if subnet not in wanted:
                    self._annexes.pop(subnet).close()
                elif annex := self._annexes.get(subnet) or Annex.claimed(subnet):
                    self._annexes[subnet] = annex
                    annex.keep(wanted[subnet])
            except (OSError, NetlinkError) as error:
                log.warning("virtual_addresses_not_kept", subnet=subnet, error=str(error))

    def _ours(self, table: RoutingTable) -> RoutingTable:
        """Return the ports in this node's annexes, as if they were published there."""
        ports = {
            replace(port.listener, address=port.address): leads
            for port, leads in table.ports.items()
            if self._subnets[port.address] in self._annexes
        }
        return RoutingTable(
            {one: tuple(Endpoint(at, to, at) for at, to in leads) for one, leads in ports.items()},
            by_client=frozenset(one for one, leads in ports.items() if isinstance(leads, ByClient)),
        )

    def _place(self, listener: Listener) -> AbstractContextManager[None]:
        return self._annexes[self._subnets[listener.address]].inside()
