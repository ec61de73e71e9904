"""The interface to the files in a node's volumes: archives, and copies between nodes."""

from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from swarmpy.interfaces.transfer import TransferStream
from swarmpy.pb.objects_pb2 import Volume


@dataclass(frozen=True, slots=True)
class CopyResult:
    """The totals of one export, import or synchronization pass."""

    entries: int = 0
    """Files, directories and links, including the root directory."""
    data_bytes: int = 0
    """The content of all files, without holes."""
    sent_bytes: int = 0
    """The part of `data_bytes` that was transferred."""
    warnings: tuple[str, ...] = ()


Pause = Callable[[], AbstractAsyncContextManager[None]]

Progress = Callable[[CopyResult], None]
"""Called on the event loop with the totals so far, a few times per second at most."""


@dataclass(frozen=True, slots=True)
class Staging:
    """Identifies a staging copy on a node."""

    volume_id: str
    id: str
    """Chosen by the caller: letters, digits and hyphens, such as "move-<id>"."""


@dataclass(frozen=True, slots=True)
class Usage:
    size_bytes: int
    is_complete: bool
    """False if the measurement has ended before all files were counted."""


class VolumeData(Protocol):
    """Reads and replaces the data of this node's volumes.

    New data is written to a staging copy, which tasks and `Runtime.stored_volumes` do not see.
    A staging copy survives restarts and stays until `discard`, also after an error or a `commit`.
    Calls for the same staging copy run one at a time.

    No call ends its stream, so the caller can exchange its own frames before and after it.

    Every call can raise:
        WrongState: the volume's data is not a local directory, or a file cannot be read or written.
        StorageFull: the disk is full.
        EngineUnavailable: the engine does not respond.
    """

    async def has_data(self, volume: Volume) -> bool:
        """Return whether the volume exists on this node and is not empty."""

    async def usage(self, volume: Volume, limit_s: float) -> Usage:
        """Return the disk space of the files found within the time limit. Raises NotFound.

        No link is followed, mounts below the volume are left out, and hard links count once.
        """

    async def location(self, volume: Volume) -> bytes:
        """Return a value that two nodes have in common only if they share the volume's data.

        It is empty if the volume does not exist on this node.
        """

    async def in_use(self, volume: Volume) -> bool:
        """Return whether any running container, task or not, mounts the volume."""

    async def export_archive(self, volume: Volume, stream: TransferStream) -> CopyResult:
        """Send the volume as an archive.

        Raises:
            NotFound: the volume does not exist on this node.
        """

    async def import_archive(
        self, volume: Volume, staging_id: str, stream: TransferStream
    ) -> CopyResult:
        """Unpack an archive, which lasts until the stream ends, into a new staging copy.

        On return, the copy is verified and durable.

        Raises:
            InvalidInput: it is not an archive, or it has an entry that is not allowed.
            StorageCorrupt: the archive is truncated or damaged.
        """

    async def fill(
        self, volume: Volume, staging_id: str, write: Callable[[Path], Awaitable[None]]
    ) -> None:
        """Make a new staging copy of what `write` puts into an empty directory.

        On return, the copy is durable. If `write` raises, the copy cannot be committed.
        """

    async def sync_source(self, volume: Volume, stream: TransferStream) -> CopyResult:
        """Serve one pass of the peer's `sync_target`. Either side may have opened the stream.

        Returns once the target has confirmed the pass. The source keeps no state between passes.

        Raises:
            NotFound: the volume does not exist on this node.
        """

    async def sync_target(
        self,
        volume: Volume,
        staging_id: str,
        stream: TransferStream,
        progress: Progress | None = None,
    ) -> CopyResult:
        """Create or update a staging copy from the peer's `sync_source`, receiving only changes.

        On return, the copy is verified and durable. It equals the source if nothing wrote to the
        source during the pass. A pass that failed or was interrupted can be repeated.

        Raises:
            StorageCorrupt: the verification failed; another pass repairs the copy.
            WrongState: the copy is already committed, or both nodes share the volume's directory.
        """

    async def mirror(self, volume: Volume, staging_id: str, paused: Pause) -> Path:
        """Create or update a staging copy of the volume on this node, and return its directory.

        The volume is copied while its tasks run. The last pass copies what has changed since, and
        runs inside `paused()`, so the copy shows one instant. An error of that block propagates.

        Raises:
            NotFound: the volume does not exist on this node.
            StorageFull: the copy would leave too little room for the node's tasks.
        """

    async def commit(self, volume: Volume, staging_id: str, *, replace: bool = True) -> None:
        """Atomically replace the volume's data with a staging copy, creating the volume if needed.

        Until `discard`, which frees the replaced data, repeating the call changes nothing. After a
        crash in the middle, the volume has its old or its new data; a new volume may be empty.

        Raises:
            NotFound: there is no such staging copy.
            WrongState: the last import or pass did not finish.
            InUse: a running container mounts the volume.
            AlreadyExists: the volume has data, and `replace` is False.
        """

    async def discard(self, staging: Staging) -> None:
        """Remove a staging copy, if it exists. This never affects the volume."""

    async def staged(self) -> list[Staging]:
        """Return this node's staging copies, including committed ones."""
