"""Records that a node has replaced a volume's data, from an archive or a repository."""

from __future__ import annotations

from swarmpy.core.model.actions import SetVolumeIdentity
from swarmpy.core.model.events import node_display_name, volume_event
from swarmpy.core.model.volumes import is_per_node
from swarmpy.core.storage.recovery.rewinds import record_rewind
from swarmpy.core.storage.volumes.reattach import reattach
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.store.transaction import Transaction


def record_restored(
    ctx: ManagerContext, tx: Transaction, row: Volume, node: Node, identity: str, origin: str
) -> None:
    """Bind the volume to its node only now, so that no task can start on it empty."""
    message = f"its data on {node_display_name(node)} was restored from {origin}"
    apply_actions(tx, [volume_event(row, "VolumeRestored", message)], ctx.ids, ctx.now_ms)
    with tx.volumes.edit(row.id) as volume:
        volume.ClearField("restore")
        if row.restore.snapshot_at_ms:
            record_rewind(volume, row.restore.snapshot_at_ms, ctx.now_ms)
        else:  # an archive states no time; see `archive_warnings`
            volume.ClearField("rewinds")
        if is_per_node(row):
            if node.id not in row.node_ids:
                volume.node_ids.append(node.id)
            return
    if node.id not in row.node_ids:
        tasks = [task for old in row.node_ids for task in tx.view.tasks.by("node_id", old)]
        actions = reattach(row, node, tx.view.nodes.by_id(), tasks, ctx.now_ms)
        apply_actions(tx, actions, ctx.ids, ctx.now_ms)
    apply_actions(tx, [SetVolumeIdentity(row.id, identity)], ctx.ids, ctx.now_ms)
