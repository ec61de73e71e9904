"""The stored tags of restore points, their retention, and the revision that they name."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from swarmpy.core.storage.backups.snapshots import Snapshot
from swarmpy.core.storage.hostnames import hostname_tags, restored_hostnames
from swarmpy.core.storage.restore_points.retention import kept_member_ids, unneeded_pins
from swarmpy.core.storage.restore_points.tags import member_tags, restore_points, trigger_name
from swarmpy.pb.backups_pb2 import BackupPolicy
from swarmpy.pb.objects_pb2 import Stack

GOLDEN = json.loads((Path(__file__).parent / "golden/point-tags-1.json").read_text())


def snapshot_set(number, trigger="schedule", keys="ab"):
    tags = GOLDEN | {
        "point": f"p{number}",
        "point-size": "2",
        "point-at-ms": str(number),
        "point-trigger": trigger,
        "point-revision-id": f"r{number}",
        "trigger": "schedule" if trigger == "schedule" else "manual",
    }
    return [Snapshot(f"{x}{number}", number, tags | {"point-key": x, "volume": x}) for x in keys]


def test_format_1_is_read_and_written():
    [point] = restore_points([Snapshot("s", 1000, GOLDEN | {"volume": "/a%2C b"})], "main")
    [member] = point.members
    assert (point.id, point.stack, point.at_ms, point.paused_s) == ("p1", "shop", 1500, 0.25)
    assert (trigger_name(point), point.revision, point.revision_id) == ("upgrade", 7, "r7")
    assert (member.key, member.volume, member.snapshot.id) == ("./a, b", "/a, b", "s")
    assert member_tags(point, member.key) == GOLDEN


def test_returned_workloads_of_format_1_are_read_and_written():
    tags = json.loads((Path(__file__).parent / "golden/point-returned-1.json").read_text())
    [point] = restore_points([Snapshot("s", 1000, GOLDEN | tags | {"volume": "v"})], "main")
    assert dict(point.returned.revision_ids) == {"": "r5", "shop_web": "r5", "shop_api": "r6"}
    assert member_tags(point, "./a, b") == GOLDEN | tags
    point.returned.revision_ids.clear()
    none = Snapshot("s", 1000, member_tags(point, "a") | {"volume": "v"})
    assert restore_points([none], "main")[0].HasField("returned")


def test_hostname_tags_of_format_1_are_read_and_written():
    tags = json.loads((Path(__file__).parent / "golden/hostname-tags-1.json").read_text())
    stored = tags | {"namespace": "shop", "hostname.v2.shop_queue.3": "aaaaaaaaaaaa"}
    assert restored_hostnames(stored, "staging") == {
        "staging_queue.1": "0123456789ab",
        "staging_queue.2": "ba9876543210",
    }
    assert hostname_tags(restored_hostnames(stored, "shop")) == tags


@pytest.mark.parametrize(
    "change",
    [{"point-size": "2"}, {"point-format": "2"}, {"point-revision": "-1"}, {"point-trigger": "x"}],
)
def test_an_incomplete_or_unreadable_set_is_no_restore_point(change):
    snapshots = [Snapshot(key, 1000, GOLDEN | {"volume": "a"} | change) for key in ("s", "copy")]
    assert restore_points(snapshots, "main") == []


def test_points_stay_whole_and_each_trigger_is_counted_separately():
    triggers = ["upgrade", "upgrade", "restore", "manual", "schedule", "schedule", "schedule"]
    snapshots = [one for item in enumerate(triggers) for one in snapshot_set(*item)]
    snapshots += [*snapshot_set(7, keys="a"), *snapshot_set(8, keys="a")]
    kept = kept_member_ids(snapshots, {"shop": BackupPolicy(keep={"last": 1})}, {"b4"})
    assert kept == {"a8", *(f"{key}{number}" for key in "ab" for number in (1, 2, 3, 4, 6))}


def test_a_pin_is_released_only_without_a_point_and_after_a_later_one():
    stack = Stack(name="shop")
    for number in range(1, 5):
        stack.revision_pins.add(revision_id=f"r{number}", repository="main", at_ms=number)
    stack.revision_pins.add(revision_id="r0", repository="other")
    snapshots = [*snapshot_set(1), *snapshot_set(3), *snapshot_set(99)]
    released = unneeded_pins([stack], "main", snapshots, now_ms=10)
    assert [pin.revision_id for _, pin in released] == ["r2"]


def test_a_pin_stays_for_a_revision_to_which_a_service_had_returned():
    stack = Stack(name="shop")
    stack.revision_pins.add(revision_id="r0", repository="main", at_ms=1)
    first = [
        replace(one, tags={**one.tags, "point-returned.v1": "r0:web"}) for one in snapshot_set(1)
    ]
    assert not list(unneeded_pins([stack], "main", [*first, *snapshot_set(3)], now_ms=10))
