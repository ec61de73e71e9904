"""Prepares the volumes of a restored state, and says which data a restore does not return."""

from collections.abc import Collection, Iterable, Iterator

from swarmpy.core.findings.causes import set_message
from swarmpy.core.model.binds import bind_locations, is_within
from swarmpy.core.model.references import task_spec
from swarmpy.core.model.volumes import (
    backup_obstacle,
    data_kind,
    has_separate_copies,
    is_bound,
    is_derived,
    is_network_volume,
    is_per_node,
    workloads_using,
)
from swarmpy.core.storage.backups.snapshots import Snapshot
from swarmpy.pb.backups_pb2 import VolumeRestore
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_DISPOSABLE, CronJob, Service, Volume


def forget_requested_restore(volume: Volume) -> None:
    """A restore that the state lists may have finished since, and must not replace newer data."""
    if volume.restore.is_automatic:
        volume.restore.is_committing = False
    else:
        volume.ClearField("restore")


def forget_other_copies(volume: Volume, workers: Collection[str] = ()) -> None:
    """Clear what a volume records about the nodes that a restore removes, and about their work.

    `workers` are those that stay in the swarm.
    """
    for name in ("hold", "move", "restore", "copy_check", "missing"):
        volume.ClearField(name)
    copies = [copy for copy in volume.copies if copy.node_id in workers]
    diverged = [copy for copy in volume.standby.diverged if copy.node_id in workers]
    del volume.copies[:]
    volume.copies.extend(copies)
    if volume.standby.node_id not in workers:
        volume.ClearField("standby")
        if diverged:
            volume.standby.diverged.extend(diverged)
    volume.candidate_node_ids[:] = [key for key in volume.candidate_node_ids if key in workers]
    for found in (volume.found_identities, volume.found_engine_names):
        for node_id in set(found).difference(workers):
            del found[node_id]


def recover(volume: Volume, restore: VolumeRestore) -> None:
    """Have a volume restored from a repository, because its node is gone.

    It keeps the id of its former node, so no task can start on it even if the restore is cancelled.
    """
    pending = VolumeRestore()
    pending.CopyFrom(volume.restore)
    had_data = bool(volume.node_ids or volume.candidate_node_ids)
    volume.node_ids[:] = volume.node_ids or volume.candidate_node_ids[:1]
    forget_other_copies(volume)
    if _has_no_data(volume) or is_per_node(volume):
        return
    if is_derived(volume) and not (volume.backup.snapshot_id or volume.spec.HasField("backup")):
        if data_kind(volume).is_anonymous:
            volume.anonymous.superseded = volume.anonymous.optional = True  # its host is lost
        return  # its tasks wait for a host path
    if is_network_volume(volume.spec) and volume.spec.driver in {"", "local"}:
        del volume.node_ids[:]  # any node can mount it
        volume.identity = ""
    elif reason := backup_obstacle(volume):
        set_message(
            volume, f"its node was lost, and it has no backup: {reason}" if had_data else ""
        )
    elif had_data or volume.spec.HasField("backup") or pending.id:
        volume.restore.CopyFrom(restore)
        if pending.is_automatic:  # the swarm was lost again before this volume was back
            volume.restore.owner_id = pending.owner_id
            volume.restore.history_start_ms = pending.history_start_ms
            limits = filter(None, (restore.not_after_ms, pending.not_after_ms))
            volume.restore.not_after_ms = min(limits, default=0)
        elif pending.id and not had_data:
            volume.ClearField("restore")
            set_message(volume, f"its restore from {pending.repository} had not finished")


def record_backup(volume: Volume, backup: Snapshot, repository: str) -> None:
    """The state may know only an older backup, which a later restore would use."""
    volume.backup.snapshot_id, volume.backup.snapshot_at_ms = backup.id, backup.at_ms
    volume.backup.repository = repository


def unsaved_reason(volume: Volume) -> str:
    """Return what happens to the data of a recovered volume that no restore returns, or ""."""
    users = ", ".join(filter(None, workloads_using(volume))) or "its service"
    is_disposable = volume.anonymous.disposable or volume.binding == VOLUME_BINDING_DISPOSABLE
    if _has_no_data(volume) or volume.restore.id or is_disposable:
        return ""
    is_path, is_used = data_kind(volume).is_host_path, bool(volume.node_ids)
    reasons = {
        f"{volume.missing}; its tasks wait": bool(volume.missing),
        f"{users} starts with an empty {volume.anonymous.target}": data_kind(volume).is_anonymous,
        "nothing mounts it": is_path and not volume.host_path.users,
        _waits_for_path(users): is_path and is_bound(volume),
        "it stays on its file server": is_network_volume(volume.spec),
        "it has one copy per node, and starts empty": is_used and has_separate_copies(volume),
        "its tasks use what their node has there": is_path or is_used,
        "no task had used it when the state was saved": volume.spec.HasField("backup"),
    }
    return next((reason for reason, holds in reasons.items() if holds), "")


def _has_no_data(volume: Volume) -> bool:
    return volume.removing or data_kind(volume).is_template


def unrecorded_paths(
    volumes: Iterable[Volume], users: Iterable[Service | CronJob], members: Collection[str] = ()
) -> Iterator[tuple[str, str]]:
    """Yield the host paths without a row that tasks need from a lost node, with the effect."""
    recorded = {volume.host_path.path for volume in volumes} - {""}
    for user in users:
        locations = bind_locations(task_spec(user))
        lost = (one for one in locations if set(members).isdisjoint(one.node_ids))
        for path in sorted({one.source for one in lost}):
            if not any(is_within(path, directory) for directory in recorded):
                yield f"host path {path}", _waits_for_path(user.spec.name)


def _waits_for_path(users: str) -> str:
    return f"{users} waits until it is put on a node and the stack is deployed again"
