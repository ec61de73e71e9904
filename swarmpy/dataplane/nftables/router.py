"""The nftables data plane, with the mesh router as a fallback.

The mesh router binds every published port. This detects and identifies a program that already uses
the port, and stops others from taking it. It also serves what the rules do not match: local
connections to 127.0.0.1, IPv6, and ports whose rule has just been removed externally.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from typing import Final, Protocol, TypeVar

import structlog

from swarmpy.core.model.diff import without
from swarmpy.core.network.routing import RoutingTable
from swarmpy.dataplane.mesh.router import MeshRouter
from swarmpy.dataplane.nftables.kernel import Kernel
from swarmpy.dataplane.nftables.node_marks import others
from swarmpy.dataplane.nftables.reach import Reach
from swarmpy.dataplane.nftables.sctp_ports import SctpPorts, without_sctp
from swarmpy.dataplane.nftables.wanted import Rules, RulesOf
from swarmpy.dataplane.resolve import Resolver
from swarmpy.errors import Unavailable
from swarmpy.interfaces import Clock
from swarmpy.task_group import TaskGroup

log = structlog.get_logger()

KEEP_EVERY_S: Final = 3.0
"""Interval of the repair check.

A check costs one netlink message if the host's ruleset is unchanged, and a fingerprint of the table
otherwise.
"""
SETTLE_S: Final = 0.2
"""Delay between a change and the update of the bridges, to batch changes that come together."""

T = TypeVar("T")


class Tables(Protocol):
    """The kernel backend of a router. All methods block and may raise Unavailable."""

    keeps_clients: bool

    @property
    def is_known(self) -> bool: ...
    def write(self, rules: Rules) -> None: ...
    def settle(self) -> None: ...
    def keep(self) -> bool: ...
    def remove(self) -> None: ...
    def close(self) -> None: ...


class NftablesRouter:
    """Implements `DataPlane`. Its rules outlive it, so traffic continues while the daemon
    is down.
    """

    carries_virtual_addresses = carries_virtual_ports = True
    keeps_policies = True

    def __init__(
        self,
        mesh: MeshRouter,
        clock: Clock,
        published_address: str = "",
        on_close: Callable[[], None] = lambda: None,
        node: str = "",
    ) -> None:
        """`mesh` is started and closed with this router. `node` is the node's IPv4 address."""
        self._on_close = on_close
        self._mesh = mesh
        self._clock = clock
        self._published_address = published_address
        self._node = node
        self._sctp = SctpPorts(published_address)
        self._thread = ThreadPoolExecutor(1, "nftables")
        self._kernel: Tables | None = None
        self._lock = asyncio.Lock()
        self._written = asyncio.Event()
        self._table: RoutingTable | None = None
        """The desired table, without the ports that could not be opened."""
        self._resolver = Resolver()
        self._rules_of = RulesOf()
        self._reach = Reach(clock)

    @property
    def keeps_clients(self) -> bool:
        return self._kernel is not None and self._kernel.keeps_clients

    async def start(self) -> None:
        """Start the router. No traffic is affected until a table is installed."""
        await self._mesh.start()
        self._kernel = await self._do(self._open)

    def _open(self) -> Tables:
        """Create the kernel backend. Runs in the backend's thread."""
        return Kernel(self._published_address, self._node)

    async def install(self, table: RoutingTable) -> Mapping[tuple[str, int], str]:
        """Apply the table. Open connections continue, and new ones follow the table.

        Returns: (protocol, port) -> error, for each port that could not be opened.
        """
        async with self._lock:
            table = await self._resolver.resolved(table)
            table, no_sctp = await self._do(partial(self._sctp.hold, table))
            behind = replace(table, endpoints=without_sctp(table.endpoints))
            if self.keeps_policies:
                behind = replace(behind, guards=())
            closed = {**await self._mesh.install(behind), **no_sctp}
            taken = [o for o in table.endpoints if (o.protocol, o.port) in closed] if closed else []
            self._table = replace(table, endpoints=without(table.endpoints, taken))
            await self._write()
        self._written.set()
        return closed

    async def try_nodes(self) -> Mapping[str, float | None]:
        """Probe all peer nodes through the tunnel that carries client traffic."""
        return await self._reach.ask(self._reach.nodes)

    async def answered(self) -> None:
        """Wait until no client of the mesh router is waiting on a removed endpoint.

        Connections that the kernel forwards are not tracked here. They rely on the fixed grace
        period in `core/container/step.py`.
        """
        await self._mesh.answered()

    async def keep(self) -> None:
        """Repair external changes and probe peer nodes, until cancelled."""
        async with TaskGroup() as tasks:
            tasks.create_task(self._follow_reach())
            tasks.create_task(self._keep_rules())

    async def _follow_reach(self) -> None:
        """Preserve client addresses only towards the nodes that are reachable by the tunnel."""
        while True:
            await self._reach.changed()
            async with self._lock:
                if self._table is not None:
                    await self._write()

    async def _keep_rules(self) -> None:
        due_s = self._clock.monotonic()
        while True:
            try:
                async with asyncio.timeout(due_s - self._clock.monotonic()):
                    await self._written.wait()
                    await self._clock.sleep(SETTLE_S)
            except TimeoutError:
                pass
            self._written.clear()
            is_due = self._clock.monotonic() >= due_s
            if is_due:
                due_s = self._clock.monotonic() + KEEP_EVERY_S
            async with self._lock:
                await self._keep(all_of_it=is_due)

    async def settle(self) -> None:
        """Immediately do the background work that normally follows a change."""
        await self._reach.ask(self._reach.nodes)
        async with self._lock:
            if self._table is not None:
                await self._write()
            await self._keep(all_of_it=True)

    async def remove(self) -> None:
        """Remove all of SwarmPy's state from the kernel.

        Raises:
            Unavailable: the kernel rejected the change.
        """
        assert self._kernel is not None, "nothing is removed before start()"
        async with self._lock:
            self._table = None
            await self._do(self._kernel.remove)

    async def close(self) -> None:
        """Close the mesh router's ports. The kernel's rules stay."""
        await self._mesh.close()
        if self._kernel is not None:
            await self._do(self._kernel.close)
        self._sctp.close()
        self._thread.shutdown()
        self._on_close()

    async def _write(self) -> None:
        assert self._kernel is not None, "a table was installed before start()"
        assert self._table is not None, "only what was installed is written"
        self._reach.nodes = others(self._table.nodes, self._node)
        ways = self._reach.nodes, self._reach.answering
        rules, kernel = self._rules_of(self._table, *ways), self._kernel
        try:
            await self._do(lambda: kernel.write(rules))
        except (Unavailable, OSError) as error:
            # The mesh router serves published ports in the meantime.
            log.warning("rules_not_written", error=str(error), retry_s=KEEP_EVERY_S)

    async def _keep(self, *, all_of_it: bool) -> None:
        if self._table is None:
            return
        assert self._kernel is not None, "a table was installed before start()"
        try:
            if not self._kernel.is_known:
                await self._write()
            await self._do(self._kernel.keep if all_of_it else self._kernel.settle)
        except (Unavailable, OSError) as error:
            log.warning("rules_repair_failed", error=str(error), retry_s=KEEP_EVERY_S)

    async def _do(self, work: Callable[[], T]) -> T:
        """Run blocking work in the backend's thread, and return its result."""
        return await asyncio.get_running_loop().run_in_executor(self._thread, work)
