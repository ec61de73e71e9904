"""The snapshot file format: the state in encrypted chunks, followed by the snapshot's metadata.

    header | CHUNK 0 | CHUNK 1 | ... | END(RaftSnapshotHeader)

Each chunk is bound to its number and offset, and only the last record is an END. A file that is
truncated, or whose chunks were swapped, dropped or repeated, is therefore rejected.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from itertools import accumulate
from pathlib import Path

import google_crc32c

from swarmpy.pb.raft_pb2 import RaftSnapshotHeader
from swarmpy.raft.storage import errors, old_format
from swarmpy.raft.storage.commands import Members, decode_members, encode_members
from swarmpy.raft.storage.encryption import Encryption
from swarmpy.raft.storage.file_header import FileHeader, make_header, read_header
from swarmpy.raft.storage.records import (
    Record,
    RecordKind,
    decrypt_record,
    encode_record,
    intact_records,
)


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The state after entry `index` was applied."""

    index: int
    term: int
    members: Members
    state: Iterable[bytes]
    """The serialized state in pieces. It may be iterable only once."""

    @staticmethod
    def of(header: RaftSnapshotHeader, state: Iterable[bytes]) -> Snapshot:
        return Snapshot(header.index, header.term, decode_members(header.members), state)


class SnapshotFileWriter:
    """Encodes a snapshot file. The returned bytes must be written in call order."""

    def __init__(self, encryption: Encryption, name: str, log_number: int) -> None:
        header = make_header(encryption, name, log_number=log_number)
        self.head = header.data
        """The file header."""
        self._cipher = header.cipher
        self._offset = len(header.data)
        self._number = 0
        self._state_bytes = 0
        self._crc = 0

    def chunk(self, data: bytes) -> bytes:
        """Return the record that holds the next part of the state."""
        self._crc = google_crc32c.extend(self._crc, data)
        self._state_bytes += len(data)
        return self._record(RecordKind.CHUNK, data)

    def end(self, snapshot: Snapshot) -> bytes:
        """Return the last record."""
        header = RaftSnapshotHeader(
            index=snapshot.index,
            term=snapshot.term,
            members=encode_members(snapshot.members),
            state_bytes=self._state_bytes,
            state_crc32c=self._crc,
        )
        return self._record(RecordKind.END, header.SerializeToString(deterministic=True))

    def _record(self, kind: RecordKind, payload: bytes) -> bytes:
        record = encode_record(self._cipher, kind, self._number, payload, self._offset)
        self._number += 1
        self._offset += len(record)
        return record


class StoredSnapshot:
    """A snapshot read from its file. Chunks are decrypted on demand."""

    def __init__(
        self,
        header: RaftSnapshotHeader,
        starts: list[int],
        chunk: Callable[[int], bytes],
        log_number: int,
    ) -> None:
        self.header = header
        self.log_number = log_number
        """The number of the newest log segment when the snapshot was started."""
        self._starts = starts
        self._chunk = chunk

    def piece(self, offset: int, max_bytes: int) -> bytes:
        """Return up to `max_bytes` of the state from an offset on. Raises StorageCorrupt."""
        if offset >= self.header.state_bytes:
            return b""
        number = bisect_right(self._starts, offset) - 1
        within = offset - self._starts[number]
        return self._chunk(number)[within : within + max_bytes]

    def state(self) -> Iterator[bytes]:
        """Yield all of the state. Raises StorageCorrupt."""
        for number in range(len(self._starts)):
            yield self._chunk(number)


def read_snapshot(data: bytes, path: Path, encryption: Encryption) -> StoredSnapshot | None:
    """Parse a snapshot file. Returns None if it is unfinished or fails a checksum.

    Raises:
        StorageCorrupt: it was altered, or has the wrong version, swarm, name or key.
    """
    header = read_header(data, path, encryption)
    if header is None:
        return _read_old(data)
    chunks: list[Record] = []
    for record in intact_records(data, len(header.data)):
        if record.number != len(chunks):
            raise errors.altered(path, record.offset)
        if record.kind == RecordKind.END and record.end == len(data):
            return _finished(data, path, header, chunks, record)
        chunks.append(record)
    return None


def _finished(
    data: bytes, path: Path, header: FileHeader, chunks: list[Record], end: Record
) -> StoredSnapshot:
    def payload(record: Record, kind: RecordKind) -> bytes:
        plain = decrypt_record(data, record, header.cipher) if record.kind == kind else None
        if plain is None:
            raise errors.altered(path, record.offset)
        return plain

    content = RaftSnapshotHeader.FromString(payload(end, RecordKind.END))
    starts = [0, *accumulate(record.payload_bytes for record in chunks)]
    if starts.pop() != content.state_bytes:
        raise errors.altered(path, end.offset)
    return StoredSnapshot(
        content,
        starts,
        lambda number: payload(chunks[number], RecordKind.CHUNK),
        header.content.log_number,
    )


def _read_old(data: bytes) -> StoredSnapshot | None:
    old = old_format.read_snapshot(data)
    if old is None:
        return None
    header, state = old
    header.state_crc32c = google_crc32c.value(state)
    return StoredSnapshot(header, [0], lambda _: state, log_number=1)


def load_verified(stored: StoredSnapshot, path: Path) -> Snapshot:
    """Decrypt and verify the whole snapshot. Raises StorageCorrupt if it was altered."""
    state = list(stored.state())
    if crc_of(state) != stored.header.state_crc32c:
        raise errors.altered(path, 0)
    return Snapshot.of(stored.header, state)


def crc_of(pieces: Iterable[bytes]) -> int:
    crc = 0
    for piece in pieces:
        crc = google_crc32c.extend(crc, piece)
    return int(crc)
