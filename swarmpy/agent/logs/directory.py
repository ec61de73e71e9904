"""Stores the files of retained logs within the node's limits, and records what was deleted.

    <owner id>/<workload key>_<first ms>_<last ms>_<task id>_<container key>_<part>.log
    <owner id>/gaps.v1

A file's modification time is when it was retained. The names carry what the limits need, so there
is no index in memory or on disk. All methods block, and one thread must make all changes.
"""

import hashlib
import os
import re
import shutil
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from google.protobuf.message import DecodeError

from swarmpy.agent.logs.file_format import EncodedBlock, encode_file, read_origin
from swarmpy.core.container.logs.retention import StoredLog, eviction_order
from swarmpy.errors import StorageCorrupt
from swarmpy.interfaces import Disk
from swarmpy.pb.retained_logs_pb2 import (
    LOG_GAP_REASON_EXPIRED,
    LOG_GAP_REASON_SPACE,
    LogGap,
    LogGapReason,
    LogGaps,
    LogOrigin,
)

LIMIT_BYTES: Final = 1 << 30
FILE_MIN_BYTES: Final = 32 << 10
"""A smaller file counts as this size, which limits the number of files."""
TRIM_RATIO: Final = 0.95
"""Files are deleted down to this share of the limit, so that few writes need a listing."""
GAPS_FILE: Final = "gaps.v1"
GAPS_MAX: Final = 200
"""For each owner. Beyond it, the oldest are forgotten."""

_OWNER_ID: Final = re.compile(r"[\w-]+")
_FILE_NAME: Final = re.compile(r"([0-9a-f]+)_(\d+)_(\d+)_.+_(\d+)\.log")


class LogDirectory:
    """Its methods raise OSError."""

    def __init__(
        self, path: Path, disk: Disk, spare_bytes: Callable[[], int], limit_bytes: int = LIMIT_BYTES
    ) -> None:
        """`spare_bytes` returns the disk's free space above its reserve, which may be negative."""
        self._path = path
        self._disk = disk
        self._spare_bytes = spare_bytes
        self._limit_bytes = limit_bytes
        self._used_bytes: int | None = None
        """None until the first listing. It is too high after a file was replaced."""
        self._oldest_ms: int | None = None
        """When the oldest file was retained."""

    def path_of(self, file: StoredLog) -> Path:
        return self._directory(file.owner_id) / file.name

    def owner_ids(self) -> list[str]:
        return [name for name in self._disk.list_dir(self._path) if _OWNER_ID.fullmatch(name)]

    def files(self, owner_id: str, task_id: str = "") -> list[StoredLog]:
        """Return the files of an owner, or those of one of its tasks."""
        directory, files = self._directory(owner_id), []
        for name in self._disk.list_dir(directory):
            found = _FILE_NAME.fullmatch(name)
            if found is None or (task_id and f"_{task_id}_" not in name):
                continue
            with suppress(FileNotFoundError):
                status = (directory / name).stat()
                file = StoredLog(
                    owner_id=owner_id,
                    name=name,
                    workload_key=found[1],
                    first_ms=int(found[2]),
                    last_ms=int(found[3]),
                    part=int(found[4]),
                    retained_ms=status.st_mtime_ns // 1_000_000,
                    size_bytes=max(status.st_size, FILE_MIN_BYTES),
                )
                files.append(file)
        return files

    def gaps(self, owner_id: str) -> list[LogGap]:
        try:
            data = self._disk.read(self._directory(owner_id) / GAPS_FILE)
            return list(LogGaps.FromString(data).gaps)
        except FileNotFoundError, DecodeError:
            return []

    def has_space(self) -> bool:
        return self._spare_bytes() > 0

    def write(
        self, origin: LogOrigin, part: int, blocks: Sequence[EncodedBlock], now_ms: int
    ) -> None:
        """Store a part of a container's log atomically. Storing it again replaces the file."""
        origin.first_ms = min(block.first_ms for block in blocks)
        origin.last_ms = max(block.last_ms for block in blocks)
        name = (
            f"{_key(origin.workload)}_{origin.first_ms}_{origin.last_ms}_"
            f"{origin.task_id}_{_key(origin.container)}_{part:06}.log"
        )
        path, data = self._directory(origin.owner_id) / name, encode_file(origin, blocks)
        self._disk.make_dir(path.parent)
        self._disk.replace(path, data)
        os.utime(path, ns=(now_ms * 1_000_000, now_ms * 1_000_000))
        if self._used_bytes is not None:
            self._used_bytes += max(len(data), FILE_MIN_BYTES)
        self._oldest_ms = min(self._oldest_ms or now_ms, now_ms)
        self.trim(expired_before_ms=0)

    def add_gaps(self, owner_id: str, gaps: Iterable[LogGap]) -> None:
        """Record missing periods. Those of one workload and reason are merged."""
        merged: dict[tuple[str, int], LogGap] = {}
        for gap in (*self.gaps(owner_id), *gaps):
            known = merged.setdefault((gap.workload, gap.reason), gap)
            known.first_ms = min(known.first_ms, gap.first_ms)
            known.last_ms = max(known.last_ms, gap.last_ms)
        newest = sorted(merged.values(), key=lambda gap: gap.last_ms)[-GAPS_MAX:]
        directory = self._directory(owner_id)
        self._disk.make_dir(directory)
        self._disk.replace(directory / GAPS_FILE, LogGaps(gaps=newest).SerializeToString())

    def remove_owners(self, owner_ids: Collection[str]) -> None:
        for owner_id in self.owner_ids():
            if owner_id in owner_ids:
                self._used_bytes = None
                shutil.rmtree(self._directory(owner_id))

    def trim(self, expired_before_ms: int) -> None:
        """Delete the expired files, and then as many as the size limit and the disk require."""
        has_expired = self._oldest_ms is not None and self._oldest_ms < expired_before_ms
        used_bytes = self._used_bytes
        is_within_limit = used_bytes is not None and used_bytes <= self._allowed_bytes(used_bytes)
        if is_within_limit and not has_expired:
            return
        self._remove_unfinished()
        files = {file for owner_id in self.owner_ids() for file in self.files(owner_id)}
        expired = {file for file in files if file.retained_ms < expired_before_ms}
        self._delete(expired, LOG_GAP_REASON_EXPIRED)
        files -= expired
        evicted = self._excess(files)
        self._delete(evicted, LOG_GAP_REASON_SPACE)
        files -= evicted
        self._used_bytes = sum(file.size_bytes for file in files)
        self._oldest_ms = min((file.retained_ms for file in files), default=None)

    def _allowed_bytes(self, used_bytes: int) -> int:
        return max(0, min(self._limit_bytes, used_bytes + self._spare_bytes()))

    def _excess(self, files: Collection[StoredLog]) -> set[StoredLog]:
        used_bytes = sum(file.size_bytes for file in files)
        allowed_bytes = self._allowed_bytes(used_bytes)
        excess: set[StoredLog] = set()
        if used_bytes <= allowed_bytes:
            return excess
        for file in eviction_order(files):
            excess.add(file)
            used_bytes -= file.size_bytes
            if used_bytes <= allowed_bytes * TRIM_RATIO:
                break
        return excess

    def _delete(self, files: Iterable[StoredLog], reason: LogGapReason.ValueType) -> None:
        """The gaps are recorded afterwards, because a full disk has no space for them before."""
        gaps = defaultdict[str, list[LogGap]](list)
        for file in files:
            gap = LogGap(reason=reason, first_ms=file.first_ms, last_ms=file.last_ms)
            with suppress(OSError, StorageCorrupt):
                gap.workload = read_origin(self.path_of(file)).workload
            gaps[file.owner_id].append(gap)
            self.path_of(file).unlink(missing_ok=True)
        for owner_id, added in gaps.items():
            self.add_gaps(owner_id, added)

    def _remove_unfinished(self) -> None:
        """Remove the temporary files of writes during which the daemon was killed."""
        for path in self._path.glob("*/*.new"):
            path.unlink()

    def _directory(self, owner_id: str) -> Path:
        if not _OWNER_ID.fullmatch(owner_id):
            raise OSError(f"invalid owner of logs {owner_id!r}")
        return self._path / owner_id


def _key(name: str) -> str:
    """Return a short substitute for a name that may be too long for a file name."""
    return hashlib.sha256(name.encode()).hexdigest()[:12]
