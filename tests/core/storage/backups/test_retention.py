"""Which snapshots expire, when a backup is due, and the stored tags."""

from datetime import datetime

import pytest

from swarmpy.core.storage.backups.retention import expired_ids
from swarmpy.core.storage.backups.schedule import FIRST_BACKUP_MS, due_at_ms
from swarmpy.core.storage.backups.snapshots import (
    Snapshot,
    visible_snapshots,
    volume_selector,
    volume_snapshot,
    volume_tags,
)
from swarmpy.pb.backups_pb2 import BackupPolicy, BackupStatus, Repository, VolumeSnapshot
from swarmpy.pb.objects_pb2 import Rewind, Volume

HOUR_MS = 3_600_000
TAGS_1 = {
    "swarmpy": "1", "kind": "volume", "namespace": "shop", "volume": "shop_data", "swarm": "s1",
    "owner": "o1", "volume-id": "v1", "identity": "v1:a%2Cb", "content": "files",
    "trigger": "schedule",
}  # fmt: skip
"""Repositories have snapshots with these tags, so they never change."""


def at(time, **tags):
    return Snapshot(time, int(datetime.fromisoformat(f"2026-{time}Z").timestamp() * 1000), tags)


def kept(snapshots, rewinds=(), **policy):
    expired = expired_ids(snapshots, BackupPolicy(**policy), rewinds)
    return [item.id for item in snapshots if item.id not in expired]


TIMES = ["01-31T10:00", "02-01T10:00", "02-02T10:00", "02-02T22:00", "02-02T23:10", "02-02T23:50"]


@pytest.mark.parametrize(
    ("policy", "indexes"),
    [
        ({}, [0, 1, 2, 3, 4, 5]),
        ({"keep": {"last": 2}}, [4, 5]),
        ({"keep": {"hourly": 3}}, [2, 3, 5]),
        ({"keep": {"daily": 2}}, [1, 5]),
        ({"keep": {"daily": 2}, "time_zone": "Europe/Berlin"}, [3, 5]),
        ({"keep": {"weekly": 9}}, [1, 5]),
        ({"keep": {"last": 2, "monthly": 2}}, [0, 4, 5]),
        ({"keep": {"yearly": 1}}, [5]),
    ],
)
def test_each_rule_keeps_the_newest_snapshot_of_its_periods(policy, indexes):
    assert kept([at(time) for time in TIMES], **policy) == [TIMES[index] for index in indexes]


def test_a_manual_backup_does_not_displace_a_scheduled_one():
    manual = [at(f"01-01T10:{minute}", trigger="manual") for minute in (10, 20, 30)]
    snapshots = [at("01-01T10:00"), *manual]
    assert kept(snapshots, keep={"hourly": 2}) == ["01-01T10:00", "01-01T10:20", "01-01T10:30"]


def test_the_last_snapshot_of_replaced_data_stays():
    snapshots = [at(time, identity=name) for time, name in zip(TIMES, "aabbbb", strict=True)]
    assert kept(snapshots, keep={"last": 1}) == [TIMES[1], TIMES[5]]


def test_the_last_snapshot_before_a_restore_in_place_stays():
    snapshots = [at(time) for time in TIMES]
    rewinds = [Rewind(at_ms=1), Rewind(at_ms=snapshots[2].at_ms + 1)]
    assert kept(snapshots, rewinds, keep={"last": 1}) == [TIMES[2], TIMES[5]]


@pytest.mark.parametrize(
    ("status", "due_ms"),
    [
        ({}, 1 + FIRST_BACKUP_MS),
        ({"snapshot_id": "a"}, HOUR_MS),
        ({"attempted_at_ms": 5 * HOUR_MS}, 6 * HOUR_MS),
        ({"attempted_at_ms": HOUR_MS, "finished_at_ms": HOUR_MS, "failures": 1}, HOUR_MS + 60_000),
        ({"attempted_at_ms": HOUR_MS, "finished_at_ms": HOUR_MS, "failures": 4}, 2 * HOUR_MS),
        ({"is_blocked": True}, None),
    ],
)
def test_a_backup_is_due_on_schedule_and_soon_after_its_first_failures(status, due_ms):
    stored = BackupStatus(scheduled_since_ms=1, **status)
    assert due_at_ms(BackupPolicy(schedule="@hourly"), stored) == due_ms


def test_the_tags_of_version_1_are_written_read_and_selected_by_namespace():
    volume = Volume(id="v1", spec={"name": "shop_data"}, identity="v1:a,b")
    assert volume_tags("s1", Repository(owner_id="o1"), "shop", volume) == TAGS_1
    assert volume_snapshot(Snapshot("id", 5, TAGS_1), "main") == VolumeSnapshot(
        id="id", at_ms=5, repository="main", swarm_id="s1", volume_id="v1", identity="v1:a,b",
        owner_id="o1",
    )  # fmt: skip
    assert volume_selector("shop_data").items() <= TAGS_1.items()
    assert not volume_selector("shop_logs").items() <= TAGS_1.items()
    stored = [Snapshot("id", 5, TAGS_1)]
    assert visible_snapshots(stored, "shop", "v2") == stored
    assert visible_snapshots(stored, "default", "v2") == []
    assert visible_snapshots(stored, "default", "") == []
