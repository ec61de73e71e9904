"""Turns what a failed restic has printed into one error with a remedy.

Before 0.17, restic exits with 1 for every failure, so the cause is taken from the text.
"""

import json
import re
from collections.abc import Sequence
from typing import Final

from swarmpy.core.storage.backups.repositories import hide_credentials, shown_location
from swarmpy.errors import (
    InUse,
    NotFound,
    PermissionDenied,
    StorageCorrupt,
    StorageFull,
    SwarmPyError,
    Unavailable,
    WrongState,
)
from swarmpy.pb.backups_pb2 import RepositoryAccess

DETAIL_MAX_LENGTH: Final = 400
UPDATE_CREDENTIALS: Final = "give the right ones to swarmpy repository add"

_UNREADABLE: Final = re.compile(
    r'(?:could not load snapshot |Ignoring "|Error loading snapshot )([0-9a-f]{8})'
)
"""What a listing prints in 0.14 and in later versions, and what a backup prints in all."""

_AWS: Final = re.compile(r"s3:(\w+:)?/*[^/]+\.amazonaws\.com(\.cn)?[:/]")
_OTHER_REGION: Final = re.compile(
    "400 Bad Request|301 Moved|location constraint is incompatible|region .* is wrong"
    "|using the specified endpoint"
)
"""restic sends the requests for an AWS region that it does not know to us-east-1."""

_CAUSES: Final[Sequence[tuple[str, type[SwarmPyError], str, str]]] = (
    (
        "wrong password or no key found",
        PermissionDenied,
        "the password is wrong",
        "give the repository's password to swarmpy repository add",
    ),
    (
        "is already locked",
        InUse,
        "it is locked",
        "wait for that process; the lock of a killed one expires after 30 minutes",
    ),
    (
        "no space left|quota|insufficient storage|storage ?full|minimum free|cap exceeded",
        StorageFull,
        "the storage is full",
        "free space there, or raise its limit",
    ),
    (
        "access ?denied|forbidden|unauthorized|signature|access ?key|permission denied",
        PermissionDenied,
        "the storage denies access",
        f"check the credentials and their permissions, and {UPDATE_CREDENTIALS}",
    ),
    (
        "dial tcp|connection (refused|reset|closed|lost)|no such host|no route to|unreachable"
        "|timeout|timed out|x509|tls:|HTTP response to HTTPS|unable to start the sftp|broken pipe"
        "|service unavailable|bad gateway|internal (server )?error|: (unexpected )?EOF",
        Unavailable,
        "the storage is unreachable or failing",
        "check the location, the storage, and the network between it and the node",
    ),
    (
        "(unable to open config file|repository does not exist).*"
        "(not exist|no such file|not ?found|404)",
        NotFound,
        "there is no repository",
        "check the location; a directory must be mounted on every node that uses it",
    ),
    (
        "repository contains errors|ciphertext verification failed|invalid data returned"
        "|nonce is invalid",
        StorageCorrupt,
        "it is damaged",
        "add a new repository for further backups, and see restic's manual on repairs",
    ),
)


def failure(action: str, access: RepositoryAccess, lines: Sequence[str]) -> SwarmPyError:
    """Return the error for the last lines of restic's stderr. `action` follows "cannot"."""
    lines = [text for line in lines for text in _text_of(line).splitlines() if text.strip()]
    start = f"cannot {action} {shown_location(access.location)}"
    fatal = [line for line in lines if line.startswith("Fatal:")]
    # An earlier line may be about an error that a retry has overcome.
    for candidates in (fatal, lines[::-1]):
        for line in candidates:
            said = line.replace(shown_location(access.location), "")
            for pattern, kind, cause, remedy in _CAUSES:
                if re.search(pattern, said, re.IGNORECASE):
                    return kind(f"{start}: {cause} ({detail(line, access)})", remedy=remedy)
    last = next(iter(fatal or lines[-1:]), "it was killed")
    if _AWS.match(access.location) and _OTHER_REGION.search(last):
        return WrongState(
            f"{start}: restic may not know the bucket's region ({detail(last, access)})",
            remedy="if the location names the right region, install a newer restic from "
            "https://restic.net on the managers and the volumes' nodes",
        )
    return WrongState(
        f"{start}: restic failed ({detail(last, access)})",
        remedy="try again, and see swarmpy repository check",
    )


def detail(line: str, access: RepositoryAccess) -> str:
    """Return a line of restic's output that is safe to store and to print."""
    text = hide_credentials(_text_of(line).removeprefix("Fatal:").strip(), access)
    return "".join(c if c.isprintable() else " " for c in text)[:DETAIL_MAX_LENGTH]


def is_item_error(line: str) -> bool:
    """Return whether a line of `restic backup --json` says that a file is left out."""
    return line.startswith('{"message_type":"error"')


def unreadable_snapshot(line: str) -> str:
    """Return the short id of the snapshot that this line says restic cannot load, or ""."""
    found = _UNREADABLE.match(_text_of(line))
    return found[1] if found else ""


def unreadable_ids(access: RepositoryAccess, lines: Sequence[str]) -> list[str]:
    """Return the short ids that a listing has left out. Raises if the storage is the cause."""
    ids = []
    for line in filter(unreadable_snapshot, lines):
        if re.search("no such file|does not exist", line):
            continue  # a listing takes no lock, so retention may have removed it meanwhile
        if isinstance(error := failure("list the snapshots in", access, [line]), Unavailable):
            raise error
        ids.append(unreadable_snapshot(line))
    return ids


def retried_open_error(line: str) -> str:
    """Return the fatal error that 0.14 prints instead of this line about a retry, or ""."""
    retry = re.match(r"Stat\(<config/\w*>\) returned error, retrying after \S+: (.*)", line)
    return f"Fatal: unable to open config file: {retry[1]}" if retry else ""


def _text_of(line: str) -> str:
    if not line.startswith('{"message_type"'):
        return line
    try:
        event = json.loads(line)
    except ValueError:
        return line
    cause = event.get("error") or {}
    return str(event.get("message") or f"{event.get('item', '')}: {cause.get('message', cause)}")
