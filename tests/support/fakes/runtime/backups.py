"""An in-memory `BackupEngine`."""

import hashlib
import io
import os
import tarfile
from collections.abc import AsyncGenerator, Callable, Mapping, MutableMapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath

from swarmpy.core.storage.backups.order import oldest_first, position
from swarmpy.core.storage.backups.snapshots import EMPTY_TAG, SHORT_ID_LENGTH, Snapshot
from swarmpy.core.storage.backups.unreadable import report_unreadable
from swarmpy.errors import NotFound, PermissionDenied, StorageCorrupt, SwarmPyError, WrongState
from swarmpy.interfaces import Clock
from swarmpy.interfaces.backups import Content, Saved
from swarmpy.pb.backup_files_pb2 import (
    VOLUME_FILE_TYPE_DIRECTORY,
    VOLUME_FILE_TYPE_FILE,
    VolumeFile,
)
from swarmpy.pb.backups_pb2 import RepositoryAccess

Files = dict[str, bytes]


@dataclass(slots=True)
class FakeRepository:
    id: str
    password: str
    snapshots: dict[str, Snapshot] = field(default_factory=dict)
    files: dict[str, Files] = field(default_factory=dict)
    """By snapshot id."""
    error: SwarmPyError | None = None
    """Tests set it to make every call fail."""
    is_damaged: bool = False
    transfer_s: float = 0.0
    """How long a backup or a restore takes."""
    saved: int = 0
    prunes: int = 0
    other_passwords: list[str] = field(default_factory=list, repr=False)
    refuses_deletions: bool = False
    unreadable_ids: set[str] = field(default_factory=set)


class FakeBackupEngine:
    """One host's engine. `directories` has the files at the paths that it reads and writes."""

    def __init__(
        self,
        repositories: dict[str, FakeRepository],
        directories: MutableMapping[Path, Files],
        clock: Clock,
        hostname: str = "",
    ) -> None:
        self.repositories = repositories
        """By location. Hosts that share storage share this."""
        self._directories = directories
        self._clock = clock
        self._hostname = hostname

    async def open(self, access: RepositoryAccess) -> str:
        return self._open(access).id

    async def init(self, access: RepositoryAccess) -> str:
        if access.location in self.repositories:
            raise WrongState(f"{access.location} already has a repository")
        new_id = _digest(f"{self._hostname} {access.location} {self._clock.now()}")
        self.repositories[access.location] = FakeRepository(new_id, access.password)
        return new_id

    async def add_password(self, access: RepositoryAccess, password: str) -> bool:
        self._open(access).other_passwords.append(password)
        return True

    async def backup(
        self, access: RepositoryAccess, directory: Path, tags: Mapping[str, str], at_ms: int
    ) -> Saved:
        await self._clock.sleep(self._open(access).transfer_s)
        if directory not in self._directories:
            raise WrongState(f"cannot read {directory}: No such file or directory")
        files = dict(self._directories[directory])
        return self._save(access, files, tags if files else {**tags, EMPTY_TAG: "true"}, at_ms)

    async def backup_stream(
        self,
        access: RepositoryAccess,
        name: str,
        content: Content,
        tags: Mapping[str, str],
        at_ms: int,
    ) -> Saved:
        await self._clock.sleep(self._open(access).transfer_s)
        data = b"".join([chunk async for chunk in content()])
        if not data:
            raise WrongState("there is no data to back up")
        return self._save(access, {name: data}, tags, at_ms)

    async def snapshots(
        self,
        access: RepositoryAccess,
        tags: Mapping[str, str],
        on_unreadable: Callable[[str], None] | None = None,
    ) -> list[Snapshot]:
        repository = self._open(access)
        short_ids = [key[:SHORT_ID_LENGTH] for key in sorted(repository.unreadable_ids)]
        report_unreadable(short_ids, access.location, on_unreadable)
        stored = (x for x in repository.snapshots.values() if x.id not in repository.unreadable_ids)
        matching = (item for item in stored if tags.items() <= item.tags.items())
        return oldest_first(matching, position)

    async def restore(self, access: RepositoryAccess, snapshot: Snapshot, directory: Path) -> None:
        await self._clock.sleep(self._open(access).transfer_s)
        self._directories.setdefault(directory, {}).update(self._files(access, snapshot.id))

    async def size_bytes(self, access: RepositoryAccess, snapshot_id: str) -> int:
        return sum(map(len, self._files(access, snapshot_id).values()))

    async def files(
        self, access: RepositoryAccess, snapshot_id: str, path: bytes
    ) -> AsyncGenerator[VolumeFile]:
        for name, data in _entries(self._files(access, snapshot_id)).items():
            file = VolumeFile(path=os.fsencode(name), type=VOLUME_FILE_TYPE_DIRECTORY, mode=0o755)
            if data is not None:
                file.type, file.size_bytes, file.mode = VOLUME_FILE_TYPE_FILE, len(data), 0o644
            if path in {file.path, file.path.rpartition(b"/")[0]}:
                yield file

    async def dump(
        self, access: RepositoryAccess, snapshot_id: str, name: str
    ) -> AsyncGenerator[bytes]:
        entries = _entries(self._files(access, snapshot_id))
        if name and name not in entries:
            raise WrongState(f"snapshot {snapshot_id} has no file {name}")
        data = entries.get(name)
        yield _archive(entries, name) if data is None else data

    async def forget(
        self, access: RepositoryAccess, snapshot_ids: Sequence[str], *, prune: bool
    ) -> None:
        repository = self._open(access)
        if repository.refuses_deletions:
            raise PermissionDenied(f"cannot remove snapshots from {access.location}: forbidden")
        for key in [key for key in repository.snapshots if key.startswith(tuple(snapshot_ids))]:
            del repository.snapshots[key], repository.files[key]
        repository.prunes += prune

    async def check(self, access: RepositoryAccess, *, read_data: bool = False) -> None:
        del read_data
        if self._open(access).is_damaged:
            raise StorageCorrupt(f"cannot verify {access.location}: it is damaged")

    def _open(self, access: RepositoryAccess) -> FakeRepository:
        repository = self.repositories.get(access.location)
        if repository is None:
            raise NotFound(f"cannot open {access.location}: there is no repository")
        if repository.error is not None:
            raise repository.error
        if access.password not in (repository.password, *repository.other_passwords):
            raise PermissionDenied(f"cannot open {access.location}: the password is wrong")
        if access.restic_id not in {"", repository.id}:
            raise WrongState(f"{access.location} has another repository than the one added")
        return repository

    def _files(self, access: RepositoryAccess, snapshot_id: str) -> Files:
        for key, files in self._open(access).files.items():
            if key.startswith(snapshot_id):
                return files
        raise WrongState(f"there is no snapshot {snapshot_id}")

    def _save(
        self, access: RepositoryAccess, files: Files, tags: Mapping[str, str], at_ms: int
    ) -> Saved:
        repository = self._open(access)
        repository.saved += 1
        key = _digest(f"{repository.id} {repository.saved}")
        known = {data for earlier in repository.files.values() for data in earlier.values()}
        repository.snapshots[key] = Snapshot(key, at_ms, dict(tags), self._hostname)
        repository.files[key] = files
        added_bytes = sum(map(len, set(files.values()) - known))
        return Saved(key[:8], sum(map(len, files.values())), added_bytes)


def _entries(files: Files) -> dict[str, bytes | None]:
    """Return the files, each after its directories, which have None."""
    entries: dict[str, bytes | None] = {}
    for name, data in sorted(files.items()):
        entries.update(dict.fromkeys(map(str, reversed(PurePosixPath(name).parents[:-1]))))
        entries[name] = data
    return entries


def _archive(entries: Mapping[str, bytes | None], directory: str) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, data in entries.items():
            if not directory or name.startswith(f"{directory}/"):
                member = tarfile.TarInfo(name)
                member.type = tarfile.DIRTYPE if data is None else tarfile.REGTYPE
                member.size = len(data or b"")
                archive.addfile(member, io.BytesIO(data or b""))
    return buffer.getvalue()


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()
