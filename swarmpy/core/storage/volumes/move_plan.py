"""Decides which volumes move together, and whether their tasks can run on a target node.

A task needs all its bound volumes on one node. A move therefore includes every volume on the same
node that is connected to the requested one through a task, or through a task that a service or cron
job would create.
"""

import shlex
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from copy import deepcopy
from dataclasses import dataclass

from swarmpy.core.model.actions import AssignTask
from swarmpy.core.model.binds import all_constraints, bind_mounts
from swarmpy.core.model.events import down_node_hint, node_name, removed_node_hint
from swarmpy.core.model.node import as_recovered, is_ready, is_schedulable
from swarmpy.core.model.service import (
    desired_slots,
    is_current_version,
    is_stateful,
    phase,
    update_pause_reason,
)
from swarmpy.core.model.standby import has_standby_on, is_subvolume
from swarmpy.core.model.task import has_node, is_live, occupies_slot, should_run
from swarmpy.core.model.volumes import (
    VolumeLookup,
    data_kind,
    describe,
    has_external_storage,
    is_backed_up,
    is_derived,
    is_kept,
    mount_sources,
    volume_uses,
    volumes_empty_elsewhere,
)
from swarmpy.core.orchestrator.task_factory import new_task, successor
from swarmpy.core.scheduler.colocation import ColocatedStack, Colocation
from swarmpy.core.scheduler.context import SchedulingContext
from swarmpy.core.scheduler.filters.base import Filter, TaskRequirements
from swarmpy.core.scheduler.filters.pipeline import FILTERS, NODE_FILTERS, applicable_filters
from swarmpy.core.scheduler.node_info import NodeInfo, build_node_infos
from swarmpy.core.scheduler.place import place
from swarmpy.core.scheduler.topology import TopologyIndex
from swarmpy.core.stack.retirement import Handover
from swarmpy.core.storage.model import data_group
from swarmpy.core.storage.volumes.hold import TaskLookup, check_available
from swarmpy.core.storage.volumes.reattach import can_be_reattached, owner_id
from swarmpy.core.storage.volumes.transfers import removal_command
from swarmpy.errors import AlreadyExists, CannotBePlaced, InUse, SwarmPyError, WrongState
from swarmpy.pb.objects_pb2 import CronJob, Node, Service, Task, Volume
from swarmpy.pb.specs_pb2 import TaskSpec
from swarmpy.pb.types_pb2 import AVAILABILITY_ACTIVE, TASK_STATE_PENDING
from swarmpy.pb.volume_move_pb2 import MOVE_KIND_COPY, MOVE_KIND_FAILOVER, MoveKind, VolumeMove


@dataclass(frozen=True, slots=True)
class ClusterState:
    """What the decisions about moves read."""

    nodes: Mapping[str, Node]
    services: Mapping[str, Service]
    cron_jobs: Iterable[CronJob]
    volumes: Iterable[Volume]
    tasks: Iterable[Task]
    tasks_on: TaskLookup
    tasks_of: TaskLookup
    find_volume: VolumeLookup
    context: SchedulingContext
    now_ms: int
    former_nodes: Sequence[Node] = ()

    def name_of(self, node_id: str) -> str:
        """A removed node keeps its name, by which its host is recognized when it joins again."""
        former = (node for node in self.former_nodes if node.id == node_id)
        return node_name(self.nodes.get(node_id) or next(former, None), node_id)


@dataclass(frozen=True, slots=True)
class MovePlan:
    volumes: tuple[Volume, ...]
    source_id: str
    target_id: str
    kind: MoveKind.ValueType = MOVE_KIND_COPY


@dataclass(frozen=True, slots=True)
class _Group:
    """Volumes that must be on the same node, and what uses them."""

    volumes: tuple[Volume, ...]
    tasks: tuple[Task, ...]
    """The tasks that run or wait to run."""
    templates: tuple[Task, ...]
    """Examples of the tasks that services and cron jobs would create."""


type _User = tuple[Task, list[Volume]]


def plan_move(
    volume: Volume,
    targets: Sequence[Node],
    state: ClusterState,
    *,
    force: bool = False,
    is_takeover: bool = False,
) -> MovePlan:
    """Return the move of a volume to the best of `targets` that can run its tasks.

    Its standby node comes first, and makes the move a planned failover. With `is_takeover`, the
    target is checked as in `GroupPlacement.check_takeover`.

    Raises:
        WrongState: this volume, or one that has to move with it, cannot be moved.
        InUse: one of them has a hold or a move.
        AlreadyExists: the only target has data of one of them.
        CannotBePlaced: no target can run the tasks.
    """
    check_movable(volume)
    source = state.nodes.get(owner_id(volume))
    if source is None or not is_ready(source):
        raise WrongState(
            f"volume {volume.spec.name!r} is on node {state.name_of(owner_id(volume))}, which is "
            + ("no longer in the swarm" if source is None else "not ready"),
            remedy=removed_node_hint(owner_id(volume))
            if source is None
            else down_node_hint(source, source.id),
        )
    group = _group_of(volume, state)
    for member in group.volumes:
        check_movable(member)
        check_available(member)
    _check_located(group)
    _check_users(group, state, force=force)
    infos = _node_infos(group, state)
    rank = _ranking(_stack_of(group, infos, state), infos, source.id)
    errors: list[SwarmPyError] = []

    def is_standby(node: Node) -> bool:
        return any(has_standby_on(member, node.id) for member in group.volumes)

    for target in sorted(targets, key=lambda node: (not is_standby(node), rank(node))):
        try:
            for member in filter(is_subvolume, group.volumes):
                check_can_store(member, target, state)
            _check_no_data(group, target, state)
            check = _check_takeover if is_takeover else _check_placement
            check(group, infos[target.id], infos, state)
        except SwarmPyError as error:
            errors.append(error)
        else:
            kind = MOVE_KIND_FAILOVER if is_standby(target) else MOVE_KIND_COPY
            return MovePlan(group.volumes, source.id, target.id, kind)
    if len(errors) == 1:
        raise errors[0]
    raise CannotBePlaced(
        f"no other node can take volume {volume.spec.name!r}"
        + "".join(f"; {error.message}" for error in errors[:3]),
        remedy=errors[0].remedy if errors else "add a node",
    )


def fits_on_source(volume: Volume, state: ClusterState) -> bool:
    """Return whether the volume's own node could run all the tasks that would move with it."""
    try:
        check_restarts(volume, state)
    except CannotBePlaced:
        return False
    return True


class GroupPlacement:
    """The volumes that must share a node with a volume, and the nodes that can run their tasks."""

    def __init__(self, volume: Volume, state: ClusterState) -> None:
        self._group = _group_of(volume, state)
        self._infos = _node_infos(self._group, state)
        self._state = state
        self.volumes = self._group.volumes
        stack = _stack_of(self._group, self._infos, state)
        self.rank = _ranking(stack, self._infos, owner_id(volume))
        self.colocated = [row for _, row in stack.data] if stack else []
        """The volumes of its stack, if that prefers one node."""

    def check_users(self) -> None:
        """Raise WrongState if one of the tasks can never change its node."""
        _check_users(self._group, self._state, force=True)

    def check_node(self, node: Node) -> None:
        """Raise CannotBePlaced unless the scheduler would assign all the tasks to the node."""
        _check_placement(self._group, self._infos[node.id], self._infos, self._state)

    def check_takeover(self, node: Node) -> None:
        """Like `check_node`, but a version that no node could run is not required."""
        _check_takeover(self._group, self._infos[node.id], self._infos, self._state)


def check_restarts(volume: Volume, state: ClusterState) -> None:
    """Raise CannotBePlaced unless the volume's own node would start its tasks again."""
    GroupPlacement(volume, state).check_node(state.nodes[owner_id(volume)])


def check_can_store(volume: Volume, node: Node, state: ClusterState) -> None:
    """Raise CannotBePlaced unless the node can have the volume as a subvolume."""
    if cause := node.description.snapshots_error:
        raise CannotBePlaced(
            f"node {state.name_of(node.id)} cannot store volume {volume.spec.name!r} in btrfs: "
            f"{cause}",
            remedy="see the requirements in docs/guides/standby.md, or use another node",
        )


def volumes_with(
    volume: Volume, state: ClusterState, *, on_any_node: bool = False
) -> tuple[Volume, ...]:
    """Return a bound volume and those that have to be on the same node."""
    return _group_of(volume, state, on_any_node=on_any_node).volumes


def tasks_with(volumes: Sequence[Volume], state: ClusterState) -> Sequence[Task]:
    """Return the tasks that run or wait to run with these volumes, which are on one node."""
    return _group_of(volumes[0], state, also=volumes).tasks


def placeable_task_ids(volumes: Sequence[Volume], state: ClusterState) -> Collection[str]:
    """Return those of `tasks_with` that some node could run."""
    return _placeable(_group_of(volumes[0], state, also=volumes), state)[1].keys()


def check_movable(volume: Volume) -> None:
    """Raise WrongState unless the volume's data is a directory on exactly one node."""
    name, spec = volume.spec.name, volume.spec
    if volume.removing:
        raise WrongState(f"volume {name!r} is being removed", remedy="swarmpy volume ls")
    if not can_be_reattached(volume):
        raise WrongState(
            f"volume {name!r} cannot be moved: it is not bound to one node, or is a template",
            remedy="see swarmpy volume ls; the data of a per-node volume can be copied with "
            "swarmpy volume backup and restore",
        )
    if not volume.node_ids:
        raise WrongState(
            f"volume {name!r} is not on a node yet, so there is no data to move",
            remedy="its first task decides the node; give that service a placement constraint",
        )
    if volume.missing:
        raise WrongState(
            f"volume {name!r} cannot be moved: {volume.missing}",
            remedy="first use swarmpy volume restore, or swarmpy volume reattach",
        )
    if volume.host_path.movable:
        return
    if data_kind(volume).is_host_path:
        raise WrongState(
            f"{describe(volume)} cannot be moved by the swarm",
            remedy="stop its services, copy it to the same path on the other node, then: "
            f"swarmpy volume reattach {shlex.quote(name)} NODE",
        )
    if has_external_storage(volume):
        storage = f"device {spec.options['device']}" if "device" in spec.options else "its driver"
        raise WrongState(
            f"volume {name!r} cannot be moved: its data is stored by {storage}",
            remedy="move the data with that storage's tools, then: swarmpy volume reattach",
        )


def check_unchanged(
    volumes: Sequence[Volume], move: VolumeMove, state: ClusterState
) -> Sequence[Task]:
    """Repeat the checks of `plan_move` that can fail later, and return the tasks that move.

    Raises:
        WrongState: a task now also needs a volume that is not part of the move.
        CannotBePlaced: the target can no longer run the tasks.
    """
    group = _group_of(volumes[0], state, also=volumes)
    for volume in group.volumes:
        if volume.id not in move.volume_ids and not (move.snapshot_at_ms and is_derived(volume)):
            raise WrongState(f"its tasks now also use volume {volume.spec.name}")
    _check_users(group, state, force=True)
    infos = _node_infos(group, state)
    check = _check_takeover if move.kind == MOVE_KIND_FAILOVER else _check_placement
    check(group, infos[move.target_node_id], infos, state)
    return group.tasks


def mounts(task: Task, volume: Volume, state: ClusterState) -> bool:
    """Return whether a task has the volume, or will get it when it is assigned."""
    return any(other.id == volume.id for other in _volumes_of(task, state))


def _volumes_of(task: Task, state: ClusterState) -> list[Volume]:
    return [use.volume for use in volume_uses(task, state.find_volume) if use.volume is not None]


def _group_of(
    volume: Volume, state: ClusterState, also: Sequence[Volume] = (), *, on_any_node: bool = False
) -> _Group:
    needed = [
        row for row in state.volumes if data_kind(row).is_anonymous and not row.anonymous.optional
    ]
    owners = {row.anonymous.workload for row in needed}
    services = [
        service
        for service in state.services.values()
        if phase(service).uses_data
        and (service.spec.name in owners or any(mount_sources(service.spec.task)))
    ]
    templates = list(_templates(services, state))
    for template in (one for one in templates if one.service_name in owners):
        own = (row for row in needed if row.anonymous.workload == template.service_name)
        template.anonymous_volumes.update({row.anonymous.target: row.engine_name for row in own})
    rows = {row.id: row for row in (volume, *also)}
    users: dict[str, list[tuple[str, _User]]] = {}
    for number, task in enumerate((*_wanted_tasks(state), *templates)):
        on_source = [
            row
            for row in _volumes_of(task, state)
            if can_be_reattached(row) and (on_any_node or owner_id(row) == owner_id(volume))
            if row.id in rows or not row.anonymous.optional
        ]
        for row in on_source:
            rows.setdefault(row.id, row)
            users.setdefault(row.id, []).append((str(number), (task, on_source)))
    seeds = (row.id for row in (volume, *also))
    group = data_group(
        seeds, lambda key: users.get(key, ()), lambda one: (row.id for row in one[1])
    )
    return _Group(
        tuple(rows[key] for key in group.keys),
        tuple(task for task, _ in group.users if task.id),
        tuple(task for task, _ in group.users if not task.id),
    )


def _wanted_tasks(state: ClusterState) -> Iterator[Task]:
    """Yield the tasks that run or will run, and may have a bound volume."""
    rows, handovers = state.services.values(), []
    for old in (row for row in rows if phase(row).is_retiring):
        stack = {row.id: row for row in rows if row.stack_id == old.stack_id}
        handovers.append(Handover(old, stack, state.tasks_of, state.find_volume, state.nodes.get))
    blocked = {task.id for one in handovers for task in one.blocked}
    for task in filter(should_run, (one for key in state.services for one in state.tasks_of(key))):
        if task.volumes or (is_live(task) and not has_node(task) and task.id not in blocked):
            yield task


def _templates(services: Iterable[Service], state: ClusterState) -> Iterator[Task]:
    slots: dict[str, set[int]] = {}
    for volume in state.volumes:
        slots.setdefault(volume.service_id, set()).add(volume.slot)
    for service in services:
        if is_stateful(service):
            numbers = sorted({*desired_slots(service), *slots.get(service.id, ())})
            yield from (new_task(service, slot=number) for number in numbers)
        else:
            yield new_task(service, slot=1)
    for cron_job in state.cron_jobs:
        yield Task(spec=cron_job.spec.job.task, service_name=cron_job.spec.name, slot=1)


def _check_located(group: _Group) -> None:
    """Raise InUse until `locate_paths` has seen new constraints or a dropped mount."""
    specs = {one.service_name: one.spec for one in group.templates}
    for user in (user for row in group.volumes for user in row.host_path.users):
        spec = specs.get(user.workload, TaskSpec())
        if user.source not in mount_sources(spec) or all_constraints(spec) != user.constraints[:]:
            raise InUse(f"the placement of {user.workload} has just changed", remedy="try again")


def _check_users(group: _Group, state: ClusterState, *, force: bool) -> None:
    name = group.volumes[0].spec.name
    for task in group.tasks:
        if not task.slot:
            raise WrongState(
                f"volume {name!r} cannot be moved: global service {task.service_name} uses it, and "
                "a global task cannot change its node",
                remedy=f"remove {task.service_name} or its mount first",
            )
    assigned = [task for task in group.tasks if has_node(task)]
    named = (row for row in state.volumes if not is_derived(row))
    for local, services in volumes_empty_elsewhere(named, assigned).items():
        if not force:
            raise WrongState(
                f"{services} would start with an empty volume {local} after the move of {name!r}: "
                "a node-scoped volume stays on its node",
                remedy="to move it anyway and leave that data behind, add --force",
            )


def _check_no_data(group: _Group, target: Node, state: ClusterState) -> None:
    where = state.name_of(target.id)
    for volume in group.volumes:
        name = volume.spec.name
        if is_kept(volume, target.id):
            raise AlreadyExists(
                f"node {where} keeps the previous copy of volume {name!r} until its task is "
                "healthy",
                remedy="repair the task first, or return to that copy and lose later writes: "
                f"swarmpy volume reattach {name} {where}",
            )
        # With the same identity, the nodes probably share an engine. The copier verifies that.
        is_same = volume.found_identities.get(target.id) == volume.identity
        if target.id in volume.candidate_node_ids and not is_same:
            raise existing_data(volume, where)


def existing_data(volume: Volume, where: str) -> AlreadyExists:
    """Return the error for a target that has a volume of this name."""
    return AlreadyExists(
        f"node {where} already has data of volume {volume.spec.name!r}, which a move never "
        "overwrites",
        remedy="use that data with swarmpy volume reattach; or, if it is outdated and "
        f"can be lost, run on {where}: {removal_command(volume)}",
    )


def _node_infos(
    group: _Group, state: ClusterState, nodes: Iterable[Node] | None = None
) -> dict[str, NodeInfo]:
    """Return the nodes as they will be without the group's tasks and the stopping ones."""
    moving = {task.id for task in group.tasks}
    others = (task for task in state.tasks if task.id not in moving and occupies_slot(task))
    return build_node_infos(nodes or state.nodes.values(), others, state.now_ms)


def _stack_of(
    group: _Group, infos: Mapping[str, NodeInfo], state: ClusterState
) -> ColocatedStack | None:
    colocation = Colocation(state.context.stacks, infos)
    return next(filter(None, (colocation.stack_of(x.service_id) for x in group.templates)), None)


def _ranking(
    stack: ColocatedStack | None, infos: Mapping[str, NodeInfo], source_id: str
) -> Callable[[Node], tuple[int | str, ...]]:
    """Return a sort key: the stack's nodes, those that suit all of it, then the least loaded."""
    usable = frozenset(key for key, x in infos.items() if is_schedulable(x.node))
    near, suitable = (
        (stack.node_ids, stack.suitable(usable - {source_id})) if stack else ([], usable)
    )

    def rank(node: Node) -> tuple[int | str, ...]:
        key, info = node.id, infos[node.id]
        position = near.index(key) if key in near and not node.status.memory_pressure else len(near)
        tie = key if stack else info.name  # the scheduler compares ids
        return key not in usable, position, key not in suitable, info.tasks, tie

    return rank


def _check_placement(
    group: _Group, info: NodeInfo, infos: Mapping[str, NodeInfo], state: ClusterState
) -> None:
    """Raise CannotBePlaced unless the scheduler would assign all the group's tasks to the node."""
    probes = {task.id: _next_version(task, state) for task in group.tasks}
    _check_tasks(group.templates, probes, info, infos, state)


def _check_takeover(
    group: _Group, info: NodeInfo, infos: Mapping[str, NodeInfo], state: ClusterState
) -> None:
    try:
        _check_placement(group, info, infos, state)
    except CannotBePlaced:
        _check_tasks(*_placeable(group, state), info, infos, state)


def _placeable(group: _Group, state: ClusterState) -> tuple[list[Task], dict[str, Task]]:
    """Return the templates and the new tasks that a failover has to provide for.

    A task keeps its version if the next one fits on no node, even once all have recovered. One that
    has no node and fits nowhere beside the others is left out, because it waits in any case.
    """
    repaired = _node_infos(group, state, map(_as_available, state.nodes.values()))

    def fits_somewhere(templates: Sequence[Task], probes: dict[str, Task]) -> bool:
        for other in repaired.values():
            with suppress(CannotBePlaced):
                _check_tasks(templates, probes, other, repaired, state)
                return True
        return False

    templates = [one for one in group.templates if fits_somewhere([one], {})]
    probes = {task.id: _next_version(task, state) for task in group.tasks}
    if fits_somewhere((), probes):
        return templates, probes
    probes = {task.id: successor(task) for task in group.tasks if has_node(task)}
    proven = {row.id for row in state.services.values() if row.proven_version}
    for task in sorted(group.tasks, key=lambda one: (one.service_id not in proven, one.slot)):
        options = (probes | {task.id: x} for x in (_next_version(task, state), successor(task)))
        probes = next((one for one in options if fits_somewhere((), one)), probes)
    return templates, probes


def _as_available(node: Node) -> Node:
    available = as_recovered(node)
    available.spec.availability = AVAILABILITY_ACTIVE
    return available


def _check_tasks(
    templates: Sequence[Task],
    probes: Mapping[str, Task],
    info: NodeInfo,
    infos: Mapping[str, NodeInfo],
    state: ClusterState,
) -> None:
    """`probes` are new tasks, by the id of the task that each replaces."""
    for template in templates or list(probes.values()) or [Task()]:
        _require(NODE_FILTERS, template, TaskRequirements.of(_as_relocated(template, state)), info)
    probes = {key: _as_relocated(probe, state) for key, probe in probes.items()}
    for task_id, probe in probes.items():
        probe.id, probe.node_id, probe.status.state = task_id, info.id, TASK_STATE_PENDING
    actions = place(probes.values(), infos, state.context)
    placed = [probes.pop(action.task_id) for action in actions if isinstance(action, AssignTask)]
    try:
        for probe in probes.values():
            topology = TopologyIndex(infos.values(), state.services)
            requirements = TaskRequirements.of(probe).with_topology(topology, [info])
            _require(FILTERS, probe, requirements, info)
    finally:
        for probe in placed:
            info.remove(probe)


def _as_relocated(task: Task, state: ClusterState) -> Task:
    """Return a copy that is not restricted by directories that a move or a restore provides."""
    task, rows = deepcopy(task), _volumes_of(task, state)
    has_backup = any(data_kind(row).is_host_path and is_backed_up(row) for row in rows)
    movable = {(row.host_path.path, owner_id(row)) for row in rows if row.host_path.movable}
    for mount in bind_mounts(task.spec):
        if any((mount.source, key) in movable for key in mount.node_ids if key in state.nodes):
            del mount.node_ids[:]
        elif has_backup:
            mount.node_ids[:] = [key for key in mount.node_ids if key in state.nodes]
    return task


def _next_version(task: Task, state: ClusterState) -> Task:
    """Return the task that will run in a task's slot once its service is updated."""
    service = state.services.get(task.service_id)
    if service is None or is_current_version(service, task) or update_pause_reason(service):
        return successor(task)
    return new_task(service, slot=task.slot) if task.slot else successor(task)


def _require(
    filters: Iterable[Filter], task: Task, requirements: TaskRequirements, info: NodeInfo
) -> None:
    for check in applicable_filters(filters, requirements):
        if not check.passes(requirements, info):
            what = f"run {task.name or task.service_name}" if task.service_name else "take tasks"
            raise CannotBePlaced(
                f"node {info.name} cannot {what}: {check.explain(requirements, info)}",
                remedy=check.remedy(requirements, info),
            )
