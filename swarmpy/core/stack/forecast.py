"""Predicts which tasks a change will start, replace or stop, and the nodes that will get them.

It runs the real scheduler as if all new tasks were pending at once, next to the tasks that remain.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import count, islice

from swarmpy.core.allocator.volume_affinity import Homes
from swarmpy.core.model.actions import AssignTask, SetPendingReason
from swarmpy.core.model.node import is_down
from swarmpy.core.model.service import mode_of, size_of, wanted_slots
from swarmpy.core.model.slots import SlotKey, key_of
from swarmpy.core.model.task import keeps_slot
from swarmpy.core.model.volumes import Find, Home, uses
from swarmpy.core.orchestrator.eviction import takes_tasks
from swarmpy.core.orchestrator.task_factory import is_current, new_task
from swarmpy.core.scheduler.context import Around
from swarmpy.core.scheduler.node_info import NodeTally, tally
from swarmpy.core.scheduler.place import Placement, place
from swarmpy.pb.control_pb2 import TaskForecast
from swarmpy.pb.objects_pb2 import Node, Service, Task, Volume
from swarmpy.pb.types_pb2 import TASK_STATE_PENDING


@dataclass(frozen=True, slots=True)
class Swarm:
    """The cluster state that a forecast starts from."""

    nodes: Sequence[Node]
    tasks: Sequence[Task]
    around: Around
    now_ms: int
    find_volume: Find = lambda _name: None
    """Looks up a volume as it will be after the change."""


def forecast(services: Iterable[Service], swarm: Swarm) -> list[TaskForecast]:
    """Return a forecast for each of these new, updated or removed services whose tasks change."""
    own: dict[str, list[Task]] = {}
    for task in swarm.tasks:
        if keeps_slot(task):
            own.setdefault(task.service_id, []).append(task)
    changes = [_Change.of(row, own.get(row.id, []), swarm) for row in services]
    changes = [one for one in changes if one.made or one.ended]
    gone = {task.id for one in changes for task in one.ended}
    staying = [task for task in swarm.tasks if task.id not in gone]
    tallies = tally(swarm.nodes, staying, swarm.now_ms)
    names = {node.id: node.description.hostname or node.id for node in swarm.nodes}
    given: dict[str, str] = {}
    reasons: dict[str, str] = {}
    made = [task for one in changes for task in one.made]
    for placed in _placed(made, staying, tallies, swarm):
        match placed:
            case AssignTask(task_id, node_id):
                given[task_id] = names[node_id]
            case SetPendingReason(task_id, reason):
                reasons[task_id] = reason
    return [one.told(given, reasons) for one in changes]


def _placed(
    made: Iterable[Task], staying: Sequence[Task], tallies: Mapping[str, NodeTally], swarm: Swarm
) -> Iterator[Placement]:
    """Yield the placements of the new tasks.

    This takes several rounds, because the first task of a pinned volume decides where the others
    go.
    """
    pinned: dict[str, Volume] = {}

    def find(name: str) -> Volume | None:
        return pinned.get(name) or swarm.find_volume(name)

    waiting = {task.id: task for task in made}
    found: dict[str, Home] = {}
    while waiting:
        homes = Homes(staying, find)
        found = {task_id: homes.of(task) for task_id, task in waiting.items()}
        ready = {task_id: waiting[task_id] for task_id, home in found.items() if not home.conflict}
        for task_id, task in ready.items():
            found[task_id].ask_in(task)
            del waiting[task_id]
        before = len(pinned)
        for placed in place(ready.values(), tallies, swarm.around):
            yield placed
            if isinstance(placed, AssignTask):
                for use in uses(ready[placed.task_id], find):
                    if use.waits_for_a_node:
                        pinned[use.name] = _on(use.declared, placed.node_id)
        if len(pinned) == before:
            break
    for task_id in waiting:
        yield SetPendingReason(task_id, found[task_id].conflict)


def _on(volume: Volume, node_id: str) -> Volume:
    there = Volume(node_ids=[node_id])
    there.MergeFrom(volume)
    return there


@dataclass(frozen=True, slots=True)
class _Change:
    """The tasks of one service that stop, and those that are created."""

    service: str
    ended: Sequence[Task]
    made: Sequence[Task]

    @classmethod
    def of(cls, row: Service, present: Sequence[Task], swarm: Swarm) -> _Change:
        name = row.spec.name
        if row.removing:
            return cls(name, present, ())
        slots = set(_slots(row, present, swarm.nodes))
        right = {key_of(task) for task in present if is_current(row, task)} & slots
        waiting = {(0, node.id) for node in swarm.nodes if is_down(node)}
        ended = [task for task in present if key_of(task) not in right | waiting]
        return cls(name, ended, [_made(row, slot) for slot in sorted(slots - right)])

    def told(self, given: Mapping[str, str], reasons: Mapping[str, str]) -> TaskForecast:
        replaced = min(len(self.ended), len(self.made))
        return TaskForecast(
            service=self.service,
            started=len(self.made) - replaced,
            replaced=replaced,
            stopped=len(self.ended) - replaced,
            nodes=Counter(given[task.id] for task in self.made if task.id in given),
            reason=next((reasons[task.id] for task in self.made if task.id in reasons), ""),
        )


def _slots(service: Service, present: Iterable[Task], nodes: Iterable[Node]) -> Iterable[SlotKey]:
    """Return the slots that a service will fill. A replicated service keeps its existing ones."""
    match mode_of(service):
        case "global" | "global_job":
            return [(0, node.id) for node in nodes if takes_tasks(service.spec.task, node)]
        case "stateful":
            return [(slot, "") for slot in wanted_slots(service)]
        case "replicated_job":
            job = service.spec.replicated_job
            size = min(job.completions, job.parallelism or job.completions)
            return [(slot, "") for slot in range(1, size + 1)]
        case _:
            size = size_of(service) or 0
            held = sorted({key_of(task) for task in present})[:size]
            free = ((slot, "") for slot in count(1) if (slot, "") not in held)
            return [*held, *islice(free, size - len(held))]


def _made(service: Service, key: SlotKey) -> Task:
    """Return the task that the orchestrator would create, in the PENDING state."""
    slot, node_id = key
    task = new_task(service, slot=slot, node_id=node_id)
    task.id = f"{service.id}.{slot or node_id}"
    task.status.state = TASK_STATE_PENDING
    return task
