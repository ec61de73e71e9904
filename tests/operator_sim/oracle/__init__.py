"""Checks a run against the six promises of docs/guarantees.md.

It knows the files, what the commands printed and returned, the records that tasks wrote, and the
results of requests. It imports nothing from SwarmPy, which an import contract enforces.
"""

from collections import Counter

from tests.operator_sim.observations import Run
from tests.operator_sim.oracle import (
    access,
    commits,
    data,
    deployments,
    fallback,
    health,
    migrations,
    plans,
    protection,
    revisions,
    rollbacks,
    serving,
    short_cuts,
    status,
    stops,
    what_if,
)
from tests.operator_sim.oracle.history import History
from tests.operator_sim.oracle.violation import Violation

__all__ = ["Violation", "check"]


def check(run: Run, cases: Counter[str] | None = None) -> list[Violation]:
    """Return the violations that no finding excuses, in the order in which they began.

    The numbers of judged, excused and unjudged cases are added to `cases`.
    """
    if run.crash:
        return [Violation(0, "crash", 0.0, run.crash)]
    history = History(run)
    promises = (
        data, deployments, protection, migrations, what_if, status, plans, stops, commits, serving,
        fallback, health, access, rollbacks, revisions, short_cuts,
    )  # fmt: skip
    found = (violation for promise in promises for violation in promise.violations(history))
    judged = [(one, history.excusing_code(one.excuse, one.at_s)) for one in found]
    if cases is not None:
        cases.update(history.cases)
        cases.update(f"excused: {one.kind} by {code}" for one, code in judged if code)
    return sorted((one for one, code in judged if not code), key=lambda one: one.at_s)
