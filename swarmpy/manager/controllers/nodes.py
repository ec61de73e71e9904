"""Controllers that evict tasks from nodes: maintenance windows, rebalancing and preemption.

The decisions are in maintenance.py, rebalance.py and preempt.py of core/orchestrator/.
"""

from collections.abc import Iterable, Sequence
from typing import ClassVar

from swarmpy.core.model.actions import NO_ACTION, Decision, Evict, batch_steps
from swarmpy.core.model.node import can_replace_tasks
from swarmpy.core.model.task import awaits_restart
from swarmpy.core.orchestrator.maintenance import reconcile as reconcile_maintenance
from swarmpy.core.orchestrator.preempt import holds_resources, may_preempt, reconcile
from swarmpy.core.orchestrator.rebalance import (
    REBALANCE_REASON,
    first_moves,
    plan_rebalance,
    spread_displaced,
)
from swarmpy.core.scheduler.place import is_pending
from swarmpy.interfaces import Clock
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.queries.selectors import cluster_settings, scheduling_context
from swarmpy.pb.objects_pb2 import Task
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange


class MaintenanceController(Controller):
    """Drains nodes during their maintenance windows. One key per node."""

    tables: ClassVar[tuple[str, ...]] = ("nodes",)

    def keys(self, view: View) -> Iterable[str]:
        return [node.id for node in view.nodes]

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        return [change.id]

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        node = view.nodes.find(key)
        if node is None:
            return NO_ACTION
        volumes, tasks = view.volumes.by("node_id", key), view.tasks.by("node_id", key)
        return reconcile_maintenance(node, now_ms, volumes, tasks, view.services)


REBALANCE_KEY = "balance"
DISPLACED_KEY = "displaced"
"""Each key covers all services: a move changes the best placement of the other tasks."""
MOVES_AT_ONCE = 1
INTERVAL_S = 60.0


class RebalanceController(Controller):
    """Spreads the replicas that a failure has displaced, and all if rebalancing is automatic.

    It runs at an interval rather than on every change, because rebalancing is never urgent.
    """

    tables: ClassVar[tuple[str, ...]] = ("clusters", "nodes", "tasks")

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self._is_spreading = False

    def keys(self, view: View) -> Iterable[str]:
        return (REBALANCE_KEY, DISPLACED_KEY)

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        if change.table == "clusters":
            return (REBALANCE_KEY,)
        if change.old is None:
            return ()
        if change.new is None or can_replace_tasks(change.old) != can_replace_tasks(change.new):
            return (DISPLACED_KEY,)
        return ()

    def affected_keys_for_tasks(
        self, service_id: str, changes: Sequence[RowChange]
    ) -> Iterable[str]:
        """A failed move is cancelled at once, before a retry starts on the crowded node."""
        if self._is_spreading and any(awaits_restart(change.new) for change in changes):
            return (DISPLACED_KEY,)
        return ()

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        if key == DISPLACED_KEY:
            context = scheduling_context(view)
            decision = spread_displaced(view.nodes.by_id(), view.tasks, context, now_ms)
            self._is_spreading = decision != NO_ACTION
            return decision
        policy = cluster_settings(view).rebalance
        if not policy.automatic:
            return NO_ACTION
        moves = first_moves(
            plan_rebalance(view.nodes, view.tasks, scheduling_context(view), now_ms),
            policy.moves_at_once or MOVES_AT_ONCE,
        )
        return batch_steps(
            ((Evict(move.task.id, REBALANCE_REASON),) for move in moves),
            requeue_at_ms=now_ms + int((policy.interval_s or INTERVAL_S) * 1000),
        )


PREEMPTION_KEY = "room"
"""The only key: a task that is preempted for one pending task may also free room for another."""
PREEMPTION_DELAY_PER_TASK_S = 0.0002
"""A pass reads every task. The next one waits several times as long as that takes, so that a large
swarm's leader stays responsive while tasks keep changing.
"""


class PreemptionController(Controller):
    """Preempts tasks for pending tasks of higher priority.

    It runs when a task becomes unschedulable, and while one is, when a node changes or a task
    takes or frees resources.
    """

    tables: ClassVar[tuple[str, ...]] = ("tasks", "nodes")

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self._unschedulable: set[str] = set()
        """Task ids. Without any, a node change needs no look at the other tasks."""

    def keys(self, view: View) -> Iterable[str]:
        self._unschedulable = {task.id for task in view.tasks if _is_unschedulable(task)}
        return (PREEMPTION_KEY,)

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        return (PREEMPTION_KEY,)

    def affected_keys_for_tasks(
        self, service_id: str, changes: Sequence[RowChange]
    ) -> Iterable[str]:
        is_relevant = False
        for _, task_id, old, new in changes:
            if _is_unschedulable(new):
                self._unschedulable.add(task_id)
                is_relevant |= not _is_unschedulable(old)
            else:
                self._unschedulable.discard(task_id)
        if self._unschedulable and not is_relevant:
            is_relevant = any(
                _holds_resources(old) != _holds_resources(new) for _, _, old, new in changes
            )
        return (PREEMPTION_KEY,) if is_relevant else ()

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        assert key == PREEMPTION_KEY
        if not self._may_preempt(view):
            return NO_ACTION
        return reconcile(view.nodes, view.services.by_id(), view.tasks, now_ms)

    async def _reconcile_due(self) -> None:
        await super()._reconcile_due()
        if self._may_preempt(view := self.store.view):
            await self._clock.sleep(len(view.tasks) * PREEMPTION_DELAY_PER_TASK_S)

    def _may_preempt(self, view: View) -> bool:
        if not self._unschedulable:
            return False
        return bool(view.services.among("prioritized", ["yes"])) and may_preempt(view.services)


def _is_unschedulable(task: Task | None) -> bool:
    return task is not None and bool(task.pending_reason) and is_pending(task)


def _holds_resources(task: Task | None) -> bool:
    return task is not None and holds_resources(task)
