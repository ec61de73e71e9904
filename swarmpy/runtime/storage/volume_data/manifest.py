"""The manifest of a staging copy: what it contains, so that the source can send only changes.

It lists the entries in walk order. Each is a `RECORD` and its path; a regular file continues with
one `CHUNK` for each block of its data, and `END_OF_CHUNKS`. Both sides read it as a stream.
"""

from __future__ import annotations

import stat
import struct
from collections.abc import Callable, Iterator
from contextlib import closing
from typing import Final, TypeAlias

from xxhash import xxh3_128_digest

from swarmpy.runtime.storage.volume_data.entry import Totals
from swarmpy.runtime.storage.volume_data.syscalls import read_at
from swarmpy.runtime.storage.volume_data.tree_reader import Found, walk

CHUNK_BYTES: Final = 128 << 10
RECORD: Final = struct.Struct("<HI?QqQ")
"""The kind, the length of the path, and the `Stamp`."""
CHUNK: Final = struct.Struct("<QI16s")
"""The offset, the length and the XXH3-128 digest."""
END_OF_CHUNKS: Final = bytes(CHUNK.size)
END: Final = RECORD.pack(0xFFFF, 0, False, 0, 0, 0)
MAX_PATH_BYTES: Final = 1 << 18

Stamp: TypeAlias = tuple[bool, int, int, int]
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


def chunk_length(chunk: bytes) -> int:
    length: int = CHUNK.unpack(chunk)[1]
    return length
