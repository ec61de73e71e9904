"""Reads one log segment in any supported format version."""

from dataclasses import dataclass
from pathlib import Path

from swarmpy.pb.raft_pb2 import RaftBatch, RaftRecord
from swarmpy.raft.storage import errors, old_format
from swarmpy.raft.storage.encryption import Encryption
from swarmpy.raft.storage.file_header import FileHeader, read_header
from swarmpy.raft.storage.records import RecordKind, decrypt_record, intact_records, is_torn


@dataclass(frozen=True, slots=True)
class LogFile:
    """The records of a segment up to `end`. Anything after that is a torn tail."""

    records: list[RaftRecord]
    end: int
    is_old: bool
    previous_bytes: int | None = None
    """The size of the previous segment, as recorded in this segment's header."""


def read_log_file(
    data: bytes, path: Path, encryption: Encryption, before: LogFile | None, *, is_last: bool
) -> LogFile:
    """Parse a segment. `before` is the previous segment.

    Raises:
        StorageCorrupt: synced data is damaged, or the file does not belong at this position.
    """
    header = read_header(data, path, encryption)
    if header is not None:
        return _read(data, path, header, is_last=is_last)
    if not data.startswith(old_format.MAGIC):
        raise errors.damaged(path, 0)
    if before is not None and not before.is_old:
        raise errors.older_after_newer(path)
    records, end = old_format.read_log(data)
    if end < len(data) and not (is_last and old_format.is_torn(data, end)):
        raise errors.damaged(path, end)
    return LogFile(records, end, is_old=True)


def _read(data: bytes, path: Path, header: FileHeader, *, is_last: bool) -> LogFile:
    records: list[RaftRecord] = []
    offset, number = len(header.data), -1
    for record in intact_records(data, offset):
        batch = decrypt_record(data, record, header.cipher)
        if batch is None or record.kind != RecordKind.BATCH or record.number <= number:
            raise errors.altered(path, offset)
        records.extend(RaftBatch.FromString(batch).records)
        offset, number = record.end, record.number
    has_first = number >= 0  # a segment is created atomically with its first record
    if not has_first or (offset < len(data) and not (is_last and is_torn(data, offset))):
        raise errors.damaged(path, offset)
    return LogFile(records, offset, is_old=False, previous_bytes=header.content.previous_bytes)
