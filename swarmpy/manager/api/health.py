"""Handler for the health summary."""

from collections.abc import Callable
from functools import partial
from typing import Final

from swarmpy.core.model.task import is_running
from swarmpy.errors import InvalidInput
from swarmpy.manager.api.lookup import find_node, find_task
from swarmpy.manager.auth.admission import CALLER
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.health.snapshot import take_snapshot
from swarmpy.manager.health.summary import health_with_notes
from swarmpy.manager.leader import LeaderState
from swarmpy.manager.metric_history.query import query_of
from swarmpy.pb.metric_history_pb2 import GetMetricHistoryRequest, MetricHistory, MetricSeries
from swarmpy.pb.monitoring_pb2 import GetHealthRequest, Health

USAGE_TIMEOUT_S: Final = 3.0
"""A node that is short of memory may not respond. Its problem then names no service."""


class HealthSummary:
    def __init__(self, ctx: ManagerContext, leader_state: Callable[[], LeaderState]) -> None:
        self._ctx = ctx
        self._leader_state = leader_state

    async def get_health(self, _request: GetHealthRequest) -> Health:
        """Return the problems of the objects that the caller may read."""
        await self._ctx.read()
        unconfirmed = await self._leader_state().liveness.unconfirmed_nodes()
        memory_bytes = await self._memory_under_pressure()
        view, call = self._ctx.store.view, CALLER.get()
        rights = None if call is None else call.authorize(view)
        return await self._ctx.executor(
            partial(health_with_notes, take_snapshot(self._ctx), rights, unconfirmed, memory_bytes)
        )

    async def _memory_under_pressure(self) -> dict[str, int]:
        """Return the memory that the tasks on nodes with memory pressure use, by task id."""
        view = self._ctx.store.view
        nodes = [node for node in view.nodes if node.status.memory_pressure]
        tasks = [task for node in nodes for task in view.tasks.by("node_id", node.id)]
        usages = await self._leader_state().stats.sample(
            filter(is_running, tasks), quick=True, timeout_s=USAGE_TIMEOUT_S
        )
        return {task_id: usage.memory_bytes for task_id, usage in usages.items()}


class Metrics:
    def __init__(self, ctx: ManagerContext, leader_state: Callable[[], LeaderState]) -> None:
        self._ctx = ctx
        self._leader_state = leader_state

    async def get_metric_history(self, request: GetMetricHistoryRequest) -> MetricHistory:
        view = await self._ctx.read()
        state, query = self._leader_state(), query_of(request, self._ctx.now_ms)
        if request.task:
            return state.metrics.tasks.read(find_task(view, request.task).id, query)
        if request.service:
            subjects = [MetricSeries(service_id=view.services.resolve(request.service).id)]
        elif request.node:
            subjects = [MetricSeries(node_id=find_node(view, request.node).id)]
        elif request.nodes:
            subjects = [MetricSeries(node_id=node.id) for node in view.nodes]
        else:
            raise InvalidInput("missing subject: expected a service, a task, a node or all nodes")
        history = await self._ctx.metric_archive.read(subjects, query)
        if request.hosts and (request.node or request.nodes):
            async with state.enter():
                hosts = await state.stats.hosts()
            for node_id in hosts.keys() & {subject.node_id for subject in subjects}:
                history.hosts[node_id].CopyFrom(hosts[node_id])
        return history
