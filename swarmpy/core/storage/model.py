"""The model for data: what a mount holds, what must stay together, and what may be deleted.

`may_start` in affinity.py completes it. README.md describes the model.
"""

import posixpath
import re
from collections.abc import Callable, Collection, Iterable, Iterator
from enum import Enum, auto
from typing import Final, NamedTuple

from swarmpy.core.container.docker_socket import is_engine_socket
from swarmpy.core.model.node import is_ready
from swarmpy.core.model.pod import all_containers, follows_kubernetes_rules, mount_path
from swarmpy.core.model.standby import has_standby_on
from swarmpy.core.model.volumes import VolumeLookup, bound_path, is_network_volume, no_volume
from swarmpy.pb.binds_pb2 import PATH_STATE_EMPTY, PATH_STATE_PRESENT
from swarmpy.pb.objects_pb2 import Node, Task, Volume
from swarmpy.pb.specs_pb2 import (
    DATA_POLICY_DISPOSABLE,
    DATA_POLICY_FILES,
    DATA_POLICY_LOCAL,
    DATA_POLICY_SHARED,
    DATA_POLICY_UNSPECIFIED,
    DataPolicy,
    TaskSpec,
    VolumeSpec,
)
from swarmpy.pb.storage_pb2 import DataFacts
from swarmpy.pb.types_pb2 import MOUNT_TYPE_BIND, MOUNT_TYPE_VOLUME, Mount

_SYSTEM_PATH: Final = re.compile(
    r"/(etc|tmp|usr|var|var/lib|var/log|var/tmp)?"
    r"|/(bin|boot|dev|lib|lib64|proc|run|sbin|sys|var/run|var/lock|var/log/(journal|pods|containers)"
    r"|tmp/\.X11-unix|usr/(bin|sbin|lib|lib64|libexec|src|local/bin|share/(zoneinfo|fonts"
    r"|ca-certificates))|var/lib/(docker|containerd|dbus)(?!/volumes/)"
    r"|etc/(localtime|timezone|machine-id|hosts|hostname|resolv\.conf|passwd|group|shadow"
    r"|os-release|ssl/certs|pki|ca-certificates))(/.*)?"
    r"|.*\.sock(et)?"
)
"""What belongs to the host and not to a task. The first group matches only the directory itself."""


class Location(Enum):
    """Where the bytes are."""

    NODE = auto()
    """On a node's own storage. `Volume.binding` says whether on one node, or a copy on each."""
    SHARED = auto()
    """Every node sees the same files."""
    NOWHERE = auto()
    """Nothing that a later task needs."""


class Data(NamedTuple):
    """What one mount holds."""

    mount: Mount
    location: Location
    path: str
    """Its host path, also if a volume binds that. Empty if the engine or a driver has the data."""
    policy: DataPolicy.ValueType
    """What the file says about its location, if anything."""
    has_plain_files: bool = False
    """Whether the file says that several tasks may write to it, and any version can use it."""

    @property
    def key(self) -> str:
        """Whose data it is: a host path, a volume's name, or "" if it is its slot's."""
        return self.path or self.mount.source

    @property
    def is_written(self) -> bool:
        return self.location is not Location.NOWHERE and not self.mount.read_only

    @property
    def is_exclusive(self) -> bool:
        """Whether a second writer could corrupt it, and a new version could convert it."""
        return self.is_written and not self.has_plain_files


def classify(
    mount: Mount,
    policy: DataPolicy.ValueType = DATA_POLICY_UNSPECIFIED,
    declared: VolumeSpec | None = None,
    facts: Collection[DataFacts] = (),
) -> Data:
    """Return what a mount holds.

    `declared` is its volume, and `facts` are what the nodes that could run it have reported.
    """
    has_plain_files = policy == DATA_POLICY_FILES
    if has_plain_files:
        policy = DATA_POLICY_UNSPECIFIED  # it is wherever other data would be
    spec = declared or VolumeSpec()
    path = mount.source if mount.type == MOUNT_TYPE_BIND else bound_path(spec)
    path = posixpath.normpath(path) if path else ""
    is_stored = mount.type in {MOUNT_TYPE_BIND, MOUNT_TYPE_VOLUME}
    if not is_stored or policy == DATA_POLICY_DISPOSABLE or spec.options.get("type") == "tmpfs":
        location = Location.NOWHERE
    elif policy:
        location = Location.SHARED if policy == DATA_POLICY_SHARED else Location.NODE
    elif is_engine_socket(path) or _SYSTEM_PATH.fullmatch(path) or any(f.special for f in facts):
        location = Location.NOWHERE
    elif is_network_volume(spec) or _are_shared(facts, is_path=bool(path)):
        location = Location.SHARED
    else:
        location = Location.NODE
    return Data(mount, location, path, policy, has_plain_files)


def _are_shared(facts: Collection[DataFacts], *, is_path: bool) -> bool:
    """Return whether all nodes that have the data see the same files.

    One node with files on its own disk is taken for the server of the others. An empty directory is
    a mount point whose share is not mounted.
    """
    found = [one for one in facts if one.state in {PATH_STATE_EMPTY, PATH_STATE_PRESENT}]
    local = [one for one in found or facts if not one.shared]
    if len(local) < len(found or facts):
        return [one.state for one in local] in ([], [PATH_STATE_PRESENT]) or not is_path
    fingerprints = {one.fingerprint for one in found}
    return is_path and len(found) > 1 and len(fingerprints) == 1 and "" not in fingerprints


def data_of(spec: TaskSpec, find: VolumeLookup = no_volume) -> Iterator[Data]:
    """Yield what each volume and bind mount of a task holds, as far as the file tells."""
    for container in all_containers(spec):
        for mount in container.mounts[:]:
            if mount.type in {MOUNT_TYPE_BIND, MOUNT_TYPE_VOLUME}:
                is_named = mount.type == MOUNT_TYPE_VOLUME and mount.source
                volume = find(mount.source) if is_named else None
                policy = container.data.get(mount_path(mount.target))
                yield classify(mount, policy or DATA_POLICY_UNSPECIFIED, volume and volume.spec)


def written_keys(spec: TaskSpec, find: VolumeLookup = no_volume) -> set[str]:
    """Return the named volumes and the host paths in which a task keeps data."""
    return {data.key for data in data_of(spec, find) if data.is_written and data.key}


def exclusive_keys(spec: TaskSpec, find: VolumeLookup = no_volume) -> set[str]:
    """Like `written_keys`, without the mounts that are marked as `files`."""
    return {data.key for data in data_of(spec, find) if data.is_exclusive and data.key}


def exclusive_targets(spec: TaskSpec, anonymous: Iterable[str] = ()) -> set[str]:
    """Return the mount paths of a task's exclusive data, given those of its anonymous volumes."""
    policies = {path: one for x in all_containers(spec) for path, one in x.data.items()}
    exempt = {DATA_POLICY_DISPOSABLE, DATA_POLICY_FILES}
    kept = (path for path in map(mount_path, anonymous) if policies.get(path) not in exempt)
    return {*kept, *(mount_path(data.mount.target) for data in data_of(spec) if data.is_exclusive)}


def data_keys(spec: TaskSpec, find: VolumeLookup = no_volume) -> set[str]:
    """Like `written_keys`, including the data that the task only reads."""
    return {one.key for one in data_of(spec, find) if one.location is not Location.NOWHERE} - {""}


def writes_exclusive_data(task: Task) -> bool:
    """Return whether a task can change exclusive data, also in a volume of its image."""
    has_anonymous = task.status.has_anonymous_volumes or any(task.anonymous_volumes.values())
    return has_anonymous or any(data.is_exclusive for data in data_of(task.spec))


def keeps_data_on_node(task: Task) -> bool:
    """Return whether a task may have data on its node. A pod's host paths do not count."""
    if task.status.has_anonymous_volumes or task.volumes:
        return True
    local = (one for one in data_of(task.spec) if one.location is Location.NODE)
    has_paths = not follows_kubernetes_rules(task.spec)
    return any(has_paths and one.is_written if one.path else one.key for one in local)


def overlaps(key: str, other: str) -> bool:
    """Compare two `Data.key`s. A host path also matches everything above and below it."""
    if not (key.startswith("/") and other.startswith("/")):
        return key == other
    first, second = key.rstrip("/") + "/", other.rstrip("/") + "/"
    return first.startswith(second) or second.startswith(first)


def is_forced_local(data: Data) -> bool:
    return data.policy == DATA_POLICY_LOCAL


class DataGroup[T](NamedTuple):
    keys: list[str]
    """The given keys come first."""
    users: list[T]


def data_group[T](
    keys: Iterable[str],
    users_of: Callable[[str], Iterable[tuple[str, T]]],
    keys_of: Callable[[T], Iterable[str]],
) -> DataGroup[T]:
    """Return what must be on one node with some data: its users, their other data, and so on.

    `users_of` returns each user with a unique name.
    """
    found, users = dict.fromkeys(keys), dict[str, T]()
    waiting = list(found)
    for key in waiting:
        for name, user in users_of(key):
            if name not in users:
                users[name] = user
                new = [other for other in dict.fromkeys(keys_of(user)) if other not in found]
                found.update(dict.fromkeys(new))
                waiting += new
    return DataGroup(waiting, list(users.values()))


def may_delete(
    volume: Volume,
    node_id: str,
    find_node: Callable[[str], Node | None],
    *,
    is_standby_newer: bool = False,
) -> bool:
    """Return whether a node may now delete a copy that is not the volume's current data.

    While the volume's own node is away or has lost it, even an outdated or partial copy may be all
    that is left. `is_standby_newer`: a standby copy on the same node would be at least as new.
    """
    has_snapshot = has_standby_on(volume, node_id) and bool(volume.standby.snapshot.id)
    is_dispensable = volume.removing or (is_standby_newer and has_snapshot)
    if volume.missing and not is_dispensable:
        return False
    needed = [node_id] if is_dispensable else [node_id, next(iter(volume.node_ids), "")]
    return all(node is not None and is_ready(node) for node in map(find_node, needed))
