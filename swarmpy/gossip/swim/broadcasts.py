"""A transmit-limited broadcast queue: the least transmitted and newest messages go first.

Source: hashicorp/memberlist's TransmitLimitedQueue. Unlike it, this queue lowers the retransmit
limit during a burst: 1,000 updates at 16 transmissions each would fill every packet for half a
minute.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import Generic, TypeVar

from google.protobuf.message import Message

MessageT = TypeVar("MessageT", bound=Message)


class Rumours(Generic[MessageT]):
    """A bounded queue in which a new message replaces the queued one with the same subject."""

    def __init__(self, most: int, lone: int, crowd_sends: int) -> None:
        self._most = most
        self._lone = lone
        self._crowd_sends = crowd_sends
        self._serial = 0
        self._waiting: dict[Hashable, list[int]] = {}
        """Subject -> [transmissions, negated serial number, size in bytes]."""
        self._messages: dict[Hashable, MessageT] = {}

    def __len__(self) -> int:
        return len(self._waiting)

    @property
    def is_crowded(self) -> bool:
        """Whether so many messages are queued that dissemination relies on anti-entropy."""
        return len(self._waiting) > self._lone

    def add(self, subject: Hashable, message: MessageT) -> None:
        """Queue a message. If the queue is full, the oldest message is dropped."""
        self._serial += 1
        self._waiting.pop(subject, None)
        size = message.ByteSize()
        self._waiting[subject] = [0, -self._serial, size + (2 if size < 128 else 3)]
        self._messages[subject] = message
        if len(self._waiting) > self._most:
            self._drop(next(iter(self._waiting)))

    def take(self, space: int, sends: int) -> tuple[list[MessageT], int]:
        """Return messages for one packet and their total size, which is at most `space` bytes.

        `retransmit_limit` applies outside a burst.
        """
        waiting = self._waiting
        if not waiting:
            return [], 0
        if len(waiting) > self._lone:
            sends = self._crowd_sends
        items = sorted(waiting.items(), key=_least_told) if len(waiting) > 1 else [*waiting.items()]
        taken: list[MessageT] = []
        used = 0
        for subject, entry in items:
            if used + entry[2] > space:
                if used + 24 > space:
                    break
                continue
            used += entry[2]
            taken.append(self._messages[subject])
            entry[0] += 1
            if entry[0] >= sends:
                self._drop(subject)
        return taken, used

    def drop(self, subject: Hashable) -> None:
        """Remove the message about this subject, if there is one."""
        if subject in self._waiting:
            self._drop(subject)

    def _drop(self, subject: Hashable) -> None:
        del self._waiting[subject]
        del self._messages[subject]


def _least_told(item: tuple[Hashable, list[int]]) -> list[int]:
    return item[1]
