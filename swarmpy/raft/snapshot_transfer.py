"""Sends a snapshot to a follower, one chunk at a time.

leader   ── header, chunk(offset 0) ──>   follower
         <── next_offset ──────────────           each reply requests the next chunk;
         ── header, chunk(offset n) ──>           without a reply, the chunk is resent

Every chunk carries the header (index, term, checksum) that identifies its snapshot. A transfer can
therefore resume after a broken link, and also under a new leader that has the same snapshot.
"""

from dataclasses import dataclass, field

from swarmpy.pb.raft_pb2 import RaftSnapshotChunk, RaftSnapshotHeader
from swarmpy.raft.storage.snapshot_file import Snapshot, StoredSnapshot, crc_of


@dataclass(slots=True)
class OutgoingSnapshot:
    """A snapshot that is being sent to one follower."""

    stored: StoredSnapshot
    chunk_bytes: int
    offset: int = 0
    sent_at: float = float("-inf")

    @property
    def index(self) -> int:
        return self.stored.header.index

    def chunk(self) -> RaftSnapshotChunk:
        """Return the chunk that the follower needs next. Raises StorageCorrupt."""
        data = self.stored.piece(self.offset, self.chunk_bytes)
        return RaftSnapshotChunk(offset=self.offset, data=data, header=self.stored.header)

    def seek(self, next_offset: int) -> bool:
        """Move to the requested offset. Returns False if it is unchanged or out of range."""
        if next_offset == self.offset or next_offset > self.stored.header.state_bytes:
            return False
        self.offset = next_offset
        return True

    def link_broke(self) -> None:
        """Mark the in-flight chunk to be resent immediately."""
        if not self.is_complete:
            self.sent_at = float("-inf")

    @property
    def is_complete(self) -> bool:
        """Whether the follower has acknowledged the whole snapshot."""
        was_sent = self.sent_at > float("-inf")
        return was_sent and self.offset >= self.stored.header.state_bytes


@dataclass(slots=True)
class IncomingSnapshot:
    """A snapshot that is being received. A chunk of a different snapshot replaces it."""

    max_bytes: int
    header: RaftSnapshotHeader | None = None
    """The header of the snapshot being received."""
    pieces: list[bytes] = field(default_factory=list)
    size: int = 0

    def add_chunk(self, chunk: RaftSnapshotChunk) -> int:
        """Add a chunk and return the next offset to request."""
        if self.header != chunk.header:
            self._reset(chunk.header)
        fits = self.size + len(chunk.data) <= min(chunk.header.state_bytes, self.max_bytes)
        if chunk.offset == self.size and chunk.data and fits:
            self.pieces.append(chunk.data)
            self.size += len(chunk.data)
        return self.size

    def finish(self) -> Snapshot | None:
        """Return the complete snapshot, or None if its checksum is wrong, and reset."""
        header, pieces = self.header, self.pieces
        assert header is not None
        self._reset(None)
        if crc_of(pieces) != header.state_crc32c:
            return None
        return Snapshot.of(header, pieces)

    def _reset(self, header: RaftSnapshotHeader | None) -> None:
        self.header = header
        self.pieces = []
        self.size = 0
