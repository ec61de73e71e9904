"""What a task's bind mounts and project files require of its node."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from swarmpy.core.model.pod import all_containers
from swarmpy.pb.specs_pb2 import TaskSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_BIND, Mount

DIRECTORY_KEY: Final = "swarmpy.directory.v1"
"""The key of a secret that holds a serialized `FileTree`, which is mounted as a directory."""


class BindLocation(NamedTuple):
    source: str
    node_ids: tuple[str, ...]


def bind_mounts(spec: TaskSpec) -> Iterator[Mount]:
    for container in all_containers(spec):
        yield from (mount for mount in container.mounts[:] if mount.type == MOUNT_TYPE_BIND)


def bind_locations(spec: TaskSpec) -> tuple[BindLocation, ...]:
    """Return the sources that restrict a task to certain nodes."""
    mounts = (mount for mount in bind_mounts(spec) if mount.node_ids)
    return tuple(dict.fromkeys(BindLocation(one.source, tuple(one.node_ids)) for one in mounts))


def sources_only_on(node_id: str, specs: Iterable[TaskSpec]) -> list[str]:
    """Return the sources that keep tasks with these specs on one node."""
    locations = (location for spec in specs for location in bind_locations(spec))
    return sorted({one.source for one in locations if one.node_ids == (node_id,)})


def all_constraints(spec: TaskSpec) -> list[str]:
    """Return a task's placement constraints, and its `bind_locations` in the same form."""
    located = (f"node.id in ({', '.join(one.node_ids)})" for one in bind_locations(spec))
    return [*spec.placement.constraints, *located]


def mounts_project_directory(spec: TaskSpec) -> bool:
    return any(
        reference.key == DIRECTORY_KEY
        for container in all_containers(spec)
        for reference in container.secrets
    )
