"""Promise 5: a stop, a start and a deployment of one service do what they say, and no more."""

from collections import Counter
from collections.abc import Iterator

from tests.operator_sim.oracle.history import History, Period, adds_writer, last_result, was_applied
from tests.operator_sim.oracle.violation import Violation, circumstances
from tests.operator_sim.scenario import STACK


def violations(history: History) -> Iterator[Violation]:
    for period in history.periods:
        yield from _started_while_stopped(history, period)
        if not history.is_undisturbed(period):
            continue
        if period.step.action in {"stack-stop", "stack-start"}:
            yield from _stop_or_start(history, period)
        elif period.step.action == "deploy" and period.step.name:
            yield from _other_services(history, period)


def _own(tasks):
    return [task for task in tasks if task.stack == STACK and task.version]


def _started_while_stopped(history: History, period: Period) -> Iterator[Violation]:
    is_stop = period.step.action == "stack-stop"
    from_s = period.command.ended_s if is_stop else period.started_s
    for task in _own(history.run.tasks):
        if task.service in period.after.stopped and from_s < task.started_s < period.ended_s:
            message = f"task {task.id} of the stopped {task.service} was started"
            facts = circumstances(period.step.action)
            yield Violation(5, "runs-while-stopped", task.started_s, message, facts)


def _stop_or_start(history: History, period: Period) -> Iterator[Violation]:
    state, command, action = period.before, period.command, period.step.action
    if state.file is None or not state.is_certain:
        return
    earlier = last_result(history.run, period.started_s).history
    if period.result.history and earlier and len(period.result.history) > len(earlier):
        yield Violation(5, "revision-added", command.ended_s, f"{action} added a revision")
    is_known = period.step.name in {"", *(one.name for one in state.file.active)}
    deployment = [one for one in history.between(0, period.started_s) if one.file][-1]
    is_good = not (deployment.command.exit_code or any(one.flaw for one in state.file.active))
    if not is_known or not (
        action == "stack-stop" or (is_good and history.can_run(state.file, state))
    ):
        return
    if command.exit_code:
        message = f"{action} exited with {command.exit_code}: {command.stderr}"
        yield Violation(5, "false-failure", command.ended_s, message, circumstances(action))
        return
    running = Counter(task.service for task in _own(history.running(command.ended_s)))
    for one in state.file.active:
        is_stopped = one.name in period.after.stopped
        wanted = 0 if is_stopped else state.replicas(one)
        is_judged = is_stopped or (one.role == "server" and one.name in state.stopped)
        if is_judged and running[one.name] != wanted:
            message = f"after {action}, {one.name} has {running[one.name]} tasks, not {wanted}"
            yield Violation(5, "wrong-count", command.ended_s, message, circumstances(action))


def _other_services(history: History, period: Period) -> Iterator[Violation]:
    """The file has a new version of every service, and only the named one may run it."""
    if period.before.is_certain and adds_writer(period) and was_applied(period.command):
        message = f"{period.step.name} was deployed beside the service whose data it takes over"
        yield Violation(5, "second-writer", period.started_s, message)
    written = {(one.name, one.version) for one in period.step.file.services}
    for task in _own(history.run.tasks):
        is_new = (task.service, task.version) in written and task.started_s < period.ended_s
        if is_new and task.service != period.step.name:
            message = f"the deployment of {period.step.name} also changed {task.service}"
            yield Violation(5, "other-service-changed", task.started_s, message)
