"""A commit is deployed once, its record is true, and `status` names it if it needs a person.

The other modules judge a commit as a deployment, with its recorded outcome as the exit code.
"""

import itertools
import re
from collections.abc import Iterator

from tests.operator_sim.commands import POLL_INTERVAL_S
from tests.operator_sim.observations import commit_row
from tests.operator_sim.oracle.history import CHANGE, History, Period, problems_of, was_applied
from tests.operator_sim.oracle.migrations import may_be_undone
from tests.operator_sim.oracle.plans import ACTIONS, is_settled
from tests.operator_sim.oracle.violation import Violation, circumstances
from tests.operator_sim.scenario import STACK

LOAD_S = 2
"""How long a poll may take."""


def violations(history: History) -> Iterator[Violation]:
    for period in history.periods:
        if period.result.commit is None:
            yield from itertools.islice(_manual_change_undone(history, period), 1)
            is_judged = history.is_undisturbed(period) and period.step.action == "deploy"
            if is_judged and period.step.resolves_images:
                yield from itertools.islice(_restarted(history, period), 1)
            continue
        yield from _deployed_twice(history, period)
        yield from _deployed_unasked(history, period)
        if history.is_undisturbed(period) and not history.overlaps_another(period):
            for check in (_record, _unreported, _approved_plan, _restarted):
                yield from itertools.islice(check(history, period), 1)


def _deployed_twice(history: History, period: Period) -> Iterator[Violation]:
    commit, results = period.result.commit, history.run.results
    rows = (row for one in results for row in (one.source or {}).get("commits", ()))
    rows = (row for row in rows if not row.get("unchanged"))
    times_ms = {row.get("deployed_at_ms", 0) for row in rows if row["id"] == commit.id} - {0}
    revisions = (row for one in results for row in one.history or ())
    numbers = {row["number"] for row in revisions if commit.id[:7] in row["reason"]}
    if len(times_ms) > 1 or len(numbers) > 1:
        message = f"commit {commit.id[:7]} was deployed more than once"
        yield Violation(2, "commit-repeated", period.started_s, message)


def _deployed_unasked(history: History, period: Period) -> Iterator[Violation]:
    commit = period.result.commit
    if commit.state in {"held", "rejected"} and not commit.is_approved and period.revision:
        message = f"commit {commit.id[:7]} was {commit.state}, but has a revision"
        yield Violation(2, "false-outcome", period.started_s, message, circumstances(commit.state))


def _record(history: History, period: Period) -> Iterator[Violation]:
    commit, last = period.result.commit, period.last
    row, name = commit_row(last.source, commit.id), f"commit {commit.id[:7]}"
    if not row:
        if not commit.is_setup or was_applied(period.command):
            yield Violation(2, "commit-ignored", period.ended_s, f"{name} has no record")
        return
    first = next(one for one in last.source["commits"] if one["id"] == commit.id)
    seen_s = first["seen_at_ms"] / 1000 - history.run.epoch_s
    if seen_s > period.started_s + POLL_INTERVAL_S + LOAD_S:
        yield Violation(2, "commit-ignored", seen_s, f"{name} was not seen by the next poll")
    outcomes = {one["number"]: one["outcome"] for one in last.history or ()}
    outcome = outcomes.get(row.get("revision") or period.revision)
    # The history is listed first, so it can be behind.
    if outcome not in {None, "in-progress", row["state"]}:
        message = f"{name} is {row['state']}, but its revision is {outcome}"
        yield Violation(2, "false-outcome", period.ended_s, message, circumstances(row["state"]))


def _unreported(history: History, period: Period) -> Iterator[Violation]:
    commit = period.result.commit
    later = (one for one in history.run.statuses if period.command.ended_s < one.started_s)
    for status in later if commit.state in {"held", "rejected", "failed"} else ():
        causes = [one["cause"] for one in problems_of(status) or ()]
        is_current = commit_row(period.last.source, commit.id).get("state") == commit.state
        if is_current and status.ended_s < period.ended_s and commit.id[:7] not in str(causes):
            message = f"status does not name commit {commit.id[:7]}, which is {commit.state}"
            facts = circumstances(commit.state)
            yield Violation(4, "silent-commit", status.started_s, message, facts)


def _approved_plan(_history: History, period: Period) -> Iterator[Violation]:
    commit = period.result.commit
    if commit.is_approved and was_applied(period.command):
        plan = commit.hold.partition("; plan: ")[2]
        planned = {(ACTIONS[sign], name) for sign, name in re.findall(r"([-+~]) ([^,]+)", plan)}
        done = {one for one in CHANGE.findall(period.command.stdout) if one[0] != "unchanged"}
        if difference := planned ^ done:
            message = f"the plan in status and the approval differ in {sorted(difference)}"
            yield Violation(5, "plan-differs", period.started_s, message, circumstances("commit"))


def _restarted(history: History, period: Period) -> Iterator[Violation]:
    state = period.before
    is_same = period.file and state.file == state.deployed == period.file and not state.scaled
    if not is_same or not is_settled(history, period) or may_be_undone(history, period.started_s):
        return
    for task in history.running(period.started_s):
        service = history.service_of(task)
        is_server = task.stack == STACK and service is not None and service.role == "server"
        if is_server and task.ended_s < period.ended_s:
            message = f"an unchanged file stopped task {task.id} of {task.service}"
            facts = circumstances("commit")
            yield Violation(5, "repeated-deployment-changes", task.ended_s, message, facts)


def _manual_change_undone(history: History, period: Period) -> Iterator[Violation]:
    """A revision that a person has added is followed by none of an earlier, finished commit."""
    if not period.revision or period.step.stack != STACK or not period.result.source:
        return
    results = history.run.results
    index = results.index(period.result)
    earlier = [one.commit for one in results[:index] if one.commit]
    if not earlier or earlier[-1].is_pending:
        return
    for result in itertools.takewhile(lambda one: not one.commit, results[index:]):
        rows = result.history or () if result.step.stack == STACK else ()
        if any(x["number"] > period.revision and x["reason"].startswith("commit ") for x in rows):
            message = f"an earlier commit replaced revision {period.revision}"
            yield Violation(5, "undone", result.ended_s, message, circumstances("commit"))
        commits = (result.source or {}).get("commits", ())
        if any(one.get("deployed_at_ms") for one in commits) and not result.source.get("drift"):
            message = f"after revision {period.revision}, the stack does not differ from Git"
            yield Violation(4, "silent-drift", result.ended_s, message)
