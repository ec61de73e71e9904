"""Finds the copies of volumes and host paths on this host, and sets outdated ones aside.

A restore calls the functions. `machine add --replace` runs the module on a host before it joins:

    python -m swarmpy.daemon.storage.host_copies find|set-aside <ListVolumesResponse >JSON

Setting data aside only renames it, so it needs no space, and can be repeated after an interruption.
"""

import asyncio
import json
import sys
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path

from swarmpy.core.model.binds import PROJECTS_DIRECTORY
from swarmpy.core.model.volumes import ANY_IDENTITY, data_kind, describe, engine_name
from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.settings import Settings, default_state_dir
from swarmpy.daemon.storage.standby_copies import disown, open_pools
from swarmpy.errors import InUse, SwarmPyError, WrongState
from swarmpy.observe.logging import LEVEL_VARIABLE, configure
from swarmpy.pb.binds_pb2 import PATH_STATE_EMPTY, PATH_STATE_MISSING
from swarmpy.pb.control_pb2 import ListVolumesResponse
from swarmpy.pb.objects_pb2 import HostPath, Volume
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.config import TASK_LABEL
from swarmpy.runtime.docker.volumes import (
    LOCAL,
    inspect_volume,
    is_in_use,
    remove_volume,
    subvolume_of,
    volume_identity,
)
from swarmpy.runtime.pause.docker import running_users
from swarmpy.runtime.pause.pauses import volume_keys
from swarmpy.runtime.storage.btrfs.pool import Pool
from swarmpy.runtime.storage.host_paths import opened, path_state
from swarmpy.runtime.storage.survey import path_facts
from swarmpy.runtime.storage.volume_data.host_directory import location, staging_parent
from swarmpy.runtime.storage.volume_data.staging import sync_directory
from swarmpy.runtime.storage.volume_data.syscalls import exchange


async def find(
    volumes: Iterable[Volume], identity_of: Callable[[str], Awaitable[str]]
) -> dict[str, str]:
    """Return the identity of each copy that this host has, by volume id.

    An empty host path counts only if it has no backup, because it may have been created again.
    """
    found = {}
    for volume in volumes:
        if data_kind(volume).is_host_path:
            state = path_state(volume.host_path.path)
            is_emptied = state == PATH_STATE_EMPTY and volume.backup.snapshot_id
            if state != PATH_STATE_MISSING and not is_emptied:
                found[volume.id] = ANY_IDENTITY
        elif identity := await identity_of(engine_name(volume)):
            found[volume.id] = identity
    return found


async def set_aside(
    settings: Settings, volumes: Iterable[Volume], report: Callable[[str], None]
) -> None:
    """Rename the host's copies of these volumes, and report where each one is kept.

    Raises:
        InUse: a container mounts one.
        WrongState: one cannot be renamed.
    """
    suffix = f"outdated-{int(SystemClock().now())}"
    for volume in volumes:
        try:
            if data_kind(volume).is_host_path:
                await _require_unmounted(settings, volume)
                place = _rename_path(volume.host_path, suffix)
            else:
                place = await _rename_volume(settings, volume, suffix)
        except OSError as error:
            raise WrongState(
                f"cannot set the outdated copy of {describe(volume)} aside: {error.strerror}",
                remedy="move it away yourself, and repeat the command",
            ) from error
        if place:
            report(f"the outdated copy of {describe(volume)} is set aside in {place}")


async def _require_unmounted(settings: Settings, volume: Volume) -> None:
    if settings.runtime == "process":
        return
    find_users = partial(running_users, names=volume_keys([volume]))
    with closing(Engine(settings.engine_host)) as engine:
        if await engine.call("list the containers that use a path", find_users):
            raise InUse(
                f"a container mounts the outdated copy of {describe(volume)}",
                remedy="stop it, and repeat the command",
            )


def _rename_path(row: HostPath, suffix: str) -> str:
    facts = path_facts(row.path)
    if facts.state in {PATH_STATE_MISSING, PATH_STATE_EMPTY}:
        return ""
    if facts.shared:
        return ""  # the path's own node may see the same files
    source = location(row.path)
    target = staging_parent(row) / f".{suffix}" / Path(row.path).relative_to(PROJECTS_DIRECTORY)
    with opened(source.parent) as old, opened(target.parent, create=True) as new:
        (old / source.name).rename(new / target.name)
    sync_directory(target.parent)
    return str(target)


async def _rename_volume(settings: Settings, volume: Volume, suffix: str) -> str:
    if settings.runtime == "process":
        return ""  # its volume stays, and a restore does not overwrite it
    async with open_pools(settings, "") as host:
        item = await inspect_volume(host.engine, engine_name(volume))
        if item is None:
            return ""
        await _require_unused(host.engine, volume)
        if live := subvolume_of(item):
            return await _demote(settings, volume, Pool(live.parents[2]), suffix)
        if item["Driver"] != LOCAL or item["Options"]:
            return ""  # the data is not in the engine's directory
        return await _move_to_new_volume(host.engine, volume, Path(item["Mountpoint"]), suffix)


async def _require_unused(engine: Engine, volume: Volume) -> None:
    name = engine_name(volume)
    users = await engine.call(
        "list the containers that use a volume",
        lambda client: client.containers(all=True, filters={"volume": name}),
    )
    has_other_users = any(TASK_LABEL not in (user["Labels"] or ()) for user in users)
    if has_other_users or await is_in_use(engine, volume):
        raise InUse(
            f"a container mounts the outdated copy of {describe(volume)}",
            remedy=f"remove it, and repeat the command; docker ps -a -f volume={name} on that "
            "host lists it",
        )


async def _move_to_new_volume(engine: Engine, volume: Volume, directory: Path, suffix: str) -> str:
    """An engine cannot rename a volume. The old one is removed only once it is empty."""
    name = f"{engine_name(volume)}.{suffix}"
    has_files = _has_entries(directory)
    if has_files:
        created = await engine.change(f"create volume {name}", lambda c: c.create_volume(name))
        target = Path(created["Mountpoint"])
        if _has_entries(target):
            raise WrongState(f"volume {name} already has data", remedy="repeat the command")
        exchange(directory, target)
        sync_directory(target.parent)
    await remove_volume(engine, volume)
    return f"the Docker volume {name}" if has_files else ""


def _has_entries(directory: Path) -> bool:
    return any(directory.iterdir())


async def _demote(settings: Settings, volume: Volume, pool: Pool, suffix: str) -> str:
    """Make the data read-only in its pool, which then belongs to no node."""
    marker = pool.marker()
    stored = Volume(id=marker.volume_id, spec=volume.spec, engine_name=engine_name(volume))
    async with open_pools(settings, marker.node_id) as host:
        directory = await host.snapshots.demote(stored, suffix)
    disown(pool.path)
    return f"{directory} (see swarmpy volume pools)" if directory else ""


async def _run(action: str, volumes: Sequence[Volume]) -> None:
    settings = Settings(default_state_dir(), advertise_address="")
    if action == "set-aside":
        await set_aside(settings, volumes, partial(print, file=sys.stderr))
        return
    async with open_pools(settings, "") as host:
        identity_of = partial(volume_identity, host.engine, is_present=host.volumes.is_present)
        json.dump(await find(volumes, identity_of), sys.stdout)


def main(action: str) -> int:
    configure(sys.stderr, {LEVEL_VARIABLE: "warning"})
    listing = ListVolumesResponse.FromString(sys.stdin.buffer.read())
    try:
        asyncio.run(_run(action, [item.volume for item in listing.volumes]))
    except SwarmPyError as error:
        sys.stderr.write(f"error: {error.message}\nhint: {error.remedy}\n")
        return error.exit_code
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
