"""Records the outcome of each stack's newest revision, as core/stack/outcome.py decides."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import ClassVar

from swarmpy.core.model.actions import Decision, SetRevisionOutcome
from swarmpy.core.model.service import desired_replicas
from swarmpy.core.stack.outcome import evaluate_outcome, is_open
from swarmpy.ids import IdSource
from swarmpy.interfaces import Clock
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.queries.stack_revisions import revisions_of, state_of
from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_IN_PROGRESS, REVISION_OUTCOME_SUPERSEDED
from swarmpy.store.store import Store
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange

TASKS_PER_MS = 5
"""Rate limit: a stack with 5,000 tasks is evaluated at most once per second."""


class StackOutcomeController(Controller):
    """One key per stack."""

    tables: ClassVar[tuple[str, ...]] = ("stack_revisions", "services", "tasks", "nodes")

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self._open: dict[str, range] = {}
        """Stacks whose outcome can still change -> the period (ms) in which they are not
        evaluated.
        """

    def keys(self, view: View) -> Iterable[str]:
        self._open.clear()
        return [stack.id for stack in view.stacks]

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        if change.table == "nodes":
            return list(self._open)
        stack_id = (change.new or change.old).stack_id
        return [stack_id] if change.table == "stack_revisions" or stack_id in self._open else []

    def affected_keys_for_tasks(
        self, service_id: str, changes: Sequence[RowChange]
    ) -> Iterable[str]:
        service = self.store.view.services.find(service_id)
        return [service.stack_id] if service is not None and service.stack_id in self._open else []

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        pause = self._open.get(key, range(0))
        if now_ms in pause:
            return Decision(requeue_at_ms=pause.stop)
        self._open.pop(key, None)
        revisions = revisions_of(view, key)
        # A leader of an older release adds revisions without closing the previous one.
        actions = [
            SetRevisionOutcome(row.id, REVISION_OUTCOME_SUPERSEDED, "")
            for row in revisions[:-1]
            if row.outcome == REVISION_OUTCOME_IN_PROGRESS
        ]
        if not revisions or not is_open(revisions[-1], now_ms):
            return Decision(tuple(actions))
        newest, state = revisions[-1], state_of(view, key)
        size = sum(  # a slot without a task is evaluated too
            max(len(state.tasks.get(service.id, ())), desired_replicas(service) or 0)
            for service in state.services.values()
        )
        self._open[key] = range(now_ms, now_ms + size // TASKS_PER_MS)
        verdict = evaluate_outcome(newest, state, now_ms)
        if verdict.outcome != newest.outcome:
            actions.append(SetRevisionOutcome(newest.id, verdict.outcome, verdict.message))
        return Decision(tuple(actions), verdict.requeue_at_ms)
