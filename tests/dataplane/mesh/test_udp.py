import asyncio
import os
import random
import socket
from collections.abc import AsyncIterator, Callable, Iterator

import pytest

from swarmpy.core.network.routing import Endpoint, RoutingTable
from swarmpy.daemon.clock import SystemClock
from swarmpy.dataplane.mesh import MeshRouter, udp_listener
from tests.dataplane.backends import HOST, free_port, table, udp_task
from tests.support.timeouts import running_timeout


class UdpClient:
    """One UDP client."""

    def __init__(self, port: int, host: str = HOST) -> None:
        self.sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.sock.setblocking(False)
        self.sock.connect((host, port))

    async def request(self, data: bytes = b"hello") -> bytes:
        """Return the reply. Raises OSError or TimeoutError if there is none."""
        loop = asyncio.get_running_loop()
        await loop.sock_sendall(self.sock, data)
        async with running_timeout(1):
            return await loop.sock_recv(self.sock, 65536)

    async def name(self) -> str:
        return (await self.request()).split()[0].decode()


@pytest.fixture
def port() -> int:
    return free_port(socket.SOCK_DGRAM)


@pytest.fixture
async def mesh() -> AsyncIterator[MeshRouter]:
    router = MeshRouter("0.0.0.0", SystemClock(), random.Random(1), drain_s=0.2)
    await router.start()
    yield router
    await router.close()


@pytest.fixture
def new_client(port: int) -> Iterator[Callable[..., UdpClient]]:
    created: list[UdpClient] = []

    def create(host: str = HOST) -> UdpClient:
        created.append(UdpClient(port, host))
        return created[-1]

    yield create
    for client in created:
        client.sock.close()


NewClient = Callable[..., UdpClient]


async def test_clients_are_spread_and_each_keeps_its_endpoint(
    mesh: MeshRouter, port: int, new_client: NewClient
) -> None:
    async with udp_task("a") as a, udp_task("b") as b:
        assert await mesh.install(table("udp", port, a, b)) == {}
        clients = [new_client() for _ in range(10)]
        names = [await client.name() for client in clients]
        assert set(names) == {"a", "b"}
        assert [await client.name() for client in clients] == names


@pytest.mark.parametrize("size", [0, 1, 60_000])
async def test_datagrams_arrive_whole(
    mesh: MeshRouter, port: int, new_client: NewClient, size: int
) -> None:
    data = random.Random(3).randbytes(size)
    async with udp_task("a") as task:
        await mesh.install(table("udp", port, task))
        assert await new_client().request(data) == b"a " + data


async def test_the_reply_comes_from_the_requested_address(
    mesh: MeshRouter, port: int, new_client: NewClient
) -> None:
    """A connected socket drops replies from any other address of the host."""
    async with udp_task("a") as task:
        await mesh.install(table("udp", port, task))
        assert await new_client("127.0.0.5").name() == "a"


async def test_a_client_of_a_removed_endpoint_moves_to_another(
    mesh: MeshRouter, port: int, new_client: NewClient
) -> None:
    async with udp_task("old") as old, udp_task("new") as new:
        await mesh.install(table("udp", port, old))
        client = new_client()
        assert await client.name() == "old"
        await mesh.install(table("udp", port, new))
        assert await client.name() == "new"


@pytest.mark.slow
async def test_a_client_of_a_dead_endpoint_moves_to_another(
    mesh: MeshRouter, port: int, new_client: NewClient
) -> None:
    dead = Endpoint(HOST, free_port(socket.SOCK_DGRAM), "dead")
    async with udp_task("alive") as task:
        await mesh.install(table("udp", port, dead, task))
        clients, lost = [new_client() for _ in range(6)], 0
        for client in clients:
            try:
                await client.name()
            except TimeoutError:
                lost += 1
            assert await client.name() == "alive"
        assert lost <= 1


@pytest.mark.slow
async def test_without_endpoints_datagrams_are_dropped(
    mesh: MeshRouter, port: int, new_client: NewClient
) -> None:
    await mesh.install(table("udp", port))
    with pytest.raises(TimeoutError):
        await new_client().request()


async def test_idle_clients_expire(
    mesh: MeshRouter, port: int, new_client: NewClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(udp_listener, "IDLE_S", 0.1)
    monkeypatch.setattr(udp_listener, "SWEEP_S", 0.02)
    async with udp_task("old") as old:
        await mesh.install(table("udp", port, old))
        client = new_client()
        await client.name()
        [listener] = mesh._listeners._ports.values()
        assert isinstance(listener, udp_listener.UdpListener)
        async with asyncio.timeout(5):
            while listener._associations:
                await asyncio.sleep(0.01)
        assert await client.name() == "old"


async def test_the_client_table_is_bounded(
    mesh: MeshRouter, port: int, new_client: NewClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(udp_listener, "CLIENTS_MAX", 3)
    async with udp_task("a") as task:
        await mesh.install(table("udp", port, task))
        clients = [new_client() for _ in range(5)]
        assert [await client.name() for client in [*clients, *clients]] == ["a"] * 10
        [listener] = mesh._listeners._ports.values()
        assert isinstance(listener, udp_listener.UdpListener)
        assert len(listener._associations) == 3


async def test_a_port_that_is_taken_is_reported(mesh: MeshRouter, port: int) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as taken:
        taken.bind((HOST, port))
        errors = await mesh.install(table("udp", port))
    assert f"(pid {os.getpid()})" in errors["udp", port]


async def test_a_removed_port_is_released(mesh: MeshRouter, port: int) -> None:
    await mesh.install(table("udp", port))
    await mesh.install(RoutingTable())
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as mine:
        mine.bind((HOST, port))
