"""Predicts which tasks a change will start, replace or stop, and the nodes that will get them.

It runs the real scheduler as if all new tasks were pending at once, next to the tasks that remain.
Before that, the first replacement of each service is placed as in the update: while the old tasks
still use their resources.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass, field, replace
from itertools import count, islice

from swarmpy.core.model.actions import AssignTask, SetPendingReason
from swarmpy.core.model.node import is_down
from swarmpy.core.model.pod import follows_kubernetes_rules
from swarmpy.core.model.service import (
    desired_replicas,
    desired_slots,
    is_skipped,
    mode_of,
    phase,
)
from swarmpy.core.model.slots import SlotKey, slot_key
from swarmpy.core.model.task import has_node, is_live, occupies_slot
from swarmpy.core.model.volumes import VolumeAffinity, VolumeLookup, follows_tasks, volume_uses
from swarmpy.core.network.loopback import stamp_claims
from swarmpy.core.orchestrator.eviction import is_eligible_node
from swarmpy.core.orchestrator.task_factory import is_current, near_data_of, new_task
from swarmpy.core.scheduler.context import SchedulingContext
from swarmpy.core.scheduler.node_info import NodeInfo, build_node_infos
from swarmpy.core.scheduler.place import Placement, place
from swarmpy.core.stack.port_forecast import PortState, loopback_notes, with_ports
from swarmpy.core.stack.retirement import stays_during_rollout
from swarmpy.core.storage.affinity import AffinityState, VolumeAffinityResolver
from swarmpy.core.update.image_pull import as_stopping
from swarmpy.core.update.strategies import keep_host_ports, keep_spread, starts_first
from swarmpy.pb.control_pb2 import TaskForecast
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import Node, Service, Stack, Task, TaskStatus, Volume
from swarmpy.pb.types_pb2 import TASK_STATE_ASSIGNED, TASK_STATE_PENDING


@dataclass(frozen=True, slots=True)
class ClusterSnapshot:
    """The cluster state that a forecast starts from."""

    nodes: Sequence[Node]
    tasks: Sequence[Task]
    context: SchedulingContext
    now_ms: int
    find_volume: VolumeLookup = lambda _name: None
    """Looks up a volume as it will be after the change."""
    ports: PortState = field(default_factory=PortState)
    users_of: Callable[[Volume], Iterable[Service]] = lambda _volume: ()
    name_volumes: Callable[[Task], None] = lambda _task: None
    """Gives a new task the anonymous volumes of its slot."""
    stack: Stack = field(default_factory=Stack)
    """The stack whose bind directories are planned."""


def forecast(
    services: Iterable[Service],
    cluster: ClusterSnapshot,
    report: Callable[[Finding], None] = lambda _: None,
) -> list[TaskForecast]:
    """Return a forecast for each of these new, updated or removed services whose tasks change."""
    own: dict[str, list[Task]] = {}
    for task in cluster.tasks:
        if occupies_slot(task):
            own.setdefault(task.service_id, []).append(task)
    services = with_ports(services, cluster.ports)
    changes = [_Change.of(service, own.get(service.id, []), cluster) for service in services]
    changes = [change for change in changes if change.created or change.stopped]
    gone = {task.id for change in changes for task in change.stopped}
    lingering = {service.id for service in services if stays_during_rollout(service)}
    staying = [x for x in cluster.tasks if x.id not in gone or x.service_id in lingering]
    node_infos = build_node_infos(cluster.nodes, staying, cluster.now_ms)
    names = {node.id: node.description.hostname or node.id for node in cluster.nodes}
    assigned: dict[str, str] = {}
    node_ids: dict[str, str] = {}
    reasons: dict[str, str] = {}
    created = [task for change in changes for task in change.created]
    stop_first = _place_first_replacements(changes, cluster)
    for placed in _placements(created, staying, node_infos, cluster):
        match placed:
            case AssignTask(task_id, node_id):
                assigned[task_id], node_ids[task_id] = names[node_id], node_id
            case SetPendingReason(task_id, reason):
                reasons[task_id] = reason
    for task in created:
        task.node_id = node_ids.get(task.id, "")
        rows = [use.volume for use in volume_uses(task, cluster.find_volume) if use.node_id]
        if task.id in reasons and rows and all(row and follows_tasks(row) for row in rows):
            reasons[task.id] += "; if another node has room, its volume moves there"
        if task.loopback_ports:
            stamp_claims(task, own.get(task.service_id, ()), cluster.now_ms)
    notes = loopback_notes(
        created, staying, services, cluster.nodes, cluster.ports, cluster.now_ms, report=report
    )
    forecasts = [change.to_forecast(assigned, reasons) for change in changes]
    for one in forecasts:
        one.stops_first = one.service in stop_first and not one.reason
        one.loopback_notes.extend(notes.get(one.service, ()))
    return forecasts


def _place_first_replacements(changes: Iterable[_Change], cluster: ClusterSnapshot) -> set[str]:
    """Make each first replacement prefer its node. Return the services that cannot start first."""
    first = [(change, *change.first) for change in changes if change.first is not None]
    if not first:
        return set()
    stopping = {old.id for change, old, _ in first if not change.starts_first}
    tasks = [as_stopping(task) if task.id in stopping else task for task in cluster.tasks]
    infos = build_node_infos(cluster.nodes, tasks, cluster.now_ms)
    probes = [
        deepcopy(new) for one, _, new in first if one.starts_first or not new.predecessor_node_id
    ]
    placements = _placements(probes, tasks, infos, cluster)
    node_ids = {one.task_id: one.node_id for one in placements if isinstance(one, AssignTask)}
    for _, old, new in first:
        new.predecessor_node_id = node_ids.get(new.id, old.node_id)
    return {one.service for one, _, new in first if one.starts_first and new.id not in node_ids}


def _placements(
    created: Iterable[Task],
    staying: Sequence[Task],
    node_infos: Mapping[str, NodeInfo],
    cluster: ClusterSnapshot,
) -> Iterator[Placement]:
    """Yield the placements of the new tasks.

    This takes several rounds, because the first task of a pinned volume decides where the others
    go.
    """
    pinned: dict[str, Volume] = {}

    def find(name: str) -> Volume | None:
        row = cluster.find_volume(name)
        return row and pinned.get(row.spec.name, row)

    def tasks_of(service_id: str) -> Iterable[Task]:
        return assigned.get(service_id) or cluster.context.stacks.tasks_of(service_id)

    assigned: dict[str, list[Task]] = {}
    stacks = replace(cluster.context.stacks, tasks_of=tasks_of, find_volume=find)
    waiting = {task.id: task for task in created}
    found: dict[str, VolumeAffinity] = {}
    while waiting:
        resolver = VolumeAffinityResolver(AffinityState(staying, find, cluster.users_of))
        found = {task_id: resolver.resolve(task) for task_id, task in waiting.items()}
        ready = {
            task_id: waiting[task_id]
            for task_id, affinity in found.items()
            if not affinity.conflict
        }
        for task_id, task in ready.items():
            found[task_id].apply_to(task)
            del waiting[task_id]
        before = len(pinned)
        for placed in place(ready.values(), node_infos, replace(cluster.context, stacks=stacks)):
            yield placed
            if isinstance(placed, AssignTask):
                task = ready[placed.task_id]
                stub = Task(node_id=placed.node_id, status=TaskStatus(state=TASK_STATE_ASSIGNED))
                assigned.setdefault(task.service_id, [stub])
                for use in volume_uses(task, find):
                    if use.awaits_first_task:
                        pinned[use.declared.spec.name] = _bound_to(use.declared, placed.node_id)
        if len(pinned) == before:
            break
    yield from (SetPendingReason(key, found[key].conflict) for key in waiting)


def _bound_to(volume: Volume, node_id: str) -> Volume:
    bound = Volume(node_ids=[node_id])
    bound.MergeFrom(volume)
    return bound


@dataclass(frozen=True, slots=True)
class _Change:
    """The tasks of one service that stop, and those that are created."""

    service: str
    stopped: Sequence[Task]
    created: Sequence[Task]
    first: tuple[Task, Task] | None = None
    """The first task on a node that is replaced, and its replacement."""
    starts_first: bool = False

    @classmethod
    def of(cls, service: Service, existing: Sequence[Task], cluster: ClusterSnapshot) -> _Change:
        name = service.spec.name
        if phase(service).is_leaving:
            return cls(name, existing, ())
        if is_skipped(service):
            return cls(name, (), ())
        slots = set(_slots(service, existing, cluster.nodes))
        up_to_date = {
            slot_key(task)
            for task in existing
            if is_current(service, task) or service.spec.update.on_delete
        } & slots
        waiting = {(0, node.id) for node in cluster.nodes if is_down(node)}
        stopped = [task for task in existing if slot_key(task) not in up_to_date | waiting]
        previous = {slot_key(task): task for task in stopped}
        created = [_pending_task(service, slot) for slot in sorted(slots - up_to_date)]
        surges, first = starts_first(service.spec.update, len(slots)), None
        for task in created:
            cluster.name_volumes(task)
            if (old := previous.get(slot_key(task))) is None:
                continue
            near_data_of(task, old)
            if has_node(old) and is_live(old) and not follows_kubernetes_rules(task.spec):
                if surges:
                    keep_spread(task, old, existing)
                else:
                    keep_host_ports(task, [old])
                first = first or (old, task)
        return cls(name, stopped, created, first, surges)

    def to_forecast(self, assigned: Mapping[str, str], reasons: Mapping[str, str]) -> TaskForecast:
        replaced = min(len(self.stopped), len(self.created))
        return TaskForecast(
            service=self.service,
            started=len(self.created) - replaced,
            replaced=replaced,
            stopped=len(self.stopped) - replaced,
            nodes=Counter(assigned[task.id] for task in self.created if task.id in assigned),
            reason=next((reasons[task.id] for task in self.created if task.id in reasons), ""),
        )


def _slots(service: Service, existing: Iterable[Task], nodes: Iterable[Node]) -> Iterable[SlotKey]:
    """Return the slots that a service will fill. A replicated service keeps its existing ones."""
    match mode_of(service):
        case "global" | "global_job":
            return [(0, node.id) for node in nodes if is_eligible_node(service.spec.task, node)]
        case "stateful":
            return [(slot, "") for slot in desired_slots(service)]
        case "replicated_job":
            job = service.spec.replicated_job
            size = min(job.completions, job.parallelism or job.completions)
            return [(slot, "") for slot in range(1, size + 1)]
        case _:
            size = desired_replicas(service) or 0
            held = sorted({slot_key(task) for task in existing})[:size]
            free = ((slot, "") for slot in count(1) if (slot, "") not in held)
            return [*held, *islice(free, size - len(held))]


def _pending_task(service: Service, key: SlotKey) -> Task:
    """Return the task that the orchestrator would create, in the PENDING state."""
    slot, node_id = key
    task = new_task(service, slot=slot, node_id=node_id)
    task.id = f"{service.id}.{slot or node_id}"
    task.status.state = TASK_STATE_PENDING
    return task
