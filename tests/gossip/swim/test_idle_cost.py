"""The cost of gossip while nothing changes. A round is one member's ping and its ack."""

import random
from collections import Counter

from swarmpy.core.cluster.gossip_profile import DEFAULT
from swarmpy.gossip.swim.gossip import Gossip
from tests.gossip.swim.helpers import entry, member_info
from tests.support.operation_count import assert_same_cost, counting_lines

SETTLE_S = 5.0
ROUNDS = 500
"""Of all members together."""


def run_until(members: dict[str, Gossip], end: float) -> Counter[str | None]:
    """Drive the members as `GossipNode` does, without delays. Count the packets by their body."""
    sent: Counter[str | None] = Counter()
    wake_at = {name: member.wake_at for name, member in members.items()}

    def flush(name: str, now: float) -> None:
        outbox = members[name].outbox()
        assert not outbox.streams
        assert not members[name].events()
        wake_at[name] = max(members[name].wake_at, now)
        for datagram in outbox.datagrams:
            sent[datagram.packet.WhichOneof("body")] += 1
            members[datagram.address].receive(datagram.packet, now)
            flush(datagram.address, now)

    while (now := min(wake_at.values())) < end:
        name = min(wake_at, key=wake_at.__getitem__)
        members[name].tick(now)
        flush(name, now)
    return sent


def cost_of_rounds(size: int) -> Counter[str]:
    infos = [member_info(f"n{number}") for number in range(size)]
    members = {one.node_id: Gossip(one, DEFAULT, random.Random(one.node_id), 0.0) for one in infos}
    for member in members.values():
        member.join(infos, 0.0, sync=False)
        member.events()
    run_until(members, SETTLE_S)
    with counting_lines() as lines:
        sent = run_until(members, SETTLE_S + ROUNDS / size * DEFAULT.probe_interval_s)
    assert sent == {"ping": ROUNDS, "ack": ROUNDS}
    return lines


def test_the_cost_of_an_idle_round_does_not_grow_with_the_members() -> None:
    assert_same_cost(cost_of_rounds(5), cost_of_rounds(50))


def test_a_member_without_peers_sleeps_until_one_joins() -> None:
    member = Gossip(member_info("me"), DEFAULT, random.Random(1), 0.0)
    member.put(entry("task"), 0.0)  # its broadcast stays queued
    ticks_s = []
    while (now := member.wake_at) < 60:
        member.tick(now)
        ticks_s.append(now)
    assert ticks_s == [10, 20, 30, 40, 50]
    member.join([member_info("peer")], 55.0, sync=False)
    assert member.wake_at <= 55
    member.tick(55.0)
    (ping,) = (one.packet for one in member.outbox().datagrams if one.packet.HasField("ping"))
    assert [one.task_id for one in ping.endpoints] == ["task"]
