"""Promise 2: after a failure, the stack equals its last good file, except as the failure says."""

import re
from collections.abc import Iterator

from tests.operator_sim.observations import StepResult, rollback_summary
from tests.operator_sim.oracle.deployments import (
    KEEPING_FLAWS,
    has_second_flaw_on_data,
    has_stopped_predecessor,
)
from tests.operator_sim.oracle.history import History, Period, was_applied
from tests.operator_sim.oracle.violation import Violation, circumstances, mentions
from tests.operator_sim.scenario import STACK, File

RESTORED = re.compile(r"the previous version of [^;]*")
WITH_REASON = re.compile(r"(\w+) \(")
"""A service that keeps its new spec for a reason, although an old task may still serve."""
PLANNED = re.compile(r"^([-+~]) (.+) (\S+)((?:\n .*)*)", re.MULTILINE)
"""The sign, kind and name of a change, and the lines with its fields."""
NEW_DIRECTORY = re.compile(
    r'\s*\S+\[swarmpy\.absent-sources\]: \["(\S+)"\] -> nothing(\s*\S+\.mounts\[\1\]\..*)+'
)
"""The failed release has created a directory that was absent. A rollback deletes no data."""


def violations(history: History) -> Iterator[Violation]:
    for plan in history.run.results:
        if plan.step.action != "plan":
            continue
        if not (since := _since_last_good(history, plan)):
            history.cases["not judged: plans after a bad release"] += 1
            continue
        history.cases["judged: plans after a rollback"] += 1
        if changes := unexplained_changes(plan, since):
            message = f"the rollback has not restored or named {', '.join(changes)}"
            facts = circumstances(
                *(one.step.action for one in since),
                only_new_services=all(one.startswith("- service ") for one in changes),
                only_new_routes=all(one.startswith("- route ") for one in changes),
                predecessor_stopped=has_stopped_predecessor(history, plan.started_s),
                stays_down=any("[StaysDown]" in one.command.stderr for one in since),
                second_flaw_on_data=has_second_flaw_on_data(since),
            )
            yield Violation(2, "incomplete-rollback", plan.started_s, message, facts)


def _since_last_good(history: History, plan: StepResult) -> list[Period]:
    """Return the steps since the plan's file succeeded, if they are a failed release, or []."""
    if not plan.history or not rollback_summary(plan.history[-1]):
        return []
    since: list[Period] = []
    for period in reversed(history.between(0, plan.started_s)):
        if period.step.stack != STACK:
            continue
        if period.step.action not in KEEPING_FLAWS or not history.is_undisturbed(period):
            return []
        if period.file and not was_applied(period.command):
            continue
        if period.file and _may_pass_probation(period):
            return []
        if period.file and not any(map(period.after.flaw, period.file.active)):
            return since if period.file == plan.step.file and not period.command.exit_code else []
        since.insert(0, period)
    return []


def _may_pass_probation(period: Period) -> bool:
    """The guarantees list these flaws as limits. Such a release can become the last good one."""
    flaws = {period.after.flaw(one) for one in period.file.active}
    only_cron_jobs = {one.role for one in period.file.active if one.flaw} == {"cron"}
    may_pass = only_cron_jobs or not flaws.isdisjoint(("rare-crash", "wrong-port"))
    return period.command.exit_code == 0 and may_pass


def unexplained_changes(plan: StepResult, since: list[Period]) -> list[str]:
    """Return the changes in the plan of the last good file that the rollback has not announced.

    `since` has the steps after that file's deployment. A service that the rollback's summary calls
    restored explains nothing.
    """
    good = plan.step.file
    failed = [period.file for period in since if period.file]
    revisions = {period.revision for period in since} | {plan.history[-1]["number"]}
    summaries = "; ".join(rollback_summary(x) for x in plan.history if x["number"] in revisions)
    kept = " ".join((RESTORED.sub("", summaries), *WITH_REASON.findall(summaries)))
    routes = set(_routes_that_stay(good, failed, kept))
    unexplained = []
    for sign, kind, name, fields in PLANNED.findall(plan.command.stdout):
        if mentions(kept, name) or (kind == "route" and name in routes):
            continue
        if re.fullmatch(r"(\s*(replicated\.replicas|\S+\[STEP\]): .*)+", fields):
            continue  # replica counts stay, and so does an update of the restored version
        if fields.strip() == "state: stopped -> started" and since[-1].after.stopped:
            continue  # a commit does not start what a user has stopped
        if NEW_DIRECTORY.fullmatch(fields):
            continue
        unexplained.append(f"{sign} {kind} {name}")
    return unexplained


def _routes_that_stay(good: File, failed: list[File], kept: str) -> Iterator[str]:
    """A route stays with a backend that stays, and keeps a restriction that was added to it."""
    for service in (one for file in failed for one in file.active):
        if predecessor := good.serving(service.host):
            adds_restriction = service.is_restricted and not predecessor.is_restricted
            if adds_restriction or mentions(kept, f"{STACK}_{service.name}"):
                yield f"{STACK}_{predecessor.name}"
