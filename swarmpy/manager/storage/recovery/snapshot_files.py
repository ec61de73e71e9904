"""Reads the files of one snapshot for a client: a listing, a file, or a directory as an archive."""

import os
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Final

from swarmpy.core.storage.backups.files import SINGLE_FILE, shown_path
from swarmpy.core.storage.backups.snapshots import (
    EMPTY_TAG,
    OUTPUT_FILE,
    SHORT_ID_LENGTH,
    Snapshot,
)
from swarmpy.core.storage.recovery.volume_restore import is_output
from swarmpy.errors import InvalidInput, NotFound
from swarmpy.interfaces.backups import BackupEngine
from swarmpy.pb.backup_files_pb2 import (
    VOLUME_FILE_TYPE_DIRECTORY,
    VOLUME_FILE_TYPE_FILE,
    VolumeFile,
)
from swarmpy.pb.backups_pb2 import BackupOutputChunk, RepositoryAccess

FILES_PER_CHUNK: Final = 500
"""With paths of 4 KiB, a chunk stays below gRPC's message limit."""
EMPTY_ARCHIVE: Final = bytes(1024)


class SnapshotFiles:
    """Paths are results of `normalized_path`. Methods raise NotFound, and as `BackupEngine`."""

    def __init__(self, engine: BackupEngine, access: RepositoryAccess, snapshot: Snapshot) -> None:
        self._engine = engine
        self._access = access
        self._snapshot = snapshot
        self._is_empty = EMPTY_TAG in snapshot.tags
        """restic has only a placeholder then."""

    async def listing(self, path: bytes) -> AsyncGenerator[BackupOutputChunk]:
        """Yield the entries of a directory, or the entry of anything else."""
        chunk, exists = BackupOutputChunk(), not path
        if not self._is_empty:
            async with aclosing(self._engine.files(self._access, self._snapshot.id, path)) as files:
                async for file in files:
                    exists = True
                    if file.path != path or file.type != VOLUME_FILE_TYPE_DIRECTORY:
                        chunk.files.append(file)
                    if len(chunk.files) == FILES_PER_CHUNK:
                        yield chunk
                        chunk = BackupOutputChunk()
        if not exists:
            raise self._not_found(path)
        yield chunk

    async def download(self, path: bytes) -> AsyncGenerator[BackupOutputChunk]:
        """Yield the entry of a file or a directory, and then its content."""
        file = await self._find(path) if path else await self._whole()
        if file is None:
            raise self._not_found(path)
        if file.type not in {VOLUME_FILE_TYPE_FILE, VOLUME_FILE_TYPE_DIRECTORY}:
            raise InvalidInput(
                f"cannot download '{shown_path(path)}': it is a symbolic link or a special file",
                remedy="download the file that it refers to, or its directory",
            )
        yield BackupOutputChunk(files=[file])
        if self._is_empty:
            yield BackupOutputChunk(data=EMPTY_ARCHIVE)
            return
        async with aclosing(self.content(os.fsdecode(file.path))) as chunks:
            async for chunk in chunks:
                yield chunk

    async def content(self, name: str) -> AsyncGenerator[BackupOutputChunk]:
        async with aclosing(self._engine.dump(self._access, self._snapshot.id, name)) as parts:
            async for data in parts:
                yield BackupOutputChunk(data=data)

    async def _whole(self) -> VolumeFile | None:
        """Return what was backed up: a command's output, a mounted file, or a directory."""
        if is_output(self._snapshot):
            return await self._find(OUTPUT_FILE.encode())
        is_host_path = self._snapshot.tags["volume"].startswith("/")
        if is_host_path and (file := await self._find(SINGLE_FILE.encode())):
            return file
        return VolumeFile(type=VOLUME_FILE_TYPE_DIRECTORY, mode=0o700)

    async def _find(self, path: bytes) -> VolumeFile | None:
        if self._is_empty:
            return None
        async with aclosing(self._engine.files(self._access, self._snapshot.id, path)) as files:
            return await anext(files, None)

    def _not_found(self, path: bytes) -> NotFound:
        return NotFound(
            f"snapshot {self._snapshot.id[:SHORT_ID_LENGTH]} has no file '{shown_path(path)}'",
            remedy="a path starts at the volume's root, which swarmpy volume files VOLUME lists; "
            "for a file that was deleted earlier, choose an older backup with --at",
        )
