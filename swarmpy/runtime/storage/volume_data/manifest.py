"""The manifest of a staging copy: what it contains, so that the source can send only changes.

It lists the entries in walk order. Each is a `RECORD` and its path; a regular file continues with
one `CHUNK` for each block of its data, and `END_OF_CHUNKS`. Both sides read it as a stream.
A file that was cloned has no chunks, so none of its blocks counts as known.
"""

import stat
import struct
from collections.abc import Callable, Iterator
from contextlib import closing
from typing import Final

from xxhash import xxh3_128_digest

from swarmpy.interfaces import Clock
from swarmpy.runtime.storage.volume_data.entry import Totals
from swarmpy.runtime.storage.volume_data.syscalls import (
    read_at,
    timestamps_track_mapped_writes,
    write_back,
)
from swarmpy.runtime.storage.volume_data.tree_reader import Found, walk

CHUNK_BYTES: Final = 128 << 10
RECORD: Final = struct.Struct("<HI?QqQ")
"""The kind, the length of the path, and the `Stamp`."""
CHUNK: Final = struct.Struct("<QI16s")
"""The offset, the length and the XXH3-128 digest."""
END_OF_CHUNKS: Final = bytes(CHUNK.size)
END: Final = RECORD.pack(0xFFFF, 0, False, 0, 0, 0)
MAX_PATH_BYTES: Final = 1 << 18
TIMESTAMP_GRANULARITY_S: Final = 2.0
"""A file that changed this recently can change again without getting a new ctime."""

type Stamp = tuple[bool, int, int, int]
"""Whether any later change must alter the rest; and the source's inode number, ctime and size."""
NO_STAMP: Final[Stamp] = (False, 0, 0, 0)


def sort_key(path: bytes) -> bytes:
    """Return a key whose byte order is the walk order."""
    return path.replace(b"/", b"\0")


def record(path: bytes, kind: int, stamp: Stamp = NO_STAMP) -> bytes:
    return RECORD.pack(kind, len(path), *stamp) + path


def read_chunks(found: Found) -> Iterator[tuple[int, bytes, bytes]]:
    """Yield the offset, the `CHUNK` and the data of each block of a file, without its holes."""
    descriptor = found.open()
    for start, end in found.extents():
        offset = start
        while offset < end:
            length = min(CHUNK_BYTES - offset % CHUNK_BYTES, end - offset)
            data = read_at(descriptor, length, offset)
            yield offset, CHUNK.pack(offset, length, xxh3_128_digest(data)), data
            offset += length


def scan(root: int) -> Iterator[bytes]:
    """Yield the manifest of an existing tree, without stamps."""
    with closing(walk(root, Totals())) as tree:
        for found in tree:
            yield record(found.path, found.kind)
            if found.kind == stat.S_IFREG:
                yield from (chunk for _, chunk, _ in read_chunks(found))
                yield END_OF_CHUNKS
    yield END


class Cursor:
    """A position in a manifest. Raises ValueError or struct.error if the manifest is invalid."""

    def __init__(self, read: Callable[[int], bytes]) -> None:
        self._read = read
        self.path = b""
        self.key: bytes | None = b""
        """The `sort_key` of the current entry, or None after the last one."""
        self.kind = 0
        self.stamp = NO_STAMP
        self._has_chunks = False
        self.advance()

    def advance(self) -> None:
        while self.next_chunk():
            pass
        head = self._read(RECORD.size)
        if head == END:
            self.key = None
            return
        self.kind, length, is_reliable, inode, ctime_ns, size = RECORD.unpack(head)
        if length > MAX_PATH_BYTES:
            raise ValueError("a path is too long")
        self.path, self.stamp = self._read(length), (is_reliable, inode, ctime_ns, size)
        self.key = sort_key(self.path)
        self._has_chunks = self.kind == stat.S_IFREG

    def next_chunk(self) -> bytes:
        """Return the current file's next `CHUNK`, or b"" after its last one."""
        if self._has_chunks:
            chunk = self._read(CHUNK.size)
            if len(chunk) != CHUNK.size:
                raise ValueError("the manifest is truncated")
            if chunk != END_OF_CHUNKS:
                return chunk
            self._has_chunks = False
        return b""


class Changes:
    """Compares the regular files of a tree, in walk order, with the manifest of its copy."""

    def __init__(self, root: int, known: Cursor, clock: Clock) -> None:
        self._known = known
        self._clock = clock
        self._has_reliable_times = timestamps_track_mapped_writes(root)

    def is_unchanged(self, found: Found) -> bool:
        return self._seek(found) and self._known.stamp == (True, *_version(found))

    def stamp(self, found: Found) -> Stamp:
        """Return the stamp for content that is read after this call."""
        age_s = self._clock.now() - found.status.st_ctime
        is_reliable = self._has_reliable_times and age_s >= TIMESTAMP_GRANULARITY_S
        if is_reliable:  # a write through mmap updates the ctime only if the page was clean
            write_back(found.open(), wait=True)
        return (is_reliable, *_version(found))

    def known_chunks(self, found: Found) -> Iterator[bytes]:
        if self._seek(found):
            yield from iter(self._known.next_chunk, b"")

    def blocks(self, found: Found) -> Iterator[tuple[bytes, bytes, bool]]:
        """Yield the `CHUNK` and the data of each block, and whether the manifest has it."""
        known = self.known_chunks(found)
        old = next(known, b"")
        for offset, chunk, data in read_chunks(found):
            while old and CHUNK.unpack(old)[0] < offset:
                old = next(known, b"")
            yield chunk, data, chunk == old

    def _seek(self, found: Found) -> bool:
        key = sort_key(found.path)
        while self._known.key is not None and self._known.key < key:
            self._known.advance()
        return self._known.key == key


def _version(found: Found) -> tuple[int, int, int]:
    return found.status.st_ino, found.status.st_ctime_ns, found.status.st_size


def chunk_length(chunk: bytes) -> int:
    length: int = CHUNK.unpack(chunk)[1]
    return length
