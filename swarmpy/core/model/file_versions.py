"""Versioning of configs and secrets. Contents are immutable, so each change is a new object.

A config `motd` is stored as `motd`, its next version as `motd.2`, and so on. A stack's files are
numbered from 1: `shop_nginx.1`. All versions of one name form a family.

A service that follows the newest version gets a reference to the new id, which changes its spec
and starts a rolling update; a rollback still finds the old version. An old version is deleted once
nothing refers to it. The suffix is a counter and not a digest of the data, because a digest would
allow short secrets to be guessed.

The spec of a Kubernetes workload does not follow. Each of its pods records the versions that are
the newest when it is assigned to a node.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import Any

from swarmpy.core.model.pod import all_containers
from swarmpy.pb.objects_pb2 import Config, Secret, Task
from swarmpy.pb.specs_pb2 import ConfigSpec, SecretSpec, ServiceSpec, TaskSpec
from swarmpy.pb.types_pb2 import FILE_CHANGE_LIVE, FileReference

type File = Config | Secret


# --- names


def revision_of(stored_name: str) -> tuple[str, int]:
    """Return ("shop_nginx", 2) for "shop_nginx.2"; revision 0 for a name without one."""
    name, dot, number = stored_name.rpartition(".")
    if dot and number.isascii() and number.isdigit():
        return name, int(number)
    return stored_name, 0


def family_of(file: File) -> str:
    """Return the name that all versions of a config or secret share."""
    name = file.spec.name
    if "." not in name:
        return name
    if number := file.number:
        return name.removesuffix(f".{number}")
    return revision_of(name)[0] if file.stack_id else name


def version_number(file: File) -> int:
    """Return the version number within the family, starting at 1."""
    return file.number or (revision_of(file.spec.name)[1] if file.stack_id else 0) or 1


def newest_of[R: (Config, Secret)](files: Iterable[R]) -> R | None:
    """Return the newest version of one family."""
    return max(files, key=version_number, default=None)


def next_number(family: str, newest: File | None, is_taken: Callable[[str], bool]) -> int:
    """Return the first version number after `newest` whose stored name is free."""
    number = 1 if newest is None else version_number(newest) + 1
    while is_taken(f"{family}.{number}"):
        number += 1
    return number


def new_version[R: (Config, Secret)](
    file_type: type[R], file_id: str, spec: Any, number: int, stack_id: str = ""
) -> R:
    """Return the object to store for version `number` of `spec`."""
    file = file_type()  # keyword arguments take twice as long as assignments
    file.id, file.stack_id, file.number = file_id, stack_id, number
    stored = file.spec
    stored.CopyFrom(spec)
    stored.name = f"{spec.name}.{number}"
    return file


# --- contents


def same_content(spec: ConfigSpec | SecretSpec, other: ConfigSpec | SecretSpec) -> bool:
    """Return whether two specs are equal apart from their names."""
    return (spec.data, spec.template, dict(spec.entries), dict(spec.labels)) == (
        other.data,
        other.template,
        dict(other.entries),
        dict(other.labels),
    )


def undoes_rotation[R: (Config, Secret)](
    spec: ConfigSpec | SecretSpec, versions: Sequence[R]
) -> bool:
    """Return whether a spec has an earlier content of a family that a command has changed."""
    newest = newest_of(versions)
    if newest is None or same_content(newest.spec, spec):
        return False
    # A restore can store a rotated content again, as another version.
    is_rotated = any(one.is_rotated and same_content(one.spec, newest.spec) for one in versions)
    return is_rotated and any(same_content(one.spec, spec) for one in versions)


def contents(spec: ConfigSpec | SecretSpec) -> dict[str, bytes]:
    """Return the data by key. A file without keys has its data under ""."""
    return {key: spec.entries[key] for key in sorted(spec.entries)} or {"": spec.data}


def sizes(spec: ConfigSpec | SecretSpec) -> dict[str, int]:
    """Return the size in bytes of each entry of `contents`."""
    return {key: len(data) for key, data in contents(spec).items()}


# --- references


def config_references(task: TaskSpec) -> Iterator[FileReference]:
    """Yield every reference of a task to a config."""
    for container in all_containers(task):
        yield from container.configs
        yield from (
            source.config for source in container.environment_from if source.HasField("config")
        )


def secret_references(task: TaskSpec, *, delivered: bool = True) -> Iterator[FileReference]:
    """Yield every reference of a task to a secret. A restart does not need the `delivered` ones."""
    yield from task.pod.pull_secrets
    for container in all_containers(task):
        yield from container.secrets
        if delivered and container.mounts:
            yield from (x.project.secret for x in container.mounts if x.project.HasField("secret"))
        yield from (
            source.secret for source in container.environment_from if source.HasField("secret")
        )


REFERENCES: dict[str, Callable[[TaskSpec], Iterator[FileReference]]] = {
    "config": config_references,
    "secret": secret_references,
}


def is_live(reference: FileReference) -> bool:
    """Return whether the files are updated in place. Such a reference names a whole family."""
    return reference.on_change == FILE_CHANGE_LIVE


def newest_id(table: str, reference: FileReference) -> str:
    """Return the id of the `NewestFile` that a live reference follows."""
    return f"{table}/{reference.name}"


def refers_to(reference: FileReference, file: File) -> bool:
    """Return whether a resolved reference needs, or may need, this version."""
    if reference.id:
        return reference.id == file.id
    return reference.name in {file.spec.name, family_of(file)}


def follow_newest(spec: ServiceSpec, kind: str, older_ids: Collection[str], file: File) -> bool:
    """Point references that follow the newest version at this one. Return whether any changed.

    The collection holds the ids of the earlier versions. Pinned references are left unchanged.
    """
    changed = False
    for reference in REFERENCES[kind](spec.task):
        if (
            not reference.version
            and reference.name == family_of(file)
            and reference.id in older_ids
        ):
            reference.id, changed = file.id, True
    return changed


def following_references(task: TaskSpec) -> Iterator[tuple[str, FileReference]]:
    """Yield (table, reference) for each reference that is neither live nor pinned to a version."""
    for kind, references in REFERENCES.items():
        yield from (
            (f"{kind}s", one) for one in references(task) if not (is_live(one) or one.version)
        )


def with_own_versions(task: Task) -> Task:
    """Return a task whose spec refers to the versions that it runs with. It may be `task`."""
    if not task.pod.file_ids:
        return task
    copy = Task()
    copy.CopyFrom(task)
    for table, reference in following_references(copy.spec):
        reference.id = task.pod.file_ids.get(newest_id(table, reference), reference.id)
    return copy


# --- garbage collection


def unused_versions[R: (Config, Secret)](files: Iterable[R], used: Collection[str]) -> list[R]:
    """Return the versions of one family that are neither the newest nor in `used`."""
    versions = list(files)
    newest = newest_of(versions)
    return [file for file in versions if file is not newest and file.id not in used]
