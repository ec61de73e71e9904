"""Makes the tasks of bare services. The decision is in core/orchestrator/standalone.py."""

from __future__ import annotations

from swarmpy.core.model.actions import Decision
from swarmpy.core.model.service import BARE
from swarmpy.core.orchestrator.standalone import reconcile
from swarmpy.manager.controllers.service_base import FillingLoop, nodes_of, tasks_of
from swarmpy.pb.objects_pb2 import Service
from swarmpy.store.view import View


class BareLoop(FillingLoop):
    """One key per bare service."""

    modes = frozenset({BARE})

    def decide_for(self, view: View, service: Service, now_ms: int) -> Decision:
        tasks = tasks_of(view, service)
        may_start = self.may_start(view, service, tasks)
        return reconcile(service, tasks, nodes_of(view, tasks), now_ms, may_start=may_start)
