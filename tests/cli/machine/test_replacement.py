"""Which node `machine add --replace` names, and which data it sets aside."""

import pytest

from swarmpy.cli.machine.replacement import (
    find_lost,
    has_current_copy,
    has_moved_away,
    outdated_copies,
)
from swarmpy.errors import Ambiguous, NotFound, WrongState
from swarmpy.pb.backups_pb2 import VolumeSnapshot
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN, NODE_STATE_READY


def node(node_id, state):
    return Node(id=node_id, description={"hostname": "b"}, status={"state": state})


OLD = node("old", NODE_STATE_DOWN)
OLDER = node("older", NODE_STATE_DOWN)
NEW = node("new", NODE_STATE_READY)


@pytest.mark.parametrize(
    ("members", "former", "host_id"),
    [
        ([OLD], [OLDER], ""),
        ([OLD], [], "old"),
        ([], [OLDER, OLD], "old"),
        ([OLD, NEW], [OLDER], "new"),
        ([NEW], [OLDER, OLD], "new"),
    ],
    ids=["reinstalled", "stopped", "returning", "joined", "old node removed"],
)
def test_the_name_means_the_same_node_at_every_step(members, former, host_id):
    assert find_lost("b", members, former, host_id) == OLD


@pytest.mark.parametrize(
    ("members", "former", "error"),
    [([], [], NotFound), ([NEW], [OLD], WrongState), ([OLD, OLDER], [], Ambiguous)],
)
def test_only_one_node_that_is_down_can_be_replaced(members, former, error):
    with pytest.raises(error):
        find_lost("b", members, former, "")


BACKUP = {"snapshot_id": "s"}
COPIES = {
    "current": ("old", {"identity": "found", "backup": BACKUP}, False),
    "continued elsewhere": ("other", {"identity": "newer"}, True),
    "another copy than the node had": ("old", {"identity": "newer", "backup": BACKUP}, True),
    "all that is left": ("old", {"identity": "newer"}, False),
    "missing on its node": ("other", {"missing": "was removed"}, False),
    "left to the leader": ("other", {"standby": {"diverged": [{"node_id": "old"}]}}, False),
}


@pytest.mark.parametrize(("owner", "fields", "expected"), COPIES.values(), ids=COPIES)
def test_a_copy_is_set_aside_only_if_there_is_newer_data(owner, fields, expected):
    volume = Volume(id="v", node_ids=[owner], **fields)
    assert bool(outdated_copies([volume], OLD, {"v": "found"})) == expected


RECOVERY = {"id": "r", "is_automatic": True, "snapshot_at_ms": 1}
RESTORES = {
    "a recovery": (RECOVERY, "kept"),
    "a recovery with --at": (RECOVERY | {"not_after_ms": 2}, "set aside"),
    "a recovery that has written": (RECOVERY | {"is_committing": True}, "set aside"),
    "no snapshot found yet": (RECOVERY | {"not_after_ms": 2, "snapshot_at_ms": 0}, "untouched"),
    "a user's restore": (RECOVERY | {"is_automatic": False}, "untouched"),
}


@pytest.mark.parametrize(("restore", "expected"), RESTORES.values(), ids=RESTORES)
def test_the_hosts_data_ends_only_a_restore_that_stands_in_for_it(restore, expected):
    volume = Volume(id="v", node_ids=["old"], identity="found", backup=BACKUP, restore=restore)
    assert has_current_copy(volume, OLD, {"v": "found"}) == (expected == "kept")
    assert bool(outdated_copies([volume], OLD, {"v": "found"})) == (expected == "set aside")


@pytest.mark.parametrize(
    ("hostname", "at_ms", "expected"), [("b", 9, False), ("c", 9, True), ("c", 4, False)]
)
def test_a_later_backup_from_another_host_outdates_the_copy(hostname, at_ms, expected):
    restore = RECOVERY | {"snapshot_at_ms": at_ms}
    volume = Volume(id="v", node_ids=["old"], identity="found", confirmed_at_ms=5, restore=restore)
    snapshots = [VolumeSnapshot(at_ms=at_ms, hostname=hostname)]
    moved = {"v"} if has_moved_away(volume, OLD, snapshots) else set()
    assert bool(outdated_copies([volume], OLD, {"v": "found"}, moved)) == expected
