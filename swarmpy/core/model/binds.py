"""What a task's bind mounts, devices and project files require of its node."""

import posixpath
from collections.abc import Iterable, Iterator
from copy import deepcopy
from typing import Final, NamedTuple

from swarmpy.core.model.pod import all_containers
from swarmpy.core.model.template_text import is_template
from swarmpy.pb.objects_pb2 import Stack
from swarmpy.pb.specs_pb2 import TaskSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_BIND, Mount

DIRECTORY_KEY: Final = "swarmpy.directory.v1"
"""The key of a secret that holds a serialized `FileTree`, which is mounted as a directory."""
PROJECT_FILE_LABEL: Final = "swarmpy.project-file"
"""On the secret of a project file: its path in the project."""
PROJECTS_DIRECTORY: Final = "/var/lib/swarmpy-projects"
"""It is outside the state directory, so that leaving the swarm never deletes the data."""
SUFFIX_SEPARATOR: Final = "@"
"""No name of a stack has it."""
TIMEZONE_PATH: Final = "/etc/timezone"
"""Many files mount it, and current distributions no longer have it. A node omits that mount."""


class BindLocation(NamedTuple):
    source: str
    node_ids: tuple[str, ...]
    is_device: bool = False


def project_root(stack: Stack) -> str:
    """Return a stack's own directory."""
    suffix = stack.directory_suffix and SUFFIX_SEPARATOR + stack.directory_suffix
    return f"{PROJECTS_DIRECTORY}/{stack.name}{suffix}"


def root_of(path: str) -> str:
    """Return the stack's own directory that is or contains a path; "" unless it is normalized."""
    rest = path.removeprefix(f"{PROJECTS_DIRECTORY}/")
    is_literal = path == posixpath.normpath(path) and not is_template(path)
    return f"{PROJECTS_DIRECTORY}/{rest.partition('/')[0]}" if is_literal and rest != path else ""


def stack_of(path: str) -> str:
    """Return the name of the stack whose own directory is or contains a path, as `root_of`."""
    return posixpath.basename(root_of(path)).partition(SUFFIX_SEPARATOR)[0]


def has_suffixed_root(spec: TaskSpec) -> bool:
    return any(SUFFIX_SEPARATOR in root_of(mount.source) for mount in bind_mounts(spec))


def is_below(path: str, directory: str) -> bool:
    """Return whether a path is inside one of a stack's own directories."""
    return path.startswith(f"{directory}/") and bool(stack_of(directory))


def is_within(path: str, directory: str) -> bool:
    """Return whether a path is a directory or is inside it."""
    return f"{posixpath.normpath(path)}/".startswith(f"{directory}/")


def bind_mounts(spec: TaskSpec) -> Iterator[Mount]:
    for container in all_containers(spec):
        yield from (mount for mount in container.mounts[:] if mount.type == MOUNT_TYPE_BIND)


def delivered_mounts(spec: TaskSpec) -> Iterator[Mount]:
    """Yield the bind mounts whose directories follow the project."""
    return (mount for mount in bind_mounts(spec) if mount.project.HasField("secret"))


def without_files(mount: Mount) -> Mount:
    copy = deepcopy(mount)
    copy.ClearField("project")
    return copy


def bind_locations(spec: TaskSpec) -> tuple[BindLocation, ...]:
    """Return the sources and devices that restrict a task to certain nodes."""
    found = [BindLocation(one.source, tuple(one.node_ids)) for one in bind_mounts(spec)]
    for container in all_containers(spec):
        for device in container.devices[:]:
            node_ids = tuple(container.device_node_ids)
            found.append(BindLocation(device.partition(":")[0], node_ids, is_device=True))
    return tuple(dict.fromkeys(one for one in found if one.node_ids))


def sources_only_on(node_id: str, specs: Iterable[TaskSpec]) -> list[str]:
    """Return the sources of bind mounts that keep tasks with these specs on one node."""
    mounts = (mount for spec in specs for mount in bind_mounts(spec))
    return sorted({one.source for one in mounts if one.node_ids == [node_id]})


def all_constraints(spec: TaskSpec) -> list[str]:
    """Return a task's placement constraints, and its `bind_locations` in the same form."""
    located = (f"node.id in ({', '.join(one.node_ids)})" for one in bind_locations(spec))
    return [*spec.placement.constraints, *located]


def needs_link_check(spec: TaskSpec, pod_security: str) -> bool:
    """Return whether a task is isolated only if its node checks its mounts for symbolic links."""
    return bool(pod_security) and any(stack_of(mount.source) for mount in bind_mounts(spec))


def mounts_project_directory(spec: TaskSpec) -> bool:
    return any(
        reference.key == DIRECTORY_KEY
        for container in all_containers(spec)
        for reference in container.secrets
    )
