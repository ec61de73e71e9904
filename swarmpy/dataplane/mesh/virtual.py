"""A mesh router that also serves VIPs. It needs the privilege to create network namespaces.

It accepts a connection before it knows whether a task will, which would mislead a client that waits
for a database port to open. Service names therefore still resolve to the tasks, except for load
balancers that declare ports, which may differ from the tasks' ports.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import Final, TypeAlias

import structlog
from pyroute2 import NetlinkError

from swarmpy.core.model.diff import Derived
from swarmpy.core.network.routing import Endpoint, Listener, RoutingTable, Virtual, VirtualPort
from swarmpy.core.network.session_affinity import ByClient
from swarmpy.dataplane.mesh.listener_manager import CARRIED
from swarmpy.dataplane.mesh.place import EVERY_PORT
from swarmpy.dataplane.mesh.router import MeshRouter
from swarmpy.dataplane.mesh.vip_namespace import Annex
from swarmpy.dataplane.sync import Ports
from swarmpy.interfaces import Clock

log = structlog.get_logger()

KEEP_EVERY_S: Final = 2.0
"""How quickly another node takes over from one that has exited."""
DRAIN_S: Final = 0.2
"""Drain time at shutdown. No node accepts new VIP connections during it."""

Leads: TypeAlias = tuple[tuple[str, int], ...]


class VirtualMeshRouter(MeshRouter):
    """Runs a second router that listens in the VIP namespaces and connects from the clients'."""

    carries_virtual_ports = True

    def __init__(
        self, listen_host: str, clock: Clock, rng: random.Random, *, drain_s: float
    ) -> None:
        super().__init__(listen_host, clock, rng, drain_s=drain_s)
        self._second = MeshRouter(listen_host, clock, rng, drain_s=DRAIN_S, place=self._place)
        self._thread_of_annexes = ThreadPoolExecutor(1, "vip-namespaces")
        self._lock = asyncio.Lock()
        self._table = RoutingTable()
        self._annexes: dict[str, Annex] = {}
        """By subnet."""
        self._subnets: Mapping[str, str] = {}
        """VIP -> subnet."""
        self._named = Derived[VirtualPort, Leads, Ports](_named_port)
        self._whole = Derived[Virtual, tuple[str, ...], Ports](_every_port)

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
        """Take over networks whose bridge has appeared or whose owner has exited, until
        cancelled.
        """
        while True:
            await self._clock.sleep(KEEP_EVERY_S)
            await self._follow()

    async def close(self) -> None:
        await self._second.close()
        await self._in_thread(self._give_up, set(self._annexes))
        self._thread_of_annexes.shutdown()
        await super().close()

    async def _follow(self) -> Mapping[tuple[str, int], str]:
        async with self._lock:
            table = self._table
            if not (table.virtual or self._annexes):
                return {}
            self._subnets = {vip.address: vip.subnet for vip in table.virtual}
            wanted = set(self._subnets.values())
            await self._in_thread(self._build, wanted)
            unopened = await self._second.install(self._ours(table))
            await self._in_thread(self._give_up, self._annexes.keys() - wanted)
            return unopened

    async def _in_thread(self, work: Callable[[str], None], subnets: Iterable[str]) -> None:
        for subnet in subnets:
            try:
                await asyncio.wrap_future(self._thread_of_annexes.submit(work, subnet))
            except (OSError, NetlinkError) as error:
                log.warning("vip_namespace_failed", subnet=subnet, error=str(error))

    def _build(self, subnet: str) -> None:
        if annex := self._annexes.get(subnet) or Annex.claimed(subnet):
            self._annexes[subnet] = annex
            annex.keep({address for address, its in self._subnets.items() if its == subnet})

    def _give_up(self, subnet: str) -> None:
        self._annexes.pop(subnet).close()

    def _ours(self, table: RoutingTable) -> RoutingTable:
        """Return the ports in this node's VIP namespaces as a table of published ports."""
        each = (*self._named.of(table.ports).values(), *self._whole.of(table.virtual).values())
        ports = {
            listener: behind
            for some in each
            for listener, behind in some.items()
            if self._subnets[listener.address] in self._annexes
        }
        sticky = (port for port, leads in table.ports.items() if isinstance(leads, ByClient))
        return RoutingTable(ports, by_client=frozenset(map(_listener, sticky)))

    def _place(self, listener: Listener) -> Annex:
        return self._annexes[self._subnets[listener.address]]


def _listener(port: VirtualPort) -> Listener:
    return replace(port.listener, address=port.address)


def _named_port(port: VirtualPort, leads: Leads) -> Ports:
    return {_listener(port): tuple(Endpoint(at, to, at) for at, to in leads)}


def _every_port(virtual: Virtual, tasks: tuple[str, ...]) -> Ports:
    behind = tuple(Endpoint(at, EVERY_PORT, at) for at in tasks)
    return {
        Listener(protocol, EVERY_PORT, virtual.address): behind for protocol in CARRIED if behind
    }
