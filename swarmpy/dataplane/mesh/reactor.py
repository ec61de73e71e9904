"""One thread that waits on many sockets, and calls whoever watches the one that is ready.

asyncio has the same idea at three times the cost per new connection, and would share its
thread with the control loops: neither may hold the other up.
"""

from __future__ import annotations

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
"""Told to whoever watches, wanted or not."""
EVENTS_PER_TURN: Final = 256


class Timer:
    """Something to do later, unless it is cancelled before."""

    __slots__ = ("callback",)

    def __init__(self, callback: Callable[[], None]) -> None:
        self.callback: Callable[[], None] | None = callback

    def cancel(self) -> None:
        self.callback = None


class Reactor:
    """Everything but `call` and `stop` belongs to the thread that is in `run`."""

    def __init__(self, clock: Clock) -> None:
        self._monotonic = clock.monotonic
        self.now_s: float = clock.monotonic()
        """When the events came that are being worked on: monotonic seconds."""
        self.pipe = Pipe()
        self._epoll = select.epoll()
        self._watchers: dict[int, Callable[[int], None]] = {}
        self._timers: list[tuple[float, int, Timer]] = []
        """When, and which of several at once: as tuples, which are compared without our code."""
        self._order = itertools.count()
        self._calls: deque[Callable[[], None]] = deque()
        self._retired: list[int] = []
        self._stopped = False
        self._wake = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        self.watch(self._wake, READABLE, self._woken)

    # --- from any thread

    def call(self, function: Callable[[], None]) -> None:
        """Run a function in the reactor's thread, soon."""
        assert not self._stopped, "the reactor has ended"
        self._calls.append(function)
        os.eventfd_write(self._wake, 1)

    def stop(self) -> None:
        """End `run`; `close` comes after it. What is watched is left to whoever opened it."""

        def end() -> None:
            self._stopped = True

        self.call(end)

    # --- from the reactor's thread

    def run(self) -> None:
        """Serve until `stop`."""
        watchers = self._watchers
        while not self._stopped:
            ready = self._epoll.poll(self._patience_s(), EVENTS_PER_TURN)
            self.now_s = self._monotonic()
            for fd, events in ready:
                watcher = watchers.get(fd)
                if watcher is None:
                    continue
                try:
                    watcher(events)
                except Exception:  # a bug that one connection meets must not stop all traffic
                    log.exception("mesh_watcher_crashed")
                    self.unwatch(fd)
            self._run_calls()
            self._run_timers()
            # Only now, so that no descriptor changes hands while events wait for it.
            self._bury()

    def close(self) -> None:
        """Give back the descriptors, once `run` has returned and nobody calls any more.

        Not in `run`: whoever called `stop` may yet be about to wake the thread that has ended.
        """
        self._epoll.close()
        self.pipe.close()
        os.close(self._wake)

    def watch(self, fd: int, events: int, watcher: Callable[[int], None]) -> None:
        """Call `watcher(events)` for as long as any of `events`, an error or a hang-up holds.

        With EPOLLET among them: once, and again each time that something new has come. This
        replaces what was watched on the descriptor before, and tells anew what holds.
        """
        change = self._epoll.modify if fd in self._watchers else self._epoll.register
        self._watchers[fd] = watcher
        change(fd, events)

    def unwatch(self, fd: int) -> None:
        """Wait for nothing on a descriptor; nothing happens when it is not watched."""
        if self._watchers.pop(fd, None) is not None:
            self._epoll.unregister(fd)

    def retire(self, sock: socket.socket) -> None:
        """Close a socket at the end of this turn, which also ends the wait for its events.

        Not at once: a new socket would get its number, and with it the events that this
        turn still holds for the old one.
        """
        fd = sock.detach()
        self._watchers.pop(fd, None)
        self._retired.append(fd)

    def later(self, delay_s: float, callback: Callable[[], None]) -> Timer:
        timer = Timer(callback)
        heapq.heappush(self._timers, (self.now_s + delay_s, next(self._order), timer))
        return timer

    def _safely(self, callback: Callable[[], None]) -> None:
        try:
            callback()
        except Exception:  # as in `run`
            log.exception("mesh_callback_crashed")

    def _woken(self, _events: int) -> None:
        os.eventfd_read(self._wake)

    def _patience_s(self) -> float:
        if not self._timers:
            return -1
        return max(0.0, self._timers[0][0] - self.now_s)

    def _run_timers(self) -> None:
        while self._timers and self._timers[0][0] <= self.now_s:
            callback = heapq.heappop(self._timers)[2].callback
            if callback is not None:
                self._safely(callback)

    def _run_calls(self) -> None:
        while self._calls:
            self._safely(self._calls.popleft())

    def _bury(self) -> None:
        for fd in self._retired:
            os.close(fd)
        self._retired.clear()
