"""Validates the options of a tmpfs and the data policies of a container's mount paths."""

import re
from collections.abc import Collection, Iterable

from swarmpy.core.model.pod import all_containers, mount_path
from swarmpy.core.storage.directories import is_database
from swarmpy.core.validation.errors import ErrorList
from swarmpy.pb.specs_pb2 import (
    DATA_POLICY_DISPOSABLE,
    DATA_POLICY_FILES,
    DATA_POLICY_LOCAL,
    DATA_POLICY_PROJECT,
    DATA_POLICY_SHARED,
    ContainerSpec,
    TaskSpec,
    VolumeSpec,
)
from swarmpy.pb.types_pb2 import MOUNT_TYPE_TMPFS, MOUNT_TYPE_VOLUME, Mount

DATA_POLICIES = {
    "local": DATA_POLICY_LOCAL,
    "shared": DATA_POLICY_SHARED,
    "disposable": DATA_POLICY_DISPOSABLE,
    "project": DATA_POLICY_PROJECT,
    "files": DATA_POLICY_FILES,
}
DATA_CHOICES = "local, shared, disposable, project or files"
TMPFS_OPTION = re.compile(
    r"exec|suid|dev|a?sync|dirsync|(no)?(mand|(dir|rel|strict)?atime)"
    r"|[ug]id=[0-9]{1,10}|nr_(inodes|blocks)=[0-9]{1,12}[kmgKMG]?"
)
"""Excludes `bind`, `remount` and shared propagation, which the engine would pass on to the kernel.

`dev` and `suid` grant nothing new: a container's root file system has both.
"""
TMPFS_CHOICES = "an option such as exec, suid, dev, noatime, uid=1000, gid=1000 or nr_inodes=10k"
TMPFS_DEFAULTS = frozenset({"", "defaults", "noexec", "nosuid", "nodev", "private", "rprivate"})


def effective_tmpfs_options(options: Iterable[str]) -> list[str]:
    """Return the last value of each option, unless that is the engine's default."""
    last = {option.partition("=")[0].removeprefix("no"): option for option in options}
    return [option for option in last.values() if option not in TMPFS_DEFAULTS]


def check_tmpfs_options(mount: Mount, errors: ErrorList) -> None:
    if mount.tmpfs_options and (mount.type != MOUNT_TYPE_TMPFS or ":" in mount.target):
        problem = "is only allowed on tmpfs mounts whose target contains no colon"
        errors.reject("tmpfs_options", problem, "remove it")
    for option in mount.tmpfs_options:
        if not TMPFS_OPTION.fullmatch(option):
            errors.add("tmpfs_options", f"has {option!r}", TMPFS_CHOICES, "correct or remove it")


def check_data_policies(container: ContainerSpec, errors: ErrorList) -> None:
    """A path needs no mount, because it can be a VOLUME of the image."""
    tmpfs = {mount_path(one.target) for one in container.mounts if one.type == MOUNT_TYPE_TMPFS}
    volumes = {mount_path(one.target) for one in container.mounts if one.type == MOUNT_TYPE_VOLUME}
    for path, policy in sorted(container.data.items()):
        if not path.startswith("/") or path == "/" or path != mount_path(path):
            errors.add("data", f"has {path!r}", "a normalized absolute path", "correct it")
        elif path in tmpfs:
            errors.reject("data", f"has {path!r}, which is a tmpfs and keeps no data", "remove it")
        elif path in volumes and policy == DATA_POLICY_PROJECT:
            errors.reject("data", f"has project for {path!r}, which is a volume", "remove it")
        elif policy == DATA_POLICY_FILES and is_database(TaskSpec(containers=[container]), path):
            problem = f"has files for {path!r}, which holds a database"
            errors.reject("data", problem, "remove it: only one task may write to a database")
        elif policy not in DATA_POLICIES.values():
            errors.add("data", f"has {policy} for {path!r}", DATA_CHOICES, "correct it")


def bound_volume_names(volumes: Iterable[VolumeSpec]) -> set[str]:
    """Return the volumes whose own settings say that their data is on one node and must be kept."""
    return {
        one.name
        for one in volumes
        if one.scope or one.HasField("backup") or one.HasField("standby")
    }


def check_data_of_volumes(task: TaskSpec, bound: Collection[str], errors: ErrorList) -> None:
    """Refuse the policies that contradict one of the `bound_volume_names`."""
    for container in all_containers(task):
        for mount in container.mounts if container.data else ():
            policy = container.data.get(mount_path(mount.target), DATA_POLICY_LOCAL)
            is_bound = mount.type == MOUNT_TYPE_VOLUME and mount.source in bound
            if is_bound and policy not in {DATA_POLICY_LOCAL, DATA_POLICY_FILES}:
                errors.reject(
                    "data",
                    f"of {mount.target} cannot be shared or disposable, because volume "
                    f"{mount.source} has scope pinned or slot, a backup or a standby",
                    "set it to local, or remove that setting of the volume",
                )
