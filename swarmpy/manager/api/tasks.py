"""Handlers that list, inspect and remove tasks, explain their placement and measure their usage.

Only controllers create tasks.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from swarmpy.core.container.step import wanted_stopped
from swarmpy.core.model.pod import all_containers
from swarmpy.core.model.task import is_live, is_running, wants_to_run
from swarmpy.core.scheduler.explain import Situation, explain_service, explain_task
from swarmpy.core.validation.errors import Faults
from swarmpy.manager.api.lookup import find_node, find_target, find_task
from swarmpy.manager.brokers.stats import rates
from swarmpy.manager.context import Seat
from swarmpy.manager.leader import Lead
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
from swarmpy.store.transaction import Editor
from swarmpy.store.view import View


class Explain:
    def __init__(self, seat: Seat) -> None:
        self._seat = seat

    async def explain(self, request: ExplainRequest) -> Explanation:
        view = await self._seat.read()
        target = find_target(view, request.target)
        situation = Situation(
            nodes=list(view.nodes),
            services=list(view.services),
            tasks=list(view.tasks),
            now_ms=self._seat.now_ms,
        )
        if isinstance(target, Service):
            return explain_service(target, situation)
        return explain_task(target, situation)


BETWEEN_S = 1.0
"""Time between the two samples from which CPU usage is calculated."""


class Usage:
    def __init__(self, seat: Seat, lead: Callable[[], Lead]) -> None:
        self._seat = seat
        self._lead = lead

    async def measure_tasks(self, request: MeasureTasksRequest) -> MeasureTasksResponse:
        """Return current resource usage. Tasks that are not running or not reported are omitted."""
        wanted = set(request.task_ids)
        view = await self._seat.read()
        tasks = [
            task for task in view.tasks if is_running(task) and (not wanted or task.id in wanted)
        ]
        measuring = self._lead().measuring
        before = await measuring.sample(tasks)
        await self._seat.clock.sleep(BETWEEN_S)
        used = rates(before, await measuring.sample(tasks))
        return MeasureTasksResponse(
            uses=[
                TaskUse(
                    task_id=task_id,
                    nano_cpus=round(use.nano_cpus),
                    memory_bytes=use.memory_bytes,
                    received_bytes_per_s=use.received_bytes_per_s,
                    sent_bytes_per_s=use.sent_bytes_per_s,
                )
                for task_id, use in used
            ]
        )


class Tasks:
    def __init__(self, seat: Seat) -> None:
        self._seat = seat

    async def list_tasks(self, request: ListTasksRequest) -> ListTasksResponse:
        """Return the tasks that match every filter, oldest first.

        Failed tasks that are waiting for a restart count as current, not as history.
        """
        found = _matching(await self._seat.read(), request)
        tasks = [task for task in found if request.all or is_live(task) or wants_to_run(task)]
        return ListTasksResponse(tasks=tasks)

    async def get_task(self, request: GetTaskRequest) -> Task:
        return find_task(await self._seat.read(), request.task)

    async def remove_task(self, request: RemoveTaskRequest) -> RemoveTaskResponse:
        """Stop and delete a task. Its service replaces it if the slot is still needed."""
        faults = Faults()
        faults.check_duration("stop_grace_s", request.stop_grace_s)
        faults.raise_any()

        def decide(tx: Editor) -> None:
            with tx.tasks.edit(find_task(tx.view, request.task).id) as task:
                if request.stop_grace_s and not wanted_stopped(task):
                    for container in all_containers(task.spec):
                        container.stop_grace_s = request.stop_grace_s
                task.desired_state = TASK_STATE_REMOVE

        await self._seat.write(decide)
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
