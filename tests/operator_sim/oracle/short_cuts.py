"""Promise 6: as under Compose, a short network cut starts no scheduler or `forbid` run twice.

After the recovery, no request fails, although replicas may move back.
"""

from collections.abc import Iterator

from tests.operator_sim.observations import Fault, Task
from tests.operator_sim.oracle.history import RECOVERY_S, History, Period
from tests.operator_sim.oracle.violation import Violation, circumstances

SHORT_S = 30


def violations(history: History) -> Iterator[Violation]:
    for period in history.periods:
        if period.step.action != "unplug" or period.step.number > SHORT_S:
            continue
        faults = history.faults(period.started_s, period.ended_s)
        if len(faults) != 1 or faults[0].kind != "unplug" or period.step.in_background:
            history.cases["not judged: short cut"] += 1
            continue
        history.cases["judged: short cut"] += 1
        yield from _double_runs(history, period)
        yield from _late_failures(history, period, faults[0])


def _double_runs(history: History, period: Period) -> Iterator[Violation]:
    for task in history.run.tasks:
        if not (period.started_s <= task.started_s < period.ended_s and _runs_alone(history, task)):
            continue
        for other in history.running(task.started_s):
            if other is not task and (other.stack, other.service) == (task.stack, task.service):
                message = f"{task.service} started on {task.node} while it ran on {other.node}"
                facts = circumstances(history.service_of(task).role)
                yield Violation(6, "double-run", task.started_s, message, facts)


def _runs_alone(history: History, task: Task) -> bool:
    service = history.service_of(task)
    if service is None:
        return False
    is_single = history.state_at(task.started_s).replicas(service) == 1
    return service.forbids_overlap or (is_single and not service.listens)


def _late_failures(history: History, period: Period, cut: Fault) -> Iterator[Violation]:
    """Judge the replicated servers without data that worked before the cut."""
    state = period.after
    if state.file is None or any(map(state.flaw, state.file.active)):
        return
    for service in state.file.active:
        if state.replicas(service) < 2 or service.mounts or service.needs:
            continue
        recovered_s = cut.ended_s + RECOVERY_S + service.start_s
        for entry in service.entries:
            before = history.requests(entry, cut.started_s - RECOVERY_S, cut.started_s)
            after = history.requests(entry, recovered_s, period.ended_s, at_changes=True)
            failed = [one for one in after if one.error and one.ended_s < period.ended_s]
            if failed and not any(one.error for one in before):
                message = f"{len(failed)} requests to {entry} failed after {cut.node} had returned"
                yield Violation(6, "failed-after-cut", failed[0].sent_s, message)
