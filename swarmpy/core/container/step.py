"""The inputs and outputs of the agent's task state machine: observed state and steps."""

from dataclasses import dataclass, field

from swarmpy.core.container.pod_container import PodObservation
from swarmpy.core.container.port_readiness import PortCheck
from swarmpy.core.container.probe import ProbeKind
from swarmpy.core.container.requests import DRAIN_TIMEOUT_S, OpenRequests
from swarmpy.core.container.state import Container
from swarmpy.core.model.pod import follows_kubernetes_rules
from swarmpy.core.storage.model import data_keys
from swarmpy.pb.health_pb2 import FailingCheck
from swarmpy.pb.objects_pb2 import Task, TaskStatus
from swarmpy.pb.specs_pb2 import ContainerSpec, EndpointSpec
from swarmpy.pb.types_pb2 import TASK_STATE_COMPLETE

DEFAULT_GRACE_S = 10.0
UNROUTE_MAX_S = 2.0
"""The longest that a stopping task waits for nodes to remove it from their routes."""
DRAIN_POLL_S = 0.2
"""How often a draining task checks its connections."""
IN_FLIGHT_S = 0.5
"""Additional time for requests that have already arrived; many programs drop them on stop.

A task that is known to have no client does not get it.
"""
RETRY_MIN_S = 0.5
RETRY_MAX_S = 30.0
MOUNT_CHECK_S = 0.5
"""How often a task checks whether an earlier container still uses its data."""
POLICY_CHECK_S = 0.5
POST_START = "post-start"
"""`PodObservation.busy` contains "NAME/post-start" while that hook runs."""


@dataclass(frozen=True, slots=True)
class MountCheck:
    """The result of `CheckMounts`."""

    at_ms: int
    wait_reason: str
    """Empty when the task may start."""


@dataclass(frozen=True, slots=True)
class ObservedState:
    """A node's local knowledge of one of its tasks."""

    status: TaskStatus
    """The last reported status."""
    container: Container | None = None
    """None if the task has no container."""
    engine_unreachable: bool = False
    """The engine did not respond, so `container` is unknown."""
    retry_at_ms: int = 0
    """After an engine failure, the earliest time for the next engine call."""
    has_dependencies: bool = True
    """The node has the configs, secrets and networks that the task refers to."""
    refused: str = ""
    """The error with which the runtime permanently rejected the task."""
    failed: str = ""
    """Why this node decided to stop the task."""
    stop_since_ms: int | None = None
    """When this node learned that the managers want the task stopped, or its second drain began."""
    unrouted_at_ms: int | None = None
    """When the task had been removed from the routes of all nodes."""
    requests: OpenRequests = field(default_factory=OpenRequests)
    """Known only while the task drains."""
    is_traffic_held: bool = False
    """Traffic to its service waits for the next ready task."""
    has_no_clients: bool = False
    """After the task was removed from the routes, its published ports had no connections."""
    policy_wait_reason: str = ""
    """Why the rules of its network policies may not exist yet; empty if they do."""
    mount_check: MountCheck | None = None
    """The latest one; None before the first."""
    port_check: PortCheck = field(default_factory=PortCheck)
    """Whether a plain task listens on its awaited ports."""
    clock_offset_ms: int = 0
    """How far the node's own clock is ahead of the managers'."""
    has_leader: bool = False
    """The task's assignment is from a session that is still open."""
    offline_since_ms: int | None = None
    """Since when the agent has no session; None unless it may restart this task for that reason."""
    pod: PodObservation = field(default_factory=PodObservation)
    """The state of a pod's containers. For a pod, `container` is None."""
    overdue_run_id: str = ""
    """A run that listens, and has yet to pass its health check long after its start."""
    may_be_migrating: bool = False
    """As in TaskStatus."""
    migration_seen_ms: int = 0
    """When that was last true. The limits for its ports and its health check count from then."""
    failing_checks: tuple[FailingCheck, ...] = ()
    """Set by `apply_health_rule`, like the next field."""
    is_withheld: bool = False
    """Because of those checks, the task must not get traffic."""


# --- steps


@dataclass(frozen=True, slots=True)
class Prepare:
    """Pull the image and create the container."""


@dataclass(frozen=True, slots=True)
class CheckMounts:
    """Find out whether an earlier container of the slot still uses the task's data."""


@dataclass(frozen=True, slots=True)
class Start:
    """Start a created container."""

    container: str = ""
    """The container's name in a pod; "" for a plain task."""


@dataclass(frozen=True, slots=True)
class AwaitExit:
    """Wait until a running container exits or its health changes."""


@dataclass(frozen=True, slots=True)
class Stop:
    """Send the stop signal, and kill the container after the grace period."""

    grace_s: float
    reason: str = ""
    """The reason, if this node decided to stop the task."""
    container: str = ""
    """As in `Start`. The container's pre-stop hook runs first, within the grace period."""


@dataclass(frozen=True, slots=True)
class Restart:
    """Restart an exited container in place."""

    container: str = ""
    """As in `Start`."""


@dataclass(frozen=True, slots=True)
class PostStart:
    """Run the post-start hook of a container of a pod."""

    container: str
    run_id: str


@dataclass(frozen=True, slots=True)
class RunProbe:
    """Run one probe attempt on a container of a pod."""

    container: str
    kind: ProbeKind
    run_id: str


@dataclass(frozen=True, slots=True)
class Remove:
    """Remove the task's containers."""


@dataclass(frozen=True, slots=True)
class Report:
    """Checkpoint this status, then send it to the managers."""

    status: TaskStatus


@dataclass(frozen=True, slots=True)
class Wait:
    """Wait until this time, or until something changes."""

    until_ms: int


@dataclass(frozen=True, slots=True)
class Idle:
    """Wait until the assignment changes."""


type PodStep = Start | Stop | Restart | PostStart | RunProbe
"""Steps that act on one container of a pod, concurrently with steps for the others."""
type Step = (
    Prepare | Start | AwaitExit | Stop | Remove | Report | Wait | Idle
    | Restart | PostStart | RunProbe | CheckMounts
)  # fmt: skip
ENGINE_STEPS = (Prepare, CheckMounts, Start, Stop, Remove, Restart)


def retry_delay_s(failures: int) -> float:
    """Return the back-off delay after this many consecutive engine failures."""
    return min(RETRY_MAX_S, RETRY_MIN_S * 2.0 ** min(failures - 1, 10))


def should_stop(task: Task) -> bool:
    """Return whether the task's desired state requires it to stop."""
    return task.desired_state > TASK_STATE_COMPLETE


def stop_grace_period_s(container: ContainerSpec) -> float:
    """Return a container's stop grace period in seconds."""
    return container.stop_grace_s or (0.0 if container.no_stop_grace else DEFAULT_GRACE_S)


def keeps_anonymous_volumes(task: Task, observed: ObservedState) -> bool:
    """Return whether a task has anonymous volumes that the next task of its slot inherits."""
    containers = filter(None, (observed.container, *observed.pod.containers.values()))
    has_any = any(container.has_anonymous_volumes for container in containers)
    return has_any and not follows_kubernetes_rules(task.spec)


def wait_for_policies(observed: ObservedState, now_ms: int) -> Step | None:
    """Return the step of a task that is due to start without its policy rules, or None."""
    if not (reason := observed.policy_wait_reason):
        return None
    return _report_waiting(observed, reason) or Wait(now_ms + int(POLICY_CHECK_S * 1000))


def _report_waiting(observed: ObservedState, reason: str) -> Report | None:
    status = TaskStatus()
    status.CopyFrom(observed.status)
    status.message = reason
    return None if status == observed.status else Report(status)


def wait_for_mounts(task: Task, observed: ObservedState, now_ms: int) -> Step | None:
    """Return the step of a task that is due to start and may share its data with an earlier
    container; None when it may start.
    """
    check = observed.mount_check
    if check is None:
        has_data = data_keys(task.spec) or keeps_anonymous_volumes(task, observed)
        return CheckMounts() if has_data else None
    if not check.wait_reason:
        return None
    if report := _report_waiting(observed, check.wait_reason):
        return report
    next_ms = check.at_ms + int(MOUNT_CHECK_S * 1000)
    return Wait(next_ms) if check.at_ms <= now_ms < next_ms else CheckMounts()


def wait_to_restart(task: Task, observed: ObservedState, now_ms: int) -> Step | None:
    """Return the step of a task that is due to restart in place; None when it may.

    With a leader, it has the checks of a first start. Without one, the node does not know which of
    the other writers are wanted.
    """
    if step := wait_for_policies(observed, now_ms):
        return step
    return wait_for_mounts(task, observed, now_ms) if observed.offline_since_ms is None else None


def drain_timeout_s(settings: Task | EndpointSpec) -> float:
    """Return how long a stopping task may keep running to finish its requests."""
    return settings.drain_timeout_s if settings.HasField("drain_timeout_s") else DRAIN_TIMEOUT_S
