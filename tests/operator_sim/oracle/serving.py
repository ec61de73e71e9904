"""Promise 6: a node that boots without a leader starts its servers again, and nothing unsafe."""

from collections.abc import Iterator

from tests.operator_sim.observations import Fault, Task
from tests.operator_sim.oracle.data import uses_by_data
from tests.operator_sim.oracle.history import History
from tests.operator_sim.oracle.violation import Violation, circumstances
from tests.operator_sim.scenario import STACK

START_S = 30
STEADY_S = 20


def violations(history: History) -> Iterator[Violation]:
    for cut in history.run.faults:
        if cut.kind == "power-cut" and _has_no_leader(history, cut):
            started = [
                task
                for task in history.run.tasks
                if task.node == cut.node and 0 <= task.started_s - cut.ended_s < START_S
            ]
            yield from _not_started(history, cut, started)
            yield from _unsafe_starts(history, cut, started)


def _has_no_leader(history: History, cut: Fault) -> bool:
    """Return whether the node reaches no majority of the managers for a while after its boot."""
    away = {
        one.node
        for one in history.run.faults
        if one.kind in {"power-cut", "unplug", "lose"}
        and one.started_s <= cut.ended_s < one.ended_s - START_S
    }
    removed = {one.node for one in history.run.results if one.step.action == "demote"}
    managers = {name for name in history.nodes if name.startswith("m")} - removed
    reached = managers & {cut.node} if cut.node in away else managers - away
    return bool(managers) and 2 * len(reached) <= len(managers)


def _not_started(history: History, cut: Fault, started: list[Task]) -> Iterator[Violation]:
    state = history.state_at(cut.started_s)
    slots = {(task.stack, task.service, task.slot) for task in started}
    for task in history.running(cut.started_s - STEADY_S):
        service = history.service_of(task)
        if task.node != cut.node or task.ended_s < cut.started_s or service is None:
            continue
        is_server = service.role == "server" and not state.flaw(service)
        is_missing = (task.stack, task.service, task.slot) not in slots
        if is_server and is_missing and not _may_wait(history, task):
            message = f"{task.service} did not start on {cut.node}, which booted without a leader"
            facts = circumstances(*(data.kind for _, data in history.mounts_of(task)))
            yield Violation(6, "not-started", cut.ended_s + START_S, message, facts)


def _may_wait(history: History, task: Task) -> bool:
    """A standby may have taken over, or a replacement with a new anonymous volume."""
    may_be_replaced = history.run.scenario.managers > 2 or not task.node.startswith("m")
    if may_be_replaced and any(data.kind == "anonymous" for _, data in history.mounts_of(task)):
        return True
    volumes = (volume for file in history.files for volume in file.volumes if volume.standby)
    names = {f"{STACK}_{volume.name}" for volume in volumes}
    return any(data.name in names for _, data in history.mounts_of(task))


def _unsafe_starts(history: History, cut: Fault, started: list[Task]) -> Iterator[Violation]:
    for task in started:
        if (service := history.service_of(task)) and service.role != "server":
            message = f"{task.service} ran on {cut.node}, which booted without a leader"
            yield Violation(1, "job-without-leader", task.started_s, message)
    for data, uses in uses_by_data(history).items():
        here = {use.file for use in uses if use.task.node == cut.node}
        successors = [
            use
            for use in uses
            if use.task.node != cut.node
            and use.task.started_s > cut.started_s
            and use.writes_s
            and not here.isdisjoint(use.found)
        ]
        for use in (use for use in uses if use.task in started):
            if later := [one for one in successors if one.task.started_s < use.task.ended_s]:
                message = f"{use} ran on the outdated {data.name}, which {later[0]} took over"
                yield Violation(1, "outdated-data", use.task.started_s, message)
