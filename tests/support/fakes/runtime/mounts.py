"""The storage behind the mounts of a `FakeRuntime`, apart from named volumes."""

import hashlib
import math
import posixpath
from collections.abc import Callable, Collection, Iterator, Mapping, MutableMapping
from typing import cast

from swarmpy.core.model.binds import TIMEZONE_PATH, delivered_mounts
from swarmpy.core.model.pod import needs_sandbox
from swarmpy.core.model.slots import SlotId
from swarmpy.core.model.volumes import engine_name
from swarmpy.core.storage.model import exclusive_targets
from swarmpy.errors import TaskRefused
from swarmpy.interfaces import Clock
from swarmpy.pb.binds_pb2 import (
    PATH_STATE_EMPTY,
    PATH_STATE_MISSING,
    PATH_STATE_PRESENT,
    Delivery,
    NewPath,
)
from swarmpy.pb.objects_pb2 import DataChanges, Task
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.storage_pb2 import DataFacts
from swarmpy.pb.types_pb2 import MOUNT_TYPE_BIND, MOUNT_TYPE_TMPFS, MOUNT_TYPE_VOLUME, Mount
from swarmpy.runtime.storage.anonymous_volumes import (
    AnonymousVolumes,
    ContainerVolumes,
    VolumeRecord,
)
from swarmpy.runtime.storage.file_changes import MAX_NAMED_FILES
from tests.support.fakes.runtime.container import FakeContainer
from tests.support.fakes.runtime.engine import ContainerStorage, EngineState, Files
from tests.support.fakes.runtime.host_paths import HostPaths
from tests.support.fakes.runtime.volume_data import FakeVolumeData


class SubPath(MutableMapping[str, bytes]):
    """A live view of one directory of a volume."""

    def __init__(self, files: Files, path: str) -> None:
        self._files = files
        self._prefix = f"{path}/"

    def __getitem__(self, name: str) -> bytes:
        return self._files[self._prefix + name]

    def __setitem__(self, name: str, data: bytes) -> None:
        self._files[self._prefix + name] = data

    def __delitem__(self, name: str) -> None:
        del self._files[self._prefix + name]

    def __iter__(self) -> Iterator[str]:
        names = (name for name in self._files if name.startswith(self._prefix))
        return (name.removeprefix(self._prefix) for name in names)

    def __len__(self) -> int:
        return sum(1 for _ in self)


class MemoryRecords:
    """Implements `RecordStore`, and keeps `FakeRuntime.anonymous_slots` up to date."""

    def __init__(self, engine: EngineState) -> None:
        self._engine = engine
        self._records: list[VolumeRecord] = []

    def load(self) -> list[VolumeRecord]:
        return list(self._records)

    async def save(self, records: list[VolumeRecord]) -> None:
        self._engine.anonymous_slots -= {record.slot_id for record in self._records}
        self._engine.anonymous_slots |= {record.slot_id for record in records}
        self._records = records


class MemoryBaseline:
    """Implements `DataBaseline`."""

    def __init__(
        self,
        mounts: list[tuple[str, Files]],
        exempt: Callable[[], set[str]],
        delivered: Callable[[], set[str]],
    ) -> None:
        self._delivered = delivered
        self._exempt, self._exempt_before = exempt, exempt()
        self._mounts = [(target, dict(files), files) for target, files in mounts]

    async def dump(self) -> bytes:
        return b"in FakeMounts.baselines"

    async def compare(self, shared_targets: Collection[str]) -> DataChanges:
        delivered = self._delivered()
        changed = [
            f"{target}/{name}"
            for target, before, now in self._mounts
            if target not in self._exempt_before & self._exempt()
            for name in sorted(before if target in shared_targets else {*before, *now})
            if before.get(name) != now.get(name) and f"{target}/{name}" not in delivered
        ]
        return DataChanges(files=changed[:MAX_NAMED_FILES])


class FakeMounts:
    """Does for mounts what the Docker Engine does. Implements `VolumeEngine`."""

    def __init__(
        self,
        engine: EngineState,
        host_paths: HostPaths,
        data: FakeVolumeData,
        node_id: str,
        clock: Clock,
        check_available: Callable[[], None],
    ) -> None:
        self.host_paths = host_paths
        self._data = data
        self._engine = engine
        self._node_id = node_id
        self._clock = clock
        self._check_available = check_available
        self._containers = engine.container_storage
        self.baselines: dict[str, MemoryBaseline] = {}
        self._volume_count = 0
        self._ephemeral: dict[str, dict[str, Files]] = {}
        """By task id and source."""
        self._sub_paths: dict[tuple[int, str], SubPath] = {}
        """By the `id` of a volume's files, which the view keeps alive, and the sub-path."""
        self._records = MemoryRecords(engine)
        self.anonymous_volumes = AnonymousVolumes(self, self._records, clock)

    def restart_daemon(self) -> None:
        """Discard what the Docker runtime keeps only in memory."""
        self.anonymous_volumes = AnonymousVolumes(self, self._records, self._clock)
        for fake in self._containers:
            fake._warnings = ()

    # --- the lifecycle of a container

    def check_sources(self, fake: FakeContainer) -> None:
        """Raise TaskRefused if a bind source is missing and the mount does not create it."""
        for mount in fake.spec.mounts[:]:
            if mount.type == MOUNT_TYPE_BIND and not mount.create:
                source = mount.source.removesuffix(mount.sub_path) or "/"
                if not (self.host_paths.exists(source) or self._is_omitted(mount)):
                    raise TaskRefused(f"bind mount source {source} does not exist on the node")

    def _is_omitted(self, mount: Mount) -> bool:
        is_optional = mount.source == TIMEZONE_PATH and not mount.create
        return is_optional and not self.host_paths.exists(TIMEZONE_PATH)

    async def check_required(self, task: Task, spec: ContainerSpec) -> None:
        """Raise TaskRefused if a container's image lacks a VOLUME that its task requires."""

        async def find_targets() -> tuple[str, ...]:
            fake = FakeContainer(task, spec, name, ())
            fake._configure(self._engine.settings_of(spec))
            return fake._anonymous_targets

        name = spec.name if needs_sandbox(task.spec) else ""
        await self.anonymous_volumes.check_required(task, name, find_targets)

    async def create(self, fake: FakeContainer, concurrent_ids: Collection[str]) -> None:
        """Give a new container its anonymous volumes."""
        targets = fake._anonymous_targets

        async def find_targets() -> tuple[str, ...]:
            return targets

        async with self.anonymous_volumes.creating(
            fake.task, fake.name, find_targets, concurrent_ids
        ) as inherited:
            if fake in self._containers:
                return  # it was taken over
            names = {path: inherited.volumes.get(path) or self._new_volume() for path in targets}
            self._containers[fake] = ContainerStorage(self._clock.now(), names)
            fake._warnings = tuple(inherited.warnings)

    def has_volumes(self, fakes, task):
        """Return whether containers mount the anonymous volumes that a task names."""
        mounted = {name for fake in fakes for name in self._containers[fake].anonymous.values()}
        return set(task.anonymous_volumes.values()) <= {*mounted, ""}

    def start(self, fake: FakeContainer) -> None:
        """Mount a container's storage. Raises TaskRefused if a host path is missing."""
        self.check_sources(fake)
        self._containers[fake].tmpfs.clear()
        for mount in fake.spec.mounts[:]:
            if mount.type == MOUNT_TYPE_BIND and not self._is_omitted(mount):
                self.host_paths.create(NewPath(path=mount.source))
            elif mount.type == MOUNT_TYPE_VOLUME and mount.source:
                device = self._data._device_of(self._engine_name(fake, mount))
                if device and not self.host_paths.exists(device):
                    raise TaskRefused(
                        f"failed to mount local volume: mount {device}: no such file or directory"
                    )

    async def remove(self, fake: FakeContainer, remove_container: Callable[[], None]) -> None:
        """Remove a container, and the anonymous volumes that its slot does not keep."""
        names = self._containers[fake].anonymous.values()
        async with self.anonymous_volumes.removing(self._volumes_of(fake)) as keep_volumes:
            remove_container()
            for name in () if keep_volumes else names:
                await self.remove_volume(name)

    def forget(self, fake: FakeContainer) -> None:
        """Note that a container is gone. Its volumes stay, as after `docker rm`."""
        del self._containers[fake]

    def remove_ephemeral(self, task_id: str) -> None:
        self._ephemeral.pop(task_id, None)

    # --- inspection

    def files_at(self, fake: FakeContainer, target: str) -> Files | None:
        """Return None if the container has no mount at this path."""
        storage, target = self._containers[fake], posixpath.normpath(target)
        if target in storage.anonymous:
            return self._data.create_external(storage.anonymous[target])
        mounts = (one for one in fake.spec.mounts if posixpath.normpath(one.target) == target)
        if (mount := next(mounts, None)) is None or self._is_omitted(mount):
            return None
        if mount.type == MOUNT_TYPE_TMPFS:
            return storage.tmpfs.setdefault(target, {})
        if mount.type == MOUNT_TYPE_BIND:
            return self.host_paths.files(mount.source)
        if mount.type == MOUNT_TYPE_VOLUME:
            files = self._data.mounted(fake.task.id, mount.source)
        else:
            files = self._ephemeral.setdefault(fake.task.id, {}).setdefault(mount.source, {})
        if not mount.sub_path:
            return files
        view = SubPath(files, mount.sub_path)
        return cast("Files", self._sub_paths.setdefault((id(files), mount.sub_path), view))

    def baseline(self, fakes: list[FakeContainer]) -> MemoryBaseline:
        mounts = [
            (target, files)
            for fake in fakes
            for target in sorted(
                exclusive_targets(fake.task.spec, self._containers[fake].anonymous)
            )
            if (files := self.files_at(fake, target)) is not None
        ]
        own = {
            x.target: Delivery(path=x.source, has_cache=x.project.has_cache)
            for fake in fakes
            for x in delivered_mounts(fake.task.spec)
        }
        compare = self.host_paths.deliver
        return MemoryBaseline(
            mounts,
            lambda: {x for x in own if not compare(own[x]).is_data},
            lambda: {f"{x}/{name}" for x in own for name in self.host_paths.unwritten(own[x].path)},
        )

    def sources(self, fake: FakeContainer) -> set[str]:
        """Return the engine names of a container's volumes, and its host paths."""
        found = set(self._containers[fake].anonymous.values())
        for mount in fake.spec.mounts[:]:
            if mount.type == MOUNT_TYPE_BIND:
                found.add(mount.source)
            elif mount.type == MOUNT_TYPE_VOLUME and mount.source:
                found.add(self._engine_name(fake, mount))
        return found

    def stored(self) -> Iterator[Files]:
        yield from self.host_paths.stored()
        for disk in self._engine.unmounted.values():
            yield from disk.values()

    # --- VolumeEngine

    async def containers(self) -> list[ContainerVolumes]:
        self._check_available()
        return list(filter(None, map(self._volumes_of, reversed(self._containers))))

    async def inspect(self, task_id: str, name: str) -> ContainerVolumes | None:
        self._check_available()
        found = (one for one in self._containers if one.name == name and one.task.id == task_id)
        return next(map(self._volumes_of, found), None)

    async def survey(self, names: Collection[str]) -> Mapping[str, DataFacts]:
        self._check_available()
        return {name: self._facts(name) for name in names}

    async def mounted(self) -> Collection[str]:
        now = self._clock.monotonic()
        live = (one for one in self._containers if one.started_at is None or one.is_running(now))
        return {name for fake in live for name in self._containers[fake].anonymous.values()}

    async def remove_slot(self, slot: SlotId) -> None:
        for record in self._records.load():
            if record.slot_id == slot:
                await self.remove_volume(record.name)
        await self.anonymous_volumes.reports(())

    async def remove_volume(self, name: str) -> bool:
        self._check_available()
        if any(name in storage.anonymous.values() for storage in self._containers.values()):
            return False
        self._data.delete(name)
        return True

    # --- internals

    def _facts(self, name: str) -> DataFacts:
        if name.startswith("/"):
            return self.host_paths.facts(name)
        data = self._data
        if (found := data.stored().get(key := data.key_of(name))) is None:
            return DataFacts(state=PATH_STATE_MISSING)
        return DataFacts(
            state=PATH_STATE_PRESENT
            if data._files(key) or not found.is_local
            else PATH_STATE_EMPTY,
            shared=not found.is_local and not data._device_of(name),
            fingerprint=found.identity,
            identity=found.identity,
            options=found.options,
        )

    def _new_volume(self) -> str:
        self._volume_count += 1
        name = hashlib.sha256(f"{self._node_id}/{self._volume_count}".encode()).hexdigest()
        self._data.create_external(name, name)
        return name

    def _engine_name(self, fake: FakeContainer, mount: Mount) -> str:
        declared = self._engine.prepared[fake.task.id].volumes.get(mount.source)
        return mount.source if declared is None else engine_name(declared)

    def _volumes_of(self, fake: FakeContainer) -> ContainerVolumes | None:
        storage, task, now = self._containers[fake], fake.task, self._clock.monotonic()
        if not storage.anonymous:
            return None
        if fake.started_at is None:
            finished_at_s = -math.inf
        elif fake.is_running(now):
            finished_at_s = math.inf
        else:
            finished_at_s = self._clock.now() - now + fake.ended_at
        return ContainerVolumes(
            task_id=task.id,
            name=fake.name,
            service_id=task.service_id,
            service_name=task.service_name,
            slot=task.slot,
            volumes=storage.anonymous,
            created_at_s=storage.created_at_s,
            finished_at_s=finished_at_s,
        )
