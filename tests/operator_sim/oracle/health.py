"""Promises 1, 2, 4 and 6: a failing health check never makes things worse.

A task's health follows from its file and from when it hung, not from what the swarm reports.
"""

import itertools
import math
from collections.abc import Iterator
from dataclasses import dataclass, replace

from tests.operator_sim.observations import Fault, Task
from tests.operator_sim.oracle.history import History, Period, problems_of, was_applied
from tests.operator_sim.oracle.violation import Excuse, Violation, circumstances
from tests.operator_sim.scenario import CHECK_FLAWS, STACK, UNHEALTHY_AFTER_S, Service

WAIT_S, DATA_WAIT_S = 120, 600
"""How long a task that was healthy may be unhealthy, without and with data."""
TIMED_OUT = 5
REACTION_S = 8
"""The uncertainty of when a check's result is known and has moved the traffic."""
SETTLE_S = 30
"""How long a replacement, a rollback or the rest of a deployment may take."""


@dataclass(frozen=True)
class Checked:
    """A task with a short health check."""

    task: Task
    service: Service

    @property
    def listens_s(self) -> float:
        return self.task.started_s + self.service.start_s

    @property
    def passes_s(self) -> float:
        never_passes = self.service.flaw in {"wrong-check", "never-healthy"}
        return math.inf if never_passes else self.listens_s

    @property
    def fails_s(self) -> float:
        since_s = self.task.started_s if self.service.flaw else self.task.hung_s
        return since_s + UNHEALTHY_AFTER_S

    def is_healthy(self, from_s: float, until_s: float) -> bool:
        return self.passes_s <= from_s and until_s < min(self.task.hung_s, self.task.ended_s)

    def is_unhealthy(self, from_s: float, until_s: float) -> bool:
        recovers_s = self.passes_s if self.service.flaw else math.inf
        return self.fails_s <= from_s and until_s < min(recovers_s, self.task.ended_s)

    def violation(self, promise: int, kind: str, at_s: float, text: str) -> Violation:
        facts = circumstances(self.service.flaw or "hang", data=has_data(self.service))
        message = f"task {self.task.id} of {self.service.name} {text}"
        return Violation(promise, kind, at_s, message, facts)


def violations(history: History) -> Iterator[Violation]:
    for name in sorted(
        {one.name for x in history.files for one in x.active if one.has_short_check}
    ):
        tasks = _tasks_of(history, name)
        checks = (
            _stops,
            _hangs,
            _traffic,
            _status,
            _early_dependents,
            _deployments,
            _rollbacks,
            _recoveries,
        )
        for check in checks if tasks else ():
            yield from itertools.islice(check(history, tasks), 1)


def has_data(service: Service) -> bool:
    return any(not mount.read_only for mount in service.mounts)


def may_return(history: History, service: Service, at_s: float) -> bool:
    """Return whether a version that was healthy by then can take over from this flawed one.

    On shared data, the writes of another replica cannot be told from its own.
    """
    converts_data = has_data(service) and (service.replicas > 1 or not service.only_reads)
    if converts_data or _was_accepted(history, service, at_s):
        return False
    return _had_good_version(history, service, at_s)


def _was_accepted(history: History, service: Service, at_s: float) -> bool:
    """Return whether a deployment has ignored its wrong check, which `_deployments` judges."""
    deployments = (x for x in history.periods if x.step.action == "deploy" and x.ended_s <= at_s)
    return service.flaw == "wrong-check" and any(
        period.file and service in period.file.services and period.command.exit_code == 0
        for period in deployments
    )


def _had_good_version(history: History, service: Service, at_s: float) -> bool:
    tasks = _tasks_of(history, service.name)
    return any(not one.service.flaw and one.passes_s < at_s for one in tasks)


def _tasks_of(history: History, name: str) -> list[Checked]:
    own = (task for task in history.run.tasks if (task.stack, task.service) == (STACK, name))
    return [Checked(task, service) for task in own if (service := history.service_of(task))]


def _outages(history: History, from_s: float, until_s: float) -> list[Fault]:
    return [fault for fault in history.faults(from_s, until_s) if fault.kind != "hang"]


# --- replacement


def _stops(history: History, tasks: list[Checked]) -> Iterator[Violation]:
    for one in tasks:
        task, service, at_s = one.task, one.service, one.task.ended_s
        is_starting = service.flaw and at_s < one.passes_s
        if at_s == math.inf or not (is_starting or task.hung_s < at_s):
            continue
        history.cases["judged: stops of unhealthy tasks"] += 1
        if _has_other_cause(history, one) or _has_spare(one, tasks, at_s, at_s):
            continue
        if is_starting and not _may_be_rolled_back(history, one, tasks):
            promise = 1 if has_data(service) else 6
            found = one.violation(promise, "start-interrupted", at_s, "was stopped before a pass")
            facts = circumstances(repeated_dependency=_is_repeated_dependency(history, one, tasks))
            yield replace(found, circumstances=found.circumstances | facts)
        elif not is_starting and at_s < one.fails_s + _wait_s(service) - REACTION_S:
            yield one.violation(6, "replaced-early", at_s, "was stopped before its wait had ended")
        elif not is_starting and _is_replacing_another(history, one, tasks):
            yield one.violation(6, "replaced-together", at_s, "was stopped with another replica")


def _may_be_rolled_back(history: History, one: Checked, tasks: list[Checked]) -> bool:
    """A wrongly checked version has served too, so it can return after a failed deployment."""
    if may_return(history, one.service, one.task.started_s):
        return True
    successors = (other.service for other in tasks if other.task.started_s >= one.task.ended_s)
    successor = next(successors, one.service)
    is_earlier = successor.flaw == "wrong-check" and successor.version < one.service.version
    return is_earlier and not has_data(one.service)


def _is_repeated_dependency(history: History, one: Checked, tasks: list[Checked]) -> bool:
    """Return whether a deployment has restarted the same version, for which a service waits."""
    earlier = (other for other in tasks if other.task.started_s < one.task.started_s)
    file = history.state_at(one.task.started_s).file
    is_awaited = any(service.awaits == one.service.key for service in file.active)
    return is_awaited and any(other.service == one.service for other in earlier)


def _wait_s(service: Service) -> int:
    return DATA_WAIT_S if has_data(service) else WAIT_S


def _has_spare(one: Checked, tasks: list[Checked], from_s: float, until_s: float) -> bool:
    """Return whether it has no data, and another replica of its version is healthy."""
    replicas = (other for other in tasks if other.service == one.service)
    return not has_data(one.service) and any(x.is_healthy(from_s, until_s) for x in replicas)


def _is_replacing_another(history: History, one: Checked, tasks: list[Checked]) -> bool:
    at_s = one.task.ended_s
    if _outages(history, at_s, at_s):
        return False  # nodes that are cut off cannot take turns
    has_stopped = any(x.task.hung_s < x.task.ended_s <= at_s for x in tasks if x is not one)
    return has_stopped and not any(other.is_healthy(at_s, at_s) for other in tasks)


def _has_other_cause(history: History, one: Checked) -> bool:
    """Return whether a fault or a person has ended the task."""
    task = one.task
    for fault in _outages(history, task.ended_s, task.ended_s + 1):
        if fault.kind == "unplug" and not has_data(one.service):
            return True  # its node may have counted as down
        if fault.kind != "unplug" and fault.node in {"", task.node}:
            return True
    periods = history.between(task.started_s, task.ended_s)
    return any(_asks_to_stop(x, one) for x in periods if x.started_s > task.started_s)


def _asks_to_stop(period: Period, one: Checked) -> bool:
    step = period.step
    if step.action == "scale":
        return step.number < period.before.replicas(one.service)
    if step.action == "drain":
        return period.result.node == one.task.node
    if period.file is None:
        return step.action in {
            "stack-stop",
            "stack-restart",
            "service-restart",
            "rollback",
            "rotate",
            "env-apply",
            "service-update",
        }
    wanted = period.file.service(one.service.key)
    if wanted is None or wanted.version != one.service.version:
        return True
    is_retry = bool(wanted.flaw) and not has_data(wanted)
    return is_retry or wanted.replicas < period.before.replicas(wanted)


def _hangs(history: History, tasks: list[Checked]) -> Iterator[Violation]:
    """A hung server returns without a person, also without a leader."""
    for one in (one for one in tasks if one.task.hung_s < math.inf):
        due_s = one.fails_s + SETTLE_S
        if not _has_spare(one, tasks, one.fails_s, due_s) or _outages(history, one.fails_s, due_s):
            due_s += _wait_s(one.service)
        if due_s > history.periods[-1].ended_s or history.state_at(due_s).drained:
            continue
        history.cases["judged: hung tasks"] += 1
        if one.task.ended_s > due_s:
            yield one.violation(6, "stays-hung", due_s, "hangs, and was not replaced")
        elif not (_has_other_cause(history, one) or any(x.is_healthy(due_s, due_s) for x in tasks)):
            yield one.violation(6, "stays-hung", due_s, "was stopped, and has no successor")


# --- traffic and status


def _traffic(history: History, tasks: list[Checked]) -> Iterator[Violation]:
    entries = tasks[0].service.entries
    by_id = {one.task.id: one for one in tasks}
    for request in (one for one in history.run.requests if one.entry in entries):
        at_s = request.sent_s
        from_s, until_s = at_s - REACTION_S, at_s + REACTION_S
        file = history.state_at(until_s).file
        if _outages(history, from_s, until_s) or not (file and file.serving(request.entry)):
            continue
        running = [x for x in tasks if x.task.started_s < until_s and from_s < x.task.ended_s]
        unhealthy = [one for one in running if one.is_unhealthy(from_s, until_s)]
        healthy = [one for one in running if one.is_healthy(from_s, until_s)]
        if len(healthy) + len(unhealthy) < len(running) or not unhealthy:
            target = by_id.get(request.task_id)
            is_failing = target and target.service.flaw and request.ended_s < target.passes_s
            if is_failing and may_return(history, target.service, target.task.started_s):
                yield target.violation(2, "unhealthy-serves", at_s, "answered before its rollback")
            continue
        history.cases["judged: requests beside an unhealthy task"] += 1
        first = unhealthy[0]
        may_be_standby = has_data(first.service) and len(running) > 1
        is_answered = by_id.get(request.task_id) in unhealthy and request.ended_s < until_s
        can_answer = all(one.listens_s < from_s and one.task.hung_s > until_s for one in unhealthy)
        if is_answered and (healthy or may_be_standby):
            yield first.violation(2, "unhealthy-serves", at_s, "is unhealthy, but got a request")
        elif request.error and (healthy or (can_answer and not may_be_standby)):
            text = f"could have answered a failed request to {request.entry}"
            yield (healthy or unhealthy)[0].violation(6, "not-served", at_s, text)


def _status(history: History, tasks: list[Checked]) -> Iterator[Violation]:
    for status, one in itertools.product(history.run.statuses, tasks):
        from_s, until_s = status.started_s - SETTLE_S, status.ended_s + REACTION_S
        if not one.is_unhealthy(from_s, until_s) or _outages(history, from_s, until_s):
            continue
        own = (x for x in problems_of(status) or () if x["name"] == f"{STACK}_{one.service.name}")
        if not any("/health" in problem["cause"] and problem["remedy"] for problem in own):
            text = "is unhealthy, and status does not name its check"
            yield one.violation(4, "silent-check", status.started_s, text)


# --- deployments


def _early_dependents(history: History, tasks: list[Checked]) -> Iterator[Violation]:
    passes_s = (one.passes_s for one in tasks if one.passes_s < one.task.ended_s)
    first_s = min(passes_s, default=math.inf)
    for task in history.run.tasks:
        service = history.service_of(task)
        if service and service.awaits == tasks[0].service.name and task.started_s < first_s:
            message = f"{service.name} started before {service.awaits} was healthy"
            yield Violation(2, "early-dependent", task.started_s, message)


def _deployments(history: History, tasks: list[Checked]) -> Iterator[Violation]:
    """Judge the first deployment of each version that fails its check."""
    for period in history.periods:
        service = period.file and period.file.service(tasks[0].service.key)
        if not (service and service.flaw in CHECK_FLAWS and _is_judged(history, period)):
            continue
        new = next((one for one in tasks if one.service.version == service.version), None)
        if new is None or not period.started_s < new.task.started_s < period.command.ended_s:
            continue
        history.cases["judged: deployments with a failing check"] += 1
        earlier = [one for one in tasks if one.is_unhealthy(period.started_s, period.started_s)]
        if not any(one.service.flaw == service.flaw == "wrong-check" for one in earlier):
            yield from _failure(history, period, new)
        elif _needs_a_pass(period, service):
            if period.command.exit_code == TIMED_OUT:
                text = "is unhealthy, but its deployment waited until the timeout"
                yield new.violation(2, "wrong-exit-code", period.command.ended_s, text)
        elif period.command.exit_code:
            text = "failed its deployment by a check that the previous version never passed"
            yield new.violation(2, "false-failure", period.command.ended_s, text)


def _rollbacks(history: History, tasks: list[Checked]) -> Iterator[Violation]:
    """A rollback's target has succeeded, so a check that was ignored then must not fail it."""
    for period in history.periods:
        if period.step.action != "rollback" or not history.is_undisturbed(period):
            continue
        command = period.command
        started = (x for x in tasks if period.started_s < x.task.started_s < command.ended_s)
        new = next(started, None)
        if new is None or new.service.flaw != "wrong-check":
            continue
        history.cases["judged: rollbacks to a wrong check"] += 1
        if command.exit_code:
            yield new.violation(2, "false-failure", command.ended_s, "failed a rollback")


def _is_judged(history: History, period: Period) -> bool:
    state = period.after
    is_deployed = period.step.action == "deploy" and was_applied(period.command)
    can_start = not state.stopped and history.can_run(period.file, state)
    return is_deployed and can_start and history.is_undisturbed(period)


def _needs_a_pass(period: Period, service: Service) -> bool:
    """Its dependents wait for health, and replicas with data get no traffic without it."""
    is_awaited = any(one.awaits == service.name for one in period.file.active)
    return is_awaited or (has_data(service) and service.replicas > 1)


def _failure(history: History, period: Period, new: Checked) -> Iterator[Violation]:
    command, at_s = period.command, period.command.ended_s
    finding = Excuse((f"{STACK}_{new.service.name}",), "KeepsRunning")
    is_announced = period.step.commit or any(finding.code_in(x.text) for x in command.lines)
    if command.exit_code != 4:
        text = f"became unhealthy, but its deployment exited with {command.exit_code}"
        yield new.violation(2, "wrong-exit-code", at_s, text)
    elif may_return(history, new.service, period.started_s):
        if new.task.ended_s > new.fails_s + SETTLE_S:
            yield new.violation(2, "late-rollback", at_s, "was not rolled back in time")
    elif not is_announced:
        yield new.violation(2, "silent-keep", at_s, "must keep running, which was not said")


def _recoveries(history: History, tasks: list[Checked]) -> Iterator[Violation]:
    """Once a slow start has ended, its deployment completes without a command."""
    last = history.periods[-1]
    state, at_s = last.after, last.ended_s
    service = state.file and state.file.service(tasks[0].service.key)
    if not (service and service.flaw == "slow-start") or may_return(history, service, at_s):
        return
    if state.stopped or _outages(history, at_s, at_s) or not history.can_run(state.file, state):
        return
    running = [one for one in tasks if one.task.ended_s > at_s]
    new = [one for one in running if one.service.version == service.version]
    if not new or not all(one.is_healthy(at_s - SETTLE_S, at_s) for one in running):
        return
    history.cases["judged: recoveries after a slow start"] += 1
    versions = {
        (task.service, task.version) for task in history.running(at_s) if task.stack == STACK
    }
    dependents = {(x.name, x.version) for x in state.file.active if x.awaits == service.name}
    is_restarted = last.step.action == "service-restart"  # that version is no revision's
    if len(new) != state.replicas(service):
        yield new[0].violation(2, "no-recovery", at_s, "is healthy, but its update has stopped")
    elif not dependents <= versions:
        yield new[0].violation(2, "no-recovery", at_s, "is healthy, but a dependent still waits")
    elif (outcome := last.last.history[-1]["outcome"]) != "succeeded" and not is_restarted:
        servers = {(x.name, x.version) for x in state.file.active if x.role == "server"}
        names = {name for name, _ in servers}
        facts = circumstances(
            new_service=not _had_good_version(history, service, at_s),
            others_rolled_back=any(name in names for name, _ in versions - servers),
        )
        message = f"{service.name} is healthy, but its revision is {outcome}"
        yield Violation(2, "no-recovery", at_s, message, facts)
