"""Stream exchanges over real sockets, with and without TLS."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

import pytest

from swarmpy.gossip import listener
from swarmpy.gossip.listener import Listener
from swarmpy.gossip.streams import MAX_OUTSTANDING_REQUESTS, StreamResult, StreamTransport
from swarmpy.pb.gossip_pb2 import (
    GossipEndpoint,
    GossipFrame,
    GossipMember,
    GossipOwners,
    GossipSet,
    GossipSums,
)
from swarmpy.pb.types_pb2 import NODE_ROLE_WORKER
from swarmpy.security.tls_context import TlsCredentials
from tests.conformance.identities import SwarmIdentities
from tests.gossip.ports import free_address

SUMS = GossipFrame(sender=GossipMember(node_id="n1"), sums=GossipSums())


def part(number: int) -> GossipFrame:
    return GossipFrame(set=GossipSet(endpoints=[GossipEndpoint(task_id=f"t{number}")]))


@dataclass(slots=True)
class Recorder:
    """Records frames and responds as the test specifies."""

    respond: Callable[[GossipFrame], Iterator[GossipFrame]] = lambda _frame: iter(())
    frames: list[GossipFrame] = field(default_factory=list)

    def receive(self, frame: GossipFrame) -> Iterator[GossipFrame]:
        self.frames.append(frame)
        return self.respond(frame)


@asynccontextmanager
async def listening(streams: StreamTransport) -> AsyncIterator[str]:
    """Serve on a loopback port for the duration of the block."""
    tcp_listener = Listener("127.0.0.1:0")
    port = tcp_listener._socket.getsockname()[1]
    async with asyncio.TaskGroup() as group:
        task = group.create_task(tcp_listener.run(streams.serve, streams.server_context))
        try:
            yield f"127.0.0.1:{port}"
        finally:
            task.cancel()
            tcp_listener.close()


def credentials_of(identities: SwarmIdentities, node_id: str) -> TlsCredentials:
    return identities.of(node_id, NODE_ROLE_WORKER)


@pytest.fixture(params=["tls", "plain"])
def make(request: pytest.FixtureRequest) -> Callable[[str, Recorder], StreamTransport]:
    identities = SwarmIdentities()

    def made(node_id: str, recorder: Recorder) -> StreamTransport:
        if request.param == "plain":
            return StreamTransport("c", None, recorder.receive)
        identity = identities.of(node_id, NODE_ROLE_WORKER)
        return StreamTransport(identity.cluster_id, identity, recorder.receive)

    return made


Make = Callable[[str, Recorder], StreamTransport]


async def test_responses_are_streamed_in_order(make: Make) -> None:
    made: list[int] = []

    def responses(_frame: GossipFrame) -> Iterator[GossipFrame]:
        for number in range(20):
            made.append(number)
            yield part(number)

    local, remote = Recorder(), Recorder(responses)
    async with listening(make("n2", remote)) as address:
        assert await make("n1", local).exchange(address, SUMS) is StreamResult.OK
    assert local.frames == [part(number) for number in range(20)]
    assert remote.frames == [SUMS]
    assert made == list(range(20))


async def test_follow_up_requests_use_the_same_stream(make: Make) -> None:
    owners = GossipFrame(owners=GossipOwners(owner_ids=["n1"]))
    follow_ups = [part(number) for number in range(3 * MAX_OUTSTANDING_REQUESTS)]
    remote = Recorder(lambda frame: iter([owners]) if frame.HasField("sums") else iter(()))
    local = Recorder(lambda frame: iter(follow_ups) if frame.HasField("owners") else iter(()))
    async with listening(make("n2", remote)) as address:
        assert await make("n1", local).exchange(address, SUMS) is StreamResult.OK
    assert remote.frames == [SUMS, *follow_ups]


async def test_request_once_returns_the_response_directly(make: Make) -> None:
    local, remote = Recorder(), Recorder(lambda _frame: iter([part(1)]))
    async with listening(make("n2", remote)) as address:
        assert await make("n1", local).request_once(address, SUMS) == part(1)
    assert local.frames == []


@pytest.mark.parametrize("address", ["localhost:80", "nonsense", ""])
async def test_an_invalid_address_fails_without_raising(address: str) -> None:
    assert (
        await StreamTransport("c", None, Recorder().receive).exchange(address, SUMS)
        is StreamResult.FAILED
    )


async def test_a_closed_port_is_reported_as_refused(make: Make) -> None:
    assert await make("n1", Recorder()).exchange(free_address(), SUMS) is StreamResult.REFUSED


@pytest.mark.parametrize("has_tls", [True, False], ids=["tls", "plain"])
async def test_a_paused_server_is_not_reported_as_refused(
    has_tls: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("swarmpy.gossip.streams.STREAM_S", 0.05)
    credentials = credentials_of(SwarmIdentities(), "n1") if has_tls else None
    paused = Listener("127.0.0.1:0")  # bound, but never accepts
    try:
        address = f"127.0.0.1:{paused._socket.getsockname()[1]}"
        assert (
            await StreamTransport("c", credentials, Recorder().receive).exchange(address, SUMS)
            is StreamResult.FAILED
        )
    finally:
        paused.close()


async def test_clients_of_other_swarms_or_without_a_certificate_are_rejected() -> None:
    ours, others = SwarmIdentities(), SwarmIdentities()
    remote = Recorder(lambda _frame: iter([part(1)]))
    server = StreamTransport(
        ours.of("n2", NODE_ROLE_WORKER).cluster_id, credentials_of(ours, "n2"), remote.receive
    )
    async with listening(server) as address:
        for outsider in (credentials_of(others, "n1"), None):
            client = StreamTransport("c", outsider, Recorder().receive)
            assert await client.exchange(address, SUMS) is StreamResult.FAILED
            assert await client.request_once(address, SUMS) is None
    assert remote.frames == []


async def test_a_node_cannot_impersonate_another() -> None:
    identities, remote = SwarmIdentities(), Recorder()
    cluster = identities.of("n2", NODE_ROLE_WORKER).cluster_id
    async with listening(
        StreamTransport(cluster, credentials_of(identities, "n2"), remote.receive)
    ) as address:
        client = StreamTransport(cluster, credentials_of(identities, "n3"), Recorder().receive)
        assert await client.exchange(address, SUMS) is StreamResult.FAILED
    assert remote.frames == []


@pytest.mark.parametrize(
    "noise",
    [b"\xff\xff\xff\xff", b"\x00\x00\x00\x05\xff\xff\xff\xff\xff", b"\x00\x00\x00\x05ab", b""],
    ids=["too long", "no message", "cut", "nothing"],
)
async def test_garbage_aborts_only_its_own_stream(noise: bytes) -> None:
    remote = Recorder(lambda _frame: iter([part(1)]))
    streams = StreamTransport("c", None, remote.receive)
    async with listening(streams) as address:
        host, port = address.split(":")
        reader, writer = await asyncio.open_connection(host, int(port))
        writer.write(noise)
        writer.write_eof()
        assert await reader.read() == b""
        writer.close()
        assert (
            await StreamTransport("c", None, Recorder().receive).exchange(address, SUMS)
            is StreamResult.OK
        )
    assert remote.frames == [SUMS]
    assert streams.failures == (1 if noise else 0)


async def test_connections_above_the_limit_are_closed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(listener, "MAX_CONNECTIONS", 1)
    streams = StreamTransport("c", None, Recorder(lambda _frame: iter([part(1)])).receive)
    async with listening(streams) as address:
        host, port = address.split(":")
        _, first = await asyncio.open_connection(host, int(port))
        client = StreamTransport("c", None, Recorder().receive)
        assert await client.exchange(address, SUMS) is StreamResult.FAILED
        first.close()
        await first.wait_closed()
        async with asyncio.timeout(10):
            while await client.exchange(address, SUMS) is not StreamResult.OK:
                await asyncio.sleep(0)


async def test_new_credentials_apply_to_new_streams() -> None:
    ours, other = SwarmIdentities(), SwarmIdentities()
    cluster = ours.of("n2", NODE_ROLE_WORKER).cluster_id
    server = StreamTransport(cluster, credentials_of(other, "n2"), Recorder().receive)
    async with listening(server) as address:
        client = StreamTransport(cluster, credentials_of(ours, "n1"), Recorder().receive)
        assert await client.exchange(address, SUMS) is StreamResult.FAILED
        server.set_credentials(credentials_of(ours, "n2"))
        assert await client.exchange(address, SUMS) is StreamResult.OK
