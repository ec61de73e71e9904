"""The interface to backup repositories."""

from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from swarmpy.core.storage.backups.snapshots import Snapshot
from swarmpy.errors import WrongState
from swarmpy.pb.backup_files_pb2 import VolumeFile
from swarmpy.pb.backups_pb2 import RepositoryAccess


@dataclass(frozen=True, slots=True)
class Saved:
    """The result of a backup."""

    snapshot_id: str
    """The id of the new snapshot, or a prefix of it."""
    data_bytes: int
    added_bytes: int
    is_on_same_host: bool = False
    """The repository is on this host's own storage."""


type Content = Callable[[], AsyncGenerator[bytes]]
"""Produces a byte stream."""


class BackupEngine(Protocol):
    """Reads and writes encrypted, deduplicated snapshots in repositories.

    Every call can be cancelled, which damages nothing. `forget` and `check` exclude each other and
    backups, also those of other hosts: a call waits about a minute for such a lock, and removes
    locks that killed processes have left. Reading needs no lock and writes nothing. Paths are
    absolute.

    Every call can raise:
        NotFound: there is no repository at the location.
        PermissionDenied: the password is wrong, or the storage refuses the credentials.
        Unavailable: the storage cannot be reached.
        TimedOut: the storage has stopped responding.
        InUse: the repository stays locked.
        StorageFull: the storage is full.
        WrongState: restic is not installed, the location has another repository, or other failures.
    """

    async def open(self, access: RepositoryAccess) -> str:
        """Return the repository's id."""

    async def init(self, access: RepositoryAccess) -> str:
        """Create a repository, and return its id. An existing one is never replaced."""

    async def add_password(self, access: RepositoryAccess, password: str) -> bool:
        """Let a further password open the repository. Return False if it has too many already.

        It may set `access.key_hint`.
        """

    async def backup(
        self, access: RepositoryAccess, directory: Path, tags: Mapping[str, str], at_ms: int
    ) -> Saved:
        """Save a directory, which may be empty and must not change meanwhile.

        The directory becomes the snapshot's root. Files that are unchanged since this host last
        saved the same path are not read. Tags contain no commas, and their keys no "=".
        """

    async def backup_stream(
        self,
        access: RepositoryAccess,
        name: str,
        content: Content,
        tags: Mapping[str, str],
        at_ms: int,
    ) -> Saved:
        """Save a stream as the file `name`. If it raises or is empty, there is no snapshot.

        The stream is first read into a temporary file, so a slow upload never delays it.
        """

    async def snapshots(
        self,
        access: RepositoryAccess,
        tags: Mapping[str, str],
        on_unreadable: Callable[[str], None] | None = None,
    ) -> list[Snapshot]:
        """Return the snapshots that have all of these tags, oldest first.

        `on_unreadable` gets the short id of each snapshot that cannot be read, whatever its tags.

        Raises:
            StorageCorrupt: there is such a snapshot, and no `on_unreadable`.
        """

    async def restore(self, access: RepositoryAccess, snapshot: Snapshot, directory: Path) -> None:
        """Write a snapshot's files to an empty directory, and restore that one's own metadata.

        The files are not synced to disk. After an error, the directory may have some of them.
        Long runs of zeros become holes. If restic cannot do that, the room is checked first.

        Raises:
            StorageFull: the local disk is full.
        """

    async def size_bytes(self, access: RepositoryAccess, snapshot_id: str) -> int:
        """Return the total size of a snapshot's files. The holes of sparse files count."""

    def files(
        self, access: RepositoryAccess, snapshot_id: str, path: bytes
    ) -> AsyncGenerator[VolumeFile]:
        """Yield the entry at a path, if there is one, and then those directly below it.

        The path has no leading slash. The root, b"", has no entry of its own.
        """

    def dump(self, access: RepositoryAccess, snapshot_id: str, name: str) -> AsyncGenerator[bytes]:
        """Yield the content of a file, or a tar archive of a directory. The root is "".

        The archive has the entries below the directory, parents first, with their paths from the
        root. The data is complete only if the iteration ends normally.
        """

    async def forget(
        self, access: RepositoryAccess, snapshot_ids: Sequence[str], *, prune: bool
    ) -> None:
        """Remove snapshots, if they exist. `prune` also deletes the data that no snapshot needs.

        If it returns, they are gone: a storage that keeps one causes an error.
        """

    async def check(self, access: RepositoryAccess, *, read_data: bool = False) -> None:
        """Verify the repository's structure, and with `read_data` all of its data.

        Raises:
            StorageCorrupt: it is damaged.
        """


type BackupEngineFactory = Callable[[], BackupEngine]
"""Returns a node's engine. A node that never calls it does not load one."""


def no_backup_engine() -> BackupEngine:
    raise WrongState("this node runs without a backup engine")
