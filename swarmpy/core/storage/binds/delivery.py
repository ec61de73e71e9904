"""Decides which of a project's edits may be made in a bind directory.

It compares three listings: what was delivered, what is there now, and what is wanted. A listing
maps each relative path to "CONTENT:MODE". Entrypoints often change owners, modes and times, so only
the content tells whether something else has written to a path.

- A path that something else has written is never changed.
- Once anything in the directory has been written, only the text files that Git tracks are changed.
- A file that Git may have ignored is not deleted, because other clones lack it. Neither is an
  uncommitted file that the directory was created with. A rollback has to delete later ones.

The last two rules do not apply to a directory that is marked as `project`.
"""

import hashlib
import posixpath
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from swarmpy.pb.binds_pb2 import (
    FILE_KIND_IGNORED,
    FILE_KIND_TRACKED_TEXT,
    FILE_KIND_UNCOMMITTED,
    FILE_KIND_UNKNOWN,
    FILE_KIND_UNTRACKED,
    Delivery,
    DeliveryReport,
    FileKind,
    FileTree,
    FileTreeEntry,
)

type Listing = Mapping[str, str]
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


@dataclass(slots=True)
class Record:
    """What a node has delivered to a directory."""

    files: dict[str, str]
    kinds: dict[str, FileKind.ValueType] = field(default_factory=dict)
    """Also of the paths that the latest delivery has deleted, which a rollback may bring back."""

    @classmethod
    def of_seed(cls, tree: FileTree) -> Record:
        """Return the record of a directory that has just been created with these files."""
        kinds = {name: kind for name, kind in tree.kinds.items() if kind != FILE_KIND_UNCOMMITTED}
        return cls(listing(tree.entries), kinds)

    def kind(self, name: str, request: Delivery) -> FileKind.ValueType:
        recorded = self.kinds.get(name, FILE_KIND_UNKNOWN)
        stated = request.kinds.get(name, FILE_KIND_UNKNOWN)
        if stated == FILE_KIND_UNCOMMITTED:
            stated = FILE_KIND_UNKNOWN if name in self.files else FILE_KIND_UNTRACKED
        return max(recorded, stated)

    def update_kinds(self, request: Delivery) -> bool:
        """Take the kinds of the files that the project has too. Return whether one has changed.

        A comparison does this, because a change in Git alone starts no task and so no delivery.
        """
        before = dict(self.kinds)
        for name in self.files:
            if name in request.kinds and content(self.files, name) == content(request.files, name):
                self.kinds[name] = self.kind(name, request)
        return self.kinds != before

    def begin_changes(self, request: Delivery, names: Iterable[str]) -> None:
        """Take the kinds of the paths that are about to change, and forget earlier deletions."""
        present = {name: kind for name, kind in self.kinds.items() if name in self.files}
        self.kinds = present | {name: self.kind(name, request) for name in names}

    def unwritten(self, found: Listing) -> set[str]:
        """Return the paths that are as the latest delivery has left them."""
        names = {*self.files, *self.kinds}
        return {name for name in names if content(found, name) == content(self.files, name)}


def decide(
    request: Delivery, delivered: Record | None, found: Listing
) -> tuple[list[str], DeliveryReport]:
    """Return the paths to change, parents first. `delivered` is None without a record."""
    record = delivered or Record({})
    wanted, known, excluded = request.files, record.files, list(request.excluded)
    names = [one for one in sorted({*wanted, *known, *found}) if not is_within(one, excluded)]
    written = {name for name in names if content(found, name) != content(known, name)}
    for name in written - known.keys():
        if content(found, name) == DIRECTORY and any(is_within(x, [name]) for x in excluded):
            written.remove(name)  # the parent of a mount point
    was_empty = request.requires_seed and all(content(known, x) == DIRECTORY for x in known)
    is_seeded = delivered is not None and not was_empty
    is_data = (bool(written) or not is_seeded) and not request.has_cache

    edited = {name for name in names if wanted.get(name) != known.get(name)}
    protected = {name for name in edited if _is_protected(name, request, record)}
    allowed = edited - written - protected
    if is_data:
        allowed = {x for x in allowed if is_seeded and _is_tracked_text(x, request, record)}
    changes = _possible_changes(allowed, wanted, found)

    report = DeliveryReport(
        has_record=delivered is not None,
        is_data=is_data,
        has_changes=bool(changes),
        skipped=sorted(edited.difference(changes)),
    )
    _list_files(report, changes, wanted, known)
    blocked = []
    for name in report.skipped:
        if name not in wanted and (name in protected or content(known, name) == DIRECTORY):
            if _is_file(found, name):
                report.kept.append(name)
        elif content(wanted, name) not in {content(found, name), content(known, name)}:
            blocked.append(name)
    report.blocked.extend(blocked[:NAMES_MAX])
    report.written.extend(sorted(written.intersection(blocked) or written)[:NAMES_MAX])
    return changes, report


def _is_file(files: Listing, name: str) -> bool:
    return content(files, name) not in {"", DIRECTORY}


def _is_protected(name: str, request: Delivery, record: Record) -> bool:
    """Return whether an edit would delete something that may exist in no clone."""
    if request.deletes_ignored:
        return False
    becomes_directory = _is_file(record.files, name) and not _is_file(request.files, name)
    if name in request.files and not becomes_directory:
        return False
    return record.kinds.get(name, FILE_KIND_UNKNOWN) in {FILE_KIND_UNKNOWN, FILE_KIND_IGNORED}


def _is_tracked_text(name: str, request: Delivery, record: Record) -> bool:
    """The record counts too, because a rollback's files can be from before their first commit."""
    return FILE_KIND_TRACKED_TEXT in {request.kinds.get(name), record.kind(name, request)}


def _possible_changes(allowed: set[str], wanted: Listing, found: Listing) -> list[str]:
    """Omit the removal of a directory in which something stays, and paths without a parent."""
    possible = set(allowed)
    for name in sorted(found, reverse=True):
        parent = posixpath.dirname(name)
        if name not in possible and content(wanted, parent) != DIRECTORY:
            possible.discard(parent)
    for name in sorted(possible.intersection(wanted)):
        parent = posixpath.dirname(name)
        if parent and content(wanted if parent in possible else found, parent) != DIRECTORY:
            possible.remove(name)
    return sorted(possible)


def _list_files(
    report: DeliveryReport, changes: Iterable[str], wanted: Listing, known: Listing
) -> None:
    for name in changes:
        if _is_file(wanted, name) and _is_file(known, name):
            report.replaced.append(name)
        elif _is_file(wanted, name):
            report.added.append(name)
        elif _is_file(known, name):
            report.deleted.append(name)
