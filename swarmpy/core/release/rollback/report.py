"""Reports what a stack runs after its newest deployment has failed, and the next step.

    SERVICE        RUNS                    WHY
    shop_migrate   new (revision 2)        migrations are not undone
    shop_web       previous (revision 1)   the new version terminated with exit code 1

The report is derived from the history and the tasks, so it follows later changes. No decision of a
rollout or a rollback may use it.
"""

from collections.abc import Collection, Iterator, Sequence
from copy import deepcopy
from dataclasses import replace

from swarmpy.core.container.images import images_of
from swarmpy.core.findings.catalogue import deployment_report as kinds
from swarmpy.core.findings.catalogue.fallback import (
    DATABASE_MAY_BE_MIGRATED,
    KEEPS_RUNNING,
    STAYS_DOWN,
)
from swarmpy.core.model.service import dependency_wait, is_job, phase, runs_to_completion
from swarmpy.core.model.standby import conversion_failure
from swarmpy.core.release.composition import current_release
from swarmpy.core.release.fallback import aftermath, blocking_changes
from swarmpy.core.release.outcome import StackState
from swarmpy.core.release.rollback.running import (
    changed_services,
    current_tasks,
    deployed_version,
    has_returned,
    running_version,
    services_with_changed_data,
    undo_target,
)
from swarmpy.core.release.rollback.summary import not_restored
from swarmpy.core.release.rollback.target import rollback_spec
from swarmpy.core.status.failed_version import describe_failure
from swarmpy.core.status.replicas import Replicas
from swarmpy.core.status.restore_point import way_back
from swarmpy.core.storage.changed_data import describe_changes
from swarmpy.pb.deployment_report_pb2 import (
    RUNNING_VERSION_BOTH,
    RUNNING_VERSION_LATER,
    RUNNING_VERSION_NEW,
    RUNNING_VERSION_NONE,
    RUNNING_VERSION_PREVIOUS,
    DeploymentReport,
    WorkloadReport,
)
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_FAILED, Service, StackRevision
from swarmpy.pb.specs_pb2 import StackSpec

_DATA_FAILURES = (DATABASE_MAY_BE_MIGRATED.code, STAYS_DOWN.code, KEEPS_RUNNING.code)
"""The reasons of a failed service that no rollback helps, the most urgent first."""


def deployment_report(
    revisions: Sequence[StackRevision], state: StackState, migrated: Collection[str]
) -> DeploymentReport:
    """Return the report of a stack whose newest revision has failed.

    `revisions` are oldest first. `migrated` names the services that have the problem
    DatabaseMayBeMigrated.
    """
    reporter = _Reporter(revisions, state, migrated)
    rows = [*reporter.services(), *reporter.removed_services(), *reporter.cron_jobs()]
    rows.sort(key=lambda row: row.name)
    return DeploymentReport(
        revision=revisions[-1].number,
        workloads=rows,
        not_restored=not_restored(revisions[-1]),
        next_step=reporter.next_step(rows),
    )


class _Reporter:
    def __init__(
        self, revisions: Sequence[StackRevision], state: StackState, migrated: Collection[str]
    ) -> None:
        self._revisions = revisions
        self._state = state
        self._migrated = migrated
        self._newest = revisions[-1]
        self._before = revisions[-2] if len(revisions) > 1 else StackRevision()
        self._previous: StackSpec = rollback_spec(self._before, revisions)
        current = {key: current_tasks(tasks) for key, tasks in state.tasks.items()}
        self._release = current_release(revisions, replace(state, tasks=current))

    def services(self) -> Iterator[WorkloadReport]:
        names = changed_services(self._revisions) | {self._newest.failure.service}
        for name, service in self._state.services.items():
            has_earlier_failure = name in self._migrated or aftermath(self._replicas(service))
            if name not in self._newest.spec_versions or not (name in names or has_earlier_failure):
                continue
            row = WorkloadReport(name=name, reason=self._reason(service))
            row.version = running_version(service, self._newest, self._state)
            row.is_down = _is_down(self._replicas(service))
            if row.version in {RUNNING_VERSION_PREVIOUS, RUNNING_VERSION_BOTH}:
                row.previous_revision = self._previous_revision(name)
            yield row

    def removed_services(self) -> Iterator[WorkloadReport]:
        retiring = {name for name, row in self._state.services.items() if phase(row).is_retiring}
        removed = {one.name for one in self._previous.services} - set(self._newest.spec_versions)
        for name in removed | retiring:
            if name not in retiring:
                reason = kinds.VERSION_KEPT(name, reason_text="the deployment has removed it")
                yield WorkloadReport(name=name, version=RUNNING_VERSION_NONE, reason=reason)
                continue
            replicas = self._replicas(self._state.services[name])
            waits = kinds.VERSION_KEPT(name, reason_text="it stays until a deployment succeeds")
            row = WorkloadReport(name=name, reason=aftermath(replicas) or waits)
            if current_tasks(replicas.all_tasks):
                row.is_down = _is_down(replicas)
                row.version = RUNNING_VERSION_PREVIOUS
                row.previous_revision = self._previous_revision(name)
            yield row

    def cron_jobs(self) -> Iterator[WorkloadReport]:
        restored = self._newest.rollback.restored
        before = {one.name: one for one in self._previous.cron_jobs}
        deployed = {one.name: one for one in self._newest.spec.cron_jobs}
        for name in before.keys() & restored.keys():
            yield WorkloadReport(
                name=name,
                version=RUNNING_VERSION_PREVIOUS,
                previous_revision=restored[name],
                reason=kinds.VERSION_RESTORED(name),
            )
        for name in deployed.keys() - restored.keys():
            has_new_image = any(
                self._newest.image_digests.get(image) != self._before.image_digests.get(image)
                for image in images_of(deployed[name].job.task)
            )
            if has_new_image or deployed[name] != before.get(name):
                reason = kinds.VERSION_KEPT(name, reason_text=self._why_kept(name))
                yield WorkloadReport(name=name, version=RUNNING_VERSION_NEW, reason=reason)

    def _replicas(self, service: Service) -> Replicas:
        return Replicas(service, self._state.tasks[service.id], self._state.nodes)

    def _previous_revision(self, name: str) -> int:
        """Return the revision of a previous version, or 0 if a command had made that version."""
        number = self._release.returned.get(name, self._release.revision.number)
        return 0 if number == self._newest.number else number

    def _reason(self, service: Service) -> Finding:  # noqa: PLR0911  one for each reason
        name = service.spec.name
        if name in self._migrated:
            return DATABASE_MAY_BE_MIGRATED(name)
        if phase(service).is_stopped:
            return kinds.VERSION_KEPT(name, reason_text="it is stopped")
        if running_version(service, self._newest, self._state) == RUNNING_VERSION_LATER:
            return kinds.VERSION_KEPT(name, reason_text="a command has updated it since")
        if finding := aftermath(self._replicas(service)):
            return finding
        if wait := dependency_wait(service):
            return kinds.VERSION_WAITING(name, services=", ".join(wait.waiting_for))
        if self._has_failed(service):
            return self._failure(service)
        if has_returned(service, self._newest):
            return self._return(service)
        return kinds.VERSION_KEPT(name, reason_text=self._why_kept(name))

    def _return(self, service: Service) -> Finding:
        """Return the reason of a service that has a rollback. Its tasks may not show that."""
        name = service.spec.name
        version = running_version(service, self._newest, self._state)
        if version not in {RUNNING_VERSION_NEW, RUNNING_VERSION_BOTH}:
            return kinds.VERSION_RESTORED(name)
        tasks = current_tasks(self._state.tasks[service.id])
        if any(task.spec_version < service.spec_version for task in tasks):
            return kinds.VERSION_KEPT(name, reason_text="its rollback has not replaced it yet")
        return kinds.VERSION_KEPT(name, reason_text="its rollback has led to the same version")

    def _has_failed(self, service: Service) -> bool:
        verdict = deployed_version(service, self._newest, self._state).verdict
        is_named = service.spec.name == self._newest.failure.service
        return is_named or verdict.outcome == REVISION_OUTCOME_FAILED

    def _failure(self, service: Service) -> Finding:
        verdict = deployed_version(service, self._newest, self._state).verdict
        replicas = self._replicas(service)
        failure = describe_failure(replicas, verdict)
        is_new = running_version(service, self._newest, self._state) == RUNNING_VERSION_NEW
        if failure.cause == "Terminated" and is_new and (changes := blocking_changes(replicas)):
            # `aftermath` has no finding while a task is up between its first two crashes.
            files, command = describe_changes(changes), replicas.rollback_command
            name = service.spec.name
            return STAYS_DOWN(name, state_text="stays down", changes=files, command=command)
        text = failure.text
        if service.proven_version and (obstacle := self._obstacle(service.spec.name)):
            text += f"; it was not rolled back: {obstacle}"
        return kinds.VERSION_FAILED(
            service.spec.name,
            cause=failure.cause,
            cause_text=text,
            remedy_text=failure.remedy,
        )

    def _obstacle(self, name: str) -> str:
        """Return why the automatic rollback has left a service as deployed, or ""."""
        entries = self._newest.rollback.services
        return next((entry.kept_because for entry in entries if entry.name == name), "")

    def _why_kept(self, name: str) -> str:
        if obstacle := self._obstacle(name):
            return obstacle
        if not self._before.number:
            return "it has no previous version"
        if not self._newest.HasField("rollback"):
            return "the stack's automatic rollback is off"
        return "it has not been rolled back"

    def next_step(self, rows: Sequence[WorkloadReport]) -> Finding:
        stack = self._newest.spec.name
        if self._newest.rollback.is_running:
            return kinds.ROLLBACK_RUNNING(stack)
        failed = self._most_urgent([row.reason for row in rows])
        on_changed_data = services_with_changed_data(self._revisions, self._state)
        on_changed_data.update(row.name for row in rows if row.reason.code in _DATA_FAILURES)
        for name in sorted(on_changed_data):
            if restore := way_back(self._state.services[name]):
                return _after_harmless_step(restore, failed)
        target = undo_target(self._revisions)
        if target and not on_changed_data and self._rollback_helps(rows):
            return kinds.ROLLBACK_AVAILABLE(stack, revision=target.number)
        failed.ClearField("message")  # its row has that
        return failed

    def _most_urgent(self, reasons: Sequence[Finding]) -> Finding:
        """Return a copy of the reason whose remedy comes first."""
        first = self._newest.failure.service
        failed_first = sorted(reasons, key=lambda reason: first not in reason.objects)
        for code in (*_DATA_FAILURES, kinds.VERSION_FAILED.code):
            for reason in failed_first:
                if reason.code == code:
                    return deepcopy(reason)
        remedies = (conversion_failure(volume)[1] for volume in self._state.volumes)
        remedy = next(filter(None, remedies), "correct the cause and deploy again")
        return kinds.VERSION_FAILED(cause="Other", cause_text="", remedy_text=remedy)

    def _rollback_helps(self, rows: Sequence[WorkloadReport]) -> bool:
        """Return whether new versions are left only because no automatic rollback was asked for."""
        if self._newest.HasField("rollback"):
            return False
        previous = {one.name for one in self._previous.services}
        updated = changed_services(self._revisions) & previous
        return any(row.name in updated and row.version != RUNNING_VERSION_PREVIOUS for row in rows)


def _is_down(replicas: Replicas) -> bool:
    runs_once = is_job(replicas.service) or runs_to_completion(replicas.service)
    return not runs_once and replicas.desired > 0 and not replicas.ready


def _after_harmless_step(restore: Finding, failed: Finding) -> Finding:
    """A restore loses writes, so the step first names what does not."""
    harmless = "deploy a corrected version"
    if failed.code == KEEPS_RUNNING.code:
        harmless = f"wait if {failed.objects[0]} is still starting, {harmless}"
    restore.message = f"{harmless}, or use the restore point from before the upgrade"
    return restore
