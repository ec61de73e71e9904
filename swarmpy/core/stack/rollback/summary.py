"""Tells the user what a stack has after its automatic rollback."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from swarmpy.core.model.service import (
    dependency_wait,
    desired_replicas,
    is_job,
    phase,
    runs_to_completion,
)
from swarmpy.core.model.task import is_serving, may_become_healthy
from swarmpy.core.routes.host_redirect import services_of
from swarmpy.core.stack.outcome import StackState
from swarmpy.core.stack.rollback.services import active_services
from swarmpy.core.stack.rollback.target import RollbackTarget, rollback_spec
from swarmpy.pb.objects_pb2 import ChangedService, Service

_PREVIOUS = "the previous version"


def summary(target: RollbackTarget, state: StackState, kept: Mapping[str, str]) -> str:
    """`kept` has the reason for each object, other than a changed service, that did not return."""
    report = target.newest.rollback
    groups: dict[str, list[str]] = {}
    for entry, service in active_services(report.services, state):
        if entry.kept_because or not (is_job(service) or runs_to_completion(service)):
            is_added = entry.name not in target.source_of(entry.name).spec_versions
            names = groups.setdefault(_what_runs(entry, service, state, is_added=is_added), [])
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
    if others:
        parts.append(f"still as deployed: {', '.join(others)}")
    return f"the stack now has {'; '.join(parts)}"


def _with_reason(name: str, reason: str) -> str:
    return f"{name} ({reason})" if reason else name


def _undone_source(target: RollbackTarget, entry: ChangedService) -> str:
    """Name the revision of a restored version that is newer than the last good one."""
    number = target.newest.rollback.restored.get(entry.name, 0)
    return f"that of revision {number}" if number > target.base.number else ""


def _what_runs(
    entry: ChangedService, service: Service, state: StackState, *, is_added: bool
) -> str:
    tasks = state.tasks[service.id]
    serving = {task.spec_version for task in tasks if is_serving(task)}
    runs_once = is_job(service) or runs_to_completion(service)
    if not (serving or runs_once):
        new = (task for task in tasks if task.spec_version > service.proven_version)
        return "no healthy task" if any(map(may_become_healthy, new)) else "no ready task"
    if not entry.kept_because or dependency_wait(service):
        return _PREVIOUS
    is_new = is_added or runs_once or service.spec_version in serving
    return "the new version" if is_new else _PREVIOUS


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
    for route in running.routes:
        if route not in previous.routes and changed.isdisjoint(services_of(route)):
            yield f"route {route.name}"
    known = {one.name for one in previous.cron_jobs}
    yield from (f"cron job {one.name}" for one in running.cron_jobs if one.name not in known)
