"""Detects that this node, rather than its peers, is the likely cause of failed probes."""

from collections import deque


class LocalHealth:
    """Lifeguard's local health multiplier (arXiv 1707.00788): an overloaded node probes more
    slowly.

    A score of 0 is healthy.
    """

    def __init__(self, max_score: int) -> None:
        self.score = 0
        self._max_score = max_score

    @property
    def factor(self) -> int:
        """The multiplier for the probe interval."""
        return 1 + self.score

    def probe_succeeded(self) -> None:
        """Record a timely ack."""
        self._add(-1)

    def probe_failed(self, indirect_probes: int, nacks: int) -> None:
        """Record a failed probe. Each missing nack from an indirect prober adds one point."""
        self._add(indirect_probes - nacks if indirect_probes else 1)

    def penalize(self) -> None:
        """Record that this node was too slow: it was suspected, or it missed a probe deadline."""
        self._add(1)

    def _add(self, points: int) -> None:
        self.score = min(max(self.score + points, 0), self._max_score)


WINDOW_S = 60.0
"""Deaths within this window count as simultaneous. It covers the longest suspicion at N = 1,000."""


class MassFailureDetector:
    """Tracks the deaths of the last minute. If there are many, the problem is probably local.

    Rapid (Suresh et al., ATC 2018) acts on multi-node cuts for the same reason.
    """

    def __init__(self, fraction: float) -> None:
        self._fraction = fraction
        self._deaths: deque[float] = deque()

    def record_death(self, now: float) -> None:
        """Record that a member was declared dead."""
        self._deaths.append(now)

    def is_mass_failure(self, suspects: int, others: int, now: float) -> bool:
        """Return whether suspects and recent deaths exceed both one and the fraction of all
        members.

        `others` is the number of members that are up, excluding this node.
        """
        while self._deaths and now - self._deaths[0] > WINDOW_S:
            self._deaths.popleft()
        failing = suspects + len(self._deaths)
        total = others + len(self._deaths)
        return failing > max(1.0, self._fraction * total)
