"""Finds, mounts and removes anonymous volumes on the Docker Engine."""

import contextlib
import math
import posixpath
from collections.abc import Awaitable, Callable, Collection, Mapping
from functools import partial

from docker import APIClient
from docker.errors import APIError, NotFound

from swarmpy.core.model.volumes import GENERATED_NAME
from swarmpy.pb.storage_pb2 import DataFacts
from swarmpy.runtime.docker.anonymous_volumes.records import (
    INHERITED_LABEL,
    anonymous_mounts,
)
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.config import (
    NODE_LABEL,
    SERVICE_ID_LABEL,
    SERVICE_LABEL,
    SLOT_LABEL,
    TASK_LABEL,
    Json,
)
from swarmpy.runtime.docker.exits import parse_time_s
from swarmpy.runtime.docker.pod.pods import CONTAINER_LABEL
from swarmpy.runtime.docker.volumes import survey_volumes
from swarmpy.runtime.storage.anonymous_volumes import ContainerVolumes

type Inspect = Callable[[str, str], Awaitable[Json | None]]
"""Inspects a container, given its task id and name."""


class DockerVolumeEngine:
    """Implements `VolumeEngine`."""

    def __init__(self, engine: Engine, node_id: str, inspect: Inspect) -> None:
        self._engine = engine
        self._node_id = node_id
        self._inspect = inspect

    async def containers(self) -> list[ContainerVolumes]:
        found = await self._engine.call("list containers", partial(_holders, node_id=self._node_id))
        return list(filter(None, map(volumes_of, found)))

    async def inspect(self, task_id: str, name: str) -> ContainerVolumes | None:
        return volumes_of(await self._inspect(task_id, name))

    async def survey(self, names: Collection[str]) -> Mapping[str, DataFacts]:
        return await survey_volumes(self._engine, names)

    async def mounted(self) -> Collection[str]:
        listed = await self._engine.call("list containers", lambda one: one.containers(all=True))
        live = (item for item in listed if item["State"] not in {"exited", "dead"})
        return {mount.get("Name", "") for item in live for mount in item["Mounts"] or ()}

    async def remove_volume(self, name: str) -> bool:
        return await self._engine.call("remove a volume", partial(_remove, name=name))


def volumes_of(inspected: Json | None) -> ContainerVolumes | None:
    """Return None for a container that does not exist or has no anonymous volumes."""
    if inspected is None or not (volumes := anonymous_mounts(inspected)):
        return None
    labels, state = inspected["Config"]["Labels"], inspected["State"]
    return ContainerVolumes(
        task_id=labels[TASK_LABEL],
        name=labels.get(CONTAINER_LABEL, ""),
        service_id=labels.get(SERVICE_ID_LABEL),
        service_name=labels.get(SERVICE_LABEL, ""),
        slot=int(labels.get(SLOT_LABEL, 0)),
        volumes=volumes,
        created_at_s=parse_time_s(inspected["Created"]),
        finished_at_s=math.inf if state["Running"] else parse_time_s(state["FinishedAt"]),
    )


async def find_targets(engine: Engine, body: Json) -> list[str]:
    """Return the paths at which the engine would create anonymous volumes for a request."""
    return _targets(await image_volumes(engine, body["Image"]), body)


async def image_volumes(engine: Engine, image: str) -> set[str]:
    """Return the VOLUME paths of an image that the engine has."""
    return set(await engine.read("inspect an image", image, partial(_image_volumes, image=image)))


def mount_inherited(body: Json, volumes: Mapping[str, str]) -> None:
    """Add volumes, given by target, to a create request."""
    mounts, labels = body["HostConfig"]["Mounts"], body["Labels"]
    for target, name in volumes.items():
        declared = [mount for mount in mounts if posixpath.normpath(mount["Target"]) == target]
        if declared:
            declared[0]["Source"] = name
        else:
            mounts.append({"Type": "volume", "Source": name, "Target": target})
        labels[INHERITED_LABEL] = ",".join(filter(None, (labels.get(INHERITED_LABEL), name)))


def _holders(client: APIClient, node_id: str) -> list[Json]:
    """Inspect the node's containers that may have anonymous volumes, the newest first."""
    found = []
    filters = {"label": [f"{NODE_LABEL}={node_id}", TASK_LABEL, SERVICE_LABEL, SLOT_LABEL]}
    for listed in client.containers(all=True, filters=filters):
        if any(GENERATED_NAME.fullmatch(one.get("Name") or "") for one in listed["Mounts"] or ()):
            with contextlib.suppress(NotFound):
                found.append(client.inspect_container(listed["Id"]))
    return found


def _image_volumes(client: APIClient, image: str) -> set[str]:
    found: Json = client.inspect_image(image)  # type: ignore[no-untyped-call]
    return set(map(posixpath.normpath, found["Config"].get("Volumes") or ()))


def _targets(declared: set[str], body: Json) -> list[str]:
    binds = {posixpath.normpath(bind.split(":")[1]) for bind in body["HostConfig"]["Binds"]}
    targets = declared - binds
    targets -= set(body["HostConfig"].get("Tmpfs", ()))
    for mount in body["HostConfig"]["Mounts"]:
        if mount["Type"] == "volume" and not mount["Source"]:
            targets.add(posixpath.normpath(mount["Target"]))
        else:
            targets.discard(posixpath.normpath(mount["Target"]))
    return sorted(targets)


def _remove(client: APIClient, name: str) -> bool:
    """Return whether the volume is gone. The engine refuses while any container mounts it."""
    try:
        client.remove_volume(name)
    except NotFound:
        return True
    except APIError as error:
        if error.status_code != 409:
            raise
        return False
    return True
