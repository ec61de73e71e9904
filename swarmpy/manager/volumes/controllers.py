"""Controllers for holds and moves. The decisions are in core/volumes/."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import ClassVar

from swarmpy.core.model.actions import NO_ACTION, Decision
from swarmpy.core.model.node import is_down, is_drained
from swarmpy.core.model.volumes import is_bound
from swarmpy.core.volumes import hold
from swarmpy.manager.controllers.base import Controller
from swarmpy.pb.objects_pb2 import Node
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange

HOLD_KEY = "holds"
"""The only key: a task can mount several held volumes, and must be replaced only once."""


class VolumeHoldController(Controller):
    """Stops the tasks of held volumes, and ends holds that have expired.

    It does not watch tasks, because none is assigned while one of its volumes is held.
    """

    tables: ClassVar[tuple[str, ...]] = ("volumes", "nodes")

    def keys(self, view: View) -> Iterable[str]:
        return (HOLD_KEY,)

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        if change.table == "nodes":
            is_relevant = _is_unavailable(change.new) and not _is_unavailable(change.old)
        else:
            is_relevant = any(row and row.HasField("hold") for row in (change.old, change.new))
        return (HOLD_KEY,) if is_relevant else ()

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        on_node = partial(view.tasks.by, "node_id")
        of_service = partial(view.tasks.by, "service_id")
        requeues = []
        for volume in view.volumes:
            decision = hold.reconcile(volume, on_node, of_service, now_ms)
            if not decision.actions and not is_bound(volume):
                lost = (id_ for id_ in volume.node_ids if _is_unavailable(view.nodes.find(id_)))
                tasks = (task for node_id in lost for task in on_node(node_id))
                released = hold.release_from_node(volume, tasks, of_service)
                decision = released if released.actions else decision
            if decision.actions:
                return Decision(decision.actions, 0, decision.split_points)
            if decision.requeue_at_ms is not None:
                requeues.append(decision.requeue_at_ms)
        return Decision(requeue_at_ms=min(requeues)) if requeues else NO_ACTION


def _is_unavailable(node: Node | None) -> bool:
    return node is None or is_down(node) or is_drained(node)
