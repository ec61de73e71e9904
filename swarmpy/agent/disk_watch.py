"""Monitors the engine's disk and reports disk pressure."""

from __future__ import annotations

import structlog

from swarmpy.agent.disk_pressure import disk_pressure
from swarmpy.errors import SwarmPyError
from swarmpy.interfaces import Clock, Runtime
from swarmpy.pb.dispatcher_pb2 import DiskReport

log = structlog.get_logger()

INTERVAL_S = 10.0
"""With a longer interval, more tasks are scheduled on a node whose disk has just filled up."""


class DiskWatch:
    def __init__(self, runtime: Runtime, clock: Clock) -> None:
        self._runtime = runtime
        self._clock = clock
        self._pressure = ""

    async def report(self, last_sent: DiskReport | None) -> DiskReport:
        """Wait until the report differs from `last_sent`, and return it."""
        while True:
            now = DiskReport(pressure=await self._check())
            if now != last_sent:
                return now
            await self._clock.sleep(INTERVAL_S)

    async def _check(self) -> str:
        try:
            space = await self._runtime.disk()
        except (SwarmPyError, OSError) as error:
            log.warning("disk_check_failed", error=str(error))
            return self._pressure
        before = self._pressure
        if space is not None:
            self._pressure = disk_pressure(space.free_bytes, space.total_bytes, space.path, before)
        if self._pressure != before:
            log.warning("disk_pressure", pressure=self._pressure or "resolved")
        return self._pressure
