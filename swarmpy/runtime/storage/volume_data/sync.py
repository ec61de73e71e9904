"""One pass of the incremental copy of a tree to another node.

The source walks its tree alongside the target's manifest, and sends one operation per entry. The
target applies them, deletes the entries of its manifest that the source passes over, and writes the
next manifest. The source requests the manifest a frame at a time, so neither side blocks the other.

A file is skipped if its stamp is unchanged. Otherwise both sides read it: the source sends the
digest of every block and the data of those that differ, and the target verifies every digest.
"""

import os
import stat
import struct
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import BinaryIO, Final

from xxhash import xxh3_128_digest

from swarmpy.errors import WrongState
from swarmpy.interfaces import Clock
from swarmpy.runtime.storage.volume_data import manifest
from swarmpy.runtime.storage.volume_data.entry import Entry, Totals
from swarmpy.runtime.storage.volume_data.manifest import CHUNK, CHUNK_BYTES, Changes, Cursor, Stamp
from swarmpy.runtime.storage.volume_data.pipe import Pipe
from swarmpy.runtime.storage.volume_data.syscalls import read_at
from swarmpy.runtime.storage.volume_data.tree_reader import Found, walk
from swarmpy.runtime.storage.volume_data.tree_update import FileUpdate, TreeUpdate, mismatch

VERSION: Final = 1
"""Of the operations and the manifest."""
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
        self._manifest, self._position = b"", 0
        self._unflushed_bytes = 0

    def run(self) -> None:
        pipe, totals = self._pipe, self._totals
        pipe.write(_HELLO.pack(VERSION, directory_identity(os.fstat(self._root))))
        changes = Changes(self._root, Cursor(self._read_manifest), self._clock)
        with closing(walk(self._root, totals)) as tree:
            for found in tree:
                totals.entries += 1
                if found.kind != stat.S_IFREG:
                    pipe.write(_encode(found.entry(), manifest.NO_STAMP))
                    continue
                self._send_file(found, changes)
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

    def _send_file(self, found: Found, changes: Changes) -> None:
        pipe, totals = self._pipe, self._totals
        if changes.is_unchanged(found):
            totals.data_bytes += sum(map(manifest.chunk_length, changes.known_chunks(found)))
            pipe.write(b"%c%s%s" % (_UNCHANGED, _LENGTH.pack(len(found.path)), found.path))
            return
        pipe.write(_encode(found.entry(), changes.stamp(found)))
        for chunk, data, is_known in changes.blocks(found):
            totals.data_bytes += len(data)
            if is_known:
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
        update: TreeUpdate,
        pipe: Pipe,
        old: BinaryIO,
        totals: Totals,
        on_progress: Callable[[], None],
    ) -> None:
        """`old` is the tree's current manifest, for the source."""
        self._update = update
        self._pipe = pipe
        self._old = old
        self._totals = totals
        self._on_progress = on_progress

    def run(self) -> None:
        pipe, totals = self._pipe, self._totals
        while (operation := self._next_operation()) != _DONE:
            totals.entries += 1
            if operation == _UNCHANGED:
                totals.path = _read_field(pipe, *_LENGTH.unpack(pipe.read(_LENGTH.size)))
                totals.data_bytes += self._update.keep_file(totals.path)
            elif operation == _NEW:
                self._replace(*_decode(pipe))
            else:
                raise ValueError("unknown operation")
        if _COUNT.unpack(pipe.read(_COUNT.size)) != (totals.entries,):
            raise ValueError("the number of entries differs")

    def _next_operation(self) -> int:
        self._on_progress()
        while (operation := self._pipe.read(1)[0]) == _MORE_MANIFEST:
            frame = self._old.read(_MANIFEST_FRAME_BYTES)
            self._pipe.write(_LENGTH.pack(len(frame)) + frame)
            self._pipe.drain()
        return operation

    def _replace(self, entry: Entry, stamp: Stamp) -> None:
        self._totals.path = entry.path
        if entry.kind != stat.S_IFREG:
            self._update.add(entry)
            return
        with self._update.changed_file(entry, stamp) as file:
            self._receive_chunks(file)

    def _receive_chunks(self, file: FileUpdate) -> None:
        """Write and verify a file's data."""
        pipe, totals = self._pipe, self._totals
        while (operation := self._next_operation()) != _END_OF_FILE:
            chunk = bytes(pipe.read(CHUNK.size))
            offset, length, digest = CHUNK.unpack(chunk)
            if (
                operation not in {_DATA, _KEEP}
                or offset < file.end
                or not 0 < length <= CHUNK_BYTES
            ):
                raise ValueError("invalid block")
            if operation == _DATA:
                data = pipe.read(length)
                file.write(chunk, data)
                totals.sent_bytes += length
            else:
                pipe.check()
                data = read_at(file.descriptor, length, offset)
                file.keep(chunk)
            if xxh3_128_digest(data) != digest:
                raise mismatch(totals.path)
            totals.data_bytes += length
