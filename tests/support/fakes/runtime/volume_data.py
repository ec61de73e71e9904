"""An in-memory `VolumeData`, in which a volume is a mapping of paths to contents."""

import asyncio
import hashlib
import io
import json
import tarfile
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Protocol

from swarmpy.core.model.standby import is_subvolume
from swarmpy.core.model.volumes import (
    EXTERNAL_IDENTITY,
    backup_obstacle,
    data_kind,
    engine_name,
    mounted_volumes,
    nonlocal_data_reason,
)
from swarmpy.core.storage.volumes.archive import MARKER, VERSION, ArchiveVerifier, trailer
from swarmpy.errors import (
    AlreadyExists,
    InUse,
    InvalidInput,
    NotFound,
    StorageCorrupt,
    StorageFull,
    TaskRefused,
    Unavailable,
    WrongState,
)
from swarmpy.interfaces import StoredVolume
from swarmpy.interfaces.transfer import MAX_FRAME_BYTES, TransferStream
from swarmpy.interfaces.volume_data import CopyResult, Pause, Progress, Staging, Usage
from swarmpy.pb.objects_pb2 import Task, Volume
from swarmpy.pb.storage_pb2 import EngineOptions
from tests.support.fakes.runtime.engine import EngineState, Files
from tests.support.fakes.runtime.host_paths import HostPaths


class Pools(Protocol):
    """The btrfs pools, in which volumes with a standby are stored."""

    capacity_bytes: int | None

    def ensure(self, volume_id: str) -> object: ...
    def adopt(self, volume: Volume) -> None: ...
    def reserve_live(self, volume: Volume) -> None: ...
    def drop_if_empty(self, volume_id: str) -> None: ...


@dataclass(slots=True)
class StagedFiles:
    files: Files = field(default_factory=dict)
    is_ready: bool = False
    is_committed: bool = False
    in_pool: bool = False


class FakeVolumeData:
    """Implements `interfaces.VolumeData` for a `FakeRuntime`. Its state survives a daemon crash."""

    pools: Pools
    """The runtime sets it once it has created the pools, which need this object."""

    def __init__(
        self, engine: EngineState, paths: HostPaths, check_available: Callable[[], None]
    ) -> None:
        self.copies: dict[str, Files] = {}
        """By the keys of `FakeRuntime.volumes`. A volume that is not listed here is empty."""
        self._stored: dict[str, StoredVolume] = {}
        """By the same keys. A volume that is not listed here has the engine name NAME.ID."""
        self._devices: dict[str, str] = {}
        """By the same keys: the host path of each volume that is a bind mount."""
        self._external_counts: Counter[str] = Counter()
        """How often a volume of each name was created outside the swarm."""
        self._names: dict[str, str] = {}
        """Volume id -> engine name, of the volumes that this node has used."""
        self._paths = paths
        self._peers = [engine]
        """The runtimes that share this engine."""
        self.staging: dict[Staging, StagedFiles] = {}
        self.directories: dict[Path, Files] = {}
        """The files at each path that a fake has returned, for the fake backup engine."""
        self.last_pass_s = 0.0
        self.capacity_bytes: int | None = None
        """A staging copy that grows beyond this raises StorageFull."""
        self._engine = engine
        self._check_available = check_available

    # --- test controls and inspection

    def files(self, volume_id: str) -> Files:
        """Return the node's current files of a volume, which the caller may change.

        Of two copies, as in a conversion, it is the one that a task or a commit used last.
        """
        keys = (key for key, found in self.stored().items() if volume_id in {key, found.volume_id})
        return self._files(self.key_of(self._names.get(volume_id, "")) or next(keys, ""))

    def mounted(self, task_id: str, source: str) -> Files:
        """Return the files that a prepared task sees in one of its volumes."""
        declared = self._engine.prepared[task_id].volumes.get(source)
        return self._files(self.key_of(source if declared is None else engine_name(declared)))

    def create_external(
        self, name: str, creator: str = "", *, options: Mapping[str, str] | None = None
    ) -> Files:
        """Create a volume outside the swarm unless it exists, and return its files.

        It is like one that `docker compose up` has left: tasks use it under its name, with its own
        driver `options` and not the declared ones, and the swarm never removes it. If it is deleted
        and created again, it has another identity.
        """
        if not self.key_of(name):
            count = self._external_counts[name]
            self._external_counts[name] += 1
            suffix = f"/{count}" if count else ""
            identity = f"{EXTERNAL_IDENTITY}{self._engine.engine_id}/{creator}{suffix}"
            own = EngineOptions(driver="local", options=options)
            stored = StoredVolume(name, identity, is_local=not options, options=own)
            self._create(name, name, stored, options or {})
        return self._files(self.key_of(name))

    def delete(self, name: str) -> None:
        """Delete the volume with this engine name, as `docker volume prune` does."""
        key = self.key_of(name)
        for entries in (self._engine.volumes, self.copies, self._stored, self._devices):
            entries.pop(key, None)

    def share_engine(self, other: FakeVolumeData) -> None:
        """Use the volumes of another node from now on, as in `swarmpy dev`."""
        self._engine.volumes, self.copies = other._engine.volumes, other.copies
        self._stored, self._peers = other._stored, other._peers
        self._engine.engine_id = other._engine.engine_id
        self._devices, self._external_counts = other._devices, other._external_counts
        self._engine.directories = other._engine.directories
        self._peers.append(self._engine)

    def append(self, task_id: str, path: str, data: bytes) -> bool:
        """Append to a file in each volume of a task. Return False if it is stopped or paused."""
        if task_id not in self._engine.running() or self._engine.is_paused(task_id):
            return False
        for name in self._engine.mounted_names(task_id):
            files = self._files(self.key_of(name))
            files[path] = files.get(path, b"") + data
        return True

    # --- for FakeRuntime

    def stored(self) -> dict[str, StoredVolume]:
        """Return the volumes by their keys in `FakeRuntime.volumes`."""
        return {
            key: self._stored.get(key)
            or StoredVolume(f"{name}.{key}", f"{self._engine.engine_id}/{key}", key)
            for key, name in self._engine.volumes.items()
        }

    def key_of(self, name: str) -> str:
        """Return the key of the volume with this engine name, or "" if there is none."""
        return next((key for key, found in self.stored().items() if found.name == name), "")

    def create_for(self, task: Task, volumes: Mapping[str, Volume]) -> None:
        """Create the volumes of a task that do not exist."""
        for volume in volumes.values():
            self.pools.adopt(volume)
            if is_subvolume(volume) and volume.identity and not self.key_of(engine_name(volume)):
                raise TaskRefused(f"the data of volume {volume.spec.name!r} is not on this node")
            try:
                self.create_declared(volume, task.id, in_pool=is_subvolume(volume))
            except (AlreadyExists, WrongState) as error:
                raise TaskRefused(error.message) from error
        for source in mounted_volumes(task.spec):
            if source not in volumes:
                self.create_external(source, task.id)

    def create_declared(self, volume: Volume, creator: str, *, in_pool: bool = False) -> str:
        """Create a volume unless it exists, and return its key.

        The key is the volume's id, or its engine name if the node has another copy of the volume.
        """
        name = engine_name(volume)
        if in_pool and not self.key_of(name):
            self.pools.reserve_live(volume)
        self._names[volume.id] = name
        identity, is_local = f"{volume.id}:{creator}", not nonlocal_data_reason(volume.spec)
        stored = StoredVolume(name, identity, volume.id, is_local=is_local, is_subvolume=in_pool)
        key = name if volume.id in self._engine.volumes else volume.id
        return self._create(key, volume.spec.name, stored, volume.spec.options)

    def users(self, name: str) -> list[EngineState]:
        """Return the runtimes with a running task that mounts the volume."""
        return [
            peer
            for peer in self._peers
            if any(name in peer.mounted_names(task_id) for task_id in peer.running())
        ]

    # --- VolumeData

    async def has_data(self, volume: Volume) -> bool:
        self._check_local(volume)
        return bool(self._files(volume.host_path.path or self.key_of(engine_name(volume))))

    async def size_bytes(self, volume: Volume, limit_s: float) -> int:
        return _size(self._existing(volume))

    async def usage(self, volume: Volume, limit_s: float) -> Usage:
        return Usage(await self.size_bytes(volume, limit_s), is_complete=True)

    async def location(self, volume: Volume) -> bytes:
        self._check_local(volume)
        return self._engine.engine_id.encode() if self._exists(volume) else b""

    async def in_use(self, volume: Volume) -> bool:
        self._check_available()
        return bool(self.users(engine_name(volume)))

    async def export_archive(self, volume: Volume, stream: TransferStream) -> CopyResult:
        files, buffer = dict(self._existing(volume)), io.BytesIO()
        comment = {"comment": f"{MARKER.decode()}{VERSION}"}
        with tarfile.open(fileobj=buffer, mode="w", pax_headers=comment) as archive:
            for path, data in sorted(files.items()):
                member = tarfile.TarInfo(f"./{path}")
                member.size = len(data)
                archive.addfile(member, io.BytesIO(data))
            body = buffer.getvalue() + bytes(2 * tarfile.BLOCKSIZE)
        await _send(stream, body + trailer(hashlib.sha256(body).hexdigest()))
        return _result(files, _size(files))

    async def import_archive(
        self, volume: Volume, staging_id: str, stream: TransferStream
    ) -> CopyResult:
        copy, data = self._begin(volume, staging_id), b""
        while (frame := await stream.receive()) is not None:
            data += frame
        verifier = ArchiveVerifier()
        verifier.update(data)
        if MARKER in data and not verifier.is_complete:
            raise StorageCorrupt("the archive is truncated or damaged")
        try:
            with tarfile.open(fileobj=io.BytesIO(data)) as archive:
                opened = ((member.name, archive.extractfile(member)) for member in archive)
                copy.files = {name.removeprefix("./"): file.read() for name, file in opened if file}
        except tarfile.TarError as error:
            raise InvalidInput("the input is not a tar archive") from error
        self._check_space(volume, copy)
        copy.is_ready = True
        warnings = () if verifier.is_complete else ("the archive has no checksum",)
        return CopyResult(len(copy.files) + 1, _size(copy.files), _size(copy.files), warnings)

    async def fill(
        self, volume: Volume, staging_id: str, write: Callable[[Path], Awaitable[None]]
    ) -> None:
        copy, path = self._begin(volume, staging_id), Path("/staging", volume.id, staging_id)
        copy.files = self.directories[path] = {}
        try:
            await write(path)
        finally:
            self.directories.pop(path, None)
        self._check_space(volume, copy)
        copy.is_ready = True

    async def sync_source(self, volume: Volume, stream: TransferStream) -> CopyResult:
        """Each file is read when it is sent, so writes during a pass leave a mixed copy."""
        files, sent_bytes = self._existing(volume), 0
        known = await _receive_message(stream)
        for path in sorted(files.keys() | known.keys()):
            data = files.get(path)
            if data is None or _digest(data) != known.get(path):
                await send_message(stream, [path, None if data is None else data.hex()])
                sent_bytes += len(data or b"")
        await send_message(stream, None)
        await _receive_message(stream)
        return _result(files, sent_bytes)

    async def sync_target(
        self,
        volume: Volume,
        staging_id: str,
        stream: TransferStream,
        progress: Progress | None = None,
    ) -> CopyResult:
        copy, sent_bytes = self._begin(volume, staging_id), 0
        await send_message(stream, {path: _digest(data) for path, data in copy.files.items()})
        while (change := await _receive_message(stream)) is not None:
            path, content = change
            if content is None:
                copy.files.pop(path, None)
            else:
                copy.files[path] = bytes.fromhex(content)
                sent_bytes += len(copy.files[path])
            self._check_space(volume, copy)
            if progress is not None:
                progress(_result(copy.files, sent_bytes))
        copy.is_ready = True
        await send_message(stream, None)
        return _result(copy.files, sent_bytes)

    async def mirror(self, volume: Volume, staging_id: str, paused: Pause) -> Path:
        """The last pass takes `last_pass_s`."""
        files, copy = self._existing(volume), self._begin(volume, staging_id)
        copy.files = dict(files)
        self._check_space(volume, copy)
        async with paused():
            await asyncio.sleep(self.last_pass_s)
            copy.files, copy.is_ready = dict(self._existing(volume)), True
        path = Path("/var/lib/fake/staging", volume.id, staging_id)
        self.directories[path] = copy.files
        return path

    async def commit(self, volume: Volume, staging_id: str, *, replace: bool = True) -> None:
        self._check_available()
        copy, name = self.staging.get(Staging(volume.id, staging_id)), volume.spec.name
        if copy is None:
            raise NotFound(f"volume {name!r} has no staging copy {staging_id} on this node")
        if copy.is_committed:
            return
        if not copy.is_ready:
            raise WrongState(f"the staging copy of volume {name!r} is incomplete")
        if not replace and await self.has_data(volume):
            raise AlreadyExists(f"the node already has data of volume {name!r}")
        if await self.in_use(volume):
            raise InUse(f"a running container uses volume {name!r}")
        if path := volume.host_path.path:
            self._paths.replace(path, dict(copy.files))
            copy.is_committed = True
            return
        key = self.create_declared(volume, staging_id, in_pool=copy.in_pool)
        self.copies[key], copy.is_committed = dict(copy.files), True

    async def discard(self, staging: Staging) -> None:
        self._check_available()
        copy = self.staging.pop(staging, None)
        if copy is not None and copy.in_pool:
            self.pools.drop_if_empty(staging.volume_id)

    async def staged(self) -> list[Staging]:
        self._check_available()
        return list(self.staging)

    def _check_local(self, volume: Volume) -> None:
        """Raise WrongState unless the data is a plain directory, by the spec and in the engine."""
        self._check_available()
        reason = "" if data_kind(volume).is_host_path else backup_obstacle(volume)
        found = self._stored.get(self.key_of(engine_name(volume)))
        if reason or (found is not None and not found.is_local):
            reason = reason or "it has driver options"
            raise WrongState(f"cannot copy volume {volume.spec.name!r}: {reason}")

    def _existing(self, volume: Volume) -> Files:
        self._check_local(volume)
        if not self._exists(volume):
            raise NotFound(f"volume {volume.spec.name!r} has no data on this node")
        path = volume.host_path.path
        return (
            self._paths.with_record(path) if path else self._files(self.key_of(engine_name(volume)))
        )

    def _exists(self, volume: Volume) -> bool:
        path = volume.host_path.path
        return self._paths.exists(path) if path else bool(self.key_of(engine_name(volume)))

    def _files(self, key: str) -> Files:
        if key in self._devices or key.startswith("/"):
            return self._paths.files(self._devices.get(key, key))
        return self.copies.setdefault(key, {}) if key else {}

    def _device_of(self, name: str) -> str:
        """Return the host path that the volume with this engine name mounts, or ""."""
        return self._devices.get(self.key_of(name), "") if self._devices else ""

    def _create(self, key: str, name: str, stored: StoredVolume, options: Mapping[str, str]) -> str:
        """Return the key of the volume with that engine name, which is created if necessary."""
        if existing := self.key_of(stored.name):
            return existing
        self._engine.volumes[key], self._stored[key] = name, stored
        self.copies.pop(key, None)
        self._devices.pop(key, None)
        if not {"bind", "rbind"}.isdisjoint(options.get("o", "").split(",")):
            self._devices[key] = options.get("device", "")
        return key

    def _begin(self, volume: Volume, staging_id: str) -> StagedFiles:
        self._check_local(volume)
        found = self.stored().get(self.key_of(engine_name(volume)))
        if in_pool := is_subvolume(volume) if found is None else found.is_subvolume:
            self.pools.adopt(volume)
            self.pools.ensure(volume.id)
        copy = self.staging.setdefault(Staging(volume.id, staging_id), StagedFiles(in_pool=in_pool))
        if copy.is_committed:
            raise WrongState("the staging copy is already committed")
        copy.is_ready = False
        return copy

    def _check_space(self, volume: Volume, copy: StagedFiles) -> None:
        in_pool = self.pools.capacity_bytes if copy.in_pool else None
        limits = (limit for limit in (self.capacity_bytes, in_pool) if limit is not None)
        if any(_size(copy.files) > limit for limit in limits):
            copy.files.clear()
            raise StorageFull(f"cannot write volume {volume.spec.name!r}: No space left on device")


def _size(files: Files) -> int:
    return sum(map(len, files.values()))


def _result(files: Files, sent_bytes: int) -> CopyResult:
    return CopyResult(len(files) + 1, _size(files), sent_bytes)


def _digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


async def _send(stream: TransferStream, data: bytes) -> None:
    for offset in range(0, len(data), MAX_FRAME_BYTES):
        await stream.send(data[offset : offset + MAX_FRAME_BYTES])


async def send_message(stream: TransferStream, message: object) -> None:
    await _send(stream, json.dumps(message).encode() + b"\n")


async def _receive_message(stream: TransferStream) -> Any:
    data = b""
    while not data.endswith(b"\n"):
        frame = await stream.receive()
        if frame is None:
            raise Unavailable("the copy ended early")
        data += frame
    return json.loads(data)
