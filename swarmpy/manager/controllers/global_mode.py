"""Keeps one task of each global service on every node. Decided in core/orchestrator/global_mode.py."""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.core.model.actions import Decision
from swarmpy.core.model.service import GLOBAL
from swarmpy.core.orchestrator.global_mode import reconcile
from swarmpy.manager.controllers.service_base import FillingLoop, tasks_of
from swarmpy.pb.objects_pb2 import Service
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange


class GlobalLoop(FillingLoop):
    """One key per global service; any change of a node concerns them all."""

    modes = frozenset({GLOBAL})

    def touched(self, change: RowChange) -> Iterable[str]:
        touched = super().touched(change)
        return self.mine if change.table == "nodes" else touched

    def decide_for(self, view: View, service: Service, now_ms: int) -> Decision:
        tasks = tasks_of(view, service)
        may_start = self.may_start(view, service, tasks)
        return reconcile(service, tasks, view.nodes.by_id(), now_ms, may_start=may_start)
