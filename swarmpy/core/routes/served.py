"""Counts what one service's tasks were asked, as monitoring wants it."""

from __future__ import annotations

from bisect import bisect_left
from typing import Final

DURATIONS_S: Final = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
"""Upper bounds of a histogram's buckets; one more has what took longer."""


class Served:
    """Since the worker began."""

    __slots__ = ("answers", "durations", "took_s")

    def __init__(self) -> None:
        self.answers: list[int] = [0] * 10
        """By the first digit of the status."""
        self.durations: list[int] = [0] * (len(DURATIONS_S) + 1)
        self.took_s: float = 0.0
        """All together."""

    def note(self, status: int, took_s: float) -> None:
        """Count one request, from its head to the end of its answer."""
        self.answers[status // 100] += 1
        self.durations[bisect_left(DURATIONS_S, took_s)] += 1
        self.took_s += took_s
