"""The leader's side of a download, whose frames are described in agent/storage/volumes/archives.py.

The node discards the staging copy when the stream ends.
"""

from swarmpy.core.model.volumes import ANY_IDENTITY
from swarmpy.core.storage.volumes.archive import RESTORE_PREFIX
from swarmpy.errors import Unavailable
from swarmpy.interfaces.transfer import TransferStream
from swarmpy.pb.backups_pb2 import SnapshotSource
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.volume_archive_pb2 import VolumeArchiveStart


class Download:
    """Each method raises the node's error, or Unavailable if the node is lost."""

    def __init__(self, stream: TransferStream) -> None:
        self._stream = stream

    async def start(
        self, volume: Volume, source: SnapshotSource, attempt_id: str, *, force: bool
    ) -> None:
        """Return once the node has accepted the download."""
        start = VolumeArchiveStart(
            volume=volume, force=force, staging_id=f"{RESTORE_PREFIX}{attempt_id}", source=source
        )
        await self._stream.send(start.SerializeToString())
        await self._receive()

    async def wait_until_staged(self) -> None:
        await self._receive()

    async def raise_when_lost(self) -> None:
        """Watch a staged copy until cancelled. The node sends nothing before `commit`."""
        await self._receive()

    async def commit(self) -> str:
        """Replace the volume's data with the staged copy, and return its identity."""
        await self._stream.send(b"")
        return (await self._receive()).decode() or ANY_IDENTITY

    async def _receive(self) -> bytes:
        frame = await self._stream.receive()
        if frame is None:
            raise Unavailable("the volume's node ended the transfer early")
        return frame
