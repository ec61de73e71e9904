"""Writes the line of a stack's history that says what it had when its automatic rollback ended."""

from collections.abc import Iterator, Mapping

from swarmpy.core.model.service import (
    desired_replicas,
    is_job,
    phase,
    runs_to_completion,
)
from swarmpy.core.model.task import is_serving, may_become_healthy
from swarmpy.core.release.outcome import StackState
from swarmpy.core.release.rollback.running import has_returned, running_version
from swarmpy.core.release.rollback.services import active_services
from swarmpy.core.release.rollback.target import RollbackTarget, rollback_spec
from swarmpy.core.routes.host_redirect import services_of
from swarmpy.pb.deployment_report_pb2 import RUNNING_VERSION_PREVIOUS
from swarmpy.pb.objects_pb2 import ChangedService, Service, StackRevision

_PREVIOUS = "the previous version"
_NOT_RESTORED = "still as deployed: "


def summary(target: RollbackTarget, state: StackState, kept: Mapping[str, str]) -> str:
    """`kept` has the reason for each object, other than a changed service, that did not return."""
    report = target.newest.rollback
    groups: dict[str, list[str]] = {}
    for entry, service in active_services(report.services, state):
        if entry.kept_because or not (is_job(service) or runs_to_completion(service)):
            names = groups.setdefault(_what_runs(service, target.newest, state), [])
            names.append(
                _with_reason(entry.name, entry.kept_because or _undone_source(target, entry))
            )
    for name, row in state.services.items():
        if phase(row).is_retiring and phase(row).wants_tasks:
            groups.setdefault(_PREVIOUS, []).append(name)
    parts = [f"{text} of {', '.join(names)}" for text, names in sorted(groups.items())[::-1]]
    parts = parts or ["its previous version"]
    if cron_jobs := [x.name for x in target.previous.cron_jobs if x.name in report.restored]:
        parts.append(f"{_PREVIOUS} of these cron jobs: {', '.join(cron_jobs)}")
    others = [*(_with_reason(*one) for one in kept.items()), *_unrestored_settings(target)]
    for entry in report.services:
        changed = state.services.get(entry.name, Service())
        if phase(changed).is_stopped and not has_returned(changed, target.newest):
            others.append(_with_reason(entry.name, "it is stopped"))
    if others:
        parts.append(_NOT_RESTORED + ", ".join(others))
    return f"the stack now has {'; '.join(parts)}"


def not_restored(revision: StackRevision) -> str:
    """Return the part of a revision's summary that is not about versions, only for display."""
    return revision.rollback.summary.partition(_NOT_RESTORED)[2]


def _with_reason(name: str, reason: str) -> str:
    return f"{name} ({reason})" if reason else name


def _undone_source(target: RollbackTarget, entry: ChangedService) -> str:
    """Name the revision of a restored version that is newer than the last good one."""
    number = target.newest.rollback.restored.get(entry.name, 0)
    return f"that of revision {number}" if number > target.base.number else ""


def _what_runs(service: Service, newest: StackRevision, state: StackState) -> str:
    tasks = state.tasks[service.id]
    runs_once = is_job(service) or runs_to_completion(service)
    if not (runs_once or any(map(is_serving, tasks))):
        new = (task for task in tasks if task.spec_version > service.proven_version)
        return "no healthy task" if any(map(may_become_healthy, new)) else "no ready task"
    if running_version(service, newest, state) == RUNNING_VERSION_PREVIOUS:
        return _PREVIOUS
    return "the new version"


def _unrestored_settings(target: RollbackTarget) -> Iterator[str]:
    """Name the changes that are no part of a service's version."""
    newest, previous = target.newest, target.previous
    changed = {entry.name for entry in newest.rollback.services}
    before = {one.name: one for one in previous.services}
    for new in (one for one in newest.spec.services if one.name in before):
        old = before[new.name]
        if desired_replicas(Service(spec=old)) != desired_replicas(Service(spec=new)):
            yield f"the replica count of {new.name}"
        elif new.name not in changed and old != new:
            yield f"the settings of {new.name}"
    running = rollback_spec(newest, target.revisions)
    # A route goes without saying if one of its services is named as keeping its new version.
    staying = {entry.name for entry in newest.rollback.services if entry.kept_because}
    for route in running.routes:
        if route not in previous.routes and staying.isdisjoint(services_of(route)):
            yield f"route {route.name}"
    known = {one.name for one in previous.cron_jobs}
    yield from (f"cron job {one.name}" for one in running.cron_jobs if one.name not in known)
