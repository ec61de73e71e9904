"""The actions that a decision can return. manager/controllers/apply_actions.py applies them."""

from collections.abc import Container, Iterable, Iterator
from dataclasses import dataclass, field

from swarmpy.core.model.events import RecordEvent
from swarmpy.core.model.volumes import NO_AFFINITY, VolumeAffinity
from swarmpy.pb.health_pb2 import HealthRule
from swarmpy.pb.http_pb2 import RouteBackend, RouteSpec, TaskPrefixes
from swarmpy.pb.objects_pb2 import (
    DependencyStatus,
    DeploymentFailure,
    JobStatus,
    NetworkAddress,
    Retirement,
    Revision,
    RevisionOutcome,
    RolloutStatus,
    Service,
    StackRevision,
    StackRollback,
    Task,
    Verdict,
    VirtualAddress,
    Volume,
)
from swarmpy.pb.specs_pb2 import BalancedPort
from swarmpy.pb.standby_pb2 import StandbyStatus, VolumeStorage
from swarmpy.pb.types_pb2 import TASK_STATE_REMOVE, PortConfig, TaskState
from swarmpy.pb.volume_move_pb2 import VolumeCopy, VolumeHold, VolumeMove


@dataclass(frozen=True, slots=True)
class CreateTask:
    """Create a task. Its id is empty and is generated when the action is applied.

    The task is not created if its service changes first, so a removed service gets no new tasks.
    """

    task: Task


@dataclass(frozen=True, slots=True)
class SetDesiredState:
    """Advance a task's desired state. It never moves backwards."""

    task_id: str
    state: TaskState.ValueType


@dataclass(frozen=True, slots=True)
class SetNodeNeeds:
    """Change whether a pending task needs a node that can use btrfs, or enforce policies."""

    task_id: str
    needs_snapshots: bool
    needs_policies: bool


@dataclass(frozen=True, slots=True)
class StartAt:
    """Change the time at which a delayed task may start."""

    task_id: str
    at_ms: int


@dataclass(frozen=True, slots=True)
class SetHealthRule:
    """Replace a task's health rule, or remove it."""

    task_id: str
    rule: HealthRule | None


@dataclass(frozen=True, slots=True)
class CompareData:
    """Ask the node of a running task whether that has changed its data so far."""

    task_id: str


@dataclass(frozen=True, slots=True)
class AdoptTask:
    """Move a task to a newer spec version that would have produced an identical task."""

    task_id: str
    spec_version: int


@dataclass(frozen=True, slots=True)
class AllocateTask:
    """Give a task its addresses and volume node affinity, and move it to PENDING."""

    task_id: str
    addresses: tuple[NetworkAddress, ...]
    affinity: VolumeAffinity = NO_AFFINITY


@dataclass(frozen=True, slots=True)
class AssignTask:
    """Permanently assign a PENDING task to a node, and bind its volumes to that node."""

    task_id: str
    node_id: str


@dataclass(frozen=True, slots=True)
class SetPendingReason:
    """Record why a task has no node or no address yet."""

    task_id: str
    reason: str


@dataclass(frozen=True, slots=True)
class Evict:
    """Request the eviction of a task from a node that could otherwise keep running it."""

    task_id: str
    reason: str
    """A verb phrase whose subject is the task: "was preempted by db"."""
    at_once: bool = False
    """Ignore the service's disruption budget."""
    starts_first: bool = False
    """Stop it only once its replacement is ready, whatever the service's update order is."""


@dataclass(frozen=True, slots=True)
class KeepOnNode:
    """Leave a displaced task where it is, and cancel its eviction."""

    task_id: str


@dataclass(frozen=True, slots=True)
class Nominate:
    """Reserve a node for a pending task, so that lower-priority tasks are not placed there."""

    task_id: str
    node_id: str


@dataclass(frozen=True, slots=True)
class EndReboot:
    """Remove a node's planned reboot, or mark it as overdue. Its evictions are withdrawn."""

    node_id: str
    is_overdue: bool = False


@dataclass(frozen=True, slots=True)
class SetMaintenance:
    """Open or close a node's maintenance window."""

    node_id: str
    is_open: bool


@dataclass(frozen=True, slots=True)
class EndTask:
    """Set the observed state of a task whose agent cannot report: ORPHANED, REJECTED or
    SHUTDOWN.
    """

    task_id: str
    state: TaskState.ValueType
    error: str


@dataclass(frozen=True, slots=True)
class DeleteTask:
    task_id: str


@dataclass(frozen=True, slots=True)
class AllocatePorts:
    """Set a service's published ports, or record why they cannot be allocated yet."""

    service_id: str
    ports: tuple[PortConfig, ...]
    error: str = ""
    loopback_ports: tuple[PortConfig, ...] = ()


@dataclass(frozen=True, slots=True)
class AllocateVirtualAddresses:
    """Replace a service's virtual IPs (VIPs), and record why any are missing."""

    service_id: str
    addresses: tuple[VirtualAddress, ...]
    error: str = ""


@dataclass(frozen=True, slots=True)
class AllocateBalancer:
    """Set a load balancer's addresses and ports, and record why any are missing."""

    balancer_id: str
    addresses: tuple[VirtualAddress, ...]
    ports: tuple[BalancedPort, ...]
    error: str = ""


@dataclass(frozen=True, slots=True)
class AllocateSubnet:
    network_id: str
    subnet: str
    ipv6_subnet: str = ""


@dataclass(frozen=True, slots=True)
class AllocateVxlanId:
    network_id: str
    vxlan_id: int


@dataclass(frozen=True, slots=True)
class SetRollout:
    """Record a rollout's status. With `revision`, also roll the service back to that revision."""

    service_id: str
    status: RolloutStatus
    revision: int = 0


@dataclass(frozen=True, slots=True)
class SetReplicas:
    """Set the replica count of a service."""

    service_id: str
    replicas: int


@dataclass(frozen=True, slots=True)
class SetJobStatus:
    """Record the status of a job's current run."""

    service_id: str
    status: JobStatus


@dataclass(frozen=True, slots=True)
class RemoveService:
    """Mark a service for removal. It is deleted after its tasks have stopped."""

    service_id: str


@dataclass(frozen=True, slots=True)
class SetRetirement:
    """Change the state of a service whose removal waits for its stack's deployment."""

    service_id: str
    retirement: Retirement


@dataclass(frozen=True, slots=True)
class CloseRetiringPorts:
    """Stop serving the ports that a service's spec no longer has."""

    service_id: str


@dataclass(frozen=True, slots=True)
class SetRestrictedParts:
    """Replace the parts of a route that have the access restrictions of another version."""

    route_id: str
    parts: tuple[RouteSpec, ...]


@dataclass(frozen=True, slots=True)
class SetTaskPrefixes:
    """Replace the prefix filters that a route has for the tasks of other versions."""

    route_id: str
    prefixes: tuple[TaskPrefixes, ...]


@dataclass(frozen=True, slots=True)
class SetStackRevision:
    """Record in a service's revision which of its stack's revisions has that version's routes."""

    revision_id: str
    number: int


@dataclass(frozen=True, slots=True)
class ProveRevision:
    """End the probation of a revision that has been restarted, and make it the rollback target."""

    service_id: str
    revision: Revision


@dataclass(frozen=True, slots=True)
class JoinRelease:
    """Make a service's current version a part of the stack's release that it has replaced."""

    service_id: str
    released_version: int
    rollback_target: Revision
    """The last working revision before that release. It is empty for a new service."""


@dataclass(frozen=True, slots=True)
class SetPreviousBackends:
    """Replace the backends that a route falls back to."""

    route_id: str
    backends: tuple[RouteBackend, ...]


@dataclass(frozen=True, slots=True)
class CreateRun:
    """Create a run of a cron job. Its id is empty and is generated when the action is applied.

    The run is not created if the cron job changes first.
    """

    run: Service


@dataclass(frozen=True, slots=True)
class RecordSchedule:
    """Record how far a cron job's schedule has been processed, and whether a run was started."""

    cron_job_id: str
    until_ms: int
    started_ms: int = 0
    quota_error: str = ""


@dataclass(frozen=True, slots=True)
class RemoveVolume:
    """Mark a volume for removal. It is deleted after its nodes have removed the data."""

    volume_id: str


@dataclass(frozen=True, slots=True)
class ReleaseVolume:
    """Keep a volume whose claim is deleted, for a new claim of the same name."""

    volume_id: str


@dataclass(frozen=True, slots=True)
class SetVolumeNodes:
    """Set the node of a bound volume, and the other nodes that hold its data."""

    volume_id: str
    node_id: str
    candidate_node_ids: tuple[str, ...]
    confirmed_at_ms: int
    identity: str | None = None
    """Of the data on that node. None keeps the identity, unless the node changes."""


@dataclass(frozen=True, slots=True)
class SetVolumeIdentity:
    """Record which data a bound volume has, and whether its node has lost that."""

    volume_id: str
    identity: str
    missing: str = ""
    found: str = ""
    """The identity of the volume that its node has instead, if any."""


@dataclass(frozen=True, slots=True)
class BindVolume:
    """Store a volume with a changed binding. It is created if its id is empty."""

    volume: Volume
    task_ids: tuple[str, ...]
    """The tasks that have mounted it while it was not recorded."""


@dataclass(frozen=True, slots=True)
class SetDependencyStatus:
    """Record whether a service's dependencies allow its current version to start."""

    service_id: str
    status: DependencyStatus


@dataclass(frozen=True, slots=True)
class SetAwaitedToCompletion:
    """Record whether another service waits until this one has completed."""

    service_id: str
    is_awaited: bool


@dataclass(frozen=True, slots=True)
class SetVolumeError:
    """Record why a service's volume cannot move with it, or with "" clear that."""

    service_id: str
    error: str


@dataclass(frozen=True, slots=True)
class SetVolumeHold:
    """Set a volume's hold, or with None end it."""

    volume_id: str
    hold: VolumeHold | None


@dataclass(frozen=True, slots=True)
class SetVolumeMove:
    """Record the state of a volume's move."""

    volume_id: str
    move: VolumeMove


@dataclass(frozen=True, slots=True)
class SetVolumeCopies:
    """Replace the records of the copies that moves have made of a volume or left behind."""

    volume_id: str
    copies: tuple[VolumeCopy, ...]


@dataclass(frozen=True, slots=True)
class SetVolumeStorage:
    """Record how a volume's authoritative copy is stored, and under which name."""

    volume_id: str
    storage: VolumeStorage.ValueType
    engine_name: str


@dataclass(frozen=True, slots=True)
class RewindVolume:
    """Record that a volume's data has gone back to an earlier time."""

    volume_id: str
    to_ms: int
    now_ms: int


@dataclass(frozen=True, slots=True)
class SetVolumeStandby:
    """Replace the status of a volume's standby copy. An empty one is not stored."""

    volume_id: str
    status: StandbyStatus


@dataclass(frozen=True, slots=True)
class SetVerdict:
    """Record the verdict of the service version that it names."""

    service_id: str
    verdict: Verdict


@dataclass(frozen=True, slots=True)
class SetRevisionOutcome:
    """Record the outcome of a stack revision's rollout."""

    revision_id: str
    outcome: RevisionOutcome.ValueType
    message: str
    failure: DeploymentFailure | None = None
    rollback: StackRollback | None = None
    """None keeps the stored one."""


@dataclass(frozen=True, slots=True)
class AddRecord:
    """Add a revision that says what a stack runs. The store gives it its id and its number."""

    revision: StackRevision


@dataclass(frozen=True, slots=True)
class DeleteRow:
    """Delete an object other than a task, such as a removed service that has no tasks left."""

    table: str
    row_id: str


type Action = (
    CreateTask
    | SetDesiredState
    | StartAt
    | SetNodeNeeds
    | AdoptTask
    | CompareData
    | SetHealthRule
    | AllocateTask
    | AssignTask
    | SetPendingReason
    | Evict
    | KeepOnNode
    | Nominate
    | EndTask
    | DeleteTask
    | SetMaintenance
    | EndReboot
    | AllocatePorts
    | AllocateVirtualAddresses
    | AllocateBalancer
    | AllocateSubnet
    | AllocateVxlanId
    | SetRollout
    | SetReplicas
    | SetJobStatus
    | SetDependencyStatus
    | SetAwaitedToCompletion
    | RemoveService
    | SetRetirement
    | CloseRetiringPorts
    | SetPreviousBackends
    | SetRestrictedParts
    | SetTaskPrefixes
    | SetStackRevision
    | AddRecord
    | ProveRevision
    | JoinRelease
    | CreateRun
    | RecordSchedule
    | RemoveVolume
    | ReleaseVolume
    | SetVolumeNodes
    | SetVolumeIdentity
    | BindVolume
    | SetVolumeError
    | SetVolumeHold
    | SetVolumeMove
    | SetVolumeCopies
    | SetVolumeStorage
    | RewindVolume
    | SetVolumeStandby
    | SetRevisionOutcome
    | SetVerdict
    | DeleteRow
    | RecordEvent
)


@dataclass(frozen=True, slots=True)
class Decision:
    """The actions to apply now, and when to reconcile again even if nothing changes."""

    actions: tuple[Action, ...] = ()
    requeue_at_ms: int | None = None
    split_points: Container[int] = field(default=(), compare=False, repr=False)
    """Action counts after which the remaining actions may be deferred to a later decision."""


NO_ACTION = Decision()

MAX_ACTIONS_PER_DECISION = 1000
"""Soft limit on the actions in one decision, so that it does not delay other work."""


def batch_steps(steps: Iterable[tuple[Action, ...]], requeue_at_ms: int | None = None) -> Decision:
    """Return a decision with as many whole steps as fit in `MAX_ACTIONS_PER_DECISION`.

    If some steps do not fit, the decision requests an immediate requeue.
    """
    actions: list[Action] = []
    split_points: set[int] = set()
    for step in steps:
        if len(actions) >= MAX_ACTIONS_PER_DECISION:
            return Decision(tuple(actions), requeue_at_ms=0, split_points=split_points)
        actions.extend(step)
        split_points.add(len(actions))
    return Decision(tuple(actions), requeue_at_ms, split_points)


def earliest(*times_ms: int | None) -> int | None:
    """Return the first of several requeue times, or None if there is none."""
    return min((time_ms for time_ms in times_ms if time_ms is not None), default=None)


def removal_steps(tasks: Iterable[Task]) -> Iterator[tuple[Action, ...]]:
    """Yield the steps that stop these tasks and mark them for deletion."""
    for task in tasks:
        if task.desired_state != TASK_STATE_REMOVE:
            yield (SetDesiredState(task.id, TASK_STATE_REMOVE),)
