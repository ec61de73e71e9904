"""Finds a task's volumes and host paths, and the running containers that use them too."""

from collections.abc import Collection, Iterable, Iterator

from docker import APIClient

from swarmpy.core.model.pod import mount_path
from swarmpy.core.model.volumes import GENERATED_NAME, bound_path
from swarmpy.core.storage.model import exclusive_targets
from swarmpy.core.storage.writers import MountConflict, shared_source, slots_overlap
from swarmpy.errors import WrongState
from swarmpy.pb.specs_pb2 import TaskSpec, VolumeSpec
from swarmpy.pb.storage_pb2 import ComposeVolume
from swarmpy.runtime.docker.anonymous_volumes.records import anonymous_mounts
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.config import NODE_LABEL, SERVICE_LABEL, SLOT_LABEL, TASK_LABEL, Json
from swarmpy.runtime.docker.listing import is_running
from swarmpy.runtime.docker.volumes import LOCAL, inspect_volume

PROJECT_LABEL = "com.docker.compose.project"


def find_mount_conflicts(client: APIClient, own: list[Json]) -> list[MountConflict]:
    """Return the conflicts of a task, given its inspected containers.

    The engine is queried without a node filter, to include containers of a previous node id.
    """
    labels = own[0]["Config"]["Labels"]
    sources = {source for container in own for source in _sources(container["Mounts"])}
    filters = {"label": [f"{SERVICE_LABEL}={labels[SERVICE_LABEL]}", TASK_LABEL, SLOT_LABEL]}
    conflicts = []
    for other in client.containers(filters=filters):
        other_labels = other["Labels"]
        if other_labels[TASK_LABEL] == labels[TASK_LABEL]:
            continue
        if not slots_overlap(int(labels[SLOT_LABEL]), int(other_labels[SLOT_LABEL])):
            continue
        source = shared_source(sources, set(_sources(other["Mounts"])))
        if source and is_running(client, other):
            node_id = other_labels.get(NODE_LABEL, "")
            conflicts.append(MountConflict(other_labels[TASK_LABEL], node_id, other["Id"], source))
    return conflicts


async def written_paths(engine: Engine, spec: TaskSpec, inspected: Json) -> list[tuple[str, str]]:
    """Return the target and the host path of each mount at which a container writes data.

    Raises:
        WrongState: some of that data is not in a directory of this host.
    """
    targets, found = exclusive_targets(spec, anonymous_mounts(inspected)), []
    for mount in inspected["Mounts"] or ():
        target, path = mount_path(mount["Destination"]), mount["Source"]
        if target not in targets:
            continue
        if mount["Type"] == "volume" and (volume := await inspect_volume(engine, mount["Name"])):
            declared = VolumeSpec(driver=volume["Driver"], options=volume["Options"])
            if declared.options.get("type") == "tmpfs":
                continue
            is_plain = declared.driver == LOCAL and "device" not in declared.options
            path = volume["Mountpoint"] if is_plain else bound_path(declared)
        if not (path and engine.is_local):
            raise WrongState(f"{target} is not a directory of the node")
        found.append((target, path))
    return found


def outside_writers(client: APIClient, listed: Iterable[Json], key: str) -> dict[str, str]:
    """Return the name and the Compose project of each running container, except tasks, that
    writes to a volume, or to a host path or below it.
    """
    writers = {}
    for container in listed:
        labels = container["Labels"] or {}
        written = _sources(mount for mount in container["Mounts"] or () if mount["RW"])
        can_write = any(f"{one}/".startswith(f"{key}/") for one in written)
        if can_write and TASK_LABEL not in labels and is_running(client, container):
            writers[container["Names"][0].lstrip("/")] = labels.get(PROJECT_LABEL, "")
    return writers


def compose_volumes(
    containers: Iterable[Json], projects: Collection[str]
) -> Iterator[ComposeVolume]:
    """Yield the anonymous volumes of the containers of these Compose projects."""
    for container in containers:
        labels = container["Labels"] or {}
        project = "" if TASK_LABEL in labels else labels.get(PROJECT_LABEL, "")
        for mount in container["Mounts"] or ():
            if project in projects and GENERATED_NAME.fullmatch(name := mount.get("Name") or ""):
                owner, target = container["Names"][0].lstrip("/"), mount["Destination"]
                yield ComposeVolume(project=project, container=owner, target=target, name=name)


def _sources(mounts: Iterable[Json] | None) -> Iterator[str]:
    for mount in mounts or ():
        if mount["Type"] == "volume":
            yield mount["Name"]
        elif mount["Type"] == "bind":
            yield mount["Source"]
