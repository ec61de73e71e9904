"""Records the effect of a restore on its volume, from an archive or a repository."""

from __future__ import annotations

from collections.abc import Iterable
from operator import attrgetter
from typing import Any

from swarmpy.core.findings.causes import set_message
from swarmpy.core.model.actions import SetVolumeIdentity
from swarmpy.core.model.binds import bind_mounts, is_within
from swarmpy.core.model.events import node_display_name, volume_event
from swarmpy.core.model.volumes import data_kind, is_per_node, workloads_using
from swarmpy.core.storage.recovery.rewinds import record_rewind
from swarmpy.core.storage.volumes.reattach import reattach
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.storage.users import services_of, workloads_mounting
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.pb.types_pb2 import Mount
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
    if data_kind(row).is_host_path:
        redirect_mounts(tx, row, node.id)


def redirect_mounts(tx: Transaction, row: Volume, node_id: str) -> None:
    """Point the mounts of a host path to its new node, in every version that may run again."""
    view = tx.view

    def outdated(item: Any, field: str) -> list[Mount]:
        mounts = (one for one in bind_mounts(attrgetter(field)(item)) if one.node_ids)
        inside = (one for one in mounts if is_within(one.source, row.host_path.path))
        return [one for one in inside if node_id not in one.node_ids]

    def redirect(table: str, items: Iterable[Any], field: str) -> None:
        for item in (one for one in items if outdated(one, field)):
            with tx.table(table).edit(item.id) as edited:
                for mount in outdated(edited, field):
                    mount.node_ids[:] = [node_id]

    for name in workloads_using(row):
        redirect("cron_jobs", view.cron_jobs.by("name", name), "spec.job.task")
        for service in services_of(view, name):
            redirect("services", [service], "spec.task")
            redirect("services", [service], "previous_spec.task")
            redirect("revisions", view.revisions.by("service_id", service.id), "spec.task")
            redirect("tasks", view.tasks.by("service_id", service.id), "spec")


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
