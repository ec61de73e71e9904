import asyncio
import os
import random
import socket
from collections import Counter
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from swarmpy.core.network.proxy_protocol import encode_proxy_header
from swarmpy.core.network.routing import Endpoint, Listener, RoutingTable
from swarmpy.daemon.clock import SystemClock
from swarmpy.dataplane.mesh import MeshRouter, attempt, connection_table, tcp_listener
from tests.dataplane.backends import HOST, TcpClient, free_port, served_by, table, tcp_task


async def test_connections_are_spread_over_all_endpoints(mesh: MeshRouter, port: int) -> None:
    async with AsyncExitStack() as stack:
        tasks = [await stack.enter_async_context(tcp_task(name)) for name in "abc"]
        assert await mesh.install(table("tcp", port, *tasks)) == {}
        clients = [await TcpClient.connect(port) for _ in range(30)]
        spread = Counter([await client.name() for client in clients])
        for client in clients:
            await client.close()
    assert spread.keys() == set("abc")
    assert max(spread.values()) <= 13


@pytest.mark.parametrize("size", [1, 10_000, 5_000_000], ids=["byte", "page", "bulk"])
async def test_bytes_arrive_whole_and_in_order(mesh: MeshRouter, port: int, size: int) -> None:
    data = random.Random(2).randbytes(size)
    async with tcp_task("a") as task:
        await mesh.install(table("tcp", port, task))
        client = await TcpClient.connect(port)
        await client.name()
        client.writer.write(data)
        client.writer.write_eof()
        assert await client.reader.read(-1) == data
        await client.close()


async def test_half_close_is_forwarded(mesh: MeshRouter, port: int) -> None:
    """A client that has sent EOF still gets the response; `curl` and databases rely on it."""

    async def count(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(str(len(await reader.read(-1))).encode())
        writer.close()

    server = await asyncio.start_server(count, HOST, 0)
    async with server:
        task = Endpoint(HOST, server.sockets[0].getsockname()[1], "a")
        await mesh.install(table("tcp", port, task))
        client = await TcpClient.connect(port)
        client.writer.write(b"x" * 12345)
        client.writer.write_eof()
        assert await client.reader.read(-1) == b"12345"
        await client.close()


async def test_a_server_that_half_closes_first_still_receives_data(
    mesh: MeshRouter, port: int
) -> None:
    received: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

    async def bye(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write_eof()
        received.set_result(await reader.read(-1))
        writer.close()

    server = await asyncio.start_server(bye, HOST, 0)
    async with server:
        task = Endpoint(HOST, server.sockets[0].getsockname()[1], "a")
        await mesh.install(table("tcp", port, task))
        client = await TcpClient.connect(port)
        assert await client.reader.read(-1) == b""
        client.writer.write(b"last words")
        await client.close()
        assert await received == b"last words"


async def send_until_stuck(sock: socket.socket) -> int:
    """Return the number of bytes sent before the socket blocked for 0.1 s."""
    sent, stuck = 0, 0
    while stuck < 10:
        try:
            sent += sock.send(bytes(1 << 16))
            stuck = 0
        except BlockingIOError:
            stuck += 1
            await asyncio.sleep(0.01)
        assert sent < 500_000_000, "nothing slows this writer down"
    return sent


async def test_a_slow_reader_slows_the_writer_down(mesh: MeshRouter, port: int) -> None:
    taken = asyncio.Event()
    read = 0

    async def lazy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        nonlocal read
        await taken.wait()
        while data := await reader.read(1 << 20):
            read += len(data)
        writer.close()

    server = await asyncio.start_server(lazy, HOST, 0, limit=1024)
    async with server:
        task = Endpoint(HOST, server.sockets[0].getsockname()[1], "a")
        await mesh.install(table("tcp", port, task))
        with socket.create_connection((HOST, port)) as sock:
            sock.setblocking(False)
            sent = await send_until_stuck(sock)
            taken.set()
            sock.shutdown(socket.SHUT_WR)
            assert await asyncio.get_running_loop().sock_recv(sock, 1) == b""
    assert sent < 50_000_000
    assert read == sent


async def test_an_endpoint_that_refuses_is_skipped(mesh: MeshRouter, port: int) -> None:
    dead = [Endpoint(HOST, free_port(), f"dead{i}") for i in range(2)]
    async with tcp_task("alive") as task:
        await mesh.install(table("tcp", port, *dead, task))
        assert {await served_by(port) for _ in range(20)} == {"alive"}


async def test_an_endpoint_that_times_out_is_skipped(
    mesh: MeshRouter, port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(attempt, "CONNECT_TIMEOUT_S", 0.1)
    monkeypatch.setattr(connection_table, "SWEEP_INTERVAL_S", 0.02)
    with socket.socket() as stalled:  # a full backlog silently drops further connections
        stalled.bind((HOST, 0))
        stalled.listen(0)
        queued = [socket.socket() for _ in range(3)]
        for sock in queued:
            sock.setblocking(False)
            sock.connect_ex(stalled.getsockname())
        silent = Endpoint(HOST, stalled.getsockname()[1], "silent")
        async with tcp_task("alive") as task:
            await mesh.install(table("tcp", port, silent, task))
            assert {await served_by(port) for _ in range(10)} == {"alive"}
        for sock in queued:
            sock.close()


async def test_when_no_endpoint_answers_the_client_sees_an_error(
    mesh: MeshRouter, port: int
) -> None:
    dead = [Endpoint(HOST, free_port(), f"dead{i}") for i in range(5)]
    await mesh.install(table("tcp", port, *dead))
    with pytest.raises(ConnectionResetError):
        await served_by(port)


async def test_a_listener_without_endpoints_refuses(mesh: MeshRouter, port: int) -> None:
    assert await mesh.install(table("tcp", port)) == {}
    with pytest.raises(ConnectionRefusedError):
        await served_by(port)
    async with tcp_task("a") as task:
        await mesh.install(table("tcp", port, task))
        assert await served_by(port) == "a"
        await mesh.install(table("tcp", port))
        with pytest.raises(ConnectionRefusedError):
            await served_by(port)
        await mesh.install(table("tcp", port, task))
        assert await served_by(port) == "a"


async def test_an_endpoint_that_leaves_keeps_its_connections_and_gets_no_new_ones(
    mesh: MeshRouter, port: int
) -> None:
    async with tcp_task("old") as old, tcp_task("new") as new:
        await mesh.install(table("tcp", port, old))
        client = await TcpClient.connect(port)
        assert await client.name() == "old"
        await mesh.install(table("tcp", port, new))
        assert {await served_by(port) for _ in range(10)} == {"new"}
        assert await client.echo(b"still there") == b"still there"
        await client.close()


async def test_a_listener_that_leaves_lets_its_connections_finish(
    mesh: MeshRouter, port: int
) -> None:
    async with tcp_task("a") as task:
        await mesh.install(table("tcp", port, task))
        client = await TcpClient.connect(port)
        await client.name()
        await mesh.install(RoutingTable())
        with pytest.raises(ConnectionRefusedError):
            await served_by(port)
        assert await client.echo(b"still there") == b"still there"
        await client.close()


async def test_closing_waits_for_the_last_connection(port: int) -> None:
    mesh = MeshRouter(HOST, SystemClock(), random.Random(1), drain_s=5)
    await mesh.start()
    async with tcp_task("a") as task, asyncio.TaskGroup() as group:
        await mesh.install(table("tcp", port, task))
        client = await TcpClient.connect(port)
        await client.name()
        closing = group.create_task(mesh.close())
        assert await client.echo(b"one more") == b"one more"
        assert not closing.done()
        await client.close()


async def test_closing_waits_no_longer_than_the_drain_timeout(port: int) -> None:
    mesh = MeshRouter(HOST, SystemClock(), random.Random(1), drain_s=0.05)
    await mesh.start()
    async with tcp_task("a") as task:
        await mesh.install(table("tcp", port, task))
        client = await TcpClient.connect(port)
        await client.name()
        await mesh.close()
        with pytest.raises(ConnectionResetError):
            await client.reader.readexactly(1)
        await client.close()


async def test_a_router_that_never_started_closes(port: int) -> None:
    await MeshRouter(HOST, SystemClock(), random.Random(1)).close()


async def test_a_port_that_is_taken_is_reported_and_tried_again(
    mesh: MeshRouter, port: int
) -> None:
    async with tcp_task("a") as task:
        with socket.create_server((HOST, port)):
            errors = await mesh.install(table("tcp", port, task))
            assert f"(pid {os.getpid()})" in errors["tcp", port]
        assert await mesh.install(table("tcp", port, task)) == {}
        assert await served_by(port) == "a"


async def test_one_port_that_cannot_be_opened_does_not_harm_the_others(
    mesh: MeshRouter, port: int
) -> None:
    async with tcp_task("a") as task:
        with socket.create_server((HOST, 0)) as taken:
            other = Listener("tcp", taken.getsockname()[1])
            both = RoutingTable({other: (task,), Listener("tcp", port): (task,)})
            assert (await mesh.install(both)).keys() == {("tcp", other.port)}
            assert await served_by(port) == "a"


async def test_a_foreign_address_is_explained(port: int) -> None:
    mesh = MeshRouter("192.0.2.1", SystemClock(), random.Random(1))
    await mesh.start()
    try:
        errors = await mesh.install(table("tcp", port))
        assert "192.0.2.1 is not an address of this host" in errors["tcp", port]
    finally:
        await mesh.close()


async def test_host_names_are_resolved_and_unresolvable_ones_are_skipped(
    mesh: MeshRouter, port: int
) -> None:
    async with tcp_task("a") as task:
        named = Endpoint("localhost", task.port, "a")
        nowhere = Endpoint("no-such-host.invalid", 80, "b")
        await mesh.install(table("tcp", port, named, nowhere))
        assert {await served_by(port) for _ in range(5)} == {"a"}


async def test_the_ipv6_wildcard_also_accepts_ipv4(port: int) -> None:
    mesh = MeshRouter("::", SystemClock(), random.Random(1), drain_s=0.2)
    await mesh.start()
    try:
        async with tcp_task("a") as task:
            await mesh.install(table("tcp", port, task))
            assert [await served_by(port, host) for host in ("127.0.0.1", "::1")] == ["a", "a"]
    finally:
        await mesh.close()


async def test_too_many_connections_wait_instead_of_failing(
    mesh: MeshRouter, port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connection_table, "CONNECTIONS_MAX", 2)
    monkeypatch.setattr(tcp_listener, "PAUSE_S", 0.01)
    async with tcp_task("a") as task:
        await mesh.install(table("tcp", port, task))
        first, second, waiting = [await TcpClient.connect(port) for _ in range(3)]
        assert [await first.name(), await second.name()] == ["a", "a"]
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.1):
                await waiting.reader.readline()
        await first.close()
        assert await waiting.name() == "a"
        for client in (second, waiting):
            await client.close()


def open_descriptors() -> int:
    return len(list(Path("/proc/self/fd").iterdir()))


async def test_aborted_clients_leak_nothing(mesh: MeshRouter, port: int) -> None:
    async with tcp_task("a") as task:
        await mesh.install(table("tcp", port, task))
        before = open_descriptors()
        for turn in range(50):
            client = await TcpClient.connect(port)
            if turn % 2:
                await client.name()
            client.writer.transport.abort()
            await asyncio.sleep(0)
        async with asyncio.timeout(5):
            while open_descriptors() > before:
                await asyncio.sleep(0.01)
        [listener] = mesh._listeners._ports.values()
        assert [target.open for target in listener.balancer._targets.values()] == [0]


async def test_a_port_can_be_bound_to_an_address_that_the_node_may_not_have_yet(
    mesh: MeshRouter, port: int
) -> None:
    async with tcp_task("a") as a, tcp_task("b") as b:
        by_address = {"127.0.0.8": a, "127.0.0.9": b, "::1": b, "203.0.113.7": a, "2001:db8::7": a}
        routes = {Listener("tcp", port, address): (one,) for address, one in by_address.items()}
        assert not await mesh.install(RoutingTable(routes))
        assert await served_by(port, "127.0.0.8") == "a"
        assert await served_by(port, "127.0.0.9") == "b"
        assert await served_by(port, "::1") == "b"
        with pytest.raises(ConnectionError):
            await served_by(port)


@pytest.mark.parametrize("host", [HOST, "0.0.0.0", "::"])
async def test_a_port_can_have_both_a_specific_and_a_wildcard_listener(
    port: int, host: str
) -> None:
    """This is the case for a published load balancer with an external address."""
    mesh = MeshRouter(host, SystemClock(), random.Random(1), drain_s=0.2)
    await mesh.start()
    async with tcp_task("a") as task:
        all_, local, external = (Listener("tcp", port, one) for one in ("", HOST, "203.0.113.7"))
        for listeners in ([local, external], [all_, local, external], [local, external], [all_]):
            assert not await mesh.install(RoutingTable(dict.fromkeys(listeners, (task,))))
            assert await served_by(port, HOST) == "a"
    await mesh.close()


async def test_the_proxy_header_is_sent_if_enabled(mesh: MeshRouter, port: int) -> None:
    async with tcp_task("a") as task:
        listener = Listener("tcp", port)
        routes = RoutingTable({listener: (task,)}, proxy_protocol=frozenset({listener}))
        await mesh.install(routes)
        client = await TcpClient.connect(port)
        await client.name()
        own_address, own_port = client.writer.get_extra_info("sockname")
        header = encode_proxy_header(own_address, own_port, port)
        assert await client.echo(b"hello") == (header + b"hello")[:5]
        assert await client.reader.readexactly(len(header)) == header[5:] + b"hello"
        await client.close()
