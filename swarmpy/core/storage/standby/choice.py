"""Decides which volumes are snapshotted together, which node is their standby, and when."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from copy import deepcopy
from dataclasses import dataclass, field, replace
from typing import Final

from swarmpy.core.model.clock_steps import is_in_future
from swarmpy.core.model.events import lost_node_hint, start_hint
from swarmpy.core.model.node import has_lost_engine, is_down, is_drained, is_ready, reboot_phase
from swarmpy.core.model.standby import interval_s
from swarmpy.core.model.volumes import describe, is_derived
from swarmpy.core.storage.anonymous import may_stay_behind, path_of
from swarmpy.core.storage.standby.leftovers import is_former_source
from swarmpy.core.storage.standby.status import (
    NO_PROBLEM,
    Problem,
    has_settled_data,
    receiver_id,
    wants_standby,
)
from swarmpy.core.storage.volumes.move_plan import ClusterState, GroupPlacement, existing_data
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.errors import InUse, SwarmPyError, Unavailable, WrongState
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.pb.reboot_pb2 import REBOOT_PHASE_RETURNING

REBUILD_AFTER_MS: Final = 120_000
"""How long a standby may be down, or its rounds may fail, before another node gets a full copy."""
UNFIT_GRACE_MS: Final = 30_000
"""The same for one that cannot run the tasks, as happens briefly during an update of others."""
FORMER_SOURCE_WAIT_MS: Final = 60_000
"""How long after a failover a connected former source may take to give up its copy."""
LOST_ENGINE_INTERVAL_S: Final = 15.0
"""The longest time between rounds while the source has no engine, and a failover is likely."""


@dataclass(slots=True)
class NodeHistory:
    """Since when a group's nodes have had trouble, by node id."""

    failing_since_ms: dict[str, int] = field(default_factory=dict)
    """The rounds to the node fail."""
    unfit_since_ms: dict[str, int] = field(default_factory=dict)
    """The node is ready, but could not take over."""


@dataclass(frozen=True, slots=True)
class Choice:
    volumes: tuple[Volume, ...]
    """The volumes that share their standby and their snapshots, sorted by id."""
    node: Node | None = None
    """The node to send to, which may be down."""
    problem: Problem | None = None
    """None: the state is temporary, and the stored problem stays."""
    is_source_usable: bool = True
    unfit_since_ms: dict[str, int] = field(default_factory=dict)
    """For the next `NodeHistory`."""


def choose(volume: Volume, state: ClusterState, history: NodeHistory) -> Choice:
    """Return the standby for a volume that `wants_standby`.

    Nothing is chosen while the source is not ready or has lost one of the volumes, so a good copy
    is never replaced. A source that has only lost its engine goes on sending to its standby.
    """
    for closed in map(deepcopy, filter(reboot_phase, state.nodes.values())):
        closed.reboot.phase = REBOOT_PHASE_RETURNING  # it will soon take tasks again
        state = replace(state, nodes={**state.nodes, closed.id: closed})
    placement = GroupPlacement(volume, state)
    members = (
        row
        for row in placement.volumes
        if wants_standby(row)
        and (row.id == volume.id or has_settled_data(row) or row.standby.HasField("snapshot"))
    )
    volumes = tuple(sorted(members, key=lambda row: row.id))
    source = state.nodes.get(owner_id(volume))
    if source is None or not _can_send(source) or not all(map(has_settled_data, volumes)):
        return Choice(volumes, problem=_source_problem(volumes, state), is_source_usable=False)
    if has_lost_engine(source):
        standby = state.nodes.get(volume.standby.node_id)
        if standby is None or any(receiver_id(row) != standby.id for row in volumes):
            return Choice(volumes, problem=_source_problem(volumes, state))
        # The rounds continue, so the copy is not stale.
        problem = NO_PROBLEM if is_ready(standby) else _source_problem(volumes, state)
        return Choice(volumes, standby, problem)
    nodes = _Nodes(volumes, placement, state, history)
    node, problem = nodes.choose()
    problem = _group_problem(placement) if problem == NO_PROBLEM else problem
    return Choice(volumes, node, problem, unfit_since_ms=nodes.unfit_since_ms())


def _can_send(source: Node) -> bool:
    """Return whether a node can be the source of a round, which needs no engine."""
    return is_ready(source) or has_lost_engine(source)


def due_at_ms(volumes: Sequence[Volume], now_ms: int, *, is_engine_lost: bool = False) -> int:
    """Return when the next round of a group is to start; 0 if it has no common snapshot."""
    ids = {volume.standby.snapshot.id for volume in volumes}
    if "" in ids or len(ids) > 1 or any(volume.standby.next_node_id for volume in volumes):
        return 0
    shortest_s = min(interval_s(volume.spec.standby) for volume in volumes)
    if is_engine_lost:
        shortest_s = min(shortest_s, LOST_ENGINE_INTERVAL_S)
    taken_at_ms = volumes[0].standby.snapshot.taken_at_ms
    if is_in_future(taken_at_ms, now_ms, tolerance_ms=0):
        return 0  # an extra round is harmless, and a late one risks data
    return taken_at_ms + round(shortest_s * 1000)


def _source_problem(volumes: Sequence[Volume], state: ClusterState) -> Problem | None:
    first, source_id = volumes[0], owner_id(volumes[0])
    source, where = state.nodes.get(source_id), state.name_of(source_id)
    if missing := next((volume for volume in volumes if volume.missing), None):
        error = f"volume {missing.spec.name} is missing: {missing.missing}"
    elif source is None or is_down(source):
        error = f"its node {where} is " + ("down" if source else "no longer in the swarm")
    else:
        return None
    if not first.standby.HasField("snapshot"):
        return Problem(f"{error}, and there is no standby copy", "see swarmpy status")
    if missing is None:
        first_step = start_hint(source, source_id) if source else "join its host again"
        return Problem(error, f"{first_step}; {lost_node_hint(source, source_id)}")
    standby = state.name_of(first.standby.node_id)
    return Problem(
        error,
        f"to continue with the copy on {standby} and lose the later writes: "
        f"swarmpy volume failover {first.spec.name}",
    )


def failover_obstacle(group: Iterable[Volume]) -> Problem | None:
    """Return which other data of a volume's tasks would keep them on a lost node."""
    for volume in group:
        if not (volume.spec.HasField("standby") or may_stay_behind(volume)):
            fix = f"add x-swarmpy.standby to volume {volume.spec.name}"
            if is_derived(volume):
                path = volume.host_path.path or path_of(volume.anonymous.target)
                fix = f"keep {path} in a named volume with a standby"
            return Problem(
                f"it cannot fail over: its tasks also use {describe(volume)}, which has no standby "
                "copy",
                f"{fix}, or mark that mount as disposable in x-swarmpy.data",
            )
    return None


def _group_problem(placement: GroupPlacement) -> Problem:
    """Return why the tasks could not follow a complete standby copy."""
    if problem := failover_obstacle(placement.volumes):
        return problem
    try:
        placement.check_users()
    except WrongState as error:
        return Problem(error.message, error.remedy)
    return NO_PROBLEM


@dataclass(frozen=True, slots=True)
class _Nodes:
    """The possible standby nodes of one group."""

    volumes: Sequence[Volume]
    placement: GroupPlacement
    state: ClusterState
    history: NodeHistory

    def choose(self) -> tuple[Node | None, Problem | None]:
        current = list(self._current())
        if not current and self._awaits_former_source():
            return None, None
        node = next(filter(self._stays, current), None) or next(self._replacements(), None)
        if node is None and not current:
            return None, self._no_node_problem()
        node = node or next(filter(is_ready, current), current[0])
        # The first one has the copy that a failover would use now.
        first = next((old for old in current[:1] if self._has_snapshot(old)), node)
        if not is_ready(first) and not is_down(first):
            return node, None
        error = self._error(first)
        if error is None:
            return node, NO_PROBLEM
        if node is first:
            return node, Problem(f"its standby is not usable: {error.message}", error.remedy)
        building = f"a new copy is being made on {self.state.name_of(node.id)}"
        return node, Problem(f"its standby is not usable: {error.message}; {building}", "wait")

    def unfit_since_ms(self) -> dict[str, int]:
        return {
            node.id: self.history.unfit_since_ms.get(node.id, self.state.now_ms)
            for node in self._current()
            if is_ready(node) and self._error(node) is not None
        }

    def _current(self) -> Iterator[Node]:
        """Yield the nodes that have a snapshot, and then those that are receiving their first."""
        complete = (row.standby.node_id for row in self.volumes if row.standby.HasField("snapshot"))
        ids = dict.fromkeys((*complete, *map(receiver_id, self.volumes)))
        return filter(None, map(self.state.nodes.get, ids))

    def _awaits_former_source(self) -> bool:
        """Return whether a node is about to be free that needs no full copy."""
        status = self.volumes[0].standby
        nodes = (node for node in self._others() if node.id in status.pool_node_ids)
        return self.state.now_ms < status.since_ms + FORMER_SOURCE_WAIT_MS and any(
            isinstance(self._error(node), InUse) for node in nodes
        )

    def _has_snapshot(self, node: Node) -> bool:
        statuses = (volume.standby for volume in self.volumes)
        return any(status.node_id == node.id and status.snapshot.id for status in statuses)

    def _stays(self, node: Node) -> bool:
        if reboot_phase(node) and self._has_snapshot(node):
            return True
        if is_down(node):
            is_recent = self.state.now_ms < node.status.since_ms + REBUILD_AFTER_MS
            return is_recent and self._has_snapshot(node)
        if not is_ready(node):
            return True  # it has yet to connect to a new leader
        now_ms, history = self.state.now_ms, self.history
        if now_ms >= history.failing_since_ms.get(node.id, now_ms) + REBUILD_AFTER_MS:
            return False
        is_recent = now_ms < history.unfit_since_ms.get(node.id, now_ms) + UNFIT_GRACE_MS
        is_excused = is_recent and self._has_snapshot(node) and not is_drained(node)
        return is_excused or self._error(node) is None

    def _replacements(self) -> Iterator[Node]:
        """Yield the suitable nodes. One that has a pool may need only the changes."""
        standbys = Counter(map(receiver_id, self.state.volumes))
        of_stack = Counter(map(receiver_id, self.placement.colocated))

        def rank(node: Node) -> tuple[int | str, ...]:
            has_pool = any(node.id in volume.standby.pool_node_ids for volume in self.volumes)
            failing_since_ms = self.history.failing_since_ms.get(node.id, 0)
            load = standbys[node.id], *self.placement.rank(node)
            return failing_since_ms, -of_stack[node.id], not has_pool, *load

        return (node for node in sorted(self._others(), key=rank) if self._error(node) is None)

    def _others(self) -> list[Node]:
        return [node for node in self.state.nodes.values() if node.id != owner_id(self.volumes[0])]

    def _no_node_problem(self) -> Problem | None:
        others = sorted(self._others(), key=self.placement.rank)
        if not others:
            return Problem("the swarm has no other node for a standby copy", "add a node")
        if any(not is_ready(node) and not is_down(node) for node in others):
            return None
        errors = list(filter(None, map(self._error, others[:3])))
        reasons = "; ".join(error.message for error in errors)
        return Problem(f"no node can be its standby: {reasons}", errors[0].remedy)

    def _error(self, node: Node) -> SwarmPyError | None:
        try:
            self._check(node)
        except SwarmPyError as error:
            return error
        return None

    def _check(self, node: Node) -> None:
        name = self.state.name_of(node.id)
        if not is_ready(node):
            remedy = f"{start_hint(node, node.id)}; or add a node"
            raise Unavailable(f"node {name} is down", remedy=remedy)
        if reason := node.description.snapshots_error:
            raise WrongState(
                f"node {name} cannot store snapshots: {reason}",
                remedy="see the requirements in docs/guides/standby.md",
            )
        self.placement.check_takeover(node)
        for volume in self.volumes:
            if node.id in volume.candidate_node_ids:
                raise existing_data(volume, name)
            has_copy = any(copy.node_id == node.id and copy.has_volume for copy in volume.copies)
            if has_copy or is_former_source(volume, node, self.state.nodes):
                raise InUse(
                    f"node {name} still has the previous copy of volume {volume.spec.name!r}",
                    remedy="wait until the volume's tasks have stopped there and are healthy on "
                    "its new node",
                )
