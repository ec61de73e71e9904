"""Decides which snapshots retention removes."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from typing import Final
from zoneinfo import ZoneInfo

from swarmpy.core.storage.backups.order import oldest_first, position
from swarmpy.core.storage.backups.snapshots import POINT_TRIGGER_TAG, Snapshot, volume_snapshot
from swarmpy.pb.backups_pb2 import BackupPolicy, BackupRetention
from swarmpy.pb.objects_pb2 import Rewind

PERIODS: Final[Mapping[str, str]] = {
    "hourly": "%Y-%m-%d %H %z",
    "daily": "%Y-%m-%d",
    "weekly": "%G-%V",
    "monthly": "%Y-%m",
    "yearly": "%Y",
}
"""Rule -> a time format that is equal for two times in the same period."""


def kept_ids(snapshots: Iterable[Snapshot], keep: BackupRetention, time_zone: str = "") -> set[str]:
    """Return what `restic forget` keeps under these rules, and always the newest snapshot.

    A rule with the number N keeps the newest snapshot of each of the last N periods that have one.
    Nothing therefore expires while backups fail.
    """
    newest_first = oldest_first(snapshots, position)[::-1]
    kept = {item.id for item in newest_first[: max(keep.last, 1)]}
    zone = ZoneInfo(time_zone or "UTC")
    for rule, pattern in PERIODS.items():
        periods: dict[str, str] = {}
        for item in newest_first:
            if len(periods) == getattr(keep, rule):
                break
            period = datetime.fromtimestamp(item.at_ms / 1000, zone).strftime(pattern)
            periods.setdefault(period, item.id)
        kept.update(periods.values())
    return kept


def kept_by_policy(snapshots: Sequence[Snapshot], policy: BackupPolicy) -> set[str]:
    """Return the ids that a policy keeps of one series of snapshots. They are given oldest first.

    A manual backup, which often precedes a repair, must not displace the scheduled one from before
    the damage. Manual ones are therefore counted apart: as many stay as all rules keep together.
    The same number stay of those before upgrades, and of those before restores.
    """
    if not policy.HasField("keep"):
        return {item.id for item in snapshots}
    scheduled: list[Snapshot] = []
    by_trigger = defaultdict[str, list[str]](list)
    for item in snapshots:
        if volume_snapshot(item, "").is_manual:
            by_trigger[item.tags.get(POINT_TRIGGER_TAG, "manual")].append(item.id)
        else:
            scheduled.append(item)
    total = sum(count for _, count in policy.keep.ListFields())
    kept = kept_ids(scheduled, policy.keep, policy.time_zone)
    return kept.union(*(ids[-total:] for ids in by_trigger.values()))


def expired_ids(
    snapshots: Sequence[Snapshot], policy: BackupPolicy, rewinds: Iterable[Rewind]
) -> list[str]:
    """Return the expired snapshots of one volume. They are given oldest first.

    The last snapshot of data that has since been replaced or emptied stays. A restore in place
    keeps the volume's identity, so only its `rewinds` show that.
    """
    last_of_data: dict[tuple[str, bool, bool], str] = {}
    for item in snapshots:
        described = volume_snapshot(item, "")
        last_of_data[described.identity, described.is_output, described.is_empty] = item.id
    kept = kept_by_policy(snapshots, policy).union(last_of_data.values())
    for rewind in rewinds:
        earlier = [item.id for item in snapshots if item.at_ms <= rewind.at_ms]
        kept.update(earlier[-1:])
    return [item.id for item in snapshots if item.id not in kept]
