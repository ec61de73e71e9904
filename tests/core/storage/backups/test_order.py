"""Which backup is the newest, whatever the leader's clock has said."""

import json
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.storage.backups.order import newest, oldest_first, position
from swarmpy.core.storage.backups.retention import kept_ids
from swarmpy.core.storage.backups.snapshots import Snapshot, sequence_tags
from swarmpy.core.storage.recovery.histories import histories, rivals
from swarmpy.core.storage.recovery.surviving_data import HostCopy, is_current
from swarmpy.core.storage.recovery.volume_restore import choose_snapshot
from swarmpy.core.storage.stack_restore.selection import Owner, select_snapshots
from swarmpy.pb.backups_pb2 import BackupRetention, RaftLog
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.restore_points_pb2 import RestorePointMember
from swarmpy.pb.stack_restore_pb2 import RestoreStackRequest

GOLDEN = json.loads((Path(__file__).parent / "golden/sequence-tags-1.json").read_text())
HOUR_MS = 3_600_000
AHEAD = 99
"""An hour that only a wrong clock has reached."""
FIRST = RaftLog()
SECOND = RaftLog(id="b", previous_sequence=20)
THIRD = RaftLog(id="c", previous_id="b", previous_sequence=15)


def backup(name, hour, sequence=0, log=FIRST, **tags):
    order = sequence_tags(sequence, log) if sequence else {}
    return Snapshot(name, hour * HOUR_MS, {"swarm": "s", "owner": log.id or "a", **order, **tags})


def names(snapshots):
    return "".join(one.id for one in oldest_first(snapshots, position))


def test_the_tags_of_format_1_are_read_and_written():
    log = RaftLog(id="second", previous_id="first", previous_sequence=1200)
    read = position(Snapshot("s", 1, GOLDEN))
    assert (read.sequence, read.raft_log) == (1234, log)
    assert sequence_tags(1234, log) == GOLDEN
    assert sequence_tags(1234, RaftLog()) == {"sequence.v1": "1234"}


@pytest.mark.parametrize("text", ["", "-1", "x", "²", "9" * 30])
def test_an_invalid_sequence_counts_as_none(text):
    assert position(Snapshot("s", 1, {"sequence.v1": text, "log.v1": text})).sequence == 0


CASES = {
    "a clock was ahead": [backup("x", 1, 10), backup("y", AHEAD, 20), backup("z", 3, 30)],
    "a clock was behind": [backup("x", 5, 10), backup("y", 6, 20), backup("z", 1, 30)],
    "the repository was added again": [backup("y", AHEAD, 10), backup("z", 2, 20, owner="new")],
    "a recovery set the index back": [backup("y", 1, 90), backup("z", 2, 21, SECOND)],
    "the swarm was lost while its clock was ahead": [
        backup("x", AHEAD, 20),
        backup("y", AHEAD, 15, SECOND),
        backup("z", 3, 12, THIRD),
    ],
    "the original outlived a trial": [backup("y", 2, 900, SECOND), backup("z", 3, 21)],
    "another swarm has higher indexes": [backup("y", 1, 90, swarm="other"), backup("z", 2, 10)],
    "leaders of two releases took turns": [backup("x", 1, 10), backup("y", 2), backup("z", 3, 30)],
}


@pytest.mark.parametrize("snapshots", CASES.values(), ids=CASES)
def test_backups_are_in_the_order_in_which_they_were_made(snapshots):
    assert names(snapshots[::-1]) == "".join(one.id for one in snapshots)


def test_snapshots_without_a_sequence_are_ordered_by_time():
    assert names([backup("z", AHEAD), backup("x", 1), backup("y", 2, 10)]) == "xyz"


CYCLE = [RaftLog(id=own, previous_id=other, previous_sequence=2) for own, other in ("pq", "qp")]
DRAWN = st.tuples(
    st.integers(1, 4), st.integers(0, 4), st.sampled_from([FIRST, SECOND, THIRD, *CYCLE])
)


@given(st.lists(DRAWN, max_size=9), st.randoms())
def test_any_list_has_one_order_which_follows_the_sequences_of_each_log(drawn, rng):
    snapshots = [backup(str(number), *fields) for number, fields in enumerate(drawn)]
    assert names(rng.sample(snapshots, len(snapshots))) == names(snapshots)
    ordered = [position(one) for one in oldest_first(snapshots, position)]
    for log_id in {one.raft_log.id for one in ordered}:
        sequences = [one.sequence for one in ordered if one.sequence and one.raft_log.id == log_id]
        assert sequences == sorted(sequences)


def test_logs_that_form_a_cycle_have_one_order():
    snapshots = [backup("x", 1), backup("y", 1, 1, CYCLE[0]), backup("z", 1, 1, CYCLE[1])]
    assert names(snapshots[::-1]) == names(snapshots)


def test_a_time_limit_does_not_choose_later_data_from_a_clock_that_was_behind():
    snapshots = [backup("wanted", 5, 10), backup("later", 1, 30)]
    assert newest(snapshots, position, not_after_ms=6 * HOUR_MS).id == "wanted"


def test_retention_keeps_the_last_backup_and_not_the_one_with_the_latest_time():
    snapshots = [backup("ahead", AHEAD, 10), backup("last", 2, 20)]
    assert kept_ids(snapshots, BackupRetention(last=1)) == {"last"}


@pytest.mark.parametrize(
    ("original", "is_rival"),
    [
        pytest.param([backup("x", AHEAD, 10), backup("y", 2, 20)], False, id="corrected"),
        pytest.param([backup("x", 1, 10), backup("y", AHEAD, 20)], False, id="lost while ahead"),
        pytest.param([backup("x", AHEAD, 20), backup("y", 4, 21)], True, id="it has continued"),
    ],
)
def test_a_clock_that_was_ahead_does_not_make_histories_overlap(original, is_rival):
    restored = [backup("p", 3, 30, SECOND), backup("q", 5, 40, SECOND)]
    found = histories(oldest_first([*original, *restored], position), "k")
    assert [one.owner_id for one in found] == ["a", "b"]
    assert bool(rivals(found, found[1])) == is_rival


def test_a_restored_swarm_inherits_a_backup_that_is_dated_after_its_start():
    snapshots = [backup("x", 1, 10), backup("y", AHEAD, 20), backup("trial", 4, 30, SECOND)]
    volume = Volume(restore={"owner_id": "new", "history_start_ms": 4 * HOUR_MS - 1})
    assert choose_snapshot(snapshots, volume, "s").id == "y"


def test_separate_snapshots_are_each_volumes_last():
    stored = {
        "db": [backup("ahead", AHEAD, 10), backup("db", 2, 30)],
        "files": [backup("old", 1, 5), backup("files", AHEAD, 11)],
    }
    members = [
        RestorePointMember(key=key, snapshot=position(one)) for key in stored for one in stored[key]
    ]
    point = select_snapshots(members, RestoreStackRequest(), Owner("s", {"a"}))
    assert [member.snapshot.id for member in point.members] == ["db", "files"]


def test_a_backup_from_a_clock_that_was_ahead_does_not_outdate_a_surviving_copy():
    moved = Volume(node_ids=["b"], identity="v:b")
    before_move = backup("x", AHEAD, 10, node="a", identity="v:a")
    assert is_current(HostCopy("b", "host-b", "v:b"), moved, backup("state", 2, 20), before_move)
