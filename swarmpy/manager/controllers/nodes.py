"""Controllers that evict tasks from nodes: maintenance windows, rebalancing and preemption.

The decisions are in maintenance.py, rebalance.py and preempt.py of core/orchestrator/.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import ClassVar

from swarmpy.core.model.actions import IN_ORDER, Decision, Evict, take
from swarmpy.core.orchestrator.maintenance import reconcile as reconcile_maintenance
from swarmpy.core.orchestrator.preempt import may_displace, reconcile
from swarmpy.core.orchestrator.rebalance import REASON, first, plan
from swarmpy.core.scheduler.place import is_pending
from swarmpy.manager.controllers.base import ControlLoop
from swarmpy.manager.queries.selectors import around, settings
from swarmpy.pb.objects_pb2 import Task
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange


class MaintenanceLoop(ControlLoop):
    """Drains nodes during their maintenance windows. One key per node."""

    tables: ClassVar[tuple[str, ...]] = ("nodes",)

    def keys(self, view: View) -> Iterable[str]:
        return [node.id for node in view.nodes]

    def touched(self, change: RowChange) -> Iterable[str]:
        return [change.id]

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        node = view.nodes.find(key)
        if node is None:
            return IN_ORDER
        volumes, tasks = view.volumes.by("node_id", key), view.tasks.by("node_id", key)
        return reconcile_maintenance(node, now_ms, volumes, tasks)


BALANCE = "balance"
"""The only key: each move changes the best placement of the other tasks."""
MOVES_AT_ONCE = 1
INTERVAL_S = 60.0


class RebalanceLoop(ControlLoop):
    """Evens out the task spread if automatic rebalancing is enabled.

    It runs at an interval rather than on every change, because rebalancing is never urgent.
    """

    tables: ClassVar[tuple[str, ...]] = ("clusters",)

    def keys(self, view: View) -> Iterable[str]:
        return (BALANCE,)

    def touched(self, change: RowChange) -> Iterable[str]:
        return (BALANCE,)

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        assert key == BALANCE
        policy = settings(view).rebalance
        if not policy.automatic:
            return IN_ORDER
        moves = first(
            plan(view.nodes, view.tasks, around(view), now_ms),
            policy.moves_at_once or MOVES_AT_ONCE,
        )
        return take(
            ((Evict(move.task.id, REASON),) for move in moves),
            look_again_ms=now_ms + int((policy.interval_s or INTERVAL_S) * 1000),
        )


ROOM = "room"
"""The only key: a task that is preempted for one pending task may also free room for another."""


class PreemptLoop(ControlLoop):
    """Preempts tasks for pending tasks of higher priority.

    It runs when a task becomes unschedulable or a node changes.
    """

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
