"""Handlers that list, inspect and remove tasks, explain their placement and measure their usage.

Controllers create tasks, except for the replacement of a deleted pod that keeps its version.
"""

from collections.abc import Callable, Iterable

from swarmpy.core.container.step import should_stop
from swarmpy.core.model.actions import CreateTask
from swarmpy.core.model.pod import all_containers
from swarmpy.core.model.task import is_live, is_running, should_run
from swarmpy.core.orchestrator.previous_version import replacement_for_deleted
from swarmpy.core.scheduler.explain import ExplainInput, explain_service, explain_task
from swarmpy.core.validation.errors import ErrorList
from swarmpy.manager.api.lookup import find_node, find_target, find_task
from swarmpy.manager.brokers.stats import usage_rates
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.leader import LeaderState
from swarmpy.manager.queries.selectors import node_wait_of, stack_lookup
from swarmpy.pb.control_pb2 import (
    ExplainRequest,
    Explanation,
    GetTaskRequest,
    ListTasksRequest,
    ListTasksResponse,
    MeasureTasksRequest,
    MeasureTasksResponse,
    RemoveTaskRequest,
    RemoveTaskResponse,
    TaskUse,
)
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.pb.types_pb2 import TASK_STATE_REMOVE
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


class Explain:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def explain(self, request: ExplainRequest) -> Explanation:
        view = await self._ctx.read()
        target = find_target(view, request.target)
        service = target if isinstance(target, Service) else view.services.find(target.service_id)
        situation = ExplainInput(
            nodes=list(view.nodes),
            services=list(view.services),
            tasks=list(view.tasks),
            stacks=stack_lookup(view),
            node_wait_ms=0 if service is None else node_wait_of(view, service),
            now_ms=self._ctx.now_ms,
        )
        if isinstance(target, Service):
            return explain_service(target, situation)
        return explain_task(target, situation)


SAMPLE_INTERVAL_S = 1.0
"""Time between the two samples from which CPU usage is calculated."""


class Usage:
    def __init__(self, ctx: ManagerContext, leader_state: Callable[[], LeaderState]) -> None:
        self._ctx = ctx
        self._leader_state = leader_state

    async def measure_tasks(self, request: MeasureTasksRequest) -> MeasureTasksResponse:
        """Return current resource usage. Tasks that are not running or not reported are omitted."""
        wanted = set(request.task_ids)
        view = await self._ctx.read()
        tasks = [
            task for task in view.tasks if is_running(task) and (not wanted or task.id in wanted)
        ]
        stats = self._leader_state().stats
        before = await stats.sample(tasks)
        await self._ctx.clock.sleep(SAMPLE_INTERVAL_S)
        usages = usage_rates(before, await stats.sample(tasks))
        return MeasureTasksResponse(
            uses=[
                TaskUse(
                    task_id=task_id,
                    nano_cpus=round(usage.nano_cpus),
                    memory_bytes=usage.memory_bytes,
                    received_bytes_per_s=usage.received_bytes_per_s,
                    sent_bytes_per_s=usage.sent_bytes_per_s,
                )
                for task_id, usage in usages
            ]
        )


class Tasks:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def list_tasks(self, request: ListTasksRequest) -> ListTasksResponse:
        """Return the tasks that match every filter, oldest first.

        Failed tasks that are waiting for a restart count as current, not as history.
        """
        found = _matching(await self._ctx.read(), request)
        tasks = [task for task in found if request.all or is_live(task) or should_run(task)]
        return ListTasksResponse(tasks=tasks)

    async def get_task(self, request: GetTaskRequest) -> Task:
        return find_task(await self._ctx.read(), request.task)

    async def remove_task(self, request: RemoveTaskRequest) -> RemoveTaskResponse:
        """Stop and delete a task. Its service replaces it if the slot is still needed."""
        errors = ErrorList()
        errors.check_duration("stop_grace_s", request.stop_grace_s)
        errors.raise_any()

        def decide(tx: Transaction) -> None:
            old = find_task(tx.view, request.task)
            service = tx.view.services.find(old.service_id)
            siblings = tx.view.tasks.by("service_id", old.service_id)
            if service and (new := replacement_for_deleted(service, old, siblings)):
                apply_actions(tx, [CreateTask(new)], self._ctx.ids, self._ctx.now_ms)
            with tx.tasks.edit(old.id) as task:
                if request.stop_grace_s and not should_stop(task):
                    for container in all_containers(task.spec):
                        container.stop_grace_s = request.stop_grace_s
                task.desired_state = TASK_STATE_REMOVE

        await self._ctx.write(decide)
        return RemoveTaskResponse()


def _matching(view: View, request: ListTasksRequest) -> Iterable[Task]:
    tasks: Iterable[Task] = view.tasks
    if request.service:
        tasks = view.tasks.by("service_id", view.services.resolve(request.service).id)
    if request.node:
        node_id = find_node(view, request.node).id
        tasks = [task for task in tasks if task.node_id == node_id]
    if request.stack:
        stack_id = view.stacks.resolve(request.stack).id
        services = {service.id for service in view.services.by("stack_id", stack_id)}
        tasks = [task for task in tasks if task.service_id in services]
    return tasks
