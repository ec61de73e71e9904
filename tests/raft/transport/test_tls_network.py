"""Two managers keep one link, whichever dials. Non-members and oversized frames are rejected."""

import asyncio
import ctypes
import socket
import struct
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager

import pytest

from swarmpy.daemon.clock import SystemClock
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, NODE_ROLE_WORKER, NodeRole
from swarmpy.raft.transport import peer_link, tls_network
from swarmpy.raft.transport.peer_link import LENGTH, QUEUE_MAX_BYTES
from swarmpy.raft.transport.tls_network import TlsPeerNetwork
from swarmpy.rpc.dial import close_connection
from swarmpy.rpc.stream_pair import streams_of
from tests.raft.transport.loopback import LoopbackPort

PROTOCOL = "swarmpy-raft/1"


class SteppedClock(SystemClock):
    """Each sleep lasts until the test sets its event."""

    def __init__(self) -> None:
        self.sleepers: asyncio.Queue[asyncio.Event] = asyncio.Queue()

    async def sleep(self, _duration_s: float) -> None:
        self.sleepers.put_nowait(ended := asyncio.Event())
        await ended.wait()


class Endpoint:
    """A manager's network endpoint, which records what it receives."""

    def __init__(
        self, node_id: str, role: NodeRole.ValueType = NODE_ROLE_MANAGER, clock=None
    ) -> None:
        self.node_id = node_id
        self.port = LoopbackPort(node_id, role)
        self.network = TlsPeerNetwork(node_id, self.port, clock or SystemClock())
        self.frames: list[tuple[str, bytes]] = []
        self.links: list[tuple[str, bool]] = []
        self.address = ""
        self.network.set_handlers(
            lambda peer, frames: self.frames.extend((peer, frame) for frame in frames),
            lambda peer, up: self.links.append((peer, up)),
        )

    @property
    def is_linked(self) -> bool:
        return bool(self.links) and self.links[-1][1]

    @asynccontextmanager
    async def running(self) -> AsyncIterator[Endpoint]:
        await self.network.start()
        async with self.port.listening() as self.address:
            running = asyncio.get_running_loop().create_task(self.network.run())
            try:
                yield self
            finally:
                await self.network.close()
                running.cancel()
                await asyncio.gather(running, return_exceptions=True)


@asynccontextmanager
async def endpoints(*names: str) -> AsyncIterator[list[Endpoint]]:
    async with AsyncExitStack() as stack:
        yield [await stack.enter_async_context(Endpoint(name).running()) for name in names]


async def until(condition: Callable[[], bool]) -> None:
    async with asyncio.timeout(30):
        while not condition():
            await asyncio.sleep(0.005)


def set_as_peers(*all_endpoints: Endpoint) -> None:
    for end in all_endpoints:
        end.network.set_peers({other.node_id: other.address for other in all_endpoints})


@pytest.fixture(autouse=True)
def _short_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    """The lesser id does not dial, so a slow first link is not replaced by a second one."""
    monkeypatch.setattr(tls_network, "FALLBACK_DIAL_S", 3600)
    monkeypatch.setattr(tls_network, "REDIAL_S", 0.02)


async def test_a_new_member_is_dialled_at_once_by_the_lesser_id() -> None:
    async with endpoints("a", "b") as (a, b):
        a.network.set_peers({})
        await asyncio.sleep(0)  # lets `run` start
        a.network.set_peers({"b": b.address})
        await until(lambda: a.is_linked and b.is_linked)


async def test_frames_of_any_size_arrive_whole_and_in_order() -> None:
    async with endpoints("a", "b") as (a, b):
        set_as_peers(a, b)
        await until(lambda: a.is_linked and b.is_linked)
        sizes = [0, 1, 65_536, 3_000_000]
        for size in sizes:
            assert a.network.send("b", bytes(size))
            assert b.network.send("a", bytes(size))
        await until(lambda: len(a.frames) == len(b.frames) == 4)
        assert [len(frame) for _, frame in b.frames] == sizes
        assert {peer for peer, _ in b.frames} == {"a"}


def drop_incoming_packets(sock: socket.socket) -> None:
    so_attach_filter, return_zero = 26, ctypes.create_string_buffer(struct.pack("HBBI", 6, 0, 0, 0))
    program = struct.pack("HP", 1, ctypes.addressof(return_zero))
    sock.setsockopt(socket.SOL_SOCKET, so_attach_filter, program)


@pytest.mark.system
async def test_a_link_whose_packets_are_dropped_is_replaced(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(peer_link, "UNACKNOWLEDGED_MAX_MS", 300)
    async with endpoints("a", "b") as (a, b):
        set_as_peers(a, b)
        await until(lambda: a.is_linked and b.is_linked)
        for end, other in ((a, "b"), (b, "a")):
            drop_incoming_packets(end.network._links[other]._transport.get_extra_info("socket"))
        assert a.network.send("b", b"lost")
        assert b.network.send("a", b"lost")
        await until(lambda: all(len(end.links) > 1 and end.is_linked for end in (a, b)))
        await until(lambda: a.network.send("b", b"new") and bool(b.frames))
        assert set(b.frames) == {("a", b"new")}


async def test_the_greater_id_dials() -> None:
    clock = SteppedClock()
    async with Endpoint("a", clock=clock).running() as a, Endpoint("b").running() as b:
        set_as_peers(a, b)
        await until(lambda: a.is_linked and b.is_linked)
        (await clock.sleepers.get()).set()  # the delay of the fallback ends
        await clock.sleepers.get()
        assert (a.port.dialled, b.port.dialled) == (0, 1)
        assert a.links == [("b", True)]


@pytest.mark.parametrize("newcomer", ["z", "0"], ids=["greater id", "smaller id"])
async def test_a_manager_without_peers_accepts_links_from_managers(
    newcomer: str, monkeypatch
) -> None:
    monkeypatch.setattr(tls_network, "FALLBACK_DIAL_S", 0.1)
    async with endpoints("m", newcomer) as (member, new):
        member.network.set_peers({newcomer: new.address})
        await until(lambda: member.is_linked and new.is_linked)
        assert new.network.send("m", b"hello")
        await until(lambda: member.frames == [(newcomer, b"hello")])


async def test_simultaneous_dials_result_in_one_link() -> None:
    async with endpoints("a", "b") as (a, b):
        set_as_peers(a, b)
        await until(lambda: a.is_linked and b.is_linked)
        reader, writer = streams_of(await a.port.dial(b.address, PROTOCOL, "b"))
        assert await reader.read() == b""
        await close_connection(writer)
        assert a.network.send("b", b"still here")
        await until(lambda: b.frames == [("a", b"still here")])


async def test_a_broken_link_is_reestablished() -> None:
    async with endpoints("a", "b") as (a, b):
        set_as_peers(a, b)
        await until(lambda: a.is_linked and b.is_linked)
        a.network._links["b"].abort()
        await until(lambda: ("b", False) in a.links and a.is_linked and b.is_linked)
        await until(lambda: a.network.send("b", b"x") and bool(b.frames))


async def test_a_removed_peer_is_disconnected_and_rejected() -> None:
    async with endpoints("a", "b") as (a, b):
        set_as_peers(a, b)
        await until(lambda: a.is_linked and b.is_linked)
        a.network.set_peers({})
        await until(lambda: not b.is_linked)
        assert not a.network.send("b", b"x")
        dialled = b.port.dialled
        await until(lambda: b.port.dialled > dialled + 2)
        assert not a.is_linked


async def test_a_worker_is_refused() -> None:
    async with endpoints("a") as (a,):
        worker = Endpoint("w", NODE_ROLE_WORKER)
        reader, writer = streams_of(await worker.port.dial(a.address, PROTOCOL, "a"))
        assert await reader.read() == b""
        await close_connection(writer)
        assert a.links == []


async def test_an_oversized_frame_closes_the_link() -> None:
    async with endpoints("a") as (a,):
        reader, writer = streams_of(await Endpoint("b").port.dial(a.address, PROTOCOL, "a"))
        writer.write(LENGTH.pack(0xFFFFFFFF))
        assert await reader.read() == b""
        await close_connection(writer)
        assert a.links == [("b", True), ("b", False)]


async def test_a_frame_larger_than_the_queue_arrives_whole_and_in_order() -> None:
    async with endpoints("a") as (a,):
        reader, writer = streams_of(await Endpoint("b").port.dial(a.address, PROTOCOL, "a"))
        await until(lambda: a.is_linked)
        small, large = b"heartbeat", bytes(range(256)) * (QUEUE_MAX_BYTES // 256 + 1)
        assert a.network.send("b", small)
        assert a.network.send("b", large)
        assert a.network.send("b", small)
        for frame in (small, large, small):
            assert await reader.readexactly(4 + len(frame)) == LENGTH.pack(len(frame)) + frame
        await close_connection(writer)


async def test_the_send_buffer_is_bounded_if_a_peer_does_not_read() -> None:
    async with endpoints("a") as (a,):
        reader, writer = streams_of(await Endpoint("b").port.dial(a.address, PROTOCOL, "a"))
        await until(lambda: a.is_linked)
        frame = bytes(1 << 20)
        sent = 0
        while a.network.send("b", frame):
            sent += 1
            assert sent <= QUEUE_MAX_BYTES // len(frame) + 8
        assert await reader.readexactly(4) == LENGTH.pack(len(frame))
        await close_connection(writer)
