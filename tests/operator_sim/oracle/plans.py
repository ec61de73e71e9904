"""Promise 5: what a plan says happens, and a command changes nothing that belongs to others."""

import re
from collections import Counter
from collections.abc import Iterator

from tests.operator_sim.observations import Task
from tests.operator_sim.oracle.history import CHANGE, History, Period, last_result, was_applied
from tests.operator_sim.oracle.migrations import may_be_undone
from tests.operator_sim.oracle.violation import Excuse, Violation, circumstances, mentions
from tests.operator_sim.scenario import OTHER_STACK, SHARED_VOLUME, STACK

PLANNED = re.compile(r"^([-+~]) (.+)$", re.MULTILINE)
FORECAST = re.compile(r"^tasks of (\S+): (?:[^(;\n]*\(([^)]*)\))?", re.MULTILINE)
ACTIONS = {"+": "created", "~": "updated", "-": "removed"}
NODE_COMMANDS = {"drain", "activate", "demote", "remove-node"}


def violations(history: History) -> Iterator[Violation]:
    yield from _shared_host(history)
    for period in history.periods:
        if period.command is None or not history.is_undisturbed(period):
            continue
        yield from _bystanders(history, period)
        yield from _shared_volume_removed(history, period)
        if history.overlaps_another(period):
            continue
        yield from _half_applied(history, period)
        yield from _lost_hosts(history, period)
        yield from _false_drain_warning(history, period)
        if period.result.plan is not None:
            yield from _planned_changes(period)
            yield from _planned_tasks(history, period)
        if period.step.action == "deploy" and period.file and was_applied(period.command):
            yield from _repeated(history, period)
            yield from _undone(history, period)


def _changes(period: Period) -> set[tuple[str, str]]:
    return {change for change in CHANGE.findall(period.command.stdout) if change[0] != "unchanged"}


def _planned_changes(period: Period) -> Iterator[Violation]:
    plan, at_s = period.result.plan, period.command.started_s
    planned = {(ACTIONS[sign], name) for sign, name in PLANNED.findall(plan.stdout)}
    expected_code = 2 if _changes(period) else 0 if was_applied(period.command) else 1
    if difference := planned ^ _changes(period):
        message = f"the plan and the deployment differ in {sorted(difference)}"
        yield Violation(5, "plan-differs", at_s, message, circumstances("objects"))
    elif plan.exit_code != expected_code:
        message = f"the plan exited with {plan.exit_code} instead of {expected_code}"
        yield Violation(5, "plan-differs", at_s, message, circumstances("exit-code"))


def is_settled(history: History, period: Period) -> bool:
    """Return whether nothing that an earlier step began can still replace tasks."""
    state, earlier = period.before, history.between(period.started_s - 10, period.started_s)
    is_busy = any(one.command and one.command.ended_s > period.started_s - 10 for one in earlier)
    revisions = getattr(last_result(history.run, period.started_s), "history", None) or ()
    is_busy = is_busy or any(row["outcome"] == "in-progress" for row in revisions)
    is_busy = is_busy or any(row["outcome"] == "failed" for row in revisions[-1:])  # it is retried
    files = filter(None, (state.file, period.file))
    has_flaws = any(one.flaw for file in files for one in file.active)
    return state.is_certain and not (is_busy or has_flaws or state.drained)


def _planned_tasks(history: History, period: Period) -> Iterator[Violation]:
    if not period.file or period.command.exit_code or not is_settled(history, period):
        return
    plan = period.result.plan.stdout
    forecasts = dict(FORECAST.findall(plan))
    for task in history.running(period.started_s):
        name, service = f"{task.stack}_{task.service}", history.service_of(task)
        is_server = task.stack == STACK and service is not None and service.role == "server"
        names = (name, *(data.name for _, data in history.mounts_of(task)))
        note, lines = Excuse(names, "VolumeMoves VolumeConverted"), period.result.plan.lines
        is_planned = name in forecasts or any(note.code_in(one.text) for one in lines)
        is_expected = is_planned or _has_replacement(history, task, period.started_s)
        if is_server and task.ended_s < period.ended_s and not is_expected:
            message = f"task {task.id} of {name} was stopped, which the plan did not say"
            has_host_port = any(one.is_host_port and one.mounts for one in period.file.active)
            facts = circumstances("stopped", host_port_and_volume=has_host_port)
            yield Violation(5, "plan-differs", task.ended_s, message, facts)
            return
    yield from _planned_node(history, period, forecasts)


def _has_replacement(history: History, task: Task, at_s: float) -> bool:
    """Return whether a newer task of its slot already runs, as after a drain with start-first."""
    newer = (one for one in history.running(at_s) if one.started_s > task.started_s)
    return any((x.stack, x.service, x.slot) == (task.stack, task.service, task.slot) for x in newer)


def _planned_node(history: History, period: Period, forecasts: dict) -> Iterator[Violation]:
    """A plan places all new tasks at once. That is exact only if there is one."""
    started = [
        one for one in history.run.tasks if period.started_s < one.started_s < period.ended_s
    ]
    planned = [(name, nodes) for name, nodes in forecasts.items() if nodes]
    if len(planned) != 1 or not re.fullmatch(r"\S+ 1", planned[0][1]):
        return
    name, node = planned[0][0], planned[0][1].split()[0]
    actual = [task.node for task in started if f"{task.stack}_{task.service}" == name]
    if set(actual) != {node}:
        message = f"the plan put the task of {name} on {node}, but tasks started on {actual}"
        services = [one for one in period.file.active if name == f"{STACK}_{one.name}"]
        facts = circumstances(
            "node",
            start_first=any(one.order for one in services),
            host_port=any(one.is_host_port for one in services),
        )
        yield Violation(5, "plan-differs", period.ended_s, message, facts)


def _repeated(history: History, period: Period) -> Iterator[Violation]:
    """The same file changes nothing, through any client."""
    state = period.before
    is_untouched = state.file == state.deployed == period.file and not (
        state.scaled or state.suspended or state.stopped
    )
    if not (is_untouched and is_settled(history, period)):
        return
    if risks := [one.text for one in period.command.lines if one.text.startswith("risk: ")]:
        yield Violation(5, "repeated-risk", period.started_s, f"an unchanged file has {risks[0]}")
    if changes := _changes(period):
        earlier = history.between(0, period.started_s)
        facts = circumstances(sdk=any(one.step.client == "sdk" for one in (*earlier, period)))
        if may_be_undone(history, period.started_s):
            jobs = (one.name for one in period.file.active if one.role == "migration")
            changes = set(changes) - {("updated", f"service {STACK}_{name}") for name in jobs}
        labels = (one.step.name for one in earlier if one.step.action == "label")
        changes = set(changes) - {("updated", f"volume {STACK}_{name}") for name in labels}
        if own := sorted(change for change in changes if "cache" not in change[1]):
            message = f"an unchanged file changed {own}"
            yield Violation(5, "repeated-deployment-changes", period.started_s, message, facts)


def _undone(history: History, period: Period) -> Iterator[Violation]:
    """What the file does not set belongs to the person who set it with a command."""
    if period.command.exit_code:
        return
    counts = Counter(
        task.service for task in history.running(period.ended_s) if task.stack == STACK
    )
    for service in period.file.active:
        name, scaled = f"{STACK}_{service.name}", period.before.scaled.get(service.name, 1)
        earlier = period.before.file and period.before.file.service(service.key)
        is_manual = scaled not in {1, earlier and earlier.replicas}
        if service.replicas == 1 and is_manual and counts[service.name] == 1:
            message = f"a file without replicas took {name} from {scaled} replicas to 1"
            excuse = Excuse((name,), "ScaleUndone")
            yield Violation(
                5, "undone", period.command.ended_s, message, frozenset({"scale"}), excuse
            )
        runs = [task for task in history.run.tasks if task.service == service.name]
        later = [task for task in runs if task.started_s > period.started_s]
        states = (period.before, *(history.state_at(task.started_s) for task in later[:1]))
        if later and all(service.name in state.suspended for state in states):
            message = f"a file without suspend started the suspended {name} again"
            yield Violation(5, "undone", later[0].started_s, message, circumstances("suspend"))


def _bystanders(history: History, period: Period) -> Iterator[Violation]:
    step = period.step
    recent = history.between(period.started_s - 30, period.ended_s)
    if any(one.step.action in NODE_COMMANDS for one in recent) or period.before.drained:
        return
    for task in history.running(period.started_s):
        is_kubernetes = task.version == 0
        if task.ended_s >= period.ended_s or (task.stack == step.stack and not is_kubernetes):
            continue
        if is_kubernetes and _is_named_by_command(period, task):
            continue
        if _shares_volume(history, task):  # it moves with that volume
            continue
        if history.service_of(task) is None or task.stack == OTHER_STACK:
            message = f"{step.action} of {step.stack} stopped task {task.id} of {task.service}"
            facts = circumstances(
                step.action, kubernetes=is_kubernetes, same_namespace=task.stack == step.stack
            )
            yield Violation(5, "bystander-stopped", task.ended_s, message, facts)


def _shares_volume(history: History, task: Task) -> bool:
    return any(mount.source == SHARED_VOLUME for mount, _ in history.mounts_of(task))


def _shared_volume_removed(history: History, period: Period) -> Iterator[Violation]:
    is_shared = any(_shares_volume(history, task) for task in history.running(period.started_s))
    if period.step.action == "remove-volumes" and is_shared and period.command.exit_code == 0:
        message = f"stack rm removed {SHARED_VOLUME}, which {OTHER_STACK} still uses"
        yield Violation(5, "shared-volume-removed", period.started_s, message)


def _is_named_by_command(period: Period, task: Task) -> bool:
    """`stack restart` covers its whole namespace, and must say what else it has."""
    lines = (line.text for line in period.command.lines if line.at_s < task.ended_s)
    covers_namespace = period.step.action == "stack-restart"
    return covers_namespace and task.stack == STACK and any(task.service in line for line in lines)


def _shared_host(history: History) -> Iterator[Violation]:
    """Requests for one stack's host are answered by another stack."""
    for period in history.periods:
        if period.step.stack != OTHER_STACK or not period.step.file or period.command.exit_code:
            continue
        host, own = period.step.file.services[0].host, period.before.file
        requests = history.requests(host, period.command.ended_s, period.ended_s)
        if own and own.serving(host) and (answered := [one for one in requests if one.task_id]):
            message = f"two stacks have a route for {host}, and only one gets its requests"
            excuse = Excuse((host,), "HostShared RouteGetsNoRequests")
            yield Violation(5, "shared-host", answered[0].sent_s, message, excuse=excuse)


def _lost_hosts(history: History, period: Period) -> Iterator[Violation]:
    """No command gives away a host that the main stack serves, or silently fails to get one."""
    file = period.before.file if period.step.stack == OTHER_STACK else period.file
    if file is None or period.command.exit_code or period.step.name:
        return

    def answering(host: str, from_s: float, until_s: float) -> set[str]:
        requests = history.requests(host, from_s, until_s)
        return {history.tasks[one.task_id].stack for one in requests if one.task_id}

    for host in (one.host for one in file.active if one.host):
        if OTHER_STACK not in answering(host, period.command.ended_s + 1, period.ended_s):
            continue
        message = f"{OTHER_STACK} answers for {host}, which the file of {STACK} has"
        was_declared = period.before.file and period.before.file.serving(host)
        if was_declared and answering(host, period.started_s - 2, period.started_s) == {STACK}:
            yield Violation(5, "host-taken", period.started_s, message)
        elif period.file and not period.step.commit:
            excuse = Excuse((host,), "RouteGetsNoRequests")
            yield Violation(5, "host-not-gained", period.ended_s, message, excuse=excuse)


def _false_drain_warning(history: History, period: Period) -> Iterator[Violation]:
    """A drain says that no other node can run a service, and then moves all its tasks."""
    warning = re.search(r"(.*) \[NoOtherNode\]", period.command.stderr)
    if period.step.action != "drain" or warning is None:
        return
    before, after = history.running(period.started_s), history.running(period.ended_s - 1)
    moved = Counter(f"{x.stack}_{x.service}" for x in after if x.node != period.result.node)
    for name, count in Counter(f"{x.stack}_{x.service}" for x in before).items():
        had_task = any(
            (f"{x.stack}_{x.service}", x.node) == (name, period.result.node) for x in before
        )
        if had_task and mentions(warning[1], name) and moved[name] >= count:
            message = f"the drain said that no other node can run {name}, and moved it"
            yield Violation(5, "false-drain-warning", period.started_s, message)


def _half_applied(history: History, period: Period) -> Iterator[Violation]:
    """A command that fails with an error creates no volume, but a cron run at that time can."""
    earlier = last_result(history.run, period.started_s)
    if period.command.exit_code not in {1, 2, 6} or earlier is None:
        return
    before, after = (
        {row["volume"]["spec"]["name"] for row in result.volumes or ()}
        for result in (earlier, period.result)
    )
    deployed = period.before.file.active if period.before.file else ()
    of_runs = tuple(
        f"{task.stack}_{task.service}."
        for task in history.run.tasks
        if earlier.ended_s <= task.started_s <= period.result.ended_s
        if (service := history.service_of(task)) in deployed and service.role == "cron"
    )
    left = sorted(name for name in after - before if not name.startswith(of_runs))
    if earlier.volumes is not None and left:
        message = f"{period.step.action} failed, but left the volume {left[0]}"
        yield Violation(
            5, "half-applied", period.started_s, message, circumstances(period.step.action)
        )
