"""Writes a project's edits to a bind directory that tasks may be using, and records them.

The record is out of the tasks' reach, and lists the intended changes before they are made. A file
is never overwritten: it is renamed, compared with the record, and put back if it differs. After a
crash, the next call puts back or removes such files. No symbolic link is followed.
"""

import errno
import fcntl
import hashlib
import json
import os
import posixpath
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final

from swarmpy.core.model import binds
from swarmpy.core.model.volumes import is_sub_path
from swarmpy.core.storage.binds.delivery import (
    COPIED_RECORD,
    DIRECTORY,
    NAMES_MAX,
    Record,
    content,
    decide,
    fingerprint,
    listing,
)
from swarmpy.core.storage.binds.tree import TREE_MAX_BYTES, check_tree, files_digest
from swarmpy.pb.binds_pb2 import (
    Delivery,
    DeliveryReport,
    FileKind,
    FileTree,
    FileTreeEntry,
    NewPath,
)
from swarmpy.pb.types_pb2 import ProjectFiles
from swarmpy.runtime.id_mapping import UNMAPPED, IdMapping
from swarmpy.runtime.storage.directory_scan import (
    read_entries,
    read_entry,
    read_listing,
    unless_displaced,
)
from swarmpy.runtime.storage.host_paths import (
    UNFINISHED,
    create_path,
    opened,
    remove,
    sync_directory,
    write_tree,
)
from swarmpy.runtime.storage.volume_data.syscalls import rename_exclusive
from swarmpy.runtime.storage.volume_tree import HANDLE, descriptor_path

RECORD_VERSION: Final = 1
"""The key "kinds" is optional. Release 0.5 reads a record that has it, and writes none."""
RECORDS: Final = ".delivered"
"""In the projects directory. No stack can have this name."""


def seed(new: NewPath, mapping: IdMapping = UNMAPPED) -> None:
    """Like `create_path`. In a stack's own directory, also record the files."""
    if binds.stack_of(new.path) and not os.path.lexists(new.path):
        with _locked(new.path) as directory:
            directory.save(Record.of_seed(new.content))
            directory.archive_original()
    create_path(new, mapping)


def deliver(request: Delivery, mapping: IdMapping = UNMAPPED) -> DeliveryReport:
    """Implement `Runtime.deliver`."""
    tree, request = request.content, _without_content(request)
    with _locked(request.path) as directory:
        delivered = directory.recover()
        if request.restores_original:
            if not directory.original.exists():
                return DeliveryReport()
            mapping = UNMAPPED
            tree = FileTree(
                entries=(entry for _, entry in read_entries(directory.original) if entry)
            )
        if tree.entries:
            check_tree(tree)
            request.files.update(listing(tree.entries))
            request.kinds.update(tree.kinds)
            if delivered is not None and delivered.files == dict(request.files):
                return DeliveryReport(has_record=True)
        if delivered is None:
            delivered = directory.adopt(request, will_change=bool(tree.entries))
        elif delivered.update_kinds(request):
            directory.save(delivered)
        known = {} if delivered is None else delivered.files
        names = {*request.files, *known}
        # A query without files changes nothing, although it lacks every path.
        edited = {x for x in names if request.files and request.files.get(x) != known.get(x)}
        found = read_listing(directory.path, names, request.excluded, edited)
        changes, report = decide(request, delivered, found)
        if changes and tree.entries and delivered is not None:
            directory.keep_original(request, delivered)
            report.blocked.extend(directory.change(request, tree, delivered, changes, mapping))
        return report


def _without_content(request: Delivery) -> Delivery:
    fields: dict[str, Any] = {field.name: value for field, value in request.ListFields()}
    fields.pop("content", None)
    return Delivery(**fields)


def data_paths(path: str, files: ProjectFiles) -> list[str]:
    """Return the parts of a delivered directory in which a change can be a task's data."""
    query = Delivery(path=path, excluded=files.excluded, has_cache=files.has_cache)
    with suppress(OSError):
        if not deliver(query).is_data:
            inner = (f"{path}/{name}" for name in files.excluded)
            return [found for one in inner for found in data_paths(one, ProjectFiles())]
    return [os.path.realpath(path)]


def unwritten_paths(directories: Iterable[str]) -> set[str]:
    """Return the resolved paths in these directories that are as a delivery has left them."""
    paths: set[str] = set()
    for path in directories:
        with suppress(OSError), _locked(path) as directory:
            if (record := directory.recover()) is not None:
                found = read_listing(directory.path, {*record.files, *record.kinds})
                root = os.path.realpath(path)
                paths.update(f"{root}/{name}" for name in record.unwritten(found))
    return paths


def record_to_copy(path: str) -> dict[bytes, bytes]:
    """Return `Totals.attached` for a host path, so that its copy tells what was delivered."""
    if not binds.stack_of(path):
        return {}
    with _locked(path) as directory:
        record = directory.recover()
        if record is None or not record.files:
            return {}
        return {COPIED_RECORD.encode(): bytes(directory.record)}


def take_record(tree: Path, path: str) -> None:
    """Move the record out of a copy that is about to replace the directory at `path`."""
    if binds.stack_of(path) and (record := _parse(tree / COPIED_RECORD)):
        with _locked(path) as directory:
            directory.save(*record)
        (tree / COPIED_RECORD).unlink()
        sync_directory(tree)


def _parse(file: Path) -> tuple[Record, dict[str, str]] | None:
    """Return the record and the pending changes. A record in a copy can have any content."""
    with suppress(FileNotFoundError, ValueError, KeyError, TypeError, RecursionError):
        record = json.loads((read_entry(file, "", TREE_MAX_BYTES) or FileTreeEntry()).data)
        files, pending = {**record["files"]}, {**record["pending"]}
        kinds = {**record.get("kinds", {})}
        is_valid = (
            all(name and is_sub_path(name) for name in (*files, *pending, *kinds))
            and all(isinstance(one, str) for one in (*files.values(), *pending.values()))
            and set(kinds.values()).issubset(FileKind.values())
        )
        if is_valid and record["version"] == RECORD_VERSION:
            return Record(files, kinds), pending
    return None


@contextmanager
def _locked(path: str) -> Iterator[_Directory]:
    if binds.stack_of(path) in {"", RECORDS}:
        raise OSError(errno.EINVAL, "it is not in a stack's own directory", path)
    state = Path(binds.PROJECTS_DIRECTORY, RECORDS, binds.stack_of(path), _key(path))
    with opened(state, create=True) as safe:
        descriptor = os.open(safe, os.O_DIRECTORY)
    try:
        os.fchmod(descriptor, 0o700)
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield _Directory(Path(path), state)
    finally:
        os.close(descriptor)


class _Directory:
    def __init__(self, path: Path, state: Path) -> None:
        self.path, self.record = path, state / "record.json"
        self.original = state / "original"
        """The files before the first edit, for a version of a service that names none."""

    def save(self, delivered: Record, pending: Mapping[str, str] | None = None) -> None:
        record = {
            "version": RECORD_VERSION,
            "files": delivered.files,
            "pending": pending or {},
            "kinds": delivered.kinds,
        }
        temporary = self.record.with_suffix(".new")
        with temporary.open("wb") as file:
            file.write(json.dumps(record).encode())
            file.flush()
            os.fsync(file.fileno())
        temporary.replace(self.record)
        sync_directory(self.record.parent)

    def keep_original(self, request: Delivery, record: Record) -> None:
        """Copy the delivered files before their first edit."""
        if os.path.lexists(self.original):
            return
        copy = NewPath(path=str(self.original))
        for name, entry in read_entries(
            self.path, {*request.files, *record.files}, request.excluded
        ):
            if entry is not None and (name in record.files or entry.directory):
                copy.content.entries.append(entry)
        create_path(copy)

    def archive_original(self) -> None:
        with suppress(FileNotFoundError):
            self.original.rename(f"{self.original}-{os.urandom(4).hex()}")

    def recover(self) -> Record | None:
        """Return what was delivered, including the pending changes that have been made."""
        if (parsed := _parse(self.record)) is None:
            return None
        record, pending = parsed
        if not pending:
            return record
        files = record.files
        for name in pending:
            with unless_displaced(), opened((self.path / name).parent) as parent:
                _clean_up(parent / posixpath.basename(name), content(files, name))
        for name in sorted(set(map(posixpath.dirname, pending))):
            with unless_displaced(), opened(self.path / name) as parent:
                sync_directory(parent)
        found = read_listing(self.path, pending)
        for name, wanted in pending.items():
            old, now, new = (content(one, name) for one in (files, found, pending))
            if found.get(name) == wanted or old != now == new:
                files[name] = wanted
            elif old != new and DIRECTORY in {old, new} and not now:
                files[name] = ""  # it was about to change its type
        record.files = {name: value for name, value in files.items() if value}
        self.save(record)
        return record

    def adopt(self, request: Delivery, *, will_change: bool) -> Record | None:
        """Return what counts as delivered in a directory that has no record, if anything."""
        found = dict(read_entries(self.path)) if request.seed_digests else {}
        entries = list(filter(None, found.values()))
        is_seed = len(entries) == len(found) and files_digest(entries) in request.seed_digests
        if not is_seed:
            if not request.has_cache:
                return None
            entries = [entry for _, entry in read_entries(self.path, set(request.files)) if entry]
        known = {*request.files, *(posixpath.dirname(one.path) for one in entries)}
        files = listing(one for one in entries if one.path in known or not one.directory)
        for name in files:
            if content(files, name) == content(request.files, name):
                files[name] = request.files[name]  # a task may have changed the mode
        record = Record(files)
        record.update_kinds(request)
        if is_seed:
            self.save(record)
        elif will_change:  # a task may have written these files, so keep a copy
            self.archive_original()
        return record

    def change(
        self,
        request: Delivery,
        tree: FileTree,
        record: Record,
        names: list[str],
        mapping: IdMapping,
    ) -> list[str]:
        """Make the changes. Return some of those that a task has prevented meanwhile."""
        wanted, entries = request.files, {one.path: one for one in tree.entries}
        record.begin_changes(request, names)
        self.save(record, {name: wanted.get(name, "") for name in names})
        removed = [name for name in reversed(names) if name not in wanted]
        try:
            for name in (*removed, *(name for name in names if name in wanted)):
                with unless_displaced(), opened((self.path / name).parent) as parent:
                    path = parent / posixpath.basename(name)
                    _replace(path, content(record.files, name), entries.get(name), mapping)
        finally:
            now = (self.recover() or Record({})).files
        left = [x for x in names if x in wanted or content(now, x) != DIRECTORY]
        return [x for x in left if content(now, x) != content(wanted, x)][:NAMES_MAX]


def _replace(path: Path, expected: str, entry: FileTreeEntry | None, mapping: IdMapping) -> None:
    new, old = _temporary_names(path)
    if entry is not None and entry.directory and expected == DIRECTORY:
        with _handle(path) as safe:
            if safe.is_dir():
                safe.chmod(entry.mode)
        return
    if entry is not None:
        tree = FileTree(entries=[entry])
        tree.entries[0].path = ""
        write_tree(new, tree, mapping)
    if expected == DIRECTORY:
        path.rmdir()
    elif expected:
        rename_exclusive(path, old)
        if not _has_content(old, expected):
            rename_exclusive(old, path)
            return
    if entry is None:
        old.unlink(missing_ok=True)
    else:
        rename_exclusive(new, path)


def _clean_up(path: Path, expected: str) -> None:
    new, old = _temporary_names(path)
    remove(new)
    try:
        with suppress(FileNotFoundError):
            rename_exclusive(old, path)
    except FileExistsError:
        if _has_content(old, expected):
            old.unlink()
        else:  # a task has written to both
            old.rename(path.with_name(f".{path.name[:50]}.kept-{os.urandom(4).hex()}"))


def _temporary_names(path: Path) -> tuple[Path, Path]:
    name = UNFINISHED + _key(path.name)
    return path.with_name(name), path.with_name(f"{name}.old")


def _key(name: str) -> str:
    return hashlib.sha256(name.encode()).hexdigest()[:32]


@contextmanager
def _handle(path: Path) -> Iterator[Path]:
    descriptor = os.open(path, HANDLE)
    try:
        yield descriptor_path(descriptor)
    finally:
        os.close(descriptor)


def _has_content(path: Path, expected: str) -> bool:
    return fingerprint(read_entry(path, "", TREE_MAX_BYTES)).startswith(f"{expected}:")
