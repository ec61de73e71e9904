"""Computes how far services are from their desired state, as a pure function of watched state."""

from __future__ import annotations

from dataclasses import dataclass

from swarmpy.client.picture import Picture
from swarmpy.client.slots import Slot, is_left_over, slots_of
from swarmpy.core.model.events import task_name, termination_reason
from swarmpy.core.model.service import (
    GLOBAL,
    GLOBAL_JOB,
    REPLICATED_JOB,
    desired_replicas,
    is_job,
    mode_of,
    recorded_job_status,
    update_pause_reason,
)
from swarmpy.core.model.task import has_node, is_terminated
from swarmpy.pb.objects_pb2 import (
    JOB_STATE_FAILED,
    ROLLOUT_STATE_COMPLETED,
    ROLLOUT_STATE_NONE,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLED_BACK,
    ROLLOUT_STATE_ROLLING_BACK,
    ROLLOUT_STATE_UPDATING,
    RolloutState,
    Service,
    Task,
)
from swarmpy.pb.types_pb2 import TaskState

BEFORE = "before: "
"""Prefix of a task's reason when it is the failure of the task's predecessor."""
_SETTLED = {ROLLOUT_STATE_NONE, ROLLOUT_STATE_COMPLETED, ROLLOUT_STATE_ROLLED_BACK}
_IN_PROGRESS = {ROLLOUT_STATE_UPDATING, ROLLOUT_STATE_ROLLING_BACK}
_COUNT_LABELS = {
    ROLLOUT_STATE_UPDATING: "updated",
    ROLLOUT_STATE_PAUSED: "updated",
    ROLLOUT_STATE_ROLLING_BACK: "rolled back",
}


@dataclass(frozen=True, slots=True)
class TaskProgress:
    """The status of one slot's newest task."""

    task_id: str
    name: str
    """`service.slot`, or `service@node` for a global service."""
    state: TaskState.ValueType
    reason: str
    """Why the task is not running; empty if it is running or the reason is unknown."""
    node_id: str
    served: bool
    """The slot has reached its desired state."""
    unplaced: bool
    """The task is unschedulable, and `reason` explains why."""


@dataclass(frozen=True, slots=True)
class ServiceProgress:
    """The progress of one service."""

    service_id: str
    name: str
    running: int
    """Number of slots in their desired state; for a job, the number of completed slots."""
    wanted: int
    tasks: tuple[TaskProgress, ...]
    rollout: RolloutState.ValueType
    rollout_message: str
    undone: bool
    """The requested update failed and was rolled back."""
    blocked: str
    """Why no task can start, for example because a port is in use."""
    failing: str
    """Why the service is considered unhealthy."""
    done: bool
    is_job: bool

    @property
    def counted(self) -> str:
        """The label for the `running` count. During an update, old tasks may be running too."""
        if self.is_job:
            return "completed"
        return _COUNT_LABELS.get(self.rollout, "running")

    @property
    def unplaced(self) -> str:
        """The reason if every missing task is waiting for a node or port; otherwise empty."""
        if self.done:
            return ""
        if self.blocked:
            return f"{self.name}: {self.blocked}"
        missing = [task for task in self.tasks if not task.served]
        if missing and all(task.unplaced for task in missing):
            return f"{missing[0].name}: {missing[0].reason}"
        return ""


@dataclass(frozen=True, slots=True)
class Progress:
    """The progress of all services that are being waited for."""

    services: tuple[ServiceProgress, ...]

    @property
    def done(self) -> bool:
        """Whether every service has converged."""
        return all(service.done for service in self.services)

    @property
    def running(self) -> int:
        return sum(service.running for service in self.services)

    @property
    def wanted(self) -> int:
        return sum(service.wanted for service in self.services)

    @property
    def unplaced(self) -> str:
        """The reason if every unconverged service is waiting for a node or port; else empty."""
        reasons = [service.unplaced for service in self.services if not service.done]
        return reasons[0] if reasons and all(reasons) else ""


def service_progress(
    service: Service, picture: Picture, *, since_version: int, asked_spec_version: int
) -> ServiceProgress:
    """Return the progress of `service`.

    Failures up to `since_version` are ignored. A rollback counts as a failure only if it replaced
    the requested spec, whose version is `asked_spec_version`.
    """
    tasks = picture.tasks_of(service.id)
    slots = slots_of(service, tasks)
    wanted_slots = [slot for slot in slots if slot.is_wanted]
    running = sum(slot.is_served for slot in wanted_slots)
    wanted = _wanted(service, wanted_slots)
    rollout = service.rollout
    undone = (
        rollout.state == ROLLOUT_STATE_ROLLED_BACK and service.spec_version != asked_spec_version
    )
    has_left_over = not _is_updated(service) and any(is_left_over(service, task) for task in tasks)
    is_paused = service.paused and has_left_over
    ports_ready = service.ports_allocated or not service.spec.endpoint.ports
    return ServiceProgress(
        service_id=service.id,
        name=service.spec.name,
        running=running,
        wanted=wanted,
        tasks=tuple(_task_progress(slot) for slot in wanted_slots),
        rollout=ROLLOUT_STATE_PAUSED if is_paused else rollout.state,
        rollout_message=update_pause_reason(service) if is_paused else rollout.message,
        undone=undone,
        blocked=_blocked(service, slots),
        failing=_failing(service, slots, since_version),
        done=(
            running == wanted == len(wanted_slots)
            and not has_left_over
            and ports_ready
            and rollout.state in _SETTLED
            and not undone
        ),
        is_job=is_job(service),
    )


def _is_updated(service: Service) -> bool:
    """Return whether the newest spec was rolled out. Down or paused nodes catch up later."""
    is_over = service.rollout.state in _SETTLED - {ROLLOUT_STATE_NONE}
    return is_over and service.rollout.spec_version == service.spec_version


def _failing(service: Service, slots: list[Slot], since_version: int) -> str:
    """Return why the service is unhealthy. A job retries, so only its final failure counts."""
    if is_job(service):
        is_failed = recorded_job_status(service).state == JOB_STATE_FAILED
        return service.job.message if is_failed else ""
    failures = (reason for slot in slots if (reason := slot.unhealthy(since_version)))
    return "" if service.rollout.state in _IN_PROGRESS else next(failures, "")


def _wanted(service: Service, wanted_slots: list[Slot]) -> int:
    mode = mode_of(service)
    if (size := desired_replicas(service)) is not None:
        return size
    if mode == REPLICATED_JOB:
        return service.spec.replicated_job.completions
    return max(1, len(wanted_slots))


def _blocked(service: Service, slots: list[Slot]) -> str:
    if service.allocation_error:
        return service.allocation_error
    return "no suitable node" if mode_of(service) in {GLOBAL, GLOBAL_JOB} and not slots else ""


def _task_progress(slot: Slot) -> TaskProgress:
    task = slot.newest
    unplaced = not has_node(task) and bool(task.pending_reason)
    return TaskProgress(
        task_id=task.id,
        name=task_name(task),
        state=task.status.state,
        reason="" if slot.is_served else _reason(task, last_failure=_last_failure(slot)),
        node_id=task.node_id,
        served=slot.is_served,
        unplaced=unplaced,
    )


def _reason(task: Task, last_failure: str) -> str:
    if task.pending_reason and not has_node(task):
        return task.pending_reason
    if is_terminated(task):
        return termination_reason(task)
    return task.status.error or last_failure or task.status.message


def _last_failure(slot: Slot) -> str:
    """Return the failure of the previous task, which explains why this one is starting."""
    failures = [task for task in slot.failures() if task != slot.newest]
    return BEFORE + termination_reason(failures[-1]) if failures else ""
