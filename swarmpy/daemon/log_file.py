"""Rotates and reads `daemon.log`, the log of a node that does not run under systemd.

The daemon's child processes inherit the file's descriptor, and some of them outlive the daemon. The
file is therefore copied and truncated instead of renamed. All writers have it open for appending.
"""

import contextlib
import os
import signal
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import BinaryIO

MAX_BYTES = 10 << 20
OLD_FILES = 4
CHECK_EVERY_S = 5.0
FOLLOW_EVERY_S = 0.2
BATCH_BYTES = 1 << 20
HEAD_BYTES = 4096
"""A reader notices a rotation when these first bytes of the file change."""


def rotated_files(log: Path) -> list[Path]:
    """Return the paths of the rotated files, newest first."""
    return [log.with_name(f"{log.name}.{number}") for number in range(1, OLD_FILES + 1)]


def rotate(log: Path, max_bytes: int = MAX_BYTES) -> None:
    """Move the log's content to the first rotated file if it has reached `max_bytes`.

    Of a log that is far larger, only the end is kept.

    Raises:
        OSError: the log cannot be rotated, and is unchanged.
    """
    size = log.stat().st_size
    if size < max_bytes:
        return
    import shutil  # noqa: PLC0415  keeps the supervisor small

    old, copy = rotated_files(log), log.with_name(f"{log.name}.new")
    old[-1].unlink(missing_ok=True)  # first, to make room on a full disk
    try:
        with log.open("r+b") as source, copy.open("wb") as target:
            shutil.copymode(log, copy)
            if size > 2 * max_bytes:
                source.seek(size - max_bytes - 1)
                source.readline()
            shutil.copyfileobj(source, target)
            target.flush()
            for newer, older in reversed(list(zip([copy, *old], old, strict=False))):
                with contextlib.suppress(FileNotFoundError):
                    newer.replace(older)
            # Only what is written between these two calls is lost.
            rest = source.read()
            os.ftruncate(source.fileno(), 0)
            target.write(rest)
    finally:
        copy.unlink(missing_ok=True)


@contextlib.contextmanager
def rotating(log: Path) -> Iterator[None]:
    """Rotate the log in a thread for the duration of the block."""
    stopped = threading.Event()

    def run() -> None:
        signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())  # wake the main thread
        while not stopped.wait(CHECK_EVERY_S):
            with contextlib.suppress(OSError):  # such as a full disk; the next check tries again
                rotate(log)

    thread = threading.Thread(target=run, name="log rotation", daemon=True)
    thread.start()
    try:
        yield
    finally:
        stopped.set()
        thread.join()


class LogReader:
    """Reads the lines of a log in order, across rotations."""

    def __init__(self, log: Path) -> None:
        self._log = log
        self._head = b""
        self._offset = 0

    def all_lines(self) -> Iterator[bytes]:
        """Yield the lines of the rotated files and of the log itself. Call this first."""
        for path in reversed(rotated_files(self._log)):
            with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
                yield from file
        yield from self.new_lines()

    def new_lines(self) -> Iterator[bytes]:
        """Yield the complete lines that were written since the last call."""
        while lines := self._next_batch():
            yield from lines

    def follow(self) -> Iterator[Iterator[bytes]]:
        """Yield the new lines at short intervals, forever."""
        while True:
            time.sleep(FOLLOW_EVERY_S)
            yield self.new_lines()

    def _next_batch(self) -> list[bytes]:
        rotated = []
        try:
            with self._log.open("rb") as file:
                if not self._is_same(file):
                    rotated = self._rotated_lines()
                    self._head, self._offset = b"", 0
                file.seek(self._offset)
                lines = file.readlines(BATCH_BYTES)
        except FileNotFoundError:
            return []
        if lines and not lines[-1].endswith(b"\n"):
            lines.pop()
        data = b"".join(lines)
        self._head += data[: HEAD_BYTES - len(self._head)]
        self._offset += len(data)
        return rotated + lines

    def _is_same(self, file: BinaryIO) -> bool:
        is_long_enough = os.fstat(file.fileno()).st_size >= self._offset
        return is_long_enough and file.read(len(self._head)) == self._head

    def _rotated_lines(self) -> list[bytes]:
        """Return the lines that were rotated away before they were read."""
        unread: list[bytes] = []
        for path in rotated_files(self._log):
            with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
                was_read = self._is_same(file)
                file.seek(self._offset if was_read else 0)
                unread[:0] = file.readlines()
                if was_read:
                    return unread
        return []  # the log was truncated by someone else, or only its end was kept


def since(at_s: float) -> Callable[[Iterable[bytes]], Iterator[bytes]]:
    """Return a filter that drops the lines before the first entry at or after `at_s`."""
    reached = False

    def lines_since(lines: Iterable[bytes]) -> Iterator[bytes]:
        nonlocal reached
        for line in lines:
            reached = reached or _time_s(line) >= at_s
            if reached:
                yield line

    return lines_since


def _time_s(line: bytes) -> float:
    """Return the time of an entry, or -1 for other output, such as a traceback."""
    import json  # noqa: PLC0415  keeps the supervisor small
    from datetime import datetime  # noqa: PLC0415

    try:
        return datetime.fromisoformat(json.loads(line)["timestamp"]).timestamp()
    except ValueError, KeyError, TypeError:
        return -1.0
