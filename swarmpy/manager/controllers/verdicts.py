"""Records the verdict of each service's current revision."""

from abc import abstractmethod
from collections.abc import Iterable, Iterator, Sequence
from typing import ClassVar

from swarmpy.core.model.actions import NO_ACTION, Action, Decision, SetVerdict
from swarmpy.core.model.pod import crash_loop_message
from swarmpy.core.model.references import networks_of
from swarmpy.core.model.service import desired_replicas, is_one_off
from swarmpy.core.model.task import just_terminated, should_run
from swarmpy.core.orchestrator.depends_on import dependencies_of
from swarmpy.core.release import verdict
from swarmpy.core.status.crashes import Neighbor
from swarmpy.core.status.service import ServiceLookup
from swarmpy.interfaces import Clock
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.deploy.history.probation import attribute_failure, join_unfinished_release
from swarmpy.manager.deploy.history.service_revisions import current_revision
from swarmpy.manager.deploy.rollback.removed_services import is_successor
from swarmpy.manager.queries.service_status import service_lookup
from swarmpy.pb.objects_pb2 import (
    REVISION_OUTCOME_FAILED,
    REVISION_OUTCOME_IN_PROGRESS,
    REVISION_OUTCOME_SUCCEEDED,
    Service,
    Task,
    Verdict,
)
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange

TASKS_PER_MS = 5
"""Rate limit: a key with 5,000 tasks is evaluated at most once per second."""


class OpenKeyController(Controller):
    """Follows tasks and nodes only for the keys whose result can still change."""

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self._open: dict[str, range] = {}
        """Those keys -> the period (ms) in which they are not evaluated."""

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        pause = self._open.get(key, range(0))
        if now_ms in pause:
            return Decision(requeue_at_ms=pause.stop)
        self._open.pop(key, None)
        return self._evaluate(view, key, now_ms)

    @abstractmethod
    def _evaluate(self, view: View, key: str, now_ms: int) -> Decision:
        """Return the decision, and call `_keep_open` if it may change."""

    def _keep_open(self, view: View, key: str, services: Iterable[Service], now_ms: int) -> None:
        size = sum(  # a slot without a task is evaluated too
            max(len(view.tasks.by("service_id", row.id)), desired_replicas(row) or 0)
            for row in services
        )
        self._open[key] = range(now_ms, now_ms + size // TASKS_PER_MS)


class VerdictController(OpenKeyController):
    """One key per service."""

    tables: ClassVar[tuple[str, ...]] = ("revisions", "services", "tasks", "nodes")

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self._quiet: set[str] = set()
        """Open keys that have succeeded. Only a terminated or unhealthy task can change them."""
        self._starting: set[str] = set()
        """New keys whose tasks are all starting, so that only a deadline can decide them."""
        self._neighbor_ids: dict[str, set[str]] = {}
        """Keys with crashed tasks -> the services that may excuse those crashes."""

    def keys(self, view: View) -> Iterable[str]:
        self._open.clear()
        self._quiet.clear()
        self._starting.clear()
        self._neighbor_ids.clear()
        return [row.id for row in view.services]

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        if change.table == "nodes":
            return [key for key in self._open if key not in self._quiet]
        if change.table == "revisions":
            return [(change.new or change.old).service_id]
        return [*self._neighbor_ids, *([change.id] if change.id in self._open else [])]

    def affected_keys_for_tasks(
        self, service_id: str, changes: Sequence[RowChange]
    ) -> Iterable[str]:
        yield from (key for key, others in self._neighbor_ids.items() if service_id in others)
        if service_id in self._starting and all(_is_starting(change.new) for change in changes):
            return
        if service_id in self._open and (
            service_id not in self._quiet
            or any(
                just_terminated(old, new)
                or new.status.failing_checks
                or crash_loop_message(new.status.containers)
                for _, _, old, new in changes
            )
        ):
            yield service_id

    def _evaluate(self, view: View, key: str, now_ms: int) -> Decision:
        self._quiet.discard(key)
        self._starting.discard(key)
        self._neighbor_ids.pop(key, None)
        service = view.services.find(key)
        revision = None if service is None else current_revision(view, service)
        if service is None or revision is None or not verdict.is_open(revision.verdict, now_ms):
            return NO_ACTION
        self._keep_open(view, key, [service], now_ms)
        lookup, stored = service_lookup(view), revision.verdict

        def neighbors() -> list[Neighbor]:
            found = list(neighbors_of(view, service, verdict.start_of(revision), lookup))
            self._neighbor_ids[key] = {one.replicas.service.id for one in found}
            return found

        replicas = lookup.replicas_of(service)
        decision = verdict.judge(
            revision,
            replicas,
            now_ms,
            find=lookup.find,
            neighbors=neighbors,
            is_successor=lambda: is_successor(view, service),
        )
        if change := _new_rollback_target(view, service, stored, decision):
            return Decision((change,))  # the next decision fails it
        is_undecided = stored.outcome == REVISION_OUTCOME_IN_PROGRESS and not decision.actions
        until_ms = verdict.start_of(revision) + verdict.UNPLACED_MS
        if is_undecided and now_ms < until_ms and all(map(_is_starting, replicas.all_tasks)):
            self._starting.add(key)
            return Decision(requeue_at_ms=min(until_ms, decision.requeue_at_ms or until_ms))
        is_calm = stored.outcome == REVISION_OUTCOME_SUCCEEDED and not stored.crashes
        if is_calm and decision == NO_ACTION and key not in self._neighbor_ids:
            self._quiet.add(key)
        return decision


def _is_starting(task: Task | None) -> bool:
    """Return whether a task waits for a node or for its start, and nothing in it has run."""
    return (
        task is not None
        and task.status.state < TASK_STATE_RUNNING
        and should_run(task)
        and not (task.status.containers or task.status.failing_checks)
    )


def neighbors_of(
    view: View, service: Service, started_ms: int, lookup: ServiceLookup
) -> Iterator[Neighbor]:
    """Yield the services that `service` may need. Those that depend on it are left out."""
    declared = {one.service for one in dependencies_of(service, lookup.find)}
    rows = [row for name in declared for row in view.services.by("name", name)]
    rows += view.services.by("stack_id", service.stack_id) if service.stack_id else ()
    for network in networks_of([service.spec]):
        rows += view.services.by("network", network)
    for row in {row.id: row for row in rows if row.id != service.id}.values():
        needs = {one.service for one in dependencies_of(row, lookup.find)}
        if not (service.spec.name in needs or is_one_off(row)):
            revision = current_revision(view, row)
            is_together = revision is not None and verdict.start_of(revision) == started_ms
            yield Neighbor(lookup.replicas_of(row), row.spec.name in declared, is_together)


def _new_rollback_target(
    view: View, service: Service, stored: Verdict, decision: Decision
) -> Action | None:
    """Return what must be stored before a decision fails a version."""
    if verdict.has_failed_probation(stored):
        return None
    for action in (one for one in decision.actions if isinstance(one, SetVerdict)):
        if verdict.has_failed_probation(action.verdict):
            return attribute_failure(view, service, action.verdict)
        if action.verdict.outcome == REVISION_OUTCOME_FAILED != stored.outcome:
            return join_unfinished_release(view, service)
    return None
