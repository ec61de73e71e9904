"""Decides on which node the data at each written host path is, and who uses that copy.

The answer is a `Volume` row with `host_path`. If it is bound, its users run on its node and wait
for it, as for a pinned volume. A path has several rows only if its users cannot share a node, or
already ran on different ones. The first rule that matches gives a user its row:

1. It keeps the row that it has. Only new constraints that lead to existing data change that.
2. If its tasks have run with the path, it stays where they ran.
3. It joins a row of an overlapping path whose node it can share.
4. It gets a new row on the node that has data. If several have, its tasks wait for
   `volume reattach`. If none has, its first task decides.

Global services, Kubernetes pods, and services of the Docker API with several replicas get no row.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final, NamedTuple

from swarmpy.core.model.binds import all_constraints, stack_of
from swarmpy.core.model.events import node_name
from swarmpy.core.model.node import is_down, is_ready
from swarmpy.core.model.service import rules_of
from swarmpy.core.model.task import has_node, is_live, occupies_slot
from swarmpy.core.model.template_text import is_template
from swarmpy.core.model.volumes import VolumeLookup, is_before_switch, is_bound
from swarmpy.core.orchestrator.previous_version import previous_task
from swarmpy.core.scheduler.constraint import matches
from swarmpy.core.storage.model import (
    Data,
    Location,
    classify,
    data_of,
    is_forced_local,
    overlaps,
)
from swarmpy.core.storage.survey import Survey, copies_in
from swarmpy.core.storage.volumes.binding import (
    BINDINGS,
    concurrency,
    expects_copies_per_node,
    last_nodes,
    sharing_obstacle,
)
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.pb.binds_pb2 import PATH_STATE_PRESENT
from swarmpy.pb.objects_pb2 import (
    ROLLOUT_STATE_PAUSED,
    VOLUME_BINDING_BOUND,
    VOLUME_BINDING_PER_NODE,
    HostPath,
    Node,
    PathUser,
    Service,
    Task,
    Volume,
)
from swarmpy.pb.specs_pb2 import VolumeSpec
from swarmpy.pb.storage_pb2 import DataFacts

_KEPT_BY_COPY: Final = {"id", "version", "created_at_ms", "spec", "backup"}


class Workload(NamedTuple):
    """A service, or a cron job in the form of a service."""

    service: Service
    tasks: Callable[[], Iterable[Task]] = tuple
    stack: str = ""
    """The name of its stack."""


class PathUse(NamedTuple):
    workload: Workload
    data: Data

    @property
    def key(self) -> tuple[str, str]:
        return self.workload.service.spec.name, self.data.mount.source

    @property
    def entry(self) -> PathUser:
        constraints = all_constraints(self.workload.service.spec.task)
        name, source = self.key
        local = is_forced_local(self.data)
        return PathUser(workload=name, source=source, constraints=constraints, local=local)


@dataclass(frozen=True, slots=True)
class PathState:
    workloads: Sequence[Workload]
    """All that have a bind mount, or a volume that binds a path."""
    rows: Sequence[Volume]
    """All rows with `host_path`."""
    find_volume: VolumeLookup
    nodes: Mapping[str, Node]


def keeps_own_model(service: Service, tasks: Iterable[Task] = ()) -> bool:
    """Return whether the host paths of a service are not data."""
    is_spread = concurrency(service) is None or expects_copies_per_node(service, tasks)
    return is_spread or not rules_of(service.spec).records_host_paths


def path_uses(state: PathState) -> dict[tuple[str, str], PathUse]:
    """Return the mounts that need a row: those of written paths, and of paths that overlap one."""
    uses: dict[tuple[str, str], PathUse] = {}
    recorded = {user.workload for row in state.rows for user in row.host_path.users}
    for workload in state.workloads:
        spec = workload.service.spec
        # An update through the Docker API does not separate a service from its data.
        is_exempt = spec.name not in recorded and keeps_own_model(
            workload.service, workload.tasks()
        )
        for data in () if is_exempt else _mounted_data(workload, state.find_volume):
            use = PathUse(workload, data)
            is_local = data.path and data.location is Location.NODE and not is_template(data.path)
            if is_local and (data.is_written or use.key not in uses):
                uses[use.key] = use
    written = {use.data.path for use in uses.values() if use.data.is_written}
    written.update(row.host_path.path for row in state.rows if is_bound(row))
    return {
        key: use
        for key, use in uses.items()
        if use.data.path in written or any(overlaps(use.data.path, path) for path in written)
    }


def _mounted_data(workload: Workload, find: VolumeLookup) -> Iterator[Data]:
    """While an update is paused, tasks of the previous version start too, with their own mounts."""
    service = workload.service
    if service.rollout.state == ROLLOUT_STATE_PAUSED:
        previous = previous_task(service, workload.tasks())
        yield from data_of(service.previous_spec.task if previous is None else previous.spec, find)
    yield from data_of(service.spec.task, find)


def unlocated_workloads(state: PathState) -> set[str]:
    """Return the names of the workloads whose tasks must wait for `locate_paths`."""
    stored = {(one.workload, one.source): one for row in state.rows for one in row.host_path.users}
    return {key[0] for key, use in path_uses(state).items() if stored.get(key) != use.entry}


def path_row(path: str, taken_names: Iterable[str]) -> Volume:
    """Return a new row without an id."""
    names, name, number = set(taken_names), path, 1
    while name in names:
        number += 1
        name = f"{path}@{number}"
    options = {"type": "none", "o": "bind", "device": path}
    return Volume(
        spec=VolumeSpec(name=name, options=options),
        implicit=True,
        binding=VOLUME_BINDING_BOUND,
        host_path=HostPath(path=path),
    )


def locate_paths(state: PathState, survey: Survey) -> list[Volume]:
    """Return all rows as they should be. A new one has no id, and one that is absent is deleted."""
    return _Locator(state, survey).locate()


def running_tasks(use: PathUse) -> list[Task]:
    """Return the tasks that have the mount now."""
    tasks = (task for task in use.workload.tasks() if is_live(task) and has_node(task))
    return [task for task in tasks if _has_mount(task, use)]


def _has_mount(task: Task, use: PathUse) -> bool:
    return any(data.mount.source == use.key[1] for data in data_of(task.spec))


class _Locator:
    def __init__(self, state: PathState, survey: Survey) -> None:
        self._nodes, self._survey = state.nodes, survey
        self._state, self._uses = state, path_uses(state)
        self._rows = [Volume.FromString(row.SerializeToString()) for row in state.rows]
        self._vacated: dict[str, Volume] = {}

    def locate(self) -> list[Volume]:
        left = [(row, list(self._update_users(row))) for row in self._rows]
        displaced = {key for _, keys in left for key in keys}
        # A copy whose last user has gone on to another one is outdated.
        self._rows = [row for row, keys in left if row.host_path.users or not keys]
        self._vacated = {x.host_path.path: x for x, keys in left if keys and not x.host_path.users}
        located = {(one.workload, one.source) for row in self._rows for one in row.host_path.users}
        new = [use for key, use in self._uses.items() if key not in located]
        ran_on = {use.key: [] if use.key in displaced else self._ran_on(use) for use in new}

        def rank(use: PathUse) -> tuple[object, ...]:
            is_reader, is_new = not use.data.is_written, not ran_on[use.key]
            return is_reader, is_new, len(self._eligible(use)), len(use.data.path), use.key

        self._rows = [row for row in self._rows if row.host_path.users or self._has_data(row, new)]
        for use in sorted(new, key=rank):
            row = self._row_for(use, ran_on[use.key], new)
            row.host_path.users.append(use.entry)
            row.host_path.stack = use.workload.stack if use.data.is_written else row.host_path.stack
        for row in self._rows:
            self._verify(row)
            row.host_path.movable = self._is_movable(row)
        return self._rows

    def _uses_of(self, row: Volume) -> list[PathUse]:
        keys = ((one.workload, one.source) for one in row.host_path.users)
        return [self._uses[key] for key in keys if key in self._uses]

    def _is_movable(self, row: Volume) -> bool:
        """Return whether it is in a stack's own directory, and no other mount or row overlaps."""
        path, users = row.host_path.path, {(x.workload, x.source) for x in row.host_path.users}
        if not users <= self._uses.keys():
            return row.host_path.movable  # a move has kept a former user
        is_own = stack_of(path) and {source for _, source in users} == {path}
        if not (is_own and is_bound(row)):
            return False
        rows = (one.host_path.path for one in self._rows if one is not row)
        return not any(overlaps(path, other) for other in rows) and all(
            source == path and (name, source) in users
            for name, source, other in self._project_mounts
            if overlaps(path, other)
        )

    @cached_property
    def _project_mounts(self) -> list[tuple[str, str, str]]:
        """The workload, source and path of each mount in a stack's own directory."""
        specs = (one.service.spec for one in self._state.workloads)
        found = ((x.name, one) for x in specs for one in data_of(x.task, self._state.find_volume))
        return [(name, one.mount.source, one.path) for name, one in found if stack_of(one.path)]

    def _update_users(self, row: Volume) -> Iterator[tuple[str, str]]:
        """Keep the users that the row still suits. Yield those that constraints lead away."""
        for user in row.host_path.users[:]:
            use = self._uses.get((user.workload, user.source))
            if use is not None and user == use.entry:
                continue
            if use is None and is_before_switch(row.move):
                continue  # the move must still hold its old tasks and redirect their mounts
            row.host_path.users.remove(user)
            if use is None or not is_bound(row) or not overlaps(use.data.path, row.host_path.path):
                continue
            eligible = self._eligible(use)
            if owner_id(row) not in eligible and (
                copies_in(self._facts(use.data.path, eligible))
                or self._is_known_empty(row)
                or (use.data.mount.node_ids and owner_id(row) not in use.data.mount.node_ids)
            ):
                yield use.key
            else:
                row.host_path.users.append(use.entry)

    def _has_data(self, row: Volume, new: Iterable[PathUse]) -> bool:
        """Return whether to keep a row without users. Its node is asked when it is needed again."""
        is_needed = any(overlaps(use.data.path, row.host_path.path) for use in new)
        return is_bound(row) and not (is_needed and self._is_known_empty(row))

    def _is_known_empty(self, row: Volume) -> bool:
        facts = self._facts(row.host_path.path, row.node_ids).values()
        return any(one.state != PATH_STATE_PRESENT for one in facts)

    def _ran_on(self, use: PathUse) -> list[str]:
        """Return the nodes of the tasks that have the mount, or else of the last one that had.

        A removed node does not count, so that removing its row gives up the data. Neither does
        the node from which the directory has moved since.
        """
        running = {task.node_id for task in running_tasks(use) if occupies_slot(task)}
        ran = [
            one for one in use.workload.tasks() if one.status.started_at_ms and _has_mount(one, use)
        ]
        rows = (row for row in self._rows if row.host_path.path == use.data.path)
        moved = (row for row in rows if row.move.switched_at_ms)
        left = {row.move.source_node_id for row in moved if row.move.target_node_id in row.node_ids}
        last = (key for key in last_nodes(ran) if key not in left)
        return [key for key in sorted(running) or last if key in self._nodes]

    def _row_for(self, use: PathUse, ran_on: Sequence[str], new: Iterable[PathUse]) -> Volume:
        path, eligible = use.data.path, self._eligible(use)
        facts = self._facts(path, {*eligible, *ran_on})
        location = classify(use.data.mount, use.data.policy, facts=facts.values()).location
        rows = [row for row in self._rows if overlaps(path, row.host_path.path)]
        rows.sort(key=lambda row: row.host_path.path != path)
        binding = BINDINGS.get(location, VOLUME_BINDING_BOUND)
        needs_nodes = len(ran_on) > 1 or sharing_obstacle([use.workload.service], ())
        if binding == VOLUME_BINDING_BOUND and needs_nodes:
            binding = VOLUME_BINDING_PER_NODE
        rows = [row for row in rows if row.binding == binding]
        if binding != VOLUME_BINDING_BOUND:
            return rows[0] if rows else self._add_row(use, facts, binding)
        has_own_data = use.data.is_written or copies_in(self._facts(path, ran_on))
        node_id = ran_on[0] if ran_on and has_own_data else ""
        rows = [
            row
            for row in rows
            if (owner_id(row) == node_id if node_id else self._can_join(row, use))
        ]
        rivals = [row for row in rows if row.host_path.path == path]
        if len(rivals) > 1 and not any(row.host_path.users for row in rivals):
            self._rows = [row for row in self._rows if not any(row is one for one in rivals)]
        elif rows:
            return next((row for row in rivals if row.host_path.users), rows[0])
        row = self._add_row(use, facts, binding)
        copies = [] if node_id else copies_in(facts)
        if len(copies) > 1 and use.data.is_written:
            row.candidate_node_ids.extend(key for copy in copies for key in copy)
        elif node_id := node_id or self._first_node(use, copies, eligible, new):
            row.node_ids.append(node_id)
        return row

    def _first_node(
        self, use: PathUse, copies: list[list[str]], eligible: set[str], new: Iterable[PathUse]
    ) -> str:
        """Return the node of the data, or the only one with the path, or a running reader's."""
        readers = (one for one in new if overlaps(one.data.path, use.data.path))
        near = [task.node_id for one in readers for task in running_tasks(one)]
        if copies:
            return next((key for key in near if key in copies[0]), copies[0][0])
        only = use.data.mount.node_ids if len(use.data.mount.node_ids) == 1 else ()
        return next((key for key in (*only, *near) if key in eligible), "")

    def _can_join(self, row: Volume, use: PathUse) -> bool:
        users = self._uses_of(row)
        services = {one.key[0]: one.workload.service for one in (*users, use)}
        node = self._nodes.get(owner_id(row))
        is_allowed = node is None or node.id in self._eligible(use)
        is_allowed &= not (row.node_ids and use.data.mount.node_ids and node is None)
        return is_allowed and not sharing_obstacle(list(services.values()), self._nodes.values())

    def _add_row(self, use: PathUse, facts: Mapping[str, DataFacts], binding: int) -> Volume:
        row = path_row(use.data.path, (other.spec.name for other in self._rows))
        if old := self._vacated.pop(use.data.path, None):
            # The operator has copied the data, so its backups stay with it.
            kept = {x.name: value for x, value in old.ListFields() if x.name in _KEPT_BY_COPY}
            row.MergeFrom(Volume(**kept))
        row.binding = binding  # type: ignore[assignment]
        row.host_path.unverified = not (facts or use.data.policy)
        self._rows.append(row)
        return row

    def _verify(self, row: Volume) -> None:
        """Correct a row that was decided without facts, or whose host has a new node id."""
        path, owner = row.host_path.path, self._nodes.get(owner_id(row))
        if row.host_path.unverified and (facts := self._facts(path, self._nodes)):
            row.host_path.unverified = False
            uses = self._uses_of(row)
            found = [
                classify(use.data.mount, use.data.policy, facts=facts.values()) for use in uses
            ]
            if (
                len(locations := {data.location for data in found}) == 1
                and locations <= BINDINGS.keys()
            ):
                row.binding = BINDINGS[locations.pop()]
                del row.node_ids[:], row.candidate_node_ids[:]
        if owner is not None and not is_down(owner):
            row.host_path.hostname = node_name(owner, "")
        elif row.node_ids and not row.HasField("restore"):  # an operator chooses between the two
            same = [
                node.id
                for node in self._nodes.values()
                if is_ready(node) and node.description.hostname == row.host_path.hostname
                if node.created_at_ms > (owner or row).created_at_ms
            ]
            if len(same) == 1 and copies_in(self._facts(path, same)):
                row.node_ids[:] = same

    def _eligible(self, use: PathUse) -> set[str]:
        constraints = all_constraints(use.workload.service.spec.task)
        return {key for key, node in self._nodes.items() if matches(constraints, node)}

    def _facts(self, path: str, node_ids: Iterable[str]) -> dict[str, DataFacts]:
        return self._survey.of(path, ids) if (ids := set(node_ids)) else {}
