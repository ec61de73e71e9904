"""Manages a node's Docker volumes, which are created with a container and removed on request."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from docker import APIClient
from docker.errors import NotFound

from swarmpy.errors import WrongState
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.config import NODE_LABEL, TASK_LABEL, Json
from swarmpy.runtime.volume_name import volume_id, volume_name

VOLUME_LABEL = "swarmpy.volume"
LOCAL = "local"
STOPPED = ("created", "exited", "dead")


def with_volumes(body: Json, volumes: Mapping[str, Volume], node_id: str) -> Json:
    """Return a container create request whose mounts refer to the swarm's volumes.

    The engine creates missing volumes with the driver, options and labels set here.
    """
    mounts = [
        _volume_mount(mount, volumes[mount["Source"]], node_id)
        if mount["Type"] == "volume" and mount.get("Source") in volumes
        else mount
        for mount in body["HostConfig"]["Mounts"]
    ]
    return {**body, "HostConfig": {**body["HostConfig"], "Mounts": mounts}}


def _volume_mount(mount: Json, volume: Volume, node_id: str) -> Json:
    labels = {**volume.spec.labels, VOLUME_LABEL: volume.id, NODE_LABEL: node_id}
    driver = {"Name": volume.spec.driver or LOCAL, "Options": dict(volume.spec.options)}
    options = {**mount.get("VolumeOptions", {}), "Labels": labels, "DriverConfig": driver}
    return {**mount, "Source": volume_name(volume), "VolumeOptions": options}


async def volume_ids(engine: Engine, node_id: str) -> frozenset[str]:
    """Return the ids of the engine's pinned and slot volumes that no other node uses.

    Another user is a node that shares the engine, or a container left over from a previous identity
    of this machine. Reattaching such a volume would give it two writers.
    """

    def find(client: APIClient) -> frozenset[str]:
        labelled = client.volumes(filters={"label": VOLUME_LABEL})["Volumes"] or ()
        ids = {
            item["Name"]: item["Labels"][VOLUME_LABEL]
            for item in labelled
            if volume_id(item["Name"]) == item["Labels"][VOLUME_LABEL]
        }
        running: list[Any] = client.containers() if ids else []
        used = {
            mount.get("Name")
            for item in running
            if (item["Labels"] or {}).get(NODE_LABEL) != node_id
            for mount in item["Mounts"]
        }
        return frozenset(found for name, found in ids.items() if name not in used)

    return await engine.call("list its volumes", find)


async def stopped_tasks_using(engine: Engine, volume: Volume, node_id: str) -> list[str]:
    """Return the ids of this node's tasks whose stopped containers use a volume.

    Raises:
        WrongState: a running container uses it.
    """
    filters = {"volume": volume_name(volume)}
    found: list[Any] = await engine.call(
        "list the containers that use a volume",
        lambda client: client.containers(all=True, filters=filters),
    )
    running = [item["Names"][0].lstrip("/") for item in found if item["State"] not in STOPPED]
    if running:
        raise WrongState(
            f"volume {volume.spec.name} is used by container {running[0]}",
            remedy="it is removed when that container has stopped",
        )
    own_labels = [item["Labels"] for item in found if item["Labels"].get(NODE_LABEL) == node_id]
    return [labels[TASK_LABEL] for labels in own_labels if TASK_LABEL in labels]


async def remove_volume(engine: Engine, volume: Volume) -> None:
    """Remove a volume if it exists. One without the swarm's label was created manually
    and is kept.
    """
    name = volume_name(volume)

    def remove(client: APIClient) -> None:
        try:
            found: Json = client.inspect_volume(name)
            if VOLUME_LABEL in (found["Labels"] or {}):
                client.remove_volume(name)
        except NotFound:
            return

    await engine.call(f"remove volume {volume.spec.name}", remove)
