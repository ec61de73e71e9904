"""Relates a service's failed requests to the deployment or the rollback that began or ended them.

Only `status` uses this. Whether such responses fail a version is core/release/response_verdict.py.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from swarmpy.core.model.slots import oldest_first
from swarmpy.core.model.task import is_serving, is_terminated, readiness_since_ms, since_ms
from swarmpy.core.release.rollback.running import (
    changed_services,
    deployed_version,
    running_version,
    services_with_changed_data,
    undo_target,
)
from swarmpy.core.release.verdict import is_same_version
from swarmpy.core.status.crashes import has_crashed
from swarmpy.core.status.problem import Problem
from swarmpy.core.status.restore_point import with_way_back
from swarmpy.core.update.responses import PROBLEM_SHARE, Window
from swarmpy.manager.deploy.history.service_revisions import current_revision
from swarmpy.manager.deploy.history.stack_revisions import state_of
from swarmpy.manager.deploy.history.stored import releases_of
from swarmpy.pb.deployment_report_pb2 import RUNNING_VERSION_BOTH, RUNNING_VERSION_NEW
from swarmpy.pb.objects_pb2 import Service, Task, Verdict
from swarmpy.store.view import View

_NEW_VERSIONS: Final = frozenset({RUNNING_VERSION_NEW, RUNNING_VERSION_BOTH})


def revision_at_fault(
    view: View, routed: Service, reached: Iterable[Service], windows: Sequence[Window]
) -> int:
    """Return the number of the stack's newest revision if the errors began with it, or else 0.

    `reached` are the services that a request may pass. `windows` end with lasting errors.
    """
    revisions = releases_of(view, routed.stack_id)
    if not revisions:
        return 0
    newest, state = revisions[-1], state_of(view, routed.stack_id)
    working_ms = max((one.start_ms for one in windows if _is_working(one)), default=0)
    failing = [one for one in windows if one.all_5xx and one.start_ms > working_ms]
    if not failing or failing[0].end_ms <= newest.created_at_ms:
        return 0
    changed = changed_services(revisions)
    for service in reached:
        if service.stack_id == routed.stack_id and service.spec.name in changed:
            verdict = deployed_version(service, newest, state).verdict
            if _has_failed_from_start(verdict, working_ms, failing[0].start_ms):
                return newest.number
    return 0


def _is_working(window: Window) -> bool:
    return window.successes > 0 and window.all_5xx < PROBLEM_SHARE * window.requests


def _has_failed_from_start(verdict: Verdict, working_ms: int, failing_ms: int) -> bool:
    """Return whether requests last worked before a version was up, and failed on its probation."""
    if not verdict.succeeded_at_ms:
        return True
    return working_ms <= verdict.succeeded_at_ms and failing_ms < verdict.probation_until_ms


def with_way_out(view: View, service: Service, problem: Problem) -> Problem:
    """Add to the remedy of ErrorResponses how to undo the deployment with which they began."""
    if problem.reason != "ErrorResponses":
        return problem
    undo = way_out(view, service, service.error_responses.stack_revision)
    return problem._replace(remedy=f"{problem.remedy}; {undo}") if undo else problem


def revision_of_hang(view: View, service: Service) -> int:
    """Return the stack's newest revision number if the service hung during its probation, or 0."""
    revisions = releases_of(view, service.stack_id)
    if not revisions or undo_target(revisions) is None:
        return 0
    newest, hung_ms = revisions[-1], service.unanswered_since_ms
    if hung_ms < newest.created_at_ms or service.spec.name not in changed_services(revisions):
        return 0
    state = state_of(view, service.stack_id)
    if running_version(service, newest, state) not in _NEW_VERSIONS:
        return 0
    verdict = deployed_version(service, newest, state).verdict
    is_on_probation = not verdict.succeeded_at_ms or hung_ms < verdict.probation_until_ms
    return newest.number if is_on_probation else 0


def way_out(view: View, service: Service, revision_number: int) -> str:
    """Return how to undo the deployment with which a service began to fail, or "".

    There is no way after a rollback, or once another deployment has followed.
    """
    revisions = releases_of(view, service.stack_id)
    if not revisions or revisions[-1].number != revision_number:
        return ""
    newest, state = revisions[-1], state_of(view, service.stack_id)
    if newest.rollback.is_running or undo_target(revisions) is None:
        return ""
    if names := sorted(services_with_changed_data(revisions, state)):
        remedy = f"deploy a corrected version, because {names[0]} may have migrated data"
        return with_way_back(remedy, state.services[names[0]])
    changed = (state.services[x] for x in changed_services(revisions) & state.services.keys())
    versions = {running_version(row, newest, state) for row in changed}
    if newest.rollback.restored or versions.isdisjoint(_NEW_VERSIONS):
        return ""
    return f"to undo the deployment: swarmpy stack rollback {newest.spec.name}"


def has_only_restarted(view: View, service: Service, after_ms: int) -> bool:
    """Return whether commands have replaced a service's tasks since a time, with the same code."""
    started = (x for x in view.tasks.by("service_id", service.id) if x.status.started_at_ms)
    recent = [task for task in started if not is_terminated(task) or since_ms(task) >= after_ms]
    versions = {task.spec_version for task in recent}
    current = current_revision(view, service)
    if current is None or len(versions) < 2 or any(map(has_crashed, recent)):
        return False
    revisions = view.revisions.by("service_id", service.id)
    same = {row.verdict.spec_version for row in revisions if is_same_version(row, current)}
    return versions <= same


def has_changed_version(tasks: Sequence[Task], after_ms: int) -> bool:
    """Return whether the serving tasks of a service have replaced another version since a time."""
    serving = list(filter(is_serving, tasks))
    ended = [task for task in tasks if is_terminated(task) and task.status.started_at_ms]
    if not (serving and ended):
        return False
    replaced = max(ended, key=lambda task: (since_ms(task), oldest_first(task)))
    if any(task.spec_version == replaced.spec_version for task in serving):
        return False
    return max(since_ms(replaced), *map(readiness_since_ms, serving)) >= after_ms
