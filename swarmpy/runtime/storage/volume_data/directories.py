"""What a runtime provides so that the data of its volumes can be copied."""

from pathlib import Path
from typing import Final, Protocol

from swarmpy.interfaces.volume_data import Staging
from swarmpy.pb.objects_pb2 import Volume

STAGING_SUBVOLUME: Final = "subvolume"
"""The entry by which the directory of a staging copy in a pool is recognized."""


class VolumeDirectories(Protocol):
    """The directories of a node's volumes and staging copies, which share a file system."""

    async def find(self, volume: Volume) -> Path | None:
        """Return the volume's directory, or None if the volume does not exist on this node.

        Raises:
            WrongState: its data is not a local directory.
        """

    async def create(self, volume: Volume, identity: str) -> Path:
        """Return where the volume's directory belongs. It may be created, empty.

        `identity` is a unique value, for a runtime that stores one in a new volume.
        """

    async def in_use(self, volume: Volume) -> bool: ...

    async def find_staging(self, staging: Staging) -> Path | None: ...

    async def create_staging(self, volume: Volume, staging: Staging) -> Path:
        """Return the directory of a staging copy, created where a commit to `volume` needs it."""

    async def remove_staging(self, staging: Staging) -> None: ...

    async def staged(self) -> list[Staging]: ...
