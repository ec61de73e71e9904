"""Detects when a stopping task no longer receives new requests, so that it can stop immediately.

    commit 7 stops a task ──> nodes that may route to it ──> each reports routes index 7
    its agent <──────────────── LeftTasks <───────────────── all have reported

Nothing is persisted: an agent that gets no notification stops the task after `DRAIN_MAX_S`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from swarmpy.core.container.step import DRAIN_MAX_S, wanted_stopped
from swarmpy.pb.objects_pb2 import Task
from swarmpy.store.watch import RowChange


@dataclass(frozen=True, slots=True)
class _Leave:
    """The tasks that one batch of commits stops."""

    index: int
    tasks: tuple[Task, ...]
    since_s: float
    routers: set[str]
    """Nodes that may still route to the tasks."""


class Leaving:
    """Tracks which nodes have yet to remove stopping tasks from their routes."""

    def __init__(self) -> None:
        self._leaves: list[_Leave] = []

    def begin(
        self, index: int, tasks: Iterable[Task], routers: Iterable[str], now_s: float
    ) -> None:
        """Start waiting for these nodes to update their routes to a store index."""
        self._leaves = [one for one in self._leaves if now_s - one.since_s < DRAIN_MAX_S]
        self._leaves.append(_Leave(index, tuple(tasks), now_s, set(routers)))

    def follows(self, node_id: str, index: int) -> None:
        """Record the store index that a node's routes have reached."""
        for leave in self._leaves:
            if leave.index <= index:
                leave.routers.discard(node_id)

    def taken(self) -> Iterator[Task]:
        """Remove and yield the tasks that no node routes to any more."""
        left = [leave for leave in self._leaves if not leave.routers]
        self._leaves = [leave for leave in self._leaves if leave.routers]
        return (task for leave in left for task in leave.tasks)


def stopped(changes: Iterable[RowChange]) -> list[Task]:
    """Return the tasks that these task changes newly mark for stopping."""
    return [
        change.new
        for change in changes
        if change.new is not None
        and wanted_stopped(change.new)
        and not (change.old is not None and wanted_stopped(change.old))
    ]
