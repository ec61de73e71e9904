"""Selects the snapshots of a stack's restore, and the release that belongs to them."""

from collections import defaultdict
from collections.abc import Collection, Sequence
from typing import NamedTuple

from swarmpy.core.release.composition import Composition, reported_release
from swarmpy.core.release.history import releases_in
from swarmpy.core.storage.backups.order import newest, ranks
from swarmpy.core.storage.restore_points.tags import point_position
from swarmpy.errors import Ambiguous, NotFound
from swarmpy.pb.backups_pb2 import VolumeSnapshot
from swarmpy.pb.objects_pb2 import StackRevision
from swarmpy.pb.restore_points_pb2 import RestorePoint, RestorePointMember
from swarmpy.pb.stack_restore_pb2 import RestoreStackRequest


class Owner(NamedTuple):
    """Identifies this swarm's snapshots in a repository that others may write to as well."""

    swarm_id: str
    owner_ids: Collection[str]

    def trust(self, snapshot: VolumeSnapshot) -> tuple[bool, bool]:
        """Rank its own snapshots above those of a copy of it, and those above another swarm's."""
        return snapshot.owner_id in self.owner_ids, snapshot.swarm_id == self.swarm_id


def select_point(
    points: Sequence[RestorePoint], request: RestoreStackRequest, owner: Owner
) -> RestorePoint | None:
    """Return the newest of the most trusted points that match.

    Raises:
        Ambiguous: the id matches several, or only several other swarms have any.
    """
    found = [
        point
        for point in points
        if point.id.startswith(request.point_id) and not 0 < request.not_after_ms < point.at_ms
    ]
    if request.point_id and len(found) > 1:
        raise Ambiguous(
            f"several restore points or snapshots match {request.point_id!r}",
            remedy="give more characters of the id",
        )
    swarm_ids = {point.members[0].snapshot.swarm_id for point in found}
    if len(swarm_ids) > 1 and owner.swarm_id not in swarm_ids:
        raise Ambiguous(
            "several other swarms have backups of a stack with this name",
            remedy="choose one by its id; see swarmpy stack backup --list",
        )
    if not found:
        return None
    best = max(owner.trust(point.members[0].snapshot) for point in found)
    trusted = (point for point in found if owner.trust(point.members[0].snapshot) == best)
    return newest(trusted, point_position, request.not_after_ms)


def select_snapshots(
    snapshots: Sequence[RestorePointMember], request: RestoreStackRequest, owner: Owner
) -> RestorePoint | None:
    """Return each volume's newest snapshot, up to the one that matches, in the form of a point.

    The result has the id and the time of that snapshot, and no trigger. Raises as `select_point`.
    """
    single = [
        RestorePoint(id=member.snapshot.id, at_ms=member.snapshot.at_ms, members=[member])
        for member in snapshots
    ]
    selected = select_point(single, request, owner)
    if selected is None:
        return None
    last = selected.members[0].snapshot
    # Each of this swarm's repositories has its own owner id.
    owner_ids = owner.owner_ids if last.owner_id in owner.owner_ids else {last.owner_id}
    own = [member for member in snapshots if member.snapshot.owner_id in owner_ids]
    *own_ranks, last_rank = ranks([*(member.snapshot for member in own), last])
    by_key = defaultdict[str, list[RestorePointMember]](list)
    for member, rank in zip(own, own_ranks, strict=True):
        is_later = member.snapshot.at_ms > last.at_ms if request.not_after_ms else rank > last_rank
        if not is_later:
            by_key[member.key].append(member)
    members = [
        newest(by_key[key], lambda member: member.snapshot, request.not_after_ms)
        for key in sorted(by_key)
    ]
    return RestorePoint(id=last.id, at_ms=last.at_ms, members=members)


def oldest_data_ms(point: RestorePoint) -> int:
    if point.trigger:
        return point.at_ms
    return min(member.snapshot.at_ms for member in point.members)


def release_for(point: RestorePoint, revisions: Sequence[StackRevision]) -> Composition:
    """Return what ran on a point's data. `revisions` are oldest first.

    A point of release 0.6 names only a revision, and separate snapshots have only their time. The
    report of that revision's rollback then tells the rest.

    Raises:
        NotFound: the history does not have it.
    """
    if point.trigger:
        found = next((row for row in revisions if row.id == point.revision_id), None)
        problem = f"the stack's history no longer has a revision of restore point {point.id}"
    else:
        found = _newest_during(oldest_data_ms(point), point.at_ms, revisions)
        problem = "the stack's history has no revision that ran at the time of all these snapshots"
    numbers = {row.id: row.number for row in revisions}
    if found is None:
        release = None
    elif point.HasField("returned"):
        ids = point.returned.revision_ids
        release = Composition(found, {name: numbers.get(ids[name], 0) for name in ids})
    else:
        release = reported_release(found, revisions)
    if release is None or not set(release.returned.values()) <= set(numbers.values()):
        raise NotFound(
            problem,
            remedy="choose another time, or deploy the file that belongs to the data and add "
            "--data-only",
        )
    return release


def _newest_during(
    start_ms: int, end_ms: int, revisions: Sequence[StackRevision]
) -> StackRevision | None:
    """Return the last revision of a time in which nothing was deployed, if the history has it."""
    earlier = [row for row in revisions if row.created_at_ms <= end_ms]
    deployed = releases_in(earlier)
    if not deployed or deployed[-1].created_at_ms > start_ms:
        return None
    for following in releases_in(revisions[len(earlier) :])[:1]:
        if (following.previous_release or following.number - 1) != deployed[-1].number:
            return None  # a release between them has expired
    return earlier[-1]
