"""Validates repositories, chooses among them, and hides their credentials."""

import re
from collections.abc import Iterable
from typing import Final

from swarmpy.core.validation.errors import ErrorList
from swarmpy.errors import NotFound
from swarmpy.pb.backups_pb2 import Repository, RepositoryAccess
from swarmpy.pb.objects_pb2 import Volume

BACKENDS: Final = ("s3", "sftp", "rest", "b2", "azure", "gs", "swift", "rclone")
ACCESS_MAX_BYTES: Final = 64 << 10
ADD_COMMAND: Final = "swarmpy repository add NAME LOCATION --password-file FILE"
HIDDEN: Final = "***"

_URL_PASSWORD: Final = re.compile(r"(://[^/:\s]*:)(.*)(@)")
_VARIABLE: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_RESERVED_PREFIXES: Final = ("RESTIC_REPOSITORY", "RESTIC_PASSWORD")
_S3_KEYS: Final = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")


def local_path(location: str) -> str:
    """Return the directory of a repository in the node's own file system, or ""."""
    path = location.removeprefix("local:")
    return path if path.startswith("/") else ""


def shown_location(location: str) -> str:
    return _URL_PASSWORD.sub(rf"\1{HIDDEN}\3", location)


def without_credentials(row: Repository) -> Repository:
    """Return what the control API may show of a repository."""
    access = RepositoryAccess(
        location=shown_location(row.access.location),
        environment=dict.fromkeys(row.access.environment, ""),
        restic_id=row.access.restic_id,
    )
    shown = Repository()
    shown.CopyFrom(row)
    shown.access.CopyFrom(access)
    shown.recovery_key = shown.state_digest = b""
    return shown


def hide_credentials(text: str, access: RepositoryAccess) -> str:
    """Return a message of restic without the credentials that it may quote."""
    in_url = _URL_PASSWORD.search(access.location)
    values = [access.password, *access.environment.values(), in_url[2] if in_url else ""]
    # Hiding a value such as "1" would make the message unreadable.
    for value in sorted((value for value in values if len(value) >= 6), key=len, reverse=True):
        text = text.replace(value, HIDDEN)
    return " ".join(map(shown_location, text.split(" ")))


def find_repository(rows: Iterable[Repository], name: str) -> Repository:
    """Return the repository with this name, or the default one for "". Raises NotFound."""
    rows = list(rows)
    for row in rows:
        if row.name == name or (not name and row.is_default):
            return row
    if name:
        raise NotFound(
            f"no repository is named {name!r}",
            remedy=f"see swarmpy repository ls; an administrator adds one with {ADD_COMMAND}",
        )
    if rows:
        raise NotFound(
            "the swarm has no default repository",
            remedy="name a repository, or repeat swarmpy repository add with --default",
        )
    raise NotFound(
        "the swarm has no backup repository", remedy=f"an administrator adds one: {ADD_COMMAND}"
    )


def validate_repository(name: str, access: RepositoryAccess, *, node_credentials: bool) -> None:
    """Raise InvalidInput if a repository cannot be stored. No message quotes a credential."""
    errors = ErrorList()
    errors.check_name("name", name)
    check_access(access, errors, node_credentials=node_credentials)
    errors.raise_any()


def check_access(access: RepositoryAccess, errors: ErrorList, *, node_credentials: bool) -> None:
    """`node_credentials`: restic may look for S3 credentials on the node that it runs on."""
    backend, _, rest = access.location.partition(":")
    if not local_path(access.location) and not (backend in BACKENDS and rest):
        expected = f"an absolute path, or a location that starts with {':, '.join(BACKENDS)}:"
        remedy = "for example s3:https://s3.example.com/BUCKET"
        errors.add("location", f"is {shown_location(access.location)!r}", expected, remedy)
    if not access.password:
        errors.reject("password", "is empty", "write one to the password file")
    for key in sorted(access.environment):
        if not _VARIABLE.fullmatch(key):
            errors.reject("environment", "has an invalid variable name", "write NAME=VALUE")
        elif key.startswith(_RESERVED_PREFIXES):
            remedy = "remove it: the location and the password are given separately"
            errors.reject("environment", f"sets {key}", remedy)
    missing = [key for key in _S3_KEYS if not access.environment.get(key)]
    if backend == "s3" and missing and not node_credentials:
        remedy = "use --env-file, or --node-credentials if every node has an instance role"
        errors.reject("environment", f"lacks {' and '.join(missing)}", remedy)
    if "\0" in "".join((access.location, access.password, *access.environment.values())):
        errors.reject("access", "contains a NUL character", "use text files")
    if (size := access.ByteSize()) > ACCESS_MAX_BYTES:
        errors.add("access", f"has {size} bytes", f"at most {ACCESS_MAX_BYTES}", "check the files")


def repository_for(volume: Volume, rows: Iterable[Repository], name: str = "") -> Repository:
    """Return the named repository, or else the one that the volume uses. Raises NotFound."""
    rows = list(rows)
    if not name and volume.spec.HasField("backup"):
        name = volume.spec.backup.repository
    elif not name and any(row.name == volume.backup.repository for row in rows):
        name = volume.backup.repository
    return find_repository(rows, name)


def repository_to_read(volume: Volume, rows: Iterable[Repository], name: str = "") -> Repository:
    """Like `repository_for`, but prefer the one that has the volume's last backup."""
    rows = list(rows)
    last = next((row.name for row in rows if row.name == volume.backup.repository), "")
    return repository_for(volume, rows, name or last)


def is_scheduled_to(volume: Volume, repository: Repository) -> bool:
    """Return whether the volume's policy names this repository, or relies on it as the default."""
    name = volume.spec.backup.repository
    is_named = name == repository.name if name else repository.is_default
    return volume.spec.HasField("backup") and not volume.removing and is_named
