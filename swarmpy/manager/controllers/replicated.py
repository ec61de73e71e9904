"""Keeps replicated services at their size. The decision is in core/orchestrator/replicated.py."""

from __future__ import annotations

from collections.abc import Sequence

from swarmpy.core.model.actions import Decision
from swarmpy.core.model.service import REPLICATED
from swarmpy.core.orchestrator.replicated import reconcile
from swarmpy.manager.controllers.service_base import FillingLoop, nodes_of, tasks_of
from swarmpy.pb.objects_pb2 import Service
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange


class ReplicatedLoop(FillingLoop):
    """One key per replicated service."""

    modes = frozenset({REPLICATED})

    def concerned(self, changes: Sequence[RowChange]) -> bool:
        """New tasks alone matter only where they are too many: most are its own."""
        if not super().concerned(changes):
            return False
        view = self.store.view
        service = view.services.find((changes[0].new or changes[0].old).service_id)
        return (
            service is None
            or any(change.old is not None for change in changes)
            or len(tasks_of(view, service)) > service.spec.replicated.replicas
        )

    def decide_for(self, view: View, service: Service, now_ms: int) -> Decision:
        tasks = tasks_of(view, service)
        may_start = self.may_start(view, service, tasks)
        return reconcile(service, tasks, nodes_of(view, tasks), now_ms, may_start=may_start)
