"""Scales services by resource usage, as core/orchestrator/autoscale.py decides.

This is a periodic task rather than a controller, because usage is not in the store. It is sampled
from the nodes four times a minute and is lost when leadership changes. A new leader starts with the
current replica count as its first recommendation.
"""

from __future__ import annotations

import structlog

from swarmpy.core.model.service import size_of
from swarmpy.core.model.task import counts_for_service
from swarmpy.core.orchestrator.autoscale import Use, Wish, decide, is_autoscaled, window_ms, wish
from swarmpy.manager.brokers.stats import Measuring, rates
from swarmpy.manager.context import Seat
from swarmpy.manager.controllers.apply_actions import perform
from swarmpy.manager.controllers.base import repeat
from swarmpy.pb.dispatcher_pb2 import TaskUsage
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.store.transaction import Editor
from swarmpy.store.view import View

log = structlog.get_logger()


class Autoscaler:
    """Keeps samples and recommendations only for autoscaled services."""

    def __init__(self, seat: Seat, measuring: Measuring) -> None:
        self._seat = seat
        self._measuring = measuring
        self._last: dict[str, TaskUsage] = {}
        """The previous sample, by task id."""
        self._wishes: dict[str, list[Wish]] = {}

    async def run(self) -> None:
        """Scale services periodically until cancelled."""
        every_s = self._seat.settings.autoscale_every_s
        await repeat(self.look, self._seat.clock, every_s, "autoscale_failed")

    async def look(self) -> None:
        """Sample usage and apply the replica counts that are due."""
        uses = await self._measured()
        services = _autoscaled(self._seat.store.view)
        self._wishes = {service.id: self._with_newest(service, uses) for service in services}
        if not services:
            return

        def write(tx: Editor) -> None:
            for service in _autoscaled(tx.view):
                wishes = self._wishes.get(service.id, [])
                decision = decide(service, wishes, self._seat.now_ms)
                perform(tx, decision.actions, self._seat.ids, self._seat.now_ms)

        await self._seat.write(write)

    def _tasks_of(self, service: Service) -> list[Task]:
        return self._seat.store.view.tasks.by("service_id", service.id)

    async def _measured(self) -> dict[str, Use]:
        """Return the usage of autoscaled services' running tasks since the previous sample."""
        tasks = [
            task
            for service in _autoscaled(self._seat.store.view)
            for task in self._tasks_of(service)
            if counts_for_service(task)
        ]
        before, self._last = self._last, await self._measuring.sample(tasks)
        return dict(rates(before, self._last))

    def _with_newest(self, service: Service, uses: dict[str, Use]) -> list[Wish]:
        """Return the recommendations within the stabilization window, plus a new one."""
        now_ms = self._seat.now_ms
        present = Wish(now_ms, size_of(service) or 0)
        earlier = self._wishes.get(service.id, [present])
        since_ms = now_ms - window_ms(service.spec.autoscale)
        newest = wish(service, self._tasks_of(service), uses, now_ms)
        return [*(one for one in earlier if one.at_ms >= since_ms), newest]


def _autoscaled(view: View) -> list[Service]:
    return [service for service in view.services if is_autoscaled(service)]
