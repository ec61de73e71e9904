"""Decides whether a task must wait for another container of its slot that uses the same data.

Managers stop waiting for a task when its node is down, so a node that comes back can hold both
the old container and its replacement. Only the node can keep them from writing at the same time.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from pathlib import PurePosixPath

from swarmpy.core.container.docker_socket import is_engine_socket
from swarmpy.core.model.pod import all_containers
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import TaskSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_BIND, MOUNT_TYPE_VOLUME, Mount


@dataclass(frozen=True, slots=True)
class MountConflict:
    """A running container of another task of the same slot that uses the same data."""

    task_id: str
    node_id: str
    """The node that created the container; several node ids can share one engine."""
    container_id: str
    source: str
    """The name of the volume, or the absolute host path."""


def persistent_sources(spec: TaskSpec) -> set[str]:
    """Return the named volumes and the host paths that a task mounts."""
    return {
        mount.source
        for container in all_containers(spec)
        for mount in container.mounts
        if mount.source and mount.type in {MOUNT_TYPE_VOLUME, MOUNT_TYPE_BIND}
    }


def writable_mounts(spec: TaskSpec) -> list[Mount]:
    """Return the volumes and bind mounts through which a task can change stored data."""
    return [
        mount
        for container in all_containers(spec)
        for mount in container.mounts
        if mount.type in {MOUNT_TYPE_VOLUME, MOUNT_TYPE_BIND}
        and not (mount.read_only or is_engine_socket(mount.source))
    ]


def shared_source(sources: Iterable[str], others: Collection[str]) -> str:
    """Return the first of `sources` that is also in `others`, or "". A host path also matches its
    parent directories and everything below it.
    """
    return next(
        (source for source in sorted(sources) if any(_overlap(source, other) for other in others)),
        "",
    )


def slots_overlap(slot: int, other: int) -> bool:
    """Compare two slot numbers of one service on one node.

    Slot 0, of a global service, matches any: the service may have been recreated in another mode.
    """
    return slot == other or not slot or not other


def is_same_slot(task: Task, other: Task) -> bool:
    """Compare by service name, which stays the same when a service is removed and recreated."""
    return task.service_name == other.service_name and slots_overlap(task.slot, other.slot)


def conflicting_source(task: Task, other: Task) -> str:
    """Return a volume or host path that `task` shares with another task of its slot, or ""."""
    if task.id == other.id or not is_same_slot(task, other):
        return ""
    return shared_source(persistent_sources(task.spec), persistent_sources(other.spec))


def wait_reason(
    conflicts: Iterable[MountConflict],
    *,
    node_id: str,
    wanted_tasks: Collection[str],
    live_nodes: Collection[str],
) -> str:
    """Return why a task on `node_id` cannot start yet, or "" if it can.

    Two kinds of container are not waited for. Managers keep an old task among `wanted_tasks`
    beside its replacement only when the user chose start-first. A container of one of the other
    `live_nodes` belongs to another node that shares the engine, as in `swarmpy dev`.
    """
    for conflict in conflicts:
        kind = "host path" if conflict.source.startswith("/") else "volume"
        waiting = (
            f"waiting for task {conflict.task_id} to stop: it still uses {kind} {conflict.source}"
        )
        if conflict.node_id == node_id:
            if conflict.task_id not in wanted_tasks:
                return waiting
        elif conflict.node_id not in live_nodes:
            return (
                f"{waiting} and was started under node id {conflict.node_id}, which is not active "
                f"in this swarm; run `docker stop {conflict.container_id[:12]}` on this node"
            )
    return ""


def _overlap(source: str, other: str) -> bool:
    if not (source.startswith("/") and other.startswith("/")):
        return source == other
    first, second = PurePosixPath(source), PurePosixPath(other)
    return first.is_relative_to(second) or second.is_relative_to(first)
