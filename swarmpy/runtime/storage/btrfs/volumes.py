"""Connects an engine's volumes to live subvolumes.

The engine's volume is a bind mount of `live/IDENTITY/data`, which the engine makes when a container
starts. If the pool is not mounted or has other data, that path is missing and the start fails.

A volume exists while it has both parts. The engine's part is created first and removed first:

- An engine volume without its subvolume counts as absent, and is replaced when needed.
- A subvolume without its engine volume was removed, perhaps by `docker volume rm`, and is freed.
"""

import asyncio
import errno
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from weakref import WeakValueDictionary

import structlog

from swarmpy.core.model.standby import check_snapshot_id, is_subvolume
from swarmpy.core.model.volumes import engine_name
from swarmpy.errors import AlreadyExists, InUse, StorageFull, TaskRefused, WrongState
from swarmpy.interfaces.volume_data import Staging
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.runtime.docker.config import Json
from swarmpy.runtime.docker.volumes import (
    LOCAL,
    bind_options,
    inspect_volume,
    subvolume_of,
    volume_labels,
)
from swarmpy.runtime.storage.btrfs import subvolumes
from swarmpy.runtime.storage.btrfs.host import PoolHost
from swarmpy.runtime.storage.btrfs.pool import DATA, Pool
from swarmpy.runtime.storage.btrfs.pools import Pools
from swarmpy.runtime.storage.btrfs.staging import create_staging
from swarmpy.runtime.storage.btrfs.unsupported import unsupported
from swarmpy.runtime.storage.volume_data.pipe import run_blocking
from swarmpy.runtime.storage.volume_data.staging import remove_tree

log = structlog.get_logger()


@contextmanager
def translated_errors(name: str) -> Iterator[None]:
    """Turn an OSError in the pool of a volume, given by its name or id, into a SwarmPyError."""
    try:
        yield
    except OSError as error:
        if error.errno in {errno.ENOSPC, errno.EDQUOT}:
            raise StorageFull(
                f"the pool of volume {name!r}, or the disk that holds it, is full",
                remedy="raise its pool_size or its namespace's storage quota, or free space on "
                "that node",
            ) from error
        raise WrongState(
            f"cannot use the pool of volume {name!r}: {error.strerror or error}",
            remedy="see dmesg on that node",
        ) from error


async def in_pool[T](name: str, work: Callable[[], T]) -> T:
    """Run blocking work on the pool of a volume. It has ended on any return."""
    with translated_errors(name):
        return await run_blocking(work)


class PoolVolumes:
    """Every method can raise WrongState, StorageFull and EngineUnavailable."""

    def __init__(self, host: PoolHost) -> None:
        self.host = host
        self._engine = host.engine
        self._pools: Pools | None = None
        self._locks: WeakValueDictionary[tuple[str, str], asyncio.Lock] = WeakValueDictionary()
        self._errors: dict[str, str] = {}
        """By engine name, why a volume was last found unusable. It is logged once."""

    def changing(self, volume_id: str) -> asyncio.Lock:
        """Return the lock for changes to a pool. Nothing waits for another node under it."""
        return self._locks.setdefault((volume_id, "changing"), asyncio.Lock())

    def receiving(self, volume_id: str) -> asyncio.Lock:
        """Return the lock that is held while a snapshot arrives. It is taken before `changing`."""
        return self._locks.setdefault((volume_id, "receiving"), asyncio.Lock())

    async def close(self) -> None:
        if self._pools is not None:
            await asyncio.to_thread(self._pools.close)

    # --- pools

    async def pools(self) -> Pools:
        root = await self.host.root()
        if self._pools is None or self._pools.root != root:
            earlier, self._pools = self._pools, Pools(root, self.host.node_id)
            if earlier is not None:
                await asyncio.to_thread(earlier.close)
        return self._pools

    async def open(self, volume_id: str) -> Pool | None:
        """Return a volume's pool, mounted, or None if it has none."""
        if not await self.host.are_in_use():
            return None
        pools = await self.pools()
        return await in_pool(volume_id, lambda: pools.open(volume_id))

    async def open_all(self) -> dict[str, Pool | None]:
        """Return this node's pools by volume id, mounted; None for one that is unusable."""
        if not await self.host.are_in_use():
            return {}
        found: dict[str, Pool | None] = {}
        for volume_id in await asyncio.to_thread((await self.pools()).volume_ids):
            found[volume_id] = None
            with suppress(WrongState):
                async with self.changing(volume_id):
                    found[volume_id] = await self.open(volume_id)
        return found

    async def ensure(self, volume: Volume) -> Pool:
        """Return a volume's pool, created or enlarged as needed. The caller holds `changing`."""
        check_snapshot_id(volume.id)
        stated_bytes, pools = volume.spec.standby.pool_bytes, await self.pools()
        if self.host.node_id in volume.node_ids:
            await self._adopt(volume)
        found = await self.open(volume.id)
        if found is None and (reason := await self.host.error()):
            raise unsupported(reason)

        def work() -> Pool:
            pool = found or pools.create(volume.id, stated_bytes)
            with suppress(OSError):  # a pool stays usable on a full host; its usage tells
                if volume.spec.HasField("standby") and pool.marker().pool_bytes != stated_bytes:
                    pool.write_marker(replace(pool.marker(), pool_bytes=stated_bytes))
                if volume.spec.HasField("standby") and volume.HasField("standby"):
                    pool.set_limit(volume.standby.pool_limit_bytes)
                pool.grow()
            return pool

        return await in_pool(volume.spec.name, work)

    async def adopt_from(self, volume: Volume, node_id: str) -> None:
        """Take over the pool that this host had under an earlier node id."""
        pools = await self.pools()
        if pool := await asyncio.to_thread(Pools(pools.root, node_id).find, volume.id):
            await in_pool(volume.spec.name, lambda: pools.adopt(pool, volume.id))

    async def tidy(self, volume_id: str) -> None:
        """Free removed subvolumes, and the pool if it is empty. The caller holds `changing`."""
        pools = await self.pools()
        pool = await asyncio.to_thread(pools.find, volume_id)
        if pool is None or self.receiving(volume_id).locked():
            return
        if await in_pool(volume_id, lambda: pools.mount(pool)):
            await self._free_removed(pool, volume_id)
            if not await in_pool(volume_id, pool.is_empty):
                return
        await in_pool(volume_id, pool.destroy)
        log.info("pool_removed", path=str(pool.path))

    # --- live subvolumes

    async def data_of(self, item: Json) -> Path | None:
        """Return the data directory of an engine volume in a pool, or None if that is gone."""
        live, pools = subvolume_of(item), await self.pools()
        assert live is not None, "the caller has checked it"
        pool = _pool_of(live)

        def find() -> Path | None:
            if pool.path.parent.resolve() != pools.root.resolve():
                raise WrongState(
                    f"volume {item['Name']} is in {pool.path}, outside the engine's directory",
                    remedy=f"if that directory was moved, link its old path to {pools.root.parent}",
                )
            # An error in listing the directory must not look like a missing subvolume.
            return live / DATA if pools.mount(pool) and live in pool.live.iterdir() else None

        return await in_pool(item["Name"], find)

    async def is_present(self, item: Json) -> bool:
        """Return whether a task could mount an engine volume in a pool, which this mounts."""
        name = item["Name"]
        try:
            found = await self.data_of(item)
        except (WrongState, StorageFull) as error:
            if self._errors.get(name) != error.message:
                log.warning("pool_unusable", volume=name, error=error.message, remedy=error.remedy)
            self._errors[name] = error.message
            return False
        self._errors.pop(name, None)
        return found is not None

    async def lookup(self, volume: Volume) -> Json | None:
        """Return the engine's volume, or None if it does not exist or its subvolume is gone."""
        item = await inspect_volume(self._engine, engine_name(volume))
        is_gone = item is not None and subvolume_of(item) and await self.data_of(item) is None
        return None if is_gone else item

    async def prepare_for_task(self, volume: Volume, task_id: str) -> None:
        """Give a task's volume its subvolume, unless the node already has data under its name.

        Raises:
            TaskRefused: the volume cannot be stored here, or its data is gone.
        """
        try:
            async with self.changing(volume.id):
                await self._adopt(volume)
                if await self.lookup(volume) is not None:
                    return
                if is_subvolume(volume) and volume.identity:
                    raise TaskRefused(
                        f"the data of volume {volume.spec.name!r} is not on this node"
                    )
                await self._create(volume, task_id)
        except (WrongState, StorageFull, AlreadyExists) as error:
            raise TaskRefused(error.message, remedy=error.remedy) from error

    async def prepare_for_commit(self, volume: Volume, identity: str) -> None:
        """Give a volume an empty subvolume unless it exists, so that a commit can exchange it."""
        async with self.changing(volume.id):
            item = await self.lookup(volume)
            if item is None:
                await self._create(volume, identity)
            elif subvolume_of(item) is not None and await asyncio.to_thread(
                Path(item["Mountpoint"]).is_mount
            ):
                # After its own crash, the engine would give the next container the replaced data.
                raise InUse(
                    f"the Docker Engine still has volume {volume.spec.name!r} mounted",
                    remedy=f"run on that node: docker run --rm -v {item['Name']}:/v IMAGE true",
                )

    async def add(
        self, volume: Volume, pool: Pool, identity: str, make: Callable[[Path], None]
    ) -> None:
        """Create a volume that `lookup` does not find. `make` creates its subvolume atomically.

        The caller holds `changing`.
        """
        check_snapshot_id(identity)
        name, live = engine_name(volume), pool.live / identity
        await self.remove_if_dangling(volume)
        if await self._free_removed(pool, volume.spec.name):
            raise AlreadyExists(
                f"the node has another copy of volume {volume.spec.name!r} in {pool.live}",
                remedy="wait until that copy is removed; swarmpy volume inspect lists it",
            )
        options, labels = bind_options(live), volume_labels(volume, self.host.node_id, identity)
        item = await self._engine.change(
            f"create volume {name}", lambda c: c.create_volume(name, LOCAL, options, labels)
        )
        if subvolume_of(item) != live:
            raise AlreadyExists(f"another program has just created volume {name}")
        await in_pool(volume.spec.name, lambda: make(live))

    async def remove_if_dangling(self, volume: Volume) -> None:
        """Remove the engine's volume if its subvolume is gone."""
        item = await inspect_volume(self._engine, engine_name(volume))
        if item is not None and subvolume_of(item) and await self.data_of(item) is None:
            await self.host.remove_from_engine(volume)

    async def remove(self, volume: Volume, *, from_engine: bool) -> None:
        """Free a removed volume's data. With `from_engine`, remove the engine's volume first."""
        async with self.changing(volume.id):
            if from_engine:
                with suppress(WrongState):
                    await self._adopt(volume)
                await self.host.remove_from_engine(volume)
            try:
                pool = await self.open(volume.id)
            except WrongState:
                pool = await asyncio.to_thread((await self.pools()).find, volume.id)
                if pool is not None and volume.removing:
                    await in_pool(volume.spec.name, pool.destroy)
                return
            if pool is not None and volume.removing:
                await in_pool(volume.spec.name, lambda: pool.remove_snapshots(*pool.snapshot_ids()))
            await self.tidy(volume.id)

    # --- staging copies

    async def create_staging(self, volume: Volume, staging: Staging) -> Path:
        async with self.changing(volume.id):
            if not volume.node_ids:
                await self._adopt(volume)
            directory = (await self.ensure(volume)).staging / staging.id
            await in_pool(volume.spec.name, lambda: create_staging(directory))
            return directory

    async def find_staging(self, staging: Staging) -> Path | None:
        async with self.changing(staging.volume_id):
            pool = await self.open(staging.volume_id)
        if pool is None or not await asyncio.to_thread((pool.staging / staging.id).is_dir):
            return None
        return pool.staging / staging.id

    async def remove_staging(self, staging: Staging, directory: Path) -> None:
        def remove() -> None:
            remove_tree(directory)
            subvolumes.commit(directory.parent)

        async with self.changing(staging.volume_id):
            await in_pool(staging.volume_id, remove)
            await self.tidy(staging.volume_id)

    async def staged(self) -> list[Staging]:
        pools = {key: pool for key, pool in (await self.open_all()).items() if pool is not None}
        return await asyncio.to_thread(
            lambda: [
                Staging(key, path.name)
                for key, pool in pools.items()
                for path in sorted(pool.staging.glob("*"))
            ]
        )

    # --- internals

    async def _create(self, volume: Volume, identity: str) -> None:
        """Create an empty subvolume if the volume wants one. The engine creates directories."""
        if not is_subvolume(volume):
            await self.remove_if_dangling(volume)
            return
        pool = await self.ensure(volume)

        def make(live: Path) -> None:
            """With `userns-remap`, the engine gives a new directory to the containers' root."""
            like = (pool.path.parents[1] / "volumes" / engine_name(volume) / "_data").stat()
            pool.create_live(live, (like.st_uid, like.st_gid))

        await self.add(volume, pool, identity, make)

    async def _adopt(self, volume: Volume) -> None:
        """Take over the pool of data that an earlier volume or node id has left under this name."""
        item, pools = await inspect_volume(self._engine, engine_name(volume)), await self.pools()
        if item is not None and (live := subvolume_of(item)) and await self.data_of(item):
            await in_pool(volume.spec.name, lambda: pools.adopt(_pool_of(live), volume.id))

    async def _free_removed(self, pool: Pool, name: str) -> list[Path]:
        """Free the live subvolumes that have no engine volume, and return the others."""
        found = await in_pool(name, lambda: list(pool.live.iterdir()))
        if not found:
            return []
        listed = await self._engine.call("list its volumes", lambda client: client.volumes())
        devices = [(item["Options"] or {}).get("device", "") for item in listed["Volumes"] or ()]

        def is_used(live: Path) -> bool:
            """The engine's directory may have moved since its volume was created."""
            ending = f"/{live.relative_to(pool.path.parent)}/{DATA}"
            return any(device.endswith(ending) for device in devices)

        if removed := [live for live in found if not is_used(live)]:
            await in_pool(name, lambda: pool.remove_subvolumes(*removed))
        return list(filter(is_used, found))


def _pool_of(live: Path) -> Pool:
    return Pool(live.parents[2])
