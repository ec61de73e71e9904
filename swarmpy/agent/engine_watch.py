"""Watches whether this node's engine answers."""

from __future__ import annotations

import structlog

from swarmpy.errors import SwarmPyError
from swarmpy.interfaces import Clock, Runtime
from swarmpy.pb.dispatcher_pb2 import EngineReport

log = structlog.get_logger()

EVERY_S = 2.0
"""Higher: more tasks are still placed on a node whose engine has just died."""


class EngineWatch:
    def __init__(self, runtime: Runtime, clock: Clock) -> None:
        self._runtime = runtime
        self._clock = clock
        self._silence = ""

    async def report(self, told: EngineReport | None) -> EngineReport:
        """Return how the engine does, once that is another than `told`; None was told nothing."""
        while True:
            now = EngineReport(silence=await self._look())
            if now != told:
                return now
            await self._clock.sleep(EVERY_S)

    async def _look(self) -> str:
        """Return why it does not answer, in the words that were found first."""
        before = self._silence
        try:
            await self._runtime.check()
            self._silence = ""
        except SwarmPyError as error:
            self._silence = before or error.message
        if bool(self._silence) != bool(before):
            log.warning("engine_silence", silence=self._silence or "it answers again")
        return self._silence
