"""Replaces tasks that ended by themselves. The decision is in core/orchestrator/restart.py."""

from __future__ import annotations

from collections.abc import Sequence
from typing import ClassVar

from swarmpy.core.model.actions import Decision
from swarmpy.core.model.service import JOBS, LASTING
from swarmpy.core.model.task_change import awaits_restart
from swarmpy.core.orchestrator.restart import restart
from swarmpy.manager.controllers.service_base import ServiceLoop, tasks_of
from swarmpy.pb.objects_pb2 import Service
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange


class RestartLoop(ServiceLoop):
    """One key per service."""

    tables: ClassVar[tuple[str, ...]] = ("services", "tasks")
    modes = LASTING | JOBS

    def concerned(self, changes: Sequence[RowChange]) -> bool:
        return any(awaits_restart(change.new) for change in changes)

    def decide_for(self, view: View, service: Service, now_ms: int) -> Decision:
        return restart(service, tasks_of(view, service), now_ms)
