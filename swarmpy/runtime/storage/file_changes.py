"""Finds the files that have changed below some paths since a baseline was taken.

The kernel sets an inode's ctime with every change, and no program can set it back. So a file with
an older ctime is unchanged, and such a directory has the same entries. The baseline only serves to
explain newer ctimes: a new owner or mode, a lock file that is gone again, or the same content. It
may therefore be incomplete, which bounds the time that it adds to a task's start.
"""

import asyncio
import errno
import hashlib
import json
import os
import stat
import time
from collections import deque
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple

from swarmpy.core.storage.binds.delivery import is_within
from swarmpy.pb.objects_pb2 import DataChanges
from swarmpy.runtime.storage.survey import MOUNTS, file_system_type
from swarmpy.runtime.storage.volume_tree import HANDLE, descriptor_path

FORMAT: Final = 1
BASELINE_S: Final = 0.25
COMPARISON_S: Final = 9.0
MAX_ENTRIES: Final = 20_000
MAX_HASHED_BYTES: Final = 64 << 20
MAX_NAMED_FILES: Final = 5
TICK_NS: Final = 10_000_000
"""File times can lag behind the clock by one timer tick."""
SECOND_NS: Final = 1_000_000_000
LOCAL_FILE_SYSTEMS: Final = frozenset(
    {"bcachefs", "btrfs", "ext2", "ext3", "ext4", "f2fs", "overlay", "tmpfs", "xfs", "zfs"}
)
"""Those whose ctimes come from this host's kernel."""
Narrow = Callable[[], dict[str, list[str]]]
"""Returns, for some resolved host paths, the only parts that have a task's data at the moment."""
Delivered = Callable[[], Collection[str]]
"""Returns the resolved paths whose present state is the result of a delivery, and not of a task."""


class Entry(NamedTuple):
    inode: tuple[int, int]
    mode: int
    owner: tuple[int, int]
    size: int
    mtime_ns: int
    ctime_ns: int


def _entry(found: os.stat_result) -> Entry:
    inode, owner = (found.st_dev, found.st_ino), (found.st_uid, found.st_gid)
    return Entry(inode, found.st_mode, owner, found.st_size, found.st_mtime_ns, found.st_ctime_ns)


class FileBaseline:
    """Implements `DataBaseline`."""

    def __init__(self, narrow: Narrow, delivered: Delivered) -> None:
        self._delivered = delivered
        self._narrow, self._watched = narrow, dict[str, list[str]]()
        self._offset_ns = _clock_offset_ns()
        self._since_ns = time.time_ns() - TICK_NS
        self._roots: list[tuple[str, str]] = []
        self._entries: dict[str, Entry] = {}
        self._listed: set[str] = set()
        """The directories with all their entries in the baseline."""
        self._digests: dict[str, bytes] = {}

    @classmethod
    async def take(
        cls,
        mounts: Sequence[tuple[str, str]],
        narrow: Narrow = dict,
        saved: bytes = b"",
        delivered: Delivered = set,
    ) -> FileBaseline:
        """`mounts` are pairs of a target and a host path. Raises OSError."""
        baseline = cls(narrow, delivered)
        await asyncio.to_thread(
            lambda: baseline._load(saved) if saved else baseline._record(mounts)
        )
        return baseline

    async def dump(self) -> bytes:
        header = [FORMAT, self._since_ns, self._offset_ns, self._roots, self._watched]
        files = [self._entries, sorted(self._listed), self._digests]
        return (await asyncio.to_thread(json.dumps, header + files, default=bytes.hex)).encode()

    def _load(self, saved: bytes) -> None:
        version, *header, entries, listed, digests = json.loads(saved)
        if version != FORMAT:
            raise OSError(errno.ENOTSUP, "a later release has recorded the earlier files")
        self._since_ns, self._offset_ns, self._roots, self._watched = header
        for path, (inode, mode, owner, *rest) in entries.items():
            self._entries[path] = Entry(tuple(inode), mode, tuple(owner), *rest)
        self._listed = set(listed)
        self._digests = {path: bytes.fromhex(text) for path, text in digests.items()}

    async def compare(self, shared_targets: Collection[str]) -> DataChanges:
        return await asyncio.to_thread(self._compare, shared_targets)

    def _record(self, mounts: Sequence[tuple[str, str]]) -> None:
        self._watched = self._narrow()
        deadline_s, room = time.monotonic() + BASELINE_S, MAX_HASHED_BYTES
        self._roots = [(target, os.path.realpath(path)) for target, path in mounts]
        self._entries = {root: _entry(os.lstat(root)) for _, root in self._roots}
        with suppress(TimeoutError):
            for path, entry in _walk(list(self._entries), deadline_s, self._listed):
                self._entries[path] = entry
                if len(self._entries) >= MAX_ENTRIES:
                    break
            for path, entry in sorted(self._entries.items(), key=lambda item: item[1].size):
                if not stat.S_ISDIR(entry.mode) and (room := room - entry.size) >= 0:
                    with suppress(FileNotFoundError):
                        self._digests[path] = _digest(path, entry, deadline_s)

    def _compare(self, shared_targets: Collection[str]) -> DataChanges:
        deadline_s, changes = time.monotonic() + COMPARISON_S, DataChanges()
        now = self._narrow()
        delivered = self._delivered()
        for target, root in self._roots:
            watched = self._watched.get(root, [""]) + now.get(root, [])
            changed = self._changed(root, deadline_s, may_grow=target in shared_targets)
            for path in (one for one in changed if is_within(one, watched)) if watched else ():
                if path in delivered:
                    continue
                name = os.fsencode(target + path.removeprefix(root)).decode(errors="replace")
                changes.files.append("".join(x if x.isprintable() else "?" for x in name[:200]))
                if len(changes.files) == MAX_NAMED_FILES:
                    return changes
        low_ns, high_ns = _clock_offset_ns()
        directories = {path for path, one in self._entries.items() if stat.S_ISDIR(one.mode)}
        has_stepped = low_ns > self._offset_ns[1] or high_ns < self._offset_ns[0]
        if has_stepped and directories - self._listed:  # a complete baseline needs no clock
            changes.error = "the node has rebooted or its clock was set meanwhile"
        return changes

    def _changed(self, root: str, deadline_s: float, *, may_grow: bool) -> Iterator[str]:
        missing = {path for path in self._entries if f"{path}/".startswith(f"{root}/")}
        known = set(self._listed)
        for path, now in _walk([root], deadline_s, set()):
            missing.discard(path)
            if path in self._entries:
                if not self._is_same(path, now, deadline_s):
                    yield path
            elif path.rpartition("/")[0] not in known:
                if self._is_recent(now):
                    yield path
            elif stat.S_ISDIR(now.mode):
                known.add(path)  # it is new, and so is everything in it
            elif not may_grow:
                yield path
        yield from sorted(missing)

    def _is_same(self, path: str, now: Entry, deadline_s: float) -> bool:
        before = self._entries[path]
        if stat.S_IFMT(before.mode) != stat.S_IFMT(now.mode):
            return False
        if path in self._digests:
            return now.size == before.size and _digest(path, now, deadline_s) == self._digests[path]
        if path in self._listed or now == before:
            return True
        has_new_access = (now.mode, now.owner) != (before.mode, before.owner)
        expected = before._replace(mode=now.mode, owner=now.owner, ctime_ns=now.ctime_ns)
        return has_new_access and now == expected

    def _is_recent(self, entry: Entry) -> bool:
        resolution_ns = 0 if entry.ctime_ns % SECOND_NS else SECOND_NS  # ext4 with small inodes
        return entry.ctime_ns + resolution_ns >= self._since_ns


def _clock_offset_ns() -> tuple[int, int]:
    """Return bounds for the wall clock minus the monotonic one. Only a step changes that."""
    before, monotonic, after = time.time_ns(), time.monotonic_ns(), time.time_ns()
    return before - monotonic, after - monotonic


def _walk(roots: Sequence[str], deadline_s: float, listed: set[str]) -> Iterator[tuple[str, Entry]]:
    """Yield files, links and directories, breadth first. Add finished directories to `listed`."""
    directories, devices = deque[tuple[str, Entry]](), set[int]()

    def visit(path: str, entry: Entry) -> Iterator[tuple[str, Entry]]:
        _check_time(deadline_s)
        if stat.S_IFMT(entry.mode) not in {stat.S_IFDIR, stat.S_IFREG, stat.S_IFLNK}:
            return
        if entry.inode[0] not in devices:
            kind = file_system_type(path, MOUNTS.read_text(errors="surrogateescape"))
            if kind not in LOCAL_FILE_SYSTEMS:
                raise OSError(errno.ENOTSUP, f"file times on {kind} are not reliable")
            devices.add(entry.inode[0])
        if stat.S_ISDIR(entry.mode):
            directories.append((path, entry))
        yield path, entry

    for root in roots:
        yield from visit(root, _entry(os.lstat(root)))
    while directories:
        path, entry = directories.popleft()
        with suppress(FileNotFoundError), _opened(path, entry) as safe, os.scandir(safe) as items:
            for item in items:
                with suppress(FileNotFoundError):  # another task may be using the directory
                    yield from visit(f"{path}/{item.name}", _entry(os.lstat(item)))
            listed.add(path)


@contextmanager
def _opened(path: str, entry: Entry) -> Iterator[Path]:
    """Yield a path to the listed inode, which a container cannot redirect with a symbolic link."""
    descriptor = os.open(path, HANDLE)
    try:
        found = _entry(os.fstat(descriptor))
        if (found.inode, stat.S_IFMT(found.mode)) != (entry.inode, stat.S_IFMT(entry.mode)):
            raise OSError(errno.ESTALE, "a file was replaced while it was read")
        yield descriptor_path(descriptor)
    finally:
        os.close(descriptor)


def _digest(path: str, entry: Entry, deadline_s: float) -> bytes:
    _check_time(deadline_s)
    if stat.S_ISLNK(entry.mode):
        return os.fsencode(Path(path).readlink())
    digest = hashlib.sha256()
    with _opened(path, entry) as safe, safe.open("rb", buffering=0) as file:
        while chunk := file.read(1 << 18):
            _check_time(deadline_s)
            digest.update(chunk)
    return digest.digest()


def _check_time(deadline_s: float) -> None:
    if time.monotonic() > deadline_s:
        raise TimeoutError
