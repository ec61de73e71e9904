"""One volume's pool on disk. The README describes the layout. Methods block and raise OSError."""

import errno
import fcntl
import json
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

import structlog

from swarmpy.core.storage.standby.sizing import (
    can_grow,
    host_room_bytes,
    initial_bytes,
    wanted_bytes,
)
from swarmpy.errors import StorageFull, WrongState
from swarmpy.pb.standby_pb2 import PoolUsage
from swarmpy.runtime.disk_space import disk_space
from swarmpy.runtime.storage.btrfs import pool_file, subvolumes
from swarmpy.runtime.storage.btrfs.support import is_btrfs
from swarmpy.runtime.storage.volume_data.staging import opened, remove_tree, sync_directory
from swarmpy.system import linux

log = structlog.get_logger()

VERSION: Final = 1
DATA: Final = "data"
"""The directory of a subvolume that has the volume's files. Tasks never get the subvolume itself,
whose top directory accepts the ioctls that change it."""


@dataclass(frozen=True, slots=True)
class Marker:
    """The content of pool.json, besides its version."""

    volume_id: str
    node_id: str
    pool_bytes: int
    """The stated size, or 0. It is stored so that it also holds without a manager."""


class Pool:
    def __init__(self, path: Path) -> None:
        self.path = path
        self.mounted = path / "mnt"
        self.live = self.mounted / "live"
        self.snapshots = self.mounted / "snapshots"
        self.diverged = self.mounted / "diverged"
        self.staging = self.mounted / "staging"
        self._complete = self.mounted / "complete"
        self._marker = path / "pool.json"
        self._limit = path / "limit"
        self._file = path / "pool.img"
        self._store = path / "store"

    # --- the pool as a whole

    def marker(self) -> Marker:
        """Raises WrongState if it is missing, damaged or of a later release."""
        try:
            fields = json.loads(self._marker.read_bytes())
            if (version := fields.pop("version")) == VERSION:
                return Marker(**fields)
        except (OSError, ValueError, LookupError, TypeError, AttributeError) as error:
            raise self.unusable(f"{self._marker.name} is unreadable: {error}") from error
        raise WrongState(
            f"pool {self.path} has format version {version}, and this release reads {VERSION}",
            remedy="upgrade SwarmPy on that node",
        )

    def write_marker(self, marker: Marker) -> None:
        new = self._marker.with_suffix(".json.new")
        with new.open("w") as file:
            file.write(json.dumps({"version": VERSION, **asdict(marker)}) + "\n")
            file.flush()
            os.fsync(file.fileno())
        new.replace(self._marker)
        sync_directory(self.path)

    def has_storage(self) -> bool:
        return self._is_mounted() or self._file.exists() or self._store.exists()

    def create(self, marker: Marker) -> None:
        """Create an empty pool, or finish doing so. A failure leaves nothing.

        Raises:
            StorageFull: the host has no room for the pool file.
        """
        if self.has_storage():
            raise FileExistsError(errno.EEXIST, f"pool {self.path} exists")
        try:
            self._file.with_suffix(".new").unlink(missing_ok=True)
            self.write_marker(marker)
            if is_btrfs(self.path):
                subvolumes.create(self._store)
            else:
                size_bytes = initial_bytes(marker.pool_bytes)
                with _locked(self.path.parent):
                    self._require_room(size_bytes)
                    pool_file.create(self._file, size_bytes)
            sync_directory(self.path.parent)
            sync_directory(self.path.parent.parent)
            self.mount()
        except BaseException:
            with suppress(OSError):
                self.destroy()
            raise
        log.info("pool_created", path=str(self.path))

    def mount(self) -> None:
        """Mount the pool unless it is mounted. Raises WrongState."""
        if self._is_mounted() and self.live.exists() and self._flags() & os.ST_NODEV:
            return
        self.marker()
        try:
            with _locked(self.path):
                if not self._is_mounted():
                    self._mount()
                # Without `nodev`, a received stream could create a device node and write to it.
                linux.restrict_mount(self.mounted)
                if not self.snapshots.exists():
                    subvolumes.create(self.snapshots)
                for directory in (self._complete, self.diverged, self.staging, self.live):
                    directory.mkdir(exist_ok=True)
        except OSError as error:
            raise self.unusable(f"it cannot be mounted: {error.strerror}") from error

    def destroy(self) -> None:
        """Remove the pool with all that it holds, even if it cannot be mounted."""
        with _locked(self.path):
            while self._is_mounted():
                linux.unmount(self.mounted)
            with suppress(FileNotFoundError):
                self.mounted.rmdir()
            if self._store.exists():
                subvolumes.destroy(self._store)
            for entry in sorted(self.path.iterdir(), key=lambda entry: entry == self._marker):
                entry.unlink()
            self.path.rmdir()
        sync_directory(self.path.parent)

    def is_empty(self) -> bool:
        parts = (self.live, self.snapshots, self.diverged, self.staging)
        return not any(any(directory.iterdir()) for directory in parts)

    def unusable(self, reason: str) -> WrongState:
        return WrongState(
            f"pool {self.path} is unusable: {reason}",
            remedy="see dmesg on that node; to give up this copy of the data, unmount it and move "
            "that directory away",
        )

    # --- space

    def usage(self) -> PoolUsage:
        total_bytes, free_bytes = subvolumes.space(self.mounted)
        host, file_bytes = disk_space(str(self.path)), self.file_bytes()
        room_bytes = host_room_bytes(host.free_bytes, host.total_bytes) if file_bytes else 0
        stated_bytes = self.marker().pool_bytes if file_bytes else 0
        if not stated_bytes and (limit_bytes := self._limit_bytes()):
            room_bytes = max(0, min(room_bytes, limit_bytes - file_bytes))
        return PoolUsage(
            total_bytes=total_bytes,
            free_bytes=free_bytes,
            host_free_bytes=host.free_bytes,
            can_grow=can_grow(stated_bytes, room_bytes),
            file_bytes=file_bytes,
            room_bytes=room_bytes,
        )

    def file_bytes(self) -> int:
        """Return the size of the pool file, or 0 if there is none."""
        return self._file.stat().st_size if self._file.exists() else 0

    def set_limit(self, limit_bytes: int) -> None:
        """Store how far a pool without a stated size may grow. 0 removes the limit."""
        if limit_bytes != self._limit_bytes():
            new = self._limit.with_suffix(".new")
            new.write_text(f"{limit_bytes}\n")
            new.replace(self._limit)

    def grow(self) -> None:
        """Enlarge a mounted pool file if its size or its free space calls for that."""
        if not self._file.exists():
            return
        with _locked(self.path):
            if not self._is_mounted():
                return
            if not self._next_size_bytes():
                return
            with _locked(self.path.parent):  # another pool may have taken the room meanwhile
                if not (size_bytes := self._next_size_bytes()):
                    return
                pool_file.resize(self._file, self.mounted, size_bytes)
            # Otherwise a file system that was full can still refuse a new file with ENOSPC.
            subvolumes.commit(self.mounted)
        log.info("pool_enlarged", path=str(self.path), bytes=size_bytes)

    def check(self) -> None:
        """Raise WrongState if the pool is failing, and keep its file allocated."""
        if not (self._file.exists() or self._store.exists()):
            raise WrongState(
                f"the file of pool {self.path} was deleted, and its data ends with its mount",
                remedy="move the volume to another node now: swarmpy volume move",
            )
        if self._flags() & os.ST_RDONLY:
            raise self.unusable("the kernel has made it read-only after an error")
        if self._file.exists():
            pool_file.fill_holes(self._file)

    # --- live subvolumes and diverged copies

    def create_live(self, path: Path, owner: tuple[int, int] = (0, 0)) -> None:
        """Create an empty live subvolume atomically. `owner` is the user and group of its data."""
        new = self.mounted / "new"
        subvolumes.destroy(new)
        subvolumes.create(new)
        (new / DATA).mkdir()
        (new / DATA).chmod(0o755)
        os.chown(new / DATA, *owner)
        new.rename(path)
        subvolumes.commit(self.mounted)

    def remove_subvolumes(self, *paths: Path) -> None:
        for path in paths:
            subvolumes.destroy(path)
        subvolumes.commit(self.mounted)

    # --- snapshots

    def snapshot_ids(self) -> list[str]:
        return sorted(filter(self.has_snapshot, os.listdir(self._complete)))  # noqa: PTH208

    def has_snapshot(self, snapshot_id: str) -> bool:
        is_marked = (self._complete / snapshot_id).exists()
        return is_marked and subvolumes.is_subvolume(self.snapshots / snapshot_id)

    def mark_complete(self, snapshot_id: str) -> None:
        """Make a durable subvolume in `snapshots` count."""
        with (self._complete / snapshot_id).open("w") as file:
            os.fsync(file.fileno())
        sync_directory(self._complete)

    def remove_snapshots(self, *snapshot_ids: str) -> None:
        """The kernel refuses to remove a snapshot that is being sent. It then stays complete."""
        for snapshot_id in snapshot_ids:
            subvolumes.destroy(self.snapshots / snapshot_id)
            (self._complete / snapshot_id).unlink(missing_ok=True)
        subvolumes.commit(self.mounted)

    def remove_incomplete(self) -> None:
        """Remove what an interrupted call has left. No snapshot may be arriving."""
        for entry in [*self.snapshots.iterdir(), *self._complete.iterdir()]:
            if self.has_snapshot(entry.name):
                continue
            if subvolumes.is_subvolume(entry):
                subvolumes.destroy(entry)
            else:
                remove_tree(entry)
            subvolumes.commit(self.mounted)

    # --- internals

    def _is_mounted(self) -> bool:
        return self.mounted.is_mount()

    def _flags(self) -> int:
        return os.statvfs(self.mounted).f_flag

    def _mount(self) -> None:
        self.mounted.mkdir(mode=0o700, exist_ok=True)
        if self._store.exists():
            linux.bind_mount(self._store, self.mounted)
        else:
            pool_file.mount(self._file, self.mounted)

    def _limit_bytes(self) -> int:
        try:
            return int(self._limit.read_text())
        except FileNotFoundError, ValueError:
            return 0

    def _next_size_bytes(self) -> int:
        """Return the size to enlarge the pool to, or 0."""
        usage = self.usage()
        if usage.total_bytes + pool_file.BLOCK_BYTES * 256 <= usage.file_bytes:
            return usage.file_bytes  # an earlier call was interrupted
        size_bytes = wanted_bytes(self.marker().pool_bytes, usage)
        return size_bytes if size_bytes > usage.file_bytes else 0

    def _require_room(self, size_bytes: int) -> None:
        host = disk_space(str(self.path))
        if (room_bytes := host_room_bytes(host.free_bytes, host.total_bytes)) < size_bytes:
            raise StorageFull(
                f"no room for a pool of {size_bytes >> 20} MiB in {self.path.parent}: only "
                f"{room_bytes >> 20} of the free {host.free_bytes >> 20} MiB can be used without "
                "disk pressure",
                remedy="free space on that node, or set a smaller pool_size",
            )


@contextmanager
def _locked(directory: Path) -> Iterator[None]:
    """Exclude other threads, and the daemons of nodes that share the engine.

    The lock of the pools' directory guards the host's free space. It is taken after a pool's own.
    """
    with opened(directory) as descriptor:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        try:
            yield
        finally:
            fcntl.flock(descriptor, fcntl.LOCK_UN)
