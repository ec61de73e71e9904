"""Defines what a crash is, and keeps the history of a service's crashes and memory kills.

The history is in the service's row, so it depends neither on the restart delay nor on the number
of old tasks that are kept. A new version starts with an empty one.
"""

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from swarmpy.core.container.messages import OUT_OF_MEMORY, describe_exit_code
from swarmpy.core.findings.causes import cause_in, cause_of
from swarmpy.core.model.events import task_name
from swarmpy.core.model.node import is_ready, needs_repair
from swarmpy.core.model.pod import all_containers
from swarmpy.core.model.requests import limits_of
from swarmpy.core.model.service import is_job, runs_to_completion
from swarmpy.core.model.task import has_failed, is_available, ran_ms, readiness_since_ms
from swarmpy.core.status.problem import Problem
from swarmpy.core.status.replicas import Replicas
from swarmpy.pb.causes_pb2 import (
    CAUSE_EXIT_CODE,
    CAUSE_INTERRUPTED,
    CAUSE_OUT_OF_MEMORY,
    CAUSE_UNHEALTHY,
)
from swarmpy.pb.monitoring_pb2 import SEVERITY_WARNING
from swarmpy.pb.objects_pb2 import CrashHistory, Node, Service, Task

WINDOW_MS: Final = 3_600_000
FREQUENT_INCIDENTS: Final = 3
INCIDENT_MS: Final = 30_000
"""A crash this soon after an incident belongs to it, unless the task had run for this long."""
MEMORY_KILL_INTERVAL_MS: Final = 600_000
"""The least time between two recorded kills of a service's child processes."""
NEIGHBOR_START_MS: Final = 600_000
"""A service that is not in `depends_on` excuses crashes only for this long while it starts."""


class Neighbor(NamedTuple):
    """Another service that this one may need: in its stack, on its networks or in `depends_on`."""

    replicas: Replicas
    is_declared: bool
    is_deployed_together: bool


def has_crashed(task: Task) -> bool:
    """Return whether a task failed by its own fault, and was not stopped from outside."""
    if not has_failed(task):
        return False
    code, cause = task.status.exit_code, cause_of(task.status)
    return cause == CAUSE_UNHEALTHY or (code != 0 and not is_from_outside(cause, code))


def is_from_outside(cause: int, exit_code: int) -> bool:
    return cause == CAUSE_INTERRUPTED or (cause == CAUSE_EXIT_CODE and exit_code in {137, 143})


def is_healthy_node(node: Node | None) -> bool:
    if node is None or not is_ready(node):
        return False
    return not (needs_repair(node) or node.status.memory_pressure)


def new_crash(old: Task, new: Task) -> str:
    """Describe the crash that a task's new status shows, or return ""."""
    if new.status.host_shutdown or not new.status.containers:
        is_new = has_crashed(new) and not has_failed(old)
        return _describe(new, "", new.status.error, cause_of(new.status)) if is_new else ""
    known_ms = {one.name: one.finished_at_ms for one in old.status.containers}
    for one in new.status.containers:
        exit_cause = describe_exit_code(one.exit_code) if one.exit_code else ""
        text = one.killed_because or (OUT_OF_MEMORY if one.oom_killed else exit_cause)
        was_offline = 0 < one.finished_at_ms <= new.status.offline_restarts.restarted_at_ms
        if old.status.host_shutdown or was_offline:
            continue  # a restart has erased the cause, which may be a reboot
        if text and one.finished_at_ms != known_ms.get(one.name, 0):
            cause = cause_of(one) or cause_in(text)
            if not is_from_outside(cause, one.exit_code):
                return _describe(new, one.name, text, cause)
    return ""


def _describe(task: Task, container: str, text: str, cause: int) -> str:
    spec = next((one for one in all_containers(task.spec) if container in {"", one.name}), None)
    limit_bytes = limits_of(task.spec, spec).memory_bytes if spec else 0
    if limit_bytes and cause == CAUSE_OUT_OF_MEMORY:
        text += f" of {limit_bytes / 2**20:g} MiB"
    return f"{task_name(task)}{container and f', container {container}'}: {text}"


def _is_within(time_ms: int, now_ms: int, span_ms: int) -> bool:
    return time_ms > 0 and abs(now_ms - time_ms) < span_ms  # the clock may have been set back


def _history(service: Service, now_ms: int) -> CrashHistory:
    """Return a copy of the current version's history, without the incidents that are too old."""
    history = CrashHistory(spec_version=service.spec_version)
    if service.crash_history.spec_version == service.spec_version:
        history.CopyFrom(service.crash_history)
    history.incidents_ms[:] = [x for x in history.incidents_ms if _is_within(x, now_ms, WINDOW_MS)]
    history.is_frequent &= bool(history.incidents_ms)
    return history


def with_crash(
    service: Service,
    task: Task,
    crash: str,
    node: Node | None,
    neighbors: Iterable[Neighbor],
    now_ms: int,
) -> CrashHistory | None:
    """Return the history with a crash on `node`, or None if that is no new incident."""
    history = _history(service, now_ms)
    if is_job(service) or runs_to_completion(service) or node is None or not is_healthy_node(node):
        return None
    has_run = ran_ms(task) >= INCIDENT_MS
    changes_ms = (node.status.since_ms, *(() if has_run else history.incidents_ms))
    if any(_is_within(at_ms, now_ms, INCIDENT_MS) for at_ms in changes_ms):
        return None
    if any(_may_be_the_cause(neighbor, now_ms) for neighbor in neighbors):
        return None
    history.incidents_ms[:] = [*history.incidents_ms, now_ms][-FREQUENT_INCIDENTS:]
    history.is_frequent |= len(history.incidents_ms) == FREQUENT_INCIDENTS
    history.last_crash = crash
    return history


def _may_be_the_cause(neighbor: Neighbor, now_ms: int) -> bool:
    """Return whether a neighbor is unavailable, or was so a moment ago."""
    other = neighbor.replicas
    is_done = other.completed and not other.desired
    if is_done or (is_job(other.service) and not neighbor.is_declared):
        return False
    up = (x for x in other.tasks if is_available(x) and is_healthy_node(other.nodes.get(x.node_id)))
    is_up = any(not _is_within(readiness_since_ms(task), now_ms, INCIDENT_MS) for task in up)
    if is_up and not runs_to_completion(other.service):
        return False
    is_starting = any(
        task.previous.failures < 2 and _is_within(task.created_at_ms, now_ms, NEIGHBOR_START_MS)
        for task in other.tasks
    )
    # Two services that crash at the same time must not excuse each other.
    is_crashing = bool(_history(other.service, now_ms).incidents_ms)
    return neighbor.is_declared or (is_starting and not is_crashing)


def with_memory_kill(service: Service, task: Task, now_ms: int) -> CrashHistory | None:
    """Return the history with the task's latest memory kill, or None if it has a recent one."""
    history, container = _history(service, now_ms), task.status.memory_kill_container
    if _is_within(history.memory_kill_ms, now_ms, MEMORY_KILL_INTERVAL_MS):
        return None
    history.memory_kill_ms = now_ms
    text = f"a process was {OUT_OF_MEMORY}"
    history.memory_kill = _describe(task, container, text, CAUSE_OUT_OF_MEMORY)
    return history


def crash_problems(replicas: Replicas, now_ms: int) -> Iterator[Problem]:
    """Yield at most one problem. It has the reason of a crash loop, so both share one message."""
    service, name = replicas.service, replicas.service.spec.name
    if not service.HasField("crash_history") or not replicas.desired or is_job(service):
        return
    history = _history(service, now_ms)
    if history.is_frequent:
        cause = f"it has crashed repeatedly within an hour; last crash: {history.last_crash}"
        remedy = f"swarmpy service ps {name}, and swarmpy service logs {name}"
        yield Problem(SEVERITY_WARNING, "TasksFailing", cause, remedy)
    elif _is_within(history.memory_kill_ms, now_ms, WINDOW_MS):
        remedy = "raise its memory limit, or make it use less memory"
        yield Problem(SEVERITY_WARNING, "TasksFailing", history.memory_kill, remedy)
