"""New TCP connections to a held entry wait, and then reach the next task or are refused."""

import asyncio
import socket
from dataclasses import replace

import pytest

from swarmpy.core.model.protocol import TCP
from swarmpy.core.network.routing import Listener, RoutingTable, VirtualPort
from swarmpy.dataplane.kernel_holds import end_kernel_holds
from swarmpy.dataplane.nftables.libnftables import Libnftables
from swarmpy.dataplane.overlay.isolation import Isolation
from tests.dataplane.namespaces import require_namespaces
from tests.dataplane.stages import CLIENT, NODE, KernelStage, kernel_stage, loopback, virtual_mesh
from tests.support.conformance.data_plane import NOBODY, published, virtual

pytestmark = pytest.mark.slow
ANSWER_S = 20
ONE_SYN = """table ip one_syn {
  set seen { type inet_service; flags dynamic; }
  chain output {
    type filter hook output priority 0;
    tcp flags == syn tcp sport @seen drop
    tcp flags == syn add @seen { tcp sport }
  }
}"""


def send_one_syn(stage: KernelStage, *names: str) -> None:
    """Drop the repeated SYNs of these hosts, so that only a queued one can be answered."""
    for name in names:
        with stage.hosts[name].entered():
            Libnftables().run(ONE_SYN)


async def ask(sock: socket.socket, address: tuple[str, int]) -> str:
    """Return the task's name and the client address that it saw, or NOBODY after a reset."""
    loop = asyncio.get_running_loop()
    with sock:
        sock.setblocking(False)
        try:
            await loop.sock_connect(sock, address)
            await loop.sock_sendall(sock, b"?")
            return (await loop.sock_recv(sock, 100)).decode()
        except ConnectionError:
            return NOBODY


async def check_hold(stage, new_socket, address, key, table_for) -> str:
    """Hold `key` twice: until task b is ready, and until the hold ends. Return b's response."""
    results = []
    for after in (table_for("b"), table_for()):
        await stage.plane.install(table_for("a"))
        await stage.plane.install(replace(table_for(), held=frozenset({key})))
        waiting = asyncio.create_task(ask(new_socket(), address))
        assert not (await asyncio.wait([waiting], timeout=0.3))[0], waiting.result()
        await stage.plane.install(after)
        results.append(await asyncio.wait_for(waiting, ANSWER_S))
    assert results[0].startswith("b ")
    assert results[1] == NOBODY
    return results[0]


async def check_published_port(stage: KernelStage, client: str = "client") -> str:
    return await check_hold(
        stage,
        lambda: stage.hosts[client].socket(socket.SOCK_STREAM),
        (NODE, stage.port),
        Listener(TCP, stage.port),
        lambda *tasks: published(stage, TCP, *tasks),
    )


async def check_vips(stage: KernelStage) -> None:
    def new_socket() -> socket.socket:
        return stage.hosts["c"].socket(socket.SOCK_STREAM)

    def with_port(*tasks: str) -> RoutingTable:
        targets = tuple((stage.address(task), stage.target) for task in tasks)
        return RoutingTable(virtual={vip: ()}, ports={port: targets} if tasks else {})

    vip = stage.virtual
    port = VirtualPort(vip.address, Listener(TCP, stage.virtual_port))
    address = vip.address, stage.target
    await check_hold(stage, new_socket, address, vip, lambda *tasks: virtual(stage, *tasks))
    await check_hold(stage, new_socket, (vip.address, stage.virtual_port), port, with_port)


async def test_nftables_holds_connections_and_preserves_the_client_address() -> None:
    require_namespaces()
    async with kernel_stage() as stage:
        assert await check_published_port(stage) == f"b {CLIENT}"
        await check_published_port(stage, "node")
        await check_vips(stage)


async def test_the_end_of_one_hold_releases_only_its_own_connections() -> None:
    require_namespaces()
    async with kernel_stage() as stage:
        send_one_syn(stage, "client", "c")
        port, vip = Listener(TCP, stage.port), stage.virtual
        held = replace(published(stage, TCP), virtual={vip: ()}, held=frozenset({port, vip}))
        await stage.plane.install(held)
        client, container = (stage.hosts[x].socket(socket.SOCK_STREAM) for x in ("client", "c"))
        to_port = asyncio.create_task(ask(client, (NODE, stage.port)))
        to_vip = asyncio.create_task(ask(container, (vip.address, stage.target)))
        isolation = Isolation()
        isolation.apply(["first"], repair=False)
        await asyncio.sleep(0.05)
        await stage.plane.settle()  # a repair must not empty the queue
        isolation.apply(["first", "second"], repair=True)  # nor another stack's new network

        with_port = published(stage, TCP, "b")
        await stage.plane.install(replace(with_port, virtual={vip: ()}, held=frozenset({vip})))
        assert await asyncio.wait_for(to_port, ANSWER_S) == f"b {CLIENT}"
        assert not to_vip.done()
        await stage.plane.install(virtual(stage, "b"))
        assert (await asyncio.wait_for(to_vip, ANSWER_S)).startswith("b ")


async def check_a_hold_ends_without_the_router(stage: KernelStage, data_plane: str) -> None:
    vip = stage.virtual
    await stage.plane.install(RoutingTable(virtual={vip: ()}, held=frozenset({vip})))
    client = stage.hosts["c"].socket(socket.SOCK_STREAM)
    waiting = asyncio.create_task(ask(client, (vip.address, stage.target)))
    assert not (await asyncio.wait([waiting], timeout=0.3))[0]
    with stage.hosts["node"].entered():
        end_kernel_holds(data_plane)
    assert await asyncio.wait_for(waiting, ANSWER_S) == NOBODY
    await stage.plane.install(virtual(stage, "a"))
    await stage.plane.settle()
    await check_vips(stage)


async def test_a_hold_in_nftables_ends_without_the_router() -> None:
    require_namespaces()
    async with kernel_stage() as stage:
        await check_a_hold_ends_without_the_router(stage, "nftables")


async def test_the_proxy_holds_connections_to_a_published_port() -> None:
    async with loopback() as stage:
        await check_hold(
            stage,
            socket.socket,
            ("127.0.0.1", stage.port),
            Listener(TCP, stage.port),
            lambda *tasks: published(stage, TCP, *tasks),
        )


async def test_the_proxy_holds_connections_to_a_vip() -> None:
    require_namespaces()
    async with kernel_stage(virtual_mesh) as stage:
        await check_vips(stage)
