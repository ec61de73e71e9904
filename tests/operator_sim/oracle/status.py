"""Promise 4: `status` names the cause of failures within a minute, and is otherwise quiet."""

import itertools
import math
from collections import defaultdict
from collections.abc import Iterator

from tests.operator_sim.observations import Command
from tests.operator_sim.oracle.history import History, State, problems_of
from tests.operator_sim.oracle.migrations import may_be_undone
from tests.operator_sim.oracle.protection import NO_FAILOVER
from tests.operator_sim.oracle.violation import Excuse, Violation, circumstances, mentions
from tests.operator_sim.scenario import CHECK_FLAWS, OTHER_STACK, STACK, File, Service

WITHIN_S = 60
SLICE_S = 10
"""Requests keep failing if some fail in every period of this length."""
STANDBY_PROBLEMS = {"StandbyMissing", "StandbyStale", "FailoverUnavailable"}
NO_BACKUP = "BackupServiceAmbiguous BackupServiceMissing PerNodeUnprotected BackupStopped"
DOWN = {"NodeDown", "ManagerUnreachable", "QuorumAtRisk", "NodesUnconfirmed"}
OUTAGES = {
    **dict.fromkeys(("power-cut", "stop", "unplug", "lose"), DOWN),
    "engine": {"EngineUnavailable", "NodeDown"},  # a node without its engine soon counts as down
    "flush": {"OutboundNatLost"},
}
"""The reasons that name each fault of a node."""
SERVICE_FAULTS = {"hang": "Unhealthy", "unmount": "DiskNotMounted"}
"""The reason that names each fault of a service."""
FAILING = {"TasksFailing", "RolloutPaused", "RolledBack", "JobFailed"}
WAITING = {"TasksPending", "TasksNotReady", "UpdateBlocked", "VolumeUnreachable", "VolumeMissing"}
FLAWS = {
    "": {"SlowStart"},
    **dict.fromkeys(CHECK_FLAWS, {"Unhealthy"} | FAILING),
    "too-big": {"RolloutPaused", "VolumeMoveFailed"},
    "errors": {"ErrorResponses", "SlowStart"} | FAILING,
    "wrong-port": {"PortNotListening", "SlowStart"} | FAILING,
}
"""The reasons that name each flaw of a service. The other flaws make its tasks fail."""


def violations(history: History) -> Iterator[Violation]:
    for check in (_failing_requests, _failed_nodes, _false_alarms):
        # A known failure must not hide a later one with other circumstances.
        first: dict[frozenset[str], Violation] = {}
        for status in history.run.statuses:
            for violation in check(history, status):
                first.setdefault(violation.circumstances, violation)
        yield from first.values()
    yield from _crashes(history)


def _names(status: Command, name: str, reasons: set[str]) -> bool:
    """Without a leader, that is the cause of everything."""
    problems = problems_of(status)
    texts = (f"{one['name']} {one['cause']}" for one in problems or () if one["reason"] in reasons)
    return problems is None or any(mentions(text, name) for text in texts)


def _servers(state: State) -> list[Service]:
    services = state.file.active if state.file and state.is_certain else ()
    wanted = (one for one in services if state.replicas(one) and one.name not in state.stopped)
    return [one for one in wanted if one.role == "server"]


def _failing_requests(history: History, status: Command) -> Iterator[Violation]:
    at_s, from_s = status.started_s, status.started_s - WITHIN_S
    states = [history.state_at(from_s), *(one.after for one in history.between(from_s, at_s))]
    faults = history.faults(from_s, at_s)
    for service in _servers(states[-1]):
        for entry in service.entries:
            slices = (
                _has_failure(history, entry, start_s - SLICE_S, start_s)
                for start_s in (from_s + offset for offset in range(0, WITHIN_S + 1, SLICE_S))
            )
            is_wanted = all(any(entry in x.entries for x in _servers(state)) for state in states)
            if not is_wanted or not all(slices):
                continue
            serving = [(state, state.file.serving(entry)) for state in states]
            causes = [
                (f"{STACK}_{x.name}", FLAWS.get(state.flaw(x), FAILING)) for state, x in serving
            ]
            causes += [(x, FAILING) for x, _ in causes if _has_failing_tasks(history, x, at_s)]
            causes += [(name, WAITING) for name, _ in causes]  # a task may not get to its flaw
            if before := _before_failure(history, states[-1], from_s):
                # The rollback has removed a new port or host, or returned it to its service.
                if (owner := before.serving(entry)) is None:
                    flawed = filter(states[-1].flaw, states[-1].file.active)
                    causes += [
                        (f"{STACK}_{x.name}", FLAWS.get(x.flaw, FAILING) | WAITING) for x in flawed
                    ]
                elif any(owner.name in state.stopped for state in states):
                    continue
            reasons = (SERVICE_FAULTS.get(fault.kind) for fault in faults)
            causes += [(f"{STACK}_{service.name}", {one}) for one in reasons if one]
            causes += _causes_after_rollback(history, service, entry, at_s)
            # A good deployment may just have ended the failures.
            latest = history.between(at_s - SLICE_S, at_s)[0]
            is_recent = latest.file and latest.command.ended_s > at_s - SLICE_S
            before_s = latest.started_s if is_recent else at_s - SLICE_S
            causes += _causes_after_rollback(history, service, entry, before_s)
            if any(one.error == "500" for one in history.requests(entry, from_s, at_s)):
                # A flawed version can still answer while a slow update replaces it.
                causes.append((f"{STACK}_{service.name}", {"ErrorResponses"}))
            causes += [
                (node, OUTAGES.get(x.kind, DOWN | {"PathBroken"}))
                for node in history.nodes
                for x in faults
                if x.node in {node, ""}
            ]
            recent = (one for one in history.run.statuses if from_s <= one.started_s <= at_s)
            if not any(_names(one, *cause) for one in recent for cause in causes):
                facts = circumstances(
                    *(fault.kind for fault in faults),
                    *(state.flaw(state.file.serving(entry)) for state in states),
                    no_health_check=not service.has_health_check,
                    slow_start=service.start_s > 30,
                    entry_removed=before and before.serving(entry) is None,
                )
                message = (
                    f"requests to {entry} have failed for a minute, and status does not say why"
                )
                yield Violation(4, "silent-failure", at_s, message, facts)


def _before_failure(history: History, state: State, at_s: float) -> File | None:
    """Return the preceding file, if each deployment of the state's file has failed by then."""
    tried = [one for one in history.between(0, at_s) if one.file]
    own = list(itertools.takewhile(lambda one: one.file == state.file, reversed(tried)))
    has_failed = own and all(one.command.exit_code in {3, 4} for one in own)
    return own[-1].before.file if has_failed else None


def _causes_after_rollback(
    history: History, service: Service, entry: str, at_s: float
) -> Iterator[tuple[str, set[str]]]:
    """Yield further causes if only failed deployments have given the entry to this service."""

    def assigns(file: File) -> bool:
        return any(one.name == service.name and entry in one.entries for one in file.active)

    # A commit that is held for an approval has changed nothing.
    tried = [one for one in history.between(0, at_s) if one.file and one.command.exit_code != 6]
    own = list(itertools.takewhile(lambda one: assigns(one.file), reversed(tried)))
    if own and own[-1].before.file and all(one.command.exit_code in {3, 4} for one in own):
        if owner := own[-1].before.file.serving(entry):
            name = f"{STACK}_{owner.name}"
            yield name, WAITING | (FAILING if _has_failing_tasks(history, name, at_s) else set())
        else:  # the rollback has removed the new route or port
            flawed = (one for period in own for one in period.file.active if one.flaw)
            yield from ((f"{STACK}_{one.name}", FLAWS.get(one.flaw, FAILING)) for one in flawed)
            yield from ((f"{STACK}_{one.name}", {"RolledBack"}) for one in own[0].file.active)


def _has_failure(history: History, entry: str, from_s: float, until_s: float) -> bool:
    """A request that is held and then gets a task's 500 has not failed before that response."""
    failed = (one for one in history.requests(entry, 0, until_s) if one.error)
    return any(from_s <= (x.ended_s if x.error == "500" else x.sent_s) < until_s for x in failed)


def _has_failing_tasks(history: History, name: str, at_s: float) -> bool:
    """They may be of an earlier version, or lack a path although the file has no flaw."""
    recent = (one for one in history.run.tasks if at_s - 2 * WITHIN_S < one.ended_s < at_s)
    has_crashed = any(f"{x.stack}_{x.service}" == name and x.exit_code == 1 for x in recent)
    return has_crashed or bool(history.excusing_code(Excuse((name,), "BindSourceMissing"), at_s))


def _failed_nodes(history: History, status: Command) -> Iterator[Violation]:
    at_s = status.started_s
    removed = {
        one.result.node
        for one in history.between(0, status.ended_s)
        if one.step.action == "remove-node"
    }
    for fault in history.run.faults:
        is_lasting = fault.started_s + WITHIN_S < at_s and status.ended_s + 5 < fault.ended_s
        is_in_use = fault.node not in {*history.state_at(at_s).drained, *removed}
        others = (x for x in history.faults(at_s, at_s) if x.node in {fault.node, ""})
        reasons = set().union(*(OUTAGES.get(x.kind, DOWN) for x in others))
        if (
            fault.kind in OUTAGES
            and is_lasting
            and is_in_use
            and not _names(status, fault.node, reasons)
        ):
            message = f"status does not name {fault.node}, which has failed a minute ago"
            ends_s = (one.ended_s for one in history.run.faults if one.node.startswith("m"))
            has_returned = any(at_s - WITHIN_S < end_s <= at_s for end_s in ends_s)
            facts = circumstances(fault.kind, manager_returned=has_returned)
            yield Violation(4, "silent-node", at_s, message, facts)


def _crashes(history: History) -> Iterator[Violation]:
    crashes = defaultdict(list)
    for task in history.run.tasks:
        service = history.service_of(task)
        if service and service.role == "server" and service.flaw and task.exit_code == 1:
            crashes[service].append(task.ended_s)
    for service, times_s in crashes.items():
        if len(times_s) < 3:
            continue
        due_s = sorted(times_s)[2] + WITHIN_S
        state, statuses = history.state_at(due_s), history.run.statuses
        is_current = any(x.version == service.version and state.flaw(x) for x in _servers(state))
        if not is_current or not statuses or statuses[-1].started_s < due_s:
            continue
        since = (one for one in statuses if min(times_s) < one.ended_s < due_s + SLICE_S)
        is_held_back = service.renamed_from and max(times_s) < due_s - WITHIN_S / 2
        reasons = FAILING | {"TasksPending"} if is_held_back else FAILING
        if not any(_names(status, f"{STACK}_{service.name}", reasons) for status in since):
            message = f"{service.name} has crashed three times, and status has never named it"
            yield Violation(4, "silent-crashes", due_s, message, circumstances(service.flaw))


def _false_alarms(history: History, status: Command) -> Iterator[Violation]:
    at_s, from_s = status.ended_s, status.started_s - WITHIN_S
    state, periods = history.state_at(at_s), history.between(from_s, at_s)
    is_busy = any(one.command and one.command.ended_s > from_s for one in periods)
    if is_busy or history.faults(from_s, at_s) or not state.is_certain or state.file is None:
        return
    deployments = [one for one in history.between(0, at_s) if one.file is state.file]
    has_failed = any(one.flaw for one in state.file.active) or deployments[-1].command.exit_code
    if has_failed or not history.can_run(state.file, state):
        return
    problems = problems_of(status)
    for problem in problems if problems is not None else [{"reason": "NoLeader", "name": "swarm"}]:
        is_undone = problem["reason"] == "MigrationUndone" and may_be_undone(history, at_s)
        is_true = is_undone or _is_starting(history, status, problem)
        is_true = is_true or _is_undeployed_commit(history, at_s, problem)
        if not (is_true or _needs_a_person(history, at_s, problem)):
            message = f"all is well, but status reports {problem['reason']} of {problem['name']}"
            yield Violation(4, "false-alarm", at_s, message, circumstances(problem["reason"]))


def _is_undeployed_commit(history: History, at_s: float, problem: dict) -> bool:
    commits = [one.result.commit for one in history.between(0, at_s) if one.result.commit]
    recorded = [one for one in commits if one.state][-1:]
    return any(
        problem["reason"] == f"Commit{one.state.title()}" and one.id[:7] in problem["cause"]
        for one in recorded
        if one.state in {"held", "rejected", "waiting"}
    )


def _is_starting(history: History, status: Command, problem: dict) -> bool:
    """Return whether the problem is a slow start, and no task of that service answers yet."""
    if problem["reason"] not in {"SlowStart", "PortNotListening"}:
        return False
    at_s = status.started_s
    listening_from_s = [
        task.started_s + service.start_s
        for task in history.run.tasks
        if (service := history.service_of(task))
        and problem["name"] == f"{STACK}_{service.name}"
        and task.started_s <= at_s < task.ended_s
    ]
    return min(listening_from_s, default=math.inf) + SLICE_S > at_s


def _needs_a_person(history: History, at_s: float, problem: dict) -> bool:
    """Return whether the scenario has a reason for a problem, although no request fails."""
    state = history.state_at(at_s)
    reason, services = problem["reason"], state.file.active
    if reason == "DivergedCopy":
        return bool(history.run.faults)
    if reason == "TasksFailing":  # three incidents within an hour
        own = (one for one in history.run.tasks if f"{one.stack}_{one.service}" == problem["name"])
        return sum(at_s - 3600 < one.hung_s < one.ended_s < at_s for one in own) >= 3
    if reason == "DataLeftBehind":
        service = problem["name"].partition(".")[0]
        nodes = {one.node for one in history.run.tasks if f"{one.stack}_{one.service}" == service}
        note = Excuse((service,), "AnonymousVolume", is_said_once=True)
        return len(nodes) > 1 and bool(history.excusing_code(note, at_s))
    if reason == "RouteProblem":
        files = (file for stack, file in history.run.scenario.files if stack == OTHER_STACK)
        hosts = {one.host for file in files for one in file.services}
        return any(one.host and (one.host in hosts or not state.replicas(one)) for one in services)
    if reason in STANDBY_PROBLEMS and state.drained:
        return True
    codes = NO_FAILOVER if reason in STANDBY_PROBLEMS else NO_BACKUP * reason.startswith("Backup")
    times_s = [at_s]
    if reason == "BackupFailed":  # it stays true after the revision that has announced it
        backups = (x.command for x in history.between(0, at_s) if x.step.action == "backup")
        own = [one for one in backups if one and problem["name"] in one.argv]
        times_s += [one.started_s for one in own[-1:] if one.exit_code]
    return any(history.excusing_code(Excuse((problem["name"],), codes), x) for x in times_s)
