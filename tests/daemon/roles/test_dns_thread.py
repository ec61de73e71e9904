"""The DNS server responds while the main loop is blocked."""

from __future__ import annotations

import asyncio
import random
import socket
import threading
import time
from pathlib import Path

import dns.message

from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.roles.threads import DnsThread
from swarmpy.dataplane.dns import DnsServer
from swarmpy.task_group import TaskGroup
from tests.dataplane.dns.harness import CLIENT, GATEWAY, NETWORK, free_port, service, zone_of


def make(tmp_path: Path, port: int) -> DnsThread:
    conf = tmp_path / "resolv.conf"
    return DnsThread(
        DnsServer("swarm", SystemClock(), random.Random(1), resolv_conf=conf, port=port)
    )


async def test_a_blocked_main_loop_does_not_delay_responses(tmp_path: Path) -> None:
    port = free_port()
    server, answers = make(tmp_path, port), []

    def query() -> None:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
            sock.bind((CLIENT, 0))
            sock.settimeout(5)
            sock.sendto(dns.message.make_query("web", "A").to_wire(), (GATEWAY, port))
            answers.append(sock.recv(2000))

    async with TaskGroup() as group:
        running = group.create_task(server.run())
        await asyncio.sleep(0)
        while await server.serve(NETWORK, GATEWAY):
            await asyncio.sleep(0.01)
        server.install(zone_of(service()))
        client = threading.Thread(target=query)
        client.start()
        until = time.monotonic() + 5
        while not answers and time.monotonic() < until:
            time.sleep(0.01)  # block the main loop
        client.join()
        assert len(dns.message.from_wire(answers[0]).answer) == 1
        await server.keep(())
        running.cancel()


async def test_serve_returns_an_error_while_the_server_is_not_running(
    tmp_path: Path,
) -> None:
    server = make(tmp_path, free_port())
    assert await server.serve(NETWORK, GATEWAY) == "the DNS server is not running"
    await server.keep(())


async def test_shutdown_during_a_call_does_not_hang(tmp_path: Path) -> None:
    for _ in range(20):
        server = make(tmp_path, free_port())
        async with TaskGroup() as group:
            running = group.create_task(server.run())
            serving = group.create_task(server.serve(NETWORK, GATEWAY))
            await asyncio.sleep(0.001)
            running.cancel()
            async with asyncio.timeout(5):
                await serving


async def test_a_listener_that_is_opening_during_the_shutdown_is_closed(tmp_path: Path) -> None:
    server = make(tmp_path, free_port())._server
    async with TaskGroup() as group:
        running = group.create_task(server.run())
        serving = group.create_task(server.serve(NETWORK, GATEWAY))
        await asyncio.sleep(0)
        running.cancel()
    assert serving.result() == ""
    assert not server.serves(NETWORK, GATEWAY)
