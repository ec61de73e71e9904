"""Manages a node's Docker volumes, which are created with a container and removed on request.

A volume's identity is in its labels, which never change. `CreatedAt` is of no use: before Docker 23
it changes with the volume's content.
"""

import os
import re
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from docker import APIClient
from docker.errors import NotFound

from swarmpy.core.model.volumes import (
    EXTERNAL_IDENTITY,
    GENERATED_NAME,
    engine_name,
    is_network_volume,
    nonlocal_data_reason,
)
from swarmpy.core.storage.volumes.identity import is_removed_with
from swarmpy.core.storage.volumes.options import ignored_options, options_error
from swarmpy.errors import TaskRefused, WrongState
from swarmpy.interfaces import StoredVolume
from swarmpy.pb.binds_pb2 import PATH_STATE_EMPTY, PATH_STATE_MISSING, PATH_STATE_PRESENT
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import VolumeSpec
from swarmpy.pb.storage_pb2 import DataFacts, EngineOptions
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.config import NODE_LABEL, TASK_LABEL, Json
from swarmpy.runtime.docker.listing import STOPPED, confirmed, is_running
from swarmpy.runtime.storage.btrfs.support import POOLS_DIRECTORY
from swarmpy.system.linux import birth_time_ns

VOLUME_LABEL = "swarmpy.volume"
IDENTITY_LABEL = "swarmpy.identity"
"""The id of the task, move or restore that created the volume."""
STAGING_LABEL = "swarmpy.staging"
"""The id of the node that owns a staging copy."""
LOCAL = "local"
SEARCHED_DIRECTORIES_MAX = 100
"""An anonymous volume with more directories counts as having files."""
_IN_POOL = re.compile(rf"(/.*/{POOLS_DIRECTORY}/\w[\w.-]*/mnt/live/([\w-]+))/data")

IsPresent = Callable[[Json], Awaitable[bool]]
"""Returns whether an engine volume that is in a pool has its subvolume."""


def bind_options(subvolume: Path) -> dict[str, str]:
    """Return the driver options of a volume whose data is in a live subvolume."""
    return {"type": "none", "o": "bind", "device": f"{subvolume}/data"}


def subvolume_of(item: Json) -> Path | None:
    """Return the live subvolume that an engine volume mounts, if it is the one created for that.

    A volume that a user has declared with the same options has another identity.
    """
    found = _IN_POOL.fullmatch((item["Options"] or {}).get("device", ""))
    if found is None or item["Driver"] != LOCAL:
        return None
    identity = (item["Labels"] or {}).get(IDENTITY_LABEL, found[2])
    return Path(found[1]) if identity == found[2] else None


def with_volumes(body: Json, volumes: Mapping[str, Volume], node_id: str) -> Json:
    """Return a container create request whose mounts refer to the swarm's volumes.

    The engine creates missing volumes with the driver, options and labels set here.
    """
    mounts = [
        _volume_mount(mount, volumes[mount["Source"]], node_id, body["Labels"][TASK_LABEL])
        if mount["Type"] == "volume" and mount.get("Source") in volumes
        else mount
        for mount in body["HostConfig"]["Mounts"]
    ]
    return {**body, "HostConfig": {**body["HostConfig"], "Mounts": mounts}}


def volume_labels(volume: Volume, node_id: str, identity: str) -> dict[str, str]:
    """Return the labels of a new volume."""
    own = {VOLUME_LABEL: volume.id, NODE_LABEL: node_id, IDENTITY_LABEL: identity}
    return {**volume.spec.labels, **own}


def _volume_mount(mount: Json, volume: Volume, node_id: str, task_id: str) -> Json:
    labels = volume_labels(volume, node_id, task_id)
    driver = {"Name": volume.spec.driver or LOCAL, "Options": dict(volume.spec.options)}
    options = {**mount.get("VolumeOptions", {}), "Labels": labels, "DriverConfig": driver}
    return {**mount, "Source": engine_name(volume), "VolumeOptions": options}


async def stored_volumes(engine: Engine, node_id: str, is_present: IsPresent) -> list[StoredVolume]:
    """Return the engine's named volumes, without ephemeral volumes and staging copies.

    Another user is a node that shares the engine, or a container left over from a previous identity
    of this machine. Reattaching such a volume would give it two writers.
    """

    def find(client: APIClient) -> list[tuple[Json, StoredVolume]]:
        named = [item for item in client.volumes()["Volumes"] or () if _is_named(item)]
        running: list[Any] = client.containers() if named else []
        used = {
            mount.get("Name")
            for item in running
            if (item["Labels"] or {}).get(NODE_LABEL) != node_id
            for mount in item["Mounts"] or ()
        }
        return [
            (
                item,
                StoredVolume(
                    item["Name"],
                    _identity(item),
                    _creator_id(item),
                    item["Name"] in used,
                    is_local=bool(subvolume_of(item))
                    or (item["Driver"] == LOCAL and not item["Options"]),
                    is_subvolume=bool(subvolume_of(item)),
                    options=engine_options(item),
                ),
            )
            for item in named
        ]

    found = await engine.call("list its volumes", find)
    return [stored for item, stored in found if not stored.is_subvolume or await is_present(item)]


async def survey_volumes(engine: Engine, names: Collection[str]) -> dict[str, DataFacts]:
    """Return what the engine has under each name."""

    def survey(client: APIClient) -> dict[str, DataFacts]:
        items = {item["Name"]: item for item in client.volumes()["Volumes"] or ()}
        missing = DataFacts(state=PATH_STATE_MISSING)
        return {name: volume_facts(items[name]) if name in items else missing for name in names}

    return await engine.call("list its volumes", survey)


def volume_facts(item: Json) -> DataFacts:
    """A volume whose directory cannot be read counts as having data. This blocks."""
    spec = VolumeSpec(driver=item["Driver"], options=item["Options"])
    identity = _identity(item)
    is_empty = False
    only_directories = False
    if not nonlocal_data_reason(spec):
        with suppress(OSError):
            is_empty = _has_no_files(item["Mountpoint"], directories_max=0)
            if not is_empty and GENERATED_NAME.fullmatch(item["Name"]):
                only_directories = _has_no_files(item["Mountpoint"], SEARCHED_DIRECTORIES_MAX)
    return DataFacts(
        state=PATH_STATE_EMPTY if is_empty else PATH_STATE_PRESENT,
        only_directories=only_directories,
        shared=is_network_volume(spec),
        fingerprint="" if identity == f"{EXTERNAL_IDENTITY}0" else identity,
        identity=identity,
        options=engine_options(item),
    )


def engine_options(item: Json) -> EngineOptions | None:
    if subvolume_of(item):
        return None
    return EngineOptions(driver=item["Driver"], options=item["Options"])


def check_options(client: APIClient, volume: Volume) -> None:
    """Raise TaskRefused if the engine would ignore the options of a volume that no task uses."""
    name = engine_name(volume)
    found = _inspect(client, name)
    difference = "" if found is None else ignored_options(volume.spec, engine_options(found))
    filters = {"volume": name, "label": TASK_LABEL}
    if difference and not client.containers(all=True, filters=filters):
        error = options_error(name, "this node", difference)
        raise TaskRefused(error.message, remedy=error.remedy)


def _has_no_files(root: str, directories_max: int) -> bool:
    """Return whether a directory contains no file, and at most this many directories."""
    directories = [root]
    for directory in directories:
        with os.scandir(directory) as entries:
            for entry in entries:
                if not entry.is_dir(follow_symlinks=False) or len(directories) > directories_max:
                    return False
                directories.append(entry.path)
    return True


async def inspect_volume(engine: Engine, name: str) -> Json | None:
    return await engine.call(f"inspect volume {name}", lambda client: _inspect(client, name))


async def volume_identity(engine: Engine, name: str, is_present: IsPresent) -> str:
    """Return the identity of a volume, or "" if it does not exist."""

    def identify(client: APIClient) -> tuple[Json | None, str]:
        found = _inspect(client, name)
        return found, "" if found is None else _identity(found)

    item, identity = await engine.call(f"inspect volume {name}", identify)
    return "" if item and subvolume_of(item) and not await is_present(item) else identity


async def is_in_use(engine: Engine, volume: Volume) -> bool:
    """Return whether a container that has not stopped mounts a volume."""
    return any(item["State"] not in STOPPED for item in await containers_using(engine, volume))


async def containers_using(engine: Engine, volume: Volume) -> list[Json]:
    def find(client: APIClient) -> list[Json]:
        listed = client.containers(all=True, filters={"volume": engine_name(volume)})
        return [confirmed(client, item) for item in listed]

    return await engine.call("list the containers that use a volume", find)


def _inspect(client: APIClient, name: str) -> Json | None:
    try:
        found: Json = client.inspect_volume(name)
    except NotFound:
        return None
    return found


def _is_named(item: Json) -> bool:
    is_temporary = not {TASK_LABEL, STAGING_LABEL}.isdisjoint(item["Labels"] or ())
    return bool(_creator_id(item)) or not (is_temporary or GENERATED_NAME.fullmatch(item["Name"]))


def _creator_id(item: Json) -> str:
    return str((item["Labels"] or {}).get(VOLUME_LABEL, ""))


def _identity(item: Json) -> str:
    """Release 0.2 set no identity label. A volume without any of the swarm's labels is identified
    by the birth time of its directory, if the daemon can read that. This blocks.
    """
    labels = item["Labels"] or {}
    if VOLUME_LABEL in labels:
        creator = labels.get(IDENTITY_LABEL) or labels.get(NODE_LABEL, "")
        return f"{labels[VOLUME_LABEL]}:{creator}"
    born_ns = 0
    if item["Driver"] == LOCAL:
        with suppress(OSError):
            born_ns = birth_time_ns(Path(item["Mountpoint"]).parent)
    return f"{EXTERNAL_IDENTITY}{born_ns}"


async def stopped_tasks_using(engine: Engine, volume: Volume, node_id: str) -> list[str]:
    """Return the ids of this node's tasks whose stopped containers use a volume.

    Raises:
        WrongState: a running container uses it.
    """
    found = await containers_using(engine, volume)
    running = [item["Names"][0].lstrip("/") for item in found if item["State"] not in STOPPED]
    if running:
        raise WrongState(
            f"volume {volume.spec.name} is used by container {running[0]}",
            remedy="it is removed when that container has stopped",
        )
    own_labels = [item["Labels"] for item in found if item["Labels"].get(NODE_LABEL) == node_id]
    return [labels[TASK_LABEL] for labels in own_labels if TASK_LABEL in labels]


async def is_removable(engine: Engine, volume: Volume, identity: str) -> bool:
    """Return whether the engine has the volume that `Runtime.remove_volume` is asked to remove."""

    def check(client: APIClient) -> bool:
        item = _inspect(client, engine_name(volume))
        if item is None:
            return False
        found = _identity(item)
        return found == identity if identity else is_removed_with(volume, found, _creator_id(item))

    return await engine.call(f"inspect volume {volume.spec.name}", check)


async def remove_volume(engine: Engine, volume: Volume) -> None:
    """Remove a volume if it exists, and the stopped task containers that would prevent that.

    Those are of other nodes that share the engine, or of a previous identity of this machine.
    """
    filters = {"volume": engine_name(volume), "label": TASK_LABEL}

    def remove(client: APIClient) -> None:
        for item in client.containers(all=True, filters=filters):
            if not is_running(client, item):
                with suppress(NotFound):
                    client.remove_container(item["Id"])
        with suppress(NotFound):
            client.remove_volume(engine_name(volume))

    await engine.call(f"remove volume {volume.spec.name}", remove)
