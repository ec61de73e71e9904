"""Rolls back the services that a stack's deployment changed, once one of them has failed.

    worker  fails │ rolls back │
    web     new   │ rolls back     │                  both depend on api
    api     new version serves ─── │ rolls back │

Each service gets its proven revision again, so no later restart, scale or start runs the failed
version. A rollback must not enlarge the failure. A service therefore keeps its new version if its
data forbids the previous one (status/fallback.py), or if that one would lack something. A healthy
version comes back if its predecessor fails. Migrations are not undone.

If the failed updates all keep running and may yet become healthy, the working ones stay too, so
that the deployment can still succeed.
"""

from __future__ import annotations

from collections.abc import Iterator
from copy import deepcopy

from swarmpy.core.findings.causes import set_message
from swarmpy.core.model import events
from swarmpy.core.model.actions import Action, SetDesiredState, SetRollout, SetVerdict
from swarmpy.core.model.references import networks_of
from swarmpy.core.model.service import (
    MANUAL_ROLLBACK,
    awaits_health,
    dependency_wait,
    is_job,
    is_restored,
    phase,
    reports_rollback,
    runs_to_completion,
)
from swarmpy.core.model.slots import occupied_slots
from swarmpy.core.model.task import is_serving, may_become_healthy, may_have_started, should_run
from swarmpy.core.model.volumes import VolumeLookup
from swarmpy.core.orchestrator.depends_on import dependencies_of
from swarmpy.core.orchestrator.previous_version import previous_version
from swarmpy.core.orchestrator.replacement import start_previous
from swarmpy.core.stack.outcome import StackState
from swarmpy.core.stack.retirement import claims_of, takes_unserved_port
from swarmpy.core.status.fallback import assess, describe_changes, may_still_write
from swarmpy.core.storage.model import written_keys
from swarmpy.core.storage.writers import shared_source
from swarmpy.pb.objects_pb2 import (
    FAILURE_KIND_PAUSED,
    REVISION_OUTCOME_FAILED,
    REVISION_OUTCOME_SUCCEEDED,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLED_BACK,
    ROLLOUT_STATE_ROLLING_BACK,
    ROLLOUT_STATE_UPDATING,
    ChangedService,
    Revision,
    RolloutState,
    RolloutStatus,
    Service,
    StackRevision,
    Task,
)
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import FAILURE_ACTION_ROLLBACK, TASK_STATE_SHUTDOWN


class Rollback:
    """Decides the next steps for a stack's newest revision, and updates `revision.rollback`."""

    def __init__(
        self, revision: StackRevision, state: StackState, find: VolumeLookup, now_ms: int
    ) -> None:
        self._revision, self._state, self._find, self._now_ms = revision, state, find, now_ms
        self._status = revision.rollback
        self._changed = [
            (entry, row)
            for entry in self._status.services
            if (row := state.services.get(entry.name)) and phase(row).is_active and not row.paused
        ]

    def steps(self) -> list[Action]:
        status, outcome = self._status, self._revision.outcome
        status.only_failed |= status.is_one_way and outcome == REVISION_OUTCOME_SUCCEEDED
        has_begun = status.is_running or status.summary
        is_due = has_begun or any(self._has_failed(*one) for one in self._changed)
        if outcome != REVISION_OUTCOME_FAILED or not is_due:
            return []
        actions = [step for one in self._changed for step in self._come_back(*one)]
        left = [] if status.summary else [one for one in self._changed if self._is_left(*one)]
        while kept := [  # one that stays can keep others
            (entry, why)
            for entry, row in left
            if not entry.kept_because and (why := self._obstacle(entry, row))
        ]:
            for entry, why in kept:
                entry.kept_because = why
        for entry, service in left:
            if not entry.kept_because:
                actions += self._roll_back(entry, service)
            elif entry.was_healthy:  # `_stop_writers` has paused it
                actions.append(self._rollout(service, ROLLOUT_STATE_UPDATING, ""))
        if actions or not status.summary:
            status.is_running = bool(actions) or any(self._is_busy(*one) for one in self._changed)
            status.summary = "" if status.is_running else self._summary()
        return actions

    def _versions_since(self, service: Service) -> int:
        return service.spec_version - self._revision.spec_versions[service.spec.name]

    def _stored(self, service: Service, version: int) -> Revision:
        return self._state.verdicts.get((service.spec.name, version), Revision())

    def _is_failing(self, service: Service) -> bool:
        verdict = self._stored(service, service.spec_version).verdict
        is_paused = service.rollout.state == ROLLOUT_STATE_PAUSED
        return is_paused or verdict.outcome == REVISION_OUTCOME_FAILED

    def _has_failed(self, entry: ChangedService, service: Service) -> bool:
        if self._versions_since(service):
            return self._versions_since(service) == 1 and reports_rollback(service)
        failure = self._revision.failure
        is_named = entry.name == failure.service and failure.kind != FAILURE_KIND_PAUSED
        is_own = self._is_failing(service) and not dependency_wait(service)
        if failure.kind == FAILURE_KIND_PAUSED:  # that verdict stays until the update succeeds
            is_own &= service.rollout.state == ROLLOUT_STATE_PAUSED
        return (is_named or is_own) and not entry.was_healthy

    def _is_left(self, entry: ChangedService, service: Service) -> bool:
        return not (entry.kept_because or self._versions_since(service))

    def _is_busy(self, entry: ChangedService, service: Service) -> bool:
        is_changing = service.rollout.state in {ROLLOUT_STATE_ROLLING_BACK, ROLLOUT_STATE_UPDATING}
        return self._is_left(entry, service) or (is_changing and not self._is_failing(service))

    def _new_tasks(self, service: Service) -> list[Task]:
        return [x for x in self._state.tasks[service.id] if x.spec_version > service.proven_version]

    def _dependents(self, service: Service) -> Iterator[tuple[ChangedService, Service]]:
        for entry, row in self._changed:
            needs = dependencies_of(row, self._state.services.get)
            if any(one.service == service.spec.name for one in needs):
                yield entry, row

    def _awaited_to_recover(self, service: Service) -> Iterator[tuple[ChangedService, Service]]:
        """Yield the failed services that may yet become healthy, if `service` waits for them."""
        if not dependency_wait(service):
            return
        names = {one.service for one in dependencies_of(service, self._state.services.get)}
        for entry, row in self._changed:
            may_recover = awaits_health(row) or (self._is_failing(row) and not row.proven_version)
            is_running = any(map(may_become_healthy, self._new_tasks(row)))
            if entry.name in names and may_recover and is_running:
                yield entry, row

    def _recoverable_failures(self, service: Service) -> list[ChangedService]:
        """Return the failed updates if the deployment needs only their tasks to become healthy."""
        failed = [one for one in self._changed if self._has_failed(*one)]
        may_recover = all(
            awaits_health(row) and any(map(may_become_healthy, self._new_tasks(row)))
            for _, row in failed
        )
        if not may_recover or self._is_failing(service):
            return []
        return [entry for entry, _ in failed]

    def _recovery_obstacle(self, service: Service) -> str:
        """Name a failed service that stays, and with which this one completes the deployment."""
        for other, _ in self._awaited_to_recover(service):
            if other.kept_because:
                return f"the new one starts when {other.name} is healthy"
        failed = self._recoverable_failures(service)
        outcome = self._stored(service, service.spec_version).verdict.outcome
        if failed and all(x.kept_because for x in failed) and outcome == REVISION_OUTCOME_SUCCEEDED:
            return f"{failed[0].name} may yet become healthy"
        return ""

    def _obstacle(self, entry: ChangedService, service: Service) -> str:
        """Return why a service must keep its new version, or ""."""
        tasks, target = self._state.tasks[service.id], self._stored(service, service.proven_version)
        has_failed = self._has_failed(entry, service)
        has_started = any(map(may_have_started, self._new_tasks(service)))
        if not target.number or service.proven_version in {0, service.spec_version}:
            return "it has no previous version"
        if reason := self._recovery_obstacle(service):
            return reason
        if runs_to_completion(service):  # a restored migration does not run
            return "migrations are not undone" if has_started and not has_failed else ""
        if is_job(service):
            return "the previous job would run again"
        if changes := assess(service, tasks, self._state.nodes).obstacle:
            return f"it may have changed its data: {describe_changes(changes)}"
        is_healthy = has_started and not (has_failed or entry.was_healthy)
        danger = self._danger(service, target.spec) if is_healthy else ""
        return danger or self._conflict(service, target.spec)

    def _conflict(self, service: Service, target: ServiceSpec) -> str:
        """Name the service that has taken over data or a port of the previous version, if any."""
        needed = self._claims(target, target) - self._claims(service.spec, service.spec)
        for other in self._state.services.values() if needed else ():
            returns = any(row is other and self._is_left(one, row) for one, row in self._changed)
            final = self._stored(other, other.proven_version).spec if returns else other.spec
            if other is not service and (
                claim := shared_source(needed, self._claims(other.spec, final))
            ):
                return f"{other.spec.name} uses {claim}"
        return ""

    def _claims(self, spec: ServiceSpec, final: ServiceSpec) -> set[str]:
        """Ports are those of the `final` spec, because the allocator waits until one is free."""
        ports = {f"port {one.published}" for one in final.endpoint.ports if one.published}
        return ports | claims_of(spec.task, (), self._find)

    def _danger(self, service: Service, target: ServiceSpec) -> str:
        """Return why the rollback of a healthy service could enlarge the failure, or ""."""
        failed = self._state.services.get(self._revision.failure.service, Service())
        if self._status.only_failed or any(
            (phase(row).is_displaced and failed.id not in row.retirement.successors)
            or takes_unserved_port(service, row)
            for row in self._state.services.values()
        ):
            return "the deployment has migrated or removed what the previous version may need"
        if service.spec.HasField("revisions_kept") and not service.spec.revisions_kept:
            return "it could not come back with revisions_kept: 0"
        leaves_network = networks_of([service.spec]) - networks_of([target])
        dependents = {entry.name for entry, _ in self._dependents(service)}
        is_trusted = service.spec.update.failure_action == FAILURE_ACTION_ROLLBACK
        data = set() if is_trusted else written_keys(target.task, self._find)
        for entry, row in self._changed:
            if not (entry.kept_because and row.proven_version) or runs_to_completion(row):
                continue
            is_caller = leaves_network or entry.name in dependents
            shares_data = shared_source(data, written_keys(row.spec.task, self._find))
            if shares_data or (is_caller and any(map(is_serving, self._state.tasks[row.id]))):
                return f"it must match {entry.name}"
        return ""

    def _roll_back(self, entry: ChangedService, service: Service) -> Iterator[Action]:
        if any(self._awaited_to_recover(service)) or self._recoverable_failures(service):
            return  # until it is known whether the failed services stay, and this one works
        tasks, cause = self._state.tasks[service.id], ""
        verdict = deepcopy(self._stored(service, service.spec_version).verdict)
        if self._has_failed(entry, service):
            is_paused = service.rollout.state == ROLLOUT_STATE_PAUSED
            cause = service.rollout.message if is_paused else verdict.message
            cause = cause or self._revision.outcome_message
        if not runs_to_completion(service):
            data = assess(service, tasks, self._state.nodes)
            is_healthy = not cause and any(map(is_serving, self._new_tasks(service)))
            yield from data.requests
            if data.is_pending or (is_healthy and self._must_wait(service)):
                return
            entry.was_healthy |= not cause and bool(self._new_tasks(service))
            is_trusted = service.spec.update.failure_action == FAILURE_ACTION_ROLLBACK
            if may_still_write(service, tasks) and not is_trusted:
                yield from self._stop_writers(entry, service, cause)
                return
        if cause and verdict.outcome != REVISION_OUTCOME_FAILED:
            verdict.outcome, verdict.message = REVISION_OUTCOME_FAILED, cause
            yield SetVerdict(service.id, verdict)
        yield from self._restore(service, service.proven_revision, cause)

    def _must_wait(self, service: Service) -> bool:
        """A healthy service follows its dependents, once it is known which services must stay."""
        left = (row for entry, row in self._changed if self._is_left(entry, row))
        return any(self._is_busy(*one) for one in self._dependents(service)) or any(
            assess(row, self._state.tasks[row.id], self._state.nodes).is_pending for row in left
        )

    def _stop_writers(
        self, entry: ChangedService, service: Service, cause: str
    ) -> Iterator[Action]:
        """A task can write while it stops, so the spec returns only after the final comparison."""
        tasks, new = self._state.tasks[service.id], self._new_tasks(service)
        previous, slots = previous_version(service, tasks), []
        if previous is None or previous.spec_version > service.proven_version:
            entry.kept_because = "no task of the previous version is on record"
            return
        if service.rollout.state != ROLLOUT_STATE_PAUSED:
            yield self._rollout(service, ROLLOUT_STATE_PAUSED, cause or "its stack is rolling back")
        for slot in occupied_slots(tasks).values():
            if any(should_run(task) and task not in new for task in slot.holders):
                yield from (
                    SetDesiredState(x.id, TASK_STATE_SHUTDOWN) for x in slot.holders if x in new
                )
            else:
                slots.append(slot)
        for step in start_previous(
            service, previous, slots, tasks, self._state.nodes, self._now_ms
        ):
            yield from step

    def _come_back(self, entry: ChangedService, service: Service) -> Iterator[Action]:
        """Restore a healthy version whose predecessor has failed."""
        is_mine = (
            entry.was_healthy and not entry.kept_because and self._versions_since(service) == 1
        )
        number = self._stored(service, service.spec_version - 1).number
        if is_mine and number and is_restored(service) and self._is_failing(service):
            entry.kept_because = "the previous version has failed too"
            yield from self._restore(service, number, entry.kept_because)

    def _restore(self, service: Service, number: int, cause: str) -> Iterator[Action]:
        """Only a service with a `cause` of its own is a problem in `status` afterwards."""
        state = (
            ROLLOUT_STATE_ROLLED_BACK if runs_to_completion(service) else ROLLOUT_STATE_ROLLING_BACK
        )
        status = self._rollout(service, state, cause or MANUAL_ROLLBACK).status
        status.spec_version += 1
        status.unplaceable = service.rollout.unplaceable if cause else ""
        yield SetRollout(service.id, status, number)
        message = f"rolling back: {cause or self._revision.outcome_message}"
        yield events.service_event(service, "RollingBack", message, warning=bool(cause))

    def _rollout(self, service: Service, state: RolloutState.ValueType, message: str) -> SetRollout:
        status = RolloutStatus(state=state, started_at_ms=self._now_ms)
        set_message(status, message)
        status.spec_version = service.spec_version
        return SetRollout(service.id, status)

    def _summary(self) -> str:
        groups: dict[str, list[str]] = {}
        for entry, service in self._changed:
            serving = {x.spec_version for x in self._state.tasks[service.id] if is_serving(x)}
            is_done = is_job(service) or runs_to_completion(service)
            is_new = entry.kept_because and (is_done or service.spec_version in serving)
            is_new = is_new and not dependency_wait(service)
            text = "the new version" if is_new else "the previous version"
            text = text if serving or is_done else "no ready task"
            if not (serving or is_done) and any(map(may_become_healthy, self._new_tasks(service))):
                text = "no healthy task"  # it may be about to get the traffic
            because = entry.kept_because and f" ({entry.kept_because})"
            if entry.kept_because or not is_done:
                groups.setdefault(text, []).append(entry.name + because)
        for name, row in self._state.services.items():
            if phase(row).is_retiring and phase(row).wants_tasks:
                groups.setdefault("the previous version", []).append(name)
        parts = (f"{text} of {', '.join(names)}" for text, names in sorted(groups.items())[::-1])
        return f"the stack now has {'; '.join(parts) or 'its previous version'}"
