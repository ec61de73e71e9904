"""Seeded fault injection for the cluster simulation: temporary host, network and disk faults."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.pb.volume_move_pb2 import (
    MOVE_PHASE_COMMITTING,
    MOVE_PHASE_COMPLETED,
    MOVE_PHASE_COPYING,
    MOVE_PHASE_STARTING,
    MOVE_PHASE_STOPPING,
    MOVE_PHASE_SYNCING,
)
from tests.support.simulator.swarm.machine import SYNC_S

if TYPE_CHECKING:
    from tests.support.simulator.swarm.simulation import Swarm
    from tests.support.simulator.volumes.journal import Journal

PAUSE_S = (1.0, 10.0)
LASTS_S = (0.5, 20.0)
AT_ONCE = 3
"""Maximum number of concurrent faults."""
MOVE_PHASES = (
    MOVE_PHASE_COPYING,
    MOVE_PHASE_STOPPING,
    MOVE_PHASE_SYNCING,
    MOVE_PHASE_COMMITTING,
    MOVE_PHASE_STARTING,
    MOVE_PHASE_COMPLETED,
)
MOVE_STEP_S = 0.03
"""About as long as the short phases of a move."""

type Fault = Callable[[], Awaitable[None]]


class FaultSchedule:
    """Injects random faults for a period and reverts each of them."""

    def __init__(self, swarm: Swarm) -> None:
        self._swarm = swarm
        self._rng = swarm.world.rng("faults")
        self._concurrency = asyncio.Semaphore(AT_ONCE)
        self._down: set[str] = set()
        self._kinds: tuple[Fault, ...] = (
            self._crash,
            self._crash,
            self._stop,
            self._restart_as_planned,
            self._crash_all_managers,
            self._isolate,
            self._isolate,
            self._partition_pair,
            self._add_latency,
            self._drop_packets,
            self._skew,
            self._fill_disk,
            self._slow_disk,
            self._fail_disk,
            self._kill_tasks,
            self._fail_engine,
        )

    async def run(self, seconds: float) -> None:
        """Inject faults for the given duration, then wait until all have been reverted."""
        loop = asyncio.get_running_loop()
        end_s = loop.time() + seconds
        async with TaskGroup() as faults:
            while loop.time() < end_s:
                await asyncio.sleep(self._rng.uniform(*PAUSE_S))
                faults.create_task(self._inject(self._rng.choice(self._kinds)))

    async def interrupt_moves(self, volume: Journal, seconds: float) -> None:
        """Take down the source, the target or the leader in random phases of a volume's moves."""
        loop, swarm = asyncio.get_running_loop(), self._swarm
        end_s = loop.time() + seconds
        while loop.time() < end_s:
            row = await volume.next_phase(self._rng.choice(MOVE_PHASES), PAUSE_S[1])
            await asyncio.sleep(self._rng.uniform(0.0, MOVE_STEP_S))
            if row is not None and (leader := swarm.leader()) is not None:
                nodes = (row.move.source_node_id, row.move.target_node_id, leader.name)
                shut_down = self._rng.choice((swarm.crash, swarm.stop))
                await self._take_down(shut_down, self._rng.choice(nodes))

    async def cause_outages(self, volumes: Sequence[Journal], seconds: float) -> None:
        """Take down or isolate nodes on which tasks use the volumes, one at a time."""
        loop, swarm = asyncio.get_running_loop(), self._swarm
        end_s = loop.time() + seconds
        while loop.time() < end_s:
            await asyncio.sleep(self._rng.uniform(*LASTS_S))
            for node, _ in self._rng.choice(volumes).writers()[:1]:
                shut_down = self._rng.choice((swarm.crash, swarm.stop, None))
                await (self._take_down(shut_down, node) if shut_down else self._isolate(node))

    async def _inject(self, fault: Fault) -> None:
        async with self._concurrency:
            await fault()

    async def _crash(self) -> None:
        await self._take_down(self._swarm.crash)

    async def _stop(self) -> None:
        await self._take_down(self._swarm.stop)

    async def _restart_as_planned(self) -> None:
        await self._take_down(self._swarm.stop_for_restart)

    async def _take_down(self, shut_down: Callable[[str], Awaitable[None]], node: str = "") -> None:
        node = node or self._random_node()
        if node in self._down:
            return
        self._down.add(node)
        await shut_down(node)
        await self._hold_fault()
        self._swarm.restart(node)
        self._down.discard(node)

    async def _crash_all_managers(self) -> None:
        """Cut power to all managers at once, so that only synced data survives.

        Their disks are slowed down first to make sure that some writes are in flight.
        """
        managers = [name for name in self._swarm.world.managers if name not in self._down]
        self._down.update(managers)
        for name in managers:
            self._swarm.slow_disk(name, 0.3)
        await self._hold_fault()
        async with TaskGroup() as cuts:
            for name in managers:
                cuts.create_task(self._swarm.crash(name))
        for name in managers:
            await asyncio.sleep(self._rng.uniform(0.0, 3.0))
            self._swarm.slow_disk(name, SYNC_S)
            self._swarm.restart(name)
            self._down.discard(name)

    async def _isolate(self, node: str = "") -> None:
        """Partition one node from all others, sometimes in one direction only."""
        node, one_way = node or self._random_node(), self._rng.random() < 0.3
        others = [name for name in self._swarm.hosts if name != node]
        for other in others:
            self._swarm.partition(node, other, one_way=one_way)
        await self._hold_fault()
        for other in others:
            self._swarm.mend(node, other)

    async def _partition_pair(self) -> None:
        a, b = self._random_pair()
        self._swarm.partition(a, b, one_way=self._rng.random() < 0.3)
        await self._hold_fault()
        self._swarm.mend(a, b)

    async def _add_latency(self) -> None:
        a, b = self._random_pair()
        self._swarm.slow(a, b, self._rng.uniform(0.05, 2.0))
        await self._hold_fault()
        self._swarm.mend(a, b)

    async def _drop_packets(self) -> None:
        a, b = self._random_pair()
        self._swarm.lose(a, b, self._rng.uniform(0.05, 0.5))
        await self._hold_fault()
        self._swarm.mend(a, b)

    async def _skew(self) -> None:
        node = self._random_node()
        self._swarm.skew(node, self._rng.uniform(-30.0, 30.0))
        await self._hold_fault()
        self._swarm.skew(node, 0.0)

    async def _fill_disk(self) -> None:
        node = self._random_node()
        self._swarm.fill_disk(node)
        await self._hold_fault()
        self._swarm.free_disk(node)

    async def _fail_disk(self) -> None:
        node = self._random_node()
        self._swarm.fail_disk(node, fails=True)
        await self._hold_fault()
        self._swarm.fail_disk(node, fails=False)

    async def _kill_tasks(self) -> None:
        for _ in range(self._rng.randint(1, 5)):
            self._swarm.kill_task(self._random_node())
            await asyncio.sleep(self._rng.uniform(0.0, 2.0))

    async def _fail_engine(self) -> None:
        node = self._random_node()
        if node in self._down:
            return
        self._swarm.engine(node, answers=False)
        await self._hold_fault()
        if node not in self._down:
            self._swarm.engine(node, answers=True)

    async def _slow_disk(self) -> None:
        """Slow down one node's disk, or those of all managers as with shared storage."""
        nodes = [self._random_node()] if self._rng.random() < 0.5 else self._swarm.world.managers
        for node in nodes:
            self._swarm.slow_disk(node, self._rng.uniform(0.05, 0.5))
        await self._hold_fault()
        for node in nodes:
            self._swarm.slow_disk(node, SYNC_S)

    async def _hold_fault(self) -> None:
        await asyncio.sleep(self._rng.uniform(*LASTS_S))

    def _random_node(self) -> str:
        return self._rng.choice(sorted(self._swarm.hosts))

    def _random_pair(self) -> tuple[str, str]:
        a, b = self._rng.sample(sorted(self._swarm.hosts), 2)
        return a, b
