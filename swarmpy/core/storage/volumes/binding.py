"""Decides whether a plain volume is bound to one node, and applies a change of scope in place.

A plain volume is a local one of scope node that is not `per_node`.

    undecided ── a service with one replica writes to it, and its users can share a node ── BOUND
        └─────── its users need several nodes, or already use it on several ──────────── PER_NODE

Both decisions are final, so that scaling neither separates tasks from their data nor gathers a
service on one node. Only the volume's scope or the cluster setting `per_node_volumes` changes them.
Binding copies and removes nothing: the other nodes that have a copy become the volume's candidates.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from swarmpy.core.model.actions import Action, BindVolume
from swarmpy.core.model.binds import all_constraints
from swarmpy.core.model.events import node_name, volume_event
from swarmpy.core.model.pod import all_containers
from swarmpy.core.model.service import REPLICATED_JOB, desired_replicas, mode_of
from swarmpy.core.model.slots import oldest_first
from swarmpy.core.model.standby import is_subvolume
from swarmpy.core.model.task import has_node, is_live, occupies_slot
from swarmpy.core.model.volumes import (
    ANY_IDENTITY,
    engine_name,
    follows_tasks,
    is_moving,
    is_per_node,
    mounted_volumes,
    nonlocal_data_reason,
)
from swarmpy.core.scheduler.constraint import matches
from swarmpy.core.scheduler.node_info import host_ports
from swarmpy.core.storage.volumes.hold import check_available
from swarmpy.errors import StateConflict
from swarmpy.pb.objects_pb2 import (
    VOLUME_BINDING_BOUND,
    VOLUME_BINDING_PER_NODE,
    VOLUME_BINDING_UNSPECIFIED,
    Node,
    Service,
    Task,
    Volume,
    VolumeBinding,
)
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_NODE, VOLUME_SCOPE_PINNED, VolumeSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_VOLUME, TASK_STATE_PENDING


@dataclass(frozen=True, slots=True)
class VolumeUsers:
    """What mounts one volume."""

    name: str
    services: Sequence[Service]
    """Those that are not being removed. A one-off task has no part in the decision."""
    all_tasks: Iterable[Task]
    """The tasks of these services, and one-off tasks."""

    def tasks(self) -> list[Task]:
        """Return the tasks that mount the volume, including history."""
        return [task for task in self.all_tasks if self.name in mounted_volumes(task.spec)]

    def node_ids(self) -> list[str]:
        """Return the nodes on which tasks use the volume now."""
        live = (task for task in self.tasks() if is_live(task) and occupies_slot(task))
        return sorted({task.node_id for task in live if has_node(task)})

    def single_writers(self) -> list[Service]:
        """Return the services with one replica that write to it. The Docker API's do not count."""
        return [item for item in self._writers() if _concurrency(item) == 1]

    def replicated_writers(self) -> list[Service]:
        return [item for item in self._writers() if (_concurrency(item) or 0) > 1]

    def _writers(self) -> Iterator[Service]:
        for service in self.services:
            mounts = (mount for one in all_containers(service.spec.task) for mount in one.mounts)
            if not service.spec.HasField("docker") and any(
                (mount.type, mount.source, mount.read_only) == (MOUNT_TYPE_VOLUME, self.name, False)
                for mount in mounts
            ):
                yield service


class Choice(NamedTuple):
    binding: VolumeBinding.ValueType
    reason: str = ""
    """Why it has one copy per node."""


def is_plain(spec: VolumeSpec) -> bool:
    """Return whether the leader decides if a volume is bound."""
    return spec.scope == VOLUME_SCOPE_NODE and not spec.per_node and not nonlocal_data_reason(spec)


def is_open(volume: Volume, *, is_enabled: bool) -> bool:
    """Return whether a volume is undecided, or has to be unbound. This is a cheap test."""
    if volume.removing or is_moving(volume) or volume.HasField("hold"):
        return False
    if volume.binding and is_subvolume(volume):
        return False  # only a bound volume can be converted back
    return not volume.binding if is_enabled and is_plain(volume.spec) else follows_tasks(volume)


def choose(users: VolumeUsers, nodes: Collection[Node]) -> Choice:
    """Return the binding for a plain volume that has none yet."""
    for service in users.services:
        if _concurrency(service) is None and not service.spec.HasField("docker"):
            return Choice(VOLUME_BINDING_PER_NODE, f"{service.spec.name} is a global service")
    if not users.single_writers():
        for service in users.replicated_writers():
            return Choice(VOLUME_BINDING_PER_NODE, f"{service.spec.name} has several replicas")
        return Choice(VOLUME_BINDING_UNSPECIFIED)
    if reason := sharing_obstacle(users.services, nodes):
        return Choice(VOLUME_BINDING_PER_NODE, reason)
    if len(users.node_ids()) > 1:
        return Choice(VOLUME_BINDING_PER_NODE, "its tasks already use it on several nodes")
    return Choice(VOLUME_BINDING_BOUND)


def decided(
    volume: Volume, users: VolumeUsers, nodes: Collection[Node], now_ms: int, *, is_enabled: bool
) -> Volume:
    """Return the volume with the binding that it should have. It is the same object if unchanged.

    `is_enabled` is false if the cluster setting `per_node_volumes` is on.
    """
    if not is_open(volume, is_enabled=is_enabled):
        return volume
    if follows_tasks(volume):
        return _unbound(volume)
    if not (binding := choose(users, nodes).binding):
        return volume
    changed = _copy(volume)
    changed.binding = binding
    if binding == VOLUME_BINDING_BOUND:
        _keep_one_node(changed, users, now_ms)
    return changed


def reconcile(
    volume: Volume, users: VolumeUsers, nodes: Mapping[str, Node], now_ms: int, *, is_enabled: bool
) -> tuple[Action, ...]:
    """Return the actions that store a volume's binding. A volume without an id is created."""
    changed = decided(volume, users, nodes.values(), now_ms, is_enabled=is_enabled)
    if changed is volume:
        return ()
    tasks = users.tasks()
    if any(map(_is_being_scheduled, tasks)):
        return ()  # the scheduler may be about to choose another node
    written = {task.node_id for task in tasks if task.status.started_at_ms}
    if written.intersection(changed.candidate_node_ids) and written.isdisjoint(changed.node_ids):
        return ()  # a task waits to start on an empty copy, and may never do so
    running = (task for task in tasks if is_live(task) and has_node(task))
    action = BindVolume(
        changed, tuple(task.id for task in running if users.name not in task.volumes)
    )
    if not (volume.id and follows_tasks(changed) and changed.candidate_node_ids):
        return (action,)
    names = ", ".join(node_name(nodes.get(key), key) for key in changed.candidate_node_ids)
    where = "".join(f" to {node_name(nodes.get(key), key)}" for key in changed.node_ids)
    message = f"bound{where}; the copies on {names} are not used, and are kept"
    return (action, volume_event(changed, "VolumeBound", message))


def undeclared_volume(users: VolumeUsers) -> Volume | None:
    """Return a new row for a name that no volume declares, once a node has found it to be local.

    Until then it may be a volume of a driver that someone has created on the hosts.
    """
    tasks = [task for task in users.tasks() if has_node(task)]
    if not any(users.name in task.local_volumes for task in tasks):
        return None
    node_ids = sorted({task.node_id for task in tasks})
    return Volume(spec=VolumeSpec(name=users.name), implicit=True, node_ids=node_ids)


def redeclared(volume: Volume, spec: VolumeSpec, users: VolumeUsers, now_ms: int) -> Volume:
    """Return the volume with a new spec. Its data stays where it is, under the same name.

    Raises:
        StateConflict: it is to be pinned, but tasks use it on several nodes; or it is to have
            a copy on each node, but is a subvolume.
        InUse: its scope changes during a move, backup or restore.
    """
    changed = _copy(volume)
    changed.spec.CopyFrom(spec)
    changed.implicit = False
    if (spec.scope, spec.per_node) == (volume.spec.scope, volume.spec.per_node):
        return changed
    check_available(volume)
    changed.binding = VOLUME_BINDING_UNSPECIFIED
    has_data = volume.node_ids or volume.candidate_node_ids
    if has_data and engine_name(changed) != engine_name(volume):
        changed.engine_name = engine_name(volume)
    if is_per_node(volume):
        if spec.scope == VOLUME_SCOPE_PINNED:
            _check_one_node(users)
            _keep_one_node(changed, users, now_ms)
    elif is_plain(spec):
        changed.binding = VOLUME_BINDING_BOUND
    elif spec.scope == VOLUME_SCOPE_NODE:
        if is_subvolume(volume) and has_data:
            raise StateConflict(
                f"volume {spec.name!r} cannot get a copy on each node while it is a subvolume",
                remedy="first remove only its standby setting, and wait for the conversion",
            )
        changed.ClearField("storage")
        return _unbound(changed)
    return changed


def _check_one_node(users: VolumeUsers) -> None:
    if len(node_ids := users.node_ids()) > 1:
        raise StateConflict(
            f"volume {users.name!r} cannot be pinned: tasks use separate copies of it on "
            f"{len(node_ids)} nodes",
            remedy="first stop the tasks whose copy you do not need, by scaling down or with a "
            "constraint; the copies are kept",
        )


def _keep_one_node(volume: Volume, users: VolumeUsers, now_ms: int) -> None:
    """Make the copy that tasks use, or have used last, the only one.

    If that is unknown, the volume gets no node, and its tasks wait for `volume reattach`.
    """
    copies = list(volume.node_ids)
    ran = [task for task in users.tasks() if task.status.started_at_ms and task.node_id in copies]
    latest = [max(ran, key=oldest_first).node_id] if ran else []
    volume.node_ids[:] = users.node_ids() or latest or (copies if len(copies) == 1 else [])
    volume.candidate_node_ids[:] = [key for key in copies if key not in volume.node_ids]
    has_run = any(task.node_id in volume.node_ids for task in ran)
    volume.identity = ANY_IDENTITY if has_run else volume.identity
    if volume.candidate_node_ids:
        volume.confirmed_at_ms = now_ms  # so that none is reattached automatically


def _unbound(volume: Volume) -> Volume:
    changed = _copy(volume)
    changed.node_ids.extend(volume.candidate_node_ids)
    for name in (
        "binding",
        "candidate_node_ids",
        "confirmed_at_ms",
        "copy_check",
        "identity",
        "missing",
        "found_identities",
    ):
        changed.ClearField(name)
    return changed


def _copy(volume: Volume) -> Volume:
    copy = Volume()
    copy.CopyFrom(volume)
    return copy


def _is_being_scheduled(task: Task) -> bool:
    is_pending = task.status.state == TASK_STATE_PENDING and occupies_slot(task)
    return is_pending and not task.pending_reason


def _concurrency(service: Service) -> int | None:
    """Return how many tasks of a service run at a time, or None for one on each node."""
    if mode_of(service) != REPLICATED_JOB:
        return desired_replicas(service)
    job = service.spec.replicated_job
    return min(job.completions, job.parallelism or job.completions)


def sharing_obstacle(services: Sequence[Service], nodes: Collection[Node]) -> str:
    """Return why the tasks of these services cannot all run on one node, or ""."""
    ports: Counter[tuple[int, int]] = Counter()
    allowed: set[str] | None = None
    for service in services:
        count, placement = _concurrency(service), service.spec.task.placement
        if count is None or 0 < placement.max_replicas_per_node < count:
            return f"{service.spec.name} needs several nodes"
        ports.update(dict.fromkeys(host_ports(service.spec.endpoint.ports), count))
        # A service that matches no node is waiting for one, which may suit the others too.
        if (constraints := all_constraints(service.spec.task)) and (
            matching := {node.id for node in nodes if matches(constraints, node)}
        ):
            allowed = matching if allowed is None else allowed & matching
    if allowed == set():
        return "no node satisfies the constraints of all its services"
    taken = [number for (_, number), count in ports.items() if count > 1]
    return f"several of its tasks publish the host port {taken[0]}" if taken else ""
