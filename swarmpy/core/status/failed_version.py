"""Says in a few words how a version of a service has failed, and what to do about it."""

from typing import NamedTuple

from swarmpy.core.health.deployment import cannot_start_check, time_setting
from swarmpy.core.model.events import termination_reason
from swarmpy.core.model.service import is_job, is_stalled, runs_to_completion
from swarmpy.core.model.slots import oldest_first
from swarmpy.core.model.task import has_completed, has_failed
from swarmpy.core.status.replicas import Replicas
from swarmpy.pb.objects_pb2 import Task, Verdict


class Failure(NamedTuple):
    cause: str
    """A code: PausedByUser, Unplaceable, ErrorResponses, NeverHealthy, Terminated or Other."""
    text: str
    remedy: str


def describe_failure(replicas: Replicas, verdict: Verdict) -> Failure:  # noqa: PLR0911
    """Describe the failure of the version that has this verdict, also after its rollback."""
    service, name = replicas.service, replicas.service.spec.name
    correct = f"correct the cause and deploy again; swarmpy service logs {name} may show it"
    if service.paused:
        remedy = f"to continue, run: swarmpy service resume {name}"
        return Failure("PausedByUser", "a user has paused its updates", remedy)
    if verdict.is_unplaceable or service.rollout.unplaceable:
        remedy = "free resources or change the service, and deploy again"
        if is_stalled(service.rollout) or replicas.pending:
            remedy = f"it starts when a node can run it; swarmpy why {name} shows the obstacle"
        return Failure("Unplaceable", "no node can run the new version", remedy)
    if verdict.response_failure:
        return Failure("ErrorResponses", "the new version answered with 5xx", correct)
    tasks = [task for task in replicas.all_tasks if task.spec_version == verdict.spec_version]
    tasks.sort(key=oldest_first, reverse=True)
    for task in tasks:
        if _has_ended_by_itself(replicas, task):
            text = f"the new version failed: {termination_reason(task)}"
            return Failure("Terminated", text, replicas.restart_hint or correct)
    for task in tasks:
        if cannot_start_check(task.status):
            remedy = f"add the check's program to the image of {name}, or correct "
            remedy += "healthcheck.test, and deploy again"
            return Failure("NeverHealthy", "the new version's health check cannot start", remedy)
        if setting := time_setting(task.status):
            remedy = f"if {name} only starts slowly, raise {setting} and deploy again; "
            remedy += f"otherwise see swarmpy service logs {name}"
            return Failure("NeverHealthy", "the new version did not become healthy", remedy)
    text = verdict.message or "the new version failed"
    return Failure("Other", text, "correct the cause and deploy again")


def _has_ended_by_itself(replicas: Replicas, task: Task) -> bool:
    may_end = is_job(replicas.service) or runs_to_completion(replicas.service)
    return has_failed(task) or (has_completed(task) and not may_end)
