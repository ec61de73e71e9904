"""Which copies of a volume may be set aside or deleted."""

import pytest

from swarmpy.core.storage.standby.leftovers import (
    is_former_source,
    may_demote,
    may_release,
    may_remove_diverged,
    prune_diverged,
)
from swarmpy.errors import WrongState
from swarmpy.pb.standby_pb2 import VOLUME_STORAGE_DIRECTORY, DivergedCopy
from swarmpy.pb.volume_move_pb2 import MOVE_PHASE_COMPLETED
from tests.core.storage.standby.builders import (
    SOURCE_IS_IN_DOUBT,
    SOURCE_IS_LOST,
    cases,
    cluster,
    connecting,
    down,
    moving,
    node,
    removed,
    unwanted,
    with_status,
    with_volume,
)

REMOVING = with_volume(removing=True)
POOL_ON_C = with_status(pool_node_ids=["a", "b", "c"])


def diverged(**fields):
    """Node `c` was the source before a failover."""
    return with_status(diverged=[DivergedCopy(node_id="c", hostname="c", **fields)])


def rejoined(made):
    """The host of node `c` has joined again as node `c2`."""
    del made.nodes["c"]
    made.nodes["c2"] = node("c2")
    made.nodes["c2"].description.hostname = "c"


SET_ASIDE = diverged(path="/diverged")
PRUNED = diverged(path="/diverged", obsolete=True)


@pytest.mark.parametrize(
    ("changes", "former"),
    **cases(
        {
            "no failover": ([], []),
            "not set aside yet": ([diverged()], ["c"]),
            "set aside": ([SET_ASIDE], []),
            "its host has joined again": ([diverged(), rejoined], ["c2"]),
            "its host is gone": ([diverged(), removed("c")], []),
        }
    ),
)
def test_a_node_is_a_former_source_until_it_has_set_its_data_aside(changes, former):
    made = cluster(*changes)
    nodes = made.nodes
    assert [key for key in nodes if is_former_source(made.volume, nodes[key], nodes)] == former


@pytest.mark.parametrize(
    ("change", "expected"),
    **cases(
        {
            "it has returned": (diverged(), True),
            "its host has joined again": (rejoined, True),
            "it was the target of a finished move": (moving(MOVE_PHASE_COMPLETED, to="c"), True),
            "another node is the target of a move": (moving(to="b"), True),
            "already set aside": (SET_ASIDE, False),
            "it is down": (down("c"), False),
            "it has left": (removed("c"), False),
            "it is the source again": (with_volume(node_ids=["c"]), False),
            "it is about to be the source again": (moving(to="c"), False),
        }
    ),
)
def test_a_former_source_is_demoted_unless_its_data_is_in_use(change, expected):
    made = cluster(diverged(), change)
    assert may_demote(made.volume, made.volume.standby.diverged[0], made.nodes) is expected


def test_pruning_marks_every_diverged_copy():
    made = cluster(with_status(diverged=[{"node_id": "c", "path": "/old"}, {"node_id": "d"}]))
    prune_diverged(made.volume, made.nodes)
    assert [copy.obsolete for copy in made.volume.standby.diverged] == [True, True]


@pytest.mark.parametrize("loss", **cases(SOURCE_IS_LOST))
def test_pruning_is_refused_while_the_source_is_lost(loss):
    made = cluster(SET_ASIDE, loss)
    with pytest.raises(WrongState, match="'data' may still be needed"):
        prune_diverged(made.volume, made.nodes)
    assert made.volume == cluster(SET_ASIDE, loss).volume


def removes_diverged(*changes):
    made = cluster(*changes)
    return may_remove_diverged(made.volume, made.volume.standby.diverged[0], made.nodes)


@pytest.mark.parametrize(
    ("changes", "expected"),
    **cases(
        {
            "pruned": ([PRUNED], True),
            "pruned, and its host has joined again": ([PRUNED, rejoined], True),
            "the volume is being removed": ([SET_ASIDE, REMOVING], True),
            "the volume is being removed without its source": (
                [SET_ASIDE, REMOVING, down("a")],
                True,
            ),
            "not pruned": ([SET_ASIDE], False),
            "not pruned, and no standby is wanted": ([SET_ASIDE, unwanted], False),
            "not set aside yet": ([diverged(obsolete=True), REMOVING], False),
            "its node is down": ([PRUNED, down("c")], False),
            "its node has left": ([PRUNED, removed("c")], False),
        }
    ),
)
def test_a_diverged_copy_is_deleted_only_on_request(changes, expected):
    assert removes_diverged(*changes) is expected


@pytest.mark.parametrize("doubt", **cases(SOURCE_IS_IN_DOUBT))
def test_a_pruned_copy_is_kept_while_the_source_is_in_doubt(doubt):
    assert not removes_diverged(PRUNED, doubt)


def releasing(*changes):
    """Return the nodes that are to delete their snapshots. `c` is an earlier standby."""
    made = cluster(POOL_ON_C, *changes)
    return [key for key in "abcd" if may_release(made.volume, key, made.nodes)]


NO_STANDBY = with_status(node_id="", snapshot=None)


@pytest.mark.parametrize(
    ("changes", "expected"),
    **cases(
        {
            "the standby has a complete copy": ([], ["c"]),
            "the standby has no complete copy yet": ([with_status(snapshot=None)], []),
            "the standby is being replaced": ([with_status(next_node_id="d")], []),
            "it is the next standby": ([with_status(next_node_id="c"), unwanted], []),
            "a move has a copy on it": ([with_volume(copies=[{"node_id": "c"}])], []),
            "it has yet to set its data aside": ([diverged()], []),
            "it has set its data aside": ([SET_ASIDE], ["c"]),
            "it is down": ([down("c")], []),
            "it is connecting": ([connecting("c")], []),
            "it has left": ([removed("c")], []),
            "no standby is wanted": ([unwanted, NO_STANDBY], ["b", "c"]),
            "the data is in a directory again": (
                [unwanted, NO_STANDBY, with_volume(storage=VOLUME_STORAGE_DIRECTORY)],
                ["a", "b", "c"],
            ),
            "the volume is being removed": ([REMOVING, NO_STANDBY], ["b", "c"]),
            "the volume is being removed without its source": (
                [REMOVING, NO_STANDBY, down("a")],
                ["b", "c"],
            ),
            "the source has removed the volume": (
                [REMOVING, NO_STANDBY, with_volume(node_ids=[])],
                ["a", "b", "c"],
            ),
        }
    ),
)
def test_snapshots_are_deleted_only_where_nothing_needs_them(changes, expected):
    assert releasing(*changes) == expected


@pytest.mark.parametrize("doubt", **cases(SOURCE_IS_IN_DOUBT))
def test_no_snapshot_is_deleted_while_the_source_is_in_doubt(doubt):
    assert releasing(doubt) == []
    assert releasing(unwanted, NO_STANDBY, doubt) == []
