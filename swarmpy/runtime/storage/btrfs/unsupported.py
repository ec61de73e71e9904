"""Implements `VolumeSnapshots` for a runtime that cannot store volumes in btrfs."""

from pathlib import Path

from swarmpy.errors import WrongState
from swarmpy.interfaces.transfer import TransferStream
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.standby_pb2 import PoolUsage
from swarmpy.pb.storage_pb2 import StoredPool

PROCESS_RUNTIME = "it uses the process runtime"


def unsupported(reason: str) -> WrongState:
    """Return the error for a node that has this `NodeDescription.snapshots_error`."""
    return WrongState(
        f"this node cannot store a volume in btrfs: {reason}",
        remedy="see the requirements in docs/guides/standby.md, or use another node",
    )


class NoSnapshots:
    """Has no pools, and refuses to create one."""

    def __init__(self, reason: str) -> None:
        self._reason = reason

    async def prepare(self, volume: Volume) -> PoolUsage:
        raise unsupported(self._reason)

    async def create(self, volume: Volume, snapshot_id: str) -> None:
        raise unsupported(self._reason)

    async def create_without_engine(self, volume: Volume, snapshot_id: str) -> None:
        raise unsupported(self._reason)

    async def snapshots(self, volume_id: str) -> list[str]:
        return []

    async def directory(self, volume_id: str, snapshot_id: str) -> Path:
        raise unsupported(self._reason)

    async def send(
        self, volume: Volume, snapshot_id: str, parent_id: str, stream: TransferStream
    ) -> int:
        raise unsupported(self._reason)

    async def receive(self, volume: Volume, snapshot_id: str, stream: TransferStream) -> int:
        raise unsupported(self._reason)

    async def remove(self, volume_id: str, snapshot_id: str) -> None:
        return

    async def promote(self, volume: Volume, snapshot_id: str, failover_id: str) -> None:
        raise unsupported(self._reason)

    async def demote(self, volume: Volume, copy_id: str) -> Path | None:
        return None

    async def remove_diverged(self, volume_id: str, copy_id: str) -> None:
        return

    async def release(self, volume_id: str) -> None:
        return

    async def stored(self) -> list[str]:
        return []

    async def list_pools(self) -> list[StoredPool]:
        return []

    async def remove_pool(self, listed: StoredPool) -> None:
        return
