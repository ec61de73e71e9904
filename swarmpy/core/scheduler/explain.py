"""Explains the state of a task or service, for `swarmpy why`.

A pending task gets the result of every filter on every node, and a suggested fix. Any other task
gets a one-sentence description of what it is doing or waiting for.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from swarmpy.core.model.events import seconds, task_name, why_ended
from swarmpy.core.model.service import is_bare, is_stateful, size_of
from swarmpy.core.model.slots import key_of
from swarmpy.core.model.task import (
    has_failed,
    is_being_stopped,
    is_ended,
    is_ready,
    is_up,
    keeps_slot,
    since_ms,
)
from swarmpy.core.network.ports import closed_ports
from swarmpy.core.orchestrator.depends_on import in_words, unmet
from swarmpy.core.orchestrator.stop_first import may_run, waits_until_told
from swarmpy.core.scheduler.filters.base import Filter, Need
from swarmpy.core.scheduler.filters.pipeline import FILTERS, NODE_FILTERS, asked, pass_all
from swarmpy.core.scheduler.node_info import NodeTally, tally
from swarmpy.core.scheduler.pending_reason import bound_reason, nearest_miss, pending_reason
from swarmpy.core.scheduler.place import is_pending
from swarmpy.core.scheduler.topology import Domains
from swarmpy.core.update.status import why_halted
from swarmpy.pb.control_pb2 import Explanation, FilterVerdict, NodeVerdict, TaskExplanation
from swarmpy.pb.objects_pb2 import Node, Service, Task
from swarmpy.pb.types_pb2 import (
    NODE_STATE_DOWN,
    NODE_STATE_READY,
    TASK_STATE_ACCEPTED,
    TASK_STATE_ASSIGNED,
    TASK_STATE_NEW,
    TASK_STATE_PENDING,
    TASK_STATE_PREPARING,
    TASK_STATE_READY,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
    TaskState,
)

_DOES: Mapping[TaskState.ValueType, str] = {
    TASK_STATE_NEW: "is waiting for its addresses",
    TASK_STATE_PENDING: "is no longer needed",
    TASK_STATE_ASSIGNED: "is waiting to be accepted",
    TASK_STATE_ACCEPTED: "has been accepted",
    TASK_STATE_PREPARING: "is being prepared (pulling the image, creating the container)",
    TASK_STATE_READY: "is prepared and waiting to start",
    TASK_STATE_STARTING: "is started but not yet healthy",
    TASK_STATE_RUNNING: "is running",
}


def state_in_words(
    task: Task, nodes: Mapping[str, NodeTally], tasks: Iterable[Task], now_ms: int
) -> str:
    """Describe the task's state, without a subject: "is running on host-2"."""
    where = f" on {_name(task, nodes)}" if task.node_id else ""
    if is_ended(task):
        verb = "failed" if has_failed(task) else "stopped"
        return f"{verb}{where} {seconds(_age_ms(task, now_ms))} ago: {why_ended(task)}"
    if is_being_stopped(task):
        return f"is being stopped{where}"
    parts = [_DOES.get(task.status.state, "is in an unknown state") + where]
    parts.extend(_waits(task, nodes, tasks, now_ms))
    if task.status.state != TASK_STATE_RUNNING:
        parts.extend(_failed_before(task, tasks, now_ms))
    return "; ".join(parts)


def _waits(
    task: Task, nodes: Mapping[str, NodeTally], tasks: Iterable[Task], now_ms: int
) -> Iterable[str]:
    if task.pending_reason:
        yield task.pending_reason
    if task.status.message and not is_ready(task):
        yield task.status.message
    if task.status.error:
        yield task.status.error
    if task.start_after_ms > now_ms and task.status.state <= TASK_STATE_READY:
        wait = seconds(task.start_after_ms - now_ms)
        if waits_until_told(task):
            yield from _waits_alone(task, nodes, tasks)
        elif task.stop_first:
            yield f"starts when the previous task has stopped, in {wait} at the latest"
        else:
            yield f"starts in {wait}, after its restart delay"
    on = nodes.get(task.node_id)
    if on is not None and on.node.status.engine_silence:
        yield f"on {on.name} {on.node.status.engine_silence}"
    elif on is not None and on.node.status.state != NODE_STATE_READY:
        yield f"{on.name} is not responding"


def _waits_alone(
    task: Task, nodes: Mapping[str, NodeTally], tasks: Iterable[Task]
) -> Iterable[str]:
    """Yield the tasks of the slot that must terminate first, and how to proceed without waiting."""
    for other in tasks:
        same_slot = other.service_id == task.service_id and key_of(other) == key_of(task)
        if other.id == task.id or not same_slot or not may_run(other):
            continue
        name, on = _name(other, nodes), nodes.get(other.node_id)
        if on is None or on.node.status.state != NODE_STATE_DOWN:
            yield f"starts when {task.name} on {name} has stopped"
        else:
            yield (
                f"starts when {task.name} on {name}, which is down, is known to have stopped: "
                f"bring {name} back, or, if it is gone, run swarmpy node rm --force {name}"
            )


def _failed_before(task: Task, tasks: Iterable[Task], now_ms: int) -> Iterable[str]:
    """Yield the failure of the previous task in the same slot, if that task failed."""
    before = [
        other
        for other in tasks
        if other.service_id == task.service_id
        and key_of(other) == key_of(task)
        and other.id != task.id
        and is_ended(other)
    ]
    last = max(before, key=since_ms, default=None)
    if last is not None and has_failed(last):
        yield (f"the previous task failed {seconds(_age_ms(last, now_ms))} ago: {why_ended(last)}")


def _age_ms(task: Task, now_ms: int) -> int:
    return max(0, now_ms - since_ms(task))


def _name(task: Task, nodes: Mapping[str, NodeTally]) -> str:
    return nodes[task.node_id].name if task.node_id in nodes else task.node_id


TASKS_EXPLAINED = 20
"""Maximum number of tasks explained per service. Tasks that are not up come first."""


@dataclass(frozen=True, slots=True)
class Situation:
    """The cluster state that explanations are computed from."""

    nodes: Sequence[Node]
    services: Sequence[Service]
    tasks: Sequence[Task]
    now_ms: int


def explain_task(task: Task, situation: Situation) -> Explanation:
    """Explain the state of one task."""
    explained = _explain(task, _Board(situation))
    return Explanation(summary=f"{task_name(task)} {explained.summary}", tasks=[explained])


def explain_service(service: Service, situation: Situation) -> Explanation:
    """Explain the states of a service's tasks, or why it has none."""
    board = _Board(situation)
    own = [task for task in situation.tasks if task.service_id == service.id]
    kept = sorted((task for task in own if keeps_slot(task)), key=board.is_up)
    tasks = [_explain(task, board) for task in kept[:TASKS_EXPLAINED]]
    summary = _summary(service, kept, tasks, board)
    if halted := why_halted(service):
        summary += f"; updates are paused: {halted}"
    return Explanation(summary=summary, tasks=tasks)


def _summary(
    service: Service,
    kept: Sequence[Task],
    explained: Sequence[TaskExplanation],
    board: _Board,
) -> str:
    name, situation = service.spec.name, board.situation
    if service.removing:
        return f"{name} is being removed; waiting for its tasks to stop"
    if service.allocation_error:
        return f"{name} is waiting for its ports: {service.allocation_error}"
    if not kept:
        return f"{name} has no tasks: {_why_none(service, situation)}"
    running = sum(map(board.is_up, kept))
    if is_stateful(service) and running == len(kept) < service.spec.stateful.replicas:
        wanted = service.spec.stateful.replicas
        return f"{name} has {running} of {wanted} tasks up; the next starts when these are ready"
    if running == len(kept):
        closed = "".join(f"; {words}" for words in closed_ports(service, situation.nodes))
        notes = closed + _no_address(service)
        return f"{name} is running: {running} of {len(kept)} tasks are up{notes}"
    first = explained[0]
    return f"{name} has {running} of {len(kept)} tasks up; {task_name(first.task)} {first.summary}"


def _no_address(service: Service) -> str:
    if not service.virtual_address_error:
        return ""
    return (
        f"; no virtual address, so its name resolves to its tasks: {service.virtual_address_error}"
    )


def _why_none(service: Service, situation: Situation) -> str:
    named = {row.spec.name: row for row in situation.services}
    waits_for = unmet(
        service,
        named.get,
        lambda other: [task for task in situation.tasks if task.service_id == other.id],
        {node.id: node for node in situation.nodes}.get,
    )
    if waits_for:
        awaited = (in_words(wait, named.get(wait.service)) for wait in waits_for)
        return f"it is waiting until {' and '.join(awaited)}"
    mode = service.spec.WhichOneof("mode")
    if size_of(service) == 0:
        return "it is scaled to 0"
    if is_bare(service) and any(task.service_id == service.id for task in situation.tasks):
        return "it is a bare pod whose task was stopped; only a new version gets a new task"
    if mode in {"global", "global_job"}:
        return "no ready, active node satisfies its constraints and tolerations"
    return "they will be created as soon as its ports are allocated"


class _Board:
    """Node usage and topology, computed once and shared by all explanations in one response."""

    def __init__(self, situation: Situation) -> None:
        self.situation = situation
        self.tallies = tally(situation.nodes, situation.tasks, situation.now_ms)
        services = {service.id: service for service in situation.services}
        self._domains = Domains(self.tallies.values(), services)

    def is_up(self, task: Task) -> bool:
        on = self.tallies.get(task.node_id)
        return is_up(task, None if on is None else on.node)

    def need_of(self, task: Task) -> Need:
        need = Need.of(task)
        filters = asked(NODE_FILTERS, need)
        suited = (on for on in self.tallies.values() if pass_all(filters, need, on))
        return need.among(self._domains, suited)


def _explain(task: Task, board: _Board) -> TaskExplanation:
    situation = board.situation
    if not is_pending(task):
        words = state_in_words(task, board.tallies, situation.tasks, situation.now_ms)
        return TaskExplanation(task=task, summary=words)
    need = board.need_of(task)
    filters = asked(FILTERS, need)
    nodes = [on for on in board.tallies.values() if task.node_id in {"", on.node.id}]
    verdicts = [_verdict(filters, need, on) for on in nodes]
    if task.bound_by and not any(verdict.eligible for verdict in verdicts):
        summary = f"is pending: {bound_reason(need, task, board.tallies.get(task.node_id))}"
    elif task.node_id and not nodes:
        summary = f"is pending: its node {task.node_id} is not in the swarm"
    elif any(verdict.eligible for verdict in verdicts):
        summary = "is about to be scheduled"
    else:
        summary = f"is pending: {pending_reason(need, nodes)}"
    return TaskExplanation(
        task=task, summary=summary, nodes=verdicts, nearest_miss=nearest_miss(need, nodes)
    )


def _verdict(filters: Iterable[Filter], need: Need, on: NodeTally) -> NodeVerdict:
    verdicts = [
        FilterVerdict(filter=one.name, passed=one.passes(need, on), reason=one.sentence(need, on))
        for one in filters
    ]
    return NodeVerdict(
        node_id=on.node.id,
        hostname=on.node.description.hostname,
        filters=verdicts,
        eligible=all(verdict.passed for verdict in verdicts),
    )
