"""Promise 1: a task finds what its predecessors wrote, has no second writer, and loses nothing.

Records that a recovery loses beyond what it announced are reported here too, under promise 3.
"""

import bisect
import itertools
import math
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass

from tests.operator_sim.observations import LEFTOVER, Records, Task, record_file
from tests.operator_sim.oracle.history import Data, History, State, last_result, volume_row
from tests.operator_sim.oracle.violation import Excuse, Violation, circumstances
from tests.operator_sim.scenario import STACK, File, Mount, Service

OTHER_DATA = (
    "StartsEmpty DataHidden AnonymousDataLeft SuccessorStartsEmpty EarlierDataUnused "
    "DirectoryStartsEmpty"
)
"""What announces that an edit leads to other data."""
OTHER_COPY = (
    "VolumeSplit DirectorySplit PathSplit PathDataElsewhere PathNotShared PathAwaitsRestart "
    "PathNotBound NodesNotSurveyed"
)
"""What announces that tasks on different nodes do not share the data."""
ACCIDENTS = {"power-cut", "unplug", "lose", "engine", "chaos"}
"""After these faults, a failover may lose what the standby does not have."""


@dataclass(frozen=True)
class Use:
    """A task's mount."""

    task: Task
    service: Service
    mount: Mount
    data: Data

    @property
    def file(self) -> str:
        return record_file(self.task.id, self.mount.target)

    @property
    def found(self) -> Records:
        return self.task.found.get(self.mount.target, {})

    @property
    def writes_s(self) -> list[float]:
        return [] if self.mount.read_only or self.service.only_reads else self.task.writes_s

    @property
    def names(self) -> tuple[str, ...]:
        """What a warning about its data could name."""
        on_node = f"{self.data.stack}/{self.data.name.removeprefix('./')}"
        return (
            self.data.name,
            f"{self.task.stack}_{self.task.service}",
            *([on_node] * (self.data.kind == "directory")),
        )

    def __str__(self) -> str:
        task = self.task
        return f"task {task.id} of {task.stack}_{task.service} on {task.node}"


@dataclass(frozen=True)
class Loss:
    """The records of this time may be gone, because a command or the swarm has said so."""

    from_s: float
    until_s: float


def uses_by_data(history: History) -> dict[Data, list[Use]]:
    uses = defaultdict(list)
    for task in history.run.tasks:
        for mount, data in history.mounts_of(task):
            if mount.target in task.found or task.writes_s:  # it may be killed before it looks
                uses[data].append(Use(task, history.service_of(task), mount, data))
    return uses


def violations(history: History) -> Iterator[Violation]:
    """Report each kind once for each piece of data, because later ones are consequences."""
    by_data = uses_by_data(history)
    for data, uses in by_data.items():
        losses = losses_of(history, data, uses)
        if data.kind == "anonymous":
            yield from _not_inherited(history, uses, losses)
        else:
            yield from itertools.islice(_missing(history, uses, losses), 1)
        yield from itertools.islice(_deleted(history, uses, losses), 1)
        yield from itertools.islice(_two_writers(history, uses), 1)
        yield from itertools.islice(_added_writer(history, uses), 1)
        yield from itertools.islice(_leftover_ignored(history, data, uses), 1)
    every_use = sorted(itertools.chain(*by_data.values()), key=lambda use: use.task.started_s)
    yield from _other_data(history, every_use)


# --- what may be lost


def losses_of(history: History, data: Data, uses: list[Use]) -> list[Loss]:
    return [*_requested_losses(history, data), *_failover_losses(history, data, uses)]


def _requested_losses(history: History, data: Data) -> Iterator[Loss]:
    for period in history.periods:
        step, command = period.step, period.command
        if command is None or step.stack != data.stack:
            continue
        if not command.has_taken_effect and history.is_undisturbed(period):
            continue
        if step.action == "remove-volumes" and data.kind in {"volume", "anonymous"}:
            yield Loss(-math.inf, command.ended_s)
        elif step.action == "stack-restore":
            # It takes the newest restore point, and each of these commands makes one.
            saved_s = [
                one.started_s
                for one in history.between(0, period.started_s)
                if one.step.action in {"stack-backup", "stack-restore"}
                and one.command.has_taken_effect
            ]
            yield Loss(max(saved_s, default=-math.inf), command.ended_s)
        elif step.action == "restore" and data.name in {f"{step.stack}_{step.name}", step.name}:
            listed = (one.snapshots.get(step.name) for one in history.run.results)
            times_s = [
                row["at_ms"] / 1000 - history.run.epoch_s for rows in listed for row in rows or ()
            ]
            if earlier_s := [at_s for at_s in times_s if at_s < period.started_s]:
                replaced = history.running(period.started_s)
                is_done = command.exit_code == 0
                until_s = (
                    command.ended_s
                    if is_done
                    else max(t.ended_s for t in replaced or history.run.tasks)
                )
                yield Loss(max(earlier_s), until_s)


def _failover_losses(history: History, data: Data, uses: list[Use]) -> Iterator[Loss]:
    """The swarm announces the time of the standby's copy in `volume ls`."""
    for fault in history.run.faults:
        row = volume_row(last_result(history.run, fault.started_s), data.name)
        if fault.kind not in ACCIDENTS or row is None or "standby" not in row["spec"]:
            continue
        copied_ms = row.get("standby", {}).get("snapshot", {}).get("taken_at_ms", 0)
        for old, new in itertools.pairwise(use.task for use in uses):
            is_affected = fault in history.faults(new.started_s, new.started_s)
            is_affected |= old.ended_s <= fault.started_s < new.started_s  # a stopped service
            if is_affected and old.node != new.node and fault.node in {"", old.node}:
                yield Loss(copied_ms / 1000 - history.run.epoch_s, new.started_s)


def _kept(writer: Use, at_s: float, losses: list[Loss]) -> int:
    """Return how many of a task's records must exist at that time."""
    task = writer.task
    affecting = (one for one in losses if task.started_s < one.until_s and one.from_s < at_s)
    return bisect.bisect_left(writer.writes_s, min([at_s, *(one.from_s for one in affecting)]))


# --- the checks


def _missing(history: History, uses: list[Use], losses: list[Loss]) -> Iterator[Violation]:
    for index, reader in enumerate(uses):
        for earlier in uses[:index]:
            expected = _kept(earlier, reader.task.started_s, losses)
            found = reader.found.get(earlier.file, 0)
            if found < expected:
                message = f"{reader} found {found} of the {expected} records of {earlier}"
                codes = OTHER_COPY + " StartsEmpty" * _has_no_writer(history, reader)
                yield _missing_data(history, earlier, reader, message, codes)
            elif reader.writes_s and _is_split(earlier, reader):
                message = f"{reader} writes to another copy than {earlier} reads"
                yield _missing_data(history, earlier, reader, message)


def _has_no_writer(history: History, reader: Use) -> bool:
    """Return whether a project directory is only read, so that the project's files replace it."""
    at_s, source = reader.task.started_s, reader.mount.source
    files = filter(None, (one.after.file for one in history.between(at_s, at_s)))
    mounts = (mount for file in files for service in file.active for mount in service.mounts)
    return source.startswith("./") and {x.read_only for x in mounts if x.source == source} == {True}


def _not_inherited(history: History, uses: list[Use], losses: list[Loss]) -> Iterator[Violation]:
    """Compare each task of a slot with the one that it replaces, which has written last.

    A warning excuses a task only in the circumstances that it describes, and no later task.
    """
    for index, reader in enumerate(uses):
        at_s = reader.task.started_s
        before = [one for one in uses[:index] if one.writes_s and one.writes_s[0] < at_s]
        # During a start-first update, a restarted task replaces the one of its own version.
        rivals = {x.task.version for x in before if x.task.ended_s > at_s} - {reader.task.version}
        if rivals and _is_restart(reader, uses[:index]):
            before = [one for one in before if one.task.version not in rivals]
        before = _without_crashing_rivals(history, reader, before)
        if not before:
            continue
        # Of two tasks that overlap, an update keeps the later one unless that has ended first.
        earlier = max(before, key=lambda one: (min(one.task.ended_s, at_s), one.task.started_s))
        expected, found = _kept(earlier, at_s, losses), reader.found.get(earlier.file, 0)
        if found >= expected or _is_withdrawn(reader.task, earlier.task, reader.service):
            continue
        if _follows_a_reader(reader, earlier, uses[:index]):
            continue
        facts = _circumstances(history, earlier, at_s)
        codes = []
        if reader.service.role == "cron" and any(_overlaps(one, uses) for one in (earlier, reader)):
            codes.append("OverlappingRunStartsEmpty")
        if earlier.task.node != reader.task.node and "several-replicas" in facts:
            codes.append("AnonymousVolume")
        message = f"{reader} found {found} of the {expected} records of {earlier}"
        yield _missing_data(history, earlier, reader, message, " ".join(codes))


def _follows_a_reader(use: Use, writer: Use, earlier: list[Use]) -> bool:
    """Return whether it inherits from a task that has already been judged for these records."""
    last = earlier[-1]
    has_taken_over = writer.task.ended_s < last.task.ended_s <= use.task.started_s
    is_judged = has_taken_over and last.service.only_reads and writer.file not in last.found
    return is_judged and last.task.node == use.task.node


def _is_withdrawn(new: Task, old: Task, service: Service) -> bool:
    """Return whether a replacement was stopped at once, and the old task has kept running."""
    is_stopped = new.exit_code == 143 and new.ended_s < new.started_s + service.stop_s + 1
    return is_stopped and new.version == old.version and old.ended_s > new.ended_s


def _without_crashing_rivals(history: History, reader: Use, before: list[Use]) -> list[Use]:
    """Omit the other task of a start-first update, if the two crash in turn on their own volumes.

    A restart keeps its volume, and any other task continues with the older one.
    """
    if not (before and before[-1].task.exit_code == 1 and before[-1].service.flaw):
        return before
    last, at_s = before[-1], reader.task.started_s
    if "start-first" not in _circumstances(history, last, at_s):
        return before
    volumes = {one.file: _first_record(one, before) for one in before}
    newest = max(map(list(volumes).index, volumes.values()))
    own = _first_record(reader, before)
    is_restart = reader.service.flaw and len(history.between(last.task.started_s, at_s)) == 1
    if own in volumes and (is_restart or own != before[newest].file):
        return [one for one in before if volumes[one.file] == own]
    return [one for one in before[newest:] if volumes[one.file] != before[newest].file] or before


def _is_restart(use: Use, earlier: list[Use]) -> bool:
    """Return whether its version was already in the slot when the running tasks started."""
    running = [one.task for one in earlier if one.task.ended_s > use.task.started_s]
    since_s = max(one.started_s for one in running)
    own = (one.task for one in earlier if one.task.version == use.task.version)
    was_running = any(one.ended_s >= since_s for one in own)
    preceding = [one.task for one in earlier if one.task.started_s < since_s][-1:]
    was_between_crashes = any(x.version == use.task.version and x.exit_code == 1 for x in preceding)
    return use.service.role == "server" and (was_running or was_between_crashes)


def _overlaps(use: Use, uses: list[Use]) -> bool:
    own, others = use.task, (one.task for one in uses if one.task is not use.task)
    return any(one.started_s < own.ended_s and own.started_s < one.ended_s for one in others)


def _is_split(earlier: Use, later: Use) -> bool:
    """Return whether a task that only reads keeps running where it cannot see the writes."""
    keeps_running = earlier.task.ended_s > later.task.started_s + 10
    return not earlier.writes_s and keeps_running and earlier.task.node != later.task.node


def _missing_data(
    history: History, earlier: Use, reader: Use, message: str, codes: str = OTHER_COPY
) -> Violation:
    at_s, message = reader.task.started_s, f"at {reader.mount.target}, {message}"
    row = volume_row(last_result(history.run, at_s), reader.data.name)
    periods = history.between(earlier.task.started_s, at_s)
    faults = [one.kind for one in history.faults(at_s, at_s) if one.node == earlier.task.node]
    done = (one for one in periods if one.command and one.command.exit_code == 0)
    actions = {one.step.action for one in done if one.step.name == reader.mount.source}
    if actions & {"restore", "failover"} or (row and row.get("standby", {}).get("node_id")):
        facts = circumstances(*faults, *(actions & {"restore", "failover"}))
        return Violation(3, "recovery-loses-more", at_s, message, facts)
    facts = _circumstances(history, earlier, at_s) | circumstances(
        "same-node" if earlier.task.node == reader.task.node else "other-node",
        absent_again=_restores_absent_source(history, reader),
    )
    excuse = Excuse(reader.names, codes, is_said_once="AnonymousVolume" in codes)
    return Violation(1, "missing-data", at_s, message, facts, excuse)


def _restores_absent_source(history: History, reader: Use) -> bool:
    """Return whether a failed deployment has restored a read-only mount that had no source."""
    deployed = [one.command for one in history.between(0, reader.task.started_s) if one.file]
    was_absent = any("[SourceAbsent]" in one.stderr for one in deployed[:-1])
    return (
        reader.mount.read_only and not reader.found and was_absent and deployed[-1].exit_code != 0
    )


def _first_record(use: Use, earlier: list[Use]) -> str:
    """Return the oldest record file of the volume that a task has mounted, which identifies it."""
    return next((one.file for one in earlier if one.file in use.found), use.file)


def _circumstances(history: History, use: Use, at_s: float) -> frozenset[str]:
    """Describe the mount, and what has happened to its service since the task started."""
    name, periods = use.service.name, history.between(use.task.started_s, at_s)
    current = [
        (one.after, one.after.file and one.after.file.service(use.service.key)) for one in periods
    ]
    users = [
        (one.after, service)
        for one in history.between(-math.inf, at_s)
        for service in (one.after.file.active if one.after.file else ())
        if any(mount.source == use.mount.source for mount in service.mounts)
    ]
    return circumstances(
        use.data.kind,
        service_removed=any(not service or service.name != name for _, service in current),
        scaled_down=any(one and state.replicas(one) < use.task.slot for state, one in current),
        start_first=any(one and one.order for _, one in current),
        several_replicas=any(state.replicas(one) > 1 for state, one in users),
        separate_nodes=len({one.node for _, one in users if one.node}) > 1,
        cron=any(one.role == "cron" for _, one in users),
        sdk=any(one.step.client == "sdk" for one in periods),
    )


def _deleted(history: History, uses: list[Use], losses: list[Loss]) -> Iterator[Violation]:
    lost_s = min(
        (one.started_s for one in history.run.faults if one.kind == "lose"), default=math.inf
    )
    for result, writer in itertools.product(history.run.results, uses):
        expected = _kept(writer, result.started_s, losses)
        if result.ended_s < lost_s and expected and writer.file not in result.stored:
            yield Violation(
                1,
                "deleted-data",
                result.started_s + 1,
                f"no node has the records that {writer} wrote at {writer.mount.target}",
                _circumstances(history, writer, result.ended_s),
            )


def _two_writers(history: History, uses: list[Use]) -> Iterator[Violation]:
    writers = [use for use in uses if use.writes_s]
    for earlier, later in itertools.combinations(writers, 2):
        is_overlapping = later.task.started_s < earlier.task.ended_s and earlier.file in later.found
        is_same_node = earlier.task.node == later.task.node
        if is_overlapping and not (is_same_node and _may_share(history, earlier, later)):
            is_same_key = earlier.service.key == later.service.key
            yield Violation(
                1,
                "two-writers",
                later.task.started_s,
                f"{later} started while {earlier} still wrote to {later.data.name}",
                circumstances(
                    later.data.kind,
                    "same-node" if is_same_node else "other-node",
                    renamed=is_same_key and earlier.service.name != later.service.name,
                    other_service=not is_same_key,
                ),
                Excuse(later.names, "RunsOverlap"),
            )


def _added_writer(history: History, uses: list[Use]) -> Iterator[Violation]:
    """A command lets two tasks of a service write to data that only one has written to."""
    for earlier, later in itertools.combinations((use for use in uses if use.writes_s), 2):
        task, at_s = later.task, later.task.started_s
        is_same = (earlier.task.stack, earlier.task.service) == (task.stack, task.service)
        is_overlapping = at_s < earlier.task.ended_s and earlier.file in later.found
        if not (is_same and is_overlapping and task.stack == STACK):
            continue
        if not _may_share(history, earlier, later):
            continue  # `_two_writers` reports that
        for period in history.between(at_s, at_s):
            state = period.before
            old = state.is_certain and state.file and state.file.service(later.service.key)
            was_alone = old and old.role == "server" and state.replicas(old) == 1 and not old.order
            had_data = was_alone and later.mount in old.mounts and uses[0].writes_s
            if had_data and uses[0].writes_s[0] < period.started_s and period.command:
                message = f"{later} writes to {later.data.name}, which had one writer"
                excuse = Excuse(later.names, "ConcurrentWriters")
                yield Violation(1, "added-writer", at_s, message, excuse=excuse)
        return


def _may_share(history: History, one: Use, other: Use) -> bool:
    """Return whether a file says that these tasks write at once."""
    names = {one.service.name, other.service.name}
    if one.task.stack != other.task.stack:
        return True
    if len(names) == 1 and (one.task.slot != other.task.slot or one.service.role == "cron"):
        return True
    for file in history.files:
        services = [service for service in file.active if service.name in names]
        mounting = [x for x in services if any(m.source == one.mount.source for m in x.mounts)]
        if len(mounting) == 2 or (len(names) == 1 and any(service.order for service in services)):
            return True
    return False


def _other_data(history: History, uses: list[Use]) -> Iterator[Violation]:
    """An edit has made the same path of the same service refer to other data."""
    last: dict[tuple, Use] = {}
    for use in uses:
        place = (use.task.stack, use.service.key, use.task.slot, use.mount.target)
        if place in last and _is_predecessor_again(use, last[place], uses):
            continue
        earlier, last[place] = last.get(place), use
        if earlier is None or earlier.data == use.data or not earlier.writes_s:
            continue
        actions = {
            one.step.action for one in history.between(earlier.task.started_s, use.task.started_s)
        }
        if earlier.file not in use.found and "remove-volumes" not in actions:
            # A service that gets its earlier name again returns to the volume of that name.
            is_returning = use.data.kind == "anonymous" and bool(use.found)
            yield Violation(
                1,
                "other-data",
                _changed_at_s(history, earlier, use),
                f"at {use.mount.target}, {use} lacks the records of its predecessor, {earlier}",
                circumstances(
                    earlier.data.kind,
                    "source-changed" if earlier.mount.source != use.mount.source else "renamed",
                    stack_removed="remove" in actions,
                    has_records=bool(use.found),
                ),
                Excuse(
                    (*earlier.names, *use.names), OTHER_DATA + " RemovedWithData" * is_returning
                ),
            )


def _is_predecessor_again(use: Use, successor: Use, uses: list[Use]) -> bool:
    """Return whether a renamed service, which has yet to stop, replaces one of its own tasks."""
    own = (one.task for one in uses if one.task.service == use.task.service)
    is_running = any(
        one.started_s < successor.task.started_s and use.task.started_s < one.ended_s for one in own
    )
    return is_running and successor.task.service != use.task.service


def _changed_at_s(history: History, earlier: Use, use: Use) -> float:
    """The first task with an edited mount or name may come after further revisions.

    That happens to a cron job, and to a service that has no task at the time of the edit.
    """

    def has_mount(file: File | None) -> bool:
        service = file and file.service(use.service.key)
        return (
            bool(service)
            and use.mount in service.mounts
            and (bool(use.mount.source) or service.name == use.service.name)
        )

    at_s = use.task.started_s
    periods = [
        one
        for one in history.between(earlier.task.started_s, at_s)
        if use.service.role == "cron" or not _has_replicas(one.after, use.service)
    ]
    edits = [x for x in periods if has_mount(x.after.file) and not has_mount(x.before.file)]
    # If the edit was rolled back before the earlier run, its repeat has changed the mount.
    repeats = [x for x in periods if has_mount(x.file) and x.started_s > earlier.task.started_s]
    edits = edits or repeats[:1]
    return min(at_s, edits[-1].ended_s) if edits else at_s


def _has_replicas(state: State, service: Service) -> bool:
    deployed = state.file and state.file.service(service.key)
    return bool(deployed and state.replicas(deployed))


def _leftover_ignored(history: History, data: Data, uses: list[Use]) -> Iterator[Violation]:
    """Check the tasks of the first deployment. Later ones have predecessors."""
    first = [use for use in uses if use.task.started_s < uses[0].task.started_s + 5]
    for period, use in itertools.product(history.periods, first):
        is_left = period.step.action == "leftover" and data.name == f"{STACK}_{period.step.name}"
        if is_left and period.started_s < use.task.started_s and LEFTOVER not in use.found:
            yield Violation(
                1,
                "missing-data",
                use.task.started_s,
                f"{use} lacks what docker compose left in {data.name} on {period.result.node}",
                circumstances(
                    "leftover",
                    other_node=use.task.node != period.result.node,
                    pinned=any(file.volume(use.mount.source).is_pinned for file in history.files),
                ),
                Excuse(use.names, OTHER_COPY),
            )
