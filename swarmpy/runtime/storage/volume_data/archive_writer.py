"""Writes a directory tree as a volume archive (`core/storage/volumes/archive.py`).

The standard library's tarfile cannot write sparse files or nanosecond times. Extended attributes,
ACLs and sparse files (format 1.0) use the same pax keywords as GNU tar.
"""

import hashlib
import os
import stat
from collections.abc import Callable
from contextlib import closing
from itertools import islice

from swarmpy.core.storage.volumes.archive import MARKER, VERSION, trailer
from swarmpy.runtime.storage.volume_data import acl
from swarmpy.runtime.storage.volume_data.entry import HARD_LINK, Entry, Totals, quoted
from swarmpy.runtime.storage.volume_data.syscalls import read_at
from swarmpy.runtime.storage.volume_data.tree_reader import Found, walk

BLOCK_BYTES = 512
MAX_EXTENTS = 1 << 20
"""In one file. The holes after that many are stored as zeros."""
XATTR_PREFIX = b"SCHILY.xattr."
TYPE_FLAGS = {
    stat.S_IFREG: b"0",
    HARD_LINK: b"1",
    stat.S_IFLNK: b"2",
    stat.S_IFDIR: b"5",
    stat.S_IFIFO: b"6",
}
_READ_BYTES = 256 << 10
_NAME_BYTES = 100
_MAX_ID, _MAX_NUMBER = 8**7 - 1, 8**11 - 1
"""The largest values of ustar's octal fields."""
_NO_OWNER = Entry(b"", stat.S_IFREG, 0o644)


def write_archive(root: int, output: Callable[[bytes], None], totals: Totals) -> None:
    """Blocks, and raises OSError."""
    checksum = hashlib.sha256()

    def write(data: bytes) -> None:
        checksum.update(data)
        output(data)

    write(_pax_header(b"g", {b"comment": b"%s%d" % (MARKER, VERSION)}))
    with closing(walk(root, totals)) as tree:
        devices = set()
        for found in tree:
            if found.kind not in TYPE_FLAGS or found.first_path in devices:
                totals.warn(f"skipped the device node {quoted(found.path)}")
                if found.status.st_nlink > 1:
                    devices.add(found.path)
                continue
            totals.entries += 1
            if found.kind == stat.S_IFREG:
                _write_file(found, write, totals)
            else:
                write(_headers(found.entry(), 0, {}))
    write(bytes(2 * BLOCK_BYTES))
    output(trailer(checksum.hexdigest()))
    totals.sent_bytes = totals.data_bytes


def _write_file(found: Found, write: Callable[[bytes], None], totals: Totals) -> None:
    entry, descriptor = found.entry(), found.open()
    extents = list(islice(found.extents(), MAX_EXTENTS - 1))
    if len(extents) == MAX_EXTENTS - 1:
        extents[-1] = (extents[-1][0], entry.size)
    data_bytes = sum(end - start for start, end in extents)
    if data_bytes == entry.size:
        write(_headers(entry, data_bytes, {}))
    else:
        write(_sparse_headers(entry, extents, data_bytes))
    for start, end in extents:
        for offset in range(start, end, _READ_BYTES):
            write(read_at(descriptor, min(_READ_BYTES, end - offset), offset))
    write(bytes(-data_bytes % BLOCK_BYTES))
    totals.data_bytes += data_bytes
    if os.fstat(descriptor).st_ctime_ns != found.status.st_ctime_ns:
        totals.warn(f"{quoted(entry.path)} changed while it was read")


def _sparse_headers(entry: Entry, extents: list[tuple[int, int]], data_bytes: int) -> bytes:
    """Return the headers of a sparse file and its map, which ends with the file's size."""
    lines = [b"%d\n%d\n" % (start, end - start) for start, end in extents]
    sparse_map = _padded(b"%d\n%s%d\n0\n" % (len(lines) + 1, b"".join(lines), entry.size))
    records = {
        b"GNU.sparse.major": b"1",
        b"GNU.sparse.minor": b"0",
        b"GNU.sparse.name": b"./" + entry.path,
        b"GNU.sparse.realsize": b"%d" % entry.size,
    }
    return _headers(entry, len(sparse_map) + data_bytes, records) + sparse_map


def _headers(entry: Entry, size: int, records: dict[bytes, bytes]) -> bytes:
    name = b"./" + entry.path + (b"/" if entry.path and entry.kind == stat.S_IFDIR else b"")
    target = b"./" + entry.target if entry.kind == HARD_LINK else entry.target
    if records:  # a reader without sparse support must not extract the map as the file
        name = (b"./GNUSparseFile.0/" + entry.path.rpartition(b"/")[2])[:_NAME_BYTES]
    names = (b"path", name), (b"linkpath", target)
    records.update((key, text) for key, text in names if len(text) > _NAME_BYTES)
    numbers = (
        (b"uid", entry.uid, _MAX_ID),
        (b"gid", entry.gid, _MAX_ID),
        (b"size", size, _MAX_NUMBER),
    )
    records.update((key, b"%d" % value) for key, value, limit in numbers if value > limit)
    sign = b"-" if entry.mtime_ns < 0 else b""
    records[b"mtime"] = b"%s%d.%09d" % (sign, *divmod(abs(entry.mtime_ns), 10**9))
    for key, value in entry.xattrs.items():
        records[XATTR_PREFIX + key.replace(b"%", b"%25").replace(b"=", b"%3D")] = value
        if key in acl.PAX_KEYS:
            records[acl.PAX_KEYS[key]] = acl.to_text(value)
    return _pax_header(b"x", records) + _ustar(name, TYPE_FLAGS[entry.kind], size, entry, target)


def _pax_header(flag: bytes, records: dict[bytes, bytes]) -> bytes:
    lines = []
    for key, value in records.items():
        length = len(key) + len(value) + 3
        length += len(str(length + len(str(length))))  # the length counts its own digits
        lines.append(b"%d %s=%s\n" % (length, key, value))
    body = b"".join(lines)
    return _ustar(b"./PaxHeader", flag, len(body), _NO_OWNER, b"") + _padded(body)


def _ustar(name: bytes, flag: bytes, size: int, entry: Entry, target: bytes) -> bytes:
    """Return a header block. A value that does not fit is in the preceding pax header."""
    before = b"%s%07o\0%07o\0%07o\0%011o\0%011o\0" % (
        name[:_NAME_BYTES].ljust(_NAME_BYTES, b"\0"),
        entry.mode,
        min(entry.uid, _MAX_ID),
        min(entry.gid, _MAX_ID),
        size if size <= _MAX_NUMBER else 0,
        min(max(entry.mtime_ns // 10**9, 0), _MAX_NUMBER),
    )
    after = flag + target[:_NAME_BYTES].ljust(_NAME_BYTES, b"\0") + b"ustar\x0000"
    checksum = sum(before) + 8 * ord(" ") + sum(after)
    return _padded(b"%s%06o\0 %s" % (before, checksum, after))


def _padded(data: bytes) -> bytes:
    return data + bytes(-len(data) % BLOCK_BYTES)
