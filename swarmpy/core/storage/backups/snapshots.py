"""Snapshots in a repository, and the tags that say whose they are.

The tags are a stored format. restic shows each as KEY=VALUE.

    swarmpy=1         the version of this format
    kind=volume
    namespace=NAME    with `volume`, what a listing selects by: both outlive the volume and swarm
    namespace-id.v1=ID    of that namespace, which decides who reads it; 0.7 does not write it
    volume=NAME       or a host path, with %2C for a comma
    swarm=ID
    owner=ID          Repository.owner_id
    volume-id=ID      finds a volume's snapshots after it has moved to another namespace
    identity=TEXT     Volume.identity, percent-encoded
    node=ID           the node that it was read from; release 0.5 does not write it
    content=files     or `output`: the file OUTPUT_FILE has the output of the backup command
    trigger=schedule  or `manual`
    hostname.v1.SERVICE.SLOT=NAME    optional: one for each entry of Volume.task_hostnames

Snapshots of volumes and of the state also have the tags by which order.py sorts them. Release 0.6
does not write them.

    sequence.v1=N     the leader's Raft index when the backup was decided; equal within a set
    log.v1=ID:ID:N    after a recovery of the swarm: the three fields of Cluster.raft_log

The engine adds `root=UID:GID:MODE` for a directory, and `empty=true` if that has no entries.
Each extended attribute or ACL of that directory is `root-xattr.v1.NAME=HEX`, with a percent-encoded
name. Each symbolic link whose target is not UTF-8 is `link.v1.PATH=HEX`, with a percent-encoded
path. Release 0.7 neither writes nor restores those.
A member of a restore point also has the tags of core/storage/restore_points/tags.py.
"""

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import Final
from urllib.parse import quote, unquote

from swarmpy.errors import NotFound
from swarmpy.pb.backups_pb2 import RaftLog, Repository, VolumeRestore, VolumeSnapshot
from swarmpy.pb.objects_pb2 import Stack, Volume

FORMAT_TAG: Final[Mapping[str, str]] = {"swarmpy": "1"}
NAMESPACE_ID_TAG: Final = "namespace-id.v1"
NODE_TAG: Final = "node"
ROOT_TAG: Final = "root"
ROOT_XATTR_PREFIX: Final = "root-xattr.v1."
LINK_PREFIX: Final = "link.v1."
EMPTY_TAG: Final = "empty"
POINT_TRIGGER_TAG: Final = "point-trigger"
SEQUENCE_TAG: Final = "sequence.v1"
LOG_TAG: Final = "log.v1"
OUTPUT_FILE: Final = "output"
SHORT_ID_LENGTH: Final = 8


@dataclass(frozen=True, slots=True)
class Snapshot:
    id: str
    at_ms: int
    tags: Mapping[str, str]
    hostname: str = ""


def owner_tags(swarm_id: str, repository: Repository) -> dict[str, str]:
    """Return the tags of every snapshot that a swarm writes, and that its retention may remove."""
    return {**FORMAT_TAG, "swarm": swarm_id, "owner": repository.owner_id}


def sequence_tags(sequence: int, log: RaftLog) -> dict[str, str]:
    """Return the tags that order a new snapshot. `sequence` is an index of that log."""
    tags = {SEQUENCE_TAG: str(sequence)}
    if log.id:
        tags[LOG_TAG] = f"{log.id}:{log.previous_id}:{log.previous_sequence}"
    return tags


def volume_selector(name: str) -> dict[str, str]:
    """Return the tags of the snapshots of all volumes that have had this name."""
    return {**FORMAT_TAG, "kind": "volume", "volume": name.replace(",", "%2C")}


def visible_snapshots(found: Iterable[Snapshot], namespace: str, volume_id: str) -> list[Snapshot]:
    """Return the snapshots that have this namespace or volume id. The namespace "" matches all."""
    return [
        item
        for item in found
        if namespace in {"", item.tags.get("namespace")} or item.tags.get("volume-id") == volume_id
    ]


def for_members(
    found: Iterable[Snapshot], stack: Stack, volume_ids: Collection[str]
) -> list[Snapshot]:
    """Return the snapshots of a namespace's name that its members may read.

    `volume_ids` are those of its volumes, whose snapshots came with them.
    """
    # restic records only seconds.
    since_ms = (stack.first_created_at_ms or stack.created_at_ms) // 1000 * 1000

    def is_own(snapshot: Snapshot) -> bool:
        if stack.has_earlier_data or snapshot.tags.get("volume-id") in volume_ids:
            return True
        if NAMESPACE_ID_TAG in snapshot.tags:
            return snapshot.tags[NAMESPACE_ID_TAG] == stack.id
        return snapshot.at_ms >= since_ms

    return list(filter(is_own, found))


def volume_tags(
    swarm_id: str,
    repository: Repository,
    namespace: str,
    volume: Volume,
    *,
    is_manual: bool = False,
) -> dict[str, str]:
    """Return the tags of a new snapshot of a volume."""
    return {
        **volume_selector(volume.spec.name),
        "namespace": namespace,
        **owner_tags(swarm_id, repository),
        "volume-id": volume.id,
        "identity": quote(volume.identity, safe=":/"),
        "content": "output" if volume.spec.backup.HasField("command") else "files",
        "trigger": "manual" if is_manual else "schedule",
    }


def volume_snapshot(snapshot: Snapshot, repository: str) -> VolumeSnapshot:
    """Describe a snapshot of a volume in the repository with this name."""
    tags = snapshot.tags
    return VolumeSnapshot(
        id=snapshot.id,
        at_ms=snapshot.at_ms,
        repository=repository,
        swarm_id=tags.get("swarm", ""),
        volume_id=tags.get("volume-id", ""),
        identity=unquote(tags.get("identity", "")),
        hostname=snapshot.hostname,
        is_output=tags.get("content") == "output",
        is_empty=EMPTY_TAG in tags,
        owner_id=tags.get("owner", ""),
        is_manual=tags.get("trigger") == "manual",
        sequence=_sequence(tags.get(SEQUENCE_TAG, "")),
        raft_log=_raft_log(tags.get(LOG_TAG, "")),
    )


def _sequence(text: str) -> int:
    """Return 0 for an invalid value, which `restic tag` can set."""
    return int(text) if re.fullmatch(r"[0-9]{1,19}", text) else 0


def _raft_log(text: str) -> RaftLog | None:
    if text.count(":") != 2:
        return None
    log_id, previous_id, sequence = text.split(":")
    return RaftLog(id=log_id, previous_id=previous_id, previous_sequence=_sequence(sequence))


def content_error(
    snapshot: Snapshot, restore: VolumeRestore, *, is_output: bool
) -> NotFound | None:
    """Return the error if a snapshot has a command's output instead of files, or the reverse."""
    if volume_snapshot(snapshot, "").is_output == is_output:
        return None
    short_id, source = snapshot.id[:SHORT_ID_LENGTH], restore.source
    arguments = f"{source} --repository {restore.repository}"
    if is_output:
        return NotFound(
            f"snapshot {short_id} of volume {source} has files, and no output of a backup command",
            remedy="restore it with --into instead, or choose another with --snapshot: "
            f"swarmpy volume snapshots {arguments}",
        )
    return NotFound(
        f"snapshot {short_id} of volume {source} has the output of its backup command and no files "
        f"(get it with: swarmpy volume restore {arguments} --snapshot {short_id} --output FILE)",
        remedy="load that output with the application's own tool, such as psql",
    )
