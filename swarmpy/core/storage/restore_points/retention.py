"""Keeps restore points whole during retention, and decides which revisions they still need."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from swarmpy.core.storage.backups.retention import kept_by_policy
from swarmpy.core.storage.backups.snapshots import Snapshot
from swarmpy.core.storage.restore_points.tags import restore_points, revision_ids, snapshot_sets
from swarmpy.pb.backups_pb2 import BackupPolicy
from swarmpy.pb.objects_pb2 import Stack
from swarmpy.pb.restore_points_pb2 import RestorePoint, RevisionPin


def kept_member_ids(
    snapshots: Sequence[Snapshot], policies: Mapping[str, BackupPolicy], kept: Collection[str]
) -> set[str]:
    """Return the ids of all members of the sets that stay.

    `policies` are those of the stacks, by name. They are applied to the restore points alone, so
    that backups of single volumes displace none. A point also stays if a member is in `kept`.
    The newest set of each stack stays even if it is incomplete, because its upload may be running.
    """
    by_id = {snapshot.id: snapshot for snapshot in snapshots}
    newest: dict[str, RestorePoint] = {}
    complete = defaultdict[str, list[RestorePoint]](list)
    for point, is_complete in snapshot_sets(snapshots, ""):
        newest[point.stack] = point
        if is_complete:
            complete[point.stack].append(point)
    staying = list(newest.values())
    for stack, points in complete.items():
        first_members = [by_id[point.members[0].snapshot.id] for point in points]
        wanted = kept_by_policy(first_members, policies.get(stack, BackupPolicy())).union(kept)
        staying += (point for point in points if not wanted.isdisjoint(_member_ids(point)))
    return {snapshot_id for point in staying for snapshot_id in _member_ids(point)}


def _member_ids(point: RestorePoint) -> list[str]:
    return [member.snapshot.id for member in point.members]


def unneeded_pins(
    stacks: Iterable[Stack], repository: str, snapshots: Sequence[Snapshot], now_ms: int
) -> Iterator[tuple[Stack, RevisionPin]]:
    """Yield the pins of the revisions that have no restore point among a repository's snapshots.

    A pin is stored before its set is uploaded, so only a later point shows that the upload is over.
    """
    points = restore_points(snapshots, repository)
    needed = {key for point in points for key in revision_ids(point)}
    newest_ms = {point.stack: point.at_ms for point in points if point.at_ms <= now_ms}
    for stack in stacks:
        for pin in stack.revision_pins:
            is_settled = pin.at_ms < newest_ms.get(stack.name, 0)
            if pin.repository == repository and is_settled and pin.revision_id not in needed:
                yield stack, pin
