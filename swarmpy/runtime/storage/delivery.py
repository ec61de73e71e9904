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
import signal
import stat
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, nullcontext, suppress
from copy import deepcopy
from itertools import islice
from pathlib import Path
from typing import Final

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
    is_within,
    listing,
)
from swarmpy.core.storage.binds.tree import ENTRIES_MAX, TREE_MAX_BYTES, check_tree, files_digest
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
_DISPLACED: Final = {errno.ENOENT, errno.EEXIST, errno.ENOTDIR, errno.ELOOP, errno.ENOTEMPTY}
"""The errors that a task's concurrent change causes."""


def seed(new: NewPath, mapping: IdMapping = UNMAPPED) -> None:
    """Like `create_path`. In a stack's own directory, also record the files."""
    if binds.stack_of(new.path) and not os.path.lexists(new.path):
        with _locked(new.path) as directory:
            directory.save(Record.of_seed(new.content))
            directory.archive_original()
    create_path(new, mapping)


def deliver(request: Delivery, mapping: IdMapping = UNMAPPED) -> DeliveryReport:
    """Implement `Runtime.deliver`."""
    request = deepcopy(request)
    with _locked(request.path) as directory:
        delivered = directory.recover()
        if request.restores_original:
            if not directory.original.exists():
                return DeliveryReport()
            mapping = UNMAPPED
            request.content.entries.extend(filter(None, _read(directory.original).values()))
        if request.content.entries:
            check_tree(request.content)
            request.files.update(listing(request.content.entries))
            request.kinds.update(request.content.kinds)
            if delivered is not None and delivered.files == dict(request.files):
                return DeliveryReport(has_record=True)
        if delivered is None:
            delivered = directory.adopt(request)
        elif delivered.update_kinds(request):
            directory.save(delivered)
        known = {} if delivered is None else delivered.files
        found = _read(directory.path, {*request.files, *known}, request.excluded)
        changes, report = decide(request, delivered, _listing(found))
        if changes and request.content.entries and delivered is not None:
            own = [x for x in found.values() if x and (x.path in known or x.directory)]
            create_path(NewPath(path=str(directory.original), content=FileTree(entries=own)))
            report.blocked.extend(directory.change(request, delivered, changes, mapping))
        return report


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
                found = _listing(_read(directory.path, {*record.files, *record.kinds}))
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
        record = json.loads((_entry(file, "", TREE_MAX_BYTES) or FileTreeEntry()).data)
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
            with _unless_displaced(), opened((self.path / name).parent) as parent:
                _clean_up(parent / posixpath.basename(name), content(files, name))
                sync_directory(parent)
        found = _listing(_read(self.path, {*files, *pending}))
        for name, wanted in pending.items():
            old, now, new = (content(one, name) for one in (files, found, pending))
            if found.get(name) == wanted or old != now == new:
                files[name] = wanted
            elif old != new and DIRECTORY in {old, new} and not now:
                files[name] = ""  # it was about to change its type
        record.files = {name: value for name, value in files.items() if value}
        self.save(record)
        return record

    def adopt(self, request: Delivery) -> Record | None:
        """Return what counts as delivered in a directory that has no record, if anything."""
        found = _read(self.path) if request.seed_digests else {}
        entries = list(filter(None, found.values()))
        is_seed = len(entries) == len(found) and files_digest(entries) in request.seed_digests
        if not is_seed:
            if not request.has_cache:
                return None
            entries = list(filter(None, _read(self.path, set(request.files)).values()))
        known = {*request.files, *(posixpath.dirname(one.path) for one in entries)}
        files = listing(one for one in entries if one.path in known or not one.directory)
        for name in files:
            if content(files, name) == content(request.files, name):
                files[name] = request.files[name]  # a task may have changed the mode
        record = Record(files)
        record.update_kinds(request)
        if is_seed:
            self.save(record)
        elif request.content.entries:  # a task may have written these files, so keep a copy
            self.archive_original()
        return record

    def change(
        self, request: Delivery, record: Record, names: list[str], mapping: IdMapping
    ) -> list[str]:
        """Make the changes. Return some of those that a task has prevented meanwhile."""
        wanted, entries = request.files, {one.path: one for one in request.content.entries}
        record.begin_changes(request, names)
        self.save(record, {name: wanted.get(name, "") for name in names})
        removed = [name for name in reversed(names) if name not in wanted]
        try:
            for name in (*removed, *(name for name in names if name in wanted)):
                with _unless_displaced(), opened((self.path / name).parent) as parent:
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
def _unless_displaced() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if error.errno not in _DISPLACED:
            raise


@contextmanager
def _handle(path: Path) -> Iterator[Path]:
    descriptor = os.open(path, HANDLE)
    try:
        yield descriptor_path(descriptor)
    finally:
        os.close(descriptor)


def _has_content(path: Path, expected: str) -> bool:
    return fingerprint(_entry(path, "", TREE_MAX_BYTES)).startswith(f"{expected}:")


def _entry(path: Path, name: str, room_bytes: int) -> FileTreeEntry | None:
    """Return None unless it is a directory, or a small file that nothing has open for writing."""
    with _handle(path) as safe:
        found = safe.stat()
        entry = FileTreeEntry(path=name, mode=found.st_mode & 0o777, uid=found.st_uid)
        entry.gid, entry.directory = found.st_gid, stat.S_ISDIR(found.st_mode)
        if not stat.S_ISREG(found.st_mode) or found.st_size > room_bytes:
            return entry if entry.directory else None
        with safe.open("rb") as file:
            try:  # a read lease is refused while there is a writer; see fcntl(2)
                fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)  # SIGIO would end this process
                fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_RDLCK)
                fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_UNLCK)
            except OSError as error:
                if error.errno == errno.EAGAIN:
                    return None
            entry.data = file.read(found.st_size + 1)
        return entry


def _read(
    root: Path, names: Collection[str] | None = None, excluded: Collection[str] = ()
) -> dict[str, FileTreeEntry | None]:
    """Read a directory breadth first, within limits. What is not among `names` is only listed."""
    expected = defaultdict(set)
    for name in (*(names or ()), *excluded):
        for part in (Path(name), *Path(name).parents)[:-1]:
            expected[posixpath.dirname(part)].add(part.name)
    found: dict[str, FileTreeEntry | None] = {"": FileTreeEntry(directory=True, mode=0o700)}
    waiting, room_bytes = [""], 2 * TREE_MAX_BYTES
    for parent in waiting:
        guard = _unless_displaced() if parent else nullcontext()
        with guard, opened(root / parent) as safe, os.scandir(safe) as items:
            more = NAMES_MAX if names is not None else max(ENTRIES_MAX - len(found), 0) + 2
            listed = (one.name for one in items if one.name not in expected[parent])
            for child in sorted({*expected[parent], *islice(listed, more)}):
                text = os.fsencode(child).decode(errors="replace")
                name, entry = posixpath.join(parent, text), None
                is_read = len(found) <= ENTRIES_MAX if names is None else child in expected[parent]
                with suppress(FileNotFoundError):
                    if is_read and text == child and not is_within(name, excluded):
                        entry = _entry(safe / child, name, room_bytes)
                    found[name] = entry
                room_bytes -= len(entry.data) if entry else 0
                waiting += [name] if entry and entry.directory else []
    return found


def _listing(found: Mapping[str, FileTreeEntry | None]) -> dict[str, str]:
    return {name: fingerprint(entry) for name, entry in found.items() if name}
