"""A data plane of kernel rules, with the mesh router behind it.

The mesh router holds every published port: so a port that another program has is known by name,
no program takes one of ours, and what the rules do not catch (the machine's own calls to
127.0.0.1, IPv6, a port whose rule somebody has just removed) is answered all the same.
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
"""How soon what somebody removed is back. A look costs a message to the kernel while no rule on
the machine changes, and a fingerprint of our table when one did."""
SETTLE_S: Final = 0.2
"""After a change, until the bridges are looked at: several changes come close together."""

T = TypeVar("T")


class Tables(Protocol):
    """What of the kernel a router writes to. All of it blocks, and may raise Unavailable."""

    keeps_clients: bool

    @property
    def is_known(self) -> bool: ...
    def write(self, rules: Rules) -> None: ...
    def settle(self) -> None: ...
    def keep(self) -> bool: ...
    def remove(self) -> None: ...
    def close(self) -> None: ...


class NftablesRouter:
    """seams.DataPlane. What it wrote outlives it: traffic goes on while the daemon is down."""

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
        """`mesh` is started and closed with this. `node` is the node's own IPv4 address."""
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
        """What is to be true, without ports that others hold."""
        self._resolver = Resolver()
        self._rules_of = RulesOf()
        self._reach = Reach(clock)

    @property
    def keeps_clients(self) -> bool:
        return self._kernel is not None and self._kernel.keeps_clients

    async def start(self) -> None:
        """Begin; nothing changes before a table is installed."""
        await self._mesh.start()
        self._kernel = await self._do(self._open)

    def _open(self) -> Tables:
        """Return what is written to. In the kernel's thread."""
        return Kernel(self._published_address, self._node)

    async def install(self, table: RoutingTable) -> Mapping[tuple[str, int], str]:
        """Make the table true: connections that are open go on, new ones follow it.

        Returns: (protocol, port) -> why, for each port that could not be opened here.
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
        """Ask all nodes that clients are sent on to for an answer by the same way."""
        return await self._reach.ask(self._reach.nodes)

    async def answered(self) -> None:
        """Return once nobody waits for who has left, as far as the mesh router carries it.

        What the kernel carries is not seen: there `core.step.UNDER_WAY_S` has to do.
        """
        await self._mesh.answered()

    async def keep(self) -> None:
        """Put back what others take away, until cancelled."""
        async with TaskGroup() as tasks:
            tasks.create_task(self._follow_reach())
            tasks.create_task(self._keep_rules())

    async def _follow_reach(self) -> None:
        """Send clients on with their own addresses to nodes that answer, and to no others."""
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
        """Do now what `keep` does soon after a change."""
        await self._reach.ask(self._reach.nodes)
        async with self._lock:
            if self._table is not None:
                await self._write()
            await self._keep(all_of_it=True)

    async def remove(self) -> None:
        """Take away everything of ours that is in the kernel.

        Raises:
            Unavailable: the kernel refused.
        """
        assert self._kernel is not None, "nothing is removed before start()"
        async with self._lock:
            self._table = None
            await self._do(self._kernel.remove)

    async def close(self) -> None:
        """Close what the mesh router holds; the kernel's rules stay."""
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
            # The mesh router carries published ports meanwhile.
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
            log.warning("rules_not_kept", error=str(error), retry_s=KEEP_EVERY_S)

    async def _do(self, work: Callable[[], T]) -> T:
        """Return what blocking work returns, done in the kernel's thread."""
        return await asyncio.get_running_loop().run_in_executor(self._thread, work)
