"""Counts a service's replicas, and classifies each of them. Nothing here depends on the time.

A replica is a slot (model/slots.py), so it counts once even while two tasks occupy it. A replica
that has exited with code 0 and is not restarted has completed: it is neither ready nor desired.

Every command imports this module through the SDK, so it imports little.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from functools import cached_property

from swarmpy.core.findings.causes import cause_of
from swarmpy.core.model.events import task_name, termination_reason
from swarmpy.core.model.node import is_down
from swarmpy.core.model.pod import CRASH_LOOP_THRESHOLD, crash_loop_message
from swarmpy.core.model.service import (
    REPLICATED_JOB,
    desired_replicas,
    is_current_version,
    is_exempt_from_updates,
    is_job,
    is_rolled_out,
    is_skipped,
    may_complete,
    mode_of,
    phase,
    recorded_job_status,
    restart_hint,
    runs_to_completion,
)
from swarmpy.core.model.slots import SlotKey, oldest_first, slot_key, slots_of
from swarmpy.core.model.task import (
    awaits_handover,
    fails_check,
    has_completed,
    has_failed,
    has_node,
    is_live,
    is_ready,
    is_terminated,
    is_unschedulable,
    is_up,
    occupies_slot,
    should_run,
)
from swarmpy.pb.causes_pb2 import CAUSE_INTERRUPTED
from swarmpy.pb.objects_pb2 import Node, Service, Task
from swarmpy.pb.types_pb2 import TASK_STATE_REJECTED, TASK_STATE_STARTING

FAILURES_ALLOWED = 3
"""A replica that crashes this often during a deployment fails the deployment."""


class ReplicaState(Enum):
    READY = auto()
    COMPLETED = auto()
    STARTING = auto()
    """It is starting, about to be restarted, or running but unready or unhealthy."""
    UNSCHEDULABLE = auto()
    NODE_DOWN = auto()
    ABANDONED = auto()
    """It has failed, and its restart policy allows no further attempt."""


def replica_state(service: Service, task: Task, node: Node | None) -> ReplicaState:
    """Classify a task that occupies its slot. `node` is its node, if that is known."""
    if _counts_as_ready(service, task, node):
        return ReplicaState.READY
    if has_finished(service, task):
        return ReplicaState.COMPLETED
    if is_terminated(task):
        return ReplicaState.STARTING if should_run(task) else ReplicaState.ABANDONED
    if is_unschedulable(task):
        return ReplicaState.UNSCHEDULABLE
    return ReplicaState.NODE_DOWN if is_down(node) else ReplicaState.STARTING


def _counts_as_ready(service: Service, task: Task, node: Node | None) -> bool:
    """A task that has to complete is judged by its exit code, whatever its health check says."""
    if task.status.failing_checks and fails_check(task):
        return is_up(task, node) and (is_job(service) or runs_to_completion(service))
    return is_up(task, node)


def has_finished(service: Service, task: Task) -> bool:
    """Return whether a task has exited with code 0 and is therefore not restarted."""
    return has_completed(task) and may_complete(service, task)


def is_updated(service: Service, task: Task) -> bool:
    """Return whether a task needs no update. Updates skip paused nodes and exempt slots."""
    return (
        is_current_version(service, task)
        or is_rolled_out(service)
        or is_exempt_from_updates(service, task.slot)
    )


def failing_task_id(tasks: Iterable[Task], spec_version: int) -> str:
    """Return the task whose logs best explain why a version fails or takes long, or ""."""
    started = (
        task
        for task in tasks
        if task.spec_version == spec_version and task.status.state >= TASK_STATE_STARTING
    )
    task = max(
        started,
        key=lambda task: (
            task.status.state != TASK_STATE_REJECTED,
            has_failed(task) or fails_check(task),
            has_completed(task) and not occupies_slot(task),
            is_live(task),
            not is_ready(task),
            oldest_first(task),
        ),
        default=None,
    )
    return "" if task is None else task.id


@dataclass(frozen=True, slots=True)
class Replica:
    """One occupied slot, as a deployment judges it: by its newest task."""

    service: Service
    task: Task
    """The newest task that occupies the slot."""
    history: Sequence[Task]
    """All tasks of the slot, oldest first."""
    state: ReplicaState

    @property
    def is_updated(self) -> bool:
        return is_updated(self.service, self.task)

    @property
    def is_converged(self) -> bool:
        """Whether it is updated and has completed, or is ready and need not complete."""
        must_complete = is_job(self.service) or runs_to_completion(self.service)
        is_serving = self.state is ReplicaState.READY and not must_complete
        return self.is_updated and (is_serving or self.state is ReplicaState.COMPLETED)

    @property
    def is_awaited(self) -> bool:
        """Whether a deployment waits for it. A global service's down nodes catch up later."""
        return bool(self.task.slot) or self.state is not ReplicaState.NODE_DOWN

    @property
    def is_unplaced(self) -> bool:
        """Whether it lacks a working node. One that waits for a stopping task will get one."""
        states = {ReplicaState.UNSCHEDULABLE, ReplicaState.NODE_DOWN}
        return self.state in states and not awaits_handover(self.task)

    def crashes(self) -> list[Task]:
        """Return the tasks of the current version that ended by their own fault, oldest first."""
        return [
            task
            for task in self.history
            if is_current_version(self.service, task)
            and (has_failed(task) or (has_completed(task) and not may_complete(self.service, task)))
            and cause_of(task.status) != CAUSE_INTERRUPTED
        ]

    def failure(self, crashes: Sequence[Task]) -> str:
        """Return why it fails a deployment, or "". `crashes` are those since that began."""
        if not is_current_version(self.service, self.task):
            return ""
        if is_live(self.task) and (message := crash_loop_message(self.task.status.containers)):
            return f"{task_name(self.task)}: {message}"
        if self.state is not ReplicaState.ABANDONED and len(crashes) < FAILURES_ALLOWED:
            return ""
        last = crashes[-1] if crashes else self.task
        times = f" {len(crashes)} times" if len(crashes) > 1 else ""
        return f"{task_name(last)} failed{times}: {termination_reason(last)}"


class Replicas:
    """The replicas of one service. The counts take one pass over its tasks; the rest is lazy.

    `tasks` are all of the service's tasks. A task whose node is not in `nodes` is assumed to be on
    a node that is up.
    """

    def __init__(self, service: Service, tasks: Iterable[Task], nodes: Mapping[str, Node]) -> None:
        self.service = service
        self.nodes = nodes
        self._is_job = is_job(service)
        self._is_skipped = is_skipped(service)
        tasks = () if self._is_skipped else tasks
        self.all_tasks = [
            task for task in tasks if not self._is_job or is_current_version(service, task)
        ]
        """All its tasks, including history; for a job, those of the current run."""
        self.tasks: list[Task] = []
        """The tasks that occupy a slot and have not completed."""
        finished: set[SlotKey] = set()
        for task in filter(occupies_slot, self.all_tasks):
            if has_finished(service, task):
                finished.add(slot_key(task))
            else:
                self.tasks.append(task)
        active = set(map(slot_key, self.tasks))
        self.occupied = len(active | finished)
        """The number of slots that have a task."""
        self.ready = len({slot_key(task) for task in self.tasks if self._is_up(task)})
        """The number of replicas with a ready task on a node that is not down."""
        self.completed = len(finished - active)
        if self._is_job:  # its record outlives its tasks
            self.completed = max(self.completed, recorded_job_status(service).completions)
        if self._is_skipped:
            self.completed = self.size

    @cached_property
    def size(self) -> int:
        """The number of replicas that the spec asks for; for a job, its completions.

        A global service has one on each node that has its task or, before it has any task, on each
        eligible node. Accounts that may not list nodes do not see their labels and taints.
        """
        service = self.service
        if (replicas := desired_replicas(service)) is not None:
            return replicas
        if mode_of(service) == REPLICATED_JOB:
            return service.spec.replicated_job.completions
        if self.occupied:
            return self.occupied
        from swarmpy.core.orchestrator.eviction import is_eligible_node  # noqa: PLC0415

        return sum(is_eligible_node(service.spec.task, node) for node in self.nodes.values())

    @property
    def desired(self) -> int:
        """The number of replicas that should be running, or that a job has yet to complete."""
        is_idle = self.service.removing or phase(self.service).is_stopped
        return 0 if is_idle else max(0, self.size - self.completed)

    @property
    def live(self) -> list[Task]:
        """The tasks that have not terminated, on nodes that are not down."""
        placed = (task for task in self.all_tasks if is_live(task) and has_node(task))
        return [task for task in placed if not is_down(self.nodes.get(task.node_id))]

    @property
    def progress(self) -> tuple[int, int]:
        """The pair that listings show: ready of desired, or for a job completed of size."""
        if self._is_job and not self.service.removing:
            return self.completed, self.size
        return self.ready, self.desired

    @property
    def lacks_tasks(self) -> bool:
        """Whether a replica has no task. A global service needs at least one to be deployed."""
        if self._is_skipped:
            return False
        if desired_replicas(self.service) is None and mode_of(self.service) != REPLICATED_JOB:
            return not any(replica.is_awaited for replica in self.slots)
        return max(self.occupied, self.completed) < self.size

    @property
    def blocked(self) -> str:
        """Why no task can be created or placed, or ""."""
        no_node = "no suitable node" if self.lacks_tasks and not self.size else ""
        return self.service.allocation_error or self.service.volume_error or no_node

    @property
    def has_outdated(self) -> bool:
        return any(is_live(task) and not is_updated(self.service, task) for task in self.tasks)

    @cached_property
    def pending(self) -> list[Task]:
        """The tasks that cannot be scheduled."""
        return list(filter(is_unschedulable, self.tasks))

    @cached_property
    def unsteady(self) -> list[Task]:
        """The tasks that are not ready, or are ready but may be in a crash loop."""
        return [
            task
            for task in self.tasks
            if not self._is_up(task)
            or task.previous.restarts >= CRASH_LOOP_THRESHOLD
            or crash_loop_message(task.status.containers)
        ]

    @cached_property
    def slots(self) -> list[Replica]:
        """The occupied slots, in order. A live task takes precedence over a terminated one."""
        return [
            Replica(self.service, task, slot.tasks, self.state_of(task))
            for slot in slots_of(self.all_tasks)
            if slot.holders
            for task in [max(reversed(slot.holders), key=is_live)]
        ]

    @property
    def restart_hint(self) -> str:
        """The advice if a replica exited with code 0 or failed its health check, or ""."""
        return next(filter(None, (restart_hint(self.service, task) for task in self.tasks)), "")

    @property
    def rolls_back_with_stack(self) -> bool:
        """Whether a rollback of its stack undoes the current version, and not one of its own."""
        service = self.service
        is_released = phase(service).is_retiring or service.released_version == service.spec_version
        return is_released and bool(self._stack_name)

    @property
    def rollback_command(self) -> str:
        """The command that undoes the current version, with the rest of its release."""
        if self.rolls_back_with_stack:
            return f"swarmpy stack rollback {self._stack_name}"
        return f"swarmpy service rollback {self.service.spec.name}"

    @property
    def _stack_name(self) -> str:
        return next((task.stack_name for task in self.all_tasks), "")

    def state_of(self, task: Task) -> ReplicaState:
        return replica_state(self.service, task, self.nodes.get(task.node_id))

    def _is_up(self, task: Task) -> bool:
        return _counts_as_ready(self.service, task, self.nodes.get(task.node_id))
