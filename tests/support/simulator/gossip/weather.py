"""The simulated network: packet loss, delay, one-way link failures and partitions."""

import random

HANDSHAKE_TRIPS = 3
"""One-way trips until a stream's first frame arrives."""
RESEND_S = 0.2
"""The TCP retransmission delay, which doubles with each further loss."""


class Weather:
    """Network conditions. Loss and delay are the same on all links."""

    def __init__(self, rng: random.Random, *, loss: float = 0.0) -> None:
        self.loss = loss
        self.delay_s = (0.0003, 0.002)
        self.cuts: set[tuple[int, int]] = set()
        """Directed links (from, to) that drop all traffic."""
        self.groups: dict[int, int] = {}
        """Partitions: nodes in different groups cannot communicate. The default group is 0."""
        self._random = rng.random

    def passes(self, sender: int, receiver: int) -> bool:
        """Return whether the link from `sender` to `receiver` is up."""
        if self.cuts and (sender, receiver) in self.cuts:
            return False
        groups = self.groups
        return not groups or groups.get(sender, 0) == groups.get(receiver, 0)

    def datagram_s(self, sender: int, receiver: int) -> float | None:
        """Return a datagram's delay, or None if it is lost."""
        if self.loss and self._random() < self.loss:
            return None
        if (self.cuts or self.groups) and not self.passes(sender, receiver):
            return None
        return self._delay_s()

    def stream_s(self, sender: int, receiver: int, *, opens: bool) -> float | None:
        """Return a frame's delay, or None if there is no connection.

        Packet loss delays a stream but does not lose its frames.
        """
        if not self.passes(sender, receiver) or not self.passes(receiver, sender):
            return None
        trips = HANDSHAKE_TRIPS if opens else 1
        delay_s = 0.0
        for _ in range(trips):
            delay_s += self._delay_s()
            resend_s = RESEND_S
            while self.loss and self._random() < self.loss:
                delay_s += resend_s
                resend_s *= 2
        return delay_s

    def _delay_s(self) -> float:
        low, high = self.delay_s
        return low + (high - low) * self._random() * self._random()
