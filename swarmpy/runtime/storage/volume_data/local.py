"""Implements `VolumeData` for volumes that are local directories.

Every node creates this object, and few use it, so the modules that copy are imported on first use.
"""

# ruff: noqa: PLC0415

import asyncio
import errno
import os
import re
import struct
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING
from weakref import WeakValueDictionary

from swarmpy.core.model.volumes import data_kind
from swarmpy.core.storage.written_sources import source_remedy
from swarmpy.errors import (
    AlreadyExists,
    InUse,
    InvalidInput,
    NotFound,
    StorageFull,
    Unavailable,
    WrongState,
)
from swarmpy.interfaces import Clock
from swarmpy.interfaces.transfer import TransferStream
from swarmpy.interfaces.volume_data import CopyResult, Pause, Progress, Staging, Usage
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.runtime.storage.volume_data.directories import STAGING_SUBVOLUME, VolumeDirectories
from swarmpy.runtime.storage.volume_data.entry import Totals, UnsafePath, quoted
from swarmpy.runtime.storage.volume_data.pipe import Pipe, run_blocking, run_with_pipe
from swarmpy.runtime.storage.written_sources import SourceRecords

if TYPE_CHECKING:
    from swarmpy.runtime.storage.volume_data.staging import StagingCopy

PROGRESS_INTERVAL_S = 0.25
_ID = re.compile(r"[A-Za-z0-9][A-Za-z0-9-]{0,99}")


class LocalVolumeData:
    def __init__(
        self,
        directories: VolumeDirectories,
        clock: Clock,
        sources: SourceRecords | None = None,
        node_id: str = "",
    ) -> None:
        self._sources = sources or SourceRecords()
        self._node_id = node_id
        self._directories = directories
        self._clock = clock
        self._locks: WeakValueDictionary[Staging, asyncio.Lock] = WeakValueDictionary()

    async def has_data(self, volume: Volume) -> bool:
        with _translated_errors("read", volume.spec.name):
            directory = await self._directories.find(volume)
            return directory is not None and await asyncio.to_thread(_has_entries, directory)

    async def usage(self, volume: Volume, limit_s: float) -> Usage:
        from swarmpy.runtime.storage.volume_data.usage import (
            allocated_without_mounts,
            require_own_disk,
        )

        with _translated_errors("measure", volume.spec.name):
            if data_kind(volume).is_host_path:
                await asyncio.to_thread(require_own_disk, volume.host_path.path)
            root, now = await self._existing(volume, Totals()), self._clock.monotonic
            deadline_s = now() + limit_s
            return await asyncio.to_thread(
                allocated_without_mounts, root, lambda: now() > deadline_s
            )

    async def location(self, volume: Volume) -> bytes:
        from swarmpy.runtime.storage.volume_data.sync import directory_identity

        with _translated_errors("read", volume.spec.name):
            directory = await self._directories.find(volume)
            if directory is None:
                return b""
            return await asyncio.to_thread(lambda: directory_identity(directory.stat()))

    async def in_use(self, volume: Volume) -> bool:
        return await self._directories.in_use(volume)

    async def export_archive(self, volume: Volume, stream: TransferStream) -> CopyResult:
        def export(root: int, pipe: Pipe, totals: Totals) -> None:
            from swarmpy.runtime.storage.volume_data.archive_writer import write_archive

            write_archive(root, pipe.write, totals)
            pipe.drain()

        return await self._read(volume, stream, export)

    async def sync_source(self, volume: Volume, stream: TransferStream) -> CopyResult:
        def send(root: int, pipe: Pipe, totals: Totals) -> None:
            from swarmpy.runtime.storage.volume_data.sync import Source

            with _protocol_errors(volume):
                Source(root, pipe, self._clock, totals).run()

        return await self._read(volume, stream, send)

    async def import_archive(
        self, volume: Volume, staging_id: str, stream: TransferStream
    ) -> CopyResult:
        def unpack(copy: StagingCopy, current: Path | None, pipe: Pipe, totals: Totals) -> None:
            copy.unpack(pipe, current, totals)

        return await self._stage(volume, staging_id, stream, unpack)

    async def fill(
        self, volume: Volume, staging_id: str, write: Callable[[Path], Awaitable[None]]
    ) -> None:
        staging = Staging(volume.id, staging_id)
        await self._require_disk(volume)
        async with self._lock(staging):
            with _translated_errors("write", volume.spec.name):
                directory = await self._directories.create_staging(volume, staging)
                copy = await asyncio.to_thread(_staging_copy, directory)
                await run_blocking(copy.reset)
                await write(copy.tree)
                await run_blocking(copy.finish)

    async def sync_target(
        self,
        volume: Volume,
        staging_id: str,
        stream: TransferStream,
        progress: Progress | None = None,
    ) -> CopyResult:
        loop, due = asyncio.get_running_loop(), 0.0

        def update(copy: StagingCopy, current: Path | None, pipe: Pipe, totals: Totals) -> None:
            from swarmpy.runtime.storage.volume_data import sync

            def report() -> None:
                nonlocal due
                if progress is not None and (now := self._clock.monotonic()) >= due:
                    due = now + PROGRESS_INTERVAL_S
                    loop.call_soon_threadsafe(progress, totals.result())

            with _protocol_errors(volume):
                source = sync.read_hello(pipe)
                if current is not None and source == sync.directory_identity(current.stat()):
                    raise WrongState(
                        f"both nodes keep volume {volume.spec.name!r} in the same directory",
                        remedy="choose a node with a different Docker Engine",
                    )
                copy.update(pipe, totals, report)
                sync.confirm(pipe)

        return await self._stage(volume, staging_id, stream, update)

    async def mirror(self, volume: Volume, staging_id: str, paused: Pause) -> Path:
        from swarmpy.runtime.storage.volume_data.mirror import Mirror

        staging, totals = Staging(volume.id, staging_id), Totals()
        async with self._lock(staging):
            with _translated_errors("copy", volume.spec.name, totals), _protocol_errors(volume):
                source = await self._existing(volume, totals)
                copy = _staging_copy(await self._directories.create_staging(volume, staging))
                await Mirror(volume.spec.name, source, copy, self._clock, totals).update(paused)
        return copy.tree

    async def commit(self, volume: Volume, staging_id: str, *, replace: bool = True) -> None:
        staging, name = Staging(volume.id, staging_id), volume.spec.name
        async with self._lock(staging):
            with _translated_errors("replace", name):
                directory = await self._directories.find_staging(staging)
                if directory is None:
                    raise NotFound(f"volume {name!r} has no staging copy {staging_id} on this node")
                copy = await asyncio.to_thread(_staging_copy, directory)
                if await asyncio.to_thread(copy.is_committed):
                    return
                if not await asyncio.to_thread(copy.is_ready):
                    raise WrongState(f"the staging copy of volume {name!r} is incomplete")
                await self._require_disk(volume)
                if not replace and await self.has_data(volume):
                    raise AlreadyExists(
                        f"the node already has data of volume {name!r}",
                        remedy="choose another node",
                    )
                if await self.in_use(volume):
                    raise InUse(
                        f"a running container uses volume {name!r}",
                        remedy="stop it on that host; docker ps --filter volume=NAME lists it",
                    )
                destination = await self._directories.create(volume, staging_id)
                if data_kind(volume).is_host_path:
                    from swarmpy.runtime.storage.delivery import take_record

                    await run_blocking(lambda: take_record(copy.tree, volume.host_path.path))
                    await run_blocking(lambda: copy.commit_to_host_path(destination, staging_id))
                    await self._sources.accept(volume.host_path.path)
                else:
                    await run_blocking(lambda: copy.commit(destination))

    async def discard(self, staging: Staging) -> None:
        async with self._lock(staging):
            with _translated_errors("remove a staging copy of", staging.volume_id):
                directory = await self._directories.find_staging(staging)
                if directory is not None:
                    await run_blocking(lambda: _staging_copy(directory).clear())
                    await self._directories.remove_staging(staging)

    async def staged(self) -> list[Staging]:
        return await self._directories.staged()

    async def _read(
        self, volume: Volume, stream: TransferStream, work: Callable[[int, Pipe, Totals], None]
    ) -> CopyResult:
        totals = Totals()

        def read(directory: Path, pipe: Pipe) -> None:
            from swarmpy.runtime.storage.volume_data.staging import opened

            with opened(directory) as root:
                work(root, pipe, totals)

        with _translated_errors("read", volume.spec.name, totals):
            directory = await self._existing(volume, totals)
            await run_with_pipe(stream, lambda pipe: read(directory, pipe))
        return totals.result()

    async def _require_disk(self, volume: Volume) -> None:
        """Refuse to replace this node's host path while its disk is not mounted.

        The record of a path whose data is on another node may be years old, so it blocks nothing.
        """
        if data_kind(volume).is_host_path and self._node_id in volume.node_ids:
            self._refuse(await self._sources.missing_disks_within(volume.host_path.path))

    def _refuse(self, changes: Mapping[str, str]) -> None:
        for path, change in changes.items():
            raise WrongState(f"{path} {change}", remedy=source_remedy(path, self._node_id))

    async def _existing(self, volume: Volume, totals: Totals) -> Path:
        if data_kind(volume).is_host_path:
            self._refuse(await self._sources.changes_within(volume.host_path.path))
        directory = await self._directories.find(volume)
        if directory is None:
            raise NotFound(
                f"volume {volume.spec.name!r} has no data on this node",
                remedy="a volume is created when its first task starts; see swarmpy volume ls",
            )
        if data_kind(volume).is_host_path:
            from swarmpy.runtime.storage.delivery import record_to_copy

            totals.attached = await asyncio.to_thread(record_to_copy, volume.host_path.path)
        return directory

    async def _stage(
        self,
        volume: Volume,
        staging_id: str,
        stream: TransferStream,
        work: Callable[[StagingCopy, Path | None, Pipe, Totals], None],
    ) -> CopyResult:
        staging, totals = Staging(volume.id, staging_id), Totals()
        await self._require_disk(volume)
        async with self._lock(staging):
            with _translated_errors("write", volume.spec.name, totals):
                current = await self._directories.find(volume)
                directory = await self._directories.create_staging(volume, staging)
                await run_with_pipe(
                    stream, lambda pipe: work(_staging_copy(directory), current, pipe, totals)
                )
        return totals.result()

    def _lock(self, staging: Staging) -> asyncio.Lock:
        if not (_ID.fullmatch(staging.volume_id) and _ID.fullmatch(staging.id)):
            raise InvalidInput(f"invalid staging id {staging.id!r} or volume id")
        return self._locks.setdefault(staging, asyncio.Lock())


def _staging_copy(directory: Path) -> StagingCopy:
    from swarmpy.runtime.storage.volume_data.staging import StagingCopy

    if (directory / STAGING_SUBVOLUME).is_dir():
        from swarmpy.runtime.storage.btrfs.staging import SubvolumeStagingCopy

        return SubvolumeStagingCopy(directory)
    return StagingCopy(directory)


def _has_entries(directory: Path) -> bool:
    if directory.is_file():
        return directory.stat().st_size > 0
    with os.scandir(directory) as entries:
        return next(entries, None) is not None


@contextmanager
def _translated_errors(action: str, name: str, totals: Totals | None = None) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        place = f"{quoted(totals.path)} in " if totals is not None and totals.path else ""
        message = f"cannot {action} {place}volume {name!r}: {error.strerror or error}"
        if error.errno in {errno.ENOSPC, errno.EDQUOT}:
            raise StorageFull(
                message, remedy="free space on the node: it needs room for a complete new copy"
            ) from error
        remedy = "run the daemon as root" if isinstance(error, PermissionError) else ""
        raise WrongState(message, remedy=remedy) from error


@contextmanager
def _protocol_errors(volume: Volume) -> Iterator[None]:
    try:
        yield
    except EOFError:
        raise Unavailable(f"the copy of volume {volume.spec.name!r} ended early") from None
    except (ValueError, OverflowError, struct.error, UnsafePath) as error:
        raise WrongState(
            f"the copy of volume {volume.spec.name!r} has invalid data: {error}"
        ) from error
