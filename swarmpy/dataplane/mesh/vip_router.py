"""A mesh router that also serves VIPs. It needs the privilege to create network namespaces.

It accepts a connection before it knows whether a task will, which would mislead a client that waits
for a database port to open. Service names therefore still resolve to the tasks, except for load
balancers that declare ports, which may differ from the tasks' ports, and for held services.
"""

import asyncio
import random
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import Final

import structlog

from swarmpy.core.model.diff import DerivedMapping
from swarmpy.core.model.protocol import TCP
from swarmpy.core.network.routing import Endpoint, Listener, RoutingTable, Vip, VirtualPort
from swarmpy.core.network.session_affinity import AffinityTable
from swarmpy.dataplane.listener_diff import Ports
from swarmpy.dataplane.mesh.listener_manager import SUPPORTED_PROTOCOLS
from swarmpy.dataplane.mesh.router import MeshRouter
from swarmpy.dataplane.mesh.socket_factory import EVERY_PORT
from swarmpy.dataplane.mesh.vip_namespace import VipNamespace
from swarmpy.interfaces import Clock
from swarmpy.system.listening_sockets import ListeningSockets

log = structlog.get_logger()

SYNC_INTERVAL_S: Final = 2.0
"""How quickly another node takes over from one that has exited."""
DRAIN_S: Final = 0.2
"""Drain time at shutdown. No node accepts new VIP connections during it."""

type Targets = tuple[tuple[str, int], ...]


class VipMeshRouter(MeshRouter):
    """Runs a second router that listens in the VIP namespaces and connects from the clients'."""

    carries_virtual_ports = True

    def __init__(
        self,
        listen_host: str,
        clock: Clock,
        rng: random.Random,
        *,
        drain_s: float,
        sockets: ListeningSockets | None = None,
    ) -> None:
        super().__init__(listen_host, clock, rng, drain_s=drain_s, sockets=sockets)
        self._vip_router = MeshRouter(
            listen_host, clock, rng, drain_s=DRAIN_S, factory_for=self._factory_for
        )
        self._namespace_thread = ThreadPoolExecutor(1, "vip-namespaces")
        self._lock = asyncio.Lock()
        self._table = RoutingTable()
        self._namespaces: dict[str, VipNamespace] = {}
        """By subnet."""
        self._subnets: Mapping[str, str] = {}
        """VIP -> subnet."""
        self._declared_ports = DerivedMapping[VirtualPort, Targets, Ports](_named_port)
        self._all_ports = DerivedMapping[Vip, tuple[str, ...], Ports](_every_port)

    async def start(self) -> None:
        await super().start()
        await self._vip_router.start()

    async def install(self, table: RoutingTable) -> Mapping[tuple[str, int], str]:
        self._table = table
        return {**await super().install(table), **await self._sync()}

    async def keep(self) -> None:
        """Take over networks whose bridge has appeared or whose owner has exited, until
        cancelled.
        """
        while True:
            await self._clock.sleep(SYNC_INTERVAL_S)
            await self._sync()

    async def close(self) -> None:
        await self._vip_router.close()
        await self._in_thread(self._release, set(self._namespaces))
        self._namespace_thread.shutdown()
        await super().close()

    async def _sync(self) -> Mapping[tuple[str, int], str]:
        async with self._lock:
            table = self._table
            if not (table.virtual or self._namespaces):
                return {}
            self._subnets = {vip.address: vip.subnet for vip in table.virtual}
            desired = set(self._subnets.values())
            await self._in_thread(self._build, desired)
            errors = await self._vip_router.install(self._vip_table(table))
            await self._in_thread(self._release, self._namespaces.keys() - desired)
            return errors

    async def _in_thread(self, work: Callable[[str], None], subnets: Iterable[str]) -> None:
        for subnet in subnets:
            try:
                await asyncio.wrap_future(self._namespace_thread.submit(work, subnet))
            except OSError as error:
                log.warning("vip_namespace_failed", subnet=subnet, error=str(error))

    def _build(self, subnet: str) -> None:
        if namespace := self._namespaces.get(subnet) or VipNamespace.try_claim(subnet):
            self._namespaces[subnet] = namespace
            namespace.set_addresses(
                {address for address, vip_subnet in self._subnets.items() if vip_subnet == subnet}
            )

    def _release(self, subnet: str) -> None:
        self._namespaces.pop(subnet).close()

    def _vip_table(self, table: RoutingTable) -> RoutingTable:
        """Return the ports in this node's VIP namespaces as a table of published ports."""
        parts = (
            *self._declared_ports.update(table.ports).values(),
            *self._all_ports.update(table.virtual).values(),
        )
        ports = {
            listener: endpoints
            for part in parts
            for listener, endpoints in part.items()
            if self._subnets[listener.address] in self._namespaces
        }
        held = frozenset(
            listener
            for listener in map(_held_listener, table.held)
            if listener is not None and self._subnets[listener.address] in self._namespaces
        )
        ports = dict.fromkeys(held, ()) | ports
        sticky = (
            port for port, targets in table.ports.items() if isinstance(targets, AffinityTable)
        )
        return RoutingTable(ports, by_client=frozenset(map(_listener, sticky)), held=held)

    def _factory_for(self, listener: Listener) -> VipNamespace:
        return self._namespaces[self._subnets[listener.address]]


def _listener(port: VirtualPort) -> Listener:
    return replace(port.listener, address=port.address)


def _held_listener(key: Listener | Vip | VirtualPort) -> Listener | None:
    """Return the listener for a held VIP or VIP port, and None for a published port."""
    if isinstance(key, Vip):
        return Listener(TCP, EVERY_PORT, key.address)
    return _listener(key) if isinstance(key, VirtualPort) else None


def _named_port(port: VirtualPort, targets: Targets) -> Ports:
    return {
        _listener(port): tuple(
            Endpoint(address, target_port, address) for address, target_port in targets
        )
    }


def _every_port(virtual: Vip, tasks: tuple[str, ...]) -> Ports:
    endpoints = tuple(Endpoint(address, EVERY_PORT, address) for address in tasks)
    return {
        Listener(protocol, EVERY_PORT, virtual.address): endpoints
        for protocol in SUPPORTED_PROTOCOLS
        if endpoints
    }
