"""Which histories in a repository make a restore ask, and which snapshots belong to each."""

import pytest

from swarmpy.core.storage.backups.snapshots import Snapshot
from swarmpy.core.storage.recovery.histories import ambiguous, histories, rivals
from swarmpy.core.storage.recovery.standby_copies import consistent_snapshot
from swarmpy.core.storage.recovery.volume_restore import NoSnapshot, choose_snapshot
from swarmpy.pb.objects_pb2 import Volume

DAY_MS = 86_400_000


def timeline(text):
    """One letter per day names the owner: a capital is a state, and a small one a volume."""
    return [
        Snapshot(
            f"{letter}{day}",
            (day + 1) * DAY_MS,
            {"swarm": "s", "owner": letter.lower()}
            | ({"key": "k"} if letter.isupper() else {"volume-id": "v"}),
            f"host-{letter.lower()}",
        )
        for day, letter in enumerate(text)
    ]


@pytest.mark.parametrize(
    ("text", "chosen", "days", "expected"),
    [
        pytest.param("AaA", "a", 0, "", id="one swarm"),
        pytest.param("AaBbCc", "c", 0, "", id="successive restores"),
        pytest.param("ABAB", "b", 0, "a", id="both write"),
        pytest.param("ABbA", "a", 0, "b", id="the original writes last"),
        pytest.param("ABba", "b", 0, "a", id="only a volume of the original is newer"),
        pytest.param("AbA", "a", 0, "b", id="the trial saved no state"),
        pytest.param("ABACc", "c", 0, "", id="a restore after the choice"),
        pytest.param("ABACB", "b", 0, "ac", id="the trial still runs"),
        pytest.param("AB" + "A" * 8, "a", 0, "", id="the trial ended over a week ago"),
        pytest.param("ABA" + "B" * 9, "b", 0, "a", id="a trial that outlives the original"),
        pytest.param("ABAB", "a", 1, "", id="--at before the trial"),
        pytest.param("ABAB", "b", 2, "a", id="--at during the trial"),
    ],
)
def test_only_histories_that_overlap_are_rivals(text, chosen, days, expected):
    found = {one.owner_id: one for one in histories(timeline(text), "k", days * DAY_MS)}
    assert "".join(one.owner_id for one in rivals(found.values(), found[chosen])) == expected


def test_the_error_lists_each_history_with_its_times_host_and_flag():
    lines = ambiguous(histories(timeline("AABcba"), "k")[::-1]).message.splitlines()[1:]
    assert [line.split(" on ")[1] for line in lines] == [
        "host-a: --snapshot A1",
        "host-b: --snapshot B2",
        "host-c: no state with this key",
    ]
    assert "1970-01-02" in lines[0]
    assert "1970-01-07" in lines[0]


@pytest.mark.parametrize(
    ("text", "owner", "expected"),
    [("AaBbab", "a", "a4"), ("AaBbab", "b", "b5"), ("AaBa", "b", "a1"), ("ABb", "a", None)],
)
def test_a_volume_never_gets_a_snapshot_of_another_history(text, owner, expected):
    snapshots = timeline(text)
    [start_ms] = [one.first_ms for one in histories(snapshots, "k") if one.owner_id == owner]
    restore = {"is_automatic": True, "owner_id": owner, "history_start_ms": start_ms}
    volume = Volume(id="v", restore=restore)
    if expected is None:
        with pytest.raises(NoSnapshot):
            choose_snapshot(snapshots, volume, "s")
    else:
        assert choose_snapshot(snapshots, volume, "s").id == expected


def test_a_volume_gets_the_snapshot_that_it_took_after_another_stack_adopted_it():
    snapshots = [
        Snapshot(namespace, at_ms, {"namespace": namespace, "volume-id": volume_id, "owner": "a"})
        for at_ms, (namespace, volume_id) in enumerate([("old", "v"), ("new", "v"), ("other", "w")])
    ]
    for is_automatic in (True, False):
        restore = {"is_automatic": is_automatic, "owner_id": "a", "namespace": "old"}
        assert choose_snapshot(snapshots, Volume(id="v", restore=restore), "s").id == "new"


def test_a_volume_without_its_own_snapshot_is_told_of_those_of_its_predecessor():
    earlier = Snapshot("1", 1, {"namespace": "shop", "volume-id": "earlier"})
    volume = Volume(id="v", restore={"is_automatic": True, "namespace": "shop", "source": "data"})
    with pytest.raises(NoSnapshot, match="swarmpy volume restore data"):
        choose_snapshot([earlier], volume, "s")


def test_the_standby_copies_of_a_group_are_from_one_round():
    pools = [["r1", "r2"], ["r1"], ["r3", "r4"]]
    assert [consistent_snapshot(own, pools) for own in pools] == ["r1", "r1", "r4"]
