"""Waits for sockets and wakes whom they belong to: no task, no future, no callback in between."""

from __future__ import annotations

import select
import time
from collections.abc import Callable
from typing import Final

IN: Final = 1
OUT: Final = 4
ENDED: Final = 8 | 16
"""EPOLLERR and EPOLLHUP: told whether asked for or not."""

EVENTS_AT_ONCE: Final = 256
LOOK_EVERY_S: Final = 0.5
"""How exact deadlines are. All are looked at together, so setting one costs nothing."""
NEVER: Final = float("inf")


class Handler:
    """Whom a descriptor belongs to."""

    __slots__ = ("deadline", "fd")

    def __init__(self, fd: int) -> None:
        self.fd: int = fd
        self.deadline: float = NEVER

    def on_event(self, events: int) -> None:
        """Do what can be done without waiting."""
        raise NotImplementedError

    def on_turn(self) -> None:
        """Go on: all events of this turn are worked on, and it was in `Loop.turn_ended`."""
        raise NotImplementedError

    def send(self) -> bool:
        """Send what it has written: it was in `Loop.senders`."""
        raise NotImplementedError

    def on_deadline(self) -> None:
        """Act on what took too long; called again and again until `deadline` is another."""
        raise NotImplementedError

    def on_bug(self, error: Exception) -> None:
        """Give up after raising `error`, so that all others can go on; raise if they cannot."""
        raise error

    def close(self) -> None:
        raise NotImplementedError


class Loop:
    """All descriptors of one worker."""

    __slots__ = (
        "_epoll", "_handlers", "_last_look", "_tell_bug", "is_stopped", "now", "senders",
        "turn_ended",
    )  # fmt: skip

    def __init__(self, tell_bug: Callable[[Exception], None]) -> None:
        self._tell_bug = tell_bug
        self._epoll = select.epoll()
        self._handlers: dict[int, Handler] = {}
        self._last_look: float = 0.0
        self.now: float = time.monotonic()
        """When the events came that are being worked on."""
        self.turn_ended: list[Handler] = []
        """Who wants `on_turn` next."""
        self.senders: list[Handler] = []
        """Who has written in this turn. All send together: whoever they wake is woken once."""
        self.is_stopped: bool = False

    def handlers(self) -> list[Handler]:
        """Return everybody who has a descriptor now."""
        return list(self._handlers.values())

    def add(self, handler: Handler, events: int) -> None:
        """Wake a handler for events of its descriptor."""
        self._handlers[handler.fd] = handler
        self._epoll.register(handler.fd, events)

    def replace(self, handler: Handler) -> None:
        """Give a descriptor that is known to another handler."""
        self._handlers[handler.fd] = handler

    def change(self, handler: Handler, events: int) -> None:
        self._epoll.modify(handler.fd, events)

    def remove(self, handler: Handler, *, is_shared: bool = False) -> None:
        """Forget a descriptor that is about to be closed; the kernel does, unless it `is_shared`.

        Its number may be given out again within this turn; an event that was meant for the old
        one then finds a new handler, which reads nothing and waits on.
        """
        del self._handlers[handler.fd]
        if is_shared:
            self._epoll.unregister(handler.fd)

    def run(self) -> None:
        """Serve until `is_stopped`."""
        while not self.is_stopped:
            self.turn(0 if self.turn_ended else LOOK_EVERY_S, time.monotonic)

    def turn(self, wait_s: float, clock: Callable[[], float]) -> None:
        """Wait for events, so long at most, and work on them."""
        handlers = self._handlers
        events = self._epoll.poll(wait_s, EVENTS_AT_ONCE)
        self.now = clock()
        for fd, what in events:
            handler = handlers.get(fd)
            if handler is not None:
                try:
                    handler.on_event(what)
                except Exception as error:  # noqa: BLE001 - one client must not cost all of them
                    self._contain(handler, error)
        if self.now - self._last_look >= LOOK_EVERY_S:
            self._look_at_deadlines()
        if self.turn_ended:
            waiting, self.turn_ended = self.turn_ended, []
            for handler in waiting:
                try:
                    handler.on_turn()
                except Exception as error:  # noqa: BLE001 - likewise
                    self._contain(handler, error)
        for handler in self.senders:
            try:
                handler.send()
            except Exception as error:  # noqa: BLE001 - likewise
                self._contain(handler, error)
        self.senders.clear()

    def close(self) -> None:
        """Close all descriptors, whatever goes on there."""
        for handler in self.handlers():
            handler.close()
        self._epoll.close()

    def _contain(self, handler: Handler, error: Exception) -> None:
        self._tell_bug(error)
        handler.on_bug(error)

    def _look_at_deadlines(self) -> None:
        now = self._last_look = self.now
        for handler in [one for one in self._handlers.values() if one.deadline <= now]:
            if self._handlers.get(handler.fd) is handler:
                try:
                    handler.on_deadline()
                except Exception as error:  # noqa: BLE001 - as in `turn`
                    self._contain(handler, error)
