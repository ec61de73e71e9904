"""Finds changes to the passwords that a database's image applies only to an empty directory."""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from swarmpy.core.container.images import repository_of
from swarmpy.core.release.values import Replacement
from swarmpy.core.storage.directories import is_database
from swarmpy.pb.specs_pb2 import ContainerSpec, TaskSpec
from swarmpy.pb.types_pb2 import FileReference

_PASSWORDS: Final = {
    "postg|pgsql|pgdata|pgvecto|timescale": (
        ("POSTGRES_PASSWORD", "POSTGRESQL_PASSWORD"),
        ("POSTGRESQL_POSTGRES_PASSWORD", "POSTGRES_POSTGRES_PASSWORD"),
        ("POSTGRESQL_REPLICATION_PASSWORD", "POSTGRES_REPLICATION_PASSWORD"),
    ),
    "mysql|mariadb": (
        ("MARIADB_ROOT_PASSWORD", "MYSQL_ROOT_PASSWORD"),
        ("MARIADB_PASSWORD", "MYSQL_PASSWORD"),
        ("MARIADB_REPLICATION_PASSWORD", "MYSQL_REPLICATION_PASSWORD"),
        ("MARIADB_MASTER_ROOT_PASSWORD", "MYSQL_MASTER_ROOT_PASSWORD"),
        ("MARIADB_ROOT_PASSWORD_HASH",),
        ("MARIADB_PASSWORD_HASH",),
        ("MARIADB_REPLICATION_PASSWORD_HASH",),
    ),
    "mongo": (
        ("MONGO_INITDB_ROOT_PASSWORD", "MONGODB_INITDB_ROOT_PASSWORD", "MONGODB_ROOT_PASSWORD"),
        ("MONGODB_PASSWORD",),
        ("MONGODB_EXTRA_PASSWORDS",),
    ),
    "influxdb": (
        ("DOCKER_INFLUXDB_INIT_PASSWORD",),
        ("DOCKER_INFLUXDB_INIT_ADMIN_TOKEN", "INFLUXDB_ADMIN_USER_TOKEN"),
        ("INFLUXDB_ADMIN_PASSWORD", "INFLUXDB_ADMIN_USER_PASSWORD"),
        ("INFLUXDB_USER_PASSWORD",),
        ("INFLUXDB_READ_USER_PASSWORD",),
        ("INFLUXDB_WRITE_USER_PASSWORD",),
    ),
    "rabbitmq": (("RABBITMQ_DEFAULT_PASS", "RABBITMQ_PASSWORD"),),
    "neo4j": (("NEO4J_AUTH",), ("NEO4J_PASSWORD",)),
    "cassandra": (("CASSANDRA_PASSWORD",),),
    "mssql": (("MSSQL_SA_PASSWORD", "SA_PASSWORD"),),
}
"""A pattern for the server's image or data path -> the alternative names of each of its passwords.

They are those of the official and the Bitnami images. Servers that apply a password at every start,
such as Redis and ClickHouse, are not listed.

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
    yield from (variable for variable, _, _ in _changes(old, new, paths))


def replaced_passwords(old: Version, new: Version) -> Iterator[Replacement]:
    """Yield the passwords that change, whether or not the database has data."""
    paths = [mount.target for one in old.task.containers for mount in one.mounts]
    for variable, was, now in _changes(old, new, [x for x in paths if is_database(old.task, x)]):
        yield Replacement(variable, *(one.decode(errors="surrogateescape") for one in (was, now)))


def _changes(
    old: Version, new: Version, paths: Sequence[str]
) -> Iterator[tuple[str, bytes, bytes]]:
    for before, after in zip(old.task.containers, new.task.containers, strict=False):
        for names in _passwords_of(before, paths):
            _, old_value = _password(old, before, names)
            variable, new_value = _password(new, after, names)
            if old_value and new_value is not None and new_value != old_value:
                yield variable, old_value, new_value


def _passwords_of(container: ContainerSpec, paths: Sequence[str]) -> Iterator[Sequence[str]]:
    for server, passwords in _PASSWORDS.items():
        if any(re.search(server, text) for text in (repository_of(container.image), *paths)):
            yield from passwords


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
