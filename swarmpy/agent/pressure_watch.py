"""Monitors the engine's disk and the host's memory, and reports them with the node's faults."""

from collections.abc import Callable, Iterable

import structlog

from swarmpy.agent.disk_pressure import disk_pressure
from swarmpy.core.cluster.free_disk import DEFAULT_MIN_FREE, MinFreeDisk
from swarmpy.core.cluster.memory import memory_pressure
from swarmpy.errors import SwarmPyError
from swarmpy.interfaces import Clock, Runtime
from swarmpy.pb.dispatcher_pb2 import DiskReport
from swarmpy.pb.objects_pb2 import NodeFault

log = structlog.get_logger()

INTERVAL_S = 10.0
"""With a longer interval, more tasks are scheduled on a node whose disk has just filled up."""

type MemoryReader = Callable[[], tuple[int, int]]
"""Returns the host's available and total memory in bytes."""
type FaultSource = Callable[[], Iterable[NodeFault]]
"""Returns the lasting faults that a check has found, without waiting."""


class PressureWatch:
    def __init__(
        self,
        runtime: Runtime,
        clock: Clock,
        read_memory: MemoryReader | None,
        fault_sources: Iterable[FaultSource] = (),
        min_free_disk: MinFreeDisk = DEFAULT_MIN_FREE,
    ) -> None:
        self._min_free_disk = min_free_disk
        self._fault_sources = fault_sources
        self._read_memory = read_memory
        self._memory_pressure = ""
        self._was_low = False
        self._runtime = runtime
        self._clock = clock
        self._pressure = ""

    async def report(self, last_sent: DiskReport | None) -> DiskReport:
        """Wait until the report differs from `last_sent`, and return it."""
        while True:
            await self._check()
            now = DiskReport(pressure=self._pressure, memory_pressure=self._memory_pressure)
            now.faults.extend(fault for source in self._fault_sources for fault in source())
            if now != last_sent:
                return now
            await self._clock.sleep(INTERVAL_S)

    async def can_start_tasks(self) -> bool:
        """Check the node now, and return whether it has disk space and no blocking fault."""
        await self._check()
        faults = (fault for source in self._fault_sources for fault in source())
        return not self._pressure and not any(fault.blocks_tasks for fault in faults)

    async def _check(self) -> None:
        try:
            space = await self._runtime.disk()
        except (SwarmPyError, OSError) as error:
            log.warning("disk_check_failed", error=str(error))
        else:
            if space is None:
                return  # the engine runs on another host
            before = self._pressure
            self._pressure = disk_pressure(
                space.free_bytes, space.total_bytes, space.path, before, self._min_free_disk
            )
            if self._pressure != before:
                log.warning("disk_pressure", pressure=self._pressure or "resolved")
        if self._read_memory is not None:
            self._check_memory(*self._read_memory())

    def _check_memory(self, available_bytes: int, total_bytes: int) -> None:
        """A single low sample is not reported."""
        before = self._memory_pressure
        found = memory_pressure(available_bytes, total_bytes, before)
        self._memory_pressure, self._was_low = found if self._was_low else "", bool(found)
        if self._memory_pressure != before:
            log.warning("memory_pressure", pressure=self._memory_pressure or "resolved")
