"""An in-memory `VolumeSnapshots`, whose live subvolumes are volumes of a `FakeVolumeData`."""

import hashlib
import json
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from swarmpy.core.model.standby import check_snapshot_id
from swarmpy.core.model.volumes import engine_name
from swarmpy.core.storage.standby.sizing import can_grow, host_room_bytes
from swarmpy.core.storage.standby.transfers import newest_round_ms
from swarmpy.errors import (
    AlreadyExists,
    InUse,
    NotFound,
    StorageCorrupt,
    StorageFull,
    WrongState,
)
from swarmpy.interfaces import Clock
from swarmpy.interfaces.transfer import TransferStream
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.standby_pb2 import PoolUsage
from swarmpy.pb.storage_pb2 import StoredPool
from tests.support.fakes.runtime.engine import EngineState, Files
from tests.support.fakes.runtime.volume_data import FakeVolumeData, send_message

ROOT = Path("/var/lib/fake/pools")
DEFAULT_POOL_BYTES = 1 << 30


@dataclass(slots=True)
class FakePool:
    snapshots: dict[str, Files] = field(default_factory=dict)
    diverged: dict[str, Files] = field(default_factory=dict)
    live_name: str = ""
    """The engine name of the live subvolume, which exists while the engine has that volume."""


class FakeVolumeSnapshots:
    """Implements `interfaces.VolumeSnapshots` for a `FakeRuntime`. Its state survives a crash."""

    def __init__(
        self,
        engine: EngineState,
        data: FakeVolumeData,
        remove_task: Callable[[str], Awaitable[None]],
        check_available: Callable[[], None],
        clock: Clock,
    ) -> None:
        self.pools: dict[str, FakePool] = {}
        """By volume id."""
        self.error = ""
        """Why the node cannot use btrfs. `describe` reports it, and nothing new can be stored."""
        self.capacity_bytes: int | None = None
        """The size of each pool. A call that would exceed it raises StorageFull."""
        self.damaged: set[str] = set()
        """The ids of the volumes whose pools cannot be mounted."""
        self.delay_s = 0.0
        """A change takes this long before and after its effect, so a crash can precede either."""
        self.on_change: Callable[[str, bool], None] = lambda _method, _is_done: None
        """Called before and after each change, with the name of the method. It may raise."""
        self._is_on_btrfs_host = False
        self._engine = engine
        self._data = data
        self._remove_task = remove_task
        self._check_available = check_available
        self._clock = clock

    # --- test controls and inspection

    def lose(self, volume_id: str) -> None:
        """Delete a pool with all that it holds, as a replaced disk does."""
        self._data.delete(self.live_name(volume_id))
        self.pools.pop(volume_id, None)

    def live_name(self, volume_id: str) -> str:
        """Return the engine name of a volume's live subvolume, or "" if it has none here."""
        name, data = self.pools.get(volume_id, FakePool()).live_name, self._data
        found = data.stored().get(data.key_of(name))
        return name if found is not None and found.is_subvolume else ""

    def files_at(self, directory: Path) -> Files:
        """Return the files in a directory that `directory` or `demote` has returned."""
        volume_id, kind, name = directory.relative_to(ROOT).parts
        pool = self.pools[volume_id]
        return (pool.snapshots if kind == "snapshots" else pool.diverged)[name]

    # --- for FakeRuntime and FakeVolumeData

    def is_unreadable(self, name: str) -> bool:
        """Return whether the volume with this engine name is in a damaged pool."""
        return any(self.live_name(volume_id) == name for volume_id in self.damaged)

    def ensure(self, volume_id: str) -> FakePool:
        """Return a volume's pool, which is created if necessary."""
        if self.error:
            raise WrongState(f"this node cannot store a volume in btrfs: {self.error}")
        return self.pools.setdefault(volume_id, self._pool(volume_id))

    def reserve_live(self, volume: Volume) -> None:
        """Record the engine name of the live subvolume that is about to be created."""
        pool = self.ensure(volume.id)
        if self.live_name(volume.id):
            raise AlreadyExists(f"the node already has data of volume {volume.spec.name!r}")
        pool.live_name = engine_name(volume)

    def adopt(self, volume: Volume) -> None:
        """Give a volume the pool of an earlier one that had its engine name."""
        owner = next((key for key in self.pools if self.live_name(key) == engine_name(volume)), "")
        if owner and volume.id not in self.pools:
            self.pools[volume.id] = self.pools.pop(owner)

    def drop_if_empty(self, volume_id: str) -> None:
        pool = self.pools.get(volume_id, FakePool())
        staged = self._data.staging.items()
        is_staged = any(key.volume_id == volume_id and copy.in_pool for key, copy in staged)
        if not (pool.snapshots or pool.diverged or is_staged or self.live_name(volume_id)):
            self.pools.pop(volume_id, None)

    # --- VolumeSnapshots

    async def prepare(self, volume: Volume) -> PoolUsage:
        async with self._change("prepare", volume.id):
            self.ensure(volume.id)
            stated_bytes = volume.spec.standby.pool_bytes
            limit = self.capacity_bytes
            total = (stated_bytes or DEFAULT_POOL_BYTES) if limit is None else limit
            space = self._engine.space
            if self._is_on_btrfs_host:
                return PoolUsage(total_bytes=space.total_bytes, free_bytes=space.free_bytes)
            room = host_room_bytes(space.free_bytes, space.total_bytes) if limit is None else 0
            if volume.standby.pool_limit_bytes and not stated_bytes:
                room = max(0, min(room, volume.standby.pool_limit_bytes - total))
            return PoolUsage(
                total_bytes=total,
                free_bytes=max(0, total - self._used_bytes(volume.id)),
                host_free_bytes=self._engine.space.free_bytes,
                can_grow=can_grow(stated_bytes, room),
                file_bytes=total,
                room_bytes=room,
            )

    async def create(self, volume: Volume, snapshot_id: str) -> None:
        async with self._change("create", volume.id, snapshot_id):
            self._create(volume, snapshot_id)

    async def create_without_engine(self, volume: Volume, snapshot_id: str) -> None:
        async with self._change("create", volume.id, snapshot_id, needs_engine=False):
            data = self._data
            found = data.stored().get(data.key_of(engine_name(volume)))
            if found is None or found.identity != volume.identity:
                raise NotFound(f"volume {volume.spec.name!r} has no subvolume on this node")
            self._create(volume, snapshot_id)

    def _create(self, volume: Volume, snapshot_id: str) -> None:
        pool = self._pool(volume.id)
        if snapshot_id in pool.snapshots:
            return
        if self.live_name(volume.id) != engine_name(volume):
            raise NotFound(f"volume {volume.spec.name!r} has no subvolume on this node")
        self._check_space(volume, {})
        pool.snapshots[snapshot_id] = dict(self._live_files(volume.id))

    async def snapshots(self, volume_id: str) -> list[str]:
        return sorted(self._pool(volume_id).snapshots)

    async def directory(self, volume_id: str, snapshot_id: str) -> Path:
        path = ROOT / volume_id / "snapshots" / snapshot_id
        self._data.directories[path] = self._snapshot(volume_id, snapshot_id)
        return path

    async def send(
        self, volume: Volume, snapshot_id: str, parent_id: str, stream: TransferStream
    ) -> int:
        files = self._snapshot(volume.id, snapshot_id)
        parent = self._snapshot(volume.id, parent_id) if parent_id else {}
        await send_message(stream, [snapshot_id, _digest(files), parent_id, _digest(parent)])
        changed = sorted(path for path in {*files, *parent} if files.get(path) != parent.get(path))
        for path in changed:
            await send_message(stream, [path, files[path].hex() if path in files else None])
        await send_message(stream, None)
        return _stream_bytes(files, changed)

    async def receive(self, volume: Volume, snapshot_id: str, stream: TransferStream) -> int:
        check_snapshot_id(snapshot_id)
        self._check_available()
        self.ensure(volume.id)
        messages = _Messages(stream)
        sent_id, digest, parent_id, parent_digest = await messages.next()
        parent = self._pool(volume.id).snapshots.get(parent_id, {})
        is_known = not parent_id or parent_id in self._pool(volume.id).snapshots
        if sent_id != snapshot_id or not is_known or _digest(parent) != parent_digest:
            raise StorageCorrupt(f"snapshot {sent_id} is not the expected one, or lacks its parent")
        files, changed = dict(parent), []
        while (change := await messages.next()) is not None:
            path, content = change
            changed.append(path)
            if content is None:
                files.pop(path, None)
            else:
                files[path] = bytes.fromhex(content)
        async with self._change("receive", volume.id):
            pool = self.ensure(volume.id)
            if _digest(files) != digest or pool.snapshots.get(snapshot_id, files) != files:
                raise StorageCorrupt(f"snapshot {snapshot_id} differs from the one that was sent")
            self._check_space(volume, files)
            pool.snapshots[snapshot_id] = files
        return _stream_bytes(files, changed)

    async def remove(self, volume_id: str, snapshot_id: str) -> None:
        async with self._change("remove", volume_id, snapshot_id, needs_engine=False):
            self._pool(volume_id).snapshots.pop(snapshot_id, None)

    async def promote(self, volume: Volume, snapshot_id: str, failover_id: str) -> None:
        async with self._change("promote", volume.id, snapshot_id, failover_id):
            self._pool(volume.id)
            data, name = self._data, engine_name(volume)
            found = data.stored().get(data.key_of(name))
            if found is not None and found.identity == f"{volume.id}:{failover_id}":
                return
            files = self._snapshot(volume.id, snapshot_id)
            if found is not None:
                raise AlreadyExists(f"the node already has data of volume {volume.spec.name!r}")
            data.copies[data.create_declared(volume, failover_id, in_pool=True)] = dict(files)

    async def demote(self, volume: Volume, copy_id: str) -> Path | None:
        async with self._change("demote", volume.id, copy_id):
            pool, name = self._pool(volume.id), self.live_name(volume.id)
            if copy_id not in pool.diverged:
                if not name:
                    return None
                if self._data.users(name):
                    raise InUse(f"a running container uses volume {volume.spec.name!r}")
                for task_id in list(self._engine.prepared):
                    if name in self._engine.mounted_names(task_id):
                        await self._remove_task(task_id)
                pool.diverged[copy_id] = dict(self._live_files(volume.id))
                self._data.delete(name)
            return ROOT / volume.id / "diverged" / copy_id

    async def remove_diverged(self, volume_id: str, copy_id: str) -> None:
        async with self._change("remove_diverged", volume_id, copy_id):
            self._pool(volume_id).diverged.pop(copy_id, None)
            self.drop_if_empty(volume_id)

    async def release(self, volume_id: str) -> None:
        async with self._change("release", volume_id):
            self._pool(volume_id).snapshots.clear()
            self.drop_if_empty(volume_id)

    async def stored(self) -> list[str]:
        self._check_available()
        return sorted(self.pools)

    async def list_pools(self) -> list[StoredPool]:
        self._check_available()
        return [
            StoredPool(
                name=f"{volume_id}.1",
                volume_id=volume_id,
                size_bytes=self.capacity_bytes or DEFAULT_POOL_BYTES,
                snapshot_at_ms=newest_round_ms(pool.snapshots),
                engine_volumes=[name] if (name := self.live_name(volume_id)) else [],
                containers=["task"] if name and self._data.users(name) else [],
            )
            for volume_id, pool in sorted(self.pools.items())
        ]

    async def remove_pool(self, listed: StoredPool) -> None:
        if any(pool.containers for pool in await self.list_pools() if pool.name == listed.name):
            raise InUse(f"pool {listed.name} has come into use")
        self.lose(listed.volume_id)

    # --- internals

    @asynccontextmanager
    async def _change(
        self, method: str, *ids: str, needs_engine: bool = True
    ) -> AsyncIterator[None]:
        for text in ids:
            check_snapshot_id(text)
        self.on_change(method, False)
        if self.delay_s:
            await self._clock.sleep(self.delay_s)
        if needs_engine:
            self._check_available()
        yield
        self.on_change(method, True)
        if self.delay_s:
            await self._clock.sleep(self.delay_s)

    def _pool(self, volume_id: str) -> FakePool:
        """Return a volume's pool, or an empty one that is not stored."""
        if volume_id in self.damaged:
            raise WrongState(f"cannot mount the pool of volume {volume_id}: it is damaged")
        return self.pools.get(volume_id) or FakePool()

    def _snapshot(self, volume_id: str, snapshot_id: str) -> Files:
        check_snapshot_id(snapshot_id)
        files = self._pool(volume_id).snapshots.get(snapshot_id)
        if files is None:
            raise NotFound(f"volume {volume_id} has no snapshot {snapshot_id} on this node")
        return files

    def _live_files(self, volume_id: str) -> Files:
        data = self._data
        return data.copies.get(data.key_of(self.live_name(volume_id)), {})

    def _used_bytes(self, volume_id: str, *more: Files) -> int:
        """Equal files count once, as shared extents do."""
        pool = self._pool(volume_id)
        trees = (self._live_files(volume_id), *pool.snapshots.values(), *pool.diverged.values())
        distinct = {item for files in (*trees, *more) for item in files.items()}
        return sum(len(content) for _, content in distinct)

    def _check_space(self, volume: Volume, new: Files) -> None:
        limit = self.capacity_bytes
        if limit is not None and self._used_bytes(volume.id, new) >= limit:
            raise StorageFull(
                f"the pool of volume {volume.spec.name!r} is full",
                remedy="raise its pool_size, or free space on the node",
            )


def _digest(files: Files) -> str:
    return hashlib.sha256(repr(sorted(files.items())).encode()).hexdigest()


def _stream_bytes(files: Files, changed: list[str]) -> int:
    """A real stream is never empty either."""
    return 1 + sum(len(files.get(path, b"")) for path in changed)


class _Messages:
    """Reads the lines of `send_message`, wherever the frames end."""

    def __init__(self, stream: TransferStream) -> None:
        self._stream = stream
        self._data = b""

    async def next(self) -> Any:
        while b"\n" not in self._data:
            if (frame := await self._stream.receive()) is None:
                raise StorageCorrupt("the snapshot's stream ended early")
            self._data += frame
        line, _, self._data = self._data.partition(b"\n")
        try:
            return json.loads(line)
        except ValueError as error:
            raise StorageCorrupt("the snapshot's stream is damaged") from error
