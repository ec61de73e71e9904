"""Decides which of two backups is the newer one. A backup's time may come from a wrong clock.

Each backup has a `sequence`: the leader's Raft index when it was decided. That index only grows,
whichever manager leads and whichever repository gets the backup. A recovery of the swarm may set it
back, so each recovery begins a `RaftLog` with a new id. Only sequences of one log are compared.

Backups of different logs, and those without a sequence, are ordered by their *corrected time*. That
is a backup's own time, or if it is earlier, the time of a backup that is known to have followed it.

    sequence          10      20          30      │ a recovery    25
    own time          09:00   tomorrow    11:00   │               12:00
    corrected time    09:00   11:00       11:00   │               12:00
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from swarmpy.core.storage.backups.snapshots import Snapshot, volume_snapshot
from swarmpy.pb.backups_pb2 import RaftLog, VolumeSnapshot

type _LogKey = tuple[str, str]
"""The ids of a swarm and of one of its logs."""


class Rank(NamedTuple):
    """The greater one belongs to the newer backup."""

    corrected_ms: int
    sequence: int
    at_ms: int


def ranks(backups: Sequence[VolumeSnapshot]) -> list[Rank]:
    """Return the rank of each backup. They may be of any kind, and of several swarms."""
    by_log = defaultdict[_LogKey, list[int]](list)
    for index, backup in enumerate(backups):
        if backup.sequence:
            by_log[backup.swarm_id, backup.raft_log.id].append(index)
    corrected_ms = [backup.at_ms for backup in backups]
    for indexes in by_log.values():
        indexes.sort(key=lambda index: (backups[index].sequence, backups[index].at_ms))
        following_ms = backups[indexes[-1]].at_ms
        for index in reversed(indexes):
            corrected_ms[index] = following_ms = min(corrected_ms[index], following_ms)
    logs = {key: backups[indexes[0]].raft_log for key, indexes in by_log.items()}
    first_ms = {key: corrected_ms[indexes[0]] for key, indexes in by_log.items()}
    for key in by_log:
        for distance, (earlier_key, last_sequence) in enumerate(_predecessors(key, logs), start=1):
            limit_ms = first_ms[key] - distance
            for index in by_log[earlier_key]:
                if backups[index].sequence <= last_sequence:
                    corrected_ms[index] = min(corrected_ms[index], limit_ms)
    return [
        Rank(time_ms, backup.sequence, backup.at_ms)
        for time_ms, backup in zip(corrected_ms, backups, strict=True)
    ]


def _predecessors(key: _LogKey, logs: dict[_LogKey, RaftLog]) -> list[tuple[_LogKey, int]]:
    """Return the logs that led to this one, nearest first, each with its last earlier sequence."""
    swarm_id, log = key[0], logs[key]
    found: dict[_LogKey, int] = {}
    while log.id:
        previous = swarm_id, log.previous_id
        if previous not in logs or previous in found:  # `restic tag` can make a cycle
            break
        found[previous] = log.previous_sequence
        log = logs[previous]
    return list(found.items())


def position(snapshot: Snapshot) -> VolumeSnapshot:
    """Describe a snapshot of any kind for `ranks`."""
    return volume_snapshot(snapshot, "")


def oldest_first[T](items: Iterable[T], describe: Callable[[T], VolumeSnapshot]) -> list[T]:
    """Sort snapshots, or the restore points that consist of them. Ids decide at equal ranks."""
    listed = list(items)
    backups = [describe(item) for item in listed]
    keys = [(rank, backup.id) for rank, backup in zip(ranks(backups), backups, strict=True)]
    return [listed[index] for index in sorted(range(len(listed)), key=keys.__getitem__)]


def newest[T](
    items: Iterable[T], describe: Callable[[T], VolumeSnapshot], not_after_ms: int = 0
) -> T:
    """Return the newest of one or more items.

    If the caller has selected them by `not_after_ms`, the user has asked for a time. Their own
    times then decide, because a later backup from a clock that was behind may be among them.
    """
    ordered = oldest_first(items, describe)
    if not_after_ms:
        ordered.sort(key=lambda item: describe(item).at_ms)
    return ordered[-1]


def is_newer(snapshot: Snapshot, other: Snapshot) -> bool:
    own_rank, other_rank = ranks([position(snapshot), position(other)])
    return own_rank > other_rank


def corrected_times_ms(snapshots: Sequence[Snapshot]) -> dict[str, int]:
    """Return the corrected time of each snapshot, by its id."""
    found = ranks([position(snapshot) for snapshot in snapshots])
    return {one.id: rank.corrected_ms for one, rank in zip(snapshots, found, strict=True)}
