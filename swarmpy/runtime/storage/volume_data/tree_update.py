"""Applies one pass to a copy of a tree, and writes the copy's next manifest."""

import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager
from typing import BinaryIO

from swarmpy.errors import StorageCorrupt
from swarmpy.runtime.storage.volume_data import manifest
from swarmpy.runtime.storage.volume_data.entry import Entry, quoted
from swarmpy.runtime.storage.volume_data.manifest import CHUNK, Cursor, Stamp, sort_key
from swarmpy.runtime.storage.volume_data.syscalls import punch_hole
from swarmpy.runtime.storage.volume_data.tree_writer import TreeWriter, set_metadata


class FileUpdate:
    """Takes the blocks of one file in order. What lies between them becomes a hole."""

    def __init__(
        self, writer: TreeWriter, descriptor: int, new: BinaryIO, *, has_old_data: bool
    ) -> None:
        self.descriptor = descriptor
        self.end = 0
        """The offset up to which the file is up to date."""
        self._writer = writer
        self._new = new
        self._has_old_data = has_old_data

    def keep(self, chunk: bytes) -> None:
        """Record a block that the file already has."""
        offset, length, _ = CHUNK.unpack(chunk)
        if self._has_old_data and offset > self.end:
            punch_hole(self.descriptor, self.end, offset)
        self._new.write(chunk)
        self.end = offset + length

    def write(self, chunk: bytes, data: bytes | memoryview) -> None:
        self._writer.write(self.descriptor, data, CHUNK.unpack(chunk)[0])
        self.keep(chunk)


class TreeUpdate:
    """Takes the source's entries in walk order, and deletes those that are passed over.

    Methods block. They raise OSError, and ValueError if the entries do not fit the manifest.
    """

    def __init__(self, writer: TreeWriter, known: Cursor, new: BinaryIO) -> None:
        self._writer = writer
        self._known = known
        self._new = new

    def keep_file(self, path: bytes) -> int:
        """Record an unchanged file, and return the total length of its recorded blocks."""
        known = self._known
        if not self._seek(path):
            raise ValueError("an unknown file is unchanged")
        parent, name = self._writer.locate(path)
        status = os.lstat(name, dir_fd=parent)
        if not stat.S_ISREG(status.st_mode) or status.st_size != known.stamp[3]:
            raise mismatch(path)
        self._new.write(manifest.record(path, known.kind, known.stamp))
        data_bytes = 0
        while chunk := known.next_chunk():
            self._new.write(chunk)
            data_bytes += manifest.chunk_length(chunk)
        self._new.write(manifest.END_OF_CHUNKS)
        known.advance()
        return data_bytes

    def add(self, entry: Entry) -> None:
        """Create anything but a regular file."""
        self._replace(entry, manifest.NO_STAMP)
        self._writer.add(entry)

    @contextmanager
    def changed_file(self, entry: Entry, stamp: Stamp) -> Iterator[FileUpdate]:
        has_old_data = self._replace(entry, stamp)
        descriptor = self._writer.open_file(entry.path, existing=has_old_data)
        try:
            file = FileUpdate(self._writer, descriptor, self._new, has_old_data=has_old_data)
            yield file
            self._new.write(manifest.END_OF_CHUNKS)
            if has_old_data:
                os.ftruncate(descriptor, file.end)
            if file.end != entry.size:
                os.ftruncate(descriptor, entry.size)
            set_metadata(descriptor, entry)
        finally:
            os.close(descriptor)

    def finish(self) -> None:
        while self._known.key is not None:
            self._remove_current()
        self._new.write(manifest.END)

    def _replace(self, entry: Entry, stamp: Stamp) -> bool:
        """Record an entry. Return whether the copy has one of the same path and kind."""
        is_known = self._seek(entry.path)
        has_same_kind = is_known and self._known.kind == entry.kind
        if has_same_kind:
            self._known.advance()
        elif is_known:
            self._skip_subtree()
        self._new.write(manifest.record(entry.path, entry.kind, stamp))
        return has_same_kind

    def _seek(self, path: bytes) -> bool:
        """Delete the entries before a path. Return whether the path is known."""
        key = sort_key(path)
        while self._known.key is not None and self._known.key < key:
            self._remove_current()
        return self._known.key == key

    def _remove_current(self) -> None:
        self._writer.remove(self._known.path)
        self._skip_subtree()

    def _skip_subtree(self) -> None:
        known = self._known
        prefix = known.path + b"/"
        known.advance()
        while known.key is not None and known.path.startswith(prefix):
            known.advance()


def mismatch(path: bytes) -> StorageCorrupt:
    return StorageCorrupt(
        f"the copy of {quoted(path)} does not match its source",
        remedy="try again; if it happens again, check the target node's disk",
    )
