"""Rolls back the services that a stack's deployment changed, once one of them has failed.

    worker  fails │ rolls back │
    web     new   │ rolls back     │                  both depend on api
    api     new version serves ─── │ rolls back │

Each service gets its proven revision again, so no later restart, scale or start runs the failed
version. A rollback must not enlarge the failure. A service therefore keeps its new version if its
data forbids the previous one (storage/changed_data.py), or if that one would lack something. A
healthy version comes back if its predecessor fails. Migrations are not undone.

If the failed services, updated or new, all keep running and may yet become healthy, the working
ones stay too, so that the deployment can still succeed.
"""

from collections.abc import Callable, Iterable, Iterator
from copy import deepcopy

from swarmpy.core.container.images import digests_for
from swarmpy.core.findings.causes import set_message
from swarmpy.core.model import events
from swarmpy.core.model.actions import Action, SetDesiredState, SetRollout, SetVerdict
from swarmpy.core.model.references import networks_of
from swarmpy.core.model.service import (
    MANUAL_ROLLBACK,
    PROBATION_MS,
    awaits_health,
    dependency_wait,
    is_job,
    is_restored,
    phase,
    reports_rollback,
    runs_to_completion,
)
from swarmpy.core.model.slots import occupied_slots
from swarmpy.core.model.task import (
    is_serving,
    is_working,
    may_become_healthy,
    may_have_started,
    should_run,
)
from swarmpy.core.model.volumes import VolumeLookup
from swarmpy.core.orchestrator.depends_on import dependencies_of
from swarmpy.core.orchestrator.previous_version import previous_version
from swarmpy.core.orchestrator.replacement import start_previous
from swarmpy.core.release.outcome import StackState
from swarmpy.core.release.rollback.target import NO_SERVICE, RollbackTarget, has_rolled_back
from swarmpy.core.release.values import replace_values
from swarmpy.core.release.verdict import (
    has_earlier_proven_version,
    has_failed_probation,
    is_same_version,
    revoked,
)
from swarmpy.core.stack.retirement import claims_of, takes_unserved_port
from swarmpy.core.storage.changed_data import assess, describe_changes, may_still_write
from swarmpy.core.storage.model import exclusive_keys, writes_exclusive_data, written_keys
from swarmpy.core.storage.passwords import Version, replaced_passwords
from swarmpy.core.storage.writers import shared_source
from swarmpy.core.update.migrations import accepts_connections
from swarmpy.core.update.progress import DEFAULT_MONITOR_MS
from swarmpy.core.update.status import version_after_rollback
from swarmpy.pb.objects_pb2 import (
    FAILURE_KIND_PAUSED,
    REVISION_OUTCOME_FAILED,
    REVISION_OUTCOME_IN_PROGRESS,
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
    Task,
)
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import TASK_STATE_SHUTDOWN

RECENT_MS = 3 * PROBATION_MS
"""For this long after a failure, a further failure can extend its rollback."""
_FAILED_TOO = "the previous version has failed too"


def active_services(
    entries: Iterable[ChangedService], state: StackState
) -> list[tuple[ChangedService, Service]]:
    """Return the entries with their services, except those that a user has stopped or paused."""
    return [
        (entry, row)
        for entry in entries
        if (row := state.services.get(entry.name)) and phase(row).is_active and not row.paused
    ]


class Rollback:
    """Decides the next steps for a stack's failed newest revision, and updates its report."""

    def __init__(
        self,
        target: RollbackTarget,
        state: StackState,
        find: VolumeLookup,
        now_ms: int,
        *,
        is_successor: Callable[[Service], bool],
    ) -> None:
        """`is_successor` tells whether a service has data, a port or a route of a removed one."""
        self._is_successor = is_successor
        self._target = target
        self._state = state
        self._find = find
        self._now_ms = now_ms
        self._revision = target.newest
        self._status = target.newest.rollback
        self._changed = active_services(self._status.services, state)

    def begin(self) -> bool:
        """Return whether a rollback has to start, continue or start again."""
        status = self._status
        earlier = self._target.earlier_changes() if self._is_recent() else []
        has_new_failure = any(self._has_failed(*x) for x in active_services(earlier, self._state))
        if has_rolled_back(self._revision):
            is_due = any(self._has_failed_since(*one) for one in self._changed)
        else:
            is_due = status.is_running or any(self._has_failed(*one) for one in self._changed)
        if not (is_due or has_new_failure):
            return False
        status.services.extend(earlier)
        status.is_running = True
        status.summary = ""
        self._changed = active_services(status.services, self._state)
        return True

    def _is_recent(self) -> bool:
        """A stack that failed long ago, for example before an upgrade, is left to its users."""
        return self._now_ms < max(row.updated_at_ms for row in self._target.undone) + RECENT_MS

    def steps(self) -> list[Action]:
        actions: list[Action] = []
        for entry, service in self._changed:
            steps = list(self._after_failed_return(entry, service))
            if steps and entry.was_healthy:
                entry.kept_because = _FAILED_TOO
                self._status.restored.pop(entry.name, None)
            actions += steps
        left = [one for one in self._changed if self._is_left(*one)]
        self._record_obstacles(left)
        for entry, service in left:
            if not entry.kept_because:
                actions += self._roll_back(entry, service)
            elif entry.was_healthy:  # `_stop_writers` has paused it
                actions.append(self._rollout(service, ROLLOUT_STATE_UPDATING, ""))
        self._status.restored.update(dict(self._restored()))
        return actions

    def _record_obstacles(self, left: list[tuple[ChangedService, Service]]) -> None:
        """Note why services must stay. One that stays can force its dependencies to stay too."""
        while True:
            candidates = ((entry, row) for entry, row in left if not entry.kept_because)
            obstacles = [(entry, self._obstacle(entry, row)) for entry, row in candidates]
            if not any(reason for _, reason in obstacles):
                return
            for entry, reason in obstacles:
                entry.kept_because = reason

    def revocations(self) -> list[Action]:
        """Fail the restored releases with data that are flawed too, once the rollback has ended.

        Only a person can take such a service further back, so the other services stay with it.
        """
        return [action for one in self._changed for action in self._revocation(*one)]

    def is_busy(self) -> bool:
        return any(self._is_busy(*one) for one in self._changed)

    def is_whole(self) -> bool:
        """Return whether the stack returns, and not only what has failed."""
        if self._status.only_failed:
            return False
        if any(self._has_returned(*one) for one in self._changed):
            return True
        has_failed_addition = any(self._is_failed_addition(*one) for one in self._changed)
        return has_failed_addition and any(self._serving_predecessors())

    def _serving_predecessors(self) -> Iterator[str]:
        """Yield the removed services that are still there or back, and that their data allows."""
        for name in self._target.removed_services():
            old = self._state.services.get(name)
            if old and phase(old).is_retiring and not old.retirement.HasField("data_changes"):
                yield name

    def _restored(self) -> Iterator[tuple[str, int]]:
        """Yield the services whose routes return, each with the revision that has those."""
        target = self._target
        for entry, row in self._changed:
            if self._is_failed_addition(entry, row):  # it gives back the routes that it took over
                yield entry.name, target.source_of(entry.name).number
            elif self._has_returned(entry, row):
                yield entry.name, target.revision_with(self._stored(row, row.spec_version)).number
        yield from ((name, target.source_of(name).number) for name in self._serving_predecessors())
        if self.is_whole():
            yield from ((name, target.source_of(name).number) for name in self._unchanged())

    def _is_failed_addition(self, entry: ChangedService, service: Service) -> bool:
        return self._is_added(entry) and bool(entry.kept_because) and self._is_failing(service)

    def _is_added(self, entry: ChangedService) -> bool:
        """Return whether the service did not exist before the undone revisions."""
        return entry.name not in self._target.source_of(entry.name).spec_versions

    def _has_failed_since(self, entry: ChangedService, service: Service) -> bool:
        """Return whether a service has a failure that the finished rollback has not handled."""
        if self._is_failed_addition(entry, service):
            return self._is_recent() and entry.name not in self._status.restored
        return any(self._after_failed_return(entry, service))

    def _unchanged(self) -> Iterator[str]:
        """Yield the unchanged services whose requests reach no service with a new version."""
        pending = {
            entry.name
            for entry, row in self._changed
            if row.proven_version
            and not (self._has_returned(entry, row) or runs_to_completion(row))
        }
        for name in self._target.unchanged_services():
            row = self._state.services.get(name, Service())
            if pending.isdisjoint(self._needed_by(row)):
                yield name
        routed = (one.service for route in self._revision.spec.routes for one in route.backends)
        if pending.isdisjoint(routed):
            yield NO_SERVICE

    def _needed_by(self, service: Service) -> set[str]:
        return {one.service for one in dependencies_of(service, self._state.services.get)}

    def _has_returned(self, entry: ChangedService, service: Service) -> bool:
        return not entry.kept_because and self._versions_since(service) > 0 and is_restored(service)

    def _previous(self, service: Service) -> Revision | None:
        """Return the revision to which a service returns: usually the proven one.

        If the release of that one has failed too, it is the one before. Nothing is known about
        the changes to the data since then.
        """
        proven = self._stored(service, service.proven_version)
        deployed = self._target.revoked_version(proven)
        if deployed is not None:
            earlier = None if self._has_data(service) else self._target.version_before(proven)
            if deployed.verdict.outcome == REVISION_OUTCOME_FAILED:
                return earlier
            may_have_migrated = any(task.may_migrate for task in self._state.tasks[service.id])
            if earlier is not None and not may_have_migrated:
                return earlier
        is_usable = proven.number and has_earlier_proven_version(service)
        return proven if is_usable else None

    def _has_data(self, service: Service) -> bool:
        """Return whether the service has data that a rollback must protect."""
        return any(map(writes_exclusive_data, self._state.tasks[service.id]))

    def _versions_since(self, service: Service) -> int:
        return service.spec_version - self._revision.spec_versions[service.spec.name]

    def _stored(self, service: Service, version: int) -> Revision:
        return self._state.verdicts.get((service.spec.name, version), Revision())

    def _is_failing(self, service: Service) -> bool:
        verdict = self._stored(service, service.spec_version).verdict
        is_paused = service.rollout.state == ROLLOUT_STATE_PAUSED
        return is_paused or verdict.outcome == REVISION_OUTCOME_FAILED

    def _has_failed(self, entry: ChangedService, service: Service) -> bool:
        """Return whether a service has failed by itself, and not only with its stack."""
        if self._versions_since(service):
            return self._has_failed_and_changed(entry, service)
        if entry.was_healthy:
            return False
        failure = self._revision.failure
        has_own_failure = self._is_failing(service) and not dependency_wait(service)
        if failure.kind == FAILURE_KIND_PAUSED:  # that verdict stays until the update succeeds
            return has_own_failure and service.rollout.state == ROLLOUT_STATE_PAUSED
        return has_own_failure or entry.name == failure.service

    def _has_failed_and_changed(self, entry: ChangedService, service: Service) -> bool:
        """Return whether a service has left the deployed version because of its own failure."""
        is_recorded = entry.name in self._status.restored
        if self._versions_since(service) > 1 and not is_recorded:
            return False  # a user has updated it
        fails_again = is_recorded and self._is_failing(service) and not entry.was_healthy
        return reports_rollback(service) or fails_again

    def _is_left(self, entry: ChangedService, service: Service) -> bool:
        """Return whether a service has yet to be rolled back, or to get a reason for staying."""
        if entry.kept_because:
            return False
        if not self._versions_since(service):
            return True
        is_automatic = is_restored(service) and service.proven_version == service.spec_version
        if not is_automatic:
            return False
        if self._previous(service) is not None:
            return True
        return self._is_added(entry) and self._is_failing(service)

    def _is_busy(self, entry: ChangedService, service: Service) -> bool:
        is_changing = service.rollout.state in {ROLLOUT_STATE_ROLLING_BACK, ROLLOUT_STATE_UPDATING}
        if is_changing and not self._is_failing(service):
            return True
        return self._is_left(entry, service) or self._is_starting_again(service)

    def _is_starting_again(self, service: Service) -> bool:
        """A service that was stopped has no task to update, so its rollout ends before it runs."""
        if not is_restored(service) or any(map(is_serving, self._state.tasks[service.id])):
            return False
        verdict = self._stored(service, service.spec_version).verdict
        return verdict.outcome == REVISION_OUTCOME_IN_PROGRESS

    def _new_tasks(self, service: Service) -> list[Task]:
        return [x for x in self._state.tasks[service.id] if x.spec_version > service.proven_version]

    def _dependents(self, service: Service) -> Iterator[tuple[ChangedService, Service]]:
        for entry, row in self._changed:
            if service.spec.name in self._needed_by(row):
                yield entry, row

    def _awaited_to_recover(self, service: Service) -> Iterator[tuple[ChangedService, Service]]:
        """Yield the failed services that may yet become healthy, if `service` waits for them."""
        if not dependency_wait(service):
            return
        names = self._needed_by(service)
        for entry, row in self._changed:
            if entry.name in names and self._may_recover(row):
                yield entry, row

    def _may_recover(self, service: Service) -> bool:
        """Return whether a failed update or first version only has to become healthy."""
        is_failed_first_version = self._is_failing(service) and not service.proven_version
        if not (awaits_health(service) or is_failed_first_version):
            return False
        return any(map(may_become_healthy, self._new_tasks(service)))

    def _recoverable_failures(self, service: Service) -> list[ChangedService]:
        """Return the failed services if the deployment needs only their tasks to become healthy."""
        if self._is_failing(service):
            return []
        failed = [one for one in self._changed if self._has_failed(*one)]
        if all(self._may_recover(row) and not self._is_replacement(row) for _, row in failed):
            return [entry for entry, _ in failed]
        return []

    def _is_replacement(self, service: Service) -> bool:
        """Return whether a new service may stand for a removed one, to which the stack returns."""
        if service.proven_version:
            return False
        removed = set(self._serving_predecessors())
        if not removed:
            return False
        needed = {one.service for old in self._target.previous.services for one in old.depends_on}
        return not removed.isdisjoint(needed) or self._is_successor(service)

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
        tasks = self._state.tasks[service.id]
        target = self._previous(service)
        has_failed = self._has_failed(entry, service)
        has_started = any(map(may_have_started, self._new_tasks(service)))
        if target is None:
            had_one = has_earlier_proven_version(service)
            return _FAILED_TOO if had_one else "it has no previous version"
        if reason := self._recovery_obstacle(service) or _password_obstacle(service, target):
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
        if not needed:
            return ""
        for other in self._state.services.values():
            if other is service:
                continue
            if self._runs_base_version(other):
                continue  # it has run beside the previous version
            returns = any(row is other and self._is_left(one, row) for one, row in self._changed)
            final = self._stored(other, other.proven_version).spec if returns else other.spec
            if claim := shared_source(needed, self._claims(other.spec, final)):
                return f"{other.spec.name} uses {claim}"
        return ""

    def _runs_base_version(self, service: Service) -> bool:
        """Return whether a service runs what it ran before the undone revisions."""
        name, target = service.spec.name, self._target
        if any(row is service and self._has_returned(one, row) for one, row in self._changed):
            restored = self._stored(service, service.spec_version)
            return target.revision_with(restored) is target.source_of(name)
        if name in target.base.rollback.restored and is_restored(service):
            deployed_version = target.base.spec_versions.get(name, 0)
            return service.spec_version == version_after_rollback(deployed_version)
        return service.spec_version == target.base.spec_versions.get(name)

    def _claims(self, spec: ServiceSpec, final: ServiceSpec) -> set[str]:
        """Ports are those of the `final` spec, because the allocator waits until one is free."""
        ports = {f"port {one.published}" for one in final.endpoint.ports if one.published}
        return ports | claims_of(spec.task, (), self._find)

    def _danger(self, service: Service, target: ServiceSpec) -> str:
        """Return why the rollback of a healthy service could enlarge the failure, or ""."""
        if self._status.only_failed or self._has_displaced_a_service(service):
            return "the deployment has migrated or removed what the previous version may need"
        if any(map(_is_working_server, self._migrating_tasks(service))):
            return "it works, and may have migrated its database"
        if service.spec.HasField("revisions_kept") and not service.spec.revisions_kept:
            return "it could not come back with revisions_kept: 0"
        if partner := self._staying_partner(service, target):
            return f"it must match {partner}"
        return ""

    def _has_displaced_a_service(self, service: Service) -> bool:
        """Return whether a removed service has given way to `service` or another working one."""
        failed = self._state.services.get(self._revision.failure.service, Service())
        for row in self._state.services.values():
            has_working_successor = failed.id not in row.retirement.successors
            if phase(row).is_displaced and has_working_successor:
                return True
            if takes_unserved_port(service, row):
                return True
        return False

    def _staying_partner(self, service: Service, target: ServiceSpec) -> str:
        """Name a service that keeps its new version, and calls this one or shares its data."""
        leaves_network = networks_of([service.spec]) - networks_of([target])
        dependents = {entry.name for entry, _ in self._dependents(service)}
        data = exclusive_keys(target.task, self._find)
        for entry, row in self._changed:
            keeps_update = entry.kept_because and row.proven_version
            if not keeps_update or runs_to_completion(row):
                continue
            if shared_source(data, written_keys(row.spec.task, self._find)):
                return entry.name
            is_caller = leaves_network or entry.name in dependents
            if is_caller and any(map(is_serving, self._state.tasks[row.id])):
                return entry.name
        return ""

    def _migrating_tasks(self, service: Service) -> list[Task]:
        """Return the new tasks that may migrate a database, unless they need a failed service."""
        tasks = [x for x in self._new_tasks(service) if x.may_migrate and should_run(x)]
        if not tasks:
            return []
        needed = self._needed_by(service)
        if any(entry.name in needed and self._has_failed(entry, x) for entry, x in self._changed):
            return []
        return tasks

    def _is_undecided(self, entry: ChangedService, service: Service) -> bool:
        """Return whether it may be in the middle of a migration, and has yet to work or to fail."""
        verdict = self._stored(service, service.spec_version).verdict
        if verdict.outcome != REVISION_OUTCOME_IN_PROGRESS or self._has_failed(entry, service):
            return False
        return not entry.was_healthy and any(map(may_have_started, self._migrating_tasks(service)))

    def _roll_back(self, entry: ChangedService, service: Service) -> Iterator[Action]:
        if any(self._awaited_to_recover(service)) or self._recoverable_failures(service):
            return  # until it is known whether the failed services stay, and this one works
        if self._is_undecided(entry, service):
            return
        tasks = self._state.tasks[service.id]
        cause = self._own_failure(entry, service)
        if not runs_to_completion(service):
            data = assess(service, tasks, self._state.nodes)
            is_healthy = not cause and any(map(is_serving, self._new_tasks(service)))
            yield from data.requests
            if data.is_pending or (is_healthy and self._must_wait(service)):
                return
            if self._awaits_port(service):
                return
            if not cause and self._new_tasks(service):
                entry.was_healthy = True
            if may_still_write(service, tasks):
                yield from self._stop_writers(entry, service, cause)
                return
        verdict = deepcopy(self._stored(service, service.spec_version).verdict)
        if cause and verdict.outcome != REVISION_OUTCOME_FAILED:
            verdict.outcome, verdict.message = REVISION_OUTCOME_FAILED, cause
            yield SetVerdict(service.id, verdict)
        previous = self._previous(service)
        assert previous is not None, "otherwise it has an obstacle"
        is_proven = previous.verdict.spec_version == service.proven_version
        number = service.proven_revision if is_proven else previous.number
        yield from self._restore(service, number, cause)

    def _own_failure(self, entry: ChangedService, service: Service) -> str:
        """Return why a service has failed, or "" if it only returns with its stack."""
        if not self._has_failed(entry, service):
            return ""
        if service.rollout.state == ROLLOUT_STATE_PAUSED:
            message = service.rollout.message
        else:
            message = self._stored(service, service.spec_version).verdict.message
        return message or self._revision.outcome_message

    def _must_wait(self, service: Service) -> bool:
        """A healthy service follows its dependents, once it is known which services must stay."""
        left = (row for entry, row in self._changed if self._is_left(entry, row))
        return any(self._is_busy(*one) for one in self._dependents(service)) or any(
            assess(row, self._state.tasks[row.id], self._state.nodes).is_pending for row in left
        )

    def _awaits_port(self, service: Service) -> bool:
        """Return whether its previous port belongs to a service that may yet have to stay."""
        previous = self._previous(service) or Revision()
        needed = {port.published for port in previous.spec.endpoint.ports} - {0}
        return any(
            assess(row, self._state.tasks[row.id], self._state.nodes).is_pending
            for entry, row in self._changed
            if self._is_left(entry, row)
            and any(port.published in needed for port in row.spec.endpoint.ports)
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

    def _after_failed_return(self, entry: ChangedService, service: Service) -> Iterator[Action]:
        """If the restored version fails, restore the healthy one, or go back one more revision."""
        if entry.was_healthy and self._has_failed_return(entry, service):
            if number := self._stored(service, service.spec_version - 1).number:
                yield from self._restore(service, number, _FAILED_TOO)
        elif not self._has_data(service):
            yield from self._revocation(entry, service)

    def _has_failed_return(self, entry: ChangedService, service: Service) -> bool:
        is_first_return = self._has_returned(entry, service) and self._versions_since(service) == 1
        return is_first_return and self._is_failing(service)

    def _revocation(self, entry: ChangedService, service: Service) -> Iterator[Action]:
        """Fail a release that was replaced on probation, and has shown its flaw when restored."""
        if entry.was_healthy or not self._has_failed_return(entry, service):
            return
        restored = self._stored(service, service.spec_version)
        original = self._target.version_on_probation(restored) if self._is_recent() else None
        # The original got past its start, so a failure to start has another cause.
        verdict = restored.verdict
        is_late = has_failed_probation(verdict) or verdict.crashed_after_ms >= DEFAULT_MONITOR_MS
        if original is not None and is_late:
            yield SetVerdict(service.id, revoked(original.verdict, verdict.message))

    def _restore(self, service: Service, number: int, cause: str) -> Iterator[Action]:
        """Only a service with a `cause` of its own is a problem in `status` afterwards."""
        state = (
            ROLLOUT_STATE_ROLLED_BACK if runs_to_completion(service) else ROLLOUT_STATE_ROLLING_BACK
        )
        status = self._rollout(service, state, cause or MANUAL_ROLLBACK).status
        status.spec_version = version_after_rollback(service.spec_version)
        status.unplaceable = service.rollout.unplaceable if cause else ""
        yield SetRollout(service.id, status, number)
        message = f"rolling back: {cause or self._revision.outcome_message}"
        yield events.service_event(service, "RollingBack", message, warning=bool(cause))

    def _rollout(self, service: Service, state: RolloutState.ValueType, message: str) -> SetRollout:
        status = RolloutStatus(state=state, started_at_ms=self._now_ms)
        set_message(status, message)
        status.spec_version = service.spec_version
        return SetRollout(service.id, status)


def _password_obstacle(service: Service, previous: Revision) -> str:
    """Return a reason if a rollback would only restart a database, because it keeps passwords."""
    old, new = (Version(one.spec.task, lambda _secret: None) for one in (previous, service))
    restored = deepcopy(previous)
    is_changed = replace_values(restored.spec, service.spec, list(replaced_passwords(old, new)))
    current = Revision(spec=service.spec, image_digests=digests_for(service))
    if is_changed and is_same_version(restored, current):
        return "only its password has changed, and a database keeps that"
    return ""


def _is_working_server(task: Task) -> bool:
    return is_working(task) and accepts_connections(task)
