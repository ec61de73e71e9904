"""The format of a file of retained log lines, version 1. Integers are little-endian.

    "SWPYLOG" version:u8 size:u32 LogOrigin block...
    block = first_ms:i64 last_ms:i64 times_size:u32 text_size:u32 zlib(times) zlib(text)

`text` is the block's lines, separated by newlines, so a search scans it in one call. `times` has an
i64 for each line: twice its time in ms, plus 1 for stderr. It is read only if a line matches.
"""

import os
import struct
import zlib
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, Final, NamedTuple

from google.protobuf.message import DecodeError

from swarmpy.errors import StorageCorrupt
from swarmpy.pb.dispatcher_pb2 import LogLine, LogOptions
from swarmpy.pb.retained_logs_pb2 import LogOrigin

if TYPE_CHECKING:
    from swarmpy.core.container.logs.pattern import LogPattern

MAGIC: Final = b"SWPYLOG"
VERSION: Final = 1
_HEADER: Final = struct.Struct("<7sBI")
_BLOCK: Final = struct.Struct("<qqII")
_COMPRESSION_LEVEL: Final = 3


class EncodedBlock(NamedTuple):
    first_ms: int
    last_ms: int
    data: bytes


class BlockEntry(NamedTuple):
    """A block's header, and where its content begins in the file."""

    first_ms: int
    last_ms: int
    times_size: int
    text_size: int
    offset: int


def encode_block(lines: Sequence[LogLine]) -> EncodedBlock:
    """Compress one or more lines. One that contains newlines becomes several."""
    texts = [line.data for line in lines]
    stamps: list[int] = []
    for line, data in zip(lines, texts, strict=True):
        stamps += [line.at_ms * 2 + line.stderr] * (data.count(b"\n") + 1)
    times = zlib.compress(struct.pack(f"<{len(stamps)}q", *stamps), _COMPRESSION_LEVEL)
    text = zlib.compress(b"\n".join(texts), _COMPRESSION_LEVEL)
    first_ms, last_ms = min(stamps) // 2, max(stamps) // 2
    header = _BLOCK.pack(first_ms, last_ms, len(times), len(text))
    return EncodedBlock(first_ms, last_ms, header + times + text)


def encode_file(origin: LogOrigin, blocks: Sequence[EncodedBlock]) -> bytes:
    described = origin.SerializeToString(deterministic=True)
    header = _HEADER.pack(MAGIC, VERSION, len(described))
    return b"".join([header, described, *(block.data for block in blocks)])


def read_origin(path: Path) -> LogOrigin:
    """Raises OSError or StorageCorrupt, like all functions that read a file."""
    with _opened(path) as file:
        return _read_header(file)


def read_index(path: Path) -> list[BlockEntry]:
    """Return the blocks of a file, without decompressing any."""
    entries = []
    with _opened(path) as file:
        _read_header(file)
        while header := file.read(_BLOCK.size):
            entry = BlockEntry._make((*_BLOCK.unpack(header), file.tell()))
            file.seek(entry.times_size + entry.text_size, os.SEEK_CUR)
            entries.append(entry)
    return entries


def read_block(
    path: Path, entry: BlockEntry, options: LogOptions, pattern: LogPattern | None
) -> list[LogLine]:
    """Return a block's lines that match the pattern, and the options' times and streams."""
    with _opened(path) as file:
        file.seek(entry.offset)
        packed_times = file.read(entry.times_size)
        text = zlib.decompress(file.read(entry.text_size))
        found = list(pattern.find_lines(text) if pattern else enumerate(text.split(b"\n")))
        if not found:
            return []
        times = zlib.decompress(packed_times)
        stamps = struct.unpack(f"<{len(times) // 8}q", times)
        lines = (
            LogLine(at_ms=stamps[index] // 2, stderr=bool(stamps[index] % 2), data=data)
            for index, data in found
        )
        return [line for line in lines if _is_wanted(line, options)]


def overlaps(options: LogOptions, first_ms: int, last_ms: int) -> bool:
    """Return whether a request asks for any time in a period."""
    return last_ms >= options.since_ms and (not options.until_ms or first_ms <= options.until_ms)


def _is_wanted(line: LogLine, options: LogOptions) -> bool:
    wants_both = options.stdout == options.stderr
    wants_stream = wants_both or line.stderr == options.stderr
    return wants_stream and overlaps(options, line.at_ms, line.at_ms)


def _read_header(file: BinaryIO) -> LogOrigin:
    magic, version, size = _HEADER.unpack(file.read(_HEADER.size))
    if (magic, version) != (MAGIC, VERSION):
        raise StorageCorrupt("the file is damaged, or a newer version of SwarmPy wrote it")
    return LogOrigin.FromString(file.read(size))


@contextmanager
def _opened(path: Path) -> Iterator[BinaryIO]:
    try:
        with path.open("rb") as file:
            yield file
    except (struct.error, zlib.error, DecodeError, IndexError) as error:
        raise StorageCorrupt("the file is damaged") from error
