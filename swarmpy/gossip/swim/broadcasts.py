"""A transmit-limited broadcast queue: the least transmitted and newest messages go first.

Source: hashicorp/memberlist's TransmitLimitedQueue. Unlike it, this queue lowers the retransmit
limit during a burst: 1,000 updates at 16 transmissions each would fill every packet for half a
minute.
"""

from collections.abc import Hashable

from google.protobuf.message import Message


class BroadcastQueue[MessageT: Message]:
    """A bounded queue in which a new message replaces the queued one with the same subject."""

    def __init__(self, capacity: int, burst_threshold: int, burst_retransmits: int) -> None:
        self._capacity = capacity
        self._burst_threshold = burst_threshold
        self._burst_retransmits = burst_retransmits
        self._serial = 0
        self.queued: dict[Hashable, list[int]] = {}
        """Subject -> [transmissions, negated serial number, size in bytes]. Do not modify it."""
        self._messages: dict[Hashable, MessageT] = {}

    def __len__(self) -> int:
        return len(self.queued)

    @property
    def in_burst(self) -> bool:
        """Whether so many messages are queued that dissemination relies on anti-entropy."""
        return len(self.queued) > self._burst_threshold

    def add(self, subject: Hashable, message: MessageT) -> None:
        """Queue a message. If the queue is full, the oldest message is dropped."""
        self._serial += 1
        self.queued.pop(subject, None)
        size = message.ByteSize()
        self.queued[subject] = [0, -self._serial, size + (2 if size < 128 else 3)]
        self._messages[subject] = message
        if len(self.queued) > self._capacity:
            self._drop(next(iter(self.queued)))

    def take(self, space: int, retransmit_limit: int) -> tuple[list[MessageT], int]:
        """Return messages for one packet and their total size, which is at most `space` bytes.

        `retransmit_limit` applies outside a burst.
        """
        queued = self.queued
        if not queued:
            return [], 0
        if len(queued) > self._burst_threshold:
            retransmit_limit = self._burst_retransmits
        items = sorted(queued.items(), key=_priority) if len(queued) > 1 else [*queued.items()]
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
            if entry[0] >= retransmit_limit:
                self._drop(subject)
        return taken, used

    def drop(self, subject: Hashable) -> None:
        """Remove the message about this subject, if there is one."""
        if subject in self.queued:
            self._drop(subject)

    def _drop(self, subject: Hashable) -> None:
        del self.queued[subject]
        del self._messages[subject]


def _priority(item: tuple[Hashable, list[int]]) -> list[int]:
    return item[1]
