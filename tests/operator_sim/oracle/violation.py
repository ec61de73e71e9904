"""A broken promise, and the rule by which a warning excuses it."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass

from tests.operator_sim.observations import Line, Run, StepResult


@dataclass(frozen=True)
class Excuse:
    """What a line must say to announce a violation."""

    objects: tuple[str, ...]
    """It names one of these."""
    topic: str
    """It matches this pattern, so that a warning about something else does not count."""
    prefix: str = "warning: "

    def is_given_by(self, line: str) -> bool:
        return (
            line.startswith(self.prefix)
            and any(mentions(line, name) for name in self.objects)
            and re.search(self.topic, line) is not None
        )


@dataclass(frozen=True)
class Violation:
    promise: int
    """1 to 6, or 0 for a crash of the simulation."""
    kind: str
    at_s: float
    """When the harm began."""
    message: str
    circumstances: frozenset[str] = frozenset()
    """Facts of the scenario that tell one cause from another."""
    excuse: Excuse | None = None

    def is_excused(self, run: Run) -> bool:
        earlier = (x for result in run.results for x in _lines_read(result) if x.at_s < self.at_s)
        return self.excuse is not None and any(self.excuse.is_given_by(x.text) for x in earlier)

    def __str__(self) -> str:
        details = ", ".join(sorted(self.circumstances))
        return (
            f"promise {self.promise}, {self.kind} ({details}) at {self.at_s:.0f} s: {self.message}"
        )


def _lines_read(result: StepResult) -> Iterator[Line]:
    """Nobody reads a commit's warnings, unless a person approves it or sets up the following."""
    commit = result.commit
    if commit is None or commit.is_approved or (commit.is_setup and commit.status is None):
        for command in filter(None, (result.plan, result.command)):
            yield from command.lines
    if commit and commit.is_approved:
        yield Line(commit.status.ended_s, "warning: " + commit.hold.partition("; plan: ")[0])


def circumstances(*always: str, **conditions: object) -> frozenset[str]:
    """Return the given names, and those of the conditions that hold."""
    holding = (name.replace("_", "-") for name, holds in conditions.items() if holds)
    return frozenset(filter(None, (*always, *holding)))


def mentions(text: str, name: str) -> bool:
    """Return whether the text has the whole name: "shop_db" is not in "shop_db2"."""
    return re.search(rf"(?<!\w){re.escape(name)}(?!\w)", text) is not None
