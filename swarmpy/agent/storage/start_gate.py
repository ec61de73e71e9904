"""Keeps a task from starting while an earlier container of its slot uses the same data."""

from collections.abc import Collection
from typing import Protocol

from swarmpy.core.model.slots import slot_id
from swarmpy.core.storage.writers import is_same_slot, wait_reason
from swarmpy.interfaces import Runtime
from swarmpy.pb.objects_pb2 import Task, TaskStatus


class LocalTask(Protocol):
    """A task that this node holds."""

    @property
    def assigned(self) -> Task:
        """The task as the managers last sent it."""

    @property
    def status(self) -> TaskStatus:
        """The last reported status."""

    @property
    def is_wanted(self) -> bool:
        """Whether the managers want it to keep running."""

    @property
    def is_starting(self) -> bool:
        """Whether a call that can start one of its containers is in progress."""


class StartGate:
    """Combines what the runtime reports with what the agent knows. The worker keeps it current."""

    def __init__(self) -> None:
        self.tasks: dict[str, LocalTask] = {}
        self.live_nodes: Collection[str] = ()
        """Ids of the nodes that gossip considers alive."""
        self.is_synced = False
        """A manager has sent a full assignment set. Desired states read from disk can be stale."""

    def is_wanted(self, task_id: str) -> bool:
        return task_id in self.tasks and self.tasks[task_id].is_wanted

    def concurrent_task_ids(self, task: Task) -> frozenset[str]:
        """Return the other tasks of a task's slot that it does not wait for."""
        return frozenset(
            key
            for key, other in self.tasks.items()
            if key != task.id and slot_id(other.assigned) == slot_id(task) and other.is_wanted
        )

    async def wait_reason(self, task: Task, runtime: Runtime) -> str:
        """Return why a prepared task cannot start yet, or "" if it can.

        Raises:
            EngineUnavailable: the engine does not answer.
        """
        # Collected first: a start that finishes during the query is missing from its result.
        starting = [
            other.assigned.id
            for other in self.tasks.values()
            if other.is_starting and is_same_slot(task, other.assigned)
        ]
        conflicts = await runtime.mount_conflicts(task.id)
        wanted = {key for key, other in self.tasks.items() if self.is_synced and other.is_wanted}
        if reason := wait_reason(
            conflicts, node_id=task.node_id, wanted_tasks=wanted, live_nodes=self.live_nodes
        ):
            return reason
        earlier = next((task_id for task_id in starting if task_id not in wanted), None)
        return "" if earlier is None else f"waiting for task {earlier} to stop"
