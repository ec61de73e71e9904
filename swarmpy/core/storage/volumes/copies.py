"""Decides when the copies that a move leaves on other nodes may be removed.

    INCOMING ── the move has ended ──────────────────────────┐
    KEPT ────── the tasks are healthy on the volume's node ──┴── OBSOLETE ── its node removes it

The record stays in the volume until the node has confirmed the removal, however long the node is
down. If the node is removed first, the record of a full copy stays, so that the volume is not
reattached to outdated data when that host joins again (reattach.py).
"""

from collections.abc import Callable
from typing import Final

from swarmpy.core.model.actions import Decision, SetVolumeCopies
from swarmpy.core.model.node import is_ready
from swarmpy.core.model.standby import is_subvolume
from swarmpy.core.model.task import (
    has_completed,
    is_serving,
    occupies_slot,
    readiness_since_ms,
    should_run,
)
from swarmpy.core.model.volumes import engine_name, is_before_switch
from swarmpy.core.storage.model import may_delete
from swarmpy.core.storage.volumes.move_plan import ClusterState
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.core.storage.volumes.transfers import as_copy
from swarmpy.core.update.progress import monitor_ms
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.pb.volume_move_pb2 import (
    COPY_STATE_INCOMING,
    COPY_STATE_KEPT,
    COPY_STATE_OBSOLETE,
    CopyState,
    VolumeCopy,
)

MAX_RECORDS_OF_REMOVED_NODES: Final = 16


def changed_copy(
    copy: VolumeCopy, *, state: CopyState.ValueType | None = None, has_volume: bool | None = None
) -> VolumeCopy:
    """Return a copy's record with the given fields changed."""
    changed = VolumeCopy()
    changed.CopyFrom(copy)
    changed.state = copy.state if state is None else state
    changed.has_volume = copy.has_volume if has_volume is None else has_volume
    return changed


def is_authoritative(volume: Volume, copy: VolumeCopy) -> bool:
    """Return whether removing what a record describes could remove the volume's current data."""
    other = as_copy(volume, copy)
    shares_pool = is_subvolume(other) and is_subvolume(volume)
    is_same = shares_pool or engine_name(other) == engine_name(volume)
    return is_same and copy.node_id in volume.node_ids


def may_remove(volume: Volume, copy: VolumeCopy, find_node: Callable[[str], Node | None]) -> bool:
    """Return whether a node may now remove an obsolete copy."""
    return copy in volume.copies and may_delete(
        volume, copy.node_id, find_node, is_standby_newer=True
    )


def reconcile(volume: Volume, state: ClusterState) -> Decision:
    """Return the action that updates the records of a volume's copies."""
    has_kept = any(copy.state == COPY_STATE_KEPT for copy in volume.copies)
    healthy_at_ms = _healthy_at_ms(volume, state) if has_kept else None
    is_healthy = healthy_at_ms is not None and healthy_at_ms <= state.now_ms

    def is_obsolete(copy: VolumeCopy) -> bool:
        if copy.state == COPY_STATE_INCOMING:
            return copy.move_id != volume.move.id or not is_before_switch(volume.move)
        return is_healthy or volume.removing

    updated = [
        changed_copy(copy, state=COPY_STATE_OBSOLETE) if is_obsolete(copy) else copy
        for copy in volume.copies
    ]
    lost = [copy for copy in updated if copy.node_id not in state.nodes and copy.has_volume]
    remembered = lost[-MAX_RECORDS_OF_REMOVED_NODES:]
    copies = [copy for copy in updated if copy.node_id in state.nodes or copy in remembered]
    if copies != list(volume.copies):
        return Decision((SetVolumeCopies(volume.id, tuple(copies)),))
    return Decision(requeue_at_ms=healthy_at_ms)


def _healthy_at_ms(volume: Volume, state: ClusterState) -> int | None:
    """Return when the volume's tasks count as healthy, or None if there is none or one is not up.

    As in an update, a task must stay ready for its service's monitoring period.
    """
    node = state.nodes.get(owner_id(volume))
    if node is None or not is_ready(node):
        return None
    times = []
    for task in state.tasks_on(node.id):
        if not occupies_slot(task) or volume.id not in task.volumes.values():
            continue
        if is_serving(task):
            service = state.services.get(task.service_id)
            monitor_s = 0.0 if service is None else service.spec.update.monitor_s
            times.append(readiness_since_ms(task) + monitor_ms(int(monitor_s * 1000), task))
        elif task.created_at_ms < volume.move.stopped_at_ms:
            continue  # it terminated on this node before the volume last left it
        elif has_completed(task) and not should_run(task):
            times.append(0)
        else:
            return None
    return max(times, default=None)
