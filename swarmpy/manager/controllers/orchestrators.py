"""Moves services to a new spec, and back. The decision is in core/update/rollout.py."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from swarmpy.core.model.actions import IN_ORDER, Decision
from swarmpy.core.model.service import LASTING
from swarmpy.core.model.task_change import is_given_up
from swarmpy.core.update.rollout import is_at_rest, roll_out
from swarmpy.ids import IdSource
from swarmpy.interfaces import Clock
from swarmpy.manager.controllers.service_base import ServiceLoop, nodes_of, tasks_of
from swarmpy.pb.objects_pb2 import Service
from swarmpy.store.store import Store
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange


class RolloutLoop(ServiceLoop):
    """One key per service that is to last."""

    modes = LASTING

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self._at_rest: set[str] = set()
        """Services that are as they are asked to be, with one task in each slot."""

    def keys(self, view: View) -> Iterable[str]:
        self._at_rest.clear()
        return super().keys(view)

    def concerned(self, changes: Sequence[RowChange]) -> bool:
        """While a service is at rest, only tasks of another version and handovers matter."""
        first = changes[0].new
        service = None if first is None else self.store.view.services.find(first.service_id)
        if service is None or service.id not in self._at_rest:
            return True
        return any(
            is_given_up(new) or new.spec_version != service.spec_version or new.stop_first
            for _, _, _, new in changes
        )

    def decide_for(self, view: View, service: Service, now_ms: int) -> Decision:
        tasks = tasks_of(view, service)
        decision = roll_out(service, tasks, nodes_of(view, tasks), now_ms)
        if decision == IN_ORDER and is_at_rest(service, tasks):
            self._at_rest.add(service.id)
        else:
            self._at_rest.discard(service.id)
        return decision
