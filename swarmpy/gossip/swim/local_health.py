"""Did so many vanish at once that the fault is likely ours?

Source: Rapid (Suresh et al., ATC 2018) acts on cuts, not on single nodes, for the same reason.

How well this node does its own duties: who is slow blames others late.

Source: Lifeguard (arXiv 1707.00788), local health multiplier.
"""

from __future__ import annotations

from collections import deque


class Health:
    """0 is well; probes slow down by `factor`."""

    def __init__(self, most: int) -> None:
        self.score = 0
        self._most = most

    @property
    def factor(self) -> int:
        """What an interval is multiplied with."""
        return 1 + self.score

    def probe_succeeded(self) -> None:
        """An ack came in time."""
        self._add(-1)

    def probe_failed(self, asked: int, nacks: int) -> None:
        """No ack came. Helpers that did not even say so point at us: one each."""
        self._add(asked - nacks if asked else 1)

    def was_doubted(self) -> None:
        """Others took this node for dead: it answered too slowly."""
        self._add(1)

    def _add(self, points: int) -> None:
        self.score = min(max(self.score + points, 0), self._most)


WINDOW_S = 60.0
"""What counts as at once: the longest suspicion of a swarm of 1,000 fits in."""


class Vanishing:
    """The deaths of the last minute."""

    def __init__(self, fraction: float) -> None:
        self._fraction = fraction
        self._deaths: deque[float] = deque()

    def note_death(self, now: float) -> None:
        """One more is believed dead."""
        self._deaths.append(now)

    def is_mass(self, suspects: int, others: int, now: float) -> bool:
        """Whether suspects and lately dead are more than the fraction of all, and more than one.

        `others` counts the members that are up, without this node.
        """
        while self._deaths and now - self._deaths[0] > WINDOW_S:
            self._deaths.popleft()
        vanishing = suspects + len(self._deaths)
        everybody = others + len(self._deaths)
        return vanishing > max(1.0, self._fraction * everybody)
