"""Records the effect of a restore on its volume, from an archive or a repository."""

from swarmpy.core.findings.causes import set_message
from swarmpy.core.model.actions import SetVolumeIdentity
from swarmpy.core.model.events import node_display_name, volume_event
from swarmpy.core.model.volumes import data_kind, is_per_node
from swarmpy.core.storage.recovery.rewinds import record_rewind, record_undated_restore
from swarmpy.core.storage.volumes.reattach import reattach
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.storage.users import redirect_mounts, workloads_mounting
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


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
        else:  # an archive states no time; see `undated_data_warnings`
            record_undated_restore(volume, ctx.now_ms)
        if is_per_node(row):
            if node.id not in row.node_ids:
                volume.node_ids.append(node.id)
            return
    if node.id not in row.node_ids:
        tasks = [task for old in row.node_ids for task in tx.view.tasks.by("node_id", old)]
        actions = reattach(row, node, tx.view.nodes.by_id(), tasks, ctx.now_ms)
        apply_actions(tx, actions, ctx.ids, ctx.now_ms)
    apply_actions(tx, [SetVolumeIdentity(row.id, identity)], ctx.ids, ctx.now_ms)
    if data_kind(row).is_host_path:
        redirect_mounts(tx, row, node.id)


def record_not_restored(view: View, volume: Volume, reason: str) -> None:
    """Remove a volume that its failed `restore` has created. No node deletes anything for that.

    One that may have data, or that a stack or a workload has come to use, stays as missing: tasks
    would otherwise start on a new, empty one.
    """
    restore = volume.restore
    is_declared = bool(volume.stack_id) and not volume.standalone
    is_needed = volume.node_ids or restore.is_committing or is_declared
    if restore.created_volume and not (is_needed or workloads_mounting(view, volume)):
        volume.removing = True
    elif restore.created_volume or restore.is_automatic:
        set_message(volume, f"it was not restored: {reason}")
