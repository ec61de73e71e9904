"""The priority, retransmit limits and bounds of the broadcast queue."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.cluster.gossip_profile import DEFAULT
from swarmpy.gossip.swim.broadcasts import BroadcastQueue
from swarmpy.gossip.swim.context import PACKET_BYTES
from swarmpy.pb.gossip_pb2 import GOSSIP_STATE_ALIVE, GossipEndpoint, GossipPacket
from tests.gossip.swim.helpers import entry, node, packet, run, update_for


def queue(count: int, most: int = 128) -> BroadcastQueue[GossipEndpoint]:
    broadcasts: BroadcastQueue[GossipEndpoint] = BroadcastQueue(most, 6, 3)
    for number in range(count):
        broadcasts.add(number, entry(f"t{number}"))
    return broadcasts


def drain(broadcasts: BroadcastQueue[GossipEndpoint], sends: int) -> list[str]:
    taken: list[str] = []
    while part := broadcasts.take(10_000, sends)[0]:
        taken += [message.task_id for message in part]
    return taken


@pytest.mark.parametrize(
    ("count", "each"), [pytest.param(6, 16, id="few"), pytest.param(7, 3, id="many")]
)
def test_the_retransmit_limit_drops_to_three_in_a_burst(count: int, each: int) -> None:
    taken = drain(queue(count), 16)
    assert {taken.count(f"t{number}") for number in range(count)} == {each}


def test_a_new_message_replaces_the_one_with_the_same_subject() -> None:
    broadcasts = queue(1)
    broadcasts.take(1000, 16)
    broadcasts.add(0, entry("newer"))
    assert drain(broadcasts, 16) == ["newer"] * 16


def test_the_least_transmitted_go_first_and_then_the_newest() -> None:
    broadcasts = queue(2)
    room = entry("t0").ByteSize() + 2
    assert [broadcasts.take(room, 16)[0][0].task_id for _ in range(4)] == ["t1", "t0", "t1", "t0"]


@given(st.integers(0, 400), st.integers(1, 128))
def test_the_queue_never_grows_beyond_its_bound(count: int, most: int) -> None:
    broadcasts = queue(count, most)
    assert len(broadcasts) == min(count, most)
    if count:
        assert f"t{count - 1}" in drain(broadcasts, 1)


@given(st.integers(0, 1343))
def test_taken_messages_fit_in_the_given_space(space: int) -> None:
    taken, used = queue(100).take(space, 4)
    with_them = GossipPacket(endpoints=taken)
    assert with_them.ByteSize() == used <= space


def test_no_packet_is_larger_than_the_smallest_mtu_allows() -> None:
    gossip = node("a", "b", "c", "d")
    for number in range(300):
        gossip.put(entry(f"task-{number}" * 8), 0.0)
        update = update_for(GOSSIP_STATE_ALIVE, f"node-{number}" * 9)
        gossip.receive(packet(update), 0.0)
    packets = run(gossip, 0.0, 10.0)
    assert max(sent.ByteSize() for sent in packets) <= PACKET_BYTES
    assert any(sent.rumours for sent in packets)
    assert any(sent.endpoints for sent in packets)


def test_the_packet_rate_is_bounded_regardless_of_the_number_of_updates() -> None:
    gossip = node(*(f"n{number}" for number in range(20)))
    for number in range(5000):
        gossip.put(entry(f"t{number}"), 0.0)
    packets = run(gossip, 0.0, 1.0)
    assert len(packets) <= 6 * DEFAULT.gossip_fanout + 12
