"""A small synchronous cluster for testing decisions: real store and controllers, fake agents.

In each turn, every controller decides once per key and its actions are committed. The agents then
act on their tasks. When nothing changes any more, the clock jumps to the next pending deadline.
"""

import random
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from swarmpy.core.model.actions import AllocateTask, AssignTask
from swarmpy.core.model.service import is_pulling
from swarmpy.core.model.task import is_live, is_terminated, occupies_slot, should_run
from swarmpy.core.orchestrator.eviction import is_eligible_node
from swarmpy.core.storage.affinity import AffinityState, VolumeAffinityResolver
from swarmpy.manager.api.workloads.service_changes import set_spec
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.controllers.registry import ORCHESTRATION_CONTROLLERS
from swarmpy.manager.deploy.history.service_revisions import record_revision
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.pb.objects_pb2 import Cluster, Event, Node, Service, Task
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import (
    NODE_STATE_DOWN,
    NODE_STATE_READY,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_NEW,
    TASK_STATE_PENDING,
    TASK_STATE_READY,
    TASK_STATE_REJECTED,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    TaskState,
)
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View
from tests.support.builders import node, service

STOP_MS = 200
"""How long a task takes to stop."""
MAX_TURNS = 2000
"""If the cluster has not settled after this many turns, the controllers are in conflict."""
TASKS_MAX = 300


class ToyClock:
    """A clock that only changes when it is set."""

    def __init__(self) -> None:
        self.now_ms = 1_000_000

    def now(self) -> float:
        return self.now_ms / 1000

    def monotonic(self) -> float:
        return self.now()

    async def sleep(self, seconds: float) -> None:
        raise AssertionError(f"unexpected sleep of {seconds} s in a toy cluster")


@dataclass(frozen=True, slots=True)
class TaskBehavior:
    """How long a started task runs and how it terminates. A REJECTED task never starts."""

    runs_ms: int
    final_state: TaskState.ValueType = TASK_STATE_FAILED


def exits(after_ms: int, code: int = 1) -> TaskBehavior:
    return TaskBehavior(after_ms, TASK_STATE_FAILED if code else TASK_STATE_COMPLETE)


@dataclass
class ToyCluster:
    """`behaviors` sets, by image, how tasks terminate. Tasks of other images run forever."""

    node_count: int = 3
    behaviors: dict[str, TaskBehavior] = field(default_factory=dict)
    never_placed: set[str] = field(default_factory=set)
    """Images whose tasks are never scheduled."""
    controllers: tuple[type[Controller], ...] = ORCHESTRATION_CONTROLLERS
    on_commit: Callable[[ToyCluster], None] = lambda _: None
    """Called after every commit, to check invariants."""
    clock: ToyClock = field(default_factory=ToyClock)

    def __post_init__(self) -> None:
        self.ids = IdSource(random.Random(7))
        self.store = Store(self.clock, self.ids, guarded=True)
        self._index = 0
        self._controllers = [
            controller(self.store, self.clock, self.ids) for controller in self.controllers
        ]
        self._requeue_times: list[int] = []
        self._stop_since: dict[str, int] = {}
        with self.change() as tx:
            tx.clusters.create(Cluster(id="cluster"))
            for i in range(self.node_count):
                tx.nodes.create(node(f"n{i + 1}"))

    # --- user and host actions

    @property
    def view(self) -> View:
        return self.store.view

    @contextmanager
    def change(self) -> Iterator[Transaction]:
        tx = Transaction(self.view)
        yield tx
        if entry := tx.entry(self.ids.new_id(), self.clock.now_ms):
            self.apply(entry)

    def apply(self, entry: bytes) -> int:
        """Commit a transaction, as the Raft log would."""
        self._index += 1
        self.store.apply(self._index, entry)
        self.on_commit(self)
        return self._index

    def deploy(self, spec: ServiceSpec, service_id: str = "s1", stack_id: str = "") -> None:
        """Create a service or update its spec, as the control API does."""
        with self.change() as tx:
            if self.view.services.find(service_id) is None:
                row = service(service_id, spec)
                row.stack_id = stack_id
                record_revision(tx, tx.services.create(row), "created", self.ids)
                return
            with tx.services.edit(service_id) as row:
                set_spec(row, spec, self.view)
                record_revision(tx, row, "updated", self.ids)
                del row.ports[:]
                row.ports.extend(spec.endpoint.ports)
                row.ports_allocated = True

    def remove(self, service_id: str = "s1") -> None:
        with self.change() as tx, tx.services.edit(service_id) as row:
            row.removing = True

    @contextmanager
    def node(self, node_id: str) -> Iterator[Node]:
        with self.change() as tx, tx.nodes.edit(node_id) as row:
            yield row

    def crash(self, node_id: str) -> None:
        with self.node(node_id) as row:
            row.status.state = NODE_STATE_DOWN
            row.status.since_ms = self.clock.now_ms

    def revive(self, node_id: str) -> None:
        with self.node(node_id) as row:
            row.status.state = NODE_STATE_READY
            row.status.since_ms = self.clock.now_ms

    def kill(self, task: Task) -> None:
        self._report(task, TASK_STATE_FAILED)

    # --- queries

    def service(self, service_id: str = "s1") -> Service:
        return self.view.services.get(service_id)

    def tasks(self, service_id: str = "s1") -> list[Task]:
        """Return all tasks of a service, oldest first."""
        rows = self.view.tasks.by("service_id", service_id)
        return sorted(rows, key=lambda task: task.sequence)

    def holders(self, service_id: str = "s1") -> list[Task]:
        return [task for task in self.tasks(service_id) if occupies_slot(task)]

    def running(self, service_id: str = "s1") -> list[Task]:
        """Return the tasks that are RUNNING, should keep running, and are on a ready node."""
        return [
            task
            for task in self.tasks(service_id)
            if task.status.state == TASK_STATE_RUNNING
            and should_run(task)
            and self._is_node_ready(task.node_id)
        ]

    def images(self, service_id: str = "s1") -> list[str]:
        """Return the images of the running tasks, in slot order."""
        rows = sorted(self.running(service_id), key=lambda task: (task.slot, task.node_id))
        return [task.spec.containers[0].image for task in rows]

    def event_reasons(self) -> list[str]:
        """Return the reasons of all events so far."""
        return [event.reason for event in self.events()]

    def events(self) -> list[Event]:
        return list(self.view.events)

    # --- advancing time

    def settle(self, for_ms: int = 3_600_000) -> None:
        """Run until nothing changes any more, and for at most `for_ms` of virtual time."""
        end_ms = self.clock.now_ms + for_ms
        for _ in range(MAX_TURNS):
            assert len(self.view.tasks) < TASKS_MAX, "the number of tasks is unbounded"
            self._requeue_times = []
            if self.decide() | self.work():
                continue
            next_ms = min(self._deadlines(), default=end_ms)
            if next_ms > end_ms or self.clock.now_ms == end_ms:
                self.clock.now_ms = end_ms
                return
            self.clock.now_ms = next_ms
        raise AssertionError("the controllers do not converge")

    def decide(self) -> bool:
        """Run every controller once, and return whether any of them acted."""
        acted = False
        for controller in self._controllers:
            for key in list(controller.keys(self.view)):
                decision = controller.decide(self.view, key, self.clock.now_ms)
                acted |= bool(decision.actions)
                with self.change() as tx:
                    apply_actions(tx, decision.actions, self.ids, self.clock.now_ms)
                if decision.requeue_at_ms is not None:
                    self._requeue_times.append(decision.requeue_at_ms)
        return acted

    def _deadlines(self) -> Iterator[int]:
        """Yield the future times at which something is due."""
        now_ms = self.clock.now_ms
        deadlines = [*self._requeue_times]
        deadlines.extend(since_ms + STOP_MS for since_ms in self._stop_since.values())
        for task in self.view.tasks:
            behavior = self.behaviors.get(task.spec.containers[0].image)
            if task.status.state == TASK_STATE_RUNNING and behavior:
                deadlines.append(task.status.started_at_ms + behavior.runs_ms)
            if task.status.state == TASK_STATE_READY:
                deadlines.append(task.start_after_ms)
        return (deadline for deadline in deadlines if deadline > now_ms)

    def work(self) -> bool:
        """Advance each task by one step, as the allocator, the scheduler or its agent would."""
        worked = [self._work_on(task) for task in list(self.view.tasks) if is_live(task)]
        return self.pull_images() or any(worked)

    def pull_images(self) -> bool:
        """Complete the pulls that updates wait for, as the leader and the agents would."""
        pulling = [row.id for row in self.view.services if is_pulling(row)]
        for service_id in pulling:
            with self.change() as tx, tx.services.edit(service_id) as row:
                row.rollout.image_pull.complete = True
        return bool(pulling)

    def _work_on(self, task: Task) -> bool:
        state = task.status.state
        if state == TASK_STATE_NEW:
            return occupies_slot(task) and self._allocate(task)
        if state == TASK_STATE_PENDING:
            return occupies_slot(task) and self._place(task)
        if not self._is_node_ready(task.node_id):
            return False
        if not occupies_slot(task):
            return self._stop(task)
        return self._run(task)

    def _run(self, task: Task) -> bool:
        now_ms = self.clock.now_ms
        behavior = self.behaviors.get(task.spec.containers[0].image)
        if task.status.state < TASK_STATE_READY:
            rejected = behavior is not None and behavior.final_state == TASK_STATE_REJECTED
            return self._report(task, TASK_STATE_REJECTED if rejected else TASK_STATE_READY)
        if task.status.state == TASK_STATE_READY:
            return task.start_after_ms <= now_ms and self._report(task, TASK_STATE_RUNNING)
        over = behavior is not None and task.status.started_at_ms + behavior.runs_ms <= now_ms
        return over and behavior is not None and self._report(task, behavior.final_state)

    def _stop(self, task: Task) -> bool:
        since_ms = self._stop_since.setdefault(task.id, self.clock.now_ms)
        if self.clock.now_ms < since_ms + STOP_MS:
            return False
        del self._stop_since[task.id]
        return self._report(task, TASK_STATE_SHUTDOWN)

    def _place(self, task: Task) -> bool:
        if task.spec.containers[0].image in self.never_placed:
            return False
        eligible = [
            row.id
            for row in self.view.nodes
            if is_eligible_node(task.spec, row) and task.node_id in {"", row.id}
        ]
        if not eligible:
            return False
        node_id = min(eligible, key=self._load)
        with self.change() as tx:
            apply_actions(tx, [AssignTask(task.id, node_id)], self.ids, self.clock.now_ms)
        return True

    def _allocate(self, task: Task) -> bool:
        affinity = VolumeAffinityResolver(
            AffinityState(self.view.tasks, volume_finder(self.view))
        ).resolve(task)
        if affinity.conflict:
            return False
        with self.change() as tx:
            allocated = AllocateTask(task.id, (), affinity)
            apply_actions(tx, [allocated], self.ids, self.clock.now_ms)
        return True

    def _load(self, node_id: str) -> tuple[int, str]:
        rows = self.view.tasks.by("node_id", node_id)
        return (sum(not is_terminated(task) for task in rows), node_id)

    def _report(self, task: Task, state: TaskState.ValueType) -> bool:
        with self.change() as tx, tx.tasks.edit(task.id) as row:
            row.status.state = state
            row.status.since_ms = self.clock.now_ms
            if state == TASK_STATE_RUNNING:
                row.status.started_at_ms = self.clock.now_ms
            if state == TASK_STATE_REJECTED:
                row.status.error = "no registry has its image"
            if state == TASK_STATE_FAILED:
                row.status.exited = True
                row.status.exit_code = 1
        return True

    def _is_node_ready(self, node_id: str) -> bool:
        row = self.view.nodes.find(node_id)
        return row is not None and row.status.state == NODE_STATE_READY
