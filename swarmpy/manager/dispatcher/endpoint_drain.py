"""Says when a task that is to stop gets no new requests any more, so that it can end at once.

    commit 7 stops a task ──> nodes that may route to it ──> each: "my routes follow 7"
    its agent <───────────────── "it has left" <──────────── all of them

Nothing here is kept: an agent that hears nothing goes on after `core.step.DRAIN_MAX_S`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from swarmpy.core.container.step import DRAIN_MAX_S, wanted_stopped
from swarmpy.pb.objects_pb2 import Task
from swarmpy.store.watch import RowChange


@dataclass(frozen=True, slots=True)
class _Leave:
    """Tasks that one round of commits stops."""

    index: int
    tasks: tuple[Task, ...]
    since_s: float
    routers: set[str]
    """Nodes whose routes may lead to them yet."""


class Leaving:
    """What nodes have yet to leave out of their routes."""

    def __init__(self) -> None:
        self._leaves: list[_Leave] = []

    def begin(
        self, index: int, tasks: Iterable[Task], routers: Iterable[str], now_s: float
    ) -> None:
        """Wait until these nodes' routes follow the store's index."""
        self._leaves = [one for one in self._leaves if now_s - one.since_s < DRAIN_MAX_S]
        self._leaves.append(_Leave(index, tuple(tasks), now_s, set(routers)))

    def follows(self, node_id: str, index: int) -> None:
        """Note how new a node's routes are."""
        for leave in self._leaves:
            if leave.index <= index:
                leave.routers.discard(node_id)

    def taken(self) -> Iterator[Task]:
        """Yield each task once that all nodes have left out by now."""
        left = [leave for leave in self._leaves if not leave.routers]
        self._leaves = [leave for leave in self._leaves if leave.routers]
        return (task for leave in left for task in leave.tasks)


def stopped(changes: Iterable[RowChange]) -> list[Task]:
    """Return the tasks that these changes, all of tasks, ask to stop."""
    return [
        change.new
        for change in changes
        if change.new is not None
        and wanted_stopped(change.new)
        and not (change.old is not None and wanted_stopped(change.old))
    ]
