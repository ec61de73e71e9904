"""The changes to a volume's standby status."""

import random
from copy import deepcopy

import pytest

from swarmpy.core.storage.standby import status
from swarmpy.core.storage.standby.leftovers import may_release
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_PER_NODE
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_NODE
from swarmpy.pb.standby_pb2 import (
    VOLUME_STORAGE_DIRECTORY,
    DivergedCopy,
    PoolUsage,
    StandbySnapshot,
)
from swarmpy.pb.volume_move_pb2 import MOVE_PHASE_COMPLETED
from tests.core.storage.standby.builders import (
    EPOCH,
    NOW_MS,
    SOURCE_IS_IN_DOUBT,
    cases,
    cluster,
    down,
    moving,
    node,
    removed,
    unwanted,
    with_policy,
    with_status,
    with_volume,
)

NO_SNAPSHOT = with_status(snapshot=None)
NEXT_IS_C = with_status(next_node_id="c")


def summary(volume):
    """Return the standby, its snapshot, its successor, and the number of new epochs."""
    stored = volume.standby
    return stored.node_id, stored.snapshot.id, stored.next_node_id, stored.epoch - EPOCH


def reasons(actions):
    return [action.event.reason for action in actions]


def follow(made):
    return reasons(status.follow_volume(made.volume, made.nodes, NOW_MS))


@pytest.mark.parametrize(
    ("change", "expected"),
    **cases(
        {
            "its source is down": (down("a"), True),
            "it has no policy": (unwanted, False),
            "it is not converted yet": (with_volume(storage=VOLUME_STORAGE_DIRECTORY), False),
            "it is on no node": (with_volume(node_ids=[]), False),
            "it is being removed": (with_volume(removing=True), False),
        }
    ),
)
def test_which_volumes_want_a_standby(change, expected):
    assert status.wants_standby(cluster(change).volume) is expected


@pytest.mark.parametrize(
    ("changes", "target", "expected", "events"),
    **cases(
        {
            "the same node": ([], "b", ("b", "s1", "", 0), []),
            "the same successor": ([NEXT_IS_C], "c", ("b", "s1", "c", 0), []),
            "back to the standby": ([NEXT_IS_C], "b", ("b", "s1", "", 0), []),
            "another node": ([], "c", ("b", "s1", "c", 0), ["StandbyAssigned"]),
            "no snapshot to keep": ([NO_SNAPSHOT], "c", ("c", "", "", 1), ["StandbyAssigned"]),
        }
    ),
)
def test_assigning_a_node_never_gives_up_a_snapshot(changes, target, expected, events):
    volume = cluster(*changes).volume
    assert reasons(status.assign(volume, node(target), NOW_MS)) == events
    assert summary(volume) == expected
    assert status.receiver_id(volume) == target


@pytest.mark.parametrize(
    ("changes", "holder", "expected", "events"),
    **cases(
        {
            "the first": ([NO_SNAPSHOT], "b", ("b", "s2", "", 0), ["StandbyReady"]),
            "a later one": ([], "b", ("b", "s2", "", 0), []),
            "on the successor": ([NEXT_IS_C], "c", ("c", "s2", "", 1), ["StandbyReady"]),
        }
    ),
)
def test_the_node_with_the_newest_snapshot_is_the_standby(changes, holder, expected, events):
    volume = cluster(*changes).volume
    stored = status.store_snapshot(volume, node(holder), StandbySnapshot(id="s2"), NOW_MS)
    assert reasons(stored) == events
    assert summary(volume) == expected


def test_a_lost_snapshot_is_forgotten_and_reported():
    volume = cluster().volume
    assert reasons(status.forget_snapshot(volume, node("b"))) == ["StandbyLost"]
    assert summary(volume) == ("b", "", "", 0)


KEPT, DROPPED = ("b", "s1", "", 0), ("", "", "", 1)


@pytest.mark.parametrize(
    ("changes", "expected"),
    **cases(
        {
            "nothing has changed": ([], KEPT),
            "the standby is down": ([down("b")], KEPT),
            "the standby has left": ([removed("b")], DROPPED),
            "the standby has left during a failover": ([removed("b"), moving()], KEPT),
            "the standby has become the source": ([with_volume(node_ids=["b"])], DROPPED),
            "a third node has become the source": (
                [with_volume(node_ids=["c"])],
                ("b", "s1", "", 1),
            ),
            "the successor has left": ([NEXT_IS_C, removed("c")], KEPT),
            "the successor has become the source": (
                [NEXT_IS_C, with_volume(node_ids=["c"])],
                ("b", "s1", "", 1),
            ),
            "no standby is wanted": ([NEXT_IS_C, unwanted], DROPPED),
            "the volume is being removed": ([with_volume(removing=True), down("a")], DROPPED),
        }
    ),
)
def test_the_status_follows_the_volume_and_the_nodes(changes, expected):
    made = cluster(*changes)
    follow(made)
    assert summary(made.volume) == expected
    settled = deepcopy(made.volume)
    assert (follow(made), made.volume) == ([], settled)


@pytest.mark.parametrize("doubt", **cases(SOURCE_IS_IN_DOUBT))
def test_an_unwanted_copy_is_kept_while_the_source_is_in_doubt(doubt):
    made = cluster(unwanted, doubt)
    follow(made)
    assert summary(made.volume) == KEPT


def test_of_a_node_that_has_left_only_an_unpruned_diverged_copy_is_remembered():
    copies = [
        DivergedCopy(id="unpruned", node_id="c", hostname="c"),
        DivergedCopy(id="pruned", node_id="c", hostname="c", obsolete=True),
        DivergedCopy(id="pruned elsewhere", node_id="d", hostname="d", obsolete=True),
    ]
    made = cluster(with_status(diverged=copies, pool_node_ids=["a", "b", "c"]), removed("c"))
    follow(made)
    assert made.volume.standby.pool_node_ids == ["a", "b"]
    assert [copy.id for copy in made.volume.standby.diverged] == ["unpruned", "pruned elsewhere"]


def test_a_diverged_copy_belongs_to_its_node_or_else_to_the_newest_node_of_its_host():
    nodes = {key: node(key) for key in ("first", "third", "second")}
    for key, created_at_ms in (("first", 1), ("second", 2), ("third", 3)):
        nodes[key].created_at_ms, nodes[key].description.hostname = created_at_ms, "host"
    copy = DivergedCopy(node_id="first", hostname="host")
    assert status.node_of(copy, nodes).id == "first"
    del nodes["first"]
    assert status.node_of(copy, nodes).id == "third"


def test_a_volume_with_a_copy_on_each_node_reports_that_until_it_is_pinned():
    made = cluster(with_volume(standby=None, binding=VOLUME_BINDING_PER_NODE))
    pinned, made.volume.spec.scope = made.volume.spec.scope, VOLUME_SCOPE_NODE
    assert [follow(made), follow(made)] == [["StandbyFailed"], []]
    assert made.volume.standby.error == status.PER_NODE.error
    made.volume.spec.scope = pinned
    made.volume.ClearField("binding")
    follow(made)
    assert not made.volume.standby.error


def test_only_the_beginning_of_a_failure_is_an_event():
    volume = cluster().volume
    errors = ("full", "unreachable", "", "full")
    events = [reasons(status.set_problem(volume, status.Problem(error))) for error in errors]
    assert events == [["StandbyFailed"], [], [], ["StandbyFailed"]]


@pytest.mark.parametrize(
    ("change", "is_stored"),
    **cases(
        {
            "another interval": (with_policy(interval_s=5), True),
            "an error": (with_status(error="full"), True),
            "the record of a finished move": (moving(MOVE_PHASE_COMPLETED), True),
            "another epoch": (with_status(epoch=EPOCH + 1), False),
            "another standby": (with_status(node_id="c"), False),
            "a successor": (NEXT_IS_C, False),
            "another source": (with_volume(node_ids=["c"]), False),
            "other data": (with_volume(identity="other"), False),
            "missing data": (with_volume(missing="it was removed"), False),
            "a restore": (with_volume(restore={}), False),
            "a failover": (moving(), False),
            "no policy": (unwanted, False),
        }
    ),
)
def test_which_changes_during_a_round_discard_its_snapshot(change, is_stored):
    before, after = (status.round_key(made.volume) for made in (cluster(), cluster(change)))
    assert (before == after) is is_stored


@pytest.mark.parametrize(
    ("found", "is_copied"),
    [
        ({"free_bytes": 490}, False),
        ({"free_bytes": 489}, True),
        ({"host_free_bytes": 2100}, False),
        ({"host_free_bytes": 2200}, True),
        ({"total_bytes": 1001}, True),
        ({"can_grow": True}, True),
    ],
)
def test_only_a_significant_change_of_usage_is_stored(found, is_copied):
    before = {"total_bytes": 1000, "free_bytes": 500, "host_free_bytes": 2000}
    stored = PoolUsage(**before)
    status.update_usage(stored, PoolUsage(**before | found))
    assert stored == PoolUsage(**before | found if is_copied else before)


@pytest.mark.parametrize("seed", range(20))
def test_the_recorded_snapshot_exists_after_any_sequence_of_changes(seed):
    """`disks` has each node's newest snapshot. The decisions see only the volume's status."""
    rng, made, disks = random.Random(seed), cluster(), {"b": "s1"}
    volume, stored = made.volume, made.volume.standby
    for step in range(200):
        before, key = deepcopy(stored), rng.choice("abcd")
        source, receiver = volume.node_ids[0], status.receiver_id(volume)
        match rng.choice(("assign", "round", "release", "move")):
            case "assign" if key != source:
                list(status.assign(volume, made.nodes[key], NOW_MS))
            case "round" if receiver:
                disks[receiver] = f"round{step}"
                snapshot = StandbySnapshot(id=disks[receiver])
                list(status.store_snapshot(volume, made.nodes[receiver], snapshot, NOW_MS))
            case "release" if may_release(volume, key, made.nodes):
                disks.pop(key, None)
                stored.pool_node_ids.remove(key)
            case "move":
                volume.node_ids[:] = [key]
        follow(made)

        assert volume.node_ids[0] not in (stored.node_id, stored.next_node_id)
        assert disks.keys() <= set(stored.pool_node_ids)
        if stored.snapshot.id:
            assert disks[stored.node_id] == stored.snapshot.id
        elif before.snapshot.id:
            assert volume.node_ids[0] == before.node_id, "only a promotion uses up the copy"
        if stored.node_id and (volume.node_ids[0], stored.node_id) != (source, before.node_id):
            assert stored.epoch > before.epoch
