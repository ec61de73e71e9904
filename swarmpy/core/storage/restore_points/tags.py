"""The tags that join snapshots of volumes into a set. A complete set is a restore point.

The tags are a stored format. They extend those of core/storage/backups/snapshots.py.

    point-format=1          the version of this format
    point=ID
    point-stack=NAME
    point-size=N            the number of members
    point-at-ms=N           the time of the data; restic records only seconds
    point-paused-ms=N
    point-trigger=schedule  or `manual`, `upgrade` or `restore`
    point-revision=N
    point-revision-id=ID
    point-returned.v1=ID:NAME+NAME;ID:NAME    the workloads that ran as these earlier revisions
                            describe them, percent-encoded; release 0.6 does not write it
    point-key=TEXT          the member's name in the file, percent-encoded
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Final
from urllib.parse import quote, unquote

from swarmpy.core.storage.backups.order import oldest_first
from swarmpy.core.storage.backups.snapshots import (
    FORMAT_TAG,
    POINT_TRIGGER_TAG,
    Snapshot,
    volume_snapshot,
)
from swarmpy.pb.backups_pb2 import VolumeSnapshot
from swarmpy.pb.restore_points_pb2 import RestorePoint, RestorePointTrigger, ReturnedWorkloads

_FORMAT: Final = {**FORMAT_TAG, "point-format": "1"}
_RETURNED: Final = "point-returned.v1"
_TRIGGER_PREFIX: Final = "RESTORE_POINT_TRIGGER_"


def trigger_name(point: RestorePoint) -> str:
    return RestorePointTrigger.Name(point.trigger).removeprefix(_TRIGGER_PREFIX).lower()


def point_selector(stack: str) -> dict[str, str]:
    """Return the tags of the sets of all stacks that have had this name."""
    return {**_FORMAT, "point-stack": quote(stack)}


def member_tags(point: RestorePoint, key: str) -> dict[str, str]:
    """Return the tags that a member has in addition to those of its volume."""
    returned = {_RETURNED: _format_returned(point.returned)} if point.HasField("returned") else {}
    return {
        **point_selector(point.stack),
        **returned,
        "point": point.id,
        "point-size": str(len(point.members)),
        "point-at-ms": str(point.at_ms),
        "point-paused-ms": str(round(point.paused_s * 1000)),
        POINT_TRIGGER_TAG: trigger_name(point),
        "point-revision": str(point.revision),
        "point-revision-id": point.revision_id,
        "point-key": quote(key, safe=":/"),
    }


def _format_returned(returned: ReturnedWorkloads) -> str:
    names = defaultdict[str, list[str]](list)
    for name, revision_id in sorted(returned.revision_ids.items()):
        names[revision_id].append(quote(name, safe=""))
    return ";".join(
        f"{revision_id}:{'+'.join(names[revision_id])}" for revision_id in sorted(names)
    )


def _parse_returned(text: str) -> ReturnedWorkloads:
    returned = ReturnedWorkloads()
    for group in filter(None, text.split(";")):
        revision_id, names = group.split(":")
        returned.revision_ids.update(dict.fromkeys(map(unquote, names.split("+")), revision_id))
    return returned


def revision_ids(point: RestorePoint) -> set[str]:
    """Return the ids of the revisions that a point names."""
    return {point.revision_id, *point.returned.revision_ids.values()}


def restore_points(snapshots: Iterable[Snapshot], repository: str) -> list[RestorePoint]:
    """Return the complete sets among the snapshots of the named repository, oldest first."""
    return [point for point, is_complete in snapshot_sets(snapshots, repository) if is_complete]


def snapshot_sets(
    snapshots: Iterable[Snapshot], repository: str
) -> list[tuple[RestorePoint, bool]]:
    """Return each set with the members that exist, and whether it is complete. Oldest first."""
    by_id = defaultdict[str, list[Snapshot]](list)
    for snapshot in snapshots:
        if _FORMAT.items() <= snapshot.tags.items():
            by_id[snapshot.tags.get("point", "")].append(snapshot)
    found = []
    for members in by_id.values():
        with suppress(KeyError, ValueError):  # `restic tag` can change the tags
            point = _parse(members, repository)
            found.append((point, len(point.members) == int(members[0].tags["point-size"])))
    return oldest_first(found, lambda item: point_position(item[0]))


def point_position(point: RestorePoint) -> VolumeSnapshot:
    """Describe a point for backups/order.py. All of its members have the same sequence."""
    first = point.members[0].snapshot
    return VolumeSnapshot(
        id=point.id,
        at_ms=point.at_ms,
        swarm_id=first.swarm_id,
        sequence=first.sequence,
        raft_log=first.raft_log,
    )


def _parse(members: Sequence[Snapshot], repository: str) -> RestorePoint:
    tags = members[0].tags
    point = RestorePoint(
        id=tags["point"],
        stack=unquote(tags["point-stack"]),
        at_ms=int(tags["point-at-ms"]),
        repository=repository,
        revision=int(tags["point-revision"]),
        revision_id=tags["point-revision-id"],
        trigger=RestorePointTrigger.Value(_TRIGGER_PREFIX + tags[POINT_TRIGGER_TAG].upper()),
        paused_s=int(tags["point-paused-ms"]) / 1000,
        returned=_parse_returned(tags[_RETURNED]) if _RETURNED in tags else None,
    )
    by_key = {unquote(snapshot.tags["point-key"]): snapshot for snapshot in members}
    for key, snapshot in sorted(by_key.items()):
        point.members.add(
            volume=snapshot.tags["volume"].replace("%2C", ","),
            key=key,
            snapshot=volume_snapshot(snapshot, repository),
        )
    return point
