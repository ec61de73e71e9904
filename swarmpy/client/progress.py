"""Computes how far services are from their desired state, as a pure function of watched state."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from swarmpy.client.cache import ObjectCache
from swarmpy.core.findings.causes import warnings_of
from swarmpy.core.model.events import (
    describe_failing_check,
    node_name,
    task_name,
    termination_reason,
)
from swarmpy.core.model.service import (
    SETTLED_ROLLOUT_STATES,
    dependency_wait,
    is_job,
    is_skipped,
    is_stalled,
    phase,
    recorded_job_status,
    requests_ports,
    update_pause_reason,
)
from swarmpy.core.model.task import is_terminated
from swarmpy.core.status.replicas import Replica, Replicas, ReplicaState, failing_task_id
from swarmpy.pb.objects_pb2 import (
    JOB_STATE_FAILED,
    ROLLOUT_STATE_NONE,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLED_BACK,
    ROLLOUT_STATE_ROLLING_BACK,
    ROLLOUT_STATE_UPDATING,
    CanaryStatus,
    DependencyStatus,
    Node,
    RolloutState,
    Service,
)
from swarmpy.pb.types_pb2 import TaskState

BEFORE = "before: "
"""Prefix of a task's reason when it is the failure of the task's predecessor."""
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
    """The task is unschedulable or its node is down, and `reason` explains which."""


@dataclass(frozen=True, slots=True)
class ServiceProgress:
    """The progress of one service."""

    service_id: str
    name: str
    running: int
    """Number of updated replicas that are ready; for a job, the number of completed ones."""
    wanted: int
    """Number of replicas that should be running; for a job, its completions."""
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
    completed: int = 0
    """Number of replicas that have exited with code 0 and are not restarted."""
    phase: str = ""
    """What the update waits for: a canary, a node, the image's pull, or a possible migration."""
    canary: CanaryStatus | None = None
    """The canary of the awaited update, also after it has ended."""
    waiting_for: tuple[str, ...] = ()
    """The dependencies that keep the requested version from starting."""
    dependency_failure: str = ""
    """Why one of them will not reach its condition without a correction."""
    unplaceable: str = field(default="", kw_only=True)
    """Why the update has ended before it stopped a task: the new one has no node."""
    is_stalled: bool = field(default=False, kw_only=True)
    """Whether the paused update continues by itself once its obstacle is gone."""
    is_skipped: bool = field(default=False, kw_only=True)
    """Whether it is a migration that a rollback restored. It counts as completed without a run."""
    rollback_command: str = field(default="", kw_only=True, compare=False)
    """The command that undoes its current version."""
    has_outdated: bool = field(default=False, compare=False)
    """Whether tasks of an earlier version are still there."""
    failing_task_id: str = field(default="", compare=False)
    """The task whose logs best explain a failure or delay; empty once it has converged."""
    hint: str = field(default="", compare=False)
    """Advice if its tasks are restarted after exit code 0 or a failed health check."""
    has_loopback_ports: bool = field(default=False, compare=False)
    warnings: tuple[str, ...] = field(default=(), compare=False)
    """What the nodes report about its updated tasks, such as a limit that the engine discarded."""

    @property
    def counted(self) -> str:
        """The label for the `running` count. During an update, old tasks may be running too."""
        if self.is_job:
            return "completed"
        return _COUNT_LABELS.get(self.rollout, "updated" if self.has_outdated else "running")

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
    conversions: tuple[str, ...] = ()
    """A line for each volume that is being converted because the deployment changed its standby."""

    @property
    def done(self) -> bool:
        """Whether every service has converged, and every conversion has ended."""
        return not self.conversions and all(service.done for service in self.services)

    @property
    def running(self) -> int:
        return sum(service.running for service in self.services)

    @property
    def wanted(self) -> int:
        return sum(service.wanted for service in self.services)

    @property
    def unplaced(self) -> str:
        """The reason if every unconverged service is waiting for a node or port; else empty."""
        active = (one for one in self.services if not (one.done or one.waiting_for))
        reasons = [service.unplaced for service in active]
        return reasons[0] if reasons and all(reasons) else ""


def service_progress(
    service: Service, picture: ObjectCache, *, since_version: int, asked_spec_version: int
) -> ServiceProgress:
    """Return the progress of `service`.

    Failures up to `since_version` are ignored. A rollback counts as a failure only if it replaced
    the requested spec, whose version is `asked_spec_version`.
    """
    replicas = Replicas(service, picture.tasks_of(service.id), picture.tables["nodes"])
    return progress_of(replicas, since_version=since_version, asked_spec_version=asked_spec_version)


def progress_of(
    replicas: Replicas, *, since_version: int, asked_spec_version: int
) -> ServiceProgress:
    """Return the same as `service_progress`, for replicas that are already counted."""
    service, rollout = replicas.service, replicas.service.rollout
    updated = [replica for replica in replicas.slots if replica.is_updated]
    ready = sum(replica.state is ReplicaState.READY for replica in updated)
    undone = (
        rollout.state == ROLLOUT_STATE_ROLLED_BACK and service.spec_version != asked_spec_version
    )
    has_outdated = replicas.has_outdated
    is_paused = service.paused and has_outdated
    has_canary = rollout.HasField("canary") and service.version > since_version
    ports_ready = service.ports_allocated or not requests_ports(service)
    wait = dependency_wait(service) or DependencyStatus()
    done = (
        not replicas.lacks_tasks
        and (is_job(service) or replicas.occupied <= replicas.size)
        and all(replica.is_converged for replica in replicas.slots if replica.is_awaited)
        and not has_outdated
        and ports_ready
        and rollout.state in SETTLED_ROLLOUT_STATES
        and not undone
        and not (wait.waiting_for or service.dependencies.after_stop)
    )
    if phase(service).is_stopped:
        live = len(replicas.live)
        return ServiceProgress(
            service.id, service.spec.name, live, 0, (), ROLLOUT_STATE_NONE, "", undone=False,
            blocked="", failing="", done=not (live or replicas.tasks), is_job=False,
        )  # fmt: skip
    from swarmpy.core.status.fallback import pause_message  # noqa: PLC0415  not for listings
    from swarmpy.core.status.migrations import migration_phase  # noqa: PLC0415
    from swarmpy.core.status.update_phase import describe_phase  # noqa: PLC0415

    return ServiceProgress(
        service_id=service.id,
        name=service.spec.name,
        running=replicas.completed if is_job(service) else ready,
        wanted=replicas.progress[1],
        completed=replicas.completed,
        tasks=tuple(_task_progress(replica, replicas.nodes) for replica in updated),
        rollout=ROLLOUT_STATE_PAUSED if is_paused else rollout.state,
        rollout_message=update_pause_reason(service) if is_paused else pause_message(replicas),
        undone=undone,
        unplaceable=rollout.unplaceable if undone or rollout.state == ROLLOUT_STATE_PAUSED else "",
        is_stalled=is_stalled(rollout),
        is_skipped=is_skipped(service),
        rollback_command=replicas.rollback_command,
        phase=migration_phase(replicas) or describe_phase(replicas),
        canary=rollout.canary if has_canary else None,
        blocked=replicas.blocked,
        failing=_failing(replicas, since_version),
        done=done,
        has_outdated=has_outdated,
        has_loopback_ports=bool(service.spec.endpoint.loopback_ports),
        waiting_for=tuple(wait.waiting_for),
        dependency_failure=wait.failure,
        failing_task_id=""
        if done
        else wait.failed_task_id or failing_task_id(replicas.all_tasks, asked_spec_version),
        is_job=is_job(service),
        hint=replicas.restart_hint,
        warnings=tuple(sorted({text for one in updated for text in _warnings(one)})),
    )


def _failing(replicas: Replicas, since_version: int) -> str:
    """Return why the service is unhealthy. A job retries, so only its final failure counts."""
    service = replicas.service
    if is_job(service):
        is_failed = recorded_job_status(service).state == JOB_STATE_FAILED
        return service.job.message if is_failed else ""
    if service.rollout.state in _IN_PROGRESS:
        return ""
    return next(filter(None, (failure_since(item, since_version) for item in replicas.slots)), "")


def failure_since(replica: Replica, version: int) -> str:
    """Return why a replica fails a wait that began at a store version, or ""."""
    crashes = [] if replica.is_converged else replica.crashes()
    return replica.failure([task for task in crashes if task.version > version])


def _task_progress(replica: Replica, nodes: Mapping[str, Node]) -> TaskProgress:
    task = replica.task
    return TaskProgress(
        task_id=task.id,
        name=task_name(task),
        state=task.status.state,
        reason="" if replica.is_converged else _reason(replica, nodes),
        node_id=task.node_id,
        served=replica.is_converged,
        unplaced=replica.is_unplaced,
    )


def _reason(replica: Replica, nodes: Mapping[str, Node]) -> str:
    task = replica.task
    if replica.state is ReplicaState.UNSCHEDULABLE:
        return task.pending_reason
    if replica.state is ReplicaState.NODE_DOWN:
        return f"the node {node_name(nodes.get(task.node_id), task.node_id)} is down"
    if is_terminated(task):
        return termination_reason(task)
    if failure := describe_failing_check(task.status):
        return failure
    crashes = replica.crashes()  # the latest explains why this task is starting
    last_failure = BEFORE + termination_reason(crashes[-1]) if crashes else ""
    return task.status.error or last_failure or task.status.message


def _warnings(replica: Replica) -> list[str]:
    status = replica.task.status
    warnings = warnings_of(status)
    if status.failing_checks and replica.is_converged and replica.task.health_rule.is_waived:
        warnings.append("its health check is ignored, because the previous version never passed it")
    return warnings
