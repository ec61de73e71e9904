"""Tells the user about tasks that keep running with a failing health check."""

from collections.abc import Iterator

from swarmpy.core.health.decision import replacement_wait_ms
from swarmpy.core.model.events import describe_failing_check, format_ms_as_seconds, task_name
from swarmpy.core.model.node import can_replace_tasks, is_down
from swarmpy.core.model.service import awaits_health
from swarmpy.core.model.task import is_live, is_ready, is_up, unhealthy_since_ms
from swarmpy.core.status.problem import Problem
from swarmpy.core.status.replicas import Replicas
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL, SEVERITY_WARNING
from swarmpy.pb.objects_pb2 import Task


def unhealthy_problems(replicas: Replicas) -> Iterator[Problem]:
    """Yield one problem for all such tasks of a service."""
    nodes = replicas.nodes
    failing = [
        task
        for task in replicas.tasks
        if task.status.failing_checks and is_live(task) and not is_down(nodes.get(task.node_id))
    ]
    if not failing:
        return
    task = max(failing, key=lambda one: bool(unhealthy_since_ms(one)))
    is_regression = task.health_rule.version_was_healthy or awaits_health(replicas.service)
    may_be_wrong = is_up(task, None) and not is_regression
    severity = SEVERITY_WARNING if replicas.ready or may_be_wrong else SEVERITY_CRITICAL
    others = f" and {len(failing) - 1} more" if len(failing) > 1 else ""
    traffic = "and gets traffic" if is_ready(task) else "without traffic"
    cause = (
        f"{task_name(task)}{others}: {describe_failing_check(task.status)}; "
        f"it keeps running {traffic}{_outlook(task, replicas)}"
    )
    yield Problem(severity, "Unhealthy", cause, _remedy(task))


def _outlook(task: Task, replicas: Replicas) -> str:
    if (wait_ms := replacement_wait_ms(task)) is None:
        return ""
    node = replicas.nodes.get(task.node_id)
    if node is not None and not can_replace_tasks(node):
        return ", because its node could not start it again"
    condition = ", once its dependencies are available" if task.health_rule.dependency_ids else ""
    return f", and can be replaced after {format_ms_as_seconds(wait_ms)} without a pass{condition}"


def _remedy(task: Task) -> str:
    """A change of the check replaces the task, so a start that is still in progress comes first."""
    name, check = task.service_name, task.status.failing_checks[0]
    logs = f"see swarmpy service logs {name}"
    if check.was_healthy:
        return (
            f"{logs}; if it hangs although all that it needs works: swarmpy service restart {name}"
        )
    if task.status.may_be_migrating:
        return f"{logs}, and wait: a restart or a deployment could interrupt a migration"
    wait = f"{logs}, and wait if it is still importing or recovering"
    if task.health_rule.version_was_healthy:
        return f"{wait}; if not, and all that it needs works: swarmpy service restart {name}"
    verb = "override" if check.is_from_image else "correct"
    return f"{wait}; if it works, {verb} healthcheck.test or set healthcheck.disable, and deploy"
