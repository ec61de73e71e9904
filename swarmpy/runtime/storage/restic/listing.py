"""Parses the output of `restic ls`.

Its JSON has U+FFFD in place of each byte of a name that is not UTF-8. Its plain output has the
exact bytes, but does not show whether a newline is part of a name. Both have the same order, so a
path from the JSON tells which lines of the plain output belong to it.
"""

import re
from collections.abc import AsyncGenerator, Callable, Mapping
from contextlib import AsyncExitStack, aclosing, suppress
from datetime import datetime
from typing import Any, Final

from swarmpy.errors import WrongState
from swarmpy.pb.backup_files_pb2 import (
    VOLUME_FILE_TYPE_DIRECTORY,
    VOLUME_FILE_TYPE_FILE,
    VOLUME_FILE_TYPE_LINK,
    VOLUME_FILE_TYPE_SPECIAL,
    VolumeFile,
)

REPLACEMENT: Final = "\N{REPLACEMENT CHARACTER}"
_TYPES: Final = {
    "file": VOLUME_FILE_TYPE_FILE,
    "dir": VOLUME_FILE_TYPE_DIRECTORY,
    "symlink": VOLUME_FILE_TYPE_LINK,
}


async def lines_of(chunks: AsyncGenerator[bytes]) -> AsyncGenerator[bytes]:
    """Yield each line without its newline."""
    rest = b""
    async with aclosing(chunks):
        async for chunk in chunks:
            *lines, rest = (rest + chunk).split(b"\n")
            for line in lines:
                yield line


async def listed_files(
    records: AsyncGenerator[Mapping[str, Any]],
    plain_lines: Callable[[], AsyncGenerator[bytes]],
) -> AsyncGenerator[VolumeFile]:
    """Yield the files in the JSON records. The plain output is read only if a name needs it."""
    async with AsyncExitStack() as stack:
        await stack.enter_async_context(aclosing(records))
        plain = await stack.enter_async_context(aclosing(plain_lines()))
        unread_lines = 0
        async for record in records:
            if "path" not in record:  # it describes the snapshot
                continue
            path = record["path"]
            if REPLACEMENT not in path:
                unread_lines += path.count("\n") + 1
                yield _file(record, path.encode())
                continue
            for _ in range(unread_lines):
                await anext(plain, b"")
            unread_lines = 0
            yield _file(record, await _exact_path(path, plain))


async def _exact_path(path: str, plain: AsyncGenerator[bytes]) -> bytes:
    exact = b"\n".join([await anext(plain, b"") for _ in path.split("\n")])
    if re.sub("[\udc80-\udcff]", REPLACEMENT, exact.decode(errors="surrogateescape")) != path:
        raise WrongState(
            f"restic has not printed the exact name of {path!r}",
            remedy="download a directory above it instead",
        )
    return exact


def _file(record: Mapping[str, Any], path: bytes) -> VolumeFile:
    file = VolumeFile(
        path=path.removeprefix(b"/"),
        type=_TYPES.get(record["type"], VOLUME_FILE_TYPE_SPECIAL),
        size_bytes=record.get("size", 0),
        mode=record.get("mode", 0) & 0o777,
    )
    with suppress(ValueError):  # restic stores a time before the year 1 as the year 0
        file.modified_at_ms = int(datetime.fromisoformat(record["mtime"]).timestamp() * 1000)
    return file
