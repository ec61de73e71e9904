"""Makes room for waiting tasks of a higher priority. The decision is in core/orchestrator/preempt.py."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import ClassVar

from swarmpy.core.model.actions import IN_ORDER, Decision
from swarmpy.core.orchestrator.preempt import may_displace, reconcile
from swarmpy.core.scheduler.place import is_pending
from swarmpy.manager.controllers.base import ControlLoop
from swarmpy.pb.objects_pb2 import Task
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange

ROOM = "room"
"""The one key: who leaves for one task need not leave for another."""


class PreemptLoop(ControlLoop):
    """Woken by tasks that the scheduler found no node for, and by nodes."""

    tables: ClassVar[tuple[str, ...]] = ("tasks", "nodes")

    def keys(self, view: View) -> Iterable[str]:
        return (ROOM,)

    def touched(self, change: RowChange) -> Iterable[str]:
        return (ROOM,)

    def touched_by_tasks(self, service_id: str, changes: Sequence[RowChange]) -> Iterable[str]:
        matters = any(_has_no_node(new) and not _has_no_node(old) for _, _, old, new in changes)
        return (ROOM,) if matters else ()

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        assert key == ROOM
        if not may_displace(view.services):
            return IN_ORDER
        return reconcile(view.nodes, view.services.by_id(), view.tasks, now_ms)


def _has_no_node(task: Task | None) -> bool:
    return task is not None and bool(task.pending_reason) and is_pending(task)
