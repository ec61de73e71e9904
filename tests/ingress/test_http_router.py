"""The router survives worker failures and drains requests in flight."""

import asyncio
import http.client
import os
import socket
import subprocess
import time
from dataclasses import replace

import psutil
import pytest

from swarmpy.core.routes.url import DASHBOARD_ROUTE_ID, HEALTH_PATH
from swarmpy.daemon.clock import SystemClock
from swarmpy.ingress.http_router import HttpRouter
from swarmpy.ingress.ports import Port
from swarmpy.pb.http_pb2 import IngressSettings, Upstream
from swarmpy.system.listening_sockets import ListeningSockets
from tests.ingress.support import harness
from tests.ingress.support.backend import backend
from tests.ingress.support.environments import RealEnvironment, real_environment, workers
from tests.ingress.support.tasks import free_port
from tests.support.conformance.ingress import SHOP, TASKS, table

pytestmark = pytest.mark.slow


async def serving(stage: RealEnvironment) -> None:
    await stage.ingress.install(table(1, SHOP, [stage.upstream(name) for name in TASKS]))
    assert (await stage.ask("shop.example", "/cart"))[0] == 200


async def test_no_connection_is_refused_while_a_worker_is_replaced() -> None:
    async with real_environment() as stage:
        await serving(stage)
        (killed,) = workers()
        killed.kill()
        responses = await asyncio.gather(*(stage.ask("shop.example", "/cart") for _ in range(20)))
        assert {status for status, _ in responses} == {200}
        assert workers() != [killed]
        assert (await stage.ingress.report()).table_version == 1


def limit_descriptors(worker: psutil.Process, count: int) -> None:
    """Run as the worker's user: root may lack CAP_SYS_RESOURCE, as in a container."""
    command = ["prlimit", f"--pid={worker.pid}", f"--nofile={count}:"]
    subprocess.run(command, user=worker.uids().real, group=worker.gids().real, check=True)


async def test_worker_pauses_accepting_while_out_of_descriptors() -> None:
    async with asyncio.timeout(20), real_environment() as stage:
        await serving(stage)
        (worker,) = workers()
        limit_descriptors(worker, 1)
        before_s = sum(worker.cpu_times())
        pending = asyncio.create_task(stage.ask("shop.example", "/cart"))
        assert not (await asyncio.wait([pending], timeout=1))[0]
        assert sum(worker.cpu_times()) - before_s < 0.2
        limit_descriptors(worker, 1024)
        assert (await pending)[0] == 200


async def test_wildcard_address_serves_ipv4_and_ipv6() -> None:
    port = free_port()
    router = HttpRouter([Port(port)], SystemClock())
    await router.start()
    with backend() as task:
        await router.install(harness.table(task.port))
        for host in ("127.0.0.1", "::1"):
            with socket.create_connection((host, port), harness.TIMEOUT_S) as sock:
                sock.sendall(harness.LAST)
                harness.read_all(sock)
    await router.close()
    named = [one.header("forwarded")[0].partition(";")[0] for one in task.requests]
    assert named == ["for=127.0.0.1", 'for="[::1]"']


async def test_removed_upstream_is_awaited_until_its_requests_finish() -> None:
    request_seen, may_respond = asyncio.Event(), asyncio.Event()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        request_seen.set()
        await may_respond.wait()
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nslow")
        writer.close()

    async with asyncio.timeout(20), real_environment() as stage:
        server = await asyncio.start_server(serve, "127.0.0.1", 0)
        slow = Upstream(
            id="slow", task_id="t1", host="127.0.0.1", port=server.sockets[0].getsockname()[1]
        )
        await stage.ingress.install(table(1, SHOP, [slow]))
        pending = asyncio.create_task(stage.ask("shop.example", "/cart"))
        await request_seen.wait()
        assert not stage.ingress.draining(), "no upstream has been removed yet"
        await stage.ingress.install(table(2, SHOP, [stage.upstream("a")]))
        assert (await stage.ask("shop.example", "/cart")) == (200, "a")
        [traffic] = stage.ingress.draining()
        assert (traffic.task_id, traffic.has_requests) == ("t1", True)
        assert len(traffic.request_ports) == 1
        may_respond.set()
        assert await pending == (200, "slow")
        while stage.ingress.draining():  # the worker reports it at its next sweep
            await asyncio.sleep(0.05)
        server.close()


@pytest.mark.parametrize("path", ["/cart", HEALTH_PATH.decode()])
async def test_a_successor_takes_over_the_port_without_closing_a_busy_connection(path) -> None:
    port, old_sockets, new_sockets = free_port(), ListeningSockets(), ListeningSockets()
    ports = [Port(port, host="127.0.0.1")]
    old = HttpRouter(ports, SystemClock(), workers=2, sockets=old_sockets)
    new = HttpRouter(ports, SystemClock(), sockets=new_sockets)

    def get(connection: http.client.HTTPConnection) -> bool:
        """Send a request, and return whether the router closes the connection."""
        connection.request("GET", path, headers={"Host": "shop.example"})
        response = connection.getresponse()
        response.read()
        assert response.status == 200
        return response.will_close

    def use_until_closed(connection: http.client.HTTPConnection) -> None:
        while not get(connection):
            time.sleep(0.01)

    with backend() as task:
        routes = table(1, SHOP, [Upstream(id="a", host="127.0.0.1", port=task.port)])
        await new.start()
        await old.start()
        await old.install(routes)
        busy = http.client.HTTPConnection("127.0.0.1", port, timeout=20)
        assert not await asyncio.to_thread(get, busy)
        new_sockets.inherit(socket.socket(fileno=os.dup(fd)) for fd in old_sockets.descriptors())
        assert await new.install(routes) == {}
        await new.wait_for_workers()
        using = asyncio.create_task(asyncio.to_thread(use_until_closed, busy))
        old.has_successor = True
        await old.close()
        await using
        for _ in range(20):  # the kernel spreads these over both inherited sockets
            assert not await asyncio.to_thread(get, busy)
            busy.close()
        await new.close()


async def test_the_health_path_fails_without_a_leader_and_a_reachable_task(monkeypatch) -> None:
    monkeypatch.setattr("swarmpy.ingress.isolation.INTERVAL_S", 0.02)
    port, dead_port = free_port(), free_port()
    router = HttpRouter([Port(port)], SystemClock())
    versions = iter(range(1, 100))

    async def install(routes, *, has_no_leader: bool = True) -> None:
        settings = IngressSettings(has_no_leader=has_no_leader)
        await router.install(replace(routes, version=next(versions), settings=settings))

    def health() -> int:
        with socket.create_connection(("127.0.0.1", port), harness.TIMEOUT_S) as sock:
            sock.sendall(harness.get(HEALTH_PATH.decode()))
            return harness.status_of(harness.read_all(sock))

    async def until_health(status: int) -> None:
        async with asyncio.timeout(20):
            while await asyncio.to_thread(health) != status:
                pass

    task = await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 0)
    site = harness.table(dead_port, task.sockets[0].getsockname()[1])
    dashboard = harness.table(task.sockets[0].getsockname()[1])
    dashboard.routes[0].id = DASHBOARD_ROUTE_ID
    await router.start()
    try:
        await install(dashboard)
        await until_health(503)
        await install(site)
        await until_health(200)
        task.close()
        await until_health(503)
        await install(site, has_no_leader=False)
        await until_health(200)
    finally:
        await router.close()
