"""Promise 2: a good deployment fails no request, a bad one leaves the previous version serving, and
the exit code and the history say which it was.

A deployment is judged only if no fault affects it, except that no fault may undo a good one.
"""

import math
from collections.abc import Iterable, Iterator
from dataclasses import replace
from itertools import pairwise

from tests.operator_sim.observations import Task
from tests.operator_sim.oracle.health import has_data, may_return
from tests.operator_sim.oracle.history import (
    History,
    Period,
    State,
    adds_writer,
    lacks_dependency,
    last_result,
    volume_row,
    was_applied,
)
from tests.operator_sim.oracle.violation import Excuse, Violation, circumstances
from tests.operator_sim.scenario import (
    CHECK_FLAWS,
    CRASH_AFTER_S,
    SEEDED_PATH,
    STACK,
    File,
    Service,
    is_volume,
)

NOT_HELD = "DirectClientsNotHeld PortsNotHeld TargetPortChanged StartExceedsHold StopsFirst"
KEEPING_FLAWS = {
    "deploy",
    "scale",
    "stack-restart",
    "service-restart",
    "stack-stop",
    "stack-start",
    "rotate",
    "service-update",
}
"""After these commands, a bad release must still be rolled back."""
STEADY_S = 3
"""A version is serving if every request of this long succeeded."""
RETURN_S, LATE_RETURN_S = 40, 120
"""How long after the command the previous version must be serving, and the same after exit 0."""
BASELINE_S, PAUSE_S = 300, 12
"""How long earlier traffic counts, and a pause in it that delays a verdict past `LATE_RETURN_S`."""


def violations(history: History) -> Iterator[Violation]:
    yield from _false_rollbacks(history)
    for period in history.periods:
        yield from _ignored_risks(period)
        if not history.is_undisturbed(period):
            history.cases["not judged: deployments near a fault"] += period.file is not None
            continue
        if period.step.action == "service-rollback":
            yield from _service_rollback(history, period)
        if period.file is not None:
            yield from _deployment(history, period)


def _deployment(history: History, period: Period) -> Iterator[Violation]:
    yield from _interrupted_migration(history, period)
    state = replace(period.after, scaled={})
    flawed = [one for one in period.file.active if state.flaw(one)]
    if _unaccepted_risks(period):
        history.cases["judged: unaccepted risks"] += 1
    elif period.step.action == "deploy" and not was_applied(period.command):
        is_left = period.result.commit and period.result.commit.state in {"held", "superseded"}
        is_left = is_left and (period.step.in_background or not period.step.approves)
        is_incomplete = adds_writer(period) or lacks_dependency(period)
        yield from () if flawed or is_left or is_incomplete else _refused(history, period)
    elif period.step.in_background:
        history.cases["not judged: requests of overlapping deployments"] += 1
        yield from _superseded(period)
    elif state.stopped or not history.can_run(period.file, state):
        history.cases["not judged: requests of stopped or unplaceable files"] += 1
        yield from _agreement(period)
    elif not flawed:
        history.cases["judged: good deployments"] += 1
        yield from _good(history, period)
    elif period.step.name and all(one.name != period.step.name for one in flawed):
        history.cases["not judged: requests of single services beside a flawed one"] += 1
        yield from _agreement(period)
    elif flawed[0].role != "cron":
        found = list(_bad(history, period, flawed[0]))
        is_excused = any(history.excusing_code(one.excuse, one.at_s) for one in found)
        history.cases["judged: bad deployments"] += 1
        history.cases["judged: bad deployments that need an excuse"] += is_excused
        yield from found


def _false_rollbacks(history: History) -> Iterator[Violation]:
    for period in history.periods:
        if period.file is None or not period.revision or period.command.exit_code:
            continue
        if any(one.flaw for one in period.file.active):
            continue
        if period.after.stopped and not history.can_run(period.file, period.after):
            continue  # it gets its first verdict when it is started, and has no node then
        for result in history.run.results[history.run.results.index(period.result) :]:
            if result.step.action in {"remove", "remove-volumes"}:
                break
            rows = (row for row in result.history or () if row["number"] == period.revision)
            if result.step.stack == STACK and (row := next(rows, {})).get("outcome") == "failed":
                message = f"a good revision was failed later: {row['outcome_message']}"
                faults = history.faults(period.started_s, result.ended_s)
                facts = circumstances(*(fault.kind for fault in faults))
                yield Violation(2, "false-rollback", result.ended_s, message, facts)
                break


def _unaccepted_risks(period: Period) -> list[str]:
    """Return the risks that a command has printed, and whose codes it does not accept.

    oracle/commits.py judges the risks of a commit.
    """
    if period.command is None or period.result.commit or period.step.action == "plan":
        return []
    accepted = tuple(f"[{item.partition(':')[0]}]" for item in period.result.accepted)
    risks = (one.text for one in period.command.lines if one.text.startswith("risk: "))
    return [text for text in risks if not text.endswith(accepted)]


def _ignored_risks(period: Period) -> Iterator[Violation]:
    risks = _unaccepted_risks(period)
    if risks and (was_applied(period.command) or not period.command.exit_code):
        message = f"the command went ahead, without accepting this {risks[0]}"
        yield Violation(5, "risk-ignored", period.started_s, message)


def _refused(history: History, period: Period) -> Iterator[Violation]:
    file, roles = period.file, period.before.roles
    sources = {mount.source for one in file.active for mount in one.mounts}
    needs_host = any(one.is_host_port or one.flaw for one in file.active) or any(
        source.startswith("/") or file.volume(source).device for source in sources
    )
    if ("edit" in roles and needs_host) or not history.can_run(file, period.before):
        return
    if period.step.client == "member" and _claims_foreign_host(history, period):
        return
    facts = circumstances(
        period.step.client,
        writable_project_directory=SEEDED_PATH in sources,
        pod_security=roles and "PodSecurity" in period.command.stderr,
        bind_directory=any(source.startswith("./files") for source in sources),
        only_viewers=roles == {"view"},
    )
    message = f"a file that works under Compose was refused: {_error(period)}"
    yield Violation(2, "refused", period.started_s, message, facts)


def _claims_foreign_host(history: History, period: Period) -> bool:
    """Promise 5 requires the refusal of a host that only another member's stack routes."""
    earlier = (one.step for one in history.between(0, period.started_s))
    others = [step.file for step in earlier if step.file and step.stack != STACK]
    foreign = {one.host for file in others[-1:] for one in file.active} - {""}
    own = {one.host for one in period.before.file.active} if period.before.file else set()
    return any(one.host in foreign - own for one in period.file.active)


def _good(history: History, period: Period) -> Iterator[Violation]:
    command = period.command
    facts = _circumstances(history, period, *period.file.active)
    if command.exit_code:
        message = f"a good deployment exited with {command.exit_code}: {_error(period)}"
        facts |= {f"exit-{command.exit_code}"}
        excuse = Excuse(
            tuple(f"{STACK}_{one.name}" for one in period.file.active), "BindSourceMissing"
        )
        yield Violation(2, "false-failure", command.ended_s, message, facts, excuse)
    elif period.ended_s > command.ended_s + 10 and _outcome(period.last.history) != "succeeded":
        message = f"the history calls a good deployment {_outcome(period.last.history)}"
        yield Violation(2, "false-history", command.ended_s, message, facts)
    for entry, service in _working_entries(history, period, period.file):
        requests = history.requests(entry, period.started_s, period.ended_s, at_changes=True)
        if failed := [one for one in requests if one.error and one.ended_s < period.ended_s]:
            yield Violation(
                2,
                "failed-requests",
                failed[0].sent_s,
                f"{len(failed)} requests to {entry} failed in a good deployment",
                _circumstances(history, period, service) | {failed[0].error},
                Excuse((f"{STACK}_{service.name}",), NOT_HELD),
            )


def _bad(history: History, period: Period, flawed: Service) -> Iterator[Violation]:
    command, flaw = period.command, flawed.flaw
    if flaw in CHECK_FLAWS and not may_return(history, flawed, period.started_s):
        yield from _agreement(period)  # health.py judges a version that keeps running
        return
    facts = _circumstances(history, period, flawed) | {flaw}
    is_late = _fails_late(flawed)
    excuse = _not_listening(flawed)
    if command.exit_code == 0 and not is_late:
        message = f"a deployment of {flawed.name} with the flaw {flaw} exited with 0"
        yield Violation(2, "false-success", period.ended_s, message, facts, excuse)
    else:
        yield from _agreement(period)
    if period.step.action == "rollback" and not period.step.number:
        message = "the rollback chose a revision that had failed"
        origin = circumstances(not_failed_yet=_has_not_failed_yet(history, period, flawed))
        yield Violation(
            2, "rollback-to-bad-version", period.started_s, message, facts | origin, excuse
        )
    if flaw == "rare-crash":
        return
    if flaw == "errors" and not is_serving(history, flawed.host, period.started_s):
        return  # there were no successful responses to replace
    return_s = LATE_RETURN_S if is_late and not command.exit_code else RETURN_S
    for last in _until_corrected(history, period, flawed):
        if last.after.stopped or last.ended_s < last.command.ended_s + return_s:
            continue
        history.cases["judged: rollbacks after a further command"] += last is not period
        if (outcome := _outcome(last.last.history)) != "failed":
            message = f"the history calls a deployment with the flaw {flaw} {outcome}"
            facts |= {outcome, last.step.action}
            facts |= circumstances(
                paused_traffic=_has_paused_traffic(history, period, flawed),
                repeated_while_down=_is_repeated_while_down(history, period, last),
                second_flaw_on_data=has_second_flaw_on_data(_while_flawed(history, last, flawed)),
            )
            yield Violation(2, "false-history", last.ended_s, message, facts, excuse)
        yield from _mixed_release(history, period, last, flawed)
        yield from _old_code_on_new_schema(history, period, last)
        yield from _previous_version_down(history, period, last, flawed)


def _until_corrected(history: History, period: Period, flawed: Service) -> Iterator[Period]:
    """Yield a bad deployment and the following commands, as long as they leave its flaw."""
    yield period
    for later in history.between(period.ended_s, math.inf):
        state = later.after
        if later.step.action not in KEEPING_FLAWS or later.step.stack != STACK:
            return
        if later.step.in_background or not history.is_undisturbed(later):
            return
        service = state.file.service(flawed.key)
        if not service or state.flaw(service) != flawed.flaw:
            return
        if not history.can_run(state.file, state) or _served(state) != _served(period.after):
            return
        yield later


def has_second_flaw_on_data(periods: list[Period]) -> bool:
    """Return whether a flawed version with data was replaced by another during its probation."""
    for first, second in pairwise(periods):
        if first.command.exit_code or _outcome(first.last.history) != "succeeded":
            continue
        for old in first.after.file.active:
            new = second.after.file.service(old.key)
            is_updated = (second.step.action, second.step.name) == ("service-update", old.name)
            is_replaced = new and (is_updated or new.version != old.version)
            if is_replaced and old.flaw and new.flaw and has_data(old):
                return True
    return False


def _has_not_failed_yet(history: History, period: Period, flawed: Service) -> bool:
    """Return whether a rollback chose a version that was replaced before its first crash."""
    if period.step.action != "rollback" or flawed.flaw != "late-crash":
        return False
    earlier = [
        task
        for task in history.run.tasks
        if (task.stack, task.service, task.version) == (STACK, flawed.name, flawed.version)
        and task.started_s < period.started_s
    ]
    return bool(earlier) and not any(task.exit_code == 1 for task in earlier)


def _has_paused_traffic(history: History, period: Period, flawed: Service) -> bool:
    """Return whether the routed requests to a task that a deployment replaces have had a pause."""
    running = history.running(period.started_s)
    replaced = {x.id for x in running if (x.stack, x.service) == (STACK, flawed.name)}
    answered_s = sorted(
        one.ended_s
        for one in history.run.requests
        if one.task_id in replaced
        and not one.entry.isdigit()
        and period.started_s - BASELINE_S < one.ended_s < period.started_s
    )
    return any(later_s - earlier_s > PAUSE_S for earlier_s, later_s in pairwise(answered_s))


def _while_flawed(history: History, last: Period, flawed: Service) -> list[Period]:
    """Return the periods up to `last` since a service last had a version without a flaw."""
    found: list[Period] = []
    for period in history.periods:
        service = period.after.file and period.after.file.service(flawed.key)
        found = [*found, period] if service and service.flaw else []
        if period is last:
            break
    return found


def _is_repeated_while_down(history: History, period: Period, last: Period) -> bool:
    """Return whether a bad release was deployed again before its rollback had restored service."""
    if last is period or last.file is None:
        return False
    working = _working_entries(history, period, period.file)
    return any(not is_serving(history, entry, last.started_s) for entry, _ in working)


def _served(state: State) -> set[tuple[str, tuple[str, ...]]]:
    return {(one.name, one.entries) for one in state.file.active if state.replicas(one)}


def _previous_version_down(
    history: History, period: Period, last: Period, flawed: Service
) -> Iterator[Violation]:
    removed = dict(_working_entries(history, period, period.before.file))
    for entry, service in (removed | dict(_working_entries(history, period, period.file))).items():
        successor, at_s = period.file.serving(entry), last.ended_s - 1
        if has_data(flawed) and _has_working_replica(history, entry, at_s):
            continue  # its data can keep another replica on the failed version
        if (not successor or successor.replicas) and not is_serving(history, entry, at_s):
            requests = history.requests(entry, last.started_s, last.ended_s)
            yield Violation(
                2,
                "previous-version-down",
                min((one.sent_s for one in requests if one.error), default=last.ended_s),
                f"after a bad deployment, no working version serves {entry}",
                _circumstances(history, period, service)
                | circumstances(
                    flawed.flaw,
                    flawed.role,
                    last.step.action,
                    entry_removed=successor is None,
                    predecessor_stopped=has_stopped_predecessor(history, at_s),
                    not_failed_yet=_has_not_failed_yet(history, period, flawed),
                    paused_traffic=_has_paused_traffic(history, period, flawed),
                    repeated_while_down=_is_repeated_while_down(history, period, last),
                    second_flaw_on_data=has_second_flaw_on_data(
                        _while_flawed(history, last, flawed)
                    ),
                ),
                Excuse(
                    tuple(f"{STACK}_{x.name}" for x in (service, removed.get(entry, service))),
                    "StaysDown HandoverWithoutFallback",
                    is_outcome=True,
                ),
            )


def has_stopped_predecessor(history: History, at_s: float) -> bool:
    """Return whether `stack stop` has stopped a service that only failed deployments remove."""
    periods = [one for one in history.between(0, at_s) if one.step.stack == STACK]
    good = [one for one in periods if one.file and one.command.exit_code == 0]
    if not good or not (current := periods[-1].after.file):
        return False
    since = (one.step.action for one in periods if one.started_s > good[-1].started_s)
    switches = [action for action in since if action in {"stack-stop", "stack-start"}]
    removed = {one.name for one in good[-1].file.active} - {one.name for one in current.active}
    return bool(removed) and switches[-1:] == ["stack-stop"]


def _mixed_release(
    history: History, period: Period, last: Period, flawed: Service
) -> Iterator[Violation]:
    """A server without data returns with the failed service, unless something was handed over."""
    before = [task for task in history.running(period.started_s) if task.stack == STACK]
    earlier = {one.name: one for one in map(history.service_of, before) if one}
    entries = {one.name: one.entries for one in (period.before.file or File(())).active}
    if (
        period.step.action != "deploy"
        or not entries
        or period.command.exit_code not in {3, 4}
        or _outcome(last_result(history.run, period.started_s).history) != "succeeded"
        or entries != {one.name: one.entries for one in period.file.active}
        or any(one.flaw for one in (*earlier.values(), *period.before.file.active))
    ):
        return
    for task in history.running(last.ended_s - 1):
        new, old = history.service_of(task), earlier.get(task.service)
        if task.stack != STACK or not (new and old) or new.role != "server":
            continue
        has_data = any(not mount.read_only for mount in (*new.mounts, *old.mounts))
        is_needed = any(one.needs == new.name for one in period.file.active)
        may_migrate = new.image_tag != old.image_tag and _data_of_others(period.file, new)
        if may_migrate and not new.flaw:
            continue
        if new.version != old.version and not (has_data or is_needed):
            message = f"{new.name} keeps its new version after the failure of {flawed.name}"
            yield Violation(2, "mixed-release", last.ended_s, message)


def _data_of_others(file: File, service: Service) -> list[str]:
    """Return the sources to which other servers write. Each of those may be a database."""
    others = (one for one in file.active if one.role == "server" and one.key != service.key)
    return [mount.source for one in others for mount in one.mounts if not mount.read_only]


def _old_code_on_new_schema(history: History, period: Period, last: Period) -> Iterator[Violation]:
    """A working server with a new image may have migrated a database, so it keeps that image."""
    flawed = {one.name for one in last.after.file.active if one.flaw}
    if any(one.role == "migration" and one.flaw for one in last.after.file.active):
        return  # every server depends on it
    for service in period.file.active:
        if not flawed.isdisjoint((service.name, service.awaits)):
            continue
        if not any(map(is_volume, _data_of_others(period.file, service))):
            continue
        before, after = (
            _image_tags(history, service, history.running(at_s))
            for at_s in (period.started_s, last.ended_s - 1)
        )
        if not before or service.image_tag in before:
            continue
        answering = (
            history.tasks[request.task_id]
            for entry in service.entries
            for request in history.requests(entry, period.started_s, period.ended_s)
            if request.task_id
        )
        if service.image_tag not in _image_tags(history, service, answering):
            continue
        history.cases["judged: versions that may have migrated a database"] += 1
        if after and after <= before:
            message = f"{service.name} worked and may have migrated a database, but was rolled back"
            yield Violation(2, "old-code-on-new-schema", last.ended_s, message)


def _image_tags(history: History, service: Service, tasks: Iterable[Task]) -> set[int]:
    own = (task for task in tasks if (task.stack, task.service) == (STACK, service.name))
    return {history.service_of(task).image_tag for task in own}


def _not_listening(service: Service) -> Excuse | None:
    """Without a predecessor that listened, a wrong port cannot be told from a slow start."""
    is_wrong = service.flaw == "wrong-port"
    return Excuse((f"{STACK}_{service.name}",), "NotListening") if is_wrong else None


def _fails_late(service: Service) -> bool:
    """Return whether a version works for longer than a command monitors it.

    That is 1 s after a health check has passed, and otherwise 5 s.
    """
    has_passed = service.has_health_check and service.start_s < CRASH_AFTER_S["early-crash"] - 1
    return service.flaw in {"late-crash", "rare-crash", "errors"} or (
        service.flaw == "early-crash" and has_passed
    )


def _agreement(period: Period) -> Iterator[Violation]:
    if (
        period.command.exit_code in {3, 4}
        and _outcome(period.result.history_at_exit) == "in-progress"
    ):
        message = "the deployment failed while the history calls its revision in progress"
        yield Violation(2, "false-history", period.command.ended_s, message)
    if period.command.exit_code == 0 and _outcome(period.result.history_at_exit) == "failed":
        message = "the deployment exited with 0 while the history calls its revision failed"
        facts = circumstances(repeated=period.file == period.before.file)
        yield Violation(2, "false-success", period.command.ended_s, message, facts | {"history"})
    outcome, code = _outcome(period.result.history_at_exit), period.command.exit_code
    if code in {3, 4} and outcome in {"in-progress", "succeeded"}:
        message = f"the deployment exited with {code} while its revision is {outcome}"
        yield Violation(2, "false-history", period.command.ended_s, message, frozenset({outcome}))


def _superseded(period: Period) -> Iterator[Violation]:
    rows = period.result.history_at_exit or ()
    outcome = next((row["outcome"] for row in rows if row["number"] == period.revision), "")
    if period.command.exit_code == 0 and outcome == "superseded":
        message = "a superseded deployment exited with 0"
        yield Violation(2, "false-success", period.command.ended_s, message, frozenset({outcome}))


def _interrupted_migration(history: History, period: Period) -> Iterator[Violation]:
    for task in history.running(period.started_s):
        service = history.service_of(task)
        is_migration = service is not None and service.role == "migration" and not service.flaw
        files = (file for file in history.files if service in file.services)
        is_migration &= all(any(one.role == "server" for one in file.active) for file in files)
        if is_migration and task.ended_s < min(task.started_s + service.start_s, period.ended_s):
            message = f"a deployment stopped the migration {task.id} before it had completed"
            excuse = Excuse((f"{STACK}_{service.name}",), "UpdateInterruptsMigration")
            yield Violation(2, "interrupted-migration", task.ended_s, message, excuse=excuse)


def _service_rollback(history: History, period: Period) -> Iterator[Violation]:
    for task in history.run.tasks:
        if task.service != period.step.name or task.stack != STACK or period.command.exit_code:
            continue
        service = history.service_of(task)
        is_new = period.started_s < task.started_s < period.ended_s
        if is_new and period.before.flaw(service) and service.flaw != "rare-crash":
            message = f"the rollback of {service.name} chose a version that had failed"
            facts = circumstances(
                "service",
                service.flaw,
                health_check=service.has_health_check,
            )
            yield Violation(2, "rollback-to-bad-version", task.started_s, message, facts)
            return


def _working_entries(
    history: History, period: Period, file: File | None
) -> Iterator[tuple[str, Service]]:
    """Yield the ports and routes of a file that worked before the deployment."""
    for service in file.active if file else ():
        for entry in service.entries if service.replicas else ():
            if is_serving(history, entry, period.started_s):
                yield entry, service


def is_serving(history: History, entry: str, at_s: float) -> bool:
    return _answering_flaws(history, entry, at_s) == {""}


def _has_working_replica(history: History, entry: str, at_s: float) -> bool:
    return "" in _answering_flaws(history, entry, at_s)


def _answering_flaws(history: History, entry: str, at_s: float) -> set[str]:
    """Return the flaw, or "", of each task that answers. It is empty if a request has failed."""
    requests = history.requests(entry, at_s - STEADY_S, at_s)
    if any(one.error or one.ended_s > at_s + 1 for one in requests):
        return set()
    tasks, state = [history.tasks[one.task_id] for one in requests], history.state_at(at_s)
    if any(task.stack != STACK for task in tasks):
        return set()
    return {state.flaw(history.service_of(task)) for task in tasks}


def _circumstances(history: History, period: Period, *services: Service) -> frozenset[str]:
    """Describe these services, and how they differ from the tasks that ran before."""
    running = filter(None, map(history.service_of, history.running(period.started_s)))
    earlier = [*running, *(period.before.file or File(())).active]
    pairs = [(old, new) for old in earlier for new in services if old.key == new.key]
    volumes = (period.before.file or period.file).declared
    converted = {one.name for one in volumes if one.standby != period.file.volume(one.name).standby}
    users = [one for one in period.file.active if any(m.source in converted for m in one.mounts)]
    with_host_port = {m.source for x in period.file.active if x.is_host_port for m in x.mounts}
    sources = {mount.source for one in services for mount in one.mounts if mount.source}
    return circumstances(
        period.step.client,
        commit=period.step.commit,
        shares_volume_with_host_port=sources & with_host_port,
        volume_converted=any(one in users for one in services),
        volume_moved=any(_has_moved(history, period, one) for one in services),
        no_health_check=any(not one.has_health_check for one in services),
        project_mount=any(m.source.startswith("./") for one in services for m in one.mounts),
        slow_start=any(one.start_s > 30 for one in services),
        writable_data=any(not mount.read_only for one in services for mount in one.mounts),
        start_first=any(one.order for one in services),
        host_port=any(one.is_host_port for one in services),
        automatic_rollback=any(one.failure_action for one in services),
        renamed=any(old.name != new.name for old, new in pairs),
        port_changed=any(old.port != new.port for old, new in pairs),
        repeated=period.file == period.before.file,
        was_flawed=any(old.flaw for old, _ in pairs),
        was_paused=any(
            one.command and one.file == period.file and "is paused" in one.command.stderr
            for one in history.between(0, period.started_s)
            if one is not period
        ),
        rollback=period.step.action == "rollback",
        concurrent=history.overlaps_another(period),
    )


def _has_moved(history: History, period: Period, service: Service) -> bool:
    """Return whether `volume ls` shows one of a service's volumes on another node afterwards."""
    results = (last_result(history.run, period.started_s), period.last)
    for mount in service.mounts:
        before, after = (volume_row(one, f"{STACK}_{mount.source}") for one in results)
        is_bound = before and after and before["binding"] == after["binding"] == "bound"
        if is_bound and before["node_ids"] != after["node_ids"]:
            return True
    return False


def _outcome(history: list[dict] | None) -> str:
    return history[-1]["outcome"] if history else "unlisted"


def _error(period: Period) -> str:
    return period.command.stderr.partition("error: ")[2].partition("\n")[0]
