"""Round-robin probing, indirect probes, and the local health score."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.cluster.gossip_profile import DEFAULT
from swarmpy.gossip.swim import fingerprint
from swarmpy.gossip.swim.gossip import Gossip
from swarmpy.pb.gossip_pb2 import (
    GOSSIP_STATE_ALIVE,
    GOSSIP_STATE_DEAD,
    GOSSIP_STATE_SUSPECT,
    GossipAck,
    GossipFrame,
    GossipNack,
    GossipPacket,
    GossipPing,
    GossipPingRequest,
)
from tests.gossip.swim.helpers import member_info, node, packet, run, state_of, update_for

INTERVAL_S = DEFAULT.probe_interval_s


def next_pings(gossip: Gossip, now: float) -> tuple[float, list[tuple[str, GossipPacket]]]:
    """Advance time until the node pings; return that time and the pings with their targets."""
    for _ in range(100):
        now = max(now, gossip.wake_at)
        gossip.tick(now)
        sent = [(d.address, d.packet) for d in gossip.outbox().datagrams]
        if pings := [(to, p) for to, p in sent if p.HasField("ping")]:
            return now, pings
    raise AssertionError("it does not ping")


def ack(gossip: Gossip, number: int, now: float) -> None:
    gossip.receive(GossipPacket(ack=GossipAck(number=number)), now)


@given(st.integers(2, 12), st.integers(0, 10**6))
def test_each_member_is_probed_once_per_round(size: int, seed: int) -> None:
    names = [f"n{number}" for number in range(size)]
    gossip = node(*names, seed=seed)
    probed, now = [], 0.0
    for _ in range(3 * size):
        now, pings = next_pings(gossip, now)
        for to, ping in pings:
            probed.append(to)
            ack(gossip, ping.ping.number, now)
    for start in range(0, len(probed), size):
        assert sorted(probed[start : start + size]) == sorted(names)


def test_a_new_member_is_probed_in_the_current_round() -> None:
    gossip = node(*(f"n{number}" for number in range(10)))
    now, pings = next_pings(gossip, 0.0)
    ack(gossip, pings[0][1].ping.number, now)
    gossip.receive(packet(update_for(GOSSIP_STATE_ALIVE, "new")), now)
    probed = []
    for _ in range(10):
        now, pings = next_pings(gossip, now)
        probed.append(pings[0][0])
        ack(gossip, pings[0][1].ping.number, now)
    assert "new" in probed


def unanswered(*known: str) -> tuple[Gossip, float, GossipPacket, str]:
    """Return a node whose ping has timed out, the ping's send time, the ping and its target."""
    gossip = node(*known)
    now, [(target, ping)] = next_pings(gossip, 0.0)
    gossip.tick(now + DEFAULT.ack_timeout_s)
    return gossip, now, ping, target


def test_an_ack_timeout_starts_three_indirect_probes_and_a_tcp_ping() -> None:
    gossip, _, ping, target = unanswered(*"abcdef")
    outbox = gossip.outbox()
    helpers = [d.address for d in outbox.datagrams if d.packet.HasField("ping_request")]
    assert len(set(helpers)) == 3
    assert target not in helpers
    assert [(s.address, s.frame.ping.number) for s in outbox.streams] == [
        (target, ping.ping.number)
    ]


def test_an_ack_by_any_path_completes_the_probe() -> None:
    gossip, start, ping, target = unanswered(*"abcdef")
    ack(gossip, ping.ping.number, start + 0.4)
    gossip.tick(start + INTERVAL_S)
    assert state_of(gossip, target) == GOSSIP_STATE_ALIVE


def test_an_ack_over_tcp_completes_the_probe() -> None:
    gossip, start, ping, target = unanswered(*"abcdef")
    frame = GossipFrame(sender=member_info(target), ack=GossipAck(number=ping.ping.number))
    assert list(gossip.receive_stream(frame, start + 0.4)) == []
    gossip.tick(start + INTERVAL_S)
    assert state_of(gossip, target) == GOSSIP_STATE_ALIVE


def test_a_failed_probe_suspects_the_target_and_missing_nacks_degrade_local_health() -> None:
    gossip, start, ping, target = unanswered(*"abcdef")
    helpers = [d.address for d in gossip.outbox().datagrams if d.packet.HasField("ping_request")]
    nack = GossipNack(number=ping.ping.number)
    for helper in (helpers[0], helpers[0], helpers[1]):
        gossip.receive(GossipPacket(sender_id=helper, nack=nack), start + 0.45)
    gossip.tick(start + INTERVAL_S)
    assert state_of(gossip, target) == GOSSIP_STATE_SUSPECT
    assert gossip.health == 1


def refused_probe(late_s: float) -> tuple[Gossip, str, float]:
    """Return a node whose stream was refused, the target, and when it was suspected."""
    gossip, start, _, target = unanswered(*"abcdefghij")
    [stream] = gossip.outbox().streams
    ends = start + INTERVAL_S
    if late_s <= 0:
        gossip.refused(stream.frame, ends + late_s)
    gossip.tick(ends)
    if late_s > 0:
        gossip.refused(stream.frame, ends + late_s)
    return gossip, target, ends


def refused_by(source: str, target: str) -> GossipPacket:
    return packet(
        update_for(GOSSIP_STATE_SUSPECT, target, source=source, refused=True), sender=source
    )


@pytest.mark.parametrize("late_s", [-0.2, 0.9], ids=["within-the-probe", "when-it-is-over"])
def test_a_refusal_is_broadcast_and_two_more_shorten_the_suspicion(late_s: float) -> None:
    gossip, target, start = refused_probe(late_s)
    expected = update_for(GOSSIP_STATE_SUSPECT, target, source="me", refused=True)
    sent = run(gossip, start, start + 1.2)
    assert expected in [update for one in sent for update in one.rumours]
    for source in sorted(set("abc") - {target})[:2]:
        gossip.receive(refused_by(source, target), start + 1.2)
    soon = DEFAULT.suspicion_bounds(gossip.alive).refused_s
    assert soon < DEFAULT.pause_tolerance_s
    run(gossip, start + 1.2, start + soon + 0.01)
    assert state_of(gossip, target) == GOSSIP_STATE_DEAD


def test_an_ack_after_a_refusal_prevents_suspicion() -> None:
    gossip, start, ping, target = unanswered(*"abcdef")
    [stream] = gossip.outbox().streams
    gossip.refused(stream.frame, start + 0.3)
    ack(gossip, ping.ping.number, start + 0.4)
    gossip.refused(stream.frame, start + 0.6)
    gossip.tick(start + INTERVAL_S)
    assert state_of(gossip, target) == GOSSIP_STATE_ALIVE


def test_a_refusal_does_not_apply_to_a_later_epoch() -> None:
    gossip, start, _, target = unanswered(*"abcdef")
    [stream] = gossip.outbox().streams
    gossip.tick(start + INTERVAL_S)
    gossip.receive(packet(update_for(GOSSIP_STATE_ALIVE, target, 2)), start + 0.6)
    gossip.receive(packet(update_for(GOSSIP_STATE_SUSPECT, target, 2, source="a")), start + 0.7)
    gossip.refused(stream.frame, start + 0.8)
    record = [r for sent in run(gossip, start + 0.8, start + 2.0) for r in sent.rumours]
    assert not any(update.refused for update in record)


def test_a_probe_missed_during_a_local_pause_causes_no_suspicion() -> None:
    gossip = node(*"abcdef")
    now, [(target, _)] = next_pings(gossip, 0.0)
    gossip.tick(now + 10)
    assert state_of(gossip, target) == GOSSIP_STATE_ALIVE
    assert gossip.health == 1


def test_bad_health_slows_the_probes() -> None:
    gossip = node(*"abcdef")
    now, _ = next_pings(gossip, 0.0)
    for incarnation in range(3):
        gossip.receive(packet(update_for(GOSSIP_STATE_SUSPECT, "me", 5, incarnation)), now)
    second, _ = next_pings(gossip, now + INTERVAL_S)
    third, _ = next_pings(gossip, second)
    assert third - second >= 3 * INTERVAL_S


def relayed() -> tuple[Gossip, int]:
    gossip = node("a", "b")
    request = GossipPingRequest(number=77, target_id="b", target_address="b")
    gossip.receive(GossipPacket(sender_id="a", ping_request=request), 0.0)
    [sent] = gossip.outbox().datagrams
    assert sent.address == "b"
    assert sent.packet.ping.target == fingerprint.of_node("b")
    return gossip, sent.packet.ping.number


def test_an_indirect_prober_forwards_the_ack() -> None:
    gossip, number = relayed()
    ack(gossip, number, 0.1)
    assert [(d.address, d.packet.ack.number) for d in gossip.outbox().datagrams] == [("a", 77)]


def test_an_indirect_prober_sends_a_nack_in_time() -> None:
    gossip, number = relayed()
    gossip.tick(DEFAULT.ack_timeout_s * DEFAULT.nack_fraction)
    nacks = [d for d in gossip.outbox().datagrams if d.packet.HasField("nack")]
    assert [(d.address, d.packet.nack.number) for d in nacks] == [("a", 77)]
    ack(gossip, number, 0.3)
    assert not gossip.outbox().datagrams


def test_a_ping_for_a_previous_node_at_this_address_is_ignored() -> None:
    gossip = node("a")
    for target, answers in (("other", 0), ("me", 1)):
        ping = GossipPing(number=1, target=fingerprint.of_node(target))
        gossip.receive(GossipPacket(sender_id="a", ping=ping), 0.0)
        frame = GossipFrame(sender=member_info("a"), ping=ping)
        assert len(list(gossip.receive_stream(frame, 0.0))) == answers
        assert len(gossip.outbox().datagrams) == answers


def test_a_suspect_is_notified_in_the_next_ack() -> None:
    gossip = node("a", "b", "c")
    gossip.receive(packet(update_for(GOSSIP_STATE_SUSPECT, "a", source="b"), sender="b"), 0.0)
    ping = GossipPing(number=1, target=fingerprint.of_node("me"))
    gossip.receive(GossipPacket(sender_id="a", ping=ping), 0.0)
    [sent] = gossip.outbox().datagrams
    assert update_for(GOSSIP_STATE_SUSPECT, "a", source="me") in sent.packet.rumours
