"""The traffic process and its clients, on real sockets."""

import asyncio
import contextlib
import os
import signal
import socket
from pathlib import Path

import psutil
import pytest

from swarmpy.core.network.routing import Endpoint, Listener, RoutingTable
from swarmpy.core.routes.table import IngressTable
from swarmpy.core.routes.url import HEALTH_PATH
from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.lifecycle.processes import stop_traffic, traffic_pids
from swarmpy.ingress.node_log import NodeLog
from swarmpy.ingress.ports import Port
from swarmpy.observe.mesh_counts import COUNTS
from swarmpy.pb.access_log_pb2 import NodeAccessLogRequest
from swarmpy.pb.http_pb2 import HttpMatch, HttpRoute, PoolShare, ServerCertificate, UpstreamPool
from swarmpy.system.listening_sockets import ListeningSockets
from swarmpy.traffic import protocol
from swarmpy.traffic.channel import Channel
from swarmpy.traffic.clients import ApiRelayClient, IngressClient, ProxyClient
from swarmpy.traffic.link import TrafficLink
from swarmpy.traffic.process import TrafficProcess
from tests.dataplane.dns.harness import free_port

HOST = "127.0.0.1"


class FastClock(SystemClock):
    async def sleep(self, seconds):
        await asyncio.sleep(seconds / 100)


class Node:
    """Its published port leads to its ingress, so one request passes both."""

    def __init__(self, state_dir):
        self.state_dir, self.http, self.port = state_dir, free_port(), free_port()
        self.hello = protocol.Hello("1", "swarm", HOST, (Port(self.http, host=HOST),))
        self.table = RoutingTable({Listener("tcp", self.port): (Endpoint(HOST, self.http, "t"),)})

    @contextlib.asynccontextmanager
    async def daemon(self, **changes):
        link = TrafficLink(self.state_dir, self.hello._replace(**changes), SystemClock())
        async with asyncio.TaskGroup() as group:
            running = group.create_task(link.run())
            await link.attached.wait()
            yield link
            running.cancel()

    async def serve(self, link, **table):
        ingress = IngressClient(link, NodeLog(self.state_dir / "access-log", SystemClock()))
        assert await ingress.install(IngressTable(1, **table)) == {}
        assert await ProxyClient(link, "mesh").install(self.table) == {}
        await link.report_serving()
        await until((self.state_dir / protocol.SOCKET_NAME).is_socket)
        return ingress

    def pids(self):
        return traffic_pids(self.state_dir)

    def status(self, port=0, path=HEALTH_PATH, host=HOST):
        """Return 0 if the connection fails."""
        address = host, port or self.port
        with contextlib.suppress(ConnectionError), socket.create_connection(address, 30) as sock:
            sock.sendall(b"GET %b HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n" % path)
            return int(sock.recv(1000)[9:12] or 0)
        return 0


async def until(condition):
    async with asyncio.timeout(40):
        while not await asyncio.to_thread(condition):
            await asyncio.sleep(0.02)


@pytest.fixture
def node(tmp_path):
    state_dir, counts = tmp_path / ("long" * 40), dict(COUNTS)
    state_dir.mkdir()
    (state_dir / protocol.SOCKET_NAME).write_text("damaged")
    yield Node(state_dir)
    stop_traffic(state_dir)
    COUNTS.update(counts)


async def test_a_request_without_a_daemon_reaches_the_next_daemons_access_log(node):
    async with node.daemon() as link:
        await node.serve(link)
    assert node.status(path=b"/a?token=secret") == 404
    request = NodeAccessLogRequest(query={"limit": 10}, route_ids=["*"], max_bytes=10_000)
    async with node.daemon() as link, asyncio.timeout(40):
        ingress, urls = await node.serve(link), []
        while "http://a/a?token=***" not in urls:
            await asyncio.sleep(0.05)
            urls = [one.url for one in (await ingress.read_log(request)).requests]
    assert b"secret" not in b"".join(map(Path.read_bytes, node.state_dir.glob("access-log/*/*")))


async def test_the_next_daemon_changes_nothing_until_it_serves(node):
    async with node.daemon() as link:
        ingress = await node.serve(link)
        try:
            raise RuntimeError  # noqa: TRY301
        except RuntimeError:
            await ingress.close()  # as a failing agent does
    pids = node.pids()
    assert node.status() == 200
    assert {path.stat().st_size for path in node.state_dir.iterdir()} == {0}
    assert {path.stat().st_mode & 0o777 for path in node.state_dir.glob("*.sock")} == {0o600}
    async with node.daemon() as link:
        assert (node.status(), node.pids()) == (200, pids)
        await link.report_serving()
        await until(lambda: node.status() == node.status(node.http) == 0)


@pytest.mark.parametrize(
    "fault", [signal.SIGKILL, pytest.param(signal.SIGSTOP, marks=pytest.mark.long)]
)
async def test_a_failed_process_is_replaced_and_gets_the_tables_again(node, fault):
    async with node.daemon() as link:
        await node.serve(link)
        relay = ApiRelayClient(link, lambda *_: None)
        port = await relay.listen("127.0.0.0/24")
        relay.set_managers([f"{HOST}:{node.http}"])
        [pid] = node.pids()
        os.kill(pid, fault)
        await until(lambda: link.generation == 2 and node.status() == 200)
        await until(lambda: node.status(port, host="127.0.0.254") == 200)
        assert pid not in node.pids()


@pytest.mark.long
async def test_a_frozen_ingress_worker_is_replaced_without_a_daemon(node):
    async with node.daemon() as link:
        await node.serve(link)
    [worker] = psutil.Process(*node.pids()).children()
    worker.suspend()
    await until(lambda: not worker.is_running() and node.status(node.http) == 200)


async def test_another_version_takes_over_once_it_has_the_keys_and_refuses_nothing(node):
    async with node.daemon() as link:
        await node.serve(link)
    [old], statuses = node.pids(), set()
    load = asyncio.create_task(until(lambda: statuses.add(node.status()) or old not in node.pids()))
    async with node.daemon(version=2) as link:
        await node.serve(link, certificates=[ServerCertificate(id="without a key")])
    await until(lambda: node.pids() == [old])
    async with node.daemon(version=2) as link:
        await node.serve(link)
        await load
    assert (statuses, node.status(), len(node.pids())) == ({200}, 200, 1)


@pytest.mark.parametrize(("has_peers", "health"), [(False, 200), (True, 503)])
async def test_without_an_agent_holds_end_and_the_health_path_fails(node, has_peers, health):
    ours, theirs = map(Channel, socket.socketpair())
    process = TrafficProcess(node.state_dir, node.hello, FastClock(), ListeningSockets(), None)
    route = HttpRoute(id="r", matches=[HttpMatch()], shares=[PoolShare(pool_id="p", weight=1)])
    change = protocol.IngressChange(
        places=[0],
        routes=[route.SerializeToString()],
        pools=[UpstreamPool(id="p", hold=True).SerializeToString()],
    )
    ports = node.table.endpoints
    held = {"endpoints": dict.fromkeys(ports, ()), "held": frozenset(ports)}
    orders = protocol.SetIngress(change), protocol.SetProxy("mesh", held), protocol.Serving()
    daemon = await asyncio.create_subprocess_exec("sleep", "600")  # for the watchdog
    async with asyncio.TaskGroup() as group:
        group.create_task(process.run(theirs, daemon.pid))
        await ours.receive()
        for order in (*orders, protocol.Heartbeat(has_peers)):
            ours.send((1, order))
            await ours.receive()
        ours.close()
        daemon.kill()
        await daemon.wait()
        assert await asyncio.to_thread(node.status, node.http, b"/") == 503
        assert await asyncio.to_thread(node.status) == 0
        await until(lambda: node.status(node.http) == health)
        process.stop_requested.set()
