"""Client methods for tasks, scheduling explanations and events."""

from collections.abc import Sequence

from swarmpy.client.api.calls import Calls
from swarmpy.pb.control_pb2 import (
    ExplainRequest,
    Explanation,
    GetTaskRequest,
    ListEventsRequest,
    ListTasksRequest,
    MeasureTasksRequest,
    RemoveTaskRequest,
    TaskUse,
    UpdateTaskRequest,
)
from swarmpy.pb.objects_pb2 import Event, PodMetadata, Task


class TaskCalls(Calls):
    """A task is referenced by ID, unique ID prefix or `service.slot`."""

    async def tasks(
        self, *, service: str = "", node: str = "", stack: str = "", ended: bool = False
    ) -> list[Task]:
        """List all tasks, or those of a service, node or stack. `ended` adds terminated tasks."""
        request = ListTasksRequest(service=service, node=node, stack=stack, all=ended)
        response = await self.connection.read(lambda c: c.ListTasks, request)
        return list(response.tasks)

    async def task(self, ref: str) -> Task:
        """Return one task. Raises NotFound or Ambiguous."""
        return await self.connection.read(lambda c: c.GetTask, GetTaskRequest(task=ref))

    async def remove_task(self, ref: str, *, stop_grace_s: float = 0) -> None:
        """Stop and remove a task. Its service replaces it if the slot is still needed.

        A `stop_grace_s` other than 0 overrides the grace period of its containers, unless the task
        is already stopping.
        """
        request = RemoveTaskRequest(task=ref, stop_grace_s=stop_grace_s)
        await self.connection.write(lambda c: c.RemoveTask, request)

    async def update_task(
        self, ref: str, metadata: PodMetadata, *, version: int = 0, dry_run: bool = False
    ) -> Task:
        """Set how a task's labels and annotations differ from its spec's. It keeps running.

        Load balancers and network policies select by the result.

        Raises:
            StateConflict: `version` is not 0, and the task has changed since then.
            InvalidInput: the selector of the task's workload would no longer match it.
        """
        request = UpdateTaskRequest(task=ref, version=version, metadata=metadata, dry_run=dry_run)
        return await self.connection.write(lambda c: c.UpdateTask, request)

    async def measure_tasks(self, task_ids: Sequence[str] = ()) -> list[TaskUse]:
        """Return the current resource usage of the given tasks, or of all running tasks.

        This takes a few seconds. Tasks that cannot be measured are omitted.
        """
        request = MeasureTasksRequest(task_ids=task_ids)
        return list((await self.connection.read(lambda c: c.MeasureTasks, request)).uses)

    async def explain(self, ref: str) -> Explanation:
        """Explain why a task, or each task of a service, is on its node or is unschedulable."""
        return await self.connection.read(lambda c: c.Explain, ExplainRequest(target=ref))

    async def events(self, ref: str = "") -> list[Event]:
        """List the events of one object, or of all objects, oldest first.

        Those of a stack, a service or a cron job include the events of its parts, also of removed
        ones. An unknown `ref` causes a warning.
        """
        request = ListEventsRequest(object=ref)
        response = await self.connection.read(lambda c: c.ListEvents, request)
        return list(response.events)
