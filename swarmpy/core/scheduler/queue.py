"""The scheduling queue: decides which pending tasks the next decision has to evaluate.

A task that does not fit is parked until something happens that could make it fit. The cost of a
decision therefore does not depend on the number of unschedulable tasks.

Source: Kubernetes, the scheduler's active queue and unschedulable pods.
"""

from collections.abc import Iterable
from enum import Enum, auto
from itertools import count

from swarmpy.pb.objects_pb2 import Task


class Obstacle(Enum):
    """What has to change before an unschedulable task can fit."""

    NODES = auto()
    """No node passes the node filters."""
    CAPACITY = auto()
    """Some nodes are feasible, but other tasks must leave them first."""
    PLACEMENTS = auto()
    """Any placement may satisfy its affinity or skew, so every decision evaluates it."""


class SchedulingQueue:
    """The pending tasks. Each is active, parked, or being evaluated by a decision."""

    def __init__(self, tasks: Iterable[Task]) -> None:
        self.tasks: dict[str, Task] = {}
        self._arrival: dict[str, int] = {}
        self._sequence = count()
        self._active: set[str] = set()
        self._evaluating: set[str] = set()
        self._parked: dict[Obstacle, set[str]] = {obstacle: set() for obstacle in Obstacle}
        for task in tasks:
            self.put(task)

    def put(self, task: Task) -> None:
        """Add or replace a task, and make it active."""
        if task.id not in self.tasks:
            self._arrival[task.id] = next(self._sequence)
        self.tasks[task.id] = task
        self._active.add(task.id)

    def remove(self, task_id: str) -> bool:
        """Remove a task. Return whether it was in the queue."""
        if self.tasks.pop(task_id, None) is None:
            return False
        del self._arrival[task_id]
        for ids in (self._active, self._evaluating, *self._parked.values()):
            ids.discard(task_id)
        return True

    def activate(self, task_id: str) -> None:
        """Have the next decision evaluate a task, if it is still pending."""
        if task_id in self.tasks:
            self._active.add(task_id)

    def retry(self, *obstacles: Obstacle) -> None:
        """Activate the tasks that are parked for these obstacles."""
        for obstacle in obstacles:
            self._active |= self._parked[obstacle]
            self._parked[obstacle].clear()

    def begin_decision(self) -> list[Task]:
        """Return the tasks to evaluate, oldest first, including those of an abandoned decision."""
        self.retry(Obstacle.PLACEMENTS)
        self._evaluating |= self._active
        self._active = set()
        return [self.tasks[key] for key in sorted(self._evaluating, key=self._arrival.__getitem__)]

    def park(self, tasks: Iterable[Task], obstacle: Obstacle) -> None:
        """Record that the current decision has found these tasks unschedulable."""
        self._parked[obstacle].update(task.id for task in tasks)

    def end_decision(self) -> None:
        """Record that the current decision has assigned or parked each of its tasks."""
        self._evaluating = set()
