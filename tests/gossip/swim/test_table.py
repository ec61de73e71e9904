"""The endpoint table converges regardless of the order of updates."""

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.cluster.gossip_profile import DEFAULT
from swarmpy.gossip.swim.context import SwimContext
from swarmpy.gossip.swim.events import EndpointChanged, EndpointHidden, EndpointRemoved
from swarmpy.gossip.swim.gossip import Gossip
from swarmpy.gossip.swim.table import EndpointTable
from swarmpy.pb.gossip_pb2 import (
    GOSSIP_HEALTH_UNHEALTHY,
    GOSSIP_STATE_ALIVE,
    GOSSIP_STATE_DEAD,
    GossipEndpoint,
    GossipPacket,
)
from tests.gossip.swim.helpers import entry, member_info, node, packet, update_for

ENTRIES = st.builds(
    lambda task, owner, epoch, sequence, removed: entry(
        task, owner, epoch, sequence, removed=removed
    ),
    st.sampled_from(["t1", "t2", "t3"]),
    st.sampled_from(["a", "b"]),
    st.integers(1, 3),
    st.integers(1, 3),
    st.booleans(),
)


def table(entries: list[GossipEndpoint]) -> EndpointTable:
    result = EndpointTable(SwimContext(member_info("me"), DEFAULT, random.Random(1), 0.0))
    for endpoint in entries:
        result.merge(endpoint, 0.0)
    return result


@given(st.lists(ENTRIES, max_size=8), st.randoms())
def test_merging_is_commutative_associative_and_idempotent(
    entries: list[GossipEndpoint], rng: random.Random
) -> None:
    again = entries + entries[: len(entries) // 2]
    rng.shuffle(again)
    one, two = table(entries), table(again)
    assert one.checksum == two.checksum
    assert [one.get(("net", t)) for t in ("t1", "t2", "t3")] == [
        two.get(("net", t)) for t in ("t1", "t2", "t3")
    ]


@given(st.lists(ENTRIES, max_size=8), st.lists(ENTRIES, max_size=8))
def test_two_halves_merged_are_the_whole(
    left: list[GossipEndpoint], right: list[GossipEndpoint]
) -> None:
    whole, merged = table(left + right), table(right)
    for task in ("t1", "t2", "t3"):
        endpoint = table(left).get(("net", task))
        if endpoint is not None:
            merged.merge(endpoint, 0.0)
    assert whole.checksum == merged.checksum


@given(st.lists(ENTRIES, max_size=12))
def test_a_version_never_goes_back(entries: list[GossipEndpoint]) -> None:
    result = table([])
    for endpoint in entries:
        before = result.get(("net", endpoint.task_id))
        result.merge(endpoint, 0.0)
        after = result.get(("net", endpoint.task_id))
        assert after is not None
        if before is not None:
            ranks = [(e.version.epoch, e.version.sequence) for e in (before, after)]
            assert ranks[0] <= ranks[1]


@pytest.mark.parametrize(
    ("old", "new", "holds"),
    [
        pytest.param((1, 2), (1, 3), "new", id="a-later-sequence"),
        pytest.param((1, 3), (1, 2), "old", id="an-earlier-sequence"),
        pytest.param((1, 9), (2, 1), "new", id="a-later-epoch"),
        pytest.param((2, 1), (1, 9), "old", id="an-earlier-epoch"),
    ],
)
def test_epoch_counts_before_sequence(
    old: tuple[int, int], new: tuple[int, int], holds: str
) -> None:
    entries = {"old": entry("t", "a", *old), "new": entry("t", "a", *new)}
    assert table(list(entries.values())).get(("net", "t")) == entries[holds]


def test_equal_tables_have_equal_hashes_and_others_do_not() -> None:
    same = entry("t", "a")
    other = entry("t", "a")
    other.health = GOSSIP_HEALTH_UNHEALTHY
    assert table([same]).checksum == table([entry("t", "a")]).checksum != table([other]).checksum


def deliver(gossip: Gossip, *endpoints: GossipEndpoint, now: float = 0.0) -> None:
    gossip.receive(GossipPacket(sender_id="a", endpoints=endpoints), now)


def visible_tasks(gossip: Gossip) -> list[str]:
    return sorted(endpoint.task_id for endpoint in gossip.endpoints())


def test_a_death_hides_endpoints_and_recovery_shows_them_at_once() -> None:
    gossip = node("a", "b", "x")
    deliver(gossip, entry("t", "x"), entry("u", "b"))
    before = gossip.table_hash
    gossip.receive(packet(update_for(GOSSIP_STATE_DEAD, "x")), 1.0)
    assert visible_tasks(gossip) == ["u"]
    assert EndpointHidden(("net", "t")) in gossip.events()
    assert gossip.table_hash == before
    gossip.receive(packet(update_for(GOSSIP_STATE_ALIVE, "x", 1, 1)), 2.0)
    assert visible_tasks(gossip) == ["t", "u"]
    assert EndpointChanged(entry("t", "x")) in gossip.events()


def test_an_endpoint_is_hidden_until_its_owner_is_known() -> None:
    gossip = node("a")
    deliver(gossip, entry("t", "stranger"))
    assert visible_tasks(gossip) == []
    gossip.receive(packet(update_for(GOSSIP_STATE_ALIVE, "stranger")), 1.0)
    assert visible_tasks(gossip) == ["t"]


def test_changes_to_hidden_endpoints_appear_when_the_owner_recovers() -> None:
    gossip = node("a", "x")
    deliver(gossip, entry("t", "x"), entry("u", "x"))
    gossip.receive(packet(update_for(GOSSIP_STATE_DEAD, "x")), 1.0)
    deliver(gossip, entry("t", "x", sequence=2, removed=True), entry("v", "x", sequence=3))
    gossip.receive(packet(update_for(GOSSIP_STATE_ALIVE, "x", 1, 1)), 2.0)
    assert visible_tasks(gossip) == ["u", "v"]


def test_a_tombstone_outlives_all_copies_of_its_endpoint() -> None:
    result = table([entry("t", "a"), entry("u", "b")])
    result.show("b")
    result.merge(entry("t", "a", sequence=2, removed=True), 0.0)
    result.reap(DEFAULT.hidden_s + 1)
    assert result.get(("net", "t")) is None, "its owner was never up"
    result.merge(entry("u", "b", sequence=2, removed=True), 10.0)
    result.reap(10.0 + DEFAULT.tombstone_s)
    assert result.get(("net", "u")) is not None
    result.reap(11.0 + DEFAULT.tombstone_s)
    assert result.get(("net", "u")) is None
    assert result.checksum == 0


def test_entries_of_an_expired_owner_are_rejected_until_it_is_up() -> None:
    result = table([entry("t", "a")])
    result.reap(DEFAULT.hidden_s + 1)
    assert not result.merge(entry("t", "a", sequence=2), 0.0)
    result.show("a")
    assert result.merge(entry("t", "a", sequence=2), 0.0)


def test_forgetting_a_node_drops_all_it_owns() -> None:
    gossip = node("a", "x")
    deliver(gossip, entry("t", "x"))
    gossip.forget("x", 1.0)
    assert visible_tasks(gossip) == []
    assert EndpointRemoved(("net", "t")) in gossip.events()
    deliver(gossip, entry("t", "x", sequence=5), now=2.0)
    assert gossip.table_hash == 0


# --- local endpoints


def written(gossip: Gossip) -> list[tuple[str, int, int]]:
    return sorted((e.task_id, e.version.epoch, e.version.sequence) for e in gossip.endpoints())


def test_only_real_changes_get_a_new_version() -> None:
    gossip = node("a")
    gossip.put(entry("t"), 0.0)
    gossip.put(entry("t"), 0.0)
    gossip.put(entry("u"), 0.0)
    assert written(gossip) == [("t", 5, 1), ("u", 5, 2)]
    gossip.remove(("net", "t"), 0.0)
    gossip.remove(("net", "t"), 0.0)
    gossip.put(entry("t"), 0.0)
    assert written(gossip) == [("t", 5, 4), ("u", 5, 2)]


def test_endpoints_of_an_earlier_epoch_stay_until_settle() -> None:
    gossip = node("a")
    deliver(gossip, entry("kept", "me", 4, 1), entry("gone", "me", 4, 2))
    gossip.put(entry("kept"), 1.0)
    assert visible_tasks(gossip) == ["gone", "kept"]
    gossip.settle(2.0)
    assert visible_tasks(gossip) == ["kept"]


def test_foreign_entries_in_the_local_nodes_name_are_overwritten() -> None:
    gossip = node("a")
    gossip.put(entry("t"), 0.0)
    gossip.settle(0.0)
    deliver(gossip, entry("t", "me", 5, 9), entry("ghost", "me", 4, 2), now=1.0)
    assert written(gossip) == [("t", 5, 10)]


def test_only_the_owner_can_remove_an_endpoint() -> None:
    gossip = node("a", "x")
    deliver(gossip, entry("t", "x"))
    gossip.remove(("net", "t"), 1.0)
    gossip.settle(1.0)
    assert visible_tasks(gossip) == ["t"]
