"""The SDK's types for watches."""

from dataclasses import dataclass

from swarmpy.pb.control_pb2 import (
    RemovedRow,
)
from swarmpy.pb.objects_pb2 import (
    Account,
    Config,
    CronJob,
    Event,
    KubernetesObject,
    LoadBalancer,
    Network,
    NetworkPolicy,
    Node,
    Revision,
    Role,
    RoleBinding,
    Route,
    Secret,
    Service,
    Stack,
    StackRevision,
    Task,
    Volume,
)

type Row = (
    Node
    | Service
    | Revision
    | CronJob
    | Task
    | Network
    | LoadBalancer
    | Route
    | NetworkPolicy
    | Account
    | Role
    | RoleBinding
    | Config
    | Secret
    | Volume
    | Stack
    | StackRevision
    | Event
    | KubernetesObject
)


@dataclass(frozen=True, slots=True)
class Changes:
    """The changes of one commit to the watched objects."""

    index: int
    """The commit's index. It keeps increasing across manager failovers."""
    resync: bool
    """`rows` is the full state and replaces any cached state. Set initially and on reconnect."""
    rows: tuple[Row, ...]
    """Created and updated objects, in full."""
    removed: tuple[RemovedRow, ...]
    changed_at: int = 0
    """In a resync with `replay` or `index_only`: nothing watched changed after this index."""
    access_changed: bool = False
    """With `replay`: whether the commit changes accounts, roles or role bindings."""
    cluster_id: str = ""
    """Set with `resync`."""
    cluster_created_at_ms: int = 0
