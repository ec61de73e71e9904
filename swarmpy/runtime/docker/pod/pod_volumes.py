"""Implements a pod's `fsGroup` and `subPath`, which the engine does not provide.

The sandbox mounts the volumes concerned, so that their files are reachable on the host, and has a
label that lists the work. A restarted daemon needs nothing else.

The engine would follow symbolic links in a bind mount's source. As in the kubelet, a sub-path is
therefore opened safely and bind-mounted on a staging path, which is the source that the engine
gets. The staging mount exists only while the container is being started.
"""

import asyncio
import json
import os
import stat
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

import psutil
import structlog

from swarmpy.core.findings.causes import coded
from swarmpy.core.model.pod import all_containers, follows_kubernetes_rules, has_sub_paths
from swarmpy.errors import TaskRefused
from swarmpy.pb.causes_pb2 import CAUSE_SUB_PATH
from swarmpy.pb.objects_pb2 import Task, Volume
from swarmpy.pb.types_pb2 import MOUNT_TYPE_BIND, MOUNT_TYPE_EPHEMERAL, MOUNT_TYPE_VOLUME, Mount
from swarmpy.runtime.docker.config import TASK_LABEL, Json
from swarmpy.runtime.id_mapping import IdMapping
from swarmpy.runtime.storage.volume_tree import (
    NEW_DIRECTORY_MODE,
    descriptor_path,
    open_sub_path,
    set_group,
)
from swarmpy.system import linux

log = structlog.get_logger()

SETUP_LABEL = "swarmpy.volume_setup"
SANDBOX_DIRECTORY = "/setup"
HOST_DIRECTORY_MODE = 0o755
HOST_ACCESS_REMEDY = "run the daemon as root, in the same mount namespace as the container engine"


@dataclass(slots=True)
class VolumeSetup:
    """The work to do before a pod's containers start. Volumes are referred to by their index."""

    volumes: list[Mount] = field(default_factory=list)
    fs_group: int | None = None
    on_root_mismatch: bool = False
    owned: list[int] = field(default_factory=list)
    sub_paths: dict[str, list[tuple[int, str]]] = field(default_factory=dict)
    """Container name -> (volume, sub-path) of each of its staging paths."""

    def index(self, mount: Mount) -> int:
        """Return the index of a mount's volume, adding the volume if it is new."""
        whole = Mount(
            type=mount.type,
            source=mount.source,
            in_memory=mount.in_memory,
            tmpfs_bytes=mount.tmpfs_bytes,
            tmpfs_mode=mount.tmpfs_mode,
            create=mount.create,
        )
        if mount.type == MOUNT_TYPE_BIND:
            whole.source = mount.source.removesuffix(mount.sub_path).rstrip("/") or "/"
        if whole not in self.volumes:
            self.volumes.append(whole)
        return self.volumes.index(whole)

    def sandbox_mounts(self) -> Iterator[Mount]:
        for index, volume in enumerate(self.volumes):
            mount = Mount(target=f"{SANDBOX_DIRECTORY}/{index}")
            mount.MergeFrom(volume)
            mount.no_copy = mount.type == MOUNT_TYPE_VOLUME
            yield mount

    def to_label(self) -> str:
        fields = ("fs_group", "on_root_mismatch", "owned", "sub_paths")
        return json.dumps({name: getattr(self, name) for name in fields})


def plan_volume_setup(
    task: Task, volumes: Mapping[str, Volume], staging: Path
) -> tuple[Task, VolumeSetup]:
    """Return the task with its sub-paths replaced by paths below `staging`, and the work to do.

    Raises:
        TaskRefused: it needs several sub-paths of a volume that has the first release's layout.
    """
    planned, options = Task(), task.spec.pod
    planned.CopyFrom(task)
    if follows_kubernetes_rules(task.spec):
        _use_whole_legacy_volumes(planned, volumes)
    setup = VolumeSetup(on_root_mismatch=options.fs_group_on_root_mismatch)
    if options.HasField("fs_group"):
        setup.fs_group = options.fs_group
    for container in all_containers(planned.spec):
        for mount in container.mounts:
            is_owned = setup.fs_group is not None and _takes_fs_group(mount, volumes)
            if is_owned and (index := setup.index(mount)) not in setup.owned:
                setup.owned.append(index)
            if mount.sub_path:
                staged = setup.sub_paths.setdefault(container.name, [])
                source = staging / container.name / str(len(staged))
                staged.append((setup.index(mount), mount.sub_path))
                mount.CopyFrom(
                    Mount(
                        type=MOUNT_TYPE_BIND,
                        source=str(source),
                        target=mount.target,
                        read_only=mount.read_only,
                    )
                )
    return planned, setup


def _takes_fs_group(mount: Mount, volumes: Mapping[str, Volume]) -> bool:
    """As in Kubernetes, host paths, network shares and read-only volumes keep their owner."""
    if mount.read_only or mount.type not in {MOUNT_TYPE_VOLUME, MOUNT_TYPE_EPHEMERAL}:
        return False
    volume = volumes.get(mount.source) if mount.type == MOUNT_TYPE_VOLUME else None
    return bool(mount.source) and (volume is None or "device" not in volume.spec.options)


def _use_whole_legacy_volumes(task: Task, volumes: Mapping[str, Volume]) -> None:
    """Drop the sub-path of volumes that hold its data at their root (`Volume.has_sub_paths`)."""
    seen: dict[str, str] = {}
    for mount in (mount for entry in all_containers(task.spec) for mount in entry.mounts):
        volume = volumes.get(mount.source) if mount.type == MOUNT_TYPE_VOLUME else None
        if volume is None or volume.has_sub_paths or not mount.sub_path:
            continue
        if seen.setdefault(mount.source, mount.sub_path) != mount.sub_path:
            raise TaskRefused(
                f"volume {volume.spec.name} supports only one subPath, because an earlier "
                "release has stored the files of that subPath at its root",
                remedy="use a new claim for the other subPaths",
            )
        log.info("sub_path_is_volume_root", volume=volume.spec.name, sub_path=mount.sub_path)
        mount.sub_path = ""


class PodVolumes:
    """Sets up the volumes of this node's pods."""

    def __init__(self, staging: Path) -> None:
        """Volumes get mounted below `staging`, so it must never be deleted recursively."""
        self._staging = staging
        self._locks: dict[str, asyncio.Lock] = {}
        self._owned: set[str] = set()
        """The tasks whose fsGroup has been applied."""

    async def prepare(
        self, task: Task, volumes: Mapping[str, Volume]
    ) -> tuple[Task, VolumeSetup | None]:
        """Return the result of `plan_volume_setup`, and create the staging paths."""
        if not follows_kubernetes_rules(task.spec) and not has_sub_paths(task.spec):
            return task, None
        planned, setup = plan_volume_setup(task, volumes, self._staging / task.id)
        for container, staged in setup.sub_paths.items():
            for number in range(len(staged)):
                path = self._staging / task.id / container / str(number)
                await asyncio.to_thread(self._create_placeholder, path)
        return planned, setup if setup.volumes else None

    async def set_ownership(
        self,
        sandbox: Json,
        has_started: Callable[[], Awaitable[bool]],
        mapping: Callable[[], Awaitable[IdMapping]],
    ) -> None:
        """Apply the fsGroup of a running sandbox, once, before its first container starts."""
        task_id, setup = _read_label(sandbox)
        if not setup.owned:
            return
        async with self._locks.setdefault(task_id, asyncio.Lock()):
            if task_id not in self._owned and not await has_started():
                await asyncio.to_thread(_set_ownership, sandbox, setup, await mapping())
            self._owned.add(task_id)

    @asynccontextmanager
    async def sub_paths_mounted(self, sandbox: Json, container: str) -> AsyncIterator[None]:
        """Keep a container's sub-paths mounted on their staging paths.

        Raises:
            TaskRefused: a sub-path leaves its volume, or cannot be mounted.
        """
        task_id, setup = _read_label(sandbox)
        staged = setup.sub_paths.get(container, [])
        paths = [self._staging / task_id / container / str(n) for n in range(len(staged))]
        try:
            for path, (index, sub_path) in zip(paths, staged, strict=True):
                await asyncio.to_thread(self._stage, sandbox, index, sub_path, path)
            yield
        finally:
            for path in paths:
                await asyncio.to_thread(_unmount, path)

    async def remove(self, task_id: str) -> None:
        """Remove the staging paths of a task."""
        self._locks.pop(task_id, None)
        self._owned.discard(task_id)
        await asyncio.to_thread(_remove_staging, self._staging / task_id, 2)

    async def remove_all(self) -> None:
        await asyncio.to_thread(_remove_staging, self._staging, 3)

    def _create_placeholder(self, path: Path) -> None:
        """The engine requires the source of a bind mount to exist when a container is created."""
        self._staging.mkdir(mode=0o700, parents=True, exist_ok=True)
        if not path.exists():
            path.mkdir(mode=0, parents=True)

    def _stage(self, sandbox: Json, index: int, sub_path: str, path: Path) -> None:
        try:
            root, is_host_path = _volume_root(sandbox, index)
            mode = HOST_DIRECTORY_MODE if is_host_path else NEW_DIRECTORY_MODE
            descriptor = open_sub_path(root, sub_path, mode=mode)
            try:
                self._create_placeholder(path)
                _bind(descriptor, path)
                engine = psutil.Process(sandbox["State"]["Pid"]).ppid()
                _require_same(descriptor_path(descriptor), Path(f"/proc/{engine}/root{path}"))
            finally:
                os.close(descriptor)
        except (OSError, psutil.Error) as error:
            reason = getattr(error, "strerror", None) or error
            is_access = isinstance(error, PermissionError | psutil.Error)
            raise TaskRefused(
                coded(CAUSE_SUB_PATH, f"cannot mount subPath {sub_path!r}: {reason}"),
                remedy=HOST_ACCESS_REMEDY if is_access else "correct the subPath or the volume",
            ) from error


def _read_label(sandbox: Json) -> tuple[str, VolumeSetup]:
    labels = sandbox["Config"]["Labels"]
    return labels[TASK_LABEL], VolumeSetup(**json.loads(labels.get(SETUP_LABEL, "{}")))


def _volume_root(sandbox: Json, index: int) -> tuple[Path, bool]:
    """Return where a volume of the sandbox is on the host, and whether it is a host path."""
    target = f"{SANDBOX_DIRECTORY}/{index}"
    mount = next(entry for entry in sandbox["Mounts"] if entry["Destination"] == target)
    root = Path(mount["Source"])
    _require_same(root, Path(f"/proc/{sandbox['State']['Pid']}/root{target}"))
    return root, mount["Type"] == "bind"


def _require_same(ours: Path, theirs: Path) -> None:
    with suppress(FileNotFoundError):
        if ours.samefile(theirs):
            return
    raise PermissionError("the daemon and the container engine see different files")


def _set_ownership(sandbox: Json, setup: VolumeSetup, mapping: IdMapping) -> None:
    """As in the kubelet, a failure is logged and does not keep the pod from starting."""
    assert setup.fs_group is not None, "volumes are owned only with an fsGroup"
    for index in setup.owned:
        try:
            root, _ = _volume_root(sandbox, index)
            set_group(
                root, mapping.host_gid(setup.fs_group), on_root_mismatch=setup.on_root_mismatch
            )
        except OSError as error:
            task_id = sandbox["Config"]["Labels"][TASK_LABEL]
            log.warning(
                "fs_group_not_applied", task=task_id, error=str(error), remedy=HOST_ACCESS_REMEDY
            )


def _bind(descriptor: int, path: Path) -> None:
    """Mount an open file or directory on `path`, which is recreated with the same type."""
    _remove_staging(path, 0)
    if stat.S_ISDIR(os.fstat(descriptor).st_mode):
        path.mkdir(mode=0)
    else:
        path.touch(mode=0)
    linux.bind_mount(descriptor_path(descriptor), path)


def _unmount(path: Path) -> None:
    with suppress(OSError):  # it is not mounted, or no longer
        while True:
            linux.unmount(path)


def _remove_staging(path: Path, depth: int) -> None:
    """Remove the staging paths `depth` levels below `path`, without ever descending into one."""
    if not path.exists():
        return
    if depth:
        for child in list(path.iterdir()):
            _remove_staging(child, depth - 1)
    else:
        _unmount(path)
    if path.is_dir():
        path.rmdir()
    else:
        path.unlink()
