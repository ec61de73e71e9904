"""Promise 3: the loss of a node costs no more than `node what-if` has said just before."""

from collections.abc import Iterator

from tests.operator_sim.oracle.data import Use, uses_by_data
from tests.operator_sim.oracle.history import Data, History, Period, problems_of
from tests.operator_sim.oracle.violation import Violation, circumstances
from tests.operator_sim.scenario import STACK

SETTLED_S = 75
"""By then there is a new leader, and an automatic failover has started its task."""


def violations(history: History) -> Iterator[Violation]:
    for period in history.periods:
        asked = period.result.what_if
        faults = history.faults(period.started_s, period.ended_s)
        if asked is None or len(faults) != 1 or faults[0].started_s < period.started_s:
            continue
        if asked.exit_code:
            yield Violation(3, "what-if-differs", asked.ended_s, f"it failed: {asked.stderr}")
            continue
        for kind, message in _differences(history, period, asked.json(), faults[0].started_s):
            yield Violation(3, "what-if-differs", asked.ended_s, message, circumstances(kind))


def _differences(
    history: History, period: Period, answer: dict, lost_s: float
) -> Iterator[tuple[str, str]]:
    node, keeps_quorum = period.result.node, answer.get("keeps_quorum", False)
    late = (one for one in history.run.statuses if lost_s + 40 < one.started_s < period.ended_s)
    if any((problems_of(status) is not None) != keeps_quorum for status in late):
        yield "quorum", f"it said keeps_quorum: {keeps_quorum} of {node}"
    for data, uses in uses_by_data(history).items():
        running = history.running(period.started_s - 5)
        writers = [x for x in uses if x.writes_s and x.task.node == node and x.task in running]
        writers = [one for one in writers if one.task.ended_s >= lost_s]
        if not writers:
            continue
        if (entry := _entry(answer, data, writers[0])) is None:
            yield "unlisted", f"it did not list {data.name}, which {writers[0]} wrote to"
        elif data.kind == "volume":
            later = [one for one in uses if one.task.started_s > lost_s]
            yield from _recovery(history, period, entry, writers, later)


def _entry(answer: dict, data: Data, use: Use) -> dict | None:
    service = f"{use.task.stack}_{use.task.service}"
    for entry in answer.get("data", ()):
        is_used = service in entry.get("services", ())
        is_anonymous = data.kind == "anonymous" == entry["kind"]
        is_path = entry["name"].endswith(data.name.removeprefix(".")) or data.kind == "device"
        if entry["name"] == data.name or (is_used and (is_anonymous or is_path)):
            return entry
    return None


def _recovery(
    history: History, period: Period, entry: dict, writers: list[Use], later: list[Use]
) -> Iterator[tuple[str, str]]:
    name, recovery = entry["name"], entry["recovery"]
    due_s = period.started_s + SETTLED_S
    is_server = any(one.service.role == "server" and not one.service.flaw for one in writers)
    is_back = any(one.task.started_s < due_s for one in later)
    if recovery == "automatic-failover" and is_server and due_s < period.ended_s and not is_back:
        yield recovery, f"{name} did not fail over"
    for step in history.periods[history.periods.index(period) + 1 :]:
        if step.step.action not in {"failover", "demote", "remove-node", "restore"}:
            break
        if (step.step.action, f"{STACK}_{step.step.name}") == (recovery, name):
            if step.command.exit_code and _needs_no_other_step(period, entry):
                yield recovery, f"the {recovery} of {name} failed: {step.command.stderr}"
            break
    kind = "backup" if recovery == "restore" else "standby"
    copies = [
        one for one in entry.get("copies", ()) if one["kind"] == kind and one.get("is_usable")
    ]
    if recovery == "none" or not later:
        return
    if not copies:
        yield recovery, f"it offered a {recovery} of {name} without a copy"
        return
    taken_s = copies[0]["taken_at_ms"] / 1000 - history.run.epoch_s
    actions = {one.step.action for one in history.between(period.ended_s, later[0].task.started_s)}
    for writer in writers if actions <= {"failover", "demote", "remove-node", recovery} else ():
        promised = sum(at_s < taken_s for at_s in writer.writes_s)
        if (found := later[0].found.get(writer.file, 0)) < promised:
            yield (
                recovery,
                f"{name} has {found} of the {promised} records that its copy was to have",
            )


def _needs_no_other_step(period: Period, entry: dict) -> bool:
    """The operator recovers only one volume, and never a swarm without quorum."""
    answer = period.result.what_if.json()
    first = next((one for one in answer["commands"] if one.startswith("swarmpy volume")), "")
    return answer["keeps_quorum"] and first in entry["commands"]
