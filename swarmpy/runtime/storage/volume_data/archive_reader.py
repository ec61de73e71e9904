"""Unpacks a volume archive, or a plain ustar, pax or GNU tar archive, also with gzip or zstd.

The standard library's tarfile takes some damaged headers for the end of the archive, and reads
extended headers of any size into memory. This reader reports both.
"""

import gzip
import hashlib
import os
import re
import stat
import zlib
from collections.abc import Callable, Iterator
lazy from compression import zstd

from swarmpy.core.storage.volumes.archive import MARKER, TRAILER_BYTES, VERSION, trailer
from swarmpy.errors import InvalidInput, StorageCorrupt
from swarmpy.runtime.storage.volume_data import acl
from swarmpy.runtime.storage.volume_data.archive_writer import (
    BLOCK_BYTES,
    MAX_EXTENTS,
    TYPE_FLAGS,
    XATTR_PREFIX,
)
from swarmpy.runtime.storage.volume_data.entry import HARD_LINK, Entry, Totals, UnsafePath, quoted
from swarmpy.runtime.storage.volume_data.tree_writer import TreeWriter, set_metadata
from swarmpy.system.magic_numbers import GZIP_MAGIC, is_zstd

type ReadSome = Callable[[int], bytes | memoryview]
"""Returns at most that many bytes, and none only at the end."""
type Records = dict[bytes, bytes]

MAX_HEADER_BYTES = 16 << 20
"""For the extended headers of one entry, which hold its names and extended attributes."""
_READ_BYTES = 1 << 20
_MAX_ID, _MAX_SIZE = 2**32 - 2, 2**63 - 1
_ZERO_BLOCK = bytes(BLOCK_BYTES)
_KINDS = {flag: kind for kind, flag in TYPE_FLAGS.items()} | dict.fromkeys(
    (b"\0", b"7", b"S"), stat.S_IFREG
)
_GNU_LONG_NAMES = {b"L": b"path", b"K": b"linkpath"}
_COMPRESSORS = {b"\xfd7zXZ\0": "xz", b"BZh9": "bzip2"}
_LINUX_XATTR_NAMESPACES = (b"user.", b"trusted.", b"security.", b"system.", b"btrfs.")
_APPLE_RECORDS = (XATTR_PREFIX + b"com.apple.", b"LIBARCHIVE.xattr.com.apple.")
_TIME = re.compile(rb"(-?)(\d{1,18})(?:\.(\d*))?")
_REMEDY = "use another copy of the backup"


def read_archive(read_some: ReadSome, writer: TreeWriter, totals: Totals) -> None:
    """Write all entries and verify the archive. Blocks.

    Raises:
        InvalidInput: it is not an archive, or has an entry that is not allowed.
        StorageCorrupt: it is truncated or damaged.
        OSError: an entry cannot be written.
    """
    try:
        _Reader(_decompressed(read_some), writer, totals).run()
    except EOFError:
        raise StorageCorrupt("the archive is truncated", remedy=_REMEDY) from None
    except (gzip.BadGzipFile, zlib.error) as error:
        raise _damaged(f"its gzip data is invalid ({error})") from None
    except zstd.ZstdError as error:
        raise _damaged(f"its zstd data cannot be decompressed ({error})") from None
    except UnsafePath as error:
        raise InvalidInput(
            f"the archive has an entry that is not allowed: {error}",
            remedy="create the archive from inside the directory: tar -C DIRECTORY -cf FILE .",
        ) from None


def _damaged(reason: str) -> StorageCorrupt:
    return StorageCorrupt(f"the archive is damaged: {reason}", remedy=_REMEDY)


class _Peeked:
    """An input whose first block is known before it is read."""

    def __init__(self, read_some: ReadSome) -> None:
        self._read_some = read_some
        self.head = b""
        while len(self.head) < BLOCK_BYTES and (data := read_some(BLOCK_BYTES - len(self.head))):
            self.head += data

    def read_some(self, limit: int) -> bytes | memoryview:
        if not self.head:
            return self._read_some(limit)
        data, self.head = self.head[:limit], self.head[limit:]
        return data

    def read(self, limit: int) -> bytes:
        return bytes(self.read_some(limit))


def _decompressed(read_some: ReadSome) -> ReadSome:
    source = _Peeked(read_some)
    if source.head.startswith(GZIP_MAGIC):
        source = _Peeked(gzip.GzipFile(fileobj=source, mode="rb").read)  # type: ignore[call-overload]
    elif is_zstd(source.head):
        source = _Peeked(zstd.ZstdFile(source).read)  # type: ignore[call-overload]
    head = source.head
    if head == _ZERO_BLOCK or _has_valid_checksum(head) or head[257:262] == b"ustar":
        return source.read_some
    for magic, program in _COMPRESSORS.items():
        if head.startswith(magic):
            raise InvalidInput(
                f"the archive is compressed with {program}, but only gzip and zstd are supported",
                remedy=f"{program} -dc FILE | swarmpy volume restore VOLUME -",
            )
    raise InvalidInput(
        "the input is not a tar archive" if head else "the archive is empty",
        remedy="use a file from swarmpy volume backup, or a tar, tar.gz or tar.zst file",
    )


def _has_valid_checksum(header: bytes) -> bool:
    try:
        return _number(header[148:156]) == sum(header) - sum(header[148:156]) + 8 * ord(" ")
    except ValueError:
        return False


def _number(field: bytes) -> int:
    """Parse an octal header field, or GNU's base-256 form. Raises ValueError."""
    if field[:1] == b"\x80":
        return int.from_bytes(field[1:])
    if field[:1] == b"\xff":
        return int.from_bytes(field, signed=True)
    return int(_text(field).strip() or b"0", 8)


def _text(field: bytes) -> bytes:
    return field.partition(b"\0")[0]


def _in_range(value: int, limit: int) -> int:
    if not 0 <= value <= limit:
        raise ValueError(value)
    return value


def _normalized(path: bytes) -> bytes:
    """Drop "." components and repeated slashes. The writer refuses what else is unsafe."""
    if path.startswith(b"/"):
        return path
    return b"/".join(name for name in path.split(b"/") if name not in {b"", b"."})


def _parse_records(body: bytes) -> Records:
    records, position = {}, 0
    while position < len(body):
        space = body.index(b" ", position, position + 20)
        end = position + int(body[position:space])
        key, equals, value = body[space + 1 : end - 1].partition(b"=")
        if end <= space or not equals or body[end - 1 : end] != b"\n":
            raise ValueError(key)
        records[key], position = value, end
    return records


def _time_ns(header: bytes, records: Records) -> int:
    match = _TIME.fullmatch(records.get(b"mtime") or b"%d" % _number(header[136:148]))
    if match is None:
        raise ValueError("mtime")
    value = int(match[2]) * 10**9 + int((match[3] or b"")[:9].ljust(9, b"0"))
    return -value if match[1] else value


class _Reader:
    def __init__(self, read_some: ReadSome, writer: TreeWriter, totals: Totals) -> None:
        self._read_some = read_some
        self._writer = writer
        self._totals = totals
        self._checksum = hashlib.sha256()
        self._offset = 0
        self._global_records: Records = {}
        self._needs_trailer = False
        self._previous_file = b""
        self._skipped_xattr = False

    def run(self) -> None:
        while True:
            offset = self._offset
            try:
                header, records = self._next_header()
                if header == _ZERO_BLOCK:
                    break
                self._unpack(header, records)
            except ValueError:
                raise _damaged(f"the entry at byte {offset} has an invalid header") from None
        self._verify_end()
        self._totals.sent_bytes = self._totals.data_bytes

    def _chunks(self, length: int) -> Iterator[bytes | memoryview]:
        while length:
            data = self._read_some(min(length, _READ_BYTES))
            if not data:
                raise EOFError
            self._checksum.update(data)
            self._offset += len(data)
            length -= len(data)
            yield data

    def _read(self, length: int) -> bytes:
        return b"".join(self._chunks(length))

    def _skip_padding(self) -> None:
        self._read(-self._offset % BLOCK_BYTES)

    def _next_header(self) -> tuple[bytes, Records]:
        """Return the next entry's header block, and the extended headers that apply to it."""
        records: Records = {}
        remaining = MAX_HEADER_BYTES
        while (header := self._read(BLOCK_BYTES)) != _ZERO_BLOCK:
            if not _has_valid_checksum(header):
                raise ValueError("checksum")
            flag = header[156:157]
            if flag not in b"xgLK":
                break
            body = self._read(_in_range(_number(header[124:136]), remaining))
            self._skip_padding()
            remaining -= len(body)
            if flag == b"g":
                self._set_global(_parse_records(body))
            elif flag == b"x":
                records.update(_parse_records(body))
            else:
                records[_GNU_LONG_NAMES[flag]] = _text(body)
        return header, self._global_records | records

    def _set_global(self, records: Records) -> None:
        keys = records.keys() & {b"uid", b"gid", b"mtime"}
        self._global_records.update((key, records[key]) for key in keys)
        comment = records.get(b"comment", b"")
        if comment.startswith(MARKER):
            self._needs_trailer = True
            if (version := int(comment.removeprefix(MARKER))) != VERSION:
                raise InvalidInput(
                    f"the archive has format version {version}, but this node reads {VERSION}",
                    remedy="upgrade SwarmPy on the volume's node",
                )

    def _unpack(self, header: bytes, records: Records) -> None:
        entry = self._entry(header, records)
        self._remove_apple_double(entry, records)
        self._totals.entries += 1
        if entry.kind != stat.S_IFREG:
            self._writer.add(entry)
            return
        extents = self._extents(entry, header, records)
        descriptor = self._writer.open_file(entry.path)
        try:
            for start, length in extents:
                offset = start
                for data in self._chunks(length):
                    self._writer.write(descriptor, data, offset)
                    offset += len(data)
                self._totals.data_bytes += length
            if extents != [(0, entry.size)]:
                os.ftruncate(descriptor, entry.size)
            set_metadata(descriptor, entry)
        finally:
            os.close(descriptor)
        self._skip_padding()

    def _remove_apple_double(self, entry: Entry, records: Records) -> None:
        """Remove the file ._NAME in which macOS's tar repeats the attributes, just before NAME.

        Programs would read it as data. Other files with such a name are kept.
        """
        previous = self._previous_file
        self._previous_file = entry.path if entry.kind == stat.S_IFREG else b""
        directory, slash, name = entry.path.rpartition(b"/")
        is_pair = previous == directory + slash + b"._" + (name or b".")
        if (
            is_pair
            and not self._needs_trailer
            and any(k.startswith(_APPLE_RECORDS) for k in records)
        ):
            self._writer.remove(previous)
            self._totals.entries -= 1

    def _entry(self, header: bytes, records: Records) -> Entry:
        name = _text(header[:100])
        if header[257:263] == b"ustar\0" and header[345]:
            name = _text(header[345:500]) + b"/" + name
        name = records.get(b"GNU.sparse.name") or records.get(b"path") or name
        self._totals.path = path = _normalized(name)
        flag = header[156:157]
        if flag not in _KINDS:
            what = "is a device node" if flag in b"34" else f"has the unknown type {quoted(flag)}"
            raise InvalidInput(
                f"the archive has an entry that is not allowed: {quoted(path)} {what}",
                remedy="create the archive without it",
            )
        kind = stat.S_IFDIR if flag in b"\x000" and name.endswith(b"/") else _KINDS[flag]
        target = records.get(b"linkpath") or _text(header[157:257])

        def number(key: bytes, field: bytes, limit: int) -> int:
            return _in_range(int(records[key]) if records.get(key) else _number(field), limit)

        return Entry(
            path,
            kind,
            mode=stat.S_IMODE(_in_range(_number(header[100:108]), 0o777777)),
            uid=number(b"uid", header[108:116], _MAX_ID),
            gid=number(b"gid", header[116:124], _MAX_ID),
            mtime_ns=_time_ns(header, records),
            size=number(b"size", header[124:136], _MAX_SIZE),
            target=_normalized(target) if kind == HARD_LINK else target,
            xattrs=self._xattrs(records),
        )

    def _xattrs(self, records: Records) -> dict[bytes, bytes]:
        xattrs = {
            key[len(XATTR_PREFIX) :].replace(b"%3D", b"=").replace(b"%25", b"%"): value
            for key, value in records.items()
            if key.startswith(XATTR_PREFIX)
        }
        foreign = [name for name in xattrs if not name.startswith(_LINUX_XATTR_NAMESPACES)]
        for name in () if self._needs_trailer else foreign:
            del xattrs[name]
            if not self._skipped_xattr:
                self._skipped_xattr = True
                self._totals.warn(
                    f"skipped extended attributes that Linux cannot store, such as {quoted(name)}"
                )
        for name, key in acl.PAX_KEYS.items():
            if records.get(key) and name not in xattrs:
                if value := acl.from_text(records[key]):
                    xattrs[name] = value
                else:
                    path = quoted(self._totals.path)
                    self._totals.warn(f"skipped an ACL of {path}, which has no numeric ids")
        return xattrs

    def _extents(self, entry: Entry, header: bytes, records: Records) -> list[tuple[int, int]]:
        """Return the (offset, length) of the stored data. Sets a sparse entry's real size."""
        stored, start = entry.size, self._offset
        if header[156:157] == b"S":
            extents, entry.size = self._old_sparse_map(header), _number(header[483:495])
        elif records.get(b"GNU.sparse.major") == b"1":
            extents, entry.size = self._sparse_map(), int(records.get(b"GNU.sparse.realsize", b""))
            stored -= self._offset - start
        elif b"GNU.sparse.numblocks" in records:
            raise InvalidInput(
                f"{quoted(entry.path)} is stored in an obsolete sparse format",
                remedy="create the archive with tar --sparse-version=1.0",
            )
        else:
            return [(0, stored)]
        _in_range(entry.size, _MAX_SIZE)
        for offset, length in extents:
            _in_range(length, entry.size - _in_range(offset, entry.size))
        if sum(length for _, length in extents) != stored:
            raise ValueError("sparse map")
        return extents

    def _sparse_map(self) -> list[tuple[int, int]]:
        numbers: list[int] = []
        rest = b""
        while not numbers or len(numbers) <= 2 * _in_range(numbers[0], MAX_EXTENTS):
            _in_range(len(rest), BLOCK_BYTES)
            *lines, rest = (rest + self._read(BLOCK_BYTES)).split(b"\n")
            numbers.extend(map(int, lines))
        return list(zip(numbers[1::2], numbers[2::2], strict=True))

    def _old_sparse_map(self, header: bytes) -> list[tuple[int, int]]:
        extents: list[tuple[int, int]] = []
        table, has_more = header[386:482], header[482]
        while True:
            extents.extend(
                (_number(table[at : at + 12]), _number(table[at + 12 : at + 24]))
                for at in range(0, len(table), 24)
                if table[at]
            )
            _in_range(len(extents), MAX_EXTENTS)
            if not has_more:
                return extents
            block = self._read(BLOCK_BYTES)
            table, has_more = block[:504], block[504]

    def _verify_end(self) -> None:
        """Check what follows the first zero block. That also verifies the decompression."""
        if self._read(BLOCK_BYTES) != _ZERO_BLOCK:
            raise _damaged(f"data follows its end marker at byte {self._offset - BLOCK_BYTES}")
        expected, rest = trailer(self._checksum.hexdigest()), _Peeked(self._read_some)
        if self._needs_trailer or rest.head.startswith(MARKER):
            if len(rest.head) < TRAILER_BYTES:
                raise EOFError
            if rest.read(TRAILER_BYTES) != expected:
                raise _damaged("its SHA-256 checksum does not match")
        elif not self._totals.entries:
            raise InvalidInput("the archive has no entries", remedy=_REMEDY)
        else:
            self._totals.warn(
                "the archive was not written by swarmpy volume backup and has no checksum, "
                "so damage to its file contents may go unnoticed",
                important=True,
            )
        while data := rest.read(_READ_BYTES):
            if data.strip(b"\0"):
                raise _damaged(f"data follows its end marker at byte {self._offset}")
