"""The nftables data plane, with the mesh router as a fallback.

The mesh router binds every published port. This detects and identifies a program that already uses
the port, and stops others from taking it. It also serves what the rules do not match: local
connections to 127.0.0.1, IPv6, and ports whose rule has just been removed externally.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from typing import Final, Protocol

import structlog

from swarmpy.concurrency.pacing import pause_after_s
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.concurrency.ticks import tick_delay_s
from swarmpy.core.model.diff import without
from swarmpy.core.network.routing import RoutingTable
from swarmpy.dataplane.host import bridge_filter
from swarmpy.dataplane.nftables.desired import Rules, RulesBuilder
from swarmpy.dataplane.nftables.kernel import NftablesKernel
from swarmpy.dataplane.nftables.node_marks import uniquely_marked_peers
from swarmpy.dataplane.nftables.reachability import Reachability
from swarmpy.dataplane.nftables.sctp_ports import SctpPorts, without_sctp
from swarmpy.dataplane.nftables.syn_queue import SynQueue
from swarmpy.dataplane.resolve import EndpointResolver
from swarmpy.errors import Unavailable
from swarmpy.interfaces import Clock, DataPlane
from swarmpy.pb.http_pb2 import TaskTraffic

log = structlog.get_logger()

REPAIR_INTERVAL_S: Final = 3.0
"""Interval of the repair check, which costs three system calls if nothing has changed."""
SETTLE_S: Final = 0.2
"""The least delay between a change and the update of the bridges, to batch changes."""


class KernelBackend(Protocol):
    """The kernel backend of a router. All but `needs_repair` block and may raise Unavailable."""

    keeps_clients: bool

    @property
    def is_known(self) -> bool: ...
    def write(self, rules: Rules) -> None: ...
    def settle(self) -> None: ...
    def needs_repair(self, now_s: float) -> bool: ...
    def repair(self) -> bool: ...
    def remove(self) -> None: ...
    def close(self) -> None: ...


class NftablesRouter:
    """Implements `DataPlane`. Its rules outlive it, so traffic continues while the daemon
    is down.
    """

    carries_virtual_addresses = carries_virtual_ports = True
    enforces_policies = True

    def __init__(
        self,
        mesh: DataPlane,
        clock: Clock,
        published_address: str = "",
        on_close: Callable[[], None] = lambda: None,
        node: str = "",
        private: str = "",
    ) -> None:
        """`mesh` is started and closed with this router. `node` is the node's IPv4 address.

        `private` is the host's own address if the node is behind NAT.
        """
        self._on_close = on_close
        self._mesh = mesh
        self._clock = clock
        self._published_address = published_address
        self._node = node
        self._private = private
        self._sctp = SctpPorts(published_address)
        self._syns = SynQueue(published_address)
        self._thread = ThreadPoolExecutor(1, "nftables")
        self._kernel: KernelBackend | None = None
        self._lock = asyncio.Lock()
        self._written = asyncio.Event()
        self._table: RoutingTable | None = None
        """The desired table, without the ports that could not be opened."""
        self._resolver = EndpointResolver({node: private} if private else {})
        self._build_rules = RulesBuilder()
        self._reachability = Reachability(clock)
        self._has_repair_failed = False
        self.policy_error = ""

    @property
    def keeps_clients(self) -> bool:
        return self._kernel is not None and self._kernel.keeps_clients

    async def start(self) -> None:
        """Start the router. No traffic is affected until a table is installed."""
        await self._mesh.start()
        self._kernel = await self._in_thread(self._open)
        # Masquerading is no substitute between nodes, because all have the gateway's address.
        self.carries_virtual_addresses = bridge_filter.is_loaded()

    def _open(self) -> KernelBackend:
        """Create the kernel backend. Runs in the backend's thread."""
        return NftablesKernel(self._published_address, self._node, self._private)

    async def install(self, table: RoutingTable) -> Mapping[tuple[str, int], str]:
        """Apply the table. Open connections continue, and new ones follow the table.

        Returns: (protocol, port) -> error, for each port that could not be opened.
        """
        async with self._lock:
            table = await self._resolver.resolve(table)
            table, sctp_errors = await self._in_thread(partial(self._sctp.reserve, table))
            fallback = replace(table, endpoints=without_sctp(table.endpoints))
            if self.enforces_policies:
                fallback = replace(fallback, guards=())
            errors = {**await self._mesh.install(fallback), **sctp_errors}
            taken = [o for o in table.endpoints if (o.protocol, o.port) in errors] if errors else []
            endpoints, held = without(table.endpoints, taken), table.held.difference(taken)
            self._table = replace(table, endpoints=endpoints, held=held)
            await self._write()
        self._written.set()
        return errors

    async def try_nodes(self) -> Mapping[str, float | None]:
        """Probe all peer nodes through the tunnel that carries client traffic."""
        return await self._reachability.probe(self._reachability.nodes)

    async def draining(self) -> Sequence[TaskTraffic]:
        """Return the mesh router's traffic. A task's node sees what the kernel forwards to it."""
        return await self._mesh.draining()

    async def keep(self) -> None:
        """Repair external changes and probe peer nodes, until cancelled."""
        async with TaskGroup() as tasks:
            tasks.create_task(self._watch_reachability())
            tasks.create_task(self._maintain_rules())

    async def _watch_reachability(self) -> None:
        """Preserve client addresses only towards the nodes that are reachable by the tunnel."""
        while True:
            await self._reachability.wait_for_change()
            async with self._lock:
                if self._table is not None:
                    await self._write()

    async def _maintain_rules(self) -> None:
        due_s, pass_s = self._clock.monotonic(), 0.0
        while True:
            try:
                async with asyncio.timeout(due_s - self._clock.monotonic()):
                    await self._written.wait()
                    await self._clock.sleep(pause_after_s(pass_s, SETTLE_S, REPAIR_INTERVAL_S))
            except TimeoutError:
                pass
            was_written, now_s = self._written.is_set(), self._clock.monotonic()
            self._written.clear()
            is_due = now_s >= due_s
            if is_due:
                due_s = now_s + tick_delay_s(now_s, REPAIR_INTERVAL_S)
            async with self._lock:
                full_repair = is_due and self._needs_repair(now_s)
                if full_repair or was_written:
                    began_s = self._clock.monotonic()
                    await self._maintain(full_repair=full_repair)
                    if not full_repair:
                        pass_s = self._clock.monotonic() - began_s

    def _needs_repair(self, now_s: float) -> bool:
        if self._kernel is None or self._table is None:
            return False
        has_failed = self._has_repair_failed or self.policy_error or not self._kernel.is_known
        return self._kernel.needs_repair(now_s) or bool(has_failed) or self._syns.is_open

    async def settle(self) -> None:
        """Immediately do the background work that normally follows a change."""
        await self._reachability.probe(self._reachability.nodes)
        async with self._lock:
            if self._table is not None:
                await self._write()
            await self._maintain(full_repair=True)

    async def remove(self) -> None:
        """Remove all of SwarmPy's state from the kernel.

        Raises:
            Unavailable: the kernel rejected the change.
        """
        assert self._kernel is not None, "nothing is removed before start()"
        async with self._lock:
            self._table = None
            await self._in_thread(self._syns.close)
            await self._in_thread(self._kernel.remove)

    async def close(self) -> None:
        """Close the mesh router's ports. The kernel's rules stay."""
        await self._mesh.close()
        if self._kernel is not None:
            await self._in_thread(self._kernel.close)
        await self._in_thread(self._syns.close)
        self._sctp.close()
        self._thread.shutdown()
        self._on_close()

    async def _write(self) -> None:
        assert self._kernel is not None, "a table was installed before start()"
        assert self._table is not None, "only what was installed is written"
        self._reachability.set_nodes(uniquely_marked_peers(self._table.nodes, self._node))
        peers = self._reachability.nodes, self._reachability.reachable
        rules, kernel = self._build_rules(self._table, *peers), self._kernel

        def write() -> None:
            with self._syns.holding(rules.held):
                kernel.write(rules)

        try:
            await self._in_thread(write)
            self.policy_error = ""
        except (Unavailable, OSError) as error:
            self.policy_error = str(error) if self.enforces_policies else ""
            # The mesh router serves published ports in the meantime.
            log.warning("rules_not_written", error=str(error), retry_s=REPAIR_INTERVAL_S)

    async def _maintain(self, *, full_repair: bool) -> None:
        if self._table is None:
            return
        assert self._kernel is not None, "a table was installed before start()"
        try:
            if not self._kernel.is_known or self.policy_error:
                await self._write()
            await self._in_thread(self._kernel.repair if full_repair else self._kernel.settle)
            if full_repair:
                self._has_repair_failed = False
        except (Unavailable, OSError) as error:
            self._has_repair_failed = True
            log.warning("rules_repair_failed", error=str(error), retry_s=REPAIR_INTERVAL_S)
        if self._syns.is_open:
            await self._in_thread(self._syns.collect)

    async def _in_thread[T](self, work: Callable[[], T]) -> T:
        """Run blocking work in the backend's thread, and return its result."""
        return await asyncio.get_running_loop().run_in_executor(self._thread, work)
