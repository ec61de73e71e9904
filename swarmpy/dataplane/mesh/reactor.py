"""A single-threaded epoll loop that calls a handler for each ready socket.

asyncio costs three times as much per new connection, and would share its thread with the
controllers. Neither may delay the other.
"""

import heapq
import itertools
import os
import select
import socket
from collections import deque
from collections.abc import Callable
from typing import Final

import structlog

from swarmpy.dataplane.mesh.pipe import Pipe
from swarmpy.interfaces import Clock

log = structlog.get_logger()

READABLE: Final = select.EPOLLIN
WRITABLE: Final = select.EPOLLOUT
FAILED: Final = select.EPOLLERR | select.EPOLLHUP
"""Always reported, even if not requested."""
EVENTS_PER_TURN: Final = 256


class Timer:
    """A scheduled callback that can be cancelled."""

    __slots__ = ("callback",)

    def __init__(self, callback: Callable[[], None]) -> None:
        self.callback: Callable[[], None] | None = callback

    def cancel(self) -> None:
        self.callback = None


class Reactor:
    """All methods except `call` and `stop` must be called from the thread that runs `run`."""

    def __init__(self, clock: Clock) -> None:
        self._monotonic = clock.monotonic
        self.now_s: float = clock.monotonic()
        """Monotonic time at which the current batch of events arrived, in seconds."""
        self.pipe = Pipe()
        self._epoll = select.epoll()
        self._watchers: dict[int, Callable[[int], None]] = {}
        self._timers: list[tuple[float, int, Timer]] = []
        """A heap of (deadline, sequence number, timer). Tuples compare without Python code."""
        self._order = itertools.count()
        self._calls: deque[Callable[[], None]] = deque()
        self._closing: list[int] = []
        self._stopped = False
        self._wake = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        self.watch(self._wake, READABLE, self._on_wakeup)

    # --- from any thread

    def call(self, function: Callable[[], None]) -> None:
        """Schedule a function to run in the reactor's thread."""
        assert not self._stopped, "the reactor has stopped"
        self._calls.append(function)
        os.eventfd_write(self._wake, 1)

    def stop(self) -> None:
        """Make `run` return; call `close` afterwards. Watched sockets are not closed."""

        def end() -> None:
            self._stopped = True

        self.call(end)

    # --- from the reactor's thread

    def run(self) -> None:
        """Serve until `stop`."""
        watchers = self._watchers
        while not self._stopped:
            ready = self._epoll.poll(self._poll_timeout_s(), EVENTS_PER_TURN)
            self.now_s = self._monotonic()
            for fd, events in ready:
                watcher = watchers.get(fd)
                if watcher is None:
                    continue
                try:
                    watcher(events)
                except Exception:  # a bug in one connection must not stop all traffic
                    log.exception("mesh_watcher_crashed")
                    self.unwatch(fd)
            self._run_calls()
            self._run_timers()
            # Close last, so that no descriptor is reused while it has pending events.
            self._close_pending()

    def close(self) -> None:
        """Close the reactor's descriptors, after `run` has returned and all calls have ended.

        `run` cannot do this, because the caller of `stop` may still be about to write the wakeup
        event.
        """
        self._epoll.close()
        self.pipe.close()
        os.close(self._wake)

    def watch(self, fd: int, events: int, watcher: Callable[[int], None]) -> None:
        """Call `watcher(events)` while any of `events`, an error or a hang-up is pending.

        With EPOLLET, it is called once, and again whenever new data arrives. This replaces any
        previous watch on the descriptor and reports its current state again.
        """
        change = self._epoll.modify if fd in self._watchers else self._epoll.register
        self._watchers[fd] = watcher
        change(fd, events)

    def unwatch(self, fd: int) -> None:
        """Stop watching a descriptor. Does nothing if it is not watched."""
        if self._watchers.pop(fd, None) is not None:
            self._epoll.unregister(fd)

    def close_later(self, sock: socket.socket) -> None:
        """Stop watching a socket, and close it at the end of this iteration.

        If it were closed immediately, a new socket could reuse its descriptor and receive the
        events still pending for the old one.
        """
        fd = sock.detach()
        self._watchers.pop(fd, None)
        self._closing.append(fd)

    def call_later(self, delay_s: float, callback: Callable[[], None]) -> Timer:
        timer = Timer(callback)
        heapq.heappush(self._timers, (self.now_s + delay_s, next(self._order), timer))
        return timer

    def _run_guarded(self, callback: Callable[[], None]) -> None:
        try:
            callback()
        except Exception:  # as in `run`
            log.exception("mesh_callback_crashed")

    def _on_wakeup(self, _events: int) -> None:
        os.eventfd_read(self._wake)

    def _poll_timeout_s(self) -> float:
        if not self._timers:
            return -1
        return max(0.0, self._timers[0][0] - self.now_s)

    def _run_timers(self) -> None:
        while self._timers and self._timers[0][0] <= self.now_s:
            callback = heapq.heappop(self._timers)[2].callback
            if callback is not None:
                self._run_guarded(callback)

    def _run_calls(self) -> None:
        while self._calls:
            self._run_guarded(self._calls.popleft())

    def _close_pending(self) -> None:
        for fd in self._closing:
            os.close(fd)
        self._closing.clear()
