"""A member's state depends on (epoch, incarnation), not on the order of messages."""

import itertools

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.cluster.gossip_profile import DEFAULT
from swarmpy.gossip.swim import fingerprint
from swarmpy.gossip.swim.events import MemberDead, MemberLeft, MemberRecovered
from swarmpy.gossip.swim.gossip import Gossip
from swarmpy.pb.gossip_pb2 import (
    GOSSIP_STATE_ALIVE,
    GOSSIP_STATE_DEAD,
    GOSSIP_STATE_LEFT,
    GOSSIP_STATE_SUSPECT,
    GossipDigest,
    GossipFrame,
    GossipPacket,
    GossipPing,
    GossipState,
)
from tests.gossip.swim.helpers import entry, member_info, node, packet, run, state_of, update_for

ALIVE, SUSPECT = GOSSIP_STATE_ALIVE, GOSSIP_STATE_SUSPECT
DEAD, LEFT = GOSSIP_STATE_DEAD, GOSSIP_STATE_LEFT


@pytest.mark.parametrize(
    ("first", "second", "state"),
    [
        pytest.param((ALIVE, 1, 3), (SUSPECT, 1, 3), SUSPECT, id="suspect-at-the-same-version"),
        pytest.param((ALIVE, 1, 3), (SUSPECT, 1, 2), ALIVE, id="stale-suspicion"),
        pytest.param((SUSPECT, 1, 3), (ALIVE, 1, 3), SUSPECT, id="no-refutation"),
        pytest.param((SUSPECT, 1, 3), (ALIVE, 1, 4), ALIVE, id="a-refutation"),
        pytest.param((DEAD, 1, 3), (ALIVE, 1, 3), DEAD, id="the-dead-stay-dead"),
        pytest.param((DEAD, 1, 3), (ALIVE, 1, 4), ALIVE, id="refuted-death"),
        pytest.param((DEAD, 1, 9), (ALIVE, 2, 0), ALIVE, id="higher-epoch"),
        pytest.param((ALIVE, 2, 0), (DEAD, 1, 9), ALIVE, id="death-in-a-lower-epoch"),
        pytest.param((LEFT, 1, 3), (SUSPECT, 1, 3), LEFT, id="left-is-not-suspected"),
        pytest.param((LEFT, 1, 3), (ALIVE, 1, 4), ALIVE, id="rejoin-after-leave"),
    ],
)
def test_the_higher_version_wins_and_then_the_worse_state(
    first: tuple[GossipState.ValueType, int, int],
    second: tuple[GossipState.ValueType, int, int],
    state: GossipState.ValueType,
) -> None:
    gossip = node("a", "b", "c", "x")
    gossip.receive(packet(update_for(first[0], "x", *first[1:])), 1.0)
    gossip.receive(packet(update_for(second[0], "x", *second[1:])), 1.0)
    assert state_of(gossip, "x") == state


@given(
    st.lists(
        st.tuples(st.sampled_from([ALIVE, DEAD, LEFT]), st.integers(1, 2), st.integers(0, 2)),
        min_size=1,
        max_size=5,
    )
)
def test_the_final_state_is_independent_of_message_order(
    updates: list[tuple[GossipState.ValueType, int, int]],
) -> None:
    ends = set()
    for order in itertools.islice(itertools.permutations(updates), 24):
        gossip = node("a", "b", "x")
        for state, epoch, incarnation in order:
            gossip.receive(packet(update_for(state, "x", epoch, incarnation)), 1.0)
        ends.add((state_of(gossip, "x"), gossip.alive))
    assert len(ends) == 1


@pytest.mark.parametrize("state", [SUSPECT, DEAD, LEFT])
def test_a_node_refutes_updates_about_itself_with_a_higher_incarnation(
    state: GossipState.ValueType,
) -> None:
    gossip = node("a", "b")
    gossip.receive(packet(update_for(state, "me", 5, 7)), 1.0)
    assert (gossip.me.epoch, gossip.me.incarnation) == (5, 8)
    assert gossip.health == 1
    assert update_for(ALIVE, "me", 5, 8) in [r for p in run(gossip, 1.0, 2.0) for r in p.rumours]


def test_a_stale_update_about_the_local_node_is_not_refuted() -> None:
    gossip = node("a", "b")
    gossip.receive(packet(update_for(DEAD, "me", 4, 99)), 1.0)
    assert (gossip.me.epoch, gossip.me.incarnation) == (5, 0)


def test_a_node_raises_its_epoch_above_one_that_peers_know() -> None:
    gossip = node("a")
    gossip.put(entry("t"), 0.0)
    gossip.receive(packet(update_for(ALIVE, "me", 9, 2)), 1.0)
    assert gossip.me.epoch == 10
    assert [e.version.epoch for e in gossip.endpoints()] == [10]


def test_a_leaving_node_does_not_refute_and_is_marked_as_left() -> None:
    gossip, other = node("a"), node("me", me="a")
    other.receive(packet(update_for(ALIVE, "me", 5, 0), sender="me"), 0.0)
    gossip.leave(1.0)
    gossip.receive(packet(update_for(DEAD, "me", 5, 0)), 1.0)
    for sent in run(gossip, 1.0, 2.0):
        other.receive(sent, 2.0)
    assert state_of(other, "me") == LEFT
    assert MemberLeft("me") in other.events()


def suspect(
    gossip: Gossip, name: str, *sources: str, now: float = 1.0, refused: bool = False
) -> None:
    for source in sources:
        update = update_for(SUSPECT, name, 1, 0, source, refused=refused)
        gossip.receive(packet(update, sender=source), now)


def test_a_suspicion_that_others_confirm_ends_early_and_certain() -> None:
    gossip = node(*"abcdefghij", "x")
    suspect(gossip, "x", "a", "b", "c")
    gossip.tick(1.0)
    end = 1.0 + DEFAULT.suspicion_bounds(gossip.alive).silent_s
    run(gossip, 1.0, end - 0.01)
    assert state_of(gossip, "x") == SUSPECT
    run(gossip, end - 0.01, end + 0.01)
    assert MemberDead("x", certain=True) in gossip.events()


def test_refusals_seen_only_by_peers_do_not_shorten_a_suspicion() -> None:
    gossip = node(*"abcdefghij", "x")
    suspect(gossip, "x", *"abcdef", refused=True)
    gossip.tick(1.0)
    run(gossip, 1.0, 1.0 + DEFAULT.pause_tolerance_s - 0.01)
    assert state_of(gossip, "x") == SUSPECT


def test_an_unconfirmed_death_is_not_broadcast() -> None:
    gossip = node(*"abcdefghij", "x")
    suspect(gossip, "x", "a")
    end = 1.0 + 6 * DEFAULT.suspicion_min_s(gossip.alive)
    packets = run(gossip, 1.0, end + 1)
    assert MemberDead("x", certain=False) in gossip.events()
    assert DEAD not in {update.state for sent in packets for update in sent.rumours}


def test_deaths_in_a_mass_failure_are_uncertain() -> None:
    gossip = node(*"abcdefghij")
    for name in "fghij":
        suspect(gossip, name, "a", "b", "c")
    run(gossip, 1.0, 1.0 + DEFAULT.suspicion_bounds(gossip.alive).silent_s + 0.1)
    deaths = {e.node_id: e.certain for e in gossip.events() if isinstance(e, MemberDead)}
    assert not any(deaths[name] for name in "fghij")


def uncertainly_dead() -> Gossip:
    gossip = node("a", "b", "c", "x")
    gossip.receive(GossipPacket(sender_id="x", endpoints=[entry("t", "x")]), 0.5)
    suspect(gossip, "x", "a")
    run(gossip, 1.0, 14.0)
    assert not list(gossip.endpoints())
    gossip.events()
    return gossip


def test_one_message_revives_an_uncertainly_dead_member_and_its_endpoints() -> None:
    gossip = uncertainly_dead()
    gossip.receive(packet(sender="x"), 20.0)
    assert MemberRecovered(member_info("x")) in gossip.events()
    assert [e.task_id for e in gossip.endpoints()] == ["t"]


def test_a_certain_death_requires_a_refutation() -> None:
    gossip = uncertainly_dead()
    gossip.receive(packet(update_for(DEAD, "x")), 19.0)
    gossip.receive(packet(sender="x"), 20.0)
    assert state_of(gossip, "x") == DEAD
    gossip.receive(packet(update_for(ALIVE, "x", 1, 1), sender="x"), 20.1)
    assert state_of(gossip, "x") == ALIVE


def test_a_death_from_a_state_sync_is_treated_as_a_suspicion() -> None:
    gossip = node("a", "b", "c", "x")
    gossip.receive(GossipPacket(sender_id="a", pulled=True, rumours=[update_for(DEAD, "x")]), 1.0)
    assert state_of(gossip, "x") == SUSPECT


def test_a_paused_node_reads_messages_before_expiring_suspicions() -> None:
    gossip = node("a", "b", "c", "x")
    suspect(gossip, "x", "a", "b", "c")
    gossip.outbox()
    gossip.tick(30.0)
    assert state_of(gossip, "x") == SUSPECT
    gossip.receive(packet(update_for(ALIVE, "x", 1, 1)), 30.01)
    gossip.tick(31.0)
    assert state_of(gossip, "x") == ALIVE


def test_a_removed_node_cannot_rejoin() -> None:
    gossip = node("a", "x")
    gossip.forget("x", 1.0)
    gossip.receive(packet(update_for(ALIVE, "x", 7, 7)), 2.0)
    assert state_of(gossip, "x") is None
    assert gossip.alive == 2


def test_messages_and_endpoints_of_a_removed_node_are_ignored() -> None:
    gossip = node("a", "x")
    gossip.receive(GossipPacket(sender_id="x", endpoints=[entry("t", "x")]), 0.5)
    gossip.forget("x", 1.0)
    assert not list(gossip.endpoints())
    gossip.outbox()
    hash_before = gossip.table_hash
    ping = GossipPing(number=1, target=fingerprint.of_node("me"))
    from_removed = GossipPacket(
        sender_id="x",
        ping=ping,
        rumours=[update_for(ALIVE, "y"), update_for(DEAD, "a")],
        endpoints=[entry("u", "a")],
    )
    gossip.receive(from_removed, 2.0)
    assert (
        list(gossip.receive_stream(GossipFrame(sender=member_info("x", 9), ping=ping), 2.0)) == []
    )
    gossip.receive(GossipPacket(sender_id="a", endpoints=[entry("t", "x", 9)]), 2.0)
    assert not gossip.outbox().datagrams
    assert (state_of(gossip, "a"), state_of(gossip, "y")) == (ALIVE, None)
    assert gossip.table_hash == hash_before


def test_the_digest_is_independent_of_how_members_were_learned() -> None:
    one, two = node("a", "b", "x"), node("x")
    two.receive(packet(update_for(ALIVE, "b"), update_for(ALIVE, "a")), 1.0)
    assert one.members_hash == two.members_hash
    suspect(one, "x", "a")
    assert one.members_hash == two.members_hash
    one.receive(packet(update_for(DEAD, "x")), 1.0)
    assert one.members_hash != two.members_hash
    two.receive(packet(update_for(LEFT, "x")), 1.0)
    assert one.members_hash == two.members_hash


def test_an_equal_digest_gets_no_response() -> None:
    one, two = node("b", me="a"), node("a", me="b")
    for gossip in (one, two):
        gossip.receive(
            packet(update_for(ALIVE, "a", 5), update_for(ALIVE, "b", 5), sender="c"), 0.0
        )
    digest = GossipDigest(members=one.members_hash, endpoints=one.table_hash)
    two.outbox()
    two.receive(GossipPacket(sender_id="a", digest=digest), 1.0)
    assert not two.outbox().datagrams
    digest.endpoints += 1
    two.receive(GossipPacket(sender_id="a", digest=digest), 1.0)
    assert [sent.packet.HasField("recent") for sent in two.outbox().datagrams] == [True]


def test_a_readmitted_node_is_added_when_it_is_next_heard_of() -> None:
    gossip = node("a")
    gossip.forget("a", 0.0)
    gossip.readmit("a")
    gossip.receive(packet(update_for(GOSSIP_STATE_ALIVE, "a")), 1.0)
    assert gossip.member("a", 1.0) is not None


def test_only_a_newer_record_at_another_address_shows_a_clone() -> None:
    gossip = node("a", epoch=5)
    for epoch, expected in ((4, None), (6, "elsewhere")):
        update = update_for(GOSSIP_STATE_ALIVE, "me", epoch)
        update.member.address = "elsewhere"
        gossip.receive(packet(update), 1.0)
        assert (gossip.clone and gossip.clone.address) == expected
