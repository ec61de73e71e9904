"""Stores a byte stream in an unnamed temporary file.

restic takes the end of its input for the end of the data, so it must get only complete streams.
A slow upload also must not stall the command that produces the stream.
"""

import asyncio
import errno
import tempfile
from collections.abc import AsyncIterator
from contextlib import ExitStack, aclosing, asynccontextmanager
from pathlib import Path
from typing import BinaryIO, Final

from swarmpy.core.cluster.free_disk import RESERVE_BYTES
from swarmpy.errors import StorageFull, WrongState
from swarmpy.interfaces.backups import Content
from swarmpy.runtime.disk_space import disk_space

WRITE_BYTES: Final = 1 << 20


@asynccontextmanager
async def spooled(content: Content, directory: Path) -> AsyncIterator[BinaryIO]:
    """Yield a file in `directory` that has all of the content.

    Raises:
        StorageFull: it would fill the disk.
        WrongState: it is empty, or cannot be written.
    """
    with ExitStack() as stack:
        try:
            await asyncio.to_thread(directory.mkdir, 0o700, parents=True, exist_ok=True)
            file = stack.enter_context(tempfile.TemporaryFile(buffering=0, dir=directory))
            buffer = bytearray()
            async with aclosing(content()) as chunks:
                async for data in chunks:
                    buffer += data
                    if len(buffer) >= WRITE_BYTES:
                        await asyncio.to_thread(_append, file, buffer, directory)
            await asyncio.to_thread(_append, file, buffer, directory)
        except OSError as error:
            message = f"cannot store the data in {directory} until it is uploaded: {error.strerror}"
            if error.errno in {errno.ENOSPC, errno.EDQUOT}:
                raise StorageFull(message, remedy="free space on the node") from error
            raise WrongState(message) from error
        if not file.tell():
            raise WrongState("there is no data to back up")
        yield file


def _append(file: BinaryIO, buffer: bytearray, directory: Path) -> None:
    """Write and empty the buffer."""
    if disk_space(str(directory)).free_bytes - len(buffer) < RESERVE_BYTES:
        raise OSError(errno.ENOSPC, f"less than {RESERVE_BYTES >> 20} MiB would stay free")
    while buffer:
        del buffer[: file.write(buffer)]
