"""Which copy on a surviving node counts as current."""

import pytest

from swarmpy.core.storage.backups.snapshots import Snapshot
from swarmpy.core.storage.recovery.surviving_data import (
    HostCopy,
    SurvivingVolume,
    is_current,
    keep,
    may_set_aside,
    removed_workers,
)
from swarmpy.pb.objects_pb2 import Volume

STATE = Snapshot("state", 100, {})
UPLOADS = "/var/lib/swarmpy-projects/shop/uploads"


def on(node, at_ms=1, **fields):
    fields.setdefault("identity", f"v:{node}")
    return Volume(node_ids=[node], version=at_ms, updated_at_ms=at_ms, **fields)


def backup(node, at_ms):
    return Snapshot("s", at_ms, {"node": node, "identity": f"v:{node}"})


CASES = {
    "it never moved": (on("b"), backup("b", 110), None, True),
    "it has no backup": (on("b"), None, None, True),
    "it came after the backup": (on("b"), backup("a", 90), None, True),
    "it came after the state": (on("a"), backup("b", 110), None, True),
    "it came after both": (on("a"), backup("a", 110), on("b", 120), True),
    "it left after the state": (on("b"), backup("a", 110), None, False),
    "it left after the backup": (on("a"), backup("b", 90), None, False),
    "the node missed that it left": (on("b"), backup("a", 110), on("b", 105), False),
    "the records disagree at one time": (on("b"), backup("a", 100), None, False),
    "the volume was created again": (on("b", identity="v:other"), None, None, False),
    "an earlier restore doubts it": (on("b", restore={"is_automatic": True}), None, None, False),
}


@pytest.mark.parametrize(("saved", "snapshot", "assigned", "expected"), CASES.values(), ids=CASES)
def test_the_latest_record_decides(saved, snapshot, assigned, expected):
    copy = HostCopy("b", "host-b", "v:b")
    assert is_current(copy, saved, STATE, snapshot, assigned) == expected


@pytest.mark.parametrize(
    ("tags", "hostname", "expected"),
    [
        ({"node": "b"}, "renamed", True),
        ({"node": "a"}, "host-b", False),
        ({}, "host-b", True),
        ({}, "host-a", False),
    ],
)
def test_the_backup_of_a_host_path_names_its_node_or_else_its_host(tags, hostname, expected):
    copy, snapshot = HostCopy("b", "host-b", "any"), Snapshot("s", 110, tags, hostname)
    assert is_current(copy, on("b", identity=""), STATE, snapshot) == expected


def test_only_the_swarms_own_data_is_set_aside_and_never_with_current_data_inside():
    uploads = Volume(host_path={"path": UPLOADS})
    assert may_set_aside(uploads, [Volume()])
    assert not may_set_aside(uploads, [Volume(host_path={"path": f"{UPLOADS}/new"})])
    assert not may_set_aside(Volume(host_path={"path": "/srv/uploads"}), [])
    assert not may_set_aside(Volume(spec={"driver": "rclone"}), [])


def surviving(owner, current=None, **fields):
    return SurvivingVolume(
        Volume(node_ids=[owner], **fields), owner if current is None else current
    )


WORKER_CASES = {
    "its own data": ([surviving("w2")], set()),
    "the standby of the survivor": ([surviving("w1", standby={"node_id": "w2"})], set()),
    "an old copy of a worker's volume": ([surviving("w3", candidate_node_ids=["w2"])], set()),
    "the standby of a lost volume": ([surviving("m", "", standby={"node_id": "w2"})], {"w2"}),
    "another copy of a lost volume": ([surviving("m", "", candidate_node_ids=["w2"])], {"w2"}),
    "its volume has moved to the survivor": ([surviving("w2", "w1")], {"w2"}),
    "its volume returns to a backup": ([surviving("w2", "")], {"w2"}),
    "the standby of a silent worker": ([surviving("w9", standby={"node_id": "w2"})], {"w2"}),
    "the standby of a removed worker": (
        [surviving("w2", standby={"node_id": "w3"}), surviving("m", "", standby={"node_id": "w2"})],
        {"w2", "w3"},
    ),
}


@pytest.mark.parametrize(("volumes", "removed"), WORKER_CASES.values(), ids=WORKER_CASES)
def test_a_running_worker_is_removed_only_for_a_copy_that_is_at_risk(volumes, removed):
    assert removed_workers({"w2", "w3"}, "w1", volumes).keys() == removed


def test_a_volume_remembers_its_copies_on_the_workers_that_stay():
    volume = Volume(
        node_ids=["w1"],
        candidate_node_ids=["m", "w2"],
        found_identities={"m": "a", "w2": "b"},
        standby={"node_id": "m", "diverged": [{"node_id": "m"}, {"node_id": "w2"}]},
    )
    keep(volume, HostCopy("w1", "h1", "x"), {"w2"}, 0)
    assert (volume.candidate_node_ids, volume.found_identities) == (["w2"], {"w2": "b"})
    assert (volume.standby.node_id, [one.node_id for one in volume.standby.diverged]) == (
        "",
        ["w2"],
    )
