"""The interface to the snapshots of a node's volumes that are stored in btrfs subvolumes."""

from pathlib import Path
from typing import Protocol

from swarmpy.interfaces.transfer import TransferStream
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.standby_pb2 import PoolUsage
from swarmpy.pb.storage_pb2 import StoredPool


class VolumeSnapshots(Protocol):
    """Takes, sends, receives and promotes read-only snapshots.

    On a node, a volume has at most one live subvolume, which tasks mount, any number of snapshots,
    and diverged copies. A standby node has no live subvolume, and so no volume in its engine.
    The caller chooses the ids: letters, digits and hyphens. Every call can be repeated, its result
    is durable when it returns, and no call ends its stream.

    Every call can raise:
        WrongState: the node cannot use btrfs, or the volume's pool is damaged or missing.
        StorageFull: the pool or the host's disk is full.
    """

    async def prepare(self, volume: Volume) -> PoolUsage:
        """Create, mount or enlarge the volume's pool as needed, and return its usage."""

    async def create(self, volume: Volume, snapshot_id: str) -> None:
        """Snapshot the live subvolume.

        Raises:
            NotFound: there is no live subvolume.
        """

    async def create_without_engine(self, volume: Volume, snapshot_id: str) -> None:
        """As `create`, but find the subvolume by `volume.identity`.

        Like `snapshots`, `send` and `remove`, it works after the engine has stopped responding.
        """

    async def snapshots(self, volume_id: str) -> list[str]:
        """Return the sorted ids of the complete snapshots; none if there is no pool."""

    async def directory(self, volume_id: str, snapshot_id: str) -> Path:
        """Return the directory that has a snapshot's files.

        Raises:
            NotFound: there is no such snapshot.
        """

    async def send(
        self, volume: Volume, snapshot_id: str, parent_id: str, stream: TransferStream
    ) -> int:
        """Send a snapshot's difference from a parent, or all of it, and return the bytes sent.

        `parent_id` is empty for none. A parent from before a restore is ignored.

        Raises:
            NotFound: the snapshot or the parent does not exist.
        """

    async def receive(self, volume: Volume, snapshot_id: str, stream: TransferStream) -> int:
        """Receive the peer's `send`, and return the bytes received. A failure leaves nothing.

        Raises:
            StorageCorrupt: the stream is truncated or damaged, or its parent is not here.
        """

    async def remove(self, volume_id: str, snapshot_id: str) -> None:
        """Remove a snapshot, if it exists."""

    async def promote(self, volume: Volume, snapshot_id: str, failover_id: str) -> None:
        """Make a writable copy of a snapshot the live subvolume, and create the engine's volume.

        The volume's identity follows from `failover_id`. Repeating the call with the same id
        changes nothing, even if tasks have written since.

        Raises:
            NotFound: there is no such snapshot.
            AlreadyExists: there is another live subvolume, or engine volume of that name.
        """

    async def demote(self, volume: Volume, copy_id: str) -> Path | None:
        """Make the live subvolume a read-only diverged copy, and remove the engine's volume.

        Returns the copy's directory, or None if there was no live subvolume. Exited containers
        that mount the volume are removed. If the copy exists, no live subvolume is touched.

        Raises:
            InUse: a running container mounts the volume.
        """

    async def remove_diverged(self, volume_id: str, copy_id: str) -> None:
        """Remove a diverged copy, if it exists."""

    async def release(self, volume_id: str) -> None:
        """Remove all snapshots, and the pool unless it has a live, staging or diverged copy."""

    async def stored(self) -> list[str]:
        """Return the ids of the volumes that have a pool on this node."""

    async def list_pools(self) -> list[StoredPool]:
        """Return all pools of the engine, including those of other and earlier nodes."""

    async def remove_pool(self, listed: StoredPool) -> None:
        """Remove a listed pool with its engine volumes and all data, if it exists.

        Raises:
            InUse: a container uses it, or it has got another owner since it was listed.
        """
