"""Volumes and nodes for the tests of standby copies and leases.

The source is node `a` and the standby is node `b`. A change is a function that edits a `Cluster`.
"""

from collections.abc import Callable
from dataclasses import dataclass, field

from swarmpy.core.network.reserved_ports import TRANSFER_PORT, TRANSFERS
from swarmpy.core.scheduler.context import SchedulingContext
from swarmpy.core.storage.volumes.move_plan import ClusterState
from swarmpy.pb.objects_pb2 import Node, Service, Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED, VolumeSpec
from swarmpy.pb.standby_pb2 import (
    FAILOVER_MODE_AUTO,
    VOLUME_STORAGE_SUBVOLUME,
    LeaseTerms,
    StandbyPolicy,
    StandbySnapshot,
    StandbyStatus,
)
from swarmpy.pb.types_pb2 import (
    MOUNT_TYPE_VOLUME,
    NODE_ROLE_MANAGER,
    NODE_STATE_DOWN,
    NODE_STATE_UNKNOWN,
)
from swarmpy.pb.volume_move_pb2 import MOVE_KIND_FAILOVER, MOVE_PHASE_FENCING, VolumeMove
from tests.support import builders

NOW_MS = 10_000_000
EPOCH = 7
FAILOVER_AFTER_S = 60.0


def node(node_id: str) -> Node:
    """Return a ready manager that can store snapshots and fence containers."""
    made = builders.node(node_id, role=NODE_ROLE_MANAGER)
    made.description.listeners.add(purpose=TRANSFERS, port=TRANSFER_PORT)
    return made


def volume(name: str = "data") -> Volume:
    """Return a volume on `a` with a complete standby copy on `b`."""
    return Volume(
        id=name,
        spec=VolumeSpec(name=name, scope=VOLUME_SCOPE_PINNED, standby=StandbyPolicy()),
        node_ids=["a"],
        identity=f"identity-of-{name}",
        storage=VOLUME_STORAGE_SUBVOLUME,
        standby=StandbyStatus(
            epoch=EPOCH,
            source_node_id="a",
            node_id="b",
            pool_node_ids=["a", "b"],
            snapshot=StandbySnapshot(id="s1", taken_at_ms=NOW_MS - 10_000),
        ),
    )


def terms(**fields) -> LeaseTerms:
    defaults = {
        "id": "lease1",
        "epoch": EPOCH,
        "source_node_id": "a",
        "standby_node_id": "b",
        "failover_after_s": FAILOVER_AFTER_S,
    }
    return LeaseTerms(**defaults | fields)


@dataclass
class Cluster:
    nodes: dict[str, Node] = field(default_factory=lambda: {key: node(key) for key in "abcd"})
    volumes: list[Volume] = field(default_factory=lambda: [volume()])
    services: dict[str, Service] = field(default_factory=dict)

    @property
    def volume(self) -> Volume:
        return self.volumes[0]

    def state(self, now_ms: int = NOW_MS) -> ClusterState:
        return ClusterState(
            nodes=self.nodes,
            services=self.services,
            cron_jobs=(),
            volumes=self.volumes,
            tasks=(),
            tasks_on=lambda _: (),
            tasks_of=lambda _: (),
            find_volume={row.spec.name: row for row in self.volumes}.get,
            context=SchedulingContext(services=self.services),
            now_ms=now_ms,
        )


Change = Callable[[Cluster], object]


def cluster(*changes: Change) -> Cluster:
    made = Cluster()
    for change in changes:
        change(made)
    return made


def cases(table: dict[str, object]) -> dict[str, object]:
    """Return the arguments of `parametrize` for a table whose keys describe its rows."""
    return {"argvalues": list(table.values()), "ids": list(table)}


def _assign(message, fields) -> None:
    for name in fields:
        message.ClearField(name)
    message.MergeFrom(type(message)(**fields))


def with_volume(**fields) -> Change:
    """Replace fields of the volume. None clears one."""
    return lambda made: _assign(made.volume, fields)


def with_status(**fields) -> Change:
    return lambda made: _assign(made.volume.standby, fields)


def with_lease(**fields) -> Change:
    return lambda made: _assign(made.volume.standby.lease, fields)


def with_policy(**fields) -> Change:
    return lambda made: _assign(made.volume.spec.standby, fields)


def with_description(node_id: str, **fields) -> Change:
    return lambda made: _assign(made.nodes[node_id].description, fields)


def down(node_id: str, for_ms: int = 0) -> Change:
    fields = {"state": NODE_STATE_DOWN, "since_ms": NOW_MS - for_ms}
    return lambda made: _assign(made.nodes[node_id].status, fields)


def connecting(node_id: str) -> Change:
    """The node has yet to connect to a new leader."""
    return lambda made: _assign(made.nodes[node_id].status, {"state": NODE_STATE_UNKNOWN})


def removed(*node_ids: str) -> Change:
    return lambda made: [made.nodes.pop(key) for key in node_ids]


def moving(phase=MOVE_PHASE_FENCING, kind=MOVE_KIND_FAILOVER, to: str = "b") -> Change:
    return with_volume(move=VolumeMove(id="move1", kind=kind, phase=phase, target_node_id=to))


def mounted(*names: str, constraints=()) -> Change:
    """Add a service that mounts these volumes, and those of them that do not exist."""

    def change(made: Cluster) -> None:
        existing = {row.id for row in made.volumes}
        made.volumes += [volume(name) for name in names if name not in existing]
        task = builders.task_spec(constraints=constraints)
        for name in names:
            task.containers[0].mounts.add(type=MOUNT_TYPE_VOLUME, source=name, target=f"/{name}")
        key = "-".join(names)
        made.services[key] = builders.service(key, builders.service_spec(key, task=task))

    return change


def unwanted(made: Cluster) -> None:
    made.volume.spec.ClearField("standby")


def armed(made: Cluster) -> None:
    """The volume fails over automatically, and its source has confirmed the fence."""
    with_policy(failover=FAILOVER_MODE_AUTO)(made)
    with_lease(terms=terms(), armed_epoch=EPOCH)(made)


SOURCE_IS_LOST: dict[str, Change] = {
    "source is down": down("a"),
    "source is connecting": connecting("a"),
    "source has left": removed("a"),
    "data is missing": with_volume(missing="it was removed"),
}
SOURCE_IS_IN_DOUBT: dict[str, Change] = {
    **SOURCE_IS_LOST,
    "no task has used the data": with_volume(identity=""),
    "a restore is unfinished": with_volume(restore={}),
    "held for a restore": with_volume(hold={"purpose": "restore"}),
    "a failover has begun": moving(),
}
"""In these states, a copy on another node may be all that is left of the data."""
