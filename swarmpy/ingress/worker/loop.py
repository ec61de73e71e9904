"""The worker's epoll loop. It calls handlers directly, without tasks, futures or callbacks."""

import select
import time
from collections.abc import Callable
from typing import Final

IN: Final = 1
OUT: Final = 4
ERROR_EVENTS: Final = 8 | 16
"""EPOLLERR and EPOLLHUP, which epoll always reports."""

EVENTS_MAX: Final = 256
SWEEP_INTERVAL_S: Final = 0.5
"""The resolution of deadlines. They are checked in one sweep, so setting one costs nothing."""
NEVER: Final = float("inf")


class Handler:
    """The owner of a file descriptor."""

    __slots__ = ("deadline", "fd")

    def __init__(self, fd: int) -> None:
        self.fd: int = fd
        self.deadline: float = NEVER

    def on_event(self, events: int) -> None:
        """Handle epoll events without blocking."""
        raise NotImplementedError

    def on_deferred(self) -> None:
        """Called after all events of an iteration, if the handler is in `Loop.deferred`."""
        raise NotImplementedError

    def send(self) -> bool:
        """Send queued data. Called if the handler is in `Loop.senders`."""
        raise NotImplementedError

    def on_deadline(self) -> None:
        """Handle a timeout. Called at every sweep until `deadline` is moved."""
        raise NotImplementedError

    def on_crash(self, error: Exception) -> None:
        """Clean up after an unexpected exception. Raise if the worker cannot continue."""
        raise error

    def close(self) -> None:
        raise NotImplementedError


class Loop:
    """Dispatches events for all descriptors of one worker."""

    __slots__ = (
        "_epoll",
        "_handlers",
        "_last_sweep",
        "_log_crash",
        "deferred",
        "is_stopped",
        "now",
        "senders",
    )  # fmt: skip

    def __init__(self, log_crash: Callable[[Exception], None]) -> None:
        self._log_crash = log_crash
        self._epoll = select.epoll()
        self._handlers: dict[int, Handler] = {}
        self._last_sweep: float = 0.0
        self.now: float = time.monotonic()
        """The time at which the current events were received."""
        self.deferred: list[Handler] = []
        """Handlers whose `on_deferred` is due."""
        self.senders: list[Handler] = []
        """Handlers that wrote in this iteration. Sending in one batch wakes each peer only once."""
        self.is_stopped: bool = False

    def handlers(self) -> list[Handler]:
        """Return all registered handlers."""
        return list(self._handlers.values())

    def add(self, handler: Handler, events: int) -> None:
        """Register a handler for events on its descriptor."""
        self._handlers[handler.fd] = handler
        self._epoll.register(handler.fd, events)

    def replace(self, handler: Handler) -> None:
        """Assign a registered descriptor to another handler."""
        self._handlers[handler.fd] = handler

    def change(self, handler: Handler, events: int) -> None:
        self._epoll.modify(handler.fd, events)

    def remove(self, handler: Handler, *, is_shared: bool = False) -> None:
        """Remove a descriptor before it is closed. Closing unregisters it, unless it is shared.

        Its number may be reused within this iteration. A stale event then reaches the new handler,
        which reads nothing and keeps waiting.
        """
        del self._handlers[handler.fd]
        if is_shared:
            self._epoll.unregister(handler.fd)

    def run(self) -> None:
        """Serve until `is_stopped`."""
        while not self.is_stopped:
            self.run_once(0 if self.deferred else SWEEP_INTERVAL_S, time.monotonic)

    def run_once(self, wait_s: float, clock: Callable[[], float]) -> None:
        """Run one iteration: wait up to `wait_s` for events and handle them."""
        handlers = self._handlers
        events = self._epoll.poll(wait_s, EVENTS_MAX)
        self.now = clock()
        for fd, mask in events:
            handler = handlers.get(fd)
            if handler is not None:
                try:
                    handler.on_event(mask)
                except Exception as error:  # noqa: BLE001 - isolate the failing connection
                    self._handle_crash(handler, error)
        if self.now - self._last_sweep >= SWEEP_INTERVAL_S:
            self._sweep_deadlines()
        if self.deferred:
            waiting, self.deferred = self.deferred, []
            for handler in waiting:
                try:
                    handler.on_deferred()
                except Exception as error:  # noqa: BLE001 - likewise
                    self._handle_crash(handler, error)
        for handler in self.senders:
            try:
                handler.send()
            except Exception as error:  # noqa: BLE001 - likewise
                self._handle_crash(handler, error)
        self.senders.clear()

    def close(self) -> None:
        """Close all descriptors, including those in use."""
        for handler in self.handlers():
            handler.close()
        self._epoll.close()

    def _handle_crash(self, handler: Handler, error: Exception) -> None:
        self._log_crash(error)
        handler.on_crash(error)

    def _sweep_deadlines(self) -> None:
        now = self._last_sweep = self.now
        for handler in [one for one in self._handlers.values() if one.deadline <= now]:
            # An earlier handler may have closed this one, or resumed its request.
            if self._handlers.get(handler.fd) is handler and handler.deadline <= now:
                try:
                    handler.on_deadline()
                except Exception as error:  # noqa: BLE001 - isolate the failing connection
                    self._handle_crash(handler, error)
