"""Decides which of a project's edits may be made in a bind directory.

It compares three listings: what was delivered, what is there now, and what is wanted. A listing
maps each relative path to "CONTENT:MODE". Entrypoints often change owners, modes and times, so only
the content tells whether something else has written to a path.
"""

from __future__ import annotations

import hashlib
import posixpath
from collections.abc import Iterable, Mapping
from typing import Final, TypeAlias

from swarmpy.pb.binds_pb2 import Delivery, DeliveryReport, FileTreeEntry

Listing: TypeAlias = Mapping[str, str]
DIRECTORY: Final = "directory"
FOREIGN: Final = "foreign"
"""The content of what no delivery makes, such as a link or a file that is open for writing."""
NAMES_MAX: Final = 5
COPIED_RECORD: Final = ".swarmpy-delivered.json"
"""The name of the delivery record in a backup or a staging copy of its directory."""


def fingerprint(entry: FileTreeEntry | None) -> str:
    """Omits the owner and the write permissions, which differ between checkouts."""
    if entry is None:
        return FOREIGN
    digest = DIRECTORY if entry.directory else hashlib.sha256(entry.data).hexdigest()
    return f"{digest}:{entry.mode & 0o555:o}"


def listing(entries: Iterable[FileTreeEntry]) -> dict[str, str]:
    return {entry.path: fingerprint(entry) for entry in entries if entry.path}


def content(files: Listing, name: str) -> str:
    """Return "" if the path is absent."""
    return files.get(name, "").partition(":")[0]


def is_within(name: str, paths: Iterable[str]) -> bool:
    return any(f"{name}/".startswith(f"{path}/") for path in paths)


def decide(
    request: Delivery, delivered: Listing | None, found: Listing
) -> tuple[list[str], DeliveryReport]:
    """Return the paths to change, parents first. `delivered` is None without a record."""
    wanted, known, excluded = request.files, delivered or {}, list(request.excluded)
    names = [one for one in sorted({*wanted, *known, *found}) if not is_within(one, excluded)]
    written = {name for name in names if content(found, name) != content(known, name)}
    for name in written - known.keys():
        if content(found, name) == DIRECTORY and any(is_within(x, [name]) for x in excluded):
            written.remove(name)  # the parent of a mount point
    was_empty = request.requires_seed and all(content(known, x) == DIRECTORY for x in known)
    is_data = bool(written or was_empty or delivered is None) and not request.has_cache
    changes, blocked, directories = [], [], {""}
    for name in names:
        result = content(found, name)
        is_free = name not in written and not is_data
        has_parent = name not in wanted or posixpath.dirname(name) in directories
        if wanted.get(name) != known.get(name) and is_free and has_parent:
            changes.append(name)
            result = content(wanted, name)
        elif content(wanted, name) not in {result, content(known, name)}:
            blocked.append(name)
        if result == DIRECTORY:
            directories.add(name)
    return changes, DeliveryReport(
        has_record=delivered is not None,
        is_data=is_data,
        has_changes=bool(changes),
        blocked=blocked[:NAMES_MAX],
        written=sorted(written.intersection(blocked) or written)[:NAMES_MAX],
    )
