"""Writes the daemon's log from a thread, because it may be on a disk that has stalled."""

import threading
from concurrent.futures import ThreadPoolExecutor, wait
from typing import Final, TextIO

from swarmpy.observe.logging import BACKLOG_BYTES, LogWriter

WAIT_S: Final = 0.5


class ThreadLogWriter(LogWriter):
    """Waits for a line, so that a crash does not lose it, unless an earlier one is unwritten."""

    def __init__(self, stream: TextIO) -> None:
        super().__init__(stream)
        self._thread = ThreadPoolExecutor(1, "log writer")
        self._queued_chars = 0
        self._queue_lock = threading.Lock()

    def msg(self, message: str) -> None:
        with self._queue_lock:
            ahead_chars = self._queued_chars
            if ahead_chars >= BACKLOG_BYTES:
                return
            self._queued_chars += len(message)
        try:
            written = self._thread.submit(self._write_queued, message)
        except RuntimeError:  # the process is exiting, or cannot start the thread
            self._write_queued(message)
            return
        if not ahead_chars:
            wait([written], WAIT_S)

    debug = info = warning = error = critical = exception = msg

    def _write_queued(self, message: str) -> None:
        try:
            super().msg(message)
        finally:
            with self._queue_lock:
                self._queued_chars -= len(message)
