"""Loads the code for pools when a node first needs it."""

from typing import TYPE_CHECKING

from swarmpy.runtime.storage.btrfs.host import PoolHost

if TYPE_CHECKING:
    from swarmpy.runtime.storage.btrfs.snapshots import PoolSnapshots
    from swarmpy.runtime.storage.btrfs.volumes import PoolVolumes


class LazyPools(PoolHost):
    _loaded: tuple[PoolVolumes, PoolSnapshots] | None = None

    @property
    def volumes(self) -> PoolVolumes:
        return self._load()[0]

    @property
    def snapshots(self) -> PoolSnapshots:
        return self._load()[1]

    async def close(self) -> None:
        if self._loaded is not None:
            await self.volumes.close()

    def _load(self) -> tuple[PoolVolumes, PoolSnapshots]:
        if self._loaded is None:
            from swarmpy.runtime.storage.btrfs.snapshots import PoolSnapshots  # noqa: PLC0415
            from swarmpy.runtime.storage.btrfs.volumes import PoolVolumes  # noqa: PLC0415

            volumes = PoolVolumes(self)
            self._loaded = volumes, PoolSnapshots(volumes)
        return self._loaded
