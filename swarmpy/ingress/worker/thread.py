"""Runs slow work off the event loop. Password checks and DNS lookups can take seconds."""

import os
import queue
import threading
from collections.abc import Callable
from typing import Final

from swarmpy.ingress.worker.loop import IN, Handler, Loop
from swarmpy.ingress.worker.protocols import ResponseHandler

QUEUE_MAX: Final = 256
"""As many requests as one HTTP/2 connection can send at once."""


class BackgroundThread(Handler):
    """A thread that is started on first use. Requests resume on the event loop."""

    __slots__ = ("_done", "_is_started", "_loop", "_name", "_queue")

    def __init__(self, loop: Loop, name: str) -> None:
        super().__init__(os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC))
        self._loop = loop
        self._name = name
        self._is_started = False
        self._queue: queue.Queue[tuple[Callable[[], None], ResponseHandler]] = queue.Queue(
            QUEUE_MAX
        )
        self._done: queue.SimpleQueue[ResponseHandler] = queue.SimpleQueue()
        loop.add(self, IN)

    def submit(self, work: Callable[[], None], handler: ResponseHandler) -> bool:
        """Queue `work` and resume the handler when it is done. Return False if the queue
        is full.
        """
        if not self._is_started:
            self._is_started = True
            threading.Thread(target=self._run, name=self._name, daemon=True).start()
        try:
            self._queue.put_nowait((work, handler))
        except queue.Full:
            return False
        return True

    def _run(self) -> None:
        while True:
            work, handler = self._queue.get()
            work()
            self._done.put(handler)
            os.eventfd_write(self.fd, 1)

    def on_event(self, events: int) -> None:
        os.eventfd_read(self.fd)
        while not self._done.empty():
            self._done.get().resume()

    def close(self) -> None:
        self._loop.remove(self)
        os.close(self.fd)
