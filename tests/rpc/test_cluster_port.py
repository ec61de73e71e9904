import asyncio
import socket
import ssl

import pytest

from swarmpy.errors import Unavailable, WrongState
from swarmpy.pb.types_pb2 import NODE_ROLE_WORKER
from swarmpy.rpc import cluster_port
from swarmpy.rpc.address import split_address
from swarmpy.rpc.cluster_port import JOIN_PROTOCOL, ClusterPort
from swarmpy.rpc.dial import close_connection, open_tls
from swarmpy.rpc.join_client import dial_join
from swarmpy.rpc.peer import Peer
from swarmpy.rpc.stream_pair import streams_of
from swarmpy.rpc.streams import on_streams
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.security.tls_context import join_context
from tests.rpc.open_port import opened
from tests.security.certificate_makers import node

RAFT_PROTOCOL = "swarmpy-raft/1"
SERVER = node("server1")


async def respond_with_peer(
    reader: asyncio.StreamReader, writer: asyncio.StreamWriter, peer: Peer | None
) -> None:
    """Read one line and respond with the caller's node id."""
    await reader.readline()
    writer.write(f"{peer.node_id if peer else 'anonymous'}\n".encode())
    await writer.drain()


def port_of(identity: NodeIdentity) -> ClusterPort:
    port = ClusterPort(lambda: identity)
    port.register(RAFT_PROTOCOL, on_streams(respond_with_peer))
    port.register(JOIN_PROTOCOL, on_streams(respond_with_peer), needs_certificate=False)
    return port


async def who_am_i(streams: tuple[asyncio.StreamReader, asyncio.StreamWriter]) -> str:
    """Return the caller's identity as the server sees it, or "" if the server disconnects."""
    reader, writer = streams
    try:
        writer.write(b"who am I?\n")
        return (await reader.readline()).decode().strip()
    except OSError:
        return ""
    finally:
        await close_connection(writer)


async def test_a_node_is_identified_by_its_certificate() -> None:
    client = port_of(node("node7", NODE_ROLE_WORKER))
    async with opened(port_of(SERVER)) as address:
        streams = streams_of(await client.dial(address, RAFT_PROTOCOL, "server1"))
        assert await who_am_i(streams) == "node7"


async def test_both_ends_set_tcp_nodelay() -> None:
    delays: list[int] = []

    def record_nodelay(writer: asyncio.StreamWriter) -> None:
        sock = writer.get_extra_info("socket")
        delays.append(sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY))

    async def respond(
        reader: asyncio.StreamReader, writer: asyncio.StreamWriter, peer: Peer | None
    ) -> None:
        record_nodelay(writer)
        await respond_with_peer(reader, writer, peer)

    port = ClusterPort(lambda: SERVER)
    port.register(RAFT_PROTOCOL, on_streams(respond))
    async with opened(port) as address:
        streams = streams_of(await port_of(node("node7")).dial(address, RAFT_PROTOCOL, "server1"))
        record_nodelay(streams[1])
        assert await who_am_i(streams) == "node7"
    assert len(delays) == 2
    assert all(delays)


async def test_a_joining_node_needs_no_certificate() -> None:
    async with opened(port_of(SERVER)) as address:
        reader, writer, leaf_der = await dial_join(address)
        assert ssl.DER_cert_to_PEM_cert(leaf_der).encode() == SERVER.certificate_pem
        assert await who_am_i((reader, writer)) == "anonymous"


async def test_raft_requires_a_client_certificate() -> None:
    async with opened(port_of(SERVER)) as address:
        streams = streams_of(
            await open_tls(address, join_context(RAFT_PROTOCOL), RAFT_PROTOCOL, None)
        )
        assert not await who_am_i(streams)


async def test_a_client_does_not_trust_a_server_of_another_swarm() -> None:
    foreign_port = port_of(node("server1", cluster_id="cluster2"))
    async with opened(port_of(SERVER)) as address:
        with pytest.raises(Unavailable, match="untrusted certificate"):
            await foreign_port.dial(address, RAFT_PROTOCOL, "server1")


async def test_a_client_certificate_of_another_swarm_is_rejected() -> None:
    foreign = node("node7", cluster_id="cluster2")
    mixed = NodeIdentity(
        "node7",
        "cluster1",
        foreign.role,
        foreign.certificate_pem,
        foreign.key_pem,
        SERVER.ca_certificate_pem,
    )
    async with opened(port_of(SERVER)) as address:
        streams = streams_of(await port_of(mixed).dial(address, RAFT_PROTOCOL, "server1"))
        assert not await who_am_i(streams)


async def test_dialing_verifies_the_node_id_of_the_server() -> None:
    async with opened(port_of(SERVER)) as address:
        with pytest.raises(Unavailable, match="untrusted certificate"):
            await port_of(node("node7")).dial(address, RAFT_PROTOCOL, "server2")


async def test_an_unregistered_protocol_is_rejected() -> None:
    async with opened(port_of(SERVER)) as address:
        with pytest.raises(Unavailable, match="does not support other/1"):
            await port_of(node("node7")).dial(address, "other/1", "server1")


async def test_new_connections_use_a_renewed_certificate() -> None:
    identities = [SERVER]
    port = ClusterPort(lambda: identities[-1])
    port.register(JOIN_PROTOCOL, on_streams(respond_with_peer), needs_certificate=False)
    async with opened(port) as address:
        leaves = []
        for identity in (SERVER, node("server1")):
            identities.append(identity)
            reader, writer, leaf_der = await dial_join(address)
            await who_am_i((reader, writer))
            leaves.append(ssl.DER_cert_to_PEM_cert(leaf_der).encode())
    assert leaves == [identity.certificate_pem for identity in identities[1:]]


async def test_tls_1_2_is_refused() -> None:
    context = join_context(JOIN_PROTOCOL)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    async with opened(port_of(SERVER)) as address:
        with pytest.raises(Unavailable, match=r"cannot connect"):
            await open_tls(address, context, JOIN_PROTOCOL, None)


async def test_a_handler_crash_closes_only_its_own_connection() -> None:
    async def crash(*_: object) -> None:
        raise AssertionError("a bug")

    port = port_of(SERVER)
    port.register("crash/1", crash, needs_certificate=False)
    async with opened(port) as address:
        transport = await open_tls(address, join_context("crash/1"), "crash/1", None)
        assert not await who_am_i(streams_of(transport))
        reader, writer, _ = await dial_join(address)
        assert await who_am_i((reader, writer)) == "anonymous"


async def test_the_unauthenticated_connection_limit_does_not_affect_connected_nodes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(cluster_port, "UNAUTHENTICATED_MAX", 2)
    async with opened(port_of(SERVER)) as address:
        known = streams_of(await port_of(node("node7")).dial(address, RAFT_PROTOCOL, "server1"))
        unauthenticated = [await dial_join(address) for _ in range(2)]
        with pytest.raises(Unavailable):
            await dial_join(address)
        assert await who_am_i(known) == "node7"
        for reader, writer, _ in unauthenticated:
            assert await who_am_i((reader, writer)) == "anonymous"
        again = await dial_join(address)
        assert await who_am_i(again[:2]) == "anonymous"


async def test_a_client_that_starts_no_handshake_is_disconnected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(cluster_port, "HANDSHAKE_TIMEOUT_S", 0.05)
    async with opened(port_of(SERVER)) as address:
        reader, writer = await asyncio.open_connection(*split_address(address))
        assert await reader.read() == b""
        await close_connection(writer)


async def test_an_unauthenticated_connection_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cluster_port, "UNAUTHENTICATED_TIMEOUT_S", 0.05)
    async with opened(port_of(SERVER)) as address:
        reader, writer, _ = await dial_join(address)
        assert await reader.read() == b""
        await close_connection(writer)


async def test_the_ipv6_wildcard_address_also_accepts_ipv4() -> None:
    port = port_of(SERVER)
    _, number = split_address(port.bind("[::]:0"))
    async with asyncio.TaskGroup() as group:
        serving = group.create_task(port.run())
        reader, writer, _ = await dial_join(f"127.0.0.1:{number}")
        assert await who_am_i((reader, writer)) == "anonymous"
        serving.cancel()
    port.close()


async def test_closing_the_port_closes_its_connections() -> None:
    async with opened(port_of(SERVER)) as address:
        idle = streams_of(await port_of(node("node7")).dial(address, RAFT_PROTOCOL, "server1"))
        half_open = await asyncio.open_connection(*split_address(address))
    for reader, writer in (idle, half_open):
        assert await reader.read() == b""
        await close_connection(writer)


async def test_binding_a_port_in_use_fails_with_a_remedy() -> None:
    async with opened(port_of(SERVER)) as address:
        with pytest.raises(WrongState, match="cannot listen on 127") as caught:
            port_of(SERVER).bind(address)
    assert caught.value.remedy


async def test_dialing_a_closed_port_raises_unavailable() -> None:
    async with opened(port_of(SERVER)) as address:
        pass
    with pytest.raises(Unavailable, match="cannot connect to"):
        await port_of(SERVER).dial(address, RAFT_PROTOCOL, "server1")
