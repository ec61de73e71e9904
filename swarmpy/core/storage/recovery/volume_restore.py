"""Chooses the snapshot and the node of a volume's restore, and decides what a failure means."""

from collections.abc import Iterator, Sequence
from typing import Final

from swarmpy.core.model.events import format_utc_time
from swarmpy.core.model.node import is_ready
from swarmpy.core.model.service import NO_STACK
from swarmpy.core.model.volumes import is_per_node
from swarmpy.core.storage.backups.order import corrected_times_ms, newest, position
from swarmpy.core.storage.backups.snapshots import Snapshot, content_error, visible_snapshots
from swarmpy.core.storage.volumes.archive_node import restore_node
from swarmpy.core.storage.volumes.move_plan import (
    ClusterState,
    GroupPlacement,
    volumes_with,
)
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.errors import Ambiguous, CannotBePlaced, NotFound, SwarmPyError, Unavailable
from swarmpy.pb.backups_pb2 import VolumeRestore
from swarmpy.pb.objects_pb2 import Node, Stack, Volume

MAX_INTERRUPTIONS: Final = 3


class NoSnapshot(NotFound):
    """The repository has no snapshot from which the volume's files can be restored."""


def choose_snapshot(
    snapshots: Sequence[Snapshot], volume: Volume, swarm_id: str, *, is_output: bool | None = False
) -> Snapshot:
    """Return `matching_snapshot`. Raises as that, and NoSnapshot if it has the other content.

    If `is_output` is None, it may have files or the output of a command.
    """
    snapshot = matching_snapshot(snapshots, volume, swarm_id)
    if is_output is None:
        return snapshot
    if error := content_error(snapshot, volume.restore, is_output=is_output):
        raise NoSnapshot(error.message, remedy=error.remedy)
    return snapshot


def is_output(snapshot: Snapshot) -> bool:
    return snapshot.tags.get("content") == "output"


def origin_stack(volume: Volume, snapshot: Snapshot, prefix_owner: Stack | None) -> str:
    """Return the namespace of a volume that an administrator's restore has created, or "".

    It stays in that of its source, unless it is a copy with the prefix of another stack.
    """
    namespace = volume.restore.namespace or snapshot.tags.get("namespace", "")
    if prefix_owner is not None and prefix_owner.name == namespace:
        return namespace
    is_for_other_stack = prefix_owner is not None and volume.spec.name != volume.restore.source
    return "" if is_for_other_stack or namespace == NO_STACK else namespace


def matching_snapshot(snapshots: Sequence[Snapshot], volume: Volume, swarm_id: str) -> Snapshot:
    """Return the snapshot for `volume.restore`. `snapshots` match `volume_selector`, oldest first.

    Raises:
        NoSnapshot: none matches.
        Ambiguous: the id matches several, or only several other swarms have snapshots.
    """
    restore = volume.restore
    snapshots = visible_snapshots(snapshots, restore.namespace, restore.source_id or volume.id)
    listing = f"swarmpy volume snapshots {restore.source} --repository {restore.repository}"
    if restore.snapshot_id:
        found = [item for item in snapshots if item.id.startswith(restore.snapshot_id)]
        if len(found) > 1:
            raise Ambiguous(f"several snapshots match {restore.snapshot_id!r}", remedy=listing)
    else:
        found = _most_trusted(snapshots, volume, swarm_id)
        if len({item.tags.get("swarm") for item in found}) > 1:
            raise Ambiguous(
                f"several other swarms have snapshots of a volume {restore.source!r}",
                remedy=f"choose one with --snapshot: {listing}",
            )
    if not found:
        name = restore.source
        message = f"repository {restore.repository} has no {_wanted(restore)} of volume {name}"
        if restore.is_automatic and any(x.tags.get("volume-id") != volume.id for x in snapshots):
            message += f", but another volume of that name has one (swarmpy volume restore {name})"
        raise NoSnapshot(message, remedy=listing)
    return newest(found, position, restore.not_after_ms)


def _most_trusted(snapshots: Sequence[Snapshot], volume: Volume, swarm_id: str) -> list[Snapshot]:
    """Prefer the swarm's own snapshots to those of a copy of it, and those to another swarm's."""
    restore = volume.restore
    usable = [
        item
        for item in snapshots
        if not 0 < restore.not_after_ms < item.at_ms
        if not restore.is_automatic or item.tags.get("volume-id") == volume.id
    ]
    last_id = volume.backup.snapshot_id if restore.is_automatic else ""
    times_ms = corrected_times_ms(snapshots)
    inherited = [item for item in usable if not 0 < restore.history_start_ms < times_ms[item.id]]
    return (
        [item for item in usable if item.tags.get("owner") == restore.owner_id]
        or [item for item in usable if last_id and item.id.startswith(last_id)]
        or [item for item in inherited if item.tags.get("swarm") == swarm_id]
        or inherited
    )


def _wanted(restore: VolumeRestore) -> str:
    if restore.snapshot_id:
        return f"snapshot {restore.snapshot_id}"
    if restore.not_after_ms:
        return f"snapshot up to {format_utc_time(restore.not_after_ms)}"
    return "snapshot"


def choose_node(volume: Volume, requested: Node | None, state: ClusterState) -> Node:
    """Return the volume's node, or if it has none, one where its tasks can run.

    Raises:
        WrongState, Ambiguous: as `archive_node.restore_node`.
        CannotBePlaced: no node can run its tasks.
    """
    holders = (*volume.node_ids, *volume.candidate_node_ids)
    if requested is None and not is_per_node(volume) and state.nodes.keys().isdisjoint(holders):
        requested = next(_related_nodes(volume, state), None) or _least_loaded(volume, state)
    return restore_node(volume, state.nodes, requested, has_constraints=False)


def _related_nodes(volume: Volume, state: ClusterState) -> Iterator[Node]:
    """Yield the nodes that have, or are about to get, a volume that must be on the same node."""
    for other in volumes_with(volume, state, on_any_node=True):
        if other.id != volume.id:
            yield from filter(None, map(state.nodes.get, (owner_id(other), other.restore.node_id)))


def _least_loaded(volume: Volume, state: ClusterState) -> Node:
    placement, errors = GroupPlacement(volume, state), []
    ready = (node for node in state.nodes.values() if is_ready(node))
    for node in sorted(ready, key=placement.rank):
        try:
            placement.check_node(node)
        except CannotBePlaced as error:
            errors.append(error.message)
        else:
            return node
    if not errors:
        raise Unavailable(
            f"no node is ready to restore volume {volume.spec.name!r}", remedy="swarmpy node ls"
        )
    raise CannotBePlaced(
        f"no node can take volume {volume.spec.name!r}: {'; '.join(errors[:3])}",
        remedy="join or label a node that can, or change the service; or choose one: swarmpy "
        f"volume restore {volume.spec.name} --repository {volume.restore.repository} --node NODE",
    )


def is_final(restore: VolumeRestore, error: SwarmPyError) -> bool:
    """Return whether an error ends a restore. `restore` counts this attempt.

    A restore that may have replaced the data continues, so that the result is always known.
    """
    if restore.is_committing:
        return False
    if restore.is_automatic:
        return isinstance(error, NoSnapshot)
    is_interrupted = isinstance(error, Unavailable) and bool(restore.snapshot_at_ms)
    return not is_interrupted or restore.failures >= MAX_INTERRUPTIONS
