"""Checks a run against the six promises of docs/guarantees.md.

It knows the files, what the commands printed and returned, the records that tasks wrote, and the
results of requests. It imports nothing from SwarmPy, which an import contract enforces.
"""

from __future__ import annotations

from tests.operator_sim.observations import Run
from tests.operator_sim.oracle import (
    commits,
    data,
    deployments,
    fallback,
    migrations,
    plans,
    protection,
    serving,
    status,
    stops,
    what_if,
)
from tests.operator_sim.oracle.history import History
from tests.operator_sim.oracle.violation import Violation

__all__ = ["Violation", "check"]


def check(run: Run) -> list[Violation]:
    """Return the violations that no earlier warning excuses, in the order in which they began."""
    if run.crash:
        return [Violation(0, "crash", 0.0, run.crash)]
    history = History(run)
    promises = (
        data, deployments, protection, migrations, what_if, status, plans, stops, commits, serving,
        fallback,
    )  # fmt: skip
    found = (violation for promise in promises for violation in promise.violations(history))
    return sorted((one for one in found if not one.is_excused(run)), key=lambda one: one.at_s)
