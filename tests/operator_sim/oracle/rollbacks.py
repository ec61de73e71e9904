"""Promise 2: after a failure, the stack equals its last good file, except as the failure says."""

from __future__ import annotations

import re

from tests.operator_sim.observations import StepResult, rollback_summary
from tests.operator_sim.oracle.plans import PLANNED
from tests.operator_sim.oracle.violation import mentions
from tests.operator_sim.scenario import STACK, File

RESTORED = re.compile(r"the previous version of [^;]*")


def unexplained_changes(plan: StepResult, failed: File, requested: set[str]) -> list[str]:
    """Return the changes in the plan of the last good file that the rollback has not announced.

    A service that its summary calls restored explains nothing. `requested` has the names of the
    services that later commands have changed.
    """
    kept = RESTORED.sub("", rollback_summary(plan.history[-1]))
    explained = {f"service {STACK}_{name}" for name in requested}
    for service in failed.active:
        predecessor = plan.step.file.serving(service.host)
        if predecessor and mentions(kept, f"{STACK}_{service.name}"):
            explained.add(f"route {STACK}_{predecessor.name}")  # named after its backend
    return [
        f"{sign} {change}"
        for sign, change in PLANNED.findall(plan.command.stdout)
        if change not in explained and not mentions(kept, change.split()[-1])
    ]
