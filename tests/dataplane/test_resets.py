"""The clients of a lost task get an error without sending anything, and other clients do not."""

import asyncio
import errno
import socket
from contextlib import AsyncExitStack
from dataclasses import replace

import pytest

from swarmpy.core.model.protocol import TCP
from swarmpy.core.network.lost_tasks import Destination
from swarmpy.core.network.routing import Endpoint, Listener, RoutingTable
from swarmpy.dataplane.resets import local, reset_connections
from tests.dataplane.namespaces import require_namespaces
from tests.dataplane.stages import NFTABLES, NODE, OTHER, TARGET, kernel_stage, virtual_mesh
from tests.support.conformance.data_plane import virtual

pytestmark = pytest.mark.system
ANSWER_S = 20
TASK_PORT = 4000
TCP_REPAIR = 19


async def receive(sock) -> bytes:
    return await asyncio.wait_for(asyncio.get_running_loop().sock_recv(sock, 100), ANSWER_S)


async def answer(sock) -> str:
    sock.send(b"?")
    return (await receive(sock)).decode().split()[0]


async def connect(stack, host, address, port):
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    sock = stack.enter_context(host.socket(family=family))
    await asyncio.wait_for(asyncio.get_running_loop().sock_connect(sock, (address, port)), ANSWER_S)
    return sock


async def check_resets(stage, *, has_outside_clients=True) -> None:
    """Lose task a behind a VIP, and the host `other` behind a published port."""
    hosts, lost, vip = stage.hosts, stage.address("a"), stage.virtual.address
    balanced = [("c", vip, TARGET), ("node", "127.0.0.1", stage.port)]
    if has_outside_clients:
        balanced += [(name, NODE, stage.port) for name in ("client", "node", "c")]
    direct = [("c", lost, TARGET), ("c", f"::ffff:{lost}", TARGET), ("node", OTHER, TASK_PORT)]

    async def route_to(task: str, port: int) -> None:
        endpoints = {Listener(TCP, stage.port): (Endpoint(OTHER, port, task),)}
        await stage.plane.install(replace(virtual(stage, task), endpoints=endpoints))
        await stage.settled()

    async def clients(paths):
        found = {path: await connect(stack, hosts[path[0]], *path[1:]) for path in paths}
        assert all([await answer(sock) for sock in found.values()])
        return found

    async with AsyncExitStack() as stack:
        for port in (TASK_PORT, TASK_PORT + 1):
            await stage.serve(stack, "other", OTHER, port, TCP)
        await route_to("a", TASK_PORT)
        idle, sending = await clients(balanced + direct), await clients(balanced + direct)
        hosts["a"].run("iptables", "-A", "INPUT", "-j", "DROP")
        hosts["other"].run(*f"iptables -A INPUT -p tcp --dport {TASK_PORT} -j DROP".split())
        for sock in sending.values():
            sock.send(b"?")
        await route_to("b", TASK_PORT + 1)
        new = await clients(balanced)

        count = await reset_connections({Destination(lost): 0, Destination(OTHER, TASK_PORT): 0})

        for path, sock in (*idle.items(), *sending.items()):
            print(path)  # shown when it fails
            with pytest.raises(ConnectionError):
                await receive(sock)
        assert count == len(idle) + len(sending)
        assert {await answer(sock) for sock in new.values()} == {"b", "other"}


@pytest.mark.parametrize("plane", [NFTABLES, virtual_mesh], ids=["nftables", "mesh"])
@pytest.mark.parametrize("has_sock_destroy", [True, False])
async def test_only_the_clients_of_a_lost_task_are_reset(plane, has_sock_destroy, monkeypatch):
    def unsupported(*_):
        raise OSError(errno.EOPNOTSUPP, "not supported")

    require_namespaces()
    if not has_sock_destroy:
        monkeypatch.setattr(local, "_destroy", unsupported)
    async with kernel_stage(plane) as stage:
        await check_resets(stage, has_outside_clients=plane is NFTABLES)


@pytest.mark.parametrize("client", ["c", "client"], ids=["container", "another machine"])
async def test_the_new_owner_of_a_port_keeps_its_connections(client):
    require_namespaces()
    loop = asyncio.get_running_loop()
    async with kernel_stage() as stage, AsyncExitStack() as stack:
        endpoints = {Listener(TCP, stage.port): (Endpoint(OTHER, TASK_PORT, "task"),)}
        await stage.plane.install(RoutingTable(endpoints))
        with stage.hosts["other"].socket() as server:
            server.bind((OTHER, TASK_PORT))
            server.listen()
            old = await connect(stack, stage.hosts[client], NODE, stage.port)
            with (await loop.sock_accept(server))[0] as accepted:
                accepted.setsockopt(socket.IPPROTO_TCP, TCP_REPAIR, 1)  # it closes silently
        await asyncio.sleep(0.5)
        lost_s = loop.time()
        await asyncio.sleep(0.1)
        await stage.serve(stack, "other", OTHER, TASK_PORT, TCP)
        new = await connect(stack, stage.hosts[client], NODE, stage.port)

        await reset_connections({Destination(OTHER, TASK_PORT): loop.time() - lost_s})

        with pytest.raises(ConnectionError):
            await receive(old)
        assert await answer(new) == "other"


async def test_a_silent_client_on_another_machine_is_reset_without_an_answer_from_the_new_owner():
    require_namespaces()
    async with kernel_stage() as stage, AsyncExitStack() as stack:
        endpoints = {Listener(TCP, stage.port): (Endpoint(OTHER, TASK_PORT, "task"),)}
        await stage.plane.install(RoutingTable(endpoints))
        await stage.serve(stack, "other", OTHER, TASK_PORT, TCP)
        old = await connect(stack, stage.hosts["client"], NODE, stage.port)
        assert await answer(old) == "other"
        stage.hosts["other"].run("iptables", "-A", "INPUT", "-j", "DROP")
        await asyncio.sleep(2.5)  # conntrack counts whole seconds

        assert await reset_connections({Destination(OTHER, TASK_PORT): 0.1}) == 1

        with pytest.raises(ConnectionError):
            await receive(old)
