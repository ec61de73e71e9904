"""What is written to the log at once, as the payloads of its records."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import groupby
from typing import Any, Final, TypeAlias

from swarmpy.pb.raft_pb2 import RaftBatch, RaftRecord
from swarmpy.raft.storage.commands import Entry, write_runs
from swarmpy.raft.storage.records import HEAD_BYTES, padding_bytes
from swarmpy.raft.storage.sealing import TAG_BYTES

Written: TypeAlias = Entry | RaftRecord
"""Entries are most of it: those that follow each other become one record."""

_BATCH_BYTES: Final = 1 << 20
"""More than this in commands is written as several records."""
_FIELD_BYTES: Final = 2
"""What a short field takes beside its content."""


def batches(written: list[Written]) -> Iterator[RaftBatch]:
    """Yield what is written in batches that one record of a file can hold each."""
    start = size = 0
    for end, one in enumerate(written, 1):
        if isinstance(one, tuple) and (size := size + len(one[0])) >= _BATCH_BYTES:
            yield _batch(written[start:end])
            start, size = end, 0
    if start < len(written):
        yield _batch(written[start:])


def _batch(written: Iterable[Any]) -> RaftBatch:
    batch = RaftBatch()
    for kind, alike in groupby(written, type):
        if kind is RaftRecord:
            batch.records.extend(alike)
        else:
            write_runs(alike, lambda: batch.records.add().run)
    return batch


def payload(batch: RaftBatch, offset: int) -> bytes:
    """Return a batch that is to stand at an offset of its file, padded if need be."""
    data = batch.SerializeToString()
    missing = padding_bytes(offset + HEAD_BYTES + len(data) + TAG_BYTES)
    if missing:
        data += RaftBatch(padding=bytes(max(missing - _FIELD_BYTES, 1))).SerializeToString()
    return data


def needed_for(record: RaftRecord) -> int:
    """Return the last entry that a record is needed for; 0 for one that each file begins with."""
    if record.HasField("run"):
        return record.run.first_index + len(record.run.commands) - 1
    return record.entry.index or record.base.index
