"""In-memory copies of a manager's Raft files, with operations that corrupt them.

    whole()     log files from entry 1, and a snapshot at entry 20
    trimmed()   the same, without the files before entry 15
    ahead()     the same as trimmed(), with preallocated zeros in the last file

Entries 2 to 40 are durable. One more was written, but not acknowledged, when the power failed.
"""

import asyncio
import random
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache
from pathlib import Path

import google_crc32c

from swarmpy.raft.storage.commands import NO_OP_COMMAND
from swarmpy.raft.storage.encryption import Encryption
from swarmpy.raft.storage.file_header import read_header
from swarmpy.raft.storage.log import RaftLog
from swarmpy.raft.storage.records import HEAD_BYTES, Record, intact_records
from swarmpy.raft.storage.recovery import recover
from swarmpy.raft.storage.segments import Segments
from swarmpy.raft.storage.snapshot_file import Snapshot
from swarmpy.raft.storage.snapshots import SnapshotStore
from swarmpy.security.data_keys import DataKeys
from tests.raft.make_golden import MEMBERS, OldFile, entry, hard_state, old_snapshot
from tests.support.fakes.clock import VirtualClock
from tests.support.fakes.faulty_disk import FaultyDisk
from tests.support.fakes.virtual_loop import VirtualLoop

LOG = Path("/raft/log")
SNAPSHOTS = Path("/raft/snapshots")
DURABLE = 40
"""Index of the last entry that was synced."""
SNAPSHOT_INDEX = 20
KEYS = DataKeys({1: bytes(range(32))})
WORD_BYTES = 40


def encryption_of(cluster_id: str = "swarm1", keys: DataKeys = KEYS, seed: int = 1) -> Encryption:
    return Encryption(cluster_id, keys, random.Random(seed))


def word(index: int) -> str:
    return f"word {index} ".ljust(WORD_BYTES, ".")


def words_up_to(index: int) -> list[str]:
    return [word(number) for number in range(2, index + 1)]


def state_up_to(index: int) -> bytes:
    return "\n".join(words_up_to(index)).encode()


def make_disk() -> tuple[FaultyDisk, VirtualClock]:
    loop = VirtualLoop()
    loop.close()
    clock = VirtualClock(loop)
    return FaultyDisk(random.Random(1), clock), clock


class ManagerFiles:
    """File contents by path, with methods to select and corrupt files."""

    def __init__(self, files: dict[Path, bytes]) -> None:
        self.files = files

    # --- selecting files

    @property
    def logs(self) -> list[Path]:
        return sorted(path for path in self.files if path.parent == LOG)

    @property
    def last(self) -> Path:
        return self.logs[-1]

    @property
    def middle(self) -> Path:
        return self.logs[1]

    @property
    def snapshot(self) -> Path:
        return max(path for path in self.files if path.parent == SNAPSHOTS)

    def records(self, path: Path) -> list[Record]:
        header = read_header(self.files[path], path, encryption_of())
        assert header is not None
        return list(intact_records(self.files[path], len(header.data)))

    # --- corrupting files

    def flip(self, path: Path, offset: int, bit: int = 3) -> None:
        data = bytearray(self.files[path])
        data[offset] ^= 1 << bit
        self.files[path] = bytes(data)

    def truncate(self, path: Path, size: int) -> None:
        self.files[path] = self.files[path][:size]

    def append(self, path: Path, data: bytes) -> None:
        self.files[path] += data

    def put(self, path: Path, offset: int, data: bytes) -> None:
        old = self.files[path]
        self.files[path] = old[:offset] + data + old[offset + len(data) :]

    def zero(self, path: Path, start: int, end: int) -> None:
        self.put(path, start, bytes(end - start))

    def remove(self, *paths: Path) -> None:
        for path in paths:
            del self.files[path]

    def swap(self, one: Path, other: Path) -> None:
        self.files[one], self.files[other] = self.files[other], self.files[one]

    def copy(self, path: Path, to: Path) -> None:
        self.files[to] = self.files[path]

    def bytes_of(self, path: Path, record: Record) -> bytes:
        return self.files[path][record.offset : record.end]

    def forge(self, path: Path, offset: int, change: Callable[[bytearray], None]) -> None:
        """Modify a record and recompute its checksums, which a disk fault would not do."""
        data = bytearray(self.files[path])
        change(data)
        length = int.from_bytes(data[offset + 4 : offset + 8], "little")
        body = data[offset + HEAD_BYTES : offset + HEAD_BYTES + length]
        place = bytes(data[offset : offset + 24]) + offset.to_bytes(8, "little")
        crcs = google_crc32c.value(place), google_crc32c.value(bytes(body))
        data[offset + 24 : offset + 32] = b"".join(crc.to_bytes(4, "little") for crc in crcs)
        self.files[path] = bytes(data)

    def forge_version(self, path: Path, version: int) -> None:
        """Change a file's format version and keep its header valid."""
        data = bytearray(self.files[path])
        data[8:10] = version.to_bytes(2, "little")
        length = int.from_bytes(data[10:12], "little")
        crc = google_crc32c.value(bytes(data[:12] + data[16 : 16 + length]))
        data[12:16] = crc.to_bytes(4, "little")
        self.files[path] = bytes(data)


@dataclass(frozen=True, slots=True)
class Start:
    """The state that a manager recovered at startup."""

    words: list[str]
    files: dict[Path, bytes]


def start(files: dict[Path, bytes], encryption: Encryption | None = None) -> Start:
    """Recover from these files as RaftNode does. Raises StorageCorrupt."""
    disk, clock = make_disk()
    for directory in (LOG, SNAPSHOTS):
        disk.make_dir(directory)
    for path, data in files.items():
        disk.replace(path, data)
    encryption = encryption or encryption_of(seed=2)
    log = RaftLog(Segments(disk, LOG, 600, encryption))
    snapshot = recover(log, SnapshotStore(disk, SNAPSHOTS, clock, 300, encryption), keep=5)
    words = b"".join(snapshot.state).decode().split("\n") if snapshot else []
    begins = snapshot.index + 1 if snapshot else 2
    for command, index, _ in log.entries:
        if index >= begins and command != NO_OP_COMMAND:
            words.append(command[1:].decode())
    log.close()
    return Start(words, _files(disk))


@cache
def _made(
    cluster_id: str, keys: tuple[tuple[int, bytes], ...], ahead_bytes: int = 0
) -> dict[Path, bytes]:
    return asyncio.run(_make(encryption_of(cluster_id, DataKeys(dict(keys))), ahead_bytes))


async def _make(encryption: Encryption, ahead_bytes: int) -> dict[Path, bytes]:
    disk, _ = make_disk()
    log = RaftLog(Segments(disk, LOG, 600, encryption, ahead_bytes))
    log.recover()
    for index in range(2, DURABLE + 1):
        log.append(b"\x00" + word(index).encode(), index, 1)
        log.sync_now()
        log.rotate_and_prune()
        if index == SNAPSHOT_INDEX:
            store = SnapshotStore(disk, SNAPSHOTS, _Now(), 300, encryption)
            store.recover()
            state = [state_up_to(index)]
            await store.save(Snapshot(index, 1, MEMBERS, state), log.file_number)
    log.append(b"\x00" + word(DURABLE + 1).encode(), DURABLE + 1, 1)
    log.write_out()
    return _files(disk)


class _Now:
    """A clock whose `sleep` returns immediately."""

    def now(self) -> float:
        return 0.0

    def monotonic(self) -> float:
        return 0.0

    async def sleep(self, seconds: float) -> None: ...


def whole(encryption: Encryption | None = None) -> ManagerFiles:
    encryption = encryption or encryption_of()
    made = _made(encryption.cluster_id, tuple(encryption.keys.keys.items()))
    return ManagerFiles(dict(made))


def trimmed() -> ManagerFiles:
    files = whole()
    files.remove(*files.logs[:2])
    return files


def ahead() -> ManagerFiles:
    files = ManagerFiles(dict(_made("swarm1", tuple(KEYS.keys.items()), 5000)))
    files.remove(*files.logs[:2])
    return files


def old() -> ManagerFiles:
    """Return the same history in format version 1: two log files and a snapshot."""
    first, second = OldFile(), OldFile()
    first.write(hard_state(0))
    second.write(hard_state(1))
    for index in range(2, DURABLE + 1):
        file = first if index <= 30 else second
        file.write(entry(b"\x00" + word(index).encode(), index, 1))
    name = f"snapshot-{SNAPSHOT_INDEX:020d}"
    snapshot = old_snapshot(SNAPSHOT_INDEX, 1, state_up_to(SNAPSHOT_INDEX))
    return ManagerFiles(
        {
            LOG / "log-0000000001": first.data,
            LOG / "log-0000000002": second.data,
            SNAPSHOTS / name: snapshot,
        }
    )


def upgraded() -> ManagerFiles:
    """Return the version 1 files, followed by a version 2 file with one more entry."""
    disk, clock = make_disk()
    for directory in (LOG, SNAPSHOTS):
        disk.make_dir(directory)
    for path, data in old().files.items():
        disk.replace(path, data)
    encryption = encryption_of(seed=3)
    log = RaftLog(Segments(disk, LOG, 600, encryption))
    recover(log, SnapshotStore(disk, SNAPSHOTS, clock, 300, encryption), keep=5)
    log.append(b"\x00" + word(DURABLE + 1).encode(), DURABLE + 1, 1)
    log.sync_now()
    log.close()
    return ManagerFiles(_files(disk))


def _files(disk: FaultyDisk) -> dict[Path, bytes]:
    return {
        directory / name: disk.read(directory / name)
        for directory in (LOG, SNAPSHOTS)
        for name in disk.list_dir(directory)
    }
