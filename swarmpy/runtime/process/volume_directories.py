"""Locates and identifies the directories of the process runtime's volumes."""

import asyncio
import shutil
from collections.abc import Callable
from pathlib import Path

from swarmpy.core.model.standby import is_subvolume
from swarmpy.core.model.volumes import engine_name
from swarmpy.interfaces import StoredVolume
from swarmpy.interfaces.volume_data import Staging
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.runtime.storage.btrfs.unsupported import PROCESS_RUNTIME, unsupported
from swarmpy.system.linux import birth_time_ns


class PlainVolumeDirectories:
    """Implements `VolumeDirectories`."""

    def __init__(self, volumes: Path, staging: Path, is_mounted: Callable[[Volume], bool]) -> None:
        self._volumes = volumes
        self._staging = staging
        self._is_mounted = is_mounted

    async def find(self, volume: Volume) -> Path | None:
        return await _existing(self._volumes / engine_name(volume))

    async def create(self, volume: Volume, identity: str) -> Path:
        del identity
        await asyncio.to_thread(self._volumes.mkdir, parents=True, exist_ok=True)
        return self._volumes / engine_name(volume)

    async def in_use(self, volume: Volume) -> bool:
        return self._is_mounted(volume)

    async def find_staging(self, staging: Staging) -> Path | None:
        return await _existing(self._path(staging))

    async def create_staging(self, volume: Volume, staging: Staging) -> Path:
        if is_subvolume(volume):
            raise unsupported(PROCESS_RUNTIME)
        path = self._path(staging)
        await asyncio.to_thread(path.mkdir, mode=0o700, parents=True, exist_ok=True)
        return path

    async def remove_staging(self, staging: Staging) -> None:
        await asyncio.to_thread(shutil.rmtree, self._path(staging))

    async def staged(self) -> list[Staging]:
        paths = await asyncio.to_thread(sorted, self._staging.glob("*.*"))
        return [Staging(path.stem, path.suffix[1:]) for path in paths]

    def _path(self, staging: Staging) -> Path:
        return self._staging / f"{staging.volume_id}.{staging.id}"


def directory_identity(path: Path) -> str:
    """Return the identity of a volume, which is its directory's birth time, or "" if it is gone."""
    try:
        return f"directory:{birth_time_ns(path)}"
    except FileNotFoundError:
        return ""


def stored_volumes(root: Path) -> list[StoredVolume]:
    """Return the volumes below `root`. Only a name of the form NAME.ID tells the volume's id."""
    return [
        StoredVolume(path.name, identity, path.suffix[1:])
        for path in root.glob("*")
        if (identity := directory_identity(path))
    ]


async def _existing(path: Path) -> Path | None:
    return path if await asyncio.to_thread(path.is_dir) else None
