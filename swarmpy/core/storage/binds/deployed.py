"""Derives the descriptions of bind sources from the deployed stack.

The SDK without `bind_sources` sends only absolute paths of its own machine.
Taken as paths on the nodes, these would replace the project files and directories that a stack has.
"""

from collections.abc import Callable, Collection, Iterator, Mapping

from swarmpy.core.model.binds import (
    DIRECTORY_KEY,
    PROJECT_FILE_LABEL,
    PROJECTS_DIRECTORY,
    bind_mounts,
    root_of,
    stack_of,
)
from swarmpy.core.model.file_versions import secret_references
from swarmpy.core.storage.binds.sources import relative_suffix, workloads_of
from swarmpy.core.storage.binds.tree import parse_directory
from swarmpy.pb.binds_pb2 import BindSource, FileTree
from swarmpy.pb.objects_pb2 import Secret
from swarmpy.pb.specs_pb2 import StackSpec, TaskSpec
from swarmpy.pb.types_pb2 import FileReference


def describe_deployed(
    spec: StackSpec,
    deployed: Mapping[str, TaskSpec],
    directories: Collection[str],
    find_secret: Callable[[str], Secret | None],
) -> list[BindSource]:
    """Return a description of each source in `spec` that the stack has under a relative name.

    That is a mount with the target of a deployed one, whose path ends with the deployed name.
    `directories` are the names of the stack's recorded bind directories.
    """
    known: dict[str, list[BindSource]] = {}
    for task in deployed.values():
        for target, source in _sources(spec.name, task, directories, find_secret):
            known.setdefault(target, []).append(source)
    found: dict[str, BindSource] = {}
    for mount in (one for item in workloads_of(spec).values() for one in bind_mounts(item.task)):
        named = [one for one in known.get(mount.target, ()) if _may_name(one.name, mount.source)]
        if named and not mount.source.startswith(f"{PROJECTS_DIRECTORY}/"):
            best = max(named, key=lambda one: len(one.name))
            found[mount.source] = BindSource(path=mount.source)
            found[mount.source].MergeFrom(best)
    return list(found.values())


def _sources(
    stack: str,
    task: TaskSpec,
    directories: Collection[str],
    find_secret: Callable[[str], Secret | None],
) -> Iterator[tuple[str, BindSource]]:
    """Yield the target and the description, without a path, of each source of the project."""
    for reference in (one for one in secret_references(task) if one.target):
        secret = find_secret(reference.id)
        if secret is not None and (name := secret.spec.labels.get(PROJECT_FILE_LABEL)):
            yield reference.target, BindSource(name=name, content=content_of(secret, reference))
    for mount in bind_mounts(task):
        names = [name for name in directories if name != "." and _may_name(name, mount.source)]
        if stack_of(mount.source) == stack:
            names = [f".{mount.source.removeprefix(root_of(mount.source))}"]
        yield from ((mount.target, BindSource(name=name)) for name in names)


def content_of(secret: Secret, reference: FileReference) -> FileTree:
    """Return the project file or directory that a reference to this secret mounts."""
    if reference.key == DIRECTORY_KEY:
        return parse_directory(secret.spec.entries[DIRECTORY_KEY])
    tree = FileTree()
    tree.entries.add(
        data=secret.spec.data, uid=reference.uid, gid=reference.gid, mode=reference.mode
    )
    return tree


def _may_name(name: str, path: str) -> bool:
    """Return whether a relative name resolves to this path in some directory."""
    return not name.startswith("/") and path.endswith(relative_suffix(name))
