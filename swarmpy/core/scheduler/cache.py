"""The scheduler cache: node usage and pending tasks, updated incrementally between decisions.

    commits ──> apply ──┬─> node infos ──┐
                        └─> queue ───────┴─> decide ──> up to 1,000 placements
                               ▲                              │ assumed
                               └──── next commits ◄───────────┘ confirmed or rolled back

Without the cache, each decision would read every task in the swarm. It holds only derived state: a
cache rebuilt from the same objects makes the same assignments.

A placement is assumed as soon as it is decided, before it is committed, and is rolled back if the
next commits do not confirm it. A decision that does not fit in one transaction continues in the
next, unless something other than its own placements has changed.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass

from swarmpy.core.model.actions import MAX_ACTIONS_PER_DECISION, AssignTask, Decision
from swarmpy.core.model.task import (
    awaits_restart,
    has_failed,
    has_node,
    is_terminated,
    occupies_slot,
    since_ms,
)
from swarmpy.core.scheduler.context import SchedulingContext
from swarmpy.core.scheduler.node_info import (
    FAILURE_WINDOW_MS,
    NodeInfo,
    Version,
    build_node_infos,
    failed_recently,
)
from swarmpy.core.scheduler.place import FeasibilityCache, Placement, is_pending, place
from swarmpy.core.scheduler.queue import Obstacle, SchedulingQueue
from swarmpy.pb.objects_pb2 import Node, Task
from swarmpy.pb.types_pb2 import TASK_STATE_NEW

SPLIT_ANYWHERE = range(1, 2 * MAX_ACTIONS_PER_DECISION)
"""A scheduling decision may be split after any action, even with events prepended."""
MAX_ABSENT_NODES = 1000
"""With more ids of removed nodes, the cache is rebuilt, which keeps only those that tasks name."""
RESTART_WAIT_MS = 2000
"""How long a restart that is not pending yet keeps unschedulable tasks from taking its place."""
type Occupancy = tuple[str, bool]
"""What a task occupies: its node id, and whether it still occupies its slot."""


@dataclass(frozen=True, slots=True)
class Failure:
    """A recent task failure that counts against a node."""

    node_id: str
    version: Version
    until_ms: int


class SchedulerCache:
    """The `NodeInfo` of every node, and the pending tasks."""

    def __init__(self, nodes: Iterable[Node], tasks: Iterable[Task], now_ms: int) -> None:
        all_tasks = list(tasks)
        self.node_infos = build_node_infos(nodes, all_tasks, now_ms)
        self._queue = SchedulingQueue(filter(is_pending, all_tasks))
        self._absent_nodes = {task.node_id or task.nominated_node_id for task in all_tasks}
        """Ids of nodes that tasks may refer to without being counted on them."""
        self._absent_nodes -= self.node_infos.keys()
        self._failures = {
            task.id: _failure(task) for task in all_tasks if failed_recently(task, now_ms)
        }
        self._restarts = {task.id: task.updated_at_ms for task in all_tasks if _is_restarting(task)}
        self._assumed: dict[str, tuple[Task, str]] = {}
        """Task id -> (task, node id) for placements that are decided but not yet committed."""
        self._assumed_reasons: dict[str, str] = {}
        """Task id -> a pending reason that is decided but not yet committed."""
        self._retry_at_ms: int | None = None
        self._unfinished: Iterator[Placement] | None = None
        self._feasibility: FeasibilityCache | None = None
        """Reset to None when a node or a nomination changes."""

    @property
    def has_pending_tasks(self) -> bool:
        return bool(self._queue.tasks)

    # --- applying changes

    def apply_task_change(self, old: Task | None, new: Task | None) -> None:
        """Apply one task change. Changes must arrive in order."""
        before, after = self._previous_occupancy(old), _occupancy(new)
        if before != after:
            self._unfinished = None
            self._count(old, before, -1)
            self._count(new, after, 1)
        self._update_pending(old, new)
        self._update_failures(old, new)
        if new is not None and _is_restarting(new):
            self._restarts[new.id] = new.updated_at_ms
        elif old is not None:
            self._restarts.pop(old.id, None)

    def apply_node_change(self, old: Node, new: Node | None) -> None:
        """Apply a change to a known node."""
        self._invalidate_nodes()
        if new is None:
            del self.node_infos[old.id]
            self._absent_nodes.add(old.id)
        else:
            self.node_infos[new.id].set_node(new)

    def add_node(self, node: Node) -> bool:
        """Add a new node. Return False if that needs a new cache, as when tasks refer to it."""
        self._invalidate_nodes()
        self.node_infos[node.id] = NodeInfo(node)
        return node.id not in self._absent_nodes and len(self._absent_nodes) <= MAX_ABSENT_NODES

    def invalidate_context(self) -> None:
        """Discard the unfinished decision, because the scheduling context has changed."""
        self._unfinished = None
        self._queue.retry(Obstacle.CAPACITY)

    def _invalidate_nodes(self) -> None:
        self._unfinished = self._feasibility = None
        self._queue.retry(Obstacle.NODES, Obstacle.CAPACITY)

    # --- deciding

    def decide(self, get_context: Callable[[], SchedulingContext], now_ms: int) -> Decision:
        """Return the next placements, as many as fit in one transaction.

        The context callback is called when a decision starts, and not when it continues.
        """
        self._roll_back_assumed()
        self._expire_failures(now_ms)
        is_new = self._unfinished is None
        if self._unfinished is None:
            self._feasibility = self._feasibility or FeasibilityCache(self.node_infos.values())
            self._unfinished = place(
                self._due_tasks(now_ms),
                self.node_infos,
                get_context(),
                self._feasibility,
                self._queue.park,
            )
        actions = []
        for action in self._unfinished:
            if isinstance(action, AssignTask):
                self._assumed[action.task_id] = (self._queue.tasks[action.task_id], action.node_id)
            else:
                self._assumed_reasons[action.task_id] = action.reason
            actions.append(action)
            if len(actions) >= MAX_ACTIONS_PER_DECISION:
                return Decision(tuple(actions), requeue_at_ms=0, split_points=SPLIT_ANYWHERE)
        self._unfinished = None
        self._queue.end_decision()
        # A continued decision does not include tasks that arrived in the meantime.
        return Decision(
            tuple(actions),
            requeue_at_ms=self._retry_at_ms if is_new else 0,
            split_points=SPLIT_ANYWHERE,
        )

    def _due_tasks(self, now_ms: int) -> list[Task]:
        """Begin a decision. What a crash has freed is kept for the restart."""
        tasks, self._retry_at_ms = self._queue.begin_decision(), None
        if not any(abs(now_ms - at_ms) < RESTART_WAIT_MS for at_ms in self._restarts.values()):
            return tasks
        deferred = {one.id: one for one in tasks if one.pending_reason and not one.last_node_id}
        self._queue.park(deferred.values(), Obstacle.PLACEMENTS)
        self._retry_at_ms = now_ms + RESTART_WAIT_MS if deferred else None
        return [task for task in tasks if task.id not in deferred]

    def _roll_back_assumed(self) -> None:
        """Roll back the actions that are still unconfirmed: their transaction was dropped."""
        for task, node_id in self._assumed.values():
            self._unfinished = None
            self._count(task, (node_id, True), -1)
        for task_id in (*self._assumed, *self._assumed_reasons):
            self._queue.activate(task_id)
        self._assumed.clear()
        self._assumed_reasons.clear()

    # --- counting

    def _previous_occupancy(self, old: Task | None) -> Occupancy | None:
        promised = None if old is None else self._assumed.pop(old.id, None)
        return _occupancy(old) if promised is None else (promised[1], True)

    def _count(self, task: Task | None, occupancy: Occupancy | None, delta: int) -> None:
        if task is None or occupancy is None:
            return
        if (info := self.node_infos.get(occupancy[0])) is None:
            self._absent_nodes.add(occupancy[0])
        elif delta > 0:
            info.add(task)
        else:
            info.remove(task)
            self._queue.retry(Obstacle.CAPACITY)

    def _update_pending(self, old: Task | None, new: Task | None) -> None:
        if old is not None and old.nominated_node_id:
            self._clear_nomination(old)
        if new is not None and is_pending(new):
            if self._assumed_reasons.pop(new.id, None) == new.pending_reason:
                self._queue.tasks[new.id] = new  # the decision's own write: it stays parked
            else:
                self._queue.put(new)
            if new.nominated_node_id in self.node_infos:
                self.node_infos[new.nominated_node_id].nominate(new)
                self._invalidate_nodes()
            elif new.nominated_node_id:
                self._absent_nodes.add(new.nominated_node_id)
        elif old is not None and self._queue.remove(old.id):
            is_placed = new is not None and has_node(new)
            self._unfinished = self._unfinished if is_placed else None

    def _clear_nomination(self, task: Task) -> None:
        info = self.node_infos.get(task.nominated_node_id)
        if info is not None and info.nominated.pop(task.id, None) is not None:
            self._invalidate_nodes()

    def _update_failures(self, old: Task | None, new: Task | None) -> None:
        if new is not None and has_failed(new) and not (old is not None and has_failed(old)):
            self._failures[new.id] = _failure(new)
            self._count_failure(new.id, 1)
        elif new is None and old is not None and old.id in self._failures:
            self._remove_failure(old.id)

    def _expire_failures(self, now_ms: int) -> None:
        for task_id in [
            key for key, failure in self._failures.items() if failure.until_ms <= now_ms
        ]:
            self._remove_failure(task_id)

    def _remove_failure(self, task_id: str) -> None:
        self._count_failure(task_id, -1)
        del self._failures[task_id]

    def _count_failure(self, task_id: str, delta: int) -> None:
        failure = self._failures[task_id]
        info = self.node_infos.get(failure.node_id)
        if info is not None:
            info.count_failure(failure.version, delta)
        else:
            self._absent_nodes.add(failure.node_id)


def _is_restarting(task: Task) -> bool:
    """Return whether a task's replacement has yet to be created, or is one without allocations."""
    if task.status.state == TASK_STATE_NEW:
        return bool(task.last_node_id) and not task.pending_reason and occupies_slot(task)
    return awaits_restart(task) and bool(task.status.started_at_ms)


def _occupancy(task: Task | None) -> Occupancy | None:
    if task is None or not task.node_id or is_terminated(task) or not has_node(task):
        return None
    return task.node_id, occupies_slot(task)


def _failure(task: Task) -> Failure:
    version = (task.service_id, task.spec_version)
    return Failure(task.node_id, version, since_ms(task) + FAILURE_WINDOW_MS)
