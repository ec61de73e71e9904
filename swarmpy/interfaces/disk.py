"""The file operations that durable storage depends on."""

import asyncio
from pathlib import Path
from typing import Protocol


class AppendFile(Protocol):
    """An append-only file. OSError, such as ENOSPC or EIO, propagates to the caller."""

    def append(self, data: bytes) -> None: ...

    def sync(self) -> asyncio.Future[None]:
        """Start flushing everything appended so far, without blocking the event loop.

        The future completes when the data is durable. A cancelled future guarantees nothing.
        """

    def sync_now(self) -> None:
        """Like `sync`, but block the event loop until the data is durable."""

    def trim(self) -> None:
        """Durably truncate the preallocated zeros, and stop preallocating."""

    def close(self) -> None: ...


class Disk(Protocol):
    """The file operations that durable storage depends on. Paths are absolute."""

    def make_dir(self, path: Path) -> None:
        """Create a directory and its parents with mode 0700, unless it exists."""

    def list_dir(self, path: Path) -> list[str]:
        """Return the sorted names in a directory, or [] if it does not exist."""

    def read(self, path: Path) -> bytes:
        """Return the whole file. Raises FileNotFoundError."""

    def append_to(self, path: Path, ahead_bytes: int = 0) -> AppendFile:
        """Open a file for appending. A new file's directory entry is durable on return.

        Up to `ahead_bytes` of zeros may be preallocated after the data, because overwriting them
        syncs faster than extending the file. The zeros remain if the file is closed, or the process
        crashes, before `trim`.
        """

    def replace(self, path: Path, data: bytes) -> None:
        """Write a file atomically, with mode 0600: a crash leaves the old or the new content."""

    def truncate(self, path: Path, size: int) -> None:
        """Truncate a file durably."""

    def remove(self, path: Path) -> None:
        """Remove a file durably, if it exists."""
