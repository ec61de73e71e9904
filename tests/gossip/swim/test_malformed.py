"""Invalid input is counted, changes no state, and never raises."""

import pytest
from google.protobuf.message import DecodeError
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.gossip.swim.gossip import Gossip
from swarmpy.gossip.swim.stream_sync import MAX_FRAME_ENTRIES
from swarmpy.pb.gossip_pb2 import (
    GOSSIP_STATE_ALIVE,
    GOSSIP_STATE_SUSPECT,
    GossipDigest,
    GossipEndpoint,
    GossipFrame,
    GossipMember,
    GossipPacket,
    GossipPing,
    GossipRecent,
    GossipRumour,
    GossipSet,
    GossipWant,
)
from swarmpy.pb.types_pb2 import PortBinding
from tests.gossip.swim.helpers import entry, member_info, node, packet, update_for

HUGE = 1 << 63


def many_ports() -> GossipEndpoint:
    endpoint = entry("t")
    endpoint.ports.extend(PortBinding(target=port, host_port=port) for port in range(9000, 9200))
    return endpoint


def snapshot(gossip: Gossip) -> tuple[object, ...]:
    members = [(v.member.SerializeToString(), v.state) for v in gossip.members(0.0)]
    return (members, gossip.table_hash, gossip.members_hash, gossip.me.incarnation)


@pytest.mark.parametrize(
    "update",
    [
        pytest.param(GossipRumour(), id="empty"),
        pytest.param(update_for(GOSSIP_STATE_ALIVE, "x", epoch=0), id="no-epoch"),
        pytest.param(update_for(GOSSIP_STATE_ALIVE, "x", epoch=HUGE), id="epoch-too-large"),
        pytest.param(update_for(GOSSIP_STATE_SUSPECT, "me", 5, HUGE), id="incarnation-too-large"),
        pytest.param(update_for(GOSSIP_STATE_ALIVE, "x" * 300), id="an-id-too-long"),
        pytest.param(GossipRumour(member=GossipMember(node_id="x", epoch=1)), id="no-address"),
        pytest.param(update_for(7, "a"), id="unknown-state"),  # type: ignore[arg-type]
    ],
)
def test_an_invalid_update_changes_nothing(update: GossipRumour) -> None:
    gossip = node("a", "b")
    before = snapshot(gossip)
    gossip.receive(packet(update), 1.0)
    assert snapshot(gossip) == before
    assert gossip.malformed == 1


@pytest.mark.parametrize(
    "endpoint",
    [
        pytest.param(GossipEndpoint(), id="empty"),
        pytest.param(entry("t", epoch=0), id="no-epoch"),
        pytest.param(entry("t", sequence=0), id="no-sequence"),
        pytest.param(entry("t", sequence=HUGE), id="sequence-too-large"),
        pytest.param(entry("t" * 300), id="an-id-too-long"),
        pytest.param(entry("t", owner=""), id="no-owner"),
        pytest.param(many_ports(), id="more-than-fits-into-a-packet"),
    ],
)
def test_an_invalid_endpoint_changes_nothing(endpoint: GossipEndpoint) -> None:
    gossip = node("a", "b")
    before = snapshot(gossip)
    gossip.receive(GossipPacket(sender_id="a", endpoints=[endpoint, entry("good")]), 1.0)
    assert [e.task_id for e in gossip.endpoints()] == ["good"]
    assert gossip.malformed == 1
    gossip.forget("a", 1.0)
    assert snapshot(gossip)[1] == before[1]


def test_a_message_with_too_many_entries_is_rejected_entirely() -> None:
    gossip = node("a")
    entries = [entry(f"t{number}") for number in range(MAX_FRAME_ENTRIES + 1)]
    frame = GossipFrame(sender=member_info("a"), set=GossipSet(endpoints=entries))
    list(gossip.receive_stream(frame, 1.0))
    gossip.receive(GossipPacket(sender_id="a", endpoints=entries), 1.0)
    assert gossip.table_hash == 0
    assert gossip.malformed == 2


def test_an_empty_message_changes_nothing() -> None:
    gossip = node("a")
    before = snapshot(gossip)
    gossip.receive_stream(GossipFrame(), 1.0)
    gossip.receive(GossipPacket(), 1.0)
    assert snapshot(gossip) == before


@given(st.binary(max_size=200))
def test_random_bytes_never_raise(data: bytes) -> None:
    gossip = node("a", "b")
    for kind in (GossipPacket, GossipFrame):
        message = kind()
        try:
            message.ParseFromString(data)
        except DecodeError:
            continue
        if isinstance(message, GossipPacket):
            gossip.receive(message, 1.0)
        else:
            list(gossip.receive_stream(message, 1.0))
    gossip.tick(2.0)
    assert gossip.me.node_id == "me"


NAMES = st.sampled_from(["", "me", "a", "b", "x" * 300])
NUMBERS = st.sampled_from([0, 1, 5, 2**32 - 1])
UPDATES = st.builds(
    GossipRumour,
    state=st.integers(0, 4),
    member=st.builds(GossipMember, node_id=NAMES, address=NAMES, epoch=NUMBERS),
    source=NAMES,
)
PACKETS = st.builds(
    lambda sender, rumours, body, digest: GossipPacket(
        sender_id=sender, rumours=rumours, **body, digest=digest
    ),
    NAMES,
    st.lists(UPDATES, max_size=3),
    st.one_of(
        st.builds(lambda n: {"ping": GossipPing(number=n, target=n)}, NUMBERS),
        st.builds(
            lambda low, high, shorts: {
                "recent": GossipRecent(low=low, high=high, members=shorts, endpoints=shorts)
            },
            NUMBERS,
            NUMBERS,
            st.lists(NUMBERS, max_size=4),
        ),
        st.builds(lambda s: {"want": GossipWant(members=s, endpoints=s)}, st.lists(NUMBERS)),
    ),
    st.builds(GossipDigest, members=NUMBERS, endpoints=NUMBERS),
)


@given(st.lists(PACKETS, max_size=6))
def test_arbitrary_packets_leave_the_node_working(packets: list[GossipPacket]) -> None:
    gossip = node("a", "b")
    gossip.put(entry("mine"), 0.0)
    now = 1.0
    for sent in packets:
        gossip.receive(sent, now)
        gossip.tick(now)
        now += 0.1
    assert "mine" in [endpoint.task_id for endpoint in gossip.endpoints()]
    assert gossip.alive >= 1
    assert gossip.wake_at < now + 10
