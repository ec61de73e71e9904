"""Recognizes databases, and the variables and arguments that say where a program's data is."""

import re
from collections.abc import Iterator
from typing import Final

from swarmpy.core.container.images import images_of, repository_of
from swarmpy.core.model.pod import all_containers, mount_path
from swarmpy.core.storage.model import overlaps
from swarmpy.pb.specs_pb2 import TaskSpec

_DATABASES: Final = (
    "(postgres(ql)?|pgsql|mysql|mariadb|mssql|mongo(db)?|redis|valkey|influxdb2?|clickhouse"
    "|cassandra|couchdb|neo4j|elasticsearch|opensearch|etcd|rabbitmq)"
)
_DATABASE_PATH: Final = rf"/(var/lib|var/opt|bitnami)/{_DATABASES}(/.*)?|.*/{_DATABASES}/data"
_SERVER_COMMAND: Final = (
    r"|-.*|(.*/)?(postgres|mysqld|mariadbd|mongod|sqlservr|influxd|etcd|cassandra|neo4j"
    r"|(redis|valkey|rabbitmq|clickhouse)-server)"
)
_DEFAULTS: Final = {
    "PGDATA": "/var/lib/postgresql/data",
    "--datadir": "/var/lib/mysql",
    "--dbpath": "/data/db",
    "--dir": "/data",
}
_ALIASES: Final = {"-D": "PGDATA", "data_directory": "PGDATA"}
_DATA_NAME: Final = r"data|db|sqlite|stor(e|age)|upload|media|[-_](dir|path|root|home|folder)"
_OTHER_NAME: Final = (
    r"(?<![a-z])(log|lib|work|app-|static|test)|te?mp|cache|conf|sock|pid|cert|backup|dump|export"
)


def _paths(spec: TaskSpec) -> dict[str, str]:
    """Return the absolute paths in a task's settings, by variable or by preceding argument."""
    found = {}
    for one in all_containers(spec):
        line = " ".join((*one.command, *one.args))
        arguments = re.findall(r"""(?<![\w.-])([\w.-]+)[= ]["']?(/[^\s"';]*)""", line)
        for name, value in (("workdir", one.working_dir), *one.environment.items(), *arguments):
            if path := re.fullmatch(r"(?:sqlite[\w+]*:|file:)?(/[^:?]*)(?:\?.*)?", value):
                found[_ALIASES.get(name, name)] = mount_path(path[1])
    return found


def is_database(spec: TaskSpec, target: str) -> bool:
    """Return whether a mount path has the files of a well-known database server."""
    names = (repository_of(image).rpartition("/")[2] for image in images_of(spec))
    is_generic_path = overlaps(target, "/data") or target == "/bitnami"
    return bool(
        re.fullmatch(_DATABASE_PATH, target)
        or any(overlaps(target, _paths(spec).get(name, "")) for name in ("PGDATA", "--dbpath"))
        or (is_generic_path and any(re.fullmatch(_DATABASES, name) for name in names))
    )


def runs_database_server(spec: TaskSpec, target: str) -> bool:
    """Return whether a task starts the server of such a path, and not a tool such as pg_dump."""
    first_words = (next(iter((*one.command, *one.args)), "") for one in spec.containers)
    is_server = any(re.fullmatch(_SERVER_COMMAND, word) for word in first_words)
    return is_server and is_database(spec, target)


def changed_paths(old: TaskSpec, new: TaskSpec) -> Iterator[tuple[str, str, str]]:
    """Yield each setting whose path changes, with both values. Only databases have defaults."""
    before, after = _paths(old), _paths(new)
    for name in sorted(before.keys() | after.keys()):
        default = _DEFAULTS[name] if name in _DEFAULTS and is_database(old, _DEFAULTS[name]) else ""
        major = re.search(r"postgres:(1[89]|[2-9]\d)\b", " ".join(images_of(old)))
        if major and name == "PGDATA":
            default = f"/var/lib/postgresql/{major[1]}/docker"
        first, second = before.get(name, default), after.get(name, default)
        if first and second and first != second:
            yield name, first, second


def names_data(setting: str, path: str) -> bool:
    """Return whether a setting selects lasting data, as opposed to code, logs or a cache."""
    is_other_file = re.search(r"[^/]\.(?!db|sqlite)[a-z]\w*$", path)
    name = setting.lower()
    return bool(re.search(_DATA_NAME, name)) and not (is_other_file or re.search(_OTHER_NAME, name))
