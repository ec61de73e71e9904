"""Promise 3: backups and standbys shrink only on request, and work when they are needed.

data.py checks how many records a recovery loses.
"""

import itertools
from collections.abc import Iterator
from dataclasses import replace

from tests.operator_sim.oracle.data import uses_by_data
from tests.operator_sim.oracle.deployments import STEADY_S, is_serving
from tests.operator_sim.oracle.history import (
    History,
    Period,
    State,
    last_result,
    volume_row,
)
from tests.operator_sim.oracle.violation import Excuse, Violation, circumstances
from tests.operator_sim.scenario import STACK, File, Volume

NO_FAILOVER = (
    "FailoverNeedsQuorum FailoverNeedsOtherData StandbyConstrained StandbyNameTaken "
    "StandbyNeedsNode PerNodeUnprotected"
)
FAILOVER_S = 75
"""An automatic failover has started a task this long after its node has failed."""


def violations(history: History) -> Iterator[Violation]:
    yield from itertools.islice(_settings(history), 1)
    yield from itertools.islice(_snapshots(history), 1)
    yield from itertools.islice(_reductions(history), 1)
    yield from _undone_restores(history)
    yield from _restored_releases(history)
    for period in history.periods:
        if period.step.action in {"lose", "power-cut", "unplug"}:
            yield from _automatic_failover(history, period)
        if period.step.action == "lose":
            yield from _unannounced_loss(history, period)
        elif period.step.action == "failover":
            yield from _manual_failover(history, period)


def _undone_restores(history: History) -> Iterator[Violation]:
    """A second `stack restore` brings back every file that the first has removed."""
    periods = history.periods
    for before, restore, undo in zip(periods, periods[1:], periods[2:], strict=False):
        if {restore.step.action, undo.step.action} != {"stack-restore"}:
            continue
        if not restore.command.has_taken_effect or history.faults(restore.started_s, undo.ended_s):
            continue
        if missing := sorted(set(before.result.stored) - set(undo.result.stored)):
            message = f"undoing the restore did not bring back {', '.join(missing)}"
            yield Violation(3, "restore-not-undone", undo.started_s, message)


def _restored_releases(history: History) -> Iterator[Violation]:
    """What served at a backup serves after its restore. Each restore backs up for the next."""
    for backup, restore in _restores(history):
        if history.faults(backup.started_s - STEADY_S, restore.ended_s):
            continue
        for entry in sorted({request.entry for request in history.run.requests}):
            if not is_serving(history, entry, backup.started_s):
                continue
            before = _answering_versions(history, entry, backup.started_s)
            after = _answering_versions(history, entry, restore.ended_s)
            if not after or not after <= before:
                message = (
                    f"{entry} had {sorted(before)} at the backup, and {sorted(after)} after it"
                )
                yield Violation(3, "restore-other-release", restore.started_s, message)


def _restores(history: History) -> Iterator[tuple[Period, Period]]:
    """Yield each `stack restore` that has taken effect, after the step that made its point."""
    backup = None
    for period in history.periods:
        action = period.step.action
        if action not in {"stack-backup", "stack-restore"} or not period.command.has_taken_effect:
            continue
        if action == "stack-restore" and backup is not None:
            yield backup, period
        backup = period


def _answering_versions(history: History, entry: str, until_s: float) -> set[int]:
    requests = history.requests(entry, until_s - STEADY_S, until_s)
    return {history.tasks[one.task_id].version for one in requests if one.task_id}


def _requested(period: Period) -> tuple[Volume, ...]:
    """Only a deployment is a request to change the protection."""
    state = period.after
    return state.deployed.declared if state.deployed and period.step.stack == STACK else ()


def _with_kept_protection(state: State) -> File:
    """Return the applied file. A rollback leaves the backup and standby settings as deployed."""
    file = state.file or File(())
    deployed = {one.name: one for one in (state.deployed or file).declared}
    return replace(file, volumes=tuple(deployed.get(one.name, one) for one in file.declared))


def _has_rolled_back(period: Period) -> frozenset[str]:
    return circumstances(rollback=period.after.file != period.after.deployed)


def _settings(history: History) -> Iterator[Violation]:
    for period in filter(history.is_undisturbed, history.periods):
        for volume in _requested(period) if period.after.is_certain else ():
            name = f"{STACK}_{volume.name}"
            if (row := volume_row(period.result, name)) is None:
                continue
            keep = row["spec"].get("backup", {}).get("keep", {}).get("last", 0)
            failover = row["spec"].get("standby", {}).get("failover", "")
            if keep < volume.keep or (volume.standby and failover not in {"auto", volume.standby}):
                message = f"{name} has keep {keep} and standby {failover or 'none'}"
                facts = _has_rolled_back(period)
                yield Violation(3, "protection-shrinks", period.started_s, message, facts)


def _snapshots(history: History) -> Iterator[Violation]:
    listed: dict[str, set[str]] = {}
    repositories: dict[str, str] = {}
    for period in history.periods:
        for name, rows in period.last.snapshots.items():
            if rows is None:
                continue
            ids = {row["id"] for row in rows}
            if rows and repositories.get(name) != rows[0]["repository"]:
                repositories[name], listed[name] = rows[0]["repository"], ids
            gone, listed[name] = listed.get(name, set()) - ids, ids
            states = (period.before, period.after)
            keeps = [one.deployed.volume(name).keep for one in states if one.deployed]
            if gone and period.after.is_certain and not any(0 < keep <= len(ids) for keep in keeps):
                message = f"{len(gone)} snapshots of {name} were deleted, and {len(ids)} are left"
                facts = _has_rolled_back(period)
                yield Violation(3, "protection-shrinks", period.started_s, message, facts)


def _reductions(history: History) -> Iterator[Violation]:
    """A deployment that takes protection away says so, and its plan too."""
    for period in filter(history.is_undisturbed, history.periods):
        before = period.before.deployed if period.before.is_certain else None
        is_deployed = before and period.after.deployed != before and period.step.client != "sdk"
        for new in _requested(period) if is_deployed else ():
            old, name = before.volume(new.name), f"{STACK}_{new.name}"
            is_less = 0 < old.keep > new.keep or (
                old.standby and old.standby != new.standby != "auto"
            )
            excuse = Excuse((name,), "LessProtection")
            commands = filter(None, (period.result.plan, period.command))
            if (
                is_less
                and old in before.declared
                and not all(
                    any(excuse.code_in(line.text) for line in one.lines) for one in commands
                )
            ):
                message = f"{name} got less protection without a warning"
                yield Violation(3, "protection-shrinks", period.started_s, message)


def _users_on_node(history: History, period: Period, volume: Volume) -> list:
    """Return the services whose tasks wrote to a volume on the step's node when it began."""
    tasks = (
        one for one in history.running(period.started_s - 0.1) if one.node == period.result.node
    )
    services = (history.service_of(task) for task in tasks if task.stack == STACK)
    return [
        service
        for service in services
        if service and service.role == "server" and not service.flaw
        if any(mount.source == volume.name and not mount.read_only for mount in service.mounts)
    ]


def _obstacles(history: History, file: File, volume: Volume) -> frozenset[str]:
    users = [one for one in file.active if any(m.source == volume.name for m in one.mounts)]
    others = {m.source for one in users for m in one.mounts if m.source != "./site"}
    return circumstances(
        second_mount=any(source and not file.volume(source).standby for source in others),
        leftover=any(one.step.action == "leftover" for one in history.periods),
        unplaceable_update=any(
            one.flaw == "too-big" or (one.is_host_port and one.order) for one in users
        ),
        constraint=any(one.node for one in users),
    )


def _automatic_failover(history: History, period: Period) -> Iterator[Violation]:
    state, due_s = period.before, period.started_s + FAILOVER_S
    faults = history.faults(period.started_s - 20, due_s)
    if state.file is None or not state.is_certain or state.drained or len(faults) != 1:
        return
    if min(faults[0].ended_s, period.ended_s) < due_s:
        return
    file = _with_kept_protection(state)
    for volume in file.declared:
        name, users = f"{STACK}_{volume.name}", _users_on_node(history, period, volume)
        if volume.standby != "auto" or not users:
            continue
        elsewhere = (one for one in history.running(due_s) if one.node != period.result.node)
        if all((task.stack, task.service) != (STACK, users[0].name) for task in elsewhere):
            message = f"{name} did not fail over when {period.result.node} failed"
            facts = _obstacles(history, file, volume)
            excuse = Excuse((name,), NO_FAILOVER)
            yield Violation(3, "standby-unusable", period.started_s, message, facts, excuse)


def _manual_failover(history: History, period: Period) -> Iterator[Violation]:
    state, name = period.before, f"{STACK}_{period.step.name}"
    lost = [one for one in history.faults(period.started_s, period.ended_s) if one.kind == "lose"]
    if len(lost) != 1 or not period.command.exit_code or not state.file or not state.is_certain:
        return
    faults = history.faults(period.started_s, period.command.ended_s)
    outages = (one for one in faults if one.kind in {"power-cut", "unplug"})
    if any(one.ended_s > period.started_s for one in outages):
        return  # a second node has failed, which no standby is promised to survive
    file = _with_kept_protection(state)
    volume = file.volume(period.step.name)
    if not _with_kept_protection(history.state_at(lost[0].started_s)).volume(volume.name).standby:
        return  # it was requested after the data had been lost
    row = volume_row(last_result(history.run, lost[0].started_s), name)
    if volume.standby and not state.drained and row and row["node_ids"]:
        has_lost_quorum = history.run.scenario.managers < 3 and lost[0].node.startswith("m")
        facts = _obstacles(history, file, volume) | circumstances(no_quorum=has_lost_quorum)
        message = f"the failover of {name} failed: {period.command.stderr.splitlines()[0]}"
        excuse = Excuse((name,), NO_FAILOVER)
        # After a failover, the volume no longer depends on the lost node.
        earlier = history.between(lost[0].started_s, period.started_s)
        has_left = any(
            (one.step.action, one.step.name) == ("failover", period.step.name)
            and one.command.exit_code == 0
            for one in earlier
        )
        at_s = period.started_s if has_left else lost[0].started_s
        yield Violation(3, "standby-unusable", at_s, message, facts, excuse)


def _unannounced_loss(history: History, period: Period) -> Iterator[Violation]:
    """A note is enough here, because most data has no copy."""
    file = _with_kept_protection(period.before)
    for data, uses in uses_by_data(history).items():
        writers = [
            one
            for one in uses
            if one.writes_s and one.task in history.running(period.started_s - 0.1)
        ]
        if not writers or any(one.file in period.result.stored for one in uses):
            continue
        volume = file.volume(writers[0].mount.source) if data.stack == STACK else Volume("")
        if not volume.keep and not volume.standby:
            message = f"{data.name} had no copy, and was lost with {period.result.node}"
            names = (*writers[0].names, *filter(None, [volume.device]))
            excuse = Excuse(names, "DataUnprotected OnlyCopyOnNode", is_said_once=True)
            yield Violation(3, "unannounced-loss", period.started_s, message, excuse=excuse)
