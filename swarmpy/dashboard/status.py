"""Summarizes tasks, services and nodes as a label, a colour ("tone") and a reason."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from functools import partial
from typing import Literal, NamedTuple

from swarmpy.core.container.messages import describe_exit_code
from swarmpy.core.model.enums import enum_value_name
from swarmpy.core.model.events import describe_failing_check, task_name, termination_reason
from swarmpy.core.model.node import is_down, is_drained, is_ready, task_obstacle
from swarmpy.core.model.pod import crash_loop_message
from swarmpy.core.model.requests import reservations_of
from swarmpy.core.model.task import (
    has_failed,
    has_node,
    is_live,
    is_unschedulable,
    occupies_slot,
)
from swarmpy.core.status.replicas import Replicas
from swarmpy.core.status.service import ServiceLookup, ServiceState, service_status
from swarmpy.dashboard.cache import SwarmState
from swarmpy.manager.health.gateway import gateway_problems
from swarmpy.pb.objects_pb2 import (
    REVISION_OUTCOME_FAILED,
    REVISION_OUTCOME_IN_PROGRESS,
    REVISION_OUTCOME_SUCCEEDED,
    REVISION_OUTCOME_SUPERSEDED,
    Node,
    RevisionOutcome,
    Service,
    Task,
)
from swarmpy.pb.types_pb2 import AVAILABILITY_PAUSE, TASK_STATE_RUNNING, NodeState, TaskState

type Tone = Literal["bad", "warn", "info", "ok", "neutral"]
URGENCY: dict[Tone, int] = {"bad": 0, "warn": 1, "info": 2, "ok": 3, "neutral": 3}
"""Lists show the lowest first."""


class Status(NamedTuple):
    """In JSON this is an array."""

    label: str
    tone: Tone
    reason: str = ""


RUNNING = Status("running", "ok")
_TONES: dict[ServiceState, Tone] = {
    ServiceState.FAILED: "bad",
    ServiceState.BLOCKED: "bad",
    ServiceState.FAILING: "bad",
    ServiceState.PENDING: "warn",
    ServiceState.UNHEALTHY: "warn",
    ServiceState.NOT_READY: "warn",
    ServiceState.UPDATE_PAUSED: "warn",
    ServiceState.ROLLED_BACK: "warn",
    ServiceState.UPDATES_PAUSED: "warn",
    ServiceState.ROLLING_BACK: "info",
    ServiceState.UPDATING: "info",
    ServiceState.WAITING: "info",
    ServiceState.RUNNING: "info",
    ServiceState.STARTING: "info",
    ServiceState.HEALTHY: "ok",
}
_OUTCOMES = {
    REVISION_OUTCOME_IN_PROGRESS: Status("in progress", "info"),
    REVISION_OUTCOME_SUCCEEDED: Status("succeeded", "ok"),
    REVISION_OUTCOME_FAILED: Status("failed", "bad"),
    REVISION_OUTCOME_SUPERSEDED: Status("superseded", "neutral"),
}


def outcome_status(outcome: RevisionOutcome.ValueType, message: str) -> Status | None:
    status = _OUTCOMES.get(outcome)
    return status and status._replace(reason=message)


def name_of_task(state: SwarmState, task: Task) -> str:
    return task.pod.name or task_name(task, {task.node_id: state.hostname(task.node_id)})


def is_current(task: Task) -> bool:
    """Return whether a task is more than history: it holds its slot, or is still stopping."""
    return occupies_slot(task) or is_live(task)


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
    return _readiness_status(task)


def _readiness_status(task: Task) -> Status:
    if failure := describe_failing_check(task.status):
        return Status("unhealthy", "warn", failure)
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
    if is_unschedulable(task):
        return Status("pending", "warn", task.pending_reason)
    if previous.task_id and (previous.error or previous.exit_code):
        return Status("restarting", "bad", previous.error or describe_exit_code(previous.exit_code))
    return Status(_state_name(task), "info", task.status.error or task.status.message)


def replicas_of(state: SwarmState, service: Service) -> Replicas:
    return state.derived(service, _count_replicas)


def _count_replicas(state: SwarmState, service: Service) -> Replicas:
    return Replicas(service, state.tasks_of(service), state.nodes)


def worst_of(statuses: Iterable[Status], default: Status = RUNNING) -> Status:
    return min(statuses, key=lambda status: URGENCY[status.tone], default=default)


def service_badge(state: SwarmState, service: Service, now_ms: int) -> Status:
    lookup = ServiceLookup(state.service_named, partial(replicas_of, state), state.verdict_of)
    status = service_status(service, lookup, now_ms)
    own = Status(status.state.value, _TONES.get(status.state, "neutral"), status.reason)
    errors = (Status("error responses", "warn", x.cause) for x in gateway_problems(status, now_ms))
    return worst_of([own, *errors])


def node_status(node: Node) -> Status:
    status, obstacle = node.status, task_obstacle(node)
    state = enum_value_name(NodeState.DESCRIPTOR, status.state)
    candidates = (
        (is_down(node), Status("down", "neutral" if is_drained(node) else "bad", status.message)),
        (not is_ready(node), Status(state, "warn", status.incompatibility or status.message)),
        (status.engine_silence, Status("engine down", "bad", status.engine_silence)),
        (obstacle, Status("cannot start tasks", "bad", obstacle.cause if obstacle else "")),
        (status.disk_pressure, Status("disk full", "warn", status.disk_pressure)),
        (status.memory_pressure, Status("low memory", "warn", status.memory_pressure)),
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
