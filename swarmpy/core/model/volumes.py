"""Resolves a task's mounts to volumes, and derives its node affinity from them.

| scope  | volume                                                            | its tasks run |
|--------|-------------------------------------------------------------------|---------------|
| none   | a plain volume: bound like a pinned one, or else one per node     | either        |
| node   | a separate one on each node                                       | anywhere      |
| pinned | a single one, on the node of the first task that uses it          | on that node  |
| slot   | one per task of a stateful service ("data-db-0"), bound likewise  | on that node  |

A plain volume has the scope node without `per_node`; volumes/binding.py decides whether to bind it.
Written host paths and anonymous volumes are recorded as bound volumes too (core/storage/README.md).
A volume gets its node in the same transaction that assigns its first task, so a second task can
never be placed elsewhere.

When a node is drained, its bound plain volumes move with their tasks (volumes/relocation.py). Tasks
with pinned or slot volumes wait for the node, and those with per-node volumes use another copy.
"""

import posixpath
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final, Literal, NamedTuple

from swarmpy.core.findings.causes import cause_of, coded
from swarmpy.core.model.binds import bind_mounts, sources_only_on, stack_of
from swarmpy.core.model.events import RecordEvent, node_event
from swarmpy.core.model.pod import follows_kubernetes_rules
from swarmpy.core.model.service import desired_replicas, is_one_off, phase
from swarmpy.core.model.task import is_live, occupies_slot
from swarmpy.pb.causes_pb2 import CAUSE_DUPLICATE_NODE, CAUSE_HANDOVER, CAUSE_VOLUME_PLACEMENT
from swarmpy.pb.objects_pb2 import (
    VOLUME_BINDING_BOUND,
    VOLUME_BINDING_DISPOSABLE,
    VOLUME_BINDING_SHARED,
    Node,
    Service,
    Task,
    Volume,
)
from swarmpy.pb.specs_pb2 import (
    VOLUME_SCOPE_NODE,
    VOLUME_SCOPE_PINNED,
    VOLUME_SCOPE_SLOT,
    ServiceSpec,
    TaskSpec,
    VolumeSpec,
)
from swarmpy.pb.types_pb2 import MOUNT_TYPE_VOLUME
from swarmpy.pb.volume_move_pb2 import (
    COPY_STATE_KEPT,
    MOVE_PHASE_COPYING,
    MOVE_PHASE_FENCING,
    MOVE_PHASE_STARTING,
    VolumeMove,
)

type VolumeLookup = Callable[[str], Volume | None]
"""Looks up a volume by name, ignoring volumes that are being removed."""
EXTERNAL_IDENTITY = "external:"
"""Starts the identity of a volume that the swarm did not create, and that `volume rm` keeps."""
DISCARDED_VOLUME_MS: Final = 15_000
ANY_IDENTITY: Final = "any"
"""`Volume.identity` of data that must exist, but whose identity is unknown."""
GENERATED_NAME: Final = re.compile(r"[0-9a-f]{64}")
"""Matches the name that an engine gives an anonymous volume."""
type VolumeById = Callable[[str], Volume | None]
type PolicyField = Literal["backup", "standby"]
POLICY_FIELDS: Final[tuple[PolicyField, ...]] = ("backup", "standby")


class DataKind(NamedTuple):
    """What a volume row records. `is_single` and `is_per_node` say where that data is."""

    name: str  # the scope in a listing
    is_plain: bool = False
    is_pinned: bool = False
    is_per_slot: bool = False  # a template, or a volume that was made from one
    is_template: bool = False
    is_host_path: bool = False
    is_anonymous: bool = False


_PLAIN = DataKind("plain", is_plain=True)
_PER_NODE = DataKind("node", is_plain=True)
_PINNED = DataKind("pinned", is_pinned=True)
_SLOT = DataKind("slot", is_per_slot=True)
_TEMPLATE = DataKind("slot", is_per_slot=True, is_template=True)
_HOST_PATH = DataKind("host path", is_host_path=True)
_ANONYMOUS = DataKind("anonymous", is_anonymous=True)


def data_kind(volume: Volume) -> DataKind:
    if volume.HasField("host_path") or volume.HasField("anonymous"):
        return _ANONYMOUS if volume.HasField("anonymous") else _HOST_PATH
    if volume.spec.scope == VOLUME_SCOPE_SLOT:
        return _SLOT if volume.service_id else _TEMPLATE
    if volume.spec.scope == VOLUME_SCOPE_PINNED:
        return _PINNED
    return _PER_NODE if volume.spec.per_node else _PLAIN


def no_volume(_key: str) -> None:
    """A lookup that finds nothing."""


@dataclass(frozen=True, slots=True)
class VolumeUse:
    """A task's use of one volume."""

    source: str
    """The name in the task's mounts."""
    declared: Volume
    """The declaration. For scope slot it is the template of the per-slot volumes."""
    name: str
    """The name of the actual volume."""
    volume: Volume | None
    """The actual volume, or None for a slot volume that has not been created yet."""
    is_optional: bool = False
    """The task may start on another node, without it."""

    @property
    def node_id(self) -> str:
        """The node that the volume's tasks must run on, or "" for any node."""
        if self.volume is None or self.is_optional or not is_bound(self.volume):
            return ""
        return self.volume.node_ids[0]

    @property
    def has_name_conflict(self) -> bool:
        """Whether another template produced this name: "a-b" + "c-0" equals "a" + "b-c-0"."""
        if self.volume is None or self.volume is self.declared:
            return False
        return self.volume.made_like not in {"", self.source}

    @property
    def awaits_first_task(self) -> bool:
        """Whether this is a shared volume without a node, whose first task decides for all."""
        return is_single(self.declared) and not self.declared.node_ids


def is_single(volume: Volume) -> bool:
    """Return whether all tasks that mount the volume use one copy, on one node."""
    return volume.spec.scope == VOLUME_SCOPE_PINNED or volume.binding == VOLUME_BINDING_BOUND


def follows_tasks(volume: Volume) -> bool:
    """Return whether the data moves when its tasks have to, as a bound plain volume does."""
    is_needed = volume.binding == VOLUME_BINDING_BOUND and not volume.anonymous.optional
    return is_needed and (volume.host_path.movable or not nonlocal_data_reason(volume.spec))


def keeps_tasks_waiting(volume: Volume) -> bool:
    """Return whether the volume's tasks stop while its node is drained."""
    return is_bound(volume) and not (follows_tasks(volume) or volume.anonymous.optional)


def is_per_node(volume: Volume) -> bool:
    """Return whether each node that uses the volume has its own volume in its engine."""
    return volume.spec.scope == VOLUME_SCOPE_NODE and volume.binding != VOLUME_BINDING_BOUND


def is_derived(volume: Volume) -> bool:
    """Return whether the row records a host path or an anonymous volume, and has no declaration."""
    return volume.HasField("host_path") or volume.HasField("anonymous")


def is_bound(volume: Volume) -> bool:
    """Return whether the volume, and with it its tasks, is bound to one node."""
    return not is_per_node(volume) and bool(volume.node_ids)


def engine_name(volume: Volume) -> str:
    """Return the name of a volume on its nodes.

    A volume of scope node keeps its own name, as in Swarm. Other volumes are unique in the swarm
    and get their id as a suffix, so that there are no collisions between nodes that share an engine
    or with an earlier volume of the same name. A change of scope does not change the name.
    """
    if volume.engine_name:
        return volume.engine_name
    is_plain = volume.spec.scope == VOLUME_SCOPE_NODE
    return volume.spec.name if is_plain else f"{volume.spec.name}.{volume.id}"


def has_plain_name(volume: Volume) -> bool:
    """Return whether the engine name lacks the id, so that unrelated data can have it too."""
    return engine_name(volume) == volume.spec.name


def has_identity(volume: Volume) -> bool:
    """Return whether the volume's data is checked before a task starts (volumes/identity.py)."""
    return is_bound(volume) and not has_external_storage(volume)


DUPLICATE_REMEDY = "delete and restore nothing; first resolve DuplicateNode in swarmpy status"


def host_path_remedy(spec: VolumeSpec) -> str:
    """Return how to recover a volume that binds a host path, or "" for any other volume."""
    path = bound_path(spec)
    return path and (
        f"to use another node, put its data at {path} on each node that may run its tasks, and "
        f"release it, which deletes no file there: swarmpy volume rm --force {spec.name}"
    )


def missing_reason(spec: VolumeSpec, missing: str, cause: int) -> str:
    """Return why the tasks of a missing volume wait, with the remedies from the safest on."""
    name = spec.name
    if remedy := DUPLICATE_REMEDY if cause == CAUSE_DUPLICATE_NODE else host_path_remedy(spec):
        return f"volume {name} is missing: {missing}; {remedy}"
    return (
        f"volume {name} is missing: {missing}; restore a backup: swarmpy volume restore {name} "
        "FILE; or use the data that a node has, which may lack later writes: "
        f"swarmpy volume reattach {name} NODE; or, as the "
        f"last resort, give up the data and start empty: swarmpy volume rm --force {name}"
    )


def has_external_storage(volume: Volume) -> bool:
    """Return whether a driver or a device stores the data, and not the engine's own directory."""
    return volume.spec.driver not in {"", "local"} or "device" in volume.spec.options


def is_held(volume: Volume) -> bool:
    """Return whether a hold keeps the volume's tasks from running (storage/volumes/hold.py)."""
    return volume.HasField("hold") and not volume.hold.live


def is_discarded(volume: Volume) -> bool:
    """Return whether a failed restore has removed the volume that it had created.

    The row stays for DISCARDED_VOLUME_MS, unlisted, because clients read the error from it.
    """
    last = volume.last_restore
    return volume.removing and last.created_volume and bool(last.error) and not volume.node_ids


def is_moving(volume: Volume) -> bool:
    """Return whether the volume has a move that has not finished (core/storage/volumes/move.py)."""
    return is_before_switch(volume.move) or volume.move.phase == MOVE_PHASE_STARTING


def is_before_switch(move: VolumeMove) -> bool:
    """Return whether a move is in progress and its source still has the authoritative copy."""
    step = move.phase
    return MOVE_PHASE_COPYING <= step < MOVE_PHASE_STARTING or step == MOVE_PHASE_FENCING


def is_kept(volume: Volume, node_id: str) -> bool:
    """Return whether the node has a previous copy that the volume can be reattached to."""
    return any(
        (copy.node_id, copy.state) == (node_id, COPY_STATE_KEPT) and not copy.engine_name
        for copy in volume.copies
    )


def is_sub_path(path: str) -> bool:
    """Return whether a path is relative and has no component that leaves its directory."""
    return not path.startswith("/") and ".." not in path.split("/") and "\0" not in path


def is_slot_volume(volume: Volume) -> bool:
    """Return whether the volume was created for a slot, as opposed to being a declaration."""
    return bool(volume.service_id)


def claim_name(template: str, task_name: str) -> str:
    """Return the name that Kubernetes gives a StatefulSet's slot volume, or "" for other volumes.

    The template "shop_db-data" and the task "shop_db-0" give "shop_data-db-0".
    """
    service = task_name.rpartition("-")[0]
    namespace, _, pod = task_name.partition("_")
    if not pod or not template.startswith(f"{service}-"):
        return ""
    return f"{namespace}_{template.removeprefix(f'{service}-')}-{pod}"


def names_of(volume: Volume) -> tuple[str, ...]:
    """Return the name of a volume, followed by its `claim_name` if it has one."""
    name, template = volume.spec.name, volume.made_like
    claim = claim_name(template, name.removeprefix(f"{template}-")) if template else ""
    return (name, claim) if claim else (name,)


def lookup_keys(volume: Volume) -> tuple[str, ...]:
    """Return all keys under which a `VolumeLookup` finds the volume."""
    if volume.HasField("host_path"):
        users = volume.host_path.users[:]
        return (volume.spec.name, *(path_key(one.workload, one.source) for one in users))
    is_generated = GENERATED_NAME.fullmatch(volume.engine_name)
    return (volume.spec.name, volume.engine_name) if is_generated else names_of(volume)


def path_key(workload: str, source: str) -> str:
    """Return the key of the copy that a workload uses at the host path of a mount."""
    return f"{workload}:{source}"


def workloads_using(volume: Volume) -> tuple[str, ...]:
    """Return the names of the workloads that a host path or an anonymous volume is recorded for."""
    if volume.HasField("anonymous"):
        return (volume.anonymous.workload,)
    return tuple(dict.fromkeys(user.workload for user in volume.host_path.users[:]))


def workload_of(task: Task) -> str:
    """Return the name of the service or cron job whose data a task uses."""
    return task.workload or task.service_name


def mount_sources(spec: TaskSpec) -> Iterator[str]:
    """Yield the distinct names of a task's volumes, and then its host paths."""
    yield from mounted_volumes(spec)
    yield from dict.fromkeys(mount.source for mount in bind_mounts(spec))


def may_have_data(task: Task) -> bool:
    """Return whether `volume_uses` can find anything for a task."""
    return any(mount_sources(task.spec)) or bool(task.anonymous_volumes)


def mounted_volumes(spec: TaskSpec) -> Iterator[str]:
    """Yield the distinct names of the volumes that a task's containers mount."""
    seen: set[str] = set()
    # Slicing is faster: iterating over a repeated field ends with an exception, which costs more
    # than building a short list.
    for container in spec.containers[:] + spec.init_containers[:]:
        for mount in container.mounts[:]:
            if mount.type == MOUNT_TYPE_VOLUME and mount.source and mount.source not in seen:
                seen.add(mount.source)
                yield mount.source


def volume_uses(task: Task, find: VolumeLookup) -> list[VolumeUse]:
    """Return the recorded data that a task uses: volumes, host paths and anonymous volumes."""
    found = _named_uses(task, find)
    paths = (find(path_key(workload_of(task), source)) for source in mount_sources(task.spec))
    for name, row in {row.spec.name: row for row in paths if row and is_single(row)}.items():
        found.append(VolumeUse(name, row, name, row))
    for _, name in sorted(task.anonymous_volumes.items()):
        if name and (own := find(name)) is not None:
            found.append(VolumeUse(name, own, own.spec.name, own, own.anonymous.optional))
    return found


def _named_uses(task: Task, find: VolumeLookup) -> list[VolumeUse]:
    """Only named tasks have slot volumes."""
    found = []
    for source in mounted_volumes(task.spec):
        declared = find(source)
        if declared is None or (declared.implicit and declared.binding == VOLUME_BINDING_SHARED):
            continue  # the engine's volume of that name may have a driver
        if declared.spec.scope != VOLUME_SCOPE_SLOT or _is_replica_volume(task, declared):
            found.append(VolumeUse(source, declared, source, declared))
        elif task.name:
            name = f"{source}-{task.name}"
            volume = find(name)
            is_new = volume is None and follows_kubernetes_rules(task.spec)
            # As in Kubernetes, a claim that already has the right name replaces the template.
            claim = find(claim_name(source, task.name)) if is_new else None
            if claim is not None and claim.spec.scope != VOLUME_SCOPE_SLOT:
                found.append(VolumeUse(source, claim, claim.spec.name, claim))
            else:
                found.append(VolumeUse(source, declared, name, volume))
    return found


def _is_replica_volume(task: Task, volume: Volume) -> bool:
    """Return whether a task mounts the slot volume of another service by its own name."""
    return _is_claim(task.spec, volume) or (is_one_off(task) and is_slot_volume(volume))


def _is_claim(spec: TaskSpec, volume: Volume) -> bool:
    """Any Kubernetes pod can mount the existing volume of one replica of a StatefulSet."""
    return follows_kubernetes_rules(spec) and is_slot_volume(volume)


def new_volume(use: VolumeUse, task: Task) -> Volume:
    """Return a task's slot volume, built from its template. Its id is empty."""
    volume = Volume(
        stack_id=use.declared.stack_id,
        origin_stack=use.declared.origin_stack,
        service_id=task.service_id,
        slot=task.slot,
        made_like=use.source,
        has_sub_paths=use.declared.has_sub_paths,
    )
    volume.spec.CopyFrom(use.declared.spec)
    volume.spec.name = use.name
    if use.declared.HasField("claim"):
        volume.claim.CopyFrom(use.declared.claim)
        volume.claim.awaits_binding = False
    return volume


def with_template_changes(spec: VolumeSpec, old: VolumeSpec, new: VolumeSpec) -> VolumeSpec:
    """Return the spec of a slot volume after its template has changed from `old` to `new`."""
    changed = VolumeSpec()
    changed.CopyFrom(spec)
    if (old.when_deleted, old.when_scaled) != (new.when_deleted, new.when_scaled):
        changed.when_deleted, changed.when_scaled = new.when_deleted, new.when_scaled
    if not nonlocal_data_reason(spec):  # a claim may be bound to a PersistentVolume
        for field in POLICY_FIELDS:
            copy_policy(field, new, changed)
    return changed


def copy_policy(field: PolicyField, source: VolumeSpec, target: VolumeSpec) -> None:
    """Copy the backup or standby settings of a spec, or their absence."""
    target.ClearField(field)
    if source.HasField(field):
        getattr(target, field).CopyFrom(getattr(source, field))


@dataclass(frozen=True, slots=True)
class VolumeAffinity:
    """The constraints that a task's volumes put on its node."""

    node_id: str = ""
    """The node that the volumes are bound to, or "" for any node."""
    bound_by: str = ""
    """The names of the bound volumes, or "" if none is bound yet."""
    drivers: tuple[str, ...] = ()
    """The volume drivers that the node's engine needs, other than the built-in one."""
    node_affinity: tuple[str, ...] = ()
    """The placement constraints of their PersistentVolumes."""
    conflict: str = ""
    """Why no node can satisfy the volumes."""
    can_move: bool = False
    """Whether all the bound volumes follow their tasks."""
    constraints: tuple[str, ...] = ()
    """Those of the other services that will have to run on the node that the task binds."""
    preferred_node_id: str = ""
    """A node that has data which the task would use, but does not need."""
    needs_snapshots: bool = False

    def apply_to(self, task: Task) -> None:
        """Write these constraints into an unassigned task, where the scheduler reads them."""
        del task.volume_drivers[:]
        task.volume_drivers.extend(self.drivers)
        task.volume_constraints[:] = self.constraints
        task.needs_snapshots = self.needs_snapshots
        task.resumes_on_node &= self.can_move and self.node_id in task.preferred_node_ids
        if self.preferred_node_id and self.preferred_node_id not in task.preferred_node_ids:
            task.preferred_node_ids.insert(0, self.preferred_node_id)
        if self.node_id:
            task.node_id, task.bound_by = self.node_id, self.bound_by
        task.volume_constraints.extend(self.node_affinity)


NO_AFFINITY = VolumeAffinity()


def volume_affinity_of(task: Task, used: list[VolumeUse]) -> VolumeAffinity:
    """Return the node affinity and the drivers that a task's volumes require."""
    drivers = tuple(sorted({use.declared.spec.driver for use in used} - {"", "local"}))
    for use in used:
        if reason := _unavailable_reason(use):
            return VolumeAffinity(conflict=reason)
    bound = [use for use in used if use.node_id]
    if not bound:
        return VolumeAffinity(
            drivers=drivers,
            node_affinity=node_affinity_of(used),
            needs_snapshots=needs_snapshots(used),
        )
    first = bound[0]
    for use in bound:
        if use.node_id != first.node_id:
            reason = (
                f"volume {first.name} is on node {first.node_id}, and volume {use.name} "
                f"on node {use.node_id}; they must be on one node: swarmpy volume move VOLUME "
                "NODE; or, if one node holds the data of both (swarmpy volume ls): "
                "swarmpy volume reattach VOLUME NODE; otherwise mount only one of them"
            )
            return VolumeAffinity(conflict=coded(CAUSE_VOLUME_PLACEMENT, reason))
    if task.node_id not in {"", first.node_id}:
        return VolumeAffinity(
            conflict=f"volume {first.name} is on node {first.node_id}, and this task must run on "
            f"node {task.node_id}; use volume scope node, or do not use global mode"
        )
    can_move = all(follows_tasks(use.declared) for use in bound)
    names = ", ".join(use.name for use in bound)
    return VolumeAffinity(
        first.node_id,
        names,
        drivers,
        node_affinity=node_affinity_of(used),
        can_move=can_move,
        needs_snapshots=needs_snapshots(used),
    )


def needs_snapshots(used: Iterable[VolumeUse]) -> bool:
    """Return whether a task's node has to create a volume that has a standby.

    A volume that is bound keeps its tasks running, also on a node that cannot convert it.
    """
    return any(
        use.declared.spec.HasField("standby") and not (use.node_id or is_per_node(use.declared))
        for use in used
    )


def node_affinity_of(used: Iterable[VolumeUse]) -> tuple[str, ...]:
    """Return the nodeAffinity of the volumes. One that is bound to a node stays there."""
    unbound = (use.volume for use in used if use.volume is not None and not use.node_id)
    return tuple(dict.fromkeys(text for volume in unbound for text in volume.claim.constraints))


def _unavailable_reason(use: VolumeUse) -> str:
    """Return why no task can use a volume now, or ""."""
    if use.has_name_conflict:
        return (
            f"volume {use.name} belongs to another service; rename volume {use.source} or this "
            "service"
        )
    if use.is_optional and not (is_held(use.declared) or use.declared.HasField("copy_check")):
        return ""
    if use.volume is None and use.declared.claim.awaits_binding:
        return f"its claim from the template {use.source} is not bound yet (kubectl get pv)"
    return "" if use.volume is None else _data_unavailable_reason(use.name, use.volume)


def _data_unavailable_reason(name: str, volume: Volume) -> str:
    if volume.HasField("restore"):
        restore = volume.restore
        error = f" ({restore.error})" if restore.error else ""
        return (
            f"volume {name} is being restored from {restore.repository}; the task starts when "
            f"its data is back{error}"
        )
    if is_held(volume):
        held = f"volume {name} is held for a {volume.hold.purpose}"
        return coded(CAUSE_HANDOVER, f"{held}; the task starts when that has finished")
    if volume.missing:
        return missing_reason(volume.spec, volume.missing, cause_of(volume))
    if volume.candidate_node_ids and not volume.node_ids:
        return (
            f"{describe(volume)} has no node, but its data exists (swarmpy volume ls): "
            f"swarmpy volume reattach {name} NODE"
        )
    return ""


def invalid_slot_mounts(spec: ServiceSpec, find: VolumeLookup) -> list[str]:
    """Return the slot-scoped volumes that a service mounts although it is not stateful."""
    if spec.WhichOneof("mode") == "stateful":
        return []
    declared = ((name, find(name)) for name in mounted_volumes(spec.task))
    return [
        name
        for name, volume in declared
        if volume is not None
        and volume.spec.scope == VOLUME_SCOPE_SLOT
        and not _is_claim(spec.task, volume)
    ]


NETWORK_FILE_SYSTEMS: Final = frozenset({
    "afs", "beegfs", "ceph", "ceph-fuse", "cifs", "davfs", "gcsfuse", "geesefs", "gfs2",
    "glusterfs", "goofys", "gpfs", "juicefs", "lizardfs", "lustre", "mfs", "moosefs", "nfs", "nfs4",
    "ocfs2", "rclone", "s3fs", "seaweedfs", "smb3", "smbfs", "sshfs",
})  # fmt: skip
"""Types of file systems, without the prefix "fuse.", whose files are the same on every node."""


def is_network_volume(spec: VolumeSpec) -> bool:
    """Return whether a volume has a driver, or options that mount a network file system."""
    kind = spec.options.get("type", "").removeprefix("fuse.")
    return spec.driver not in {"", "local"} or kind in NETWORK_FILE_SYSTEMS


def export_of(spec: VolumeSpec) -> str:
    """Return what a volume mounts from an NFS or CIFS server as "SERVER:/PATH", or ""."""
    kind, device = spec.options.get("type", ""), spec.options.get("device", "")
    if kind in {"nfs", "nfs4"}:
        server, _, path = device.partition(":/")
    elif kind in {"cifs", "smb3"}:
        server, _, path = device.replace("\\", "/").lower().lstrip("/").partition("/")
    else:
        return ""
    options = dict(x.strip().partition("=")[::2] for x in spec.options.get("o", "").split(","))
    server = options.get("addr") or server
    return f"{server.strip('[]').lower()}:{posixpath.normpath('/' + path.lstrip('/'))}"


def bound_path(spec: VolumeSpec) -> str:
    """Return the host path that a volume's options bind, or ""."""
    if not spec.options or spec.driver not in {"", "local"}:
        return ""
    is_bind = not {"bind", "rbind"}.isdisjoint(
        spec.options.get("o", "").replace(" ", "").split(",")
    )
    return spec.options.get("device", "") if is_bind else ""


def is_dispensable(volume: Volume) -> bool:
    """Return whether an anonymous volume is disposable, or empty and not mounted."""
    one = volume.anonymous
    return one.disposable or (one.empty and not one.mounted)


def holds_data(volume: Volume) -> bool:
    """Return whether removing a row deletes data. The files at a host path always stay."""
    if data_kind(volume).is_host_path or is_dispensable(volume):
        return False
    return bool(volume.node_ids or volume.candidate_node_ids or volume.HasField("standby"))


def describe(volume: Volume) -> str:
    """Return what to call a volume in a message."""
    if volume.HasField("host_path"):
        return f"host path {volume.host_path.path}"
    return f"{'anonymous ' if volume.HasField('anonymous') else ''}volume {volume.spec.name}"


def nonlocal_data_reason(spec: VolumeSpec) -> str:
    """Return why a volume's data is not a plain directory of the engine, or "" if it is."""
    if spec.driver not in {"", "local"}:
        return f"its data belongs to the volume driver {spec.driver!r}"
    if spec.options:
        return f"it has driver options ({', '.join(sorted(spec.options))})"
    return ""


def backup_obstacle(volume: Volume) -> str:
    """Return why a row's data cannot be backed up or restored, or ""."""
    if any(node_id in volume.other_options for node_id in volume.node_ids):
        return "the engine's volume has a driver or driver_opts that the file does not state"
    if not data_kind(volume).is_host_path:
        return nonlocal_data_reason(volume.spec)
    if is_backed_up(volume) or stack_of(volume.host_path.path):
        return ""
    if volume.hold.purpose == "restore":  # a stack's restore saves all data that it replaces
        return ""
    return "it is a host path that no stack's x-swarmpy.backup covers"


def is_backed_up(volume: Volume) -> bool:
    """Return whether a volume has a snapshot in a repository, or a schedule that makes one."""
    return volume.spec.HasField("backup") or bool(volume.backup.snapshot_id)


def local_data_warnings(
    node: Node, volumes: Iterable[Volume], tasks: Iterable[Task], services: Iterable[Service]
) -> Iterator[RecordEvent]:
    """Yield a warning about the data that a drain leaves behind, given the node's volumes."""
    remaining, tasks = [volume for volume in volumes if not volume.removing], list(tasks)
    paths = sources_only_on(node.id, (task.spec for task in tasks if occupies_slot(task)))
    warnings = [
        f"{users} would start with an empty volume {name} on another node"
        for name, users in volumes_empty_elsewhere(remaining, tasks, services).items()
    ]
    staying = (
        row for row in filter(keeps_tasks_waiting, remaining) if not row.HasField("host_path")
    )
    used = [row.host_path for row in remaining if row.host_path.users]
    paths = sorted({*paths, *(x.path for x in used)} - {x.path for x in used if x.movable})
    if names := sorted(volume.spec.name for volume in staying) + paths:
        warnings.insert(
            0, f"tasks that use {', '.join(names)} wait until this node is active again"
        )
    if warnings:
        yield node_event(node, "DataStays", "; ".join(warnings), warning=True)


def volumes_empty_elsewhere(
    volumes: Iterable[Volume], tasks: Iterable[Task], services: Iterable[Service] = ()
) -> Mapping[str, str]:
    """Return the volumes that would be empty on another node, with the services that use each.

    Global services are ignored, because their tasks do not move. Of `services`, only the stopped
    ones count, which have no tasks.
    """
    by_id = {volume.id: volume for volume in volumes}
    users: dict[str, set[str]] = {}
    for task in tasks:
        if not (task.slot and is_live(task) and occupies_slot(task)):
            continue
        for source in mounted_volumes(task.spec):
            volume = by_id.get(task.volumes.get(source, ""))
            is_undeclared = source not in task.volumes
            if is_undeclared or (volume is not None and has_separate_copies(volume)):
                users.setdefault(source, set()).add(task.service_name)
        for volume in filter(None, map(by_id.get, task.volumes.values())):
            if volume.anonymous.optional and not is_dispensable(volume):
                users.setdefault(volume.spec.name, set()).add(task.service_name)
    for service in (row for row in services if phase(row).is_stopped and desired_replicas(row)):
        for volume in (row for row in by_id.values() if _is_left_by(service, row)):
            users.setdefault(volume.spec.name, set()).add(service.spec.name)
    return {name: " and ".join(sorted(names)) for name, names in sorted(users.items())}


def _is_left_by(service: Service, volume: Volume) -> bool:
    """Return whether a service has data in a volume, and may start on another node without it."""
    one = volume.anonymous
    if one.workload == service.spec.name:
        return one.optional and not (one.superseded or is_dispensable(volume))
    return has_separate_copies(volume) and volume.spec.name in mounted_volumes(service.spec.task)


def has_separate_copies(volume: Volume) -> bool:
    """Return whether a task that changes its node finds other data in the volume."""
    spec = volume.spec
    is_exempt = volume.binding in {VOLUME_BINDING_SHARED, VOLUME_BINDING_DISPOSABLE}
    return is_per_node(volume) and not (is_exempt or is_network_volume(spec) or bound_path(spec))
