"""Summarizes tasks, services and nodes as a label, a colour ("tone") and a reason."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Literal, NamedTuple, TypeAlias

from swarmpy.core.container.messages import describe_exit_code
from swarmpy.core.model.enums import enum_value_name
from swarmpy.core.model.events import task_name, termination_reason
from swarmpy.core.model.node import is_down, is_drained, is_ready
from swarmpy.core.model.pod import CRASH_LOOP_THRESHOLD, crash_loop_message
from swarmpy.core.model.requests import reservations_of
from swarmpy.core.model.service import (
    REPLICATED_JOB,
    desired_replicas,
    is_job,
    may_complete,
    mode_of,
    recorded_job_status,
)
from swarmpy.core.model.task import (
    has_completed,
    has_failed,
    has_node,
    is_live,
    is_up,
    occupies_slot,
    should_run,
)
from swarmpy.core.orchestrator.restart import BACKOFF_RESET_MS
from swarmpy.dashboard.cache import SwarmState
from swarmpy.pb.objects_pb2 import (
    JOB_STATE_COMPLETE,
    JOB_STATE_FAILED,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLING_BACK,
    ROLLOUT_STATE_UPDATING,
    Node,
    Service,
    Task,
)
from swarmpy.pb.types_pb2 import AVAILABILITY_PAUSE, TASK_STATE_RUNNING, NodeState, TaskState

Tone: TypeAlias = Literal["bad", "warn", "info", "ok", "neutral"]
URGENCY: dict[Tone, int] = {"bad": 0, "warn": 1, "info": 2, "ok": 3, "neutral": 3}
"""Lists show the lowest first."""


class Status(NamedTuple):
    """In JSON this is an array."""

    label: str
    tone: Tone
    reason: str = ""


RUNNING = Status("running", "ok")
_ROLLOUTS = {
    ROLLOUT_STATE_UPDATING: Status("updating", "info"),
    ROLLOUT_STATE_ROLLING_BACK: Status("rolling back", "info"),
    ROLLOUT_STATE_PAUSED: Status("update paused", "warn"),
}


def name_of_task(state: SwarmState, task: Task) -> str:
    return task.pod.name or task_name(task, {task.node_id: state.hostname(task.node_id)})


def is_current(task: Task) -> bool:
    """Return whether a task is more than history: it holds its slot, or is still stopping."""
    return occupies_slot(task) or is_live(task)


def is_pending(task: Task) -> bool:
    return bool(task.pending_reason) and not has_node(task) and should_run(task)


def task_status(state: SwarmState, task: Task) -> Status:
    if not is_live(task):
        return _terminated_status(task)
    if has_node(task) and is_down(state.nodes.get(task.node_id)):
        tone: Tone = "bad" if occupies_slot(task) else "neutral"
        return Status("node down", tone, f"the node {state.hostname(task.node_id)} is down")
    if not occupies_slot(task):
        return Status("stopping", "neutral", task.eviction.reason)
    if task.status.containers and (message := crash_loop_message(task.status.containers)):
        return Status("crash loop", "bad", message)
    if task.status.state != TASK_STATE_RUNNING:
        return _starting_status(task)
    return Status("not ready", "warn", task.status.message) if task.status.unready else RUNNING


def _state_name(task: Task) -> str:
    return enum_value_name(TaskState.DESCRIPTOR, task.status.state)


def _terminated_status(task: Task) -> Status:
    if has_failed(task):
        return Status(_state_name(task), "bad", termination_reason(task))
    return Status(_state_name(task), "neutral", task.status.error)


def _starting_status(task: Task) -> Status:
    previous = task.previous
    if is_pending(task):
        return Status("pending", "warn", task.pending_reason)
    if previous.task_id and (previous.error or previous.exit_code):
        return Status("restarting", "bad", previous.error or describe_exit_code(previous.exit_code))
    return Status(_state_name(task), "info", task.status.error or task.status.message)


def _unstable_until_ms(task: Task) -> int:
    """A task in a crash loop runs for part of the time. Return when it counts as stable."""
    previous = task.previous
    if previous.restarts < CRASH_LOOP_THRESHOLD:
        return 0
    was_stable = previous.ended_at_ms - previous.started_at_ms >= BACKOFF_RESET_MS
    return 0 if was_stable else task.status.started_at_ms + BACKOFF_RESET_MS


@dataclass(frozen=True, slots=True)
class Tally:
    """What the tasks of a service amount to."""

    ready: int
    """For a job, the number of completed tasks."""
    wanted: int
    worst: Status
    """Of the tasks that hold a slot."""
    unstable_until_ms: int


def tally_of(state: SwarmState, service: Service) -> Tally:
    tasks = list(filter(occupies_slot, state.tasks_of(service)))
    completed = sum(has_completed(task) and may_complete(service, task) for task in tasks)
    if is_job(service):
        ready = max(completed, recorded_job_status(service).completions)
    else:
        ready = sum(is_up(task, state.nodes.get(task.node_id)) for task in tasks)
    wanted = desired_replicas(service)
    if mode_of(service) == REPLICATED_JOB:
        wanted = service.spec.replicated_job.completions
    elif wanted is None:
        wanted = len({task.node_id for task in tasks})
    worst = worst_of(task_status(state, task) for task in tasks)
    if not is_job(service) and 0 < wanted <= completed:
        worst = Status("complete", "neutral")
    return Tally(ready, wanted, worst, max(map(_unstable_until_ms, tasks), default=0))


def worst_of(statuses: Iterable[Status], default: Status = RUNNING) -> Status:
    return min(statuses, key=lambda status: URGENCY[status.tone], default=default)


def service_status(state: SwarmState, service: Service, now_ms: int) -> Status:
    tally = state.derived(service, tally_of)
    job = recorded_job_status(service)
    is_unstable = now_ms < tally.unstable_until_ms
    candidates = (
        (service.removing, Status("removing", "neutral")),
        (job.state == JOB_STATE_FAILED, Status("failed", "bad", job.message)),
        (job.state == JOB_STATE_COMPLETE, Status("complete", "neutral")),
        (service.allocation_error, Status("blocked", "bad", service.allocation_error)),
        (tally.worst.tone == "bad" or is_unstable, Status("failing", "bad", tally.worst.reason)),
        (tally.worst.label in {"pending", "complete"}, tally.worst),
        (service.paused, Status("updates paused", "warn")),
        (service.rollout.state in _ROLLOUTS, _ROLLOUTS.get(service.rollout.state, RUNNING)),
        (is_job(service), Status("running", "info")),
        (tally.worst.tone == "warn", tally.worst),
        (tally.ready < tally.wanted, Status("starting", "info", tally.worst.reason)),
        (not tally.wanted, Status("no replicas", "neutral")),
    )
    return next((status for applies, status in candidates if applies), Status("healthy", "ok"))


def node_status(node: Node) -> Status:
    status = node.status
    state = enum_value_name(NodeState.DESCRIPTOR, status.state)
    candidates = (
        (is_down(node), Status("down", "neutral" if is_drained(node) else "bad", status.message)),
        (not is_ready(node), Status(state, "warn", status.incompatibility or status.message)),
        (status.engine_silence, Status("engine down", "bad", status.engine_silence)),
        (status.disk_pressure, Status("disk full", "warn", status.disk_pressure)),
        (node.in_maintenance, Status("maintenance", "info")),
        (is_drained(node), Status("drained", "info")),
        (node.spec.availability == AVAILABILITY_PAUSE, Status("paused", "info")),
    )
    return next((found for applies, found in candidates if applies), Status("ready", "ok"))


@dataclass(frozen=True, slots=True)
class NodeLoad:
    """The tasks on a node that have not terminated, and what they reserve."""

    tasks: list[tuple[Task, Status]]
    """The most urgent first."""
    tones: Counter[Tone]
    nano_cpus: int
    memory_bytes: int


def load_of(state: SwarmState, node: Node) -> NodeLoad:
    live = [task for task in state.tasks_of(node) if is_live(task) and has_node(task)]
    tasks = [(task, task_status(state, task)) for task in live]
    tasks.sort(key=lambda item: (URGENCY[item[1].tone], item[0].service_name, item[0].slot))
    reserved = [reservations_of(task.spec) for task in live]
    return NodeLoad(
        tasks,
        Counter(status.tone for _, status in tasks),
        sum(item.nano_cpus for item in reserved),
        sum(item.memory_bytes for item in reserved),
    )
