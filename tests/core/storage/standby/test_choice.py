"""Which node is the standby of a group of volumes, and when a round is due."""

import pytest

from swarmpy.core.storage.standby.choice import (
    FORMER_SOURCE_WAIT_MS,
    REBUILD_AFTER_MS,
    UNFIT_GRACE_MS,
    NodeHistory,
    choose,
    due_at_ms,
)
from swarmpy.core.storage.standby.status import NO_PROBLEM
from swarmpy.pb.types_pb2 import AVAILABILITY_DRAIN
from tests.core.storage.standby.builders import (
    NOW_MS,
    SOURCE_IS_IN_DOUBT,
    cases,
    cluster,
    connecting,
    down,
    mounted,
    removed,
    volume,
    with_description,
    with_policy,
    with_status,
    with_volume,
)

NO_STANDBY = with_status(node_id="", snapshot=None, pool_node_ids=["a"])
NO_SNAPSHOT = with_status(snapshot=None)
B_IS_UNFIT = mounted("data", constraints=["node.hostname != b"])


def chosen(*changes, **history):
    made = cluster(*changes)
    return choose(made.volume, made.state(), NodeHistory(**history))


def chosen_id(*changes, **history):
    node = chosen(*changes, **history).node
    return None if node is None else node.id


def drained(node_id):
    return lambda made: setattr(made.nodes[node_id].spec, "availability", AVAILABILITY_DRAIN)


def test_a_working_standby_stays():
    choice = chosen(with_status(node_id="d"))
    assert (choice.node.id, choice.problem, choice.is_source_usable) == ("d", NO_PROBLEM, True)


@pytest.mark.parametrize("doubt", **cases(SOURCE_IS_IN_DOUBT))
def test_nothing_is_copied_while_the_source_is_in_doubt(doubt):
    choice = chosen(doubt)
    assert (choice.node, choice.is_source_usable) == (None, False)


def test_nothing_is_copied_while_another_volume_of_the_group_is_missing():
    choice = chosen(
        mounted("data", "log"), lambda made: setattr(made.volumes[1], "missing", "it was removed")
    )
    assert choice.node is None
    assert "volume log is missing" in choice.problem.error


def test_a_lost_source_is_reported_with_what_can_be_done():
    assert "swarmpy node what-if a" in chosen(down("a")).problem.remedy
    assert "no standby copy" in chosen(down("a"), NO_SNAPSHOT).problem.error
    assert chosen(connecting("a")).problem is None


@pytest.mark.parametrize(
    ("change", "cause"),
    **cases(
        {
            "is down": (down("b"), "is down"),
            "is drained": (drained("b"), "cannot take tasks"),
            "fails a constraint": (B_IS_UNFIT, "cannot run data"),
            "has no btrfs": (with_description("b", snapshots_error="no btrfs"), "no btrfs"),
            "has other data": (with_volume(candidate_node_ids=["b"]), "already has data"),
            "keeps the copy from before a move": (
                with_volume(copies=[{"node_id": "b", "has_volume": True}]),
                "previous copy",
            ),
            "has not set its data aside": (
                with_status(diverged=[{"node_id": "b"}]),
                "previous copy",
            ),
        }
    ),
)
def test_an_unsuitable_node_is_never_chosen(change, cause):
    assert chosen_id(NO_STANDBY) == "b"
    assert chosen_id(NO_STANDBY, change) == "c"
    alone = chosen(NO_STANDBY, change, removed("c", "d"))
    assert alone.node is None
    assert cause in alone.problem.error


def test_the_source_is_never_its_own_standby():
    choice = chosen(NO_STANDBY, removed("b", "c", "d"))
    assert (choice.node, choice.problem.remedy) == (None, "add a node")


def test_no_problem_is_reported_while_a_candidate_is_connecting():
    choice = chosen(NO_STANDBY, connecting("b"), removed("c", "d"))
    assert (choice.node, choice.problem) == (None, None)


def test_a_node_that_works_comes_first_then_one_with_a_pool_then_one_with_few_copies():
    def other_copy_on_b(made):
        made.volumes.append(volume("other"))

    pool_on_b = with_status(pool_node_ids=["a", "b"])
    assert chosen_id(NO_STANDBY, other_copy_on_b) == "c"
    assert chosen_id(NO_STANDBY, other_copy_on_b, pool_on_b) == "b"
    assert chosen_id(NO_STANDBY, pool_on_b, failing_since_ms={"b": NOW_MS}) == "c"


def since(node_id, ago_ms):
    return {node_id: NOW_MS - ago_ms}


@pytest.mark.parametrize(
    ("changes", "history", "expected"),
    **cases(
        {
            "briefly down": ([down("b", REBUILD_AFTER_MS - 1)], {}, "b"),
            "down for long": ([down("b", REBUILD_AFTER_MS)], {}, "c"),
            "down without a copy": ([down("b"), NO_SNAPSHOT], {}, "c"),
            "down without a replacement": (
                [down("b", REBUILD_AFTER_MS), removed("c", "d")],
                {},
                "b",
            ),
            "connecting": ([connecting("b")], {}, "b"),
            "briefly failing": ([], {"failing_since_ms": since("b", REBUILD_AFTER_MS - 1)}, "b"),
            "failing for long": ([], {"failing_since_ms": since("b", REBUILD_AFTER_MS)}, "c"),
            "briefly unfit": (
                [B_IS_UNFIT],
                {"unfit_since_ms": since("b", UNFIT_GRACE_MS - 1)},
                "b",
            ),
            "unfit for long": ([B_IS_UNFIT], {"unfit_since_ms": since("b", UNFIT_GRACE_MS)}, "c"),
            "unfit without a copy": ([B_IS_UNFIT, NO_SNAPSHOT], {}, "c"),
            "drained": ([drained("b")], {}, "c"),
            "back before its successor has a copy": ([with_status(next_node_id="c")], {}, "b"),
            "still down while its successor receives": (
                [down("b", REBUILD_AFTER_MS), with_status(next_node_id="d")],
                {},
                "d",
            ),
        }
    ),
)
def test_a_standby_with_a_copy_is_replaced_only_after_a_grace_period(changes, history, expected):
    assert chosen_id(*changes, **history) == expected


def test_the_grace_period_of_an_unfit_standby_is_carried_to_the_next_choice():
    assert chosen(B_IS_UNFIT).unfit_since_ms == since("b", 0)
    assert chosen(B_IS_UNFIT, unfit_since_ms=since("b", 5)).unfit_since_ms == since("b", 5)
    assert chosen(unfit_since_ms=since("b", 5)).unfit_since_ms == {}


def test_an_unusable_standby_is_reported_until_its_successor_has_a_copy():
    error = chosen(down("b", REBUILD_AFTER_MS)).problem.error
    assert "node b is down" in error
    assert "being made on c" in error


@pytest.mark.parametrize(
    ("ago_ms", "changes", "expected"),
    [
        (FORMER_SOURCE_WAIT_MS - 1, [], None),
        (FORMER_SOURCE_WAIT_MS, [], "c"),
        (0, [down("b")], "c"),
    ],
)
def test_a_connected_former_source_is_awaited_to_save_a_full_copy(ago_ms, changes, expected):
    failed_over = with_status(
        pool_node_ids=["a", "b"], diverged=[{"node_id": "b"}], since_ms=NOW_MS - ago_ms
    )
    assert chosen_id(NO_STANDBY, failed_over, *changes) == expected


def test_volumes_that_are_connected_by_tasks_share_their_standby():
    choice = chosen(mounted("log", "data"), mounted("log", "cache"), mounted("other"))
    assert [row.id for row in choice.volumes] == ["cache", "data", "log"]


def test_a_volume_of_the_group_without_a_standby_is_reported():
    choice = chosen(mounted("data", "log"), lambda made: made.volumes[1].spec.ClearField("standby"))
    assert ([row.id for row in choice.volumes], choice.node.id) == (["data"], "b")
    assert "volume log, which has no standby copy" in choice.problem.error


@pytest.mark.parametrize(
    ("change", "expected_ms"),
    **cases(
        {
            "after the default interval": (with_policy(), NOW_MS + 20_000),
            "after the shortest interval": (with_policy(interval_s=12), NOW_MS + 2_000),
            "at once without a snapshot": (NO_SNAPSHOT, 0),
            "at once if the snapshots differ": (with_status(snapshot={"id": "s0"}), 0),
            "at once for a successor": (with_status(next_node_id="c"), 0),
            "at once if the clock was set back": (
                with_status(snapshot={"id": "s1", "taken_at_ms": NOW_MS + 1}),
                0,
            ),
        }
    ),
)
def test_when_the_next_round_of_a_group_is_due(change, expected_ms):
    assert due_at_ms(cluster(mounted("data", "log"), change).volumes, NOW_MS) == expected_ms
