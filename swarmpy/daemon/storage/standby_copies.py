"""Finds and promotes the standby copies that are on this host when a swarm is restored.

The decisions are in core/storage/recovery/standby_copies.py.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from swarmpy.core.model.volumes import engine_name
from swarmpy.core.storage.recovery.standby_copies import ROUND_ID, StandbyCopy, consistent_snapshot
from swarmpy.daemon.settings import Settings
from swarmpy.errors import SwarmPyError, WrongState
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.volumes import inspect_volume, remove_volume, subvolume_of
from swarmpy.runtime.storage.btrfs.lazy import LazyPools
from swarmpy.runtime.storage.btrfs.pool import DATA, Pool

PROMOTED: Final = "restore-"
"""With a snapshot's id, the name of its live subvolume. A repeated restore recognizes that."""
DISOWNED: Final = "former-"
"""With a node's id, the owner of a pool that the node no longer uses."""


def find(
    settings: Settings, volumes: Iterable[Volume], warn: Callable[[str], None]
) -> list[StandbyCopy]:
    """Return the newest complete copy of each of these volumes that has one. This mounts pools."""
    wanted = {volume.id: volume for volume in volumes if not volume.removing}

    async def search() -> list[StandbyCopy]:
        async with open_pools(settings, "") as host:
            paths = sorted((await host.root()).glob("*.*")) if await host.are_in_use() else []
            rounds = {path: _rounds(Pool(path), wanted, warn) for path in paths}
            copies = []
            for path in filter(rounds.get, paths):
                pool, marker = Pool(path), Pool(path).marker()
                snapshot_id = consistent_snapshot(rounds[path], rounds.values())
                item = await inspect_volume(host.engine, engine_name(wanted[marker.volume_id]))
                directory = str(pool.snapshots / snapshot_id / DATA)
                ids = marker.volume_id, marker.node_id.removeprefix(DISOWNED), snapshot_id
                promoted = pool.live / f"{PROMOTED}{snapshot_id}"
                is_name_taken = item is not None and subvolume_of(item) != promoted
                copies.append(StandbyCopy(*ids, str(path), directory, is_name_taken))
        copies.sort(key=lambda copy: copy.snapshot_id)
        return list({copy.volume_id: copy for copy in copies}.values())

    try:
        return [] if settings.runtime == "process" else asyncio.run(search())
    except (SwarmPyError, OSError) as error:
        warn(f"cannot search this host for standby copies: {error}")
        return []


def promote(settings: Settings, node_id: str, copies: Sequence[tuple[Volume, StandbyCopy]]) -> None:
    """Give the pools to the new node, and create each volume from its copy."""

    async def work(volume: Volume, copy: StandbyCopy) -> None:
        async with open_pools(settings, node_id) as host:
            pool = Pool(Path(copy.pool))
            marker = pool.marker()
            pool.write_marker(replace(marker, node_id=node_id))
            try:
                await host.snapshots.promote(volume, copy.snapshot_id, PROMOTED + copy.snapshot_id)
            except SwarmPyError as error:
                pool.write_marker(marker)
                raise WrongState(
                    f"cannot use the standby copy of volume {volume.spec.name}: {error.message}",
                    remedy="repair that and repeat the command, or add --at 0s to use the backups",
                ) from error

    for volume, copy in copies:
        asyncio.run(work(volume, copy))


def disown(path: Path) -> None:
    """Make a pool an orphaned one, which no node changes or removes. Raises OSError."""
    pool = Pool(path)
    marker = pool.marker()
    pool.write_marker(replace(marker, node_id=DISOWNED + marker.node_id.removeprefix(DISOWNED)))


def _is_promoted(pool: Pool, live: Path) -> bool:
    return any(live.name == PROMOTED + snapshot_id for snapshot_id in pool.snapshot_ids())


def _rounds(pool: Pool, wanted: dict[str, Volume], warn: Callable[[str], None]) -> list[str]:
    """Return a standby's snapshots. A pool with a live subvolume has the volume itself."""
    volume_id = pool.path.stem
    with suppress(WrongState):
        volume_id = pool.marker().volume_id
    if volume_id not in wanted or not pool.has_storage():
        return []
    try:
        pool.marker()
        pool.mount()
        is_source = any(not _is_promoted(pool, live) for live in pool.live.iterdir())
        return [] if is_source else list(filter(ROUND_ID.fullmatch, pool.snapshot_ids()))
    except (WrongState, OSError) as error:
        warn(f"a copy of volume {wanted[volume_id].spec.name} on this host is unreadable: {error}")
        return []


@asynccontextmanager
async def open_pools(settings: Settings, node_id: str) -> AsyncIterator[LazyPools]:
    engine = Engine(settings.engine_host)
    host = LazyPools(engine, node_id, partial(remove_volume, engine))
    try:
        yield host
    finally:
        await host.close()
        host.engine.close()
