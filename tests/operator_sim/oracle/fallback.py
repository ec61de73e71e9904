"""Promises 1 and 2: the previous version returns only if the failed one has left its data alone.

A flawed version converts data by writing to it while no working version does. Only a later
command may then start an earlier version on it. After
`StaysDown` or `KeepsRunning`, that command must report a risk.
"""

from collections.abc import Iterator
from itertools import pairwise

from tests.operator_sim.observations import rollback_summary
from tests.operator_sim.oracle.data import Use, uses_by_data
from tests.operator_sim.oracle.history import History, findings_of
from tests.operator_sim.oracle.violation import Excuse, Violation
from tests.operator_sim.scenario import STACK


def violations(history: History) -> Iterator[Violation]:
    by_data = uses_by_data(history)
    for uses in by_data.values():
        for failed in (one for one in uses if _converts(history, one, uses)):
            if old := next((one for one in uses if _returns(history, one, failed)), None):
                message = f"{old} is an earlier version, and runs on data that {failed} converted"
                yield Violation(1, "old-version-on-converted-data", old.task.started_s, message)
                break
        yield from _requested_returns(history, uses)
    yield from _requested_old_schemas(history)
    yield from _needless_outages(history, list(by_data.values()))


def _converts(history: History, use: Use, uses: list[Use]) -> bool:
    task, service = use.task, use.service
    if not (use.writes_s and service.flaw and service.role == "server" and task.stack == STACK):
        return False
    working = (one.task for one in uses if one.writes_s and one.service != service)
    return not any(x.started_s < task.ended_s and task.started_s < x.ended_s for x in working)


def _returns(history: History, old: Use, failed: Use) -> bool:
    is_same = (old.task.stack, old.service.key) == (STACK, failed.service.key)
    if not is_same or old.service.flaw or failed.file not in old.found:
        return False
    for period in history.between(failed.task.started_s, old.task.started_s):
        wanted = period.after.file and period.after.file.service(old.service.key)
        if not (wanted and period.after.is_certain) or period.step.action.endswith("rollback"):
            return False
        if not period.after.flaw(wanted):
            return False
    return True


def _requested_returns(history: History, uses: list[Use]) -> Iterator[Violation]:
    for failure, period in pairwise(history.periods):
        # A version with a replica that still runs has not stayed down.
        running = [one.service for one in uses if one.task in history.running(period.started_s)]
        earlier = [one.service for one in uses if one.task.started_s < failure.started_s]
        earlier = [one for one in earlier if period.file or one not in running]
        for use in uses if period.command and history.is_undisturbed(period) else ():
            at_s, names = use.task.started_s, (f"{use.task.stack}_{use.task.service}",)
            is_old = use.service in earlier and not use.service.flaw
            lines = findings_of(failure.result) if period.started_s < at_s < period.ended_s else ()
            if is_old and any(
                Excuse(names, "StaysDown KeepsRunning").code_in(one.text) for one in lines
            ):
                message = f"{use} is the earlier version of a service that had to stay down"
                excuse = Excuse(names, "OldVersionOnChangedData")
                yield Violation(1, "old-version-requested", at_s, message, excuse=excuse)


def _requested_old_schemas(history: History) -> Iterator[Violation]:
    """The same holds for a working version that a rollback has kept for its database."""
    for failure, period in pairwise(x for x in history.periods if x.step.action != "plan"):
        if not (failure.file and failure.last.history and period.command):
            continue
        summary = rollback_summary(failure.last.history[-1])
        for old in failure.before.file.active if failure.before.file else ():
            name = f"{STACK}_{old.name}"
            if f"{name} (it works" not in summary or old == failure.file.service(old.key):
                continue
            own = (x for x in history.tasks.values() if (x.stack, x.service) == (STACK, old.name))
            for task in (x for x in own if period.started_s < x.started_s < period.ended_s):
                if history.service_of(task).version == old.version and not old.flaw:
                    message = f"the earlier version of {name} starts on a migrated database"
                    excuse = Excuse((name,), "OldVersionOnChangedData")
                    yield Violation(
                        1, "old-schema-requested", task.started_s, message, excuse=excuse
                    )


def _needless_outages(history: History, groups: list[list[Use]]) -> Iterator[Violation]:
    for period in history.periods:
        if period.file is None or history.faults(0, period.ended_s):
            continue
        for service in period.file.active:
            finding = Excuse((f"{STACK}_{service.name}",), "StaysDown")
            if not any(finding.code_in(line.text) for line in findings_of(period.result)):
                continue
            shared = (x for x in groups if any(one.service.key == service.key for one in x))
            uses = [one for x in shared for one in x if one.task.started_s < period.ended_s]
            new = [x.task for x in uses if x.service.flaw or x.task.started_s > period.started_s]
            writes_s = (at_s for one in uses for at_s in one.writes_s)
            if not any(x.started_s <= at_s <= x.ended_s for at_s in writes_s for x in new):
                message = f"{service.name} stays down, although its data has not changed"
                yield Violation(2, "needless-outage", period.started_s, message)
