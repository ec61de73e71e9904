"""One pass of the incremental copy of a tree to another node.

The source walks its tree alongside the target's manifest, and sends one operation per entry. The
target applies them, deletes the entries of its manifest that the source passes over, and writes the
next manifest. The source requests the manifest a frame at a time, so neither side blocks the other.

A file is skipped if its stamp is unchanged. Otherwise both sides read it: the source sends the
digest of every block and the data of those that differ, and the target verifies every digest.
"""

from __future__ import annotations

import os
import stat
import struct
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import BinaryIO, Final

from xxhash import xxh3_128_digest

from swarmpy.errors import StorageCorrupt, WrongState
from swarmpy.interfaces import Clock
from swarmpy.runtime.storage.volume_data import manifest
from swarmpy.runtime.storage.volume_data.entry import Entry, Totals, quoted
from swarmpy.runtime.storage.volume_data.manifest import CHUNK, CHUNK_BYTES, Cursor, Stamp, sort_key
from swarmpy.runtime.storage.volume_data.pipe import Pipe
from swarmpy.runtime.storage.volume_data.syscalls import (
    punch_hole,
    read_at,
    timestamps_track_mapped_writes,
    write_back,
)
from swarmpy.runtime.storage.volume_data.tree_reader import Found, walk
from swarmpy.runtime.storage.volume_data.tree_writer import TreeWriter, set_metadata

VERSION: Final = 1
"""Of the operations and the manifest."""
TIMESTAMP_GRANULARITY_S: Final = 2.0
"""A file that changed this recently can change again without getting a new ctime."""
_FLUSH_AFTER_BYTES: Final = 8 << 20
"""Digests are sent after this much reading, so that the target verifies in parallel."""
_MANIFEST_FRAME_BYTES: Final = 512 << 10

_HELLO: Final = struct.Struct("<H16s")
_LENGTH: Final = struct.Struct("<I")
_XATTR: Final = struct.Struct("<HI")
_COUNT: Final = struct.Struct("<Q")
_ENTRY: Final = struct.Struct("<HHIIqIQQIII?Qq")
_MORE_MANIFEST, _UNCHANGED, _NEW, _DATA, _KEEP, _END_OF_FILE, _DONE = b"MUNDKFZ"
_CONFIRMED: Final = b"OK"


def directory_identity(status: os.stat_result) -> bytes:
    """Return a value that is equal for two nodes only if they see the same directory."""
    boot_id = Path("/proc/sys/kernel/random/boot_id").read_bytes()
    return xxh3_128_digest(b"%s %d %d" % (boot_id, status.st_dev, status.st_ino))


def _read_field(pipe: Pipe, length: int) -> bytes:
    if length > _MANIFEST_FRAME_BYTES:
        raise ValueError("a field is too long")
    return bytes(pipe.read(length))


def _encode(entry: Entry, stamp: Stamp) -> bytes:
    head = _ENTRY.pack(
        *(entry.kind, entry.mode, entry.uid, entry.gid, *divmod(entry.mtime_ns, 10**9)),
        *(entry.size, entry.device, len(entry.path), len(entry.target), len(entry.xattrs)),
        *stamp[:3],
    )
    encoded = b"%c%s%s%s" % (_NEW, head, entry.path, entry.target)
    for name, value in entry.xattrs.items():
        encoded += _XATTR.pack(len(name), len(value)) + name + value
    return encoded


def _decode(pipe: Pipe) -> tuple[Entry, Stamp]:
    fields = _ENTRY.unpack(pipe.read(_ENTRY.size))
    kind, mode, uid, gid, seconds, nanos, size, device, path_bytes, target_bytes = fields[:10]
    xattr_count, is_reliable, inode, ctime_ns = fields[10:]
    path, target = _read_field(pipe, path_bytes), _read_field(pipe, target_bytes)
    entry = Entry(path, kind, mode, uid, gid, seconds * 10**9 + nanos, size, device, target)
    for _ in range(xattr_count):
        name_bytes, value_bytes = _XATTR.unpack(pipe.read(_XATTR.size))
        name = _read_field(pipe, name_bytes)
        entry.xattrs[name] = _read_field(pipe, value_bytes)
    return entry, (is_reliable, inode, ctime_ns, size)


class Source:
    """The sending side. `run` blocks."""

    def __init__(self, root: int, pipe: Pipe, clock: Clock, totals: Totals) -> None:
        self._root = root
        self._pipe = pipe
        self._clock = clock
        self._totals = totals
        self._has_reliable_times = timestamps_track_mapped_writes(root)
        self._manifest, self._position = b"", 0
        self._unflushed_bytes = 0

    def run(self) -> None:
        pipe, totals = self._pipe, self._totals
        pipe.write(_HELLO.pack(VERSION, directory_identity(os.fstat(self._root))))
        known = Cursor(self._read_manifest)
        with closing(walk(self._root, totals)) as tree:
            for found in tree:
                totals.entries += 1
                if found.kind != stat.S_IFREG:
                    pipe.write(_encode(found.entry(), manifest.NO_STAMP))
                    continue
                key = sort_key(found.path)
                while known.key is not None and known.key < key:
                    known.advance()
                self._send_file(found, known if known.key == key else None)
        pipe.write(b"%c%s" % (_DONE, _COUNT.pack(totals.entries)))
        pipe.drain()
        if pipe.read(len(_CONFIRMED)) != _CONFIRMED:
            raise ValueError("the pass was not confirmed")

    def _read_manifest(self, length: int) -> bytes:
        while self._position + length > len(self._manifest):
            self._pipe.write(b"%c" % _MORE_MANIFEST)
            self._pipe.drain()
            frame = _read_field(self._pipe, *_LENGTH.unpack(self._pipe.read(_LENGTH.size)))
            if not frame:
                raise ValueError("the manifest is truncated")
            self._manifest, self._position = self._manifest[self._position :] + frame, 0
        self._position += length
        return self._manifest[self._position - length : self._position]

    def _send_file(self, found: Found, known: Cursor | None) -> None:
        status, pipe, totals = found.status, self._pipe, self._totals
        version = (status.st_ino, status.st_ctime_ns, status.st_size)
        if known is not None and known.stamp == (True, *version):
            totals.data_bytes += sum(map(manifest.chunk_length, iter(known.next_chunk, b"")))
            pipe.write(b"%c%s%s" % (_UNCHANGED, _LENGTH.pack(len(found.path)), found.path))
            return
        pipe.write(_encode(found.entry(), (self._will_show_changes(found), *version)))
        old = b"" if known is None else known.next_chunk()
        for offset, chunk, data in manifest.read_chunks(found):
            while known is not None and old and CHUNK.unpack(old)[0] < offset:
                old = known.next_chunk()
            totals.data_bytes += len(data)
            if chunk == old:
                self._send_digest(chunk, len(data))
            else:
                pipe.write(b"%c%s" % (_DATA, chunk))
                pipe.write(data)
                totals.sent_bytes += len(data)
        pipe.write(b"%c" % _END_OF_FILE)

    def _send_digest(self, chunk: bytes, length: int) -> None:
        self._pipe.write(b"%c%s" % (_KEEP, chunk))
        self._unflushed_bytes += length
        if self._unflushed_bytes >= _FLUSH_AFTER_BYTES:
            self._unflushed_bytes = 0
            self._pipe.flush()

    def _will_show_changes(self, found: Found) -> bool:
        """Return whether any change after this call gives the file a different ctime."""
        age_s = self._clock.now() - found.status.st_ctime
        if not self._has_reliable_times or age_s < TIMESTAMP_GRANULARITY_S:
            return False
        # A write through mmap updates the ctime only if the page was clean.
        write_back(found.open(), wait=True)
        return True


def read_hello(pipe: Pipe) -> bytes:
    """Start the target's side of a pass, and return the `directory_identity` of the source."""
    version, identity = _HELLO.unpack(pipe.read(_HELLO.size))
    if version != VERSION:
        raise WrongState(
            f"the nodes use different versions of the copy protocol ({version} and {VERSION})",
            remedy="upgrade both nodes to the same release",
        )
    return bytes(identity)


def confirm(pipe: Pipe) -> None:
    """End the target's side of a pass."""
    pipe.write(_CONFIRMED)
    pipe.drain()


class Target:
    """The receiving side, between `read_hello` and `confirm`. `run` blocks."""

    def __init__(
        self,
        writer: TreeWriter,
        pipe: Pipe,
        manifests: tuple[BinaryIO, BinaryIO],
        totals: Totals,
        on_progress: Callable[[], None],
    ) -> None:
        """`manifests` are the tree's current one, for the source, and the one to write."""
        self._writer = writer
        self._pipe = pipe
        self._old, self._new = manifests
        self._totals = totals
        self._on_progress = on_progress

    def run(self, known: Cursor) -> None:
        pipe, totals = self._pipe, self._totals
        while (operation := self._next_operation()) != _DONE:
            totals.entries += 1
            if operation == _UNCHANGED:
                totals.path = _read_field(pipe, *_LENGTH.unpack(pipe.read(_LENGTH.size)))
                self._keep_file(known)
            elif operation == _NEW:
                self._replace(*_decode(pipe), known)
            else:
                raise ValueError("unknown operation")
        while known.key is not None:
            self._writer.remove(known.path)
            _skip_subtree(known)
        if _COUNT.unpack(pipe.read(_COUNT.size)) != (totals.entries,):
            raise ValueError("the number of entries differs")
        self._new.write(manifest.END)

    def _next_operation(self) -> int:
        self._on_progress()
        while (operation := self._pipe.read(1)[0]) == _MORE_MANIFEST:
            frame = self._old.read(_MANIFEST_FRAME_BYTES)
            self._pipe.write(_LENGTH.pack(len(frame)) + frame)
            self._pipe.drain()
        return operation

    def _seek(self, known: Cursor) -> bool:
        """Delete the entries before the current path. Return whether the path is known."""
        key = sort_key(self._totals.path)
        while known.key is not None and known.key < key:
            self._writer.remove(known.path)
            _skip_subtree(known)
        return known.key == key

    def _keep_file(self, known: Cursor) -> None:
        if not self._seek(known):
            raise ValueError("an unknown file is unchanged")
        parent, name = self._writer.locate(known.path)
        status = os.lstat(name, dir_fd=parent)
        if not stat.S_ISREG(status.st_mode) or status.st_size != known.stamp[3]:
            raise self._mismatch()
        self._new.write(manifest.record(known.path, known.kind, known.stamp))
        while chunk := known.next_chunk():
            self._new.write(chunk)
            self._totals.data_bytes += manifest.chunk_length(chunk)
        self._new.write(manifest.END_OF_CHUNKS)
        known.advance()

    def _replace(self, entry: Entry, stamp: Stamp, known: Cursor) -> None:
        self._totals.path = entry.path
        is_known = self._seek(known)
        has_same_kind = is_known and known.kind == entry.kind
        if has_same_kind:
            known.advance()
        elif is_known:
            _skip_subtree(known)
        self._new.write(manifest.record(entry.path, entry.kind, stamp))
        if entry.kind != stat.S_IFREG:
            self._writer.add(entry)
            return
        descriptor = self._writer.open_file(entry.path, existing=has_same_kind)
        try:
            end = self._receive_chunks(descriptor, has_old_data=has_same_kind)
            if has_same_kind:
                os.ftruncate(descriptor, end)
            if end != entry.size:
                os.ftruncate(descriptor, entry.size)
            set_metadata(descriptor, entry)
        finally:
            os.close(descriptor)

    def _receive_chunks(self, descriptor: int, *, has_old_data: bool) -> int:
        """Write and verify a file's data, and return where it ends."""
        pipe, totals, end = self._pipe, self._totals, 0
        while (operation := self._next_operation()) != _END_OF_FILE:
            chunk = pipe.read(CHUNK.size)
            offset, length, digest = CHUNK.unpack(chunk)
            if operation not in {_DATA, _KEEP} or offset < end or not 0 < length <= CHUNK_BYTES:
                raise ValueError("invalid block")
            if has_old_data and offset > end:
                punch_hole(descriptor, end, offset)
            if operation == _DATA:
                data = pipe.read(length)
                self._writer.write(descriptor, data, offset)
                totals.sent_bytes += length
            else:
                pipe.check()
                data = read_at(descriptor, length, offset)
            if xxh3_128_digest(data) != digest:
                raise self._mismatch()
            self._new.write(chunk)
            totals.data_bytes += length
            end = offset + length
        self._new.write(manifest.END_OF_CHUNKS)
        return end

    def _mismatch(self) -> StorageCorrupt:
        return StorageCorrupt(
            f"the copy of {quoted(self._totals.path)} does not match its source",
            remedy="try again; if it happens again, check the target node's disk",
        )


def _skip_subtree(known: Cursor) -> None:
    prefix = known.path + b"/"
    known.advance()
    while known.key is not None and known.path.startswith(prefix):
        known.advance()
