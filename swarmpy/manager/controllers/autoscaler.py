"""Scales services by resource usage, as core/orchestrator/autoscale.py decides.

This is a periodic task rather than a controller, because usage is not in the store. It is sampled
from the nodes four times a minute and is lost when leadership changes. A new leader starts with the
current replica count as its first recommendation.
"""

import structlog

from swarmpy.core.model.service import desired_replicas
from swarmpy.core.model.task import is_serving
from swarmpy.core.orchestrator.autoscale import (
    ResourceUsage,
    ScaleRecommendation,
    decide,
    is_autoscaled,
    recommend,
    window_ms,
)
from swarmpy.manager.brokers.stats import StatsCollector, usage_rates
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.controllers.base import run_periodically
from swarmpy.pb.dispatcher_pb2 import TaskUsage
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

log = structlog.get_logger()


class Autoscaler:
    """Keeps samples and recommendations only for autoscaled services."""

    def __init__(self, ctx: ManagerContext, stats: StatsCollector) -> None:
        self._ctx = ctx
        self._stats = stats
        self._last: dict[str, TaskUsage] = {}
        """The previous sample, by task id."""
        self._recommendations: dict[str, list[ScaleRecommendation]] = {}

    async def run(self) -> None:
        """Scale services periodically until cancelled."""
        interval_s = self._ctx.settings.autoscale_interval_s
        await run_periodically(self.run_once, self._ctx.clock, interval_s, "autoscale_failed")

    async def run_once(self) -> None:
        """Sample usage and apply the replica counts that are due."""
        usage = await self._measure()
        services = _autoscaled(self._ctx.store.view)
        self._recommendations = {
            service.id: self._updated_recommendations(service, usage) for service in services
        }
        if not services:
            return

        def write(tx: Transaction) -> None:
            for service in _autoscaled(tx.view):
                recommendations = self._recommendations.get(service.id, [])
                decision = decide(service, recommendations, self._ctx.now_ms)
                apply_actions(tx, decision.actions, self._ctx.ids, self._ctx.now_ms)

        await self._ctx.write(write)

    def _tasks_of(self, service: Service) -> list[Task]:
        return self._ctx.store.view.tasks.by("service_id", service.id)

    async def _measure(self) -> dict[str, ResourceUsage]:
        """Return the usage of autoscaled services' running tasks since the previous sample."""
        tasks = [
            task
            for service in _autoscaled(self._ctx.store.view)
            for task in self._tasks_of(service)
            if is_serving(task)
        ]
        before, self._last = self._last, await self._stats.sample(tasks)
        return dict(usage_rates(before, self._last))

    def _updated_recommendations(
        self, service: Service, usage: dict[str, ResourceUsage]
    ) -> list[ScaleRecommendation]:
        """Return the recommendations within the stabilization window, plus a new one."""
        now_ms = self._ctx.now_ms
        current = ScaleRecommendation(now_ms, desired_replicas(service) or 0)
        earlier = self._recommendations.get(service.id, [current])
        since_ms = now_ms - window_ms(service.spec.autoscale)
        newest = recommend(service, self._tasks_of(service), usage, now_ms)
        return [*(previous for previous in earlier if previous.at_ms >= since_ms), newest]


def _autoscaled(view: View) -> list[Service]:
    return [service for service in view.services if is_autoscaled(service)]
