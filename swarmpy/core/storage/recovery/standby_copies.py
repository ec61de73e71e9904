"""Decides whether a restore uses a standby copy that an earlier node has left on its host.

The copy's pool names its volume, and the id of its snapshot has the time. A copy that is used
becomes the volume, as in a failover. Any other stays in its pool, which no node owns.
"""

import re
import shlex
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from datetime import timedelta
from typing import Final

from swarmpy.core.model.events import format_utc_time
from swarmpy.core.model.volumes import ANY_IDENTITY, is_per_node
from swarmpy.core.storage.backups.snapshots import Snapshot
from swarmpy.core.storage.recovery.lost_hosts import record_backup
from swarmpy.core.storage.recovery.rewinds import record_rewind
from swarmpy.pb.backups_pb2 import VolumeRestore
from swarmpy.pb.objects_pb2 import Cluster, Volume
from swarmpy.pb.standby_pb2 import VOLUME_STORAGE_SUBVOLUME

ROUND_ID: Final = re.compile(r"round-(\d{13})-.*")
"""Matches the ids that manager/storage/standby/rounds.py gives. They sort by time."""


@dataclass(frozen=True, slots=True)
class StandbyCopy:
    volume_id: str
    node_id: str
    """The former node that received it."""
    snapshot_id: str
    pool: str
    directory: str
    """It has the volume's files while the pool is mounted."""
    is_name_taken: bool = False
    """The engine has other data under the volume's name."""

    @property
    def taken_at_ms(self) -> int:
        return int(self.snapshot_id.split("-")[1])


def consistent_snapshot(own: Collection[str], pools: Iterable[Collection[str]]) -> str:
    """Return the newest of a pool's snapshots that the volumes which share its rounds have too.

    An interrupted round leaves its snapshot in only some pools of a group.
    """
    common = set(own).intersection(*(other for other in pools if not set(own).isdisjoint(other)))
    return max(common or own)


def reason_against(
    copy: StandbyCopy,
    volume: Volume,
    cluster: Cluster,
    *,
    backup_ms: int,
    has_time_limit: bool,
    may_be_foreign: bool,
) -> str:
    """Return why a copy is not certain to be the data that the user wants, or ""."""
    reasons = {
        "--at was given": has_time_limit,
        "it may be from another history of the swarm": may_be_foreign,
        "its node had been removed from the swarm": copy.node_id in cluster.removed_node_ids,
        "the output of the backup command is newer": backup_ms >= copy.taken_at_ms,
        "the volume was restored after it": volume.last_restore.finished_at_ms > copy.taken_at_ms
        and not volume.last_restore.error,
        "the restored state does not bind the volume to one node": is_per_node(volume),
        "the engine has other data under the volume's name": copy.is_name_taken,
    }
    return next((reason for reason, holds in reasons.items() if holds), "")


def bind_to_copy(
    volume: Volume, copy: StandbyCopy, backup: Snapshot | None, node_id: str, now_ms: int
) -> None:
    """Give a recovered volume the data that its new node promotes. This changes `volume`."""
    if backup is not None:
        record_backup(volume, backup, volume.restore.repository)
    volume.ClearField("restore")
    volume.node_ids[:], volume.missing, volume.confirmed_at_ms = [node_id], "", now_ms
    volume.identity, volume.storage = ANY_IDENTITY, VOLUME_STORAGE_SUBVOLUME
    done = VolumeRestore(node_id=node_id, snapshot_at_ms=copy.taken_at_ms, finished_at_ms=now_ms)
    volume.last_restore.CopyFrom(done)
    record_rewind(volume, copy.taken_at_ms, now_ms)


def describe_use(copy: StandbyCopy, volume: Volume, backup_ms: int, now_ms: int) -> str:
    ages = _ages(copy, backup_ms, now_ms)
    return f"restored volume {volume.spec.name} from this host's {ages}"


def offer(copy: StandbyCopy, volume: Volume, backup_ms: int | None, why: str, now_ms: int) -> str:
    """Return the warning about a copy that is not used. `backup_ms` is None if it is unknown."""
    directory, name = shlex.quote(copy.directory), shlex.quote(volume.spec.name)
    return (
        f"for volume {volume.spec.name}, this host has a {_ages(copy, backup_ms, now_ms)}. The "
        f"copy is not used, because {why}. To replace all of the volume's data with it, run as "
        "root on this host before the next reboot: "
        f"(cd {directory} && tar -cS --numeric-owner --xattrs --acls . | "
        f"swarmpy volume restore --force {name} -)"
    )


def _ages(copy: StandbyCopy, backup_ms: int | None, now_ms: int) -> str:
    def age(at_ms: int) -> str:
        return f"{format_utc_time(at_ms)} ({timedelta(seconds=max(0, now_ms - at_ms) // 1000)} ago)"

    backup = f"; its backup is of {age(backup_ms)}" if backup_ms else "; it has no backup"
    return f"standby copy of {age(copy.taken_at_ms)}{'' if backup_ms is None else backup}"
