"""Controllers for holds, moves and conversions. The decisions are in core/storage/volumes/."""

from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from typing import ClassVar

from swarmpy.core.model.actions import Decision
from swarmpy.core.model.node import is_down, is_drained
from swarmpy.core.model.volumes import is_bound, is_moving
from swarmpy.core.storage.volumes import conversion, copies, hold, move
from swarmpy.core.storage.volumes.move_plan import ClusterState
from swarmpy.interfaces import Clock
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.queries.selectors import scheduling_context
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.pb.volume_move_pb2 import VolumeMove
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange

HOLD_KEY = "holds"
"""The only key: a task can mount several held volumes, and must be replaced only once."""


class VolumeHoldController(Controller):
    """Stops the tasks of held volumes, and ends holds that have expired.

    It does not watch tasks, because none is assigned while one of its volumes is held.
    """

    tables: ClassVar[tuple[str, ...]] = ("volumes", "nodes")

    def keys(self, view: View) -> Iterable[str]:
        return (HOLD_KEY,)

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        if change.table == "nodes":
            is_relevant = _is_unavailable(change.new) and not _is_unavailable(change.old)
        else:
            is_relevant = any(row and row.HasField("hold") for row in (change.old, change.new))
        return (HOLD_KEY,) if is_relevant else ()

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        return _first_with_actions(self._decisions(view, now_ms))

    def _decisions(self, view: View, now_ms: int) -> Iterator[Decision]:
        on_node = partial(view.tasks.by, "node_id")
        of_service = partial(view.tasks.by, "service_id")
        for volume in view.volumes:
            yield hold.reconcile(volume, on_node, of_service, now_ms)
            for node_id in () if is_bound(volume) else volume.node_ids:
                if _is_unavailable(view.nodes.find(node_id)):
                    yield hold.release_from_node(volume, on_node(node_id), of_service)


def _is_unavailable(node: Node | None) -> bool:
    return node is None or is_down(node) or is_drained(node)


MOVE_KEY = "moves"
"""The only key: volumes move in groups, so decisions about different volumes can overlap."""


class VolumeMoveController(Controller):
    """Advances moves, and marks the copies that they leave behind for removal."""

    tables: ClassVar[tuple[str, ...]] = ("volumes", "nodes", "tasks")

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self._active: dict[str, None] = {}
        """Ids of the volumes with a move or with copies, as an ordered set."""

    def keys(self, view: View) -> Iterable[str]:
        self._active = {volume.id: None for volume in view.volumes if _is_active(volume)}
        return (MOVE_KEY,)

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        if change.table == "volumes" and _is_active(change.new):
            self._active[change.id] = None
        elif change.table == "volumes":
            self._active.pop(change.id, None)
        return (MOVE_KEY,) if self._active else ()

    def affected_keys_for_tasks(
        self, service_id: str, changes: Sequence[RowChange]
    ) -> Iterable[str]:
        return (MOVE_KEY,) if self._active else ()

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        return _first_with_actions(self._decisions(view, now_ms))

    def _decisions(self, view: View, now_ms: int) -> Iterator[Decision]:
        volumes = [row for row in map(view.volumes.find, self._active) if row is not None]
        state = cluster_state(view, now_ms)
        yield from (copies.reconcile(volume, state) for volume in volumes)
        moves = {volume.move.id: volume.move for volume in volumes if is_moving(volume)}
        yield from (move.reconcile(volumes_of(view, entry), state) for entry in moves.values())


CONVERSION_KEY = "conversions"
"""The only key: the volumes of a task are converted together."""


class VolumeConversionController(Controller):
    """Starts the conversions between directories and subvolumes, or stores why it cannot."""

    tables: ClassVar[tuple[str, ...]] = ("volumes", "nodes", "services", "tasks")

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self._open: dict[str, None] = {}
        """Ids of the volumes that may need a conversion, as an ordered set."""

    def keys(self, view: View) -> Iterable[str]:
        self._open = {volume.id: None for volume in view.volumes if conversion.is_open(volume)}
        return (CONVERSION_KEY,)

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        if change.table == "volumes" and change.new and conversion.is_open(change.new):
            self._open[change.id] = None
        elif change.table == "volumes":
            self._open.pop(change.id, None)
        return (CONVERSION_KEY,) if self._open else ()

    def affected_keys_for_tasks(
        self, service_id: str, changes: Sequence[RowChange]
    ) -> Iterable[str]:
        return (CONVERSION_KEY,) if self._open else ()

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        volumes, state = (
            filter(None, map(view.volumes.find, self._open)),
            cluster_state(view, now_ms),
        )
        return _first_with_actions(
            conversion.reconcile(volume, state, self._ids.new_id) for volume in volumes
        )


def _is_active(volume: Volume | None) -> bool:
    return volume is not None and (is_moving(volume) or bool(volume.copies))


def _first_with_actions(decisions: Iterable[Decision]) -> Decision:
    """Return the first decision with actions, to be followed by another pass, or the next time."""
    requeues = []
    for decision in decisions:
        if decision.actions:
            return Decision(decision.actions, 0, decision.split_points)
        if decision.requeue_at_ms is not None:
            requeues.append(decision.requeue_at_ms)
    return Decision(requeue_at_ms=min(requeues, default=None))


def volumes_of(view: View, entry: VolumeMove) -> list[Volume]:
    """Return the volumes that still store a move."""
    rows = map(view.volumes.find, entry.volume_ids)
    return [row for row in rows if row is not None and row.move.id == entry.id]


def cluster_state(view: View, now_ms: int) -> ClusterState:
    return ClusterState(
        nodes=view.nodes.by_id(),
        services=view.services.by_id(),
        cron_jobs=view.cron_jobs,
        volumes=view.volumes,
        tasks=view.tasks,
        tasks_on=partial(view.tasks.by, "node_id"),
        tasks_of=partial(view.tasks.by, "service_id"),
        find_volume=volume_finder(view),
        context=scheduling_context(view),
        now_ms=now_ms,
        former_nodes=[node for cluster in view.clusters for node in cluster.former_nodes],
    )
