"""Decides which anonymous volume a slot uses, whether it must wait for it, and when it is deleted.

An engine creates such a volume with a container, and its node reports it. The leader records it as
a bound `Volume` with `anonymous`, and from then on names it in each new task of the slot.

    current ── its slot has started on another one at that path ── superseded
    either ─── empty or disposable, and its last task is gone ──── deleted
    either ─── it is mounted by name, and no longer by its slot ── an ordinary volume

A single replica needs its volume: it waits for its node, and the volume moves on a drain. A volume
is `optional` for a service with several replicas, and if it has no files while its node is down. A
task that runs beside its predecessor, as a canary or an overlapping cron run does, starts empty. An
update therefore stops first, unless the volume is disposable.

Kubernetes pods and one-off tasks take no part.
"""

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from copy import deepcopy

from swarmpy.core.container.images import images_of
from swarmpy.core.findings.causes import cause_of
from swarmpy.core.model.actions import Action, BindVolume, DeleteRow, RemoveVolume
from swarmpy.core.model.events import node_name, volume_event
from swarmpy.core.model.node import is_down
from swarmpy.core.model.pod import all_containers, follows_kubernetes_rules, mount_path
from swarmpy.core.model.service import desired_slots, is_restored, is_stateful, rules_of
from swarmpy.core.model.slots import oldest_first
from swarmpy.core.model.task import is_live, is_working, occupies_slot, should_run
from swarmpy.core.model.volumes import (
    VolumeLookup,
    data_kind,
    is_dispensable,
    is_moving,
    volume_uses,
    workload_of,
)
from swarmpy.core.storage.volumes.binding import concurrency
from swarmpy.core.storage.volumes.reattach import owner_id, stop_waiting
from swarmpy.pb.causes_pb2 import CAUSE_DUPLICATE_NODE
from swarmpy.pb.dispatcher_pb2 import AnonymousVolumeReport
from swarmpy.pb.objects_pb2 import (
    VOLUME_BINDING_BOUND,
    Node,
    Service,
    Task,
    Volume,
)
from swarmpy.pb.specs_pb2 import DATA_POLICY_DISPOSABLE, ContainerSpec, TaskSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_VOLUME, TASK_STATE_NEW

TaskById = Callable[[str], Task | None]


def path_of(target: str) -> str:
    """Return the mount path in an `AnonymousVolume.target`."""
    return target[target.find("/") :]


def _container(spec: TaskSpec, target: str) -> ContainerSpec | None:
    name = target[: target.find("/")].removesuffix(":")
    containers = list(all_containers(spec))
    return next((one for one in containers if one.name == name or not name), None)


def may_mount(spec: TaskSpec, target: str) -> bool:
    """Return whether a task has no other mount at that path. Only its node knows its VOLUMEs."""
    container = _container(spec, target)
    return container is not None and all(
        mount.type == MOUNT_TYPE_VOLUME and not mount.source
        for mount in container.mounts
        if mount_path(mount.target) == path_of(target)
    )


def is_disposable(spec: TaskSpec, target: str) -> bool:
    container = _container(spec, target)
    return container is not None and container.data.get(path_of(target)) == DATA_POLICY_DISPOSABLE


def _place(row: Volume) -> tuple[str, int, str, str]:
    one = row.anonymous
    return one.stack, one.slot, "" if one.slot else owner_id(row), one.target


def assign_volumes(task: Task, rows: Iterable[Volume], others: Iterable[Task]) -> None:
    """Name its slot's volumes in a new task. `rows` and `others` are those of its workload."""
    if follows_kubernetes_rules(task.spec) or task.HasField("one_off"):
        return
    slot = (task.stack_name, task.slot, "" if task.slot else task.node_id)
    own = [row for row in rows if _place(row)[:3] == slot and not row.removing]
    if not own:
        return
    in_slot = [one for one in others if one.slot == task.slot]
    wanted = [one for one in in_slot if is_live(one) and should_run(one)]
    in_use = {name for one in wanted for name in (one.id, *one.anonymous_volumes.values())}
    for row in _by_preference(task, own, in_slot):
        target = row.anonymous.target
        if may_mount(task.spec, target):
            is_free = in_use.isdisjoint((row.engine_name, row.anonymous.task_id))
            earlier = task.anonymous_volumes.get(target, "")
            is_current = is_free and not row.anonymous.superseded
            task.anonymous_volumes[target] = row.engine_name if is_current else earlier
    if any(task.anonymous_volumes.values()):
        task.status.state = TASK_STATE_NEW


def _by_preference(task: Task, rows: Sequence[Volume], in_slot: Sequence[Task]) -> list[Volume]:
    """Sort a slot's volumes so that the best one for a new task is last.

    If both tasks of a start-first update restart at once, each version keeps its own volume. Any
    other version gets the newest one whose task works, or else the oldest on the slot's last node.
    """
    version = task.service_id, task.spec_version
    same = {one.id for one in in_slot if (one.service_id, one.spec_version) == version}
    working = {one.id for one in in_slot if is_working(one)}
    crashing = {one.id for one in in_slot if one.previous.failures > 1}
    last_node_id = owner_id(max(rows, key=lambda row: row.anonymous.task_sequence))

    def rank(row: Volume) -> tuple[bool, int, bool, int]:
        one = row.anonymous
        works = one.task_id in working and not one.stranded  # a node that is down reports nothing
        works &= has_files(row) or one.task_id not in crashing  # it may be between two crashes
        return (
            one.task_id in same,
            row.created_at_ms if works else 0,
            owner_id(row) == last_node_id,
            -row.created_at_ms,
        )

    return sorted(rows, key=rank)


def required_volumes(
    service: Service, proven: TaskSpec, rows: Iterable[Volume], tasks: Iterable[Task]
) -> dict[str, str]:
    """Return `Task.required_volumes` for a service's current version.

    `rows` and `tasks` are the service's, and `proven` is its last good version. A rollback
    requires nothing, and neither does a deployment that returns to the images of that version.
    """
    if rules_of(service.spec).is_docker or is_restored(service):
        return {}
    # Refused tasks displace the started one from the history, so they pass the requirement on.
    latest = {
        (task.slot, "" if task.slot else task.node_id): task
        for task in sorted(tasks, key=oldest_first)
        if task.status.started_at_ms or task.required_volumes
    }
    spec, required = service.spec.task, {}
    for row in rows:
        _, slot, node_id, target = _place(row)
        last = latest.get((slot, node_id))
        if last is None or row.removing or is_disposable(spec, target):
            continue
        if not (_depends_on_image(last.spec, target) and _depends_on_image(spec, target)):
            continue  # the file says what is mounted there, and the plan reports a change
        if set(images_of(spec)) == set(images_of(proven)) != set(images_of(last.spec)):
            continue
        if last.status.started_at_ms:
            if last.spec_version < service.spec_version:
                required[row.engine_name] = last.id
        elif row.engine_name in last.required_volumes:
            required[row.engine_name] = last.required_volumes[row.engine_name]
    return required


def _depends_on_image(spec: TaskSpec, target: str) -> bool:
    """Return whether a path is a volume only if the image has a VOLUME there."""
    container = _container(spec, target)
    if container is None:
        return False
    targets = [one.target for one in container.mounts]
    targets += [one.target for one in (*container.secrets, *container.configs)]
    return path_of(target) not in map(mount_path, targets)


def give_to(volume: Volume, task: Task) -> None:
    """Record in a mutable row that a task mounts it."""
    one = volume.anonymous
    one.task_id, one.task_sequence = task.id, task.sequence
    one.superseded, one.mounted = False, True
    one.disposable = is_disposable(task.spec, one.target)


def observe(
    report: AnonymousVolumeReport,
    identity: str,
    node_id: str,
    row: Volume | None,
    find_task: TaskById,
    owner: Task,
) -> Iterator[BindVolume]:
    """Yield the action that records a node's report. `row` has its engine name.

    `owner` has the workload and the stack of the report's service, if they are known.
    """
    if row is None and not report.target:
        return  # a move has left it here
    if row is not None and (row.removing or owner_id(row) != node_id):
        return
    task = find_task(report.task_id)
    changed = deepcopy(row) if row else _new_row(report, identity, node_id, owner)
    if not data_kind(changed).is_anonymous:
        if not (report.target and task is not None and is_live(task)):
            return
        # It was mounted by name, and a rollback has returned to the anonymous mount.
        changed.anonymous.CopyFrom(_new_row(report, identity, node_id, owner).anonymous)
    last = find_task(changed.anonymous.task_id)
    is_older = last is not None and (task is None or task.sequence < last.sequence)
    if last is not None and is_older and is_live(last) and not last.status.started_at_ms:
        return  # that task may yet mount it; one whose image lacks the VOLUME never does
    is_new_user = task is not None and (not row or task.sequence > row.anonymous.task_sequence)
    if task is not None and is_new_user:
        give_to(changed, task)
    one = changed.anonymous
    # A volume in use could change with every report, so it only gains content.
    may_lose_content = row is None or not report.mounted
    one.only_directories = report.only_directories and (may_lose_content or not has_files(changed))
    one.empty = report.empty and (may_lose_content or one.empty)
    one.mounted = report.mounted
    if changed != row:
        users = (task.id,) if task is not None and is_new_user and is_live(task) else ()
        yield BindVolume(changed, users)


def has_files(row: Volume) -> bool:
    """Return whether an anonymous volume has more than directories, such as mount points."""
    return not (row.anonymous.empty or row.anonymous.only_directories)


def is_awaited(row: Volume) -> bool:
    """Return whether the only replica waits for an anonymous volume whose node is lost."""
    has_backup = row.spec.HasField("backup") and not row.anonymous.empty
    return has_files(row) or has_backup


def may_stay_behind(row: Volume) -> bool:
    """Return whether a row is an anonymous volume without which its tasks can fail over."""
    return data_kind(row).is_anonymous and not is_awaited(row)


def needs_stop_first(task: Task, find: VolumeLookup) -> bool:
    """Return whether a task has an anonymous volume that its successor must get.

    An empty one counts too, because the task can write its first file until it has stopped.
    """
    rows = [use.declared for use in volume_uses(task, find) if data_kind(use.declared).is_anonymous]
    if not rows:
        # Its node reports the volumes a moment after the task's status.
        return task.status.has_anonymous_volumes and not task.anonymous_volumes
    return not all(row.anonymous.disposable for row in rows)


def _new_row(report: AnonymousVolumeReport, identity: str, node_id: str, owner: Task) -> Volume:
    workload = workload_of(owner)
    path = re.sub("[^a-zA-Z0-9]+", "-", path_of(report.target)).strip("-")[-24:]
    name = f"{workload[:48] or 'anonymous'}.{report.slot}.{path}-{report.name[:8]}"
    row = Volume(
        node_ids=[node_id],
        engine_name=report.name,
        identity=identity,
        binding=VOLUME_BINDING_BOUND,
        has_sub_paths=True,
    )
    row.spec.name = name
    one = row.anonymous
    one.stack, one.workload = owner.stack_name, workload
    one.slot, one.target = report.slot, report.target
    return row


def reconcile(
    rows: Sequence[Volume],
    workload: Service | None,
    tasks: Iterable[Task],
    nodes: Mapping[str, Node],
    mounted_by_name: Collection[str],
    specs: Sequence[TaskSpec],
) -> Iterator[tuple[Action, ...]]:
    """Yield a step for each volume of one workload that has to change.

    `specs` are the versions of it that run, or that return if a deployment fails.
    """
    by_id = {task.id: task for task in tasks}
    named = {
        name for one in by_id.values() if is_live(one) for name in one.anonymous_volumes.values()
    }
    superseded, needed_slot = set(_superseded(rows, by_id)), _needed_slot(workload, by_id.values())
    for row in rows:
        one, task = row.anonymous, by_id.get(row.anonymous.task_id)
        node, changed = nodes.get(owner_id(row)), deepcopy(row)
        is_named, is_in_use = row.spec.name in mounted_by_name, row.engine_name in named
        is_busy = is_moving(row) or row.HasField("hold")
        is_unused = task is None and not (is_in_use or is_named or is_busy)
        is_wanted = not one.superseded and any(may_mount(spec, one.target) for spec in specs)
        if is_named and not (is_in_use or is_wanted):
            changed.ClearField("anonymous")  # from now on, it is an ordinary volume
        elif is_unused and _is_gone(row) and (one.superseded or workload is None):
            yield (DeleteRow("volumes", row.id),)
            continue
        elif is_unused and is_dispensable(row) and (one.disposable or not row.missing):
            yield (RemoveVolume(row.id),)
            continue
        else:
            is_mounted = workload is None or is_wanted or is_in_use
            is_needed = one.slot == needed_slot and is_mounted
            _update(changed, node, task, is_needed=is_needed, is_superseded=row.id in superseded)
        if changed != row:
            is_released = changed.anonymous.optional and not one.optional
            stops = stop_waiting(row, by_id.values()) if is_released else ()
            has_runs = any(other.workload for other in by_id.values())
            events = _left_behind_events(row, changed, node, has_runs=has_runs)
            yield BindVolume(changed, ()), *stops, *events


def _is_gone(row: Volume) -> bool:
    return bool(row.missing) and not row.HasField("copy_check")


def _needed_slot(workload: Service | None, tasks: Iterable[Task]) -> int | None:
    """Return the slot whose volumes a workload cannot start without: that of its only replica."""
    if workload is None:
        return 1
    count = concurrency(workload)
    slots = {task.slot for task in tasks if occupies_slot(task)} or {
        desired_slots(workload).start if is_stateful(workload) else 1
    }
    return min(slots) if count is not None and count <= 1 else None


def _update(
    row: Volume, node: Node | None, task: Task | None, *, is_needed: bool, is_superseded: bool
) -> None:
    one, is_lost = row.anonymous, node is None or is_down(node)
    if not one.superseded:
        is_back = task is not None and is_live(task) and should_run(task)
        one.stranded = bool(one.slot) and (is_lost or (one.stranded and not is_back))
    one.superseded |= is_superseded
    is_lost &= node is None or cause_of(row) != CAUSE_DUPLICATE_NODE  # it waits for that host
    is_lost &= not is_awaited(row)
    one.optional = is_lost or one.superseded or one.disposable or not is_needed


def _superseded(rows: Iterable[Volume], tasks: Mapping[str, Task]) -> Iterator[str]:
    """Yield the ids of the volumes whose slot has gone on with another one.

    While two tasks overlap, that is open. The older volume stays if its task outlasts the other,
    or is going to be restarted beside it.
    """
    wanted = {key: task for key, task in tasks.items() if is_live(task) and should_run(task)}
    places: dict[tuple[str, int, str, str], list[Volume]] = {}
    for row in sorted(rows, key=lambda row: row.anonymous.task_sequence):
        if not row.anonymous.superseded:
            places.setdefault(_place(row), []).append(row)
    for older, newer in (found[:2] for found in places.values() if len(found) > 1):
        first, second = sorted((older, newer), key=lambda row: row.created_at_ms)
        restarts = (task for task in wanted.values() if task.id != second.anonymous.task_id)
        new = tasks.get(newer.anonymous.task_id)
        is_named = any(first.engine_name in task.anonymous_volumes.values() for task in restarts)
        if is_named and owner_id(first) == owner_id(second):
            yield from () if second.anonymous.task_id in wanted else [second.id]
        elif older.anonymous.task_id in wanted:
            yield from () if newer.anonymous.task_id in wanted else [newer.id]
        elif new is None or new.status.started_at_ms:
            yield older.id
        elif new.id not in wanted:
            yield newer.id


def is_needed_again(row: Volume, service: Service) -> bool:
    """Return whether a volume whose node has just returned was optional only for that outage."""
    one = row.anonymous
    return one.stranded and concurrency(service) == 1 and not (one.superseded or one.disposable)


def is_left_behind(row: Volume) -> bool:
    """Return whether a slot has started without its data, because the node was unavailable."""
    one = row.anonymous
    return one.superseded and one.stranded and not is_dispensable(row)


def _left_behind_events(
    old: Volume, new: Volume, node: Node | None, *, has_runs: bool
) -> Iterator[Action]:
    """Report a replica that its node has left without data, or a cron run that overlapped another.

    No plan can announce the latter for an image's VOLUME.
    """
    one, where = new.anonymous, node_name(node, owner_id(new))
    is_split = has_runs and one.superseded and not old.anonymous.superseded
    if (is_left_behind(new) and not is_left_behind(old)) or (
        is_split and not (one.empty or one.disposable)
    ):
        message = (
            f"{one.workload} has started without its data at {path_of(one.target)}, which is on "
            f"{where}"
        )
        yield volume_event(new, "DataLeftBehind", message, warning=True)
