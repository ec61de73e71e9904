"""GossipNode on loopback sockets, with a fake state machine."""

import asyncio
import random
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager

import pytest

from swarmpy.gossip.node import GossipNode
from swarmpy.gossip.swim.context import Datagram, StreamRequest
from swarmpy.gossip.swim.events import Event, MemberDead
from swarmpy.gossip.swim.gossip import MemberView
from swarmpy.gossip.wire import PacketCodec
from swarmpy.pb.gossip_pb2 import (
    GossipEndpoint,
    GossipFrame,
    GossipMember,
    GossipPacket,
    GossipPing,
    GossipSet,
    GossipSums,
)
from swarmpy.pb.types_pb2 import GossipKey, GossipKeyRing
from tests.gossip.fake_core import FakeCore
from tests.gossip.ports import free_address

RING = GossipKeyRing(keys=[GossipKey(id=1, key=bytes(32))], primary_id=1)
TIMEOUT_S = 10.0


def new_node(node_id: str, ring: GossipKeyRing = RING) -> tuple[GossipNode, FakeCore]:
    wire = PacketCodec("c", random.Random(node_id), 0.0)
    wire.set_keys(ring)
    cores: list[FakeCore] = []

    def core(address: str, _now: float) -> FakeCore:
        cores.append(FakeCore(node_id, address))
        return cores[0]

    member = GossipNode(free_address(), wire, None, "c", core)
    return member, cores[0]


@asynccontextmanager
async def running(*members: GossipNode) -> AsyncIterator[None]:
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(member.run()) for member in members]
        await asyncio.sleep(0)
        yield
        for task in tasks:
            task.cancel()


async def until(condition: object) -> None:
    assert callable(condition)
    async with asyncio.timeout(TIMEOUT_S):
        while not condition():
            await asyncio.sleep(0.005)


async def test_a_datagram_reaches_the_other_core() -> None:
    (a, core_a), (b, core_b) = new_node("a"), new_node("b")
    packet = GossipPacket(sender_id="a", pulled=True)
    core_a.datagrams.append(Datagram(b.address, packet))
    async with running(a, b):
        await until(lambda: core_b.packets)
    assert core_b.packets[0] == packet


async def test_a_stream_request_returns_all_responses() -> None:
    (a, core_a), (b, core_b) = new_node("a"), new_node("b")
    responses = [
        GossipFrame(set=GossipSet(endpoints=[GossipEndpoint(task_id=f"t{number}")]))
        for number in range(5)
    ]

    def respond(_frame: GossipFrame) -> Iterator[GossipFrame]:
        yield from responses

    core_b.respond = respond
    request = GossipFrame(sender=core_a.me, sums=GossipSums())
    core_a.requests.append(StreamRequest(b.address, request))
    async with running(a, b):
        await until(lambda: len(core_a.frames) == 5)
    assert core_a.frames == responses
    assert core_b.frames == [request]


async def test_only_refused_connections_are_reported_to_the_core() -> None:
    member, core = new_node("n1")
    frame = GossipFrame(ping=GossipPing(number=7))
    async with running(member):
        core.requests.append(StreamRequest("nonsense", GossipFrame(sums=GossipSums())))
        core.requests.append(StreamRequest(free_address(), frame))
        member.flush()
        await until(lambda: core.refusals and member.streams.failures == 2)
    assert core.refusals == [frame]


async def test_the_timer_is_rescheduled_when_wake_at_moves_earlier() -> None:
    a, core = new_node("a")
    core.wakes_at = a.now() + 60.0
    async with running(a):
        core.wakes_at = a.now() + 0.05
        a.flush()
        await until(lambda: core.ticks)
    assert core.ticks[0] >= 0.05


async def test_no_tick_runs_at_a_wake_at_that_has_moved_later() -> None:
    a, core = new_node("a")
    async with running(a):
        for delay_s in (0.01, 0.05):
            due = core.wakes_at = a.now() + delay_s
            a.flush()
        await until(lambda: core.ticks)
    assert core.ticks[0] >= due - 0.001


async def test_packets_do_not_postpone_a_tick_that_is_due() -> None:
    a, core = new_node("a")
    core.wakes_at = 0.0
    async with running(a):
        timer = a._timer
        a.flush()
        assert a._timer is timer is not None


async def test_a_wake_at_in_the_past_does_not_starve_the_event_loop() -> None:
    a, core = new_node("a")
    core.tick = core.ticks.append  # type: ignore[method-assign, assignment]
    core.wakes_at = 0.0
    async with running(a):
        await until(lambda: len(core.ticks) >= 20)
    assert (core.ticks[-1] - core.ticks[0]) / len(core.ticks) > 0.0008, "it pauses between ticks"


async def test_events_are_passed_on() -> None:
    a, core = new_node("a")
    received: list[tuple[Event, ...]] = []
    a.on_events = received.append
    core.pending_events.append(MemberDead("b", certain=True))
    async with running(a):
        await until(lambda: received)
    assert received == [(MemberDead("b", certain=True),)]


async def test_an_authentic_but_unparsable_packet_is_counted() -> None:
    (a, _), (b, core_b) = new_node("a"), new_node("b")
    async with running(a, b):
        data = a.codec.encrypt(b"\xff\xff\xff")
        assert data is not None
        a._udp.send(b.address, data)
        await until(lambda: b.codec.dropped["meaningless"])
    assert core_b.packets == []


async def test_without_keys_neither_packets_nor_streams_are_sent() -> None:
    (a, core_a), (b, core_b) = new_node("a", GossipKeyRing()), new_node("b")
    core_a.datagrams.append(Datagram(b.address, GossipPacket(sender_id="a")))
    core_a.requests.append(StreamRequest(b.address, GossipFrame(ping=GossipPing(number=1))))
    async with running(a, b):
        await asyncio.sleep(0.05)
    assert a.codec.dropped["unsent"] == 2
    assert core_b.packets == []
    assert core_b.frames == []


async def test_a_diagnostic_probe_uses_udp_and_tcp_and_bypasses_the_core() -> None:
    (a, core_a), (b, core_b) = new_node("a"), new_node("b")
    core_b.addresses["a"] = a.address
    async with running(a, b):
        datagram_s, stream_s = await a.probe(GossipMember(node_id="b", address=b.address))
    assert datagram_s is not None
    assert stream_s is not None
    assert not any(packet.HasField("ack") for packet in core_a.packets)
    assert core_a.frames == []


@pytest.mark.slow
async def test_a_probe_of_an_unreachable_member_returns_none() -> None:
    a, _ = new_node("a")
    async with running(a):
        unreachable = GossipMember(node_id="x", address=free_address())
        assert await a.probe(unreachable) == (None, None)


@pytest.mark.parametrize("is_translated", [False, True])
async def test_a_greeting_reveals_a_source_that_is_not_advertised(is_translated: bool) -> None:
    (a, core_a), (b, core_b) = new_node("a"), new_node("b")
    member = GossipMember(node_id="a", address="192.0.2.1:7947" if is_translated else a.address)
    core_b.views["a"] = MemberView(member, 0, 0, True)
    core_a.datagrams.append(Datagram(b.address, GossipPacket(pulled=True)))
    async with running(a, b):
        await until(lambda: len(core_b.packets) == 2)
    assert b.sources == ({"a": a.address.partition(":")[0]} if is_translated else {})


async def test_a_clone_is_not_heard_or_dialed_but_its_original_is() -> None:
    a, core_a = new_node("a")
    a.ignore_clones([GossipMember(node_id="b", address="127.0.0.9:7947")])
    b, _ = new_node("b")
    for host in ("127.0.0.9", "127.0.0.2"):
        data = b.codec.encrypt(GossipPacket(sender_id="b").SerializeToString())
        assert data is not None
        a._on_datagram(data, (host, 7947))
        sender = GossipMember(node_id="b", address=f"{host}:7947")
        list(a._receive_stream(GossipFrame(sender=sender, sums=GossipSums())))
    async with running(a, b):
        core_a.requests.append(StreamRequest("127.0.0.9:7947", GossipFrame(sums=GossipSums())))
        a.flush()
    assert [frame.sender.address for frame in core_a.frames] == ["127.0.0.2:7947"]
    assert len(core_a.packets) == 1
    assert (a.codec.dropped["foreign"], a.codec.dropped["unsent"]) == (1, 1)
