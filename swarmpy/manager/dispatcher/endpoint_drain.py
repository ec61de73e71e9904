"""Detects when a stopping task no longer receives new requests, so that it can stop immediately.

    commit 7 stops a task ──> nodes that may route to it ──> each reports routes index 7
    its agent <──────────────── LeftTasks <───────────────── all have reported

Nothing is persisted: an agent that gets no notification stops the task after `DRAIN_MAX_S`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from swarmpy.core.container.step import DRAIN_MAX_S, should_stop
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

    def begin(
        self, index: int, tasks: Iterable[Task], routers: Iterable[str], now_s: float
    ) -> None:
        """Start waiting for these nodes to update their routes to a store index."""
        self._drains = [
            pending for pending in self._drains if now_s - pending.since_s < DRAIN_MAX_S
        ]
        self._drains.append(_Drain(index, tuple(tasks), now_s, set(routers)))

    def acknowledge(self, node_id: str, index: int) -> None:
        """Record the store index that a node's routes have reached."""
        for drain in self._drains:
            if drain.index <= index:
                drain.routers.discard(node_id)

    def pop_drained(self) -> Iterator[Task]:
        """Remove and yield the tasks that no node routes to any more."""
        finished = [drain for drain in self._drains if not drain.routers]
        self._drains = [drain for drain in self._drains if drain.routers]
        return (task for drain in finished for task in drain.tasks)


def newly_stopping(changes: Iterable[RowChange]) -> list[Task]:
    """Return the tasks that these task changes newly mark for stopping."""
    return [
        change.new
        for change in changes
        if change.new is not None
        and should_stop(change.new)
        and not (change.old is not None and should_stop(change.old))
    ]
