"""Implements `VolumeSnapshots` for the pools of a Docker Engine."""

import asyncio
import errno
from contextlib import suppress
from pathlib import Path

from swarmpy.core.model.standby import check_snapshot_id
from swarmpy.core.model.volumes import engine_name
from swarmpy.errors import AlreadyExists, InUse, NotFound, SwarmPyError, WrongState
from swarmpy.interfaces.transfer import TransferStream
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.standby_pb2 import PoolUsage
from swarmpy.pb.storage_pb2 import StoredPool
from swarmpy.runtime.docker.volumes import is_in_use, subvolume_of
from swarmpy.runtime.storage.btrfs import listing, streams, subvolumes
from swarmpy.runtime.storage.btrfs.pool import DATA, Pool
from swarmpy.runtime.storage.btrfs.volumes import PoolVolumes, in_pool, translated_errors


class PoolSnapshots:
    def __init__(self, volumes: PoolVolumes) -> None:
        self._volumes = volumes

    async def prepare(self, volume: Volume) -> PoolUsage:
        async with self._volumes.changing(volume.id):
            pool = await self._volumes.ensure(volume)
            await in_pool(volume.spec.name, pool.check)
            return await in_pool(volume.spec.name, pool.usage)

    async def create(self, volume: Volume, snapshot_id: str) -> None:
        check_snapshot_id(snapshot_id)
        name = volume.spec.name
        async with self._volumes.changing(volume.id):
            item = await self._volumes.lookup(volume)
            live = None if item is None else subvolume_of(item)
            if live is None:
                is_directory = " (its data is in a directory)" if item is not None else ""
                raise NotFound(f"volume {name!r} has no subvolume on this node{is_directory}")
            pool = await self._volumes.ensure(volume)
            await self._snapshot(volume, pool, live, snapshot_id)

    async def create_without_engine(self, volume: Volume, snapshot_id: str) -> None:
        check_snapshot_id(snapshot_id)
        name = volume.spec.name
        subvolume = volume.identity.partition(":")[2]
        async with self._volumes.changing(volume.id):
            pool = await self._volumes.open(volume.id)
            if pool is None or not await in_pool(name, lambda: _has_live(pool, subvolume)):
                raise NotFound(f"volume {name!r} has no subvolume on this node")
            await self._snapshot(volume, pool, pool.live / subvolume, snapshot_id)

    async def _snapshot(self, volume: Volume, pool: Pool, live: Path, snapshot_id: str) -> None:
        name = volume.spec.name
        is_receiving = self._volumes.receiving(volume.id).locked()

        def work() -> None:
            if pool.has_snapshot(snapshot_id):
                return
            if not live.parent.samefile(pool.live):
                raise NotFound(f"the subvolume of volume {name!r} belongs to another node")
            if subvolumes.has_nested(live):
                raise WrongState(
                    f"volume {name!r} contains btrfs subvolumes, which a snapshot would omit",
                    remedy="make its tasks use directories, or remove its standby and deploy with "
                    "--accept LessProtection",
                )
            if not is_receiving:
                pool.remove_incomplete()
            subvolumes.snapshot(live, pool.snapshots / snapshot_id, read_only=True)
            pool.mark_complete(snapshot_id)

        await in_pool(name, work)

    async def snapshots(self, volume_id: str) -> list[str]:
        async with self._volumes.changing(volume_id):
            pool = await self._volumes.open(volume_id)
            return [] if pool is None else await in_pool(volume_id, pool.snapshot_ids)

    async def directory(self, volume_id: str, snapshot_id: str) -> Path:
        return (await self._pool_with(volume_id, snapshot_id)).snapshots / snapshot_id / DATA

    async def send(
        self, volume: Volume, snapshot_id: str, parent_id: str, stream: TransferStream
    ) -> int:
        pool = await self._pool_with(volume.id, snapshot_id)
        if parent_id:
            await self._pool_with(volume.id, parent_id)
        with translated_errors(volume.spec.name):
            return await streams.send(pool, snapshot_id, parent_id, stream)

    async def receive(self, volume: Volume, snapshot_id: str, stream: TransferStream) -> int:
        check_snapshot_id(snapshot_id)
        name, changing = volume.spec.name, self._volumes.changing(volume.id)
        async with self._volumes.receiving(volume.id):
            async with changing:
                pool = await self._volumes.ensure(volume)
                await in_pool(name, pool.remove_incomplete)
            try:
                with translated_errors(name):
                    received_bytes = await streams.receive(pool, snapshot_id, stream)
                async with changing:
                    await in_pool(name, lambda: pool.mark_complete(snapshot_id))
            finally:
                with suppress(SwarmPyError):  # the next call removes it
                    async with changing:
                        await in_pool(name, pool.remove_incomplete)
        return received_bytes

    async def remove(self, volume_id: str, snapshot_id: str) -> None:
        check_snapshot_id(snapshot_id)

        def work(pool: Pool) -> None:
            try:
                if pool.has_snapshot(snapshot_id):
                    pool.remove_snapshots(snapshot_id)
            except OSError as error:
                if error.errno != errno.EPERM:
                    raise
                raise WrongState(f"snapshot {snapshot_id} is being sent") from error

        async with self._volumes.changing(volume_id):
            if pool := await self._volumes.open(volume_id):
                await in_pool(volume_id, lambda: work(pool))

    async def promote(self, volume: Volume, snapshot_id: str, failover_id: str) -> None:
        check_snapshot_id(snapshot_id)
        name = volume.spec.name
        async with self._volumes.changing(volume.id):
            pool, item = await self._volumes.open(volume.id), await self._volumes.lookup(volume)
            live = None if item is None else subvolume_of(item)
            if pool is not None and live is not None and live.name == failover_id:
                await in_pool(name, lambda: subvolumes.commit(pool.mounted))
                return
            if pool is None or not await in_pool(name, lambda: pool.has_snapshot(snapshot_id)):
                raise _no_snapshot(name, snapshot_id)
            if item is not None:
                raise AlreadyExists(
                    f"the node already has data of volume {name!r}, which a failover never "
                    "overwrites",
                    remedy="if that data is outdated and can be lost, run there: "
                    f"docker volume rm {engine_name(volume)}",
                )
            source = pool.snapshots / snapshot_id
            await self._volumes.add(
                volume,
                pool,
                failover_id,
                lambda path: subvolumes.snapshot(source, path, read_only=False),
            )

    async def demote(self, volume: Volume, copy_id: str) -> Path | None:
        check_snapshot_id(copy_id)
        name, volumes = volume.spec.name, self._volumes
        async with volumes.changing(volume.id):
            for record in volume.standby.diverged:
                if record.id == copy_id:  # its host may have joined again as this node
                    await volumes.adopt_from(volume, record.node_id)
            pool, item = await volumes.open(volume.id), await volumes.lookup(volume)
            live = None if item is None else subvolume_of(item)
            if pool is None:
                await volumes.remove_if_dangling(volume)
                return None
            copy = pool.diverged / copy_id
            if live is not None and not await asyncio.to_thread(copy.exists):
                if await is_in_use(volumes.host.engine, volume):
                    raise InUse(
                        f"a running container uses volume {name!r}",
                        remedy="stop it on that host; "
                        f"docker ps --filter volume={engine_name(volume)} lists it",
                    )
                await in_pool(name, lambda: _rename_within(pool, live, copy))
            if exists := await asyncio.to_thread(copy.exists):
                await in_pool(name, lambda: subvolumes.set_read_only(copy))
            await volumes.remove_if_dangling(volume)
            return copy / DATA if exists else None

    async def remove_diverged(self, volume_id: str, copy_id: str) -> None:
        check_snapshot_id(copy_id)
        async with self._volumes.changing(volume_id):
            if pool := await self._volumes.open(volume_id):
                await in_pool(volume_id, lambda: pool.remove_subvolumes(pool.diverged / copy_id))
                await self._volumes.tidy(volume_id)

    async def release(self, volume_id: str) -> None:
        changing = self._volumes.changing(volume_id)
        async with self._volumes.receiving(volume_id), changing:
            if pool := await self._volumes.open(volume_id):
                await in_pool(volume_id, pool.remove_incomplete)
                await in_pool(volume_id, lambda: pool.remove_snapshots(*pool.snapshot_ids()))
        async with changing:
            await self._volumes.tidy(volume_id)

    async def stored(self) -> list[str]:
        return list(await self._volumes.open_all())

    async def list_pools(self) -> list[StoredPool]:
        return await listing.list_pools(self._volumes.host)

    async def remove_pool(self, listed: StoredPool) -> None:
        async with self._volumes.changing(listed.volume_id):
            await listing.remove_pool(self._volumes.host, listed)

    async def _pool_with(self, volume_id: str, snapshot_id: str) -> Pool:
        check_snapshot_id(snapshot_id)
        async with self._volumes.changing(volume_id):
            pool = await self._volumes.open(volume_id)
            if pool is None or not await in_pool(volume_id, lambda: pool.has_snapshot(snapshot_id)):
                raise _no_snapshot(volume_id, snapshot_id)
            return pool


def _has_live(pool: Pool, subvolume: str) -> bool:
    return any(path.name == subvolume for path in pool.live.iterdir())


def _rename_within(pool: Pool, live: Path, copy: Path) -> None:
    """On a shared engine, the volume of that name may be the one of another node."""
    if live.parent.samefile(pool.live):
        (pool.live / live.name).rename(copy)


def _no_snapshot(name: str, snapshot_id: str) -> NotFound:
    return NotFound(f"volume {name!r} has no snapshot {snapshot_id} on this node")
