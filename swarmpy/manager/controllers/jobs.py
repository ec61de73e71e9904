"""Runs jobs to their end. The decision is in core/orchestrator/jobs.py."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from swarmpy.core.model.actions import Decision
from swarmpy.core.model.service import JOBS
from swarmpy.core.model.task_change import ends
from swarmpy.core.orchestrator.jobs import reconcile
from swarmpy.manager.controllers.service_base import FillingLoop, tasks_of
from swarmpy.pb.objects_pb2 import Service
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange


class JobLoop(FillingLoop):
    """One key per job; any change of a node may concern a global one."""

    modes = JOBS

    def touched(self, change: RowChange) -> Iterable[str]:
        touched = super().touched(change)
        return self.mine if change.table == "nodes" else touched

    def concerned(self, changes: Sequence[RowChange]) -> bool:
        return super().concerned(changes) or any(ends(old, new) for _, _, old, new in changes)

    def decide_for(self, view: View, service: Service, now_ms: int) -> Decision:
        tasks = tasks_of(view, service)
        may_start = self.may_start(view, service, tasks)
        return reconcile(service, tasks, view.nodes.by_id(), now_ms, may_start=may_start)
