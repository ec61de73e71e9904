"""The record format of log and snapshot files, and the batching of log writes into records.

    magic 3 | kind 1 | length 4 | durable bytes 8 | number 8 | head crc32c 4 | body crc32c 4 | body

The head checksum also covers the record's offset, so bytes copied from elsewhere are not a valid
record. The body is encrypted with `number` as the nonce, and authenticated together with its head,
offset and file (see encryption.py). Heads are not encrypted, so a torn tail can be distinguished
from corruption without a key:

- "Durable bytes" is the synced length of the file when the record was written. If a later record
  shows that a broken one had been synced, the file is corrupt.
- Otherwise the tail is torn if the file ends within the record, or if one of the record's sectors
  was never written and reads as zeros. A tail of only zeros is preallocated space. A crash can do
  nothing else to unsynced data, so anything else is corruption.
"""

import struct
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from enum import IntEnum
from itertools import groupby
from typing import Any, Final

import google_crc32c

from swarmpy.pb.raft_pb2 import RaftBatch, RaftRecord
from swarmpy.raft.storage.commands import Entry, write_runs
from swarmpy.raft.storage.encryption import TAG_BYTES, FileCipher

PAYLOAD_MAX_BYTES: Final = 128 << 20
MAGIC: Final = b"\xa5Rr"
_HEAD: Final = struct.Struct("<3sBIQQ")
_CRC: Final = struct.Struct("<I")
_OFFSET: Final = struct.Struct("<Q")
HEAD_BYTES: Final = _HEAD.size + 2 * _CRC.size
SECTOR_BYTES: Final = 512
"""The unit that a disk writes atomically."""
_UNWRITTEN_BYTES: Final = 16
"""This many zeros at the edge of a sector cannot be a coincidence."""


def padding_bytes(end: int) -> int:
    """Return the minimum padding for a record that would end at file offset `end`.

    The next record starts there. If either had fewer than _UNWRITTEN_BYTES in a sector, recovery
    could not detect whether a crash left that sector unwritten.
    """
    over = end % SECTOR_BYTES
    if 0 < over < _UNWRITTEN_BYTES:
        return _UNWRITTEN_BYTES - over
    if over > SECTOR_BYTES - _UNWRITTEN_BYTES:
        return SECTOR_BYTES + _UNWRITTEN_BYTES - over
    return 0


class RecordKind(IntEnum):
    BATCH = 1
    """A batch of log records."""
    CHUNK = 2
    """A chunk of a snapshot's state."""
    END = 3
    """The last record of a snapshot."""


@dataclass(frozen=True, slots=True)
class Record:
    """A record with a valid head. Its body may be missing or damaged."""

    kind: int
    number: int
    durable_bytes: int
    body_crc: int
    offset: int
    start: int
    end: int

    @property
    def payload_bytes(self) -> int:
        return self.end - self.start - TAG_BYTES


def encode_record(
    cipher: FileCipher,
    kind: RecordKind,
    number: int,
    payload: bytes,
    offset: int,
    durable_bytes: int = 0,
) -> bytes:
    """Encrypt and encode a record that will be written at `offset`."""
    assert len(payload) <= PAYLOAD_MAX_BYTES, len(payload)
    head = _HEAD.pack(MAGIC, kind, len(payload) + TAG_BYTES, durable_bytes, number)
    associated_data = head + _OFFSET.pack(offset)
    body = cipher.encrypt(number, associated_data, payload)
    crcs = _CRC.pack(google_crc32c.value(associated_data)) + _CRC.pack(google_crc32c.value(body))
    return head + crcs + body


def record_at(data: bytes, offset: int) -> Record | None:
    """Return the record at `offset`, or None if there is no complete and valid head."""
    if offset + HEAD_BYTES > len(data) or not data.startswith(MAGIC, offset):
        return None
    associated_data = data[offset : offset + _HEAD.size] + _OFFSET.pack(offset)
    (head_crc,) = _CRC.unpack_from(data, offset + _HEAD.size)
    if head_crc != google_crc32c.value(associated_data):
        return None
    _, kind, length, durable_bytes, number = _HEAD.unpack_from(data, offset)
    (body_crc,) = _CRC.unpack_from(data, offset + _HEAD.size + _CRC.size)
    start = offset + HEAD_BYTES
    return Record(kind, number, durable_bytes, body_crc, offset, start, start + length)


def is_intact(data: bytes, record: Record) -> bool:
    """Return whether the record's body is complete and matches its checksum."""
    if record.end > len(data):
        return False
    return bool(record.body_crc == google_crc32c.value(data[record.start : record.end]))


def decrypt_record(data: bytes, record: Record, cipher: FileCipher) -> bytes | None:
    """Decrypt an intact record's payload. Returns None if authentication fails."""
    head = data[record.offset : record.offset + _HEAD.size]
    associated_data = head + _OFFSET.pack(record.offset)
    return cipher.decrypt(record.number, associated_data, data[record.start : record.end])


def intact_records(data: bytes, offset: int) -> Iterator[Record]:
    """Yield the records from `offset` up to the first one that is not intact."""
    record = record_at(data, offset)
    while record is not None and is_intact(data, record):
        yield record
        record = record_at(data, record.end)


def is_torn(data: bytes, offset: int) -> bool:
    """Return whether a crash can explain the lack of an intact record at `offset`."""
    if was_durable(data, offset):
        return False
    record = record_at(data, offset)
    end = offset + HEAD_BYTES if record is None else record.end
    return end > len(data) or _has_unwritten_sector(data, offset, end)


def was_durable(data: bytes, offset: int) -> bool:
    """Return whether a later record proves that the data at `offset` had been synced."""
    position = data.find(MAGIC, offset + 1)
    while position >= 0:
        record = record_at(data, position)
        if record is not None and record.durable_bytes > offset:
            return True
        position = data.find(MAGIC, position + 1)
    return False


def _has_unwritten_sector(data: bytes, start: int, end: int) -> bool:
    """Return whether a sector in the range is zero from `start` (or its beginning) to its end."""
    while start < end:
        stop = min(start - start % SECTOR_BYTES + SECTOR_BYTES, len(data))
        if stop - start >= _UNWRITTEN_BYTES and not data[start:stop].strip(b"\0"):
            return True
        start = stop
    return False


type QueuedItem = Entry | RaftRecord
"""An item queued for the log. Most are entries; consecutive ones are encoded as one run."""

_BATCH_BYTES: Final = 1 << 20
"""Commands beyond this size are split across several records."""
_FIELD_BYTES: Final = 2
"""The protobuf overhead of a short field."""


def batches(written: list[QueuedItem]) -> Iterator[RaftBatch]:
    """Split queued items into batches that each fit into one record."""
    start = size = 0
    for end, item in enumerate(written, 1):
        if isinstance(item, tuple) and (size := size + len(item[0])) >= _BATCH_BYTES:
            yield _batch(written[start:end])
            start, size = end, 0
    if start < len(written):
        yield _batch(written[start:])


def _batch(written: Iterable[Any]) -> RaftBatch:
    batch = RaftBatch()
    for kind, group in groupby(written, type):
        if kind is RaftRecord:
            batch.records.extend(group)
        else:
            write_runs(group, lambda: batch.records.add().run)
    return batch


def encode_batch(batch: RaftBatch, offset: int) -> bytes:
    """Serialize a batch that will be written at `offset`, with padding if needed."""
    data = batch.SerializeToString()
    missing = padding_bytes(offset + HEAD_BYTES + len(data) + TAG_BYTES)
    if missing:
        data += RaftBatch(padding=bytes(max(missing - _FIELD_BYTES, 1))).SerializeToString()
    return data


def last_index_of(record: RaftRecord) -> int:
    """Return the highest log index that depends on a record, or 0 if none does."""
    if record.HasField("run"):
        return record.run.first_index + len(record.run.commands) - 1
    return record.entry.index or record.base.index
