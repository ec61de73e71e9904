"""Records the outcome of each stack's newest revision, and rolls it back if it has failed."""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from copy import deepcopy
from functools import partial
from typing import ClassVar

from swarmpy.core.model.actions import NO_ACTION, Action, Decision, SetRevisionOutcome
from swarmpy.core.release.outcome import (
    StackState,
    evaluate_outcome,
    failure_after_command,
    is_open,
    revocation,
    set_outcome,
)
from swarmpy.core.release.rollback.services import RECENT_MS, Rollback
from swarmpy.core.release.rollback.summary import summary
from swarmpy.core.release.rollback.target import RollbackTarget
from swarmpy.core.release.verdict import Assessment
from swarmpy.interfaces import Clock
from swarmpy.manager.controllers.verdicts import OpenKeyController
from swarmpy.manager.deploy.history.stack_revisions import state_of, verdicts_of
from swarmpy.manager.deploy.history.stored import releases_of
from swarmpy.manager.deploy.rollback.removed_services import is_successor
from swarmpy.manager.deploy.rollback.restoration import Attempt, Part, Restoration, Restorer
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.pb.objects_pb2 import (
    REVISION_OUTCOME_FAILED,
    REVISION_OUTCOME_IN_PROGRESS,
    REVISION_OUTCOME_SUCCEEDED,
    REVISION_OUTCOME_SUPERSEDED,
    StackRevision,
)
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange


class StackOutcomeController(OpenKeyController):
    """One key per stack."""

    tables: ClassVar[tuple[str, ...]] = (
        "stack_revisions", "revisions", "services", "tasks", "nodes", "volumes",
    )  # fmt: skip
    restore: Callable[[Restoration], Awaitable[Attempt | None]] | None = None
    """Writes through the planner. None as its result asks for another attempt."""

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self._wanted: dict[str, Restoration] = {}
        """What has to be written before the rollback of a stack can continue."""
        self._attempts: dict[str, dict[Part, Attempt]] = {}
        """The latest writes of each running rollback. A new leader repeats them."""

    def keys(self, view: View) -> Iterable[str]:
        self._open.clear()
        return [stack.id for stack in view.stacks]

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        row = change.new or change.old
        if change.table == "nodes":
            return list(self._open)
        if change.table == "revisions":
            service = self.store.view.services.find(row.service_id)
            if service is None or not service.stack_id:
                return []
            is_relevant = service.stack_id in self._open or row.verdict.message
            return [service.stack_id] if is_relevant else []
        is_relevant = change.table == "stack_revisions" or row.stack_id in self._open
        return [row.stack_id] if is_relevant else []

    def affected_keys_for_tasks(
        self, service_id: str, changes: Sequence[RowChange]
    ) -> Iterable[str]:
        service = self.store.view.services.find(service_id)
        return [service.stack_id] if service is not None and service.stack_id in self._open else []

    async def gather(self) -> Iterable[str]:
        wanted, self._wanted = self._wanted, {}
        for key, restoration in wanted.items():
            assert self.restore is not None, "the leader sets it"
            if (attempt := await self.restore(restoration)) is not None:
                self._attempts.setdefault(key, {})[restoration.part] = attempt
        return wanted

    def _evaluate(self, view: View, key: str, now_ms: int) -> Decision:
        stored = releases_of(view, key)
        if not (stored and is_open(stored[-1])):
            self._attempts.pop(key, None)
        if not stored:
            return NO_ACTION
        revisions = list(_with_revocations(view, stored, now_ms))
        actions: list[Action] = []
        requeue_at_ms = None
        if is_open(revisions[-1]):
            state = state_of(view, key)
            self._keep_open(view, key, state.services.values(), now_ms)
            found = evaluate_outcome(revisions[-1], state, now_ms)
            requeue_at_ms = found.requeue_at_ms
            newest = revisions[-1] = _with_outcome(revisions[-1], found, now_ms)
            if newest.outcome == REVISION_OUTCOME_FAILED and newest.HasField("rollback"):
                actions = self._roll_back(view, revisions, state, now_ms)
            elif restoration := self._recover(view, revisions, state):
                self._wanted[key] = restoration
                return NO_ACTION
        actions += (
            _store(new)
            for old, new in zip(stored, revisions, strict=True)
            if new is not old and new != old
        )
        return Decision(tuple(actions), requeue_at_ms)

    def _restorer(self, view: View, target: RollbackTarget) -> Restorer:
        return Restorer(view, target, self._attempts.get(target.newest.stack_id, {}))

    def _recover(
        self, view: View, revisions: list[StackRevision], state: StackState
    ) -> Restoration | None:
        """A revision that succeeds after all gets its objects back before old services go."""
        newest = revisions[-1]
        restored = set(newest.rollback.restored)
        if newest.outcome != REVISION_OUTCOME_SUCCEEDED or not restored:
            return None
        newest.rollback.ClearField("restored")
        restorer = self._restorer(view, RollbackTarget(revisions, state.verdicts))
        return restorer.routes() or restorer.files() or restorer.deployed_cron_jobs(restored)

    def _roll_back(
        self, view: View, revisions: list[StackRevision], state: StackState, now_ms: int
    ) -> list[Action]:
        """Return the next actions, and update the report in the newest revision."""
        target = RollbackTarget(revisions, state.verdicts)
        rollback = Rollback(
            target, state, volume_finder(view), now_ms, is_successor=partial(is_successor, view)
        )
        report, key = target.newest.rollback, target.newest.stack_id
        if not rollback.begin():
            return rollback.revocations()
        restorer = self._restorer(view, target)
        if restoration := restorer.removed_services():
            self._wanted[key] = restoration
            return []
        actions = rollback.steps()
        is_done = not (actions or rollback.is_busy())
        restoration = restorer.routes()
        if is_done and restoration is None:
            restoration = restorer.cron_jobs(must_match_services=not rollback.is_whole())
        restoration = restoration or restorer.files()
        if restoration is not None:
            self._wanted[key] = restoration
        elif is_done:
            report.is_running = False
            report.summary = summary(target, state, restorer.kept)
        return actions


def _with_revocations(
    view: View, revisions: list[StackRevision], now_ms: int
) -> Iterator[StackRevision]:
    """Yield each revision, or a copy if its outcome has changed since it was closed."""
    stack_id = revisions[-1].stack_id
    verdicts = verdicts_of(view, stack_id)
    created_ms = {x.spec.name: x.created_at_ms for x in view.services.by("stack_id", stack_id)}
    for row in revisions:
        found = revocation(row, verdicts, created_ms)
        if found is None and row is revisions[-1] and now_ms < row.updated_at_ms + RECENT_MS:
            found = failure_after_command(row, verdicts)
        if row.outcome == REVISION_OUTCOME_IN_PROGRESS and row is not revisions[-1]:
            # An older release has stored the next revision without closing this one.
            found = Assessment(REVISION_OUTCOME_SUPERSEDED)
        yield row if found is None else _with_outcome(row, found, now_ms)


def _with_outcome(revision: StackRevision, found: Assessment, now_ms: int) -> StackRevision:
    copy = deepcopy(revision)
    set_outcome(copy, SetRevisionOutcome(copy.id, found.outcome, found.message, found.failure))
    if copy.outcome != revision.outcome:
        copy.updated_at_ms = now_ms
    return copy


def _store(revision: StackRevision) -> SetRevisionOutcome:
    return SetRevisionOutcome(
        revision.id,
        revision.outcome,
        revision.outcome_message,
        revision.failure if revision.HasField("failure") else None,
        revision.rollback if revision.HasField("rollback") else None,
    )
