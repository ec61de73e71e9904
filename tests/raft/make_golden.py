"""Generates the files in tests/raft/golden: `python -m tests.raft.make_golden [directory]`.

They contain the same history in every format version that must stay readable. This module writes
version 1, which the product no longer writes. The current code writes version 3, with a fixed key
and fixed salts. The version 2 files were written by the code of that version. Never regenerate the
files of a released version: a difference means that the format is broken.
"""

import asyncio
import random
import struct
import sys
import zlib
from pathlib import Path

from swarmpy.daemon.clock import SystemClock
from swarmpy.pb.raft_pb2 import RaftBallot, RaftEntry, RaftRecord, RaftSnapshotHeader
from swarmpy.raft.storage.commands import Voter, encode_members, membership
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.raft.storage.encryption import Encryption
from swarmpy.raft.storage.log import RaftLog
from swarmpy.raft.storage.log_end import LogEnd
from swarmpy.raft.storage.segments import Segments
from swarmpy.raft.storage.snapshot_file import Snapshot
from swarmpy.raft.storage.snapshots import SnapshotStore
from swarmpy.security.data_keys import DataKeys

LOG_END = LogEnd(3, 4096)
GOLDEN = Path(__file__).parent / "golden"
KEYS = DataKeys({1: bytes(range(32)), 2: bytes(range(32, 64))})
CLUSTER_ID = "goldenswarm"
MEMBERS = {"a": Voter("10.0.0.1:4242"), "b": Voter("10.0.0.2:4242")}
STATE = b"the state at entry 5"
ENTRIES = [
    (membership(MEMBERS), 2, 1),
    *((b"\x00word %d" % number, number, 2) for number in range(3, 7)),
    (b"\x00other 7", 7, 3),
]
"""The final contents of the log."""


def golden_encryption() -> Encryption:
    return Encryption(CLUSTER_ID, KEYS, random.Random(7))


class OldFile:
    """The contents of a version 1 log file."""

    def __init__(self) -> None:
        self.data = b""
        self._durable = 0

    def write(self, *records: RaftRecord) -> None:
        """Write the records as one batch and sync them."""
        for record in records:
            self.data += old_record(record.SerializeToString(), len(self.data), self._durable)
        self._durable = len(self.data)


def old_record(payload: bytes, offset: int, durable_bytes: int) -> bytes:
    position = struct.pack("<QQI", offset, durable_bytes, len(payload))
    crc = zlib.crc32(payload, zlib.crc32(position))
    return struct.pack("<4sIIQ", b"\xa5Rc\n", len(payload), crc, durable_bytes) + payload


def old_snapshot(index: int, term: int, state: bytes) -> bytes:
    header = RaftSnapshotHeader(
        index=index,
        term=term,
        members=encode_members(MEMBERS),
        state_bytes=len(state),
        state_crc32=zlib.crc32(state),
    )
    return old_record(header.SerializeToString(), 0, 0) + state


def hard_state(term: int, voted_for: str = "") -> RaftRecord:
    return RaftRecord(ballot=RaftBallot(term=term, voted_for=voted_for))


def entry(command: bytes, index: int, term: int) -> RaftRecord:
    return RaftRecord(entry=RaftEntry(index=index, term=term, command=command))


def version_1() -> dict[str, bytes]:
    """Return the contents of each version 1 file, by path."""
    first, second = OldFile(), OldFile()
    first.write(hard_state(0))
    first.write(entry(*ENTRIES[0]))
    first.write(hard_state(2, "b"))
    first.write(*(entry(b"\x00word %d" % number, number, 2) for number in range(3, 8)))
    second.write(hard_state(2, "b"))
    second.write(RaftRecord(cut_from=7), hard_state(3))
    second.write(entry(*ENTRIES[-1]))
    return {
        "log/log-0000000001": first.data,
        "log/log-0000000002": second.data,
        "snapshots/snapshot-00000000000000000005": old_snapshot(5, 2, STATE),
    }


def write_version_3(directory: Path) -> None:
    encryption = golden_encryption()
    log = RaftLog(Segments(LocalDisk(), directory / "log", 400, encryption))
    log.recover()
    log.append(*ENTRIES[0])
    log.sync_now()
    log.set_hard_state(2, "b")
    for number in range(3, 8):
        log.append(b"\x00word %d" % number, number, 2)
    log.sync_now()
    log.rotate_and_prune()
    log.truncate_from(7)
    log.set_hard_state(3, None)
    log.append(*ENTRIES[-1])
    log.sync_now()
    log.close()
    store = SnapshotStore(LocalDisk(), directory / "snapshots", SystemClock(), 8, encryption)
    store.recover()
    asyncio.run(store.save(Snapshot(5, 2, MEMBERS, [STATE]), log.file_number))


def make(directory: Path) -> None:
    """Write versions 1 and 3 into a new directory."""
    for name, data in version_1().items():
        path = directory / "version-1" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(data)
    write_version_3(directory / "version-3")


if __name__ == "__main__":
    (GOLDEN / "log-end-1").write_bytes(LOG_END.encode())
    make(Path(sys.argv[1]) if len(sys.argv) > 1 else GOLDEN)
