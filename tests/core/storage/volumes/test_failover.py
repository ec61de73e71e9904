"""When a failover without its source is refused, and when a standby has the last copy."""

from dataclasses import replace

import pytest

from swarmpy.core.storage.volumes.failover import begin_failover, check_not_last_copy
from swarmpy.errors import AlreadyExists, InUse, WrongState
from tests.core.storage.standby.builders import (
    armed,
    cases,
    cluster,
    down,
    mounted,
    removed,
    with_status,
    with_volume,
)


def fail_over(made, *, force):
    move, _ = begin_failover(made.volume, made.state(), "move1", force=force)
    return move.target_node_id


@pytest.mark.parametrize(
    ("change", "error"),
    **cases(
        {
            "no snapshot": (with_status(snapshot=None), WrongState),
            "other data": (with_volume(candidate_node_ids=["b"]), AlreadyExists),
            "restore": (with_volume(hold={"purpose": "restore"}), InUse),
        }
    ),
)
def test_even_a_forced_failover_is_refused(change, error):
    made = cluster(mounted("data"), down("a"))
    assert fail_over(made, force=True) == "b"
    change(made)
    with pytest.raises(error):
        fail_over(made, force=True)


@pytest.mark.parametrize(
    ("changes", "remedy"),
    [
        ((), "wait until"),
        ((down("a"),), "node what-if"),
        ((removed("a"),), "machine add --replace"),
    ],
)
def test_without_a_standby_the_remedy_depends_on_the_source(changes, remedy):
    made = cluster(with_status(node_id="", snapshot=None), *changes)
    with pytest.raises(WrongState, match="no standby node") as refusal:
        fail_over(made, force=True)
    assert remedy in refusal.value.remedy


def test_copies_from_different_times_need_force():
    made = cluster(mounted("data", "log"), down("a"), armed)
    data, log = made.volumes
    log.spec.standby.CopyFrom(data.spec.standby)
    log.standby.CopyFrom(data.standby)
    assert fail_over(made, force=False) == "b"
    log.standby.snapshot.id = "s0"
    with pytest.raises(WrongState, match="different times"):
        fail_over(made, force=False)
    assert fail_over(made, force=True) == "b"


@pytest.mark.parametrize("loss", [down("a"), removed("a"), with_volume(missing="it was removed")])
def test_the_node_with_the_last_copy_cannot_be_removed(loss):
    made = cluster()
    check_not_last_copy(made.nodes["b"], made.volumes, made.nodes)
    loss(made)
    with pytest.raises(InUse, match="standby copy"):
        check_not_last_copy(made.nodes["b"], made.volumes, made.nodes)


def test_a_failover_from_a_removed_node_records_its_hostname():
    """Without it, the host's outdated copy is not set aside when it joins again."""
    made = cluster()
    former = made.nodes.pop("a")
    former.description.hostname = "host-a"
    state = replace(made.state(), former_nodes=[former])
    move, _ = begin_failover(made.volume, state, "move1", force=True)
    assert move.source_hostname == "host-a"
