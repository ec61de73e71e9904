"""Explains the state of a task or service, for `swarmpy why`.

A pending task gets the result of every filter on every node, and a suggested fix. Any other task
gets a one-sentence description of what it is doing or waiting for.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from swarmpy.core.model.events import (
    describe_failing_check,
    down_node_hint,
    format_ms_as_seconds,
    start_hint,
    task_name,
    termination_reason,
)
from swarmpy.core.model.node import is_down
from swarmpy.core.model.service import (
    dependency_wait,
    desired_replicas,
    is_bare,
    is_skipped,
    is_stateful,
    phase,
    restart_hint,
    update_pause_reason,
)
from swarmpy.core.model.slots import slot_key
from swarmpy.core.model.task import (
    has_failed,
    is_being_stopped,
    is_ready,
    is_terminated,
    is_up,
    occupies_slot,
    should_run,
    since_ms,
)
from swarmpy.core.network.ports import closed_ports
from swarmpy.core.orchestrator.depends_on import describe_dependency, unmet_dependencies
from swarmpy.core.orchestrator.node_wait import next_wait_end_ms
from swarmpy.core.orchestrator.stop_first import is_held_indefinitely, may_be_running
from swarmpy.core.scheduler.colocation import Colocation
from swarmpy.core.scheduler.context import StackLookup
from swarmpy.core.scheduler.filters.base import Filter, TaskRequirements
from swarmpy.core.scheduler.filters.pipeline import (
    FILTERS,
    NODE_FILTERS,
    applicable_filters,
    pass_all,
)
from swarmpy.core.scheduler.node_info import NodeInfo, build_node_infos
from swarmpy.core.scheduler.pending_reason import nearest_miss, pending_reason, volume_bound_reason
from swarmpy.core.scheduler.place import is_pending
from swarmpy.core.scheduler.topology import TopologyIndex
from swarmpy.core.status.replicas import Replicas, has_finished
from swarmpy.core.status.service import NO_ELIGIBLE_NODE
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

_STATE_DESCRIPTIONS: Mapping[TaskState.ValueType, str] = {
    TASK_STATE_NEW: "is waiting for its addresses and volumes",
    TASK_STATE_PENDING: "is no longer needed",
    TASK_STATE_ASSIGNED: "is waiting to be accepted",
    TASK_STATE_ACCEPTED: "has been accepted",
    TASK_STATE_PREPARING: "is being prepared",
    TASK_STATE_READY: "is prepared and waiting to start",
    TASK_STATE_STARTING: "is started but not yet healthy",
    TASK_STATE_RUNNING: "is running",
}


def describe_task_state(
    task: Task, nodes: Mapping[str, NodeInfo], tasks: Iterable[Task], now_ms: int
) -> str:
    """Describe the task's state, without a subject: "is running on host-2"."""
    where = f" on {_name(task, nodes)}" if task.node_id else ""
    if is_terminated(task):
        verb = "failed" if has_failed(task) else "stopped"
        return (
            f"{verb}{where} {format_ms_as_seconds(_age_ms(task, now_ms))} ago: "
            f"{termination_reason(task)}"
        )
    if is_being_stopped(task):
        return f"is being stopped{where}"
    parts = [_STATE_DESCRIPTIONS.get(task.status.state, "is in an unknown state") + where]
    parts.extend(_wait_reasons(task, nodes, tasks, now_ms))
    if task.status.state != TASK_STATE_RUNNING:
        parts.extend(_previous_failure(task, tasks, now_ms))
    return "; ".join(parts)


def _wait_reasons(
    task: Task, nodes: Mapping[str, NodeInfo], tasks: Iterable[Task], now_ms: int
) -> Iterable[str]:
    if task.pending_reason:
        yield task.pending_reason
    if task.status.message and not is_ready(task):
        yield task.status.message
    if error := task.status.error or describe_failing_check(task.status):
        yield error
    if task.start_after_ms > now_ms and task.status.state <= TASK_STATE_READY:
        wait = format_ms_as_seconds(task.start_after_ms - now_ms)
        if is_held_indefinitely(task):
            yield from _at_most_one_waits(task, nodes, tasks)
        elif task.stop_first:
            yield f"starts when the previous task has stopped, in {wait} at the latest"
        else:
            yield f"starts in {wait}, after its restart delay"
    info = nodes.get(task.node_id)
    if info is not None and info.node.status.engine_silence:
        yield f"on {info.name} {info.node.status.engine_silence}; {start_hint(info.node, info.id)}"
    elif info is not None and info.node.status.state != NODE_STATE_READY:
        yield f"{info.name} is not responding"
        if task.volumes and task.slot and should_run(task) and is_down(info.node):
            yield f"it waits for its data there: {down_node_hint(info.node, info.id)}"


def _at_most_one_waits(
    task: Task, nodes: Mapping[str, NodeInfo], tasks: Iterable[Task]
) -> Iterable[str]:
    """Yield the tasks of the slot that must terminate first, and how to proceed without waiting."""
    for other in tasks:
        same_slot = other.service_id == task.service_id and slot_key(other) == slot_key(task)
        if other.id == task.id or not same_slot or not may_be_running(other):
            continue
        name, info = _name(other, nodes), nodes.get(other.node_id)
        if info is None or info.node.status.state != NODE_STATE_DOWN:
            yield f"starts when {task.name} on {name} has stopped"
        else:
            yield (
                f"starts when {task.name} on {name}, which is down, is known to have stopped: "
                f"{down_node_hint(info.node, info.id)}"
            )


def _previous_failure(task: Task, tasks: Iterable[Task], now_ms: int) -> Iterable[str]:
    """Yield the failure of the previous task in the same slot, if that task failed."""
    before = [
        other
        for other in tasks
        if other.service_id == task.service_id
        and slot_key(other) == slot_key(task)
        and other.id != task.id
        and is_terminated(other)
    ]
    last = max(before, key=since_ms, default=None)
    if last is not None and has_failed(last):
        yield (
            f"the previous task failed {format_ms_as_seconds(_age_ms(last, now_ms))} ago: "
            f"{termination_reason(last)}"
        )


def _age_ms(task: Task, now_ms: int) -> int:
    return max(0, now_ms - since_ms(task))


def _name(task: Task, nodes: Mapping[str, NodeInfo]) -> str:
    return nodes[task.node_id].name if task.node_id in nodes else task.node_id


MAX_TASKS_EXPLAINED = 20
"""Maximum number of tasks explained per service. Tasks that are not up come first."""


@dataclass(frozen=True, slots=True)
class ExplainInput:
    """The cluster state that explanations are computed from."""

    nodes: Sequence[Node]
    services: Sequence[Service]
    tasks: Sequence[Task]
    now_ms: int
    stacks: StackLookup = field(default_factory=StackLookup)
    node_wait_ms: int = 0
    """How long the tasks that are explained wait for a node that is down."""


def explain_task(task: Task, state: ExplainInput) -> Explanation:
    """Explain the state of one task."""
    explained = _explain(task, _ClusterView(state))
    hint = "".join(_hint(one, [task]) for one in state.services if one.id == task.service_id)
    return Explanation(summary=f"{task_name(task)} {explained.summary}{hint}", tasks=[explained])


def _hint(service: Service, tasks: Iterable[Task]) -> str:
    return next((f"; {hint}" for task in tasks if (hint := restart_hint(service, task))), "")


def explain_service(service: Service, state: ExplainInput) -> Explanation:
    """Explain the states of a service's tasks, or why it has none."""
    view = _ClusterView(state)
    own = [task for task in state.tasks if task.service_id == service.id]
    kept = sorted(  # those that need an explanation come first
        filter(occupies_slot, own), key=lambda task: (has_finished(service, task), view.is_up(task))
    )
    tasks = [_explain(task, view) for task in kept[:MAX_TASKS_EXPLAINED]]
    summary = _summary(service, kept, tasks, view)
    if pause_reason := update_pause_reason(service):
        summary += f"; updates are paused: {pause_reason}"
    if (wait := dependency_wait(service)) is not None:
        summary += f"; its update waits for {', '.join(wait.waiting_for)}" if kept else ""
        summary += f"; {wait.failure}" if wait.failure else ""
    if service.volume_error:
        summary += f"; {service.volume_error}"
    summary += _hint(service, kept)
    return Explanation(summary=summary, tasks=tasks)


def _summary(
    service: Service,
    kept: Sequence[Task],
    explained: Sequence[TaskExplanation],
    view: _ClusterView,
) -> str:
    name, state = service.spec.name, view.state
    if service.removing:
        return f"{name} is being removed; waiting for its tasks to stop"
    if phase(service).is_stopped:
        return f"{name} is stopped; to start it: swarmpy service start {name}"
    if service.allocation_error:
        return f"{name} is waiting for its ports: {service.allocation_error}"
    if not kept:
        return f"{name} has no tasks: {_no_tasks_reason(service, state)}"
    replicas = Replicas(service, kept, {node.id: node for node in state.nodes})
    return _replicas_summary(replicas, explained[0], view)


def _replicas_summary(replicas: Replicas, first: TaskExplanation, view: _ClusterView) -> str:
    service, name = replicas.service, replicas.service.spec.name
    ready, desired = replicas.ready, replicas.desired
    completed = f", and {replicas.completed} completed" if replicas.completed else ""
    if replicas.completed and not desired:
        return f"{name} has completed"
    if not (view.is_up(first.task) or has_finished(service, first.task)):
        detail = f"{task_name(first.task)} {first.summary}"
        return f"{name} has {ready} of {desired} tasks up{completed}; {detail}"
    if is_stateful(service) and ready < desired:
        return f"{name} has {ready} of {desired} tasks up; the next starts when these are ready"
    closed = "".join(f"; {text}" for text in closed_ports(service, view.state.nodes))
    notes = closed + _vip_note(service)
    return f"{name} is running: {ready} of {desired} tasks are up{completed}{notes}"


def _node_wait_note(task: Task, state: ExplainInput) -> str:
    if task.volumes or not should_run(task) or len(state.nodes) == 1:
        return ""
    nodes = {node.id: node for node in state.nodes}
    end_ms = next_wait_end_ms([task], nodes, state.node_wait_ms, state.now_ms)
    if end_ms is None:
        return ""
    left = format_ms_as_seconds(end_ms - state.now_ms)
    return f"; it may still run there, so it is not replaced for {left} (x-swarmpy.wait_for_node)"


def _vip_note(service: Service) -> str:
    if not service.virtual_address_error:
        return ""
    return (
        f"; no virtual address, so its name resolves to its tasks: {service.virtual_address_error}"
    )


def _no_tasks_reason(service: Service, state: ExplainInput) -> str:
    if is_skipped(service):
        return "it is a migration that a rollback restored, so it counts as completed"
    named = {other_service.spec.name: other_service for other_service in state.services}
    waits_for = unmet_dependencies(
        service,
        named.get,
        lambda other: [task for task in state.tasks if task.service_id == other.id],
        {node.id: node for node in state.nodes}.get,
    )
    if waits_for:
        awaited = (
            describe_dependency(dependency, named.get(dependency.service))
            for dependency in waits_for
        )
        return f"it is waiting until {' and '.join(awaited)}"
    mode = service.spec.WhichOneof("mode")
    if desired_replicas(service) == 0:
        return "it is scaled to 0"
    if is_bare(service) and any(task.service_id == service.id for task in state.tasks):
        return "it is a bare pod whose task was stopped; only a new version gets a new task"
    if mode in {"global", "global_job"}:
        return NO_ELIGIBLE_NODE
    return "they will be created as soon as its ports are allocated"


class _ClusterView:
    """Node usage and topology, computed once and shared by all explanations in one response."""

    def __init__(self, state: ExplainInput) -> None:
        self.state = state
        self.node_infos = build_node_infos(state.nodes, state.tasks, state.now_ms)
        self.colocation = Colocation(state.stacks, self.node_infos)
        services = {service.id: service for service in state.services}
        self._domains = TopologyIndex(self.node_infos.values(), services)

    def is_up(self, task: Task) -> bool:
        info = self.node_infos.get(task.node_id)
        return is_up(task, None if info is None else info.node)

    def requirements_of(self, task: Task) -> TaskRequirements:
        requirements = TaskRequirements.of(task)
        filters = applicable_filters(NODE_FILTERS, requirements)
        feasible = (
            info for info in self.node_infos.values() if pass_all(filters, requirements, info)
        )
        return requirements.with_topology(self._domains, feasible)


def _colocation_note(task: Task, view: _ClusterView) -> str:
    stack, key = view.colocation.stack_of(task.service_id), task.service_id
    if not (stack and key in stack.singles and view.is_up(task) and stack.preferred(key)):
        return ""
    info = view.node_infos[stack.preferred(key)[0]]
    if info.id == task.node_id:
        return "; its stack prefers this node (to spread it: x-swarmpy.colocate: false)"
    needs = view.requirements_of(task)
    failed = (one for one in applicable_filters(FILTERS, needs) if not one.passes(needs, info))
    reason = next((one.explain(needs, info) for one in failed), info.node.status.memory_pressure)
    reason = f"{task.bound_by} keeps it here" if task.bound_by else reason
    return f"; its stack prefers {info.name} ({reason or 'see swarmpy rebalance'})"


def _explain(task: Task, view: _ClusterView) -> TaskExplanation:
    state = view.state
    if not is_pending(task):
        text = describe_task_state(task, view.node_infos, state.tasks, state.now_ms)
        text += _node_wait_note(task, state)
        return TaskExplanation(task=task, summary=text + _colocation_note(task, view))
    requirements = view.requirements_of(task)
    filters = applicable_filters(FILTERS, requirements)
    nodes = [info for info in view.node_infos.values() if task.node_id in {"", info.node.id}]
    verdicts = [_verdict(filters, requirements, info) for info in nodes]
    if task.bound_by and not any(verdict.eligible for verdict in verdicts):
        summary = (
            "is pending: "
            f"{volume_bound_reason(requirements, task, view.node_infos.get(task.node_id))}"
        )
    elif task.node_id and not nodes:
        summary = f"is pending: its node {task.node_id} is not in the swarm"
    elif any(verdict.eligible for verdict in verdicts):
        summary = "is about to be scheduled"
    else:
        summary = f"is pending: {pending_reason(requirements, nodes)}"
    return TaskExplanation(
        task=task, summary=summary, nodes=verdicts, nearest_miss=nearest_miss(requirements, nodes)
    )


def _verdict(
    filters: Iterable[Filter], requirements: TaskRequirements, info: NodeInfo
) -> NodeVerdict:
    verdicts = [
        FilterVerdict(
            filter=check.name,
            passed=check.passes(requirements, info),
            reason=check.explain(requirements, info),
        )
        for check in filters
    ]
    return NodeVerdict(
        node_id=info.node.id,
        hostname=info.node.description.hostname,
        filters=verdicts,
        eligible=all(verdict.passed for verdict in verdicts),
    )
