"""Prepares the volumes of a restored state. Both functions change the volume in place."""

from __future__ import annotations

from swarmpy.core.model.volumes import (
    is_derived,
    is_network_volume,
    is_per_node,
    is_slot_volume,
    nonlocal_data_reason,
)
from swarmpy.pb.backups_pb2 import VolumeRestore
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_SLOT


def forget_requested_restore(volume: Volume) -> None:
    """A restore that the state lists may have finished since, and must not replace newer data."""
    if volume.restore.is_automatic:
        volume.restore.is_committing = False
    else:
        volume.ClearField("restore")


def recover(volume: Volume, restore: VolumeRestore) -> None:
    """Have a volume restored from a repository, because all nodes are gone.

    It keeps the id of its former node, so no task can start on it even if the restore is cancelled.
    """
    pending = VolumeRestore()
    pending.CopyFrom(volume.restore)
    had_data = bool(volume.node_ids or volume.candidate_node_ids)
    volume.node_ids[:] = volume.node_ids or volume.candidate_node_ids[:1]
    for name in (
        "hold", "move", "copies", "standby", "restore", "copy_check", "missing",
        "candidate_node_ids", "found_identities", "found_engine_names",
    ):  # fmt: skip
        volume.ClearField(name)
    is_template = volume.spec.scope == VOLUME_SCOPE_SLOT and not is_slot_volume(volume)
    if volume.removing or is_template or is_per_node(volume):
        return
    if is_derived(volume) and not volume.backup.snapshot_id:
        return  # its tasks start without an anonymous volume, and wait for a host path
    if is_network_volume(volume.spec) and volume.spec.driver in {"", "local"}:
        del volume.node_ids[:]  # any node can mount it
        volume.identity = ""
    elif reason := nonlocal_data_reason(volume.spec):
        volume.missing = f"its node was lost, and it has no backup: {reason}" if had_data else ""
    elif had_data or volume.spec.HasField("backup") or pending.id:
        volume.restore.CopyFrom(restore)
        if pending.is_automatic:  # the swarm was lost again before this volume was back
            volume.restore.owner_id = pending.owner_id
            limits = filter(None, (restore.not_after_ms, pending.not_after_ms))
            volume.restore.not_after_ms = min(limits, default=0)
        elif pending.id and not had_data:
            volume.ClearField("restore")
            volume.missing = f"its restore from {pending.repository} had not finished"
