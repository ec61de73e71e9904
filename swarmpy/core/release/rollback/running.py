"""Says which services a stack's newest revision has changed, and which version each one runs."""

from collections.abc import Sequence

from swarmpy.core.model.service import (
    dependency_wait,
    is_job,
    is_restored,
    runs_to_completion,
)
from swarmpy.core.model.task import is_serving, may_have_started, should_run
from swarmpy.core.release.composition import reported_release
from swarmpy.core.release.history import rollback_target
from swarmpy.core.release.outcome import StackState
from swarmpy.core.release.verdict import is_same_version
from swarmpy.core.storage.changed_data import assess
from swarmpy.pb.deployment_report_pb2 import (
    RUNNING_VERSION_BOTH,
    RUNNING_VERSION_LATER,
    RUNNING_VERSION_NEW,
    RUNNING_VERSION_NONE,
    RUNNING_VERSION_PREVIOUS,
    RunningVersion,
)
from swarmpy.pb.objects_pb2 import Revision, Service, StackRevision, Task


def changed_services(revisions: Sequence[StackRevision]) -> set[str]:
    """Return the names of the services whose version the newest revision has started."""
    newest = revisions[-1]
    before = revisions[-2] if len(revisions) > 1 else StackRevision()
    names = {entry.name for entry in newest.rollback.services}
    for name, version in newest.spec_versions.items():
        if version not in _versions_after(before, name):
            names.add(name)
    return names


def _versions_after(revision: StackRevision, name: str) -> set[int]:
    """Return the version that a revision deployed, and the one that its rollback restored."""
    deployed = revision.spec_versions.get(name, 0)
    restored = deployed + 1
    is_rolled_back = any(entry.name == name for entry in revision.rollback.services)
    if is_rolled_back and name in revision.rollback.restored:
        return {deployed, restored}
    return {deployed}


def deployed_version(service: Service, revision: StackRevision, state: StackState) -> Revision:
    """Return a service as a stack's revision has deployed it. It is empty if that has expired."""
    name = service.spec.name
    return state.verdicts.get((name, revision.spec_versions.get(name, 0)), Revision())


def has_returned(service: Service, revision: StackRevision) -> bool:
    """Return whether a service has been rolled back since a revision deployed it."""
    deployed = revision.spec_versions.get(service.spec.name, 0)
    return is_restored(service) and service.spec_version > deployed


def current_tasks(tasks: Sequence[Task]) -> list[Task]:
    """Return the tasks of a service that serve, or else those that are meant to."""
    return list(filter(is_serving, tasks)) or list(filter(should_run, tasks))


def running_version(
    service: Service, revision: StackRevision, state: StackState
) -> RunningVersion.ValueType:
    """Return the version of a service's `current_tasks`, compared with that of a revision.

    A job or a migration has the version of its spec, once that may start.
    """
    numbers = {task.spec_version for task in current_tasks(state.tasks[service.id])}
    if is_job(service) or runs_to_completion(service):
        if has_returned(service, revision) or dependency_wait(service):
            return RUNNING_VERSION_PREVIOUS
        numbers = {service.spec_version}
    versions = {_compare(service, number, revision, state) for number in numbers}
    if RUNNING_VERSION_LATER in versions:
        return RUNNING_VERSION_LATER
    if len(versions) > 1:
        return RUNNING_VERSION_BOTH
    return versions.pop() if versions else RUNNING_VERSION_NONE


def _compare(
    service: Service, number: int, revision: StackRevision, state: StackState
) -> RunningVersion.ValueType:
    """A restart and a rollback give a version another number, so the specs are compared."""
    name = service.spec.name
    deployed = revision.spec_versions.get(name, 0)
    version = state.verdicts.get((name, number))
    if number == deployed:
        return RUNNING_VERSION_NEW
    if version and is_same_version(version, deployed_version(service, revision, state)):
        return RUNNING_VERSION_NEW
    if number < deployed or number == service.restored_version:
        return RUNNING_VERSION_PREVIOUS
    restored = state.verdicts.get((name, service.restored_version))
    if version and restored and is_same_version(version, restored):
        return RUNNING_VERSION_PREVIOUS
    return RUNNING_VERSION_LATER


def undo_target(revisions: Sequence[StackRevision]) -> StackRevision | None:
    """Return the target of `stack rollback`, if that is what ran before the newest revision.

    Nothing is known about changes to the data since an earlier one.
    """
    target = rollback_target(revisions)
    if target is None:
        return None
    before = reported_release(revisions[-2], revisions)
    return target if before.revision.number == target.number else None


def services_with_changed_data(revisions: Sequence[StackRevision], state: StackState) -> set[str]:
    """Return the names of the changed services whose new version may have migrated any data.

    One whose previous version is back does not count, because that already runs on the data.
    """
    newest, names = revisions[-1], set()
    for name in changed_services(revisions) & state.services.keys():
        service = state.services[name]
        if running_version(service, newest, state) == RUNNING_VERSION_PREVIOUS:
            continue
        if _may_have_changed_data(service, newest.spec_versions.get(name, 0), state):
            names.add(name)
    return names


def _may_have_changed_data(service: Service, deployed: int, state: StackState) -> bool:
    tasks = state.tasks[service.id]
    started = [x for x in tasks if x.spec_version >= deployed and may_have_started(x)]
    if not started:
        return False
    if runs_to_completion(service) or any(task.may_migrate for task in started):
        return True
    has_previous_version = service.proven_version > 0
    return has_previous_version and not assess(service, tasks, state.nodes).is_allowed
