"""Versioning of configs and secrets. Contents are immutable, so each change is a new object.

A config `motd` is stored as `motd`, its next version as `motd.2`, and so on. A stack's files are
numbered from 1: `shop_nginx.1`. All versions of one name form a family.

A service that follows the newest version gets a reference to the new id, which changes its spec
and starts a rolling update; a rollback still finds the old version. An old version is deleted once
nothing refers to it. The suffix is a counter and not a digest of the data, because a digest would
allow short secrets to be guessed.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Any, TypeAlias, TypeVar

from swarmpy.core.model.pod import all_containers
from swarmpy.pb.objects_pb2 import Config, Secret
from swarmpy.pb.specs_pb2 import ConfigSpec, SecretSpec, ServiceSpec, TaskSpec
from swarmpy.pb.types_pb2 import FILE_CHANGE_LIVE, FileReference

R = TypeVar("R", Config, Secret)
File: TypeAlias = Config | Secret


# --- names


def revision_of(stored_name: str) -> tuple[str, int]:
    """Return ("shop_nginx", 2) for "shop_nginx.2"; revision 0 for a name without one."""
    name, dot, number = stored_name.rpartition(".")
    if dot and number.isascii() and number.isdigit():
        return name, int(number)
    return stored_name, 0


def family_of(row: File) -> str:
    """Return the name that all versions of a config or secret share."""
    name = row.spec.name
    if "." not in name:
        return name
    if number := row.number:
        return name.removesuffix(f".{number}")
    return revision_of(name)[0] if row.stack_id else name


def number_of(row: File) -> int:
    """Return the version number within the family, starting at 1."""
    return row.number or (revision_of(row.spec.name)[1] if row.stack_id else 0) or 1


def newest_of(rows: Iterable[R]) -> R | None:
    """Return the newest version of one family."""
    return max(rows, key=number_of, default=None)


def next_number(family: str, newest: File | None, is_taken: Callable[[str], bool]) -> int:
    """Return the first version number after `newest` whose stored name is free."""
    number = 1 if newest is None else number_of(newest) + 1
    while is_taken(f"{family}.{number}"):
        number += 1
    return number


def new_version(row_type: type[R], row_id: str, spec: Any, number: int, stack_id: str = "") -> R:
    """Return the object to store for version `number` of `spec`."""
    row = row_type(id=row_id, stack_id=stack_id, number=number)
    stored = row.spec
    stored.CopyFrom(spec)
    stored.name = f"{spec.name}.{number}"
    return row


# --- contents


def same_content(one: ConfigSpec | SecretSpec, other: ConfigSpec | SecretSpec) -> bool:
    """Return whether two specs are equal apart from their names."""
    return (one.data, one.template, dict(one.entries), dict(one.labels)) == (
        other.data,
        other.template,
        dict(other.entries),
        dict(other.labels),
    )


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
        yield from (one.config for one in container.environment_from if one.HasField("config"))


def secret_references(task: TaskSpec) -> Iterator[FileReference]:
    """Yield every reference of a task to a secret."""
    for container in all_containers(task):
        yield from container.secrets
        yield from (one.secret for one in container.environment_from if one.HasField("secret"))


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


def refers_to(reference: FileReference, row: File) -> bool:
    """Return whether a resolved reference needs, or may need, this version."""
    if reference.id:
        return reference.id == row.id
    return reference.name in {row.spec.name, family_of(row)}


def followed(spec: ServiceSpec, kind: str, before: Collection[str], row: File) -> bool:
    """Point references that follow the newest version at this one. Return whether any changed.

    The collection holds the ids of the earlier versions. Pinned references are left unchanged.
    """
    changed = False
    for reference in REFERENCES[kind](spec.task):
        if not reference.version and reference.name == family_of(row) and reference.id in before:
            reference.id, changed = row.id, True
    return changed


# --- garbage collection


def outdated(rows: Iterable[R], used: Collection[str]) -> list[R]:
    """Return the versions of one family that are neither the newest nor in `used`."""
    versions = list(rows)
    newest = newest_of(versions)
    return [row for row in versions if row is not newest and row.id not in used]
