"""Lists and removes the pools of an engine, whichever node has created them."""

from swarmpy.core.storage.standby.transfers import newest_round_ms
from swarmpy.errors import InUse, WrongState
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import VolumeSpec
from swarmpy.pb.storage_pb2 import StoredPool
from swarmpy.runtime.docker.config import TASK_LABEL
from swarmpy.runtime.docker.listing import STOPPED
from swarmpy.runtime.docker.volumes import subvolume_of
from swarmpy.runtime.storage.btrfs.host import PoolHost
from swarmpy.runtime.storage.btrfs.pool import Pool
from swarmpy.runtime.storage.btrfs.volumes import in_pool


async def list_pools(host: PoolHost) -> list[StoredPool]:
    """Return the pools, each of which is mounted to read its snapshots."""
    if not await host.are_in_use():
        return []
    root = await host.root()
    pools = await in_pool(
        str(root), lambda: [_read(Pool(path)) for path in sorted(root.iterdir()) if path.is_dir()]
    )
    volumes = await host.engine.call("list its volumes", lambda client: client.volumes())
    containers = await host.engine.call("list its containers", lambda c: c.containers(all=True))
    for pool in pools:
        pool.engine_volumes.extend(
            item["Name"]
            for item in volumes["Volumes"] or ()
            if (live := subvolume_of(item)) and live.parents[2].name == pool.name
        )
        pool.containers.extend(
            item["Names"][0].lstrip("/")
            for item in containers
            if not (item["State"] in STOPPED and TASK_LABEL in (item["Labels"] or ()))
            and any(
                mount.get("Name") in pool.engine_volumes
                or mount.get("Source", "").startswith(f"{root / pool.name}/")
                for mount in item["Mounts"] or ()
            )
        )
    return pools


async def remove_pool(host: PoolHost, listed: StoredPool) -> None:
    pool = next((pool for pool in await list_pools(host) if pool.name == listed.name), None)
    if pool is None:
        return
    if pool.containers or _ownership(pool) != _ownership(listed):
        raise InUse(f"pool {pool.name} has come into use", remedy="see swarmpy volume pools")
    for name in pool.engine_volumes:
        await host.remove_from_engine(Volume(spec=VolumeSpec(name=name), engine_name=name))
    path = await host.root() / pool.name
    await in_pool(pool.volume_id, Pool(path).destroy)


def _ownership(pool: StoredPool) -> tuple[str, ...]:
    return pool.volume_id, pool.owner_node_id, *sorted(pool.engine_volumes)


def _read(pool: Pool) -> StoredPool:
    found = StoredPool(name=pool.path.name, volume_id=pool.path.stem, size_bytes=pool.file_bytes())
    try:
        marker = pool.marker()
        found.volume_id, found.owner_node_id = marker.volume_id, marker.node_id
        if pool.has_storage():
            pool.mount()
            found.snapshot_at_ms = newest_round_ms(pool.snapshot_ids())
    except (WrongState, OSError) as error:
        found.error = str(error)
    return found
