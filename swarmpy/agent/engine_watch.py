"""Monitors whether the container engine responds."""

import structlog

from swarmpy.concurrency.ticks import next_tick
from swarmpy.errors import SwarmPyError
from swarmpy.interfaces import Clock, Runtime
from swarmpy.pb.dispatcher_pb2 import EngineReport

log = structlog.get_logger()

INTERVAL_S = 2.0
"""With a longer interval, more tasks are scheduled on a node whose engine has just failed."""


class EngineWatch:
    def __init__(self, runtime: Runtime, clock: Clock) -> None:
        self._runtime = runtime
        self._clock = clock
        self._error = ""

    async def report(self, last_sent: EngineReport | None) -> EngineReport:
        """Wait until the report differs from `last_sent`, and return it."""
        while True:
            now = EngineReport(silence=await self._check())
            if now != last_sent:
                return now
            await next_tick(self._clock, INTERVAL_S)

    async def _check(self) -> str:
        """Return the first error of the current outage, or "" if the engine responds."""
        before = self._error
        try:
            await self._runtime.check()
            self._error = ""
        except SwarmPyError as error:
            self._error = before or error.message
        if bool(self._error) != bool(before):
            log.warning("engine_status_changed", status=self._error or "responding again")
        return self._error
