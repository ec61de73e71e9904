"""Detects when a stopping task has no requests from any node's router, so that it can stop.

    commit 7 stops a task ──> nodes that may route to it ──> each reports routes index 7, and its
                                                             traffic to the tasks that it removed
    its agent <── LeftTasks.traffic <── whenever that traffic changes
    its agent <── LeftTasks.ids <────── all have reported, and none has requests in flight

Nothing is persisted. An agent that gets no notification stops the task after `UNROUTE_MAX_S`, or
after the drain timeout if it knows of requests. Nodes repeat their report to a new leader.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from swarmpy.core.container.step import UNROUTE_MAX_S, should_stop
from swarmpy.core.routes.reports.traffic import merge_traffic
from swarmpy.pb.http_pb2 import TaskTraffic
from swarmpy.pb.objects_pb2 import Task
from swarmpy.store.watch import RowChange


@dataclass(frozen=True, slots=True)
class _Drain:
    """The tasks that one batch of commits stops."""

    index: int
    tasks: tuple[Task, ...]
    since_s: float
    routers: set[str]
    """Nodes that may still route to the tasks."""


class EndpointDrainTracker:
    """Tracks which nodes have yet to remove stopping tasks from their routes."""

    def __init__(self) -> None:
        self._drains: list[_Drain] = []
        self._reports: dict[str, Sequence[TaskTraffic]] = {}
        """By node id, for the nodes that have traffic to removed tasks."""
        self._traffic: dict[str, TaskTraffic] = {}
        """The sum of those reports, by task id."""

    def begin(
        self, index: int, tasks: Iterable[Task], routers: Iterable[str], now_s: float
    ) -> None:
        """Start waiting for these nodes to update their routes to a store index."""
        self._drains = [
            pending for pending in self._drains if now_s - pending.since_s < UNROUTE_MAX_S
        ]
        self._drains.append(_Drain(index, tuple(tasks), now_s, set(routers)))

    def acknowledge(self, node_id: str, index: int) -> None:
        """Record the store index that a node's routes have reached."""
        for drain in self._drains:
            if drain.index <= index:
                drain.routers.discard(node_id)

    def set_traffic(self, node_id: str, traffic: Sequence[TaskTraffic]) -> list[TaskTraffic]:
        """Replace a node's report, and return the new total of each task that this changes."""
        if not self._reports.pop(node_id, None) and not traffic:
            return []
        if traffic:
            self._reports[node_id] = traffic
        merged = merge_traffic(one for key in sorted(self._reports) for one in self._reports[key])
        before, self._traffic = self._traffic, {one.task_id: one for one in merged}
        ended = (TaskTraffic(task_id=key) for key in before if key not in self._traffic)
        return [*ended, *(one for one in merged if before.get(one.task_id) != one)]

    def traffic(self) -> Iterable[TaskTraffic]:
        """Return the total of each task that has traffic."""
        return self._traffic.values()

    def pop_drained(self) -> list[Task]:
        """Remove and return the tasks that no node routes to or has requests in flight to."""
        busy = {key for key, traffic in self._traffic.items() if traffic.has_requests}
        finished = [drain for drain in self._drains if not drain.routers]
        self._drains = [drain for drain in self._drains if drain.routers]
        for drain in finished:
            if remaining := tuple(task for task in drain.tasks if task.id in busy):
                self._drains.append(replace(drain, tasks=remaining))
        return [task for drain in finished for task in drain.tasks if task.id not in busy]


def newly_stopping(changes: Iterable[RowChange]) -> list[Task]:
    """Return the tasks that these task changes remove from the routes in order to stop them."""
    return [new for _, _, old, new in changes if new and _is_leaving(new) and not _is_leaving(old)]


def _is_leaving(task: Task | None) -> bool:
    return task is not None and should_stop(task) and not task.status.serves_while_draining
