"""Promise 3: data that goes back to before a migration is reported, and migrated on request."""

import itertools
from collections.abc import Iterator

from tests.operator_sim.observations import Task, commit_row
from tests.operator_sim.oracle.data import losses_of, uses_by_data
from tests.operator_sim.oracle.history import History, Period, problems_of, was_applied
from tests.operator_sim.oracle.violation import Violation, circumstances
from tests.operator_sim.scenario import STACK

REPORTED_WITHIN_S = 60
REPORT_DELAY_S = 2
"""The swarm knows of a completion this much later, and a snapshot's time is in whole seconds."""


def violations(history: History) -> Iterator[Violation]:
    yield from itertools.islice(_undone(history), 1)
    yield from itertools.islice(_repeated_unasked(history), 1)


def may_be_undone(history: History, at_s: float) -> bool:
    """Return whether any volume has gone back to before the last migration of that time."""
    ends_s = [task.ended_s for task in _runs(history) if task.ended_s < at_s and not task.exit_code]
    if not ends_s:
        return False
    # A rollback returns to an earlier migration, without running it.
    ends_s = (
        ends_s
        if any(one.step.action.endswith("rollback") for one in history.periods)
        else [max(ends_s)]
    )
    return any(
        loss.from_s - REPORT_DELAY_S < end_s < loss.until_s
        for data, uses in uses_by_data(history).items()
        for loss in losses_of(history, data, uses)
        for end_s in ends_s
        if data.kind == "volume" and loss.from_s < at_s
    )


def _runs(history: History) -> list[Task]:
    services = ((task, history.service_of(task)) for task in history.run.tasks)
    return [task for task, service in services if service and service.role == "migration"]


def _undone(history: History) -> Iterator[Violation]:
    runs = _runs(history)
    for data, uses in uses_by_data(history).items():
        for run, later in itertools.combinations(uses if data.kind == "volume" else (), 2):
            task, at_s = run.task, later.task.started_s
            if task not in runs or task.exit_code != 0 or at_s < task.ended_s:
                continue
            is_lost = later.found.get(run.file, 0) < len(run.writes_s)
            is_last = all(one.started_s <= task.started_s for one in runs if one.started_s <= at_s)
            losses = losses_of(history, data, uses)
            if (
                is_lost
                and is_last
                and any(0 < one.from_s < task.ended_s < one.until_s for one in losses)
            ):
                yield from _after_loss(history, task, data.name, at_s)


def _after_loss(history: History, run: Task, volume: str, at_s: float) -> Iterator[Violation]:
    """The migration is named by `status` until the next deployment, which runs it."""
    name, state = f"{STACK}_{run.service}", history.state_at(at_s)
    current = [(one.name, one.version) for one in state.file.active] if state.file else ()
    if not state.is_certain or (run.service, run.version) not in current:
        return
    changes = {
        "deploy",
        "rollback",
        "service-rollback",
        "remove",
        "remove-volumes",
        "restore",
        "stack-restore",
    }
    periods = (
        one for one in history.periods if one.step.action in changes and one.step.stack == STACK
    )
    periods = itertools.filterfalse(_deploys_nothing, periods)
    following = next((one for one in periods if one.command.ended_s > at_s + 5), None)
    until_s = following.started_s if following else history.periods[-1].ended_s
    for status in history.run.statuses:
        problems = problems_of(status) if at_s + 5 < status.started_s < until_s - 5 else None
        if problems is not None and all(one["name"] != name for one in problems):
            message = f"{volume} is from before {name}, which status does not name"
            yield Violation(3, "migration-undone", at_s, message, circumstances("status"))
    if following and following.step.action == "deploy" and history.is_undisturbed(following):
        is_done = was_applied(following.command) and not following.command.exit_code
        is_kept = any(one.role == "migration" and one.replicas for one in following.file.active)
        if is_done and is_kept and all(one.started_s < at_s for one in _runs(history)):
            message = f"{volume} is from before {name}, which a deployment did not run"
            yield Violation(3, "migration-undone", at_s, message, circumstances("deploy"))


def _deploys_nothing(period: Period) -> bool:
    """A commit that changes nothing is no deployment, so `status` must still name the migration."""
    commit = period.result.commit
    if commit is None or commit.is_repeated or period.file != period.before.file:
        return False
    return bool(commit_row(period.result.source, commit.id).get("unchanged"))


def _repeated_unasked(history: History) -> Iterator[Violation]:
    for done, again in itertools.combinations(_runs(history), 2):
        is_same = (done.service, done.version, done.slot) == (
            again.service,
            again.version,
            again.slot,
        )
        is_known = not history.faults(done.ended_s, done.ended_s + REPORT_DELAY_S)
        if not (is_same and is_known and done.exit_code == 0):
            continue
        actions = {one.step.action for one in history.between(done.ended_s, again.started_s)}
        if actions.isdisjoint({"deploy", "rollback", "service-rollback"}):
            message = f"{again.service} ran again as task {again.id}, without a deployment"
            yield Violation(3, "migration-repeated", again.started_s, message)
