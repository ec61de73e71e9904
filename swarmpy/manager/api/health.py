"""Handler for the health summary."""

from __future__ import annotations

import asyncio

from swarmpy.manager.auth.admission import CALLER
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.health.snapshot import take_snapshot
from swarmpy.manager.health.summary import health_of
from swarmpy.pb.monitoring_pb2 import GetHealthRequest, Health


class HealthSummary:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def get_health(self, _request: GetHealthRequest) -> Health:
        """Return the problems of the objects that the caller may read."""
        view, call = await self._ctx.read(), CALLER.get()
        rights = None if call is None else call.authorize(view)
        return await asyncio.to_thread(health_of, take_snapshot(self._ctx), rights)
