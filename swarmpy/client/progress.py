"""The SDK's types that say how far services are from their desired state."""

from dataclasses import dataclass, field

from swarmpy.pb.objects_pb2 import (
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLING_BACK,
    ROLLOUT_STATE_UPDATING,
    CanaryStatus,
    RolloutState,
)
from swarmpy.pb.types_pb2 import TaskState

BEFORE = "before: "
"""Prefix of a task's reason when it is the failure of the task's predecessor."""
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
    unplaceable: str = ""
    """Why the update has ended before it stopped a task: the new one has no node."""
    is_stalled: bool = False
    """Whether the paused update continues by itself once its obstacle is gone."""
    is_skipped: bool = False
    """Whether it is a migration that a rollback restored. It counts as completed without a run."""
    rollback_command: str = field(default="", compare=False)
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
