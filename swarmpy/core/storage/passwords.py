"""Finds changes to the passwords that a database's image applies only to an empty directory."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from swarmpy.core.container.images import repository_of
from swarmpy.core.storage.directories import is_database
from swarmpy.pb.specs_pb2 import ContainerSpec, TaskSpec
from swarmpy.pb.types_pb2 import FileReference

_POSTGRES: Final = "postg|pgsql|pgdata|pgvecto|timescale"
_PASSWORDS: Final = (
    (_POSTGRES, ("POSTGRES_PASSWORD", "POSTGRESQL_PASSWORD")),
    ("mysql|mariadb", ("MARIADB_ROOT_PASSWORD", "MYSQL_ROOT_PASSWORD")),
    ("mysql|mariadb", ("MARIADB_PASSWORD", "MYSQL_PASSWORD")),
    ("mongo", ("MONGO_INITDB_ROOT_PASSWORD", "MONGODB_ROOT_PASSWORD")),
)
"""A pattern for the server's image or data path, and the names of one of its passwords.

The variable alone says nothing, because a common env file gives it to the clients too.
"""


class Version(NamedTuple):
    """A workload before or after a deployment."""

    task: TaskSpec
    read_secret: Callable[[FileReference], bytes | None]


def changed_passwords(old: Version, new: Version, data_paths: Iterable[str]) -> Iterator[str]:
    """Yield the variables that change. `data_paths` are the mounts that keep their data."""
    paths = [path for path in data_paths if is_database(old.task, path)]
    if not paths:
        return
    for before, after in zip(old.task.containers, new.task.containers, strict=False):
        for server, names in _PASSWORDS:
            if not any(re.search(server, text) for text in (repository_of(before.image), *paths)):
                continue
            _, old_value = _password(old, before, names)
            variable, new_value = _password(new, after, names)
            if old_value and new_value is not None and new_value != old_value:
                yield variable


def _password(
    version: Version, container: ContainerSpec, names: Sequence[str]
) -> tuple[str, bytes | None]:
    """Return the variable that sets a password, and the password if it is known."""
    for name in names:
        if value := container.environment.get(name):
            return name, value.encode()
        if path := container.environment.get(f"{name}_FILE"):
            contents = (version.read_secret(one) for one in container.secrets if one.target == path)
            content = next(contents, None)
            return f"{name}_FILE", content and content.rstrip(b"\n")
    emptied = [name for name in names if name in container.environment]
    return (emptied[0], b"") if emptied else ("", None)
