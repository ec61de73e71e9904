"""The segment files of the write-ahead log. Only the newest grows; older ones are removed whole.

    log-0000000001  log-0000000002  log-0000000003   <- records are appended here
    `--- synced, never written again ----'

    header | batch(hard state) | batch | batch ...      one batch per write

Only the last segment may end in a torn record or in preallocated zeros. Each segment starts with
the hard state, so that older ones can be removed without losing a vote, and with the previous
segment's size, so that truncation is detected. That prefix is created atomically. The first write
after a restart starts a new segment; encryption.py explains why.
"""

import asyncio
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import structlog

from swarmpy.interfaces import AppendFile, Disk
from swarmpy.pb.raft_pb2 import RaftBallot, RaftBatch, RaftRecord
from swarmpy.raft.storage import errors, log_end
from swarmpy.raft.storage.disk import make_durable
from swarmpy.raft.storage.encryption import Encryption
from swarmpy.raft.storage.file_header import FileHeader, make_header
from swarmpy.raft.storage.log_end import LogEnd
from swarmpy.raft.storage.log_file import LogFile, read_log_file
from swarmpy.raft.storage.records import (
    QueuedItem,
    RecordKind,
    batches,
    encode_batch,
    encode_record,
    last_index_of,
)

log = structlog.get_logger()

_NAME: Final = re.compile(r"log-(\d{10})")


@dataclass(slots=True)
class _Segment:
    number: int
    path: Path
    size: int
    last_index: int = 0
    """The highest entry index or log base that was ever written to it."""


@dataclass(slots=True)
class _OpenSegment:
    """The segment that is open for appending."""

    file: AppendFile
    header: FileHeader
    durable_bytes: int
    next_number: int
    """The next nonce. It also advances for records whose write failed."""


class Segments:
    """The write-ahead log. Call `recover` first. A failed write raises and changes nothing."""

    def __init__(
        self,
        disk: Disk,
        directory: Path,
        segment_bytes: int,
        encryption: Encryption,
        ahead_bytes: int = 0,
    ) -> None:
        self.directory = directory
        self._disk = disk
        self._segment_bytes = segment_bytes
        self._encryption = encryption
        self._ahead_bytes = ahead_bytes
        self._segments: list[_Segment] = []
        self._queued: list[QueuedItem] = []
        """Items that have not been written yet."""
        self._open: _OpenSegment | None = None
        self._syncing_bytes = 0

    # --- recovery

    def recover(self) -> Iterator[RaftRecord]:
        """Yield every record in order and truncate a torn tail. The records end up durable.

        Raises:
            StorageCorrupt: a file is missing, foreign, or damaged in its synced part.
        """
        self._disk.make_dir(self.directory)
        end = LogEnd()
        if log_end.FILE_NAME in self._disk.list_dir(self.directory):
            end = LogEnd.decode(self._disk.read(self.directory / log_end.FILE_NAME))
        names = [n for n in self._disk.list_dir(self.directory) if _NAME.fullmatch(n)]
        before: LogFile | None = None
        for name in names:
            path = self.directory / name
            data = self._disk.read(path)
            number = int(name.removeprefix("log-"))
            if self._segments and number != self.newest_number + 1:
                raise errors.missing_before(path)
            file = read_log_file(data, path, self._encryption, before, is_last=name == names[-1])
            self._check_size_before(file)
            if number == end.segment and file.end < end.size_bytes:
                raise errors.truncated(path, end.size_bytes)
            if not file.end:
                self._disk.remove(path)
                break
            self._truncate_tail(path, data, file.end)
            self._segments.append(_Segment(number, path, file.end))
            yield from self._track_last_index(file.records)
            before = file
        if self.newest_number < end.segment:
            raise errors.truncated(self.directory / f"log-{end.segment:010d}", end.size_bytes)
        if self._segments:
            make_durable(self._disk, self._segments[-1].path)

    def _check_size_before(self, file: LogFile) -> None:
        if self._segments and file.previous_bytes is not None:
            before = self._segments[-1]
            if before.size != file.previous_bytes:
                raise errors.resized(before.path, before.size, file.previous_bytes)

    def _truncate_tail(self, path: Path, data: bytes, end: int) -> None:
        torn = data[end:].rstrip(b"\0")
        if torn:
            log.warning("raft_log_tail_truncated", path=str(path), bytes=len(torn))
        if end < len(data):
            self._disk.truncate(path, end)

    def _track_last_index(self, records: list[RaftRecord]) -> Iterator[RaftRecord]:
        segment = self._segments[-1]
        for record in records:
            segment.last_index = max(segment.last_index, last_index_of(record))
            yield record

    def new_log_id(self) -> int:
        """Return a random nonzero 64-bit log id."""
        return self._encryption.rng.getrandbits(64) | 1

    # --- writing

    def put(self, *written: QueuedItem) -> None:
        """Queue entries or another record for the next `write_out`."""
        self._queued += written

    def discard_last(self, count: int) -> None:
        """Discard the last `count` queued items."""
        assert 0 < count <= len(self._queued)
        del self._queued[-count:]

    @property
    def has_queued(self) -> bool:
        """Whether any items are queued."""
        return bool(self._queued)

    def write_out(self, hard_state: RaftBallot) -> None:
        """Write the queued items, of which there must be at least one, in a single append.

        The first write after a restart starts a new segment with `hard_state`.
        """
        if self._open is None:
            self.start_segment(hard_state)
        file, segment = self._current()
        written = list(batches(self._queued))
        encoded = self._encode(file, written, segment.size)
        file.file.append(encoded)
        segment.size += len(encoded)
        for batch in written:
            segment.last_index = max(segment.last_index, *map(last_index_of, batch.records))
        self._queued.clear()

    def _encode(self, file: _OpenSegment, written: Sequence[RaftBatch], offset: int) -> bytes:
        pieces: list[bytes] = []
        for batch in written:
            data = encode_batch(batch, offset)
            number, file.next_number = file.next_number, file.next_number + 1
            cipher = file.header.cipher
            pieces.append(
                encode_record(cipher, RecordKind.BATCH, number, data, offset, file.durable_bytes)
            )
            offset += len(pieces[-1])
        return b"".join(pieces)

    def begin_sync(self) -> asyncio.Future[None]:
        """Start a sync, one at a time. Call `synced` when the future resolves."""
        file, segment = self._current()
        self._syncing_bytes = segment.size
        return file.file.sync()

    def synced(self) -> None:
        """Record that the last sync has completed."""
        file, _ = self._current()
        file.durable_bytes = max(file.durable_bytes, self._syncing_bytes)

    def sync_now(self) -> None:
        if self._open is not None:
            file, segment = self._current()
            file.file.sync_now()
            file.durable_bytes = segment.size

    @property
    def is_full(self) -> bool:
        """Whether to start a new segment, because this one is large or uses an old data key."""
        if self._open is None or self._queued:
            return False
        if self._segments[-1].size >= self._segment_bytes:
            return True
        return self._open.header.content.data_key_id != self._encryption.keys.newest_id

    def start_segment(self, hard_state: RaftBallot) -> None:
        """Sync the current segment and start a new one. No sync may be in progress."""
        self._finish()
        number = self.newest_number + 1
        previous_bytes = self._segments[-1].size if self._segments else 0
        path = self.directory / f"log-{number:010d}"
        header = make_header(self._encryption, path.name, previous_bytes=previous_bytes)
        first = encode_batch(RaftBatch(records=[RaftRecord(ballot=hard_state)]), len(header.data))
        data = header.data + encode_record(
            header.cipher, RecordKind.BATCH, 0, first, len(header.data)
        )
        self._disk.replace(path, data)
        file = self._disk.append_to(path, self._ahead_bytes)
        self.close()
        self._segments.append(_Segment(number, path, len(data)))
        self._open = _OpenSegment(file, header, durable_bytes=len(data), next_number=1)

    def _finish(self) -> None:
        """Trim the open segment's preallocated zeros. It stays writable in case there is no space
        for a new one.
        """
        if self._open is not None:
            file, segment = self._current()
            file.file.trim()
            file.durable_bytes = segment.size

    def remove_below(self, index: int) -> None:
        """Remove the oldest files as long as all their entries are below `index`."""
        while len(self._segments) > 1 and self._segments[0].last_index < index:
            self._disk.remove(self._segments.pop(0).path)

    def close(self) -> None:
        if self._open is not None:
            self._open.file.close()
            self._open = None

    @property
    def newest_number(self) -> int:
        """The number of the last segment, or 0 if there is none."""
        return self._segments[-1].number if self._segments else 0

    @property
    def durable_end(self) -> LogEnd:
        """How far the log is synced. It is valid between `recover` and `close`."""
        size = self._segments[-1].size if self._open is None else self._open.durable_bytes
        return LogEnd(self.newest_number, size)

    def _current(self) -> tuple[_OpenSegment, _Segment]:
        assert self._open is not None, "nothing was written yet"
        return self._open, self._segments[-1]
