"""Relaying with edge-triggered events."""

import asyncio
import random
import socket
from pathlib import Path

import pytest

from swarmpy.dataplane.mesh import MeshRouter, connection_table, relay
from swarmpy.observe.metrics import REGISTRY
from tests.dataplane.backends import HOST, TcpClient, served_by, table, tcp_task


@pytest.fixture(autouse=True)
def frequent_sweeps(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection_table, "SWEEP_INTERVAL_S", 0.02)


async def test_data_after_urgent_data_is_forwarded_immediately(mesh: MeshRouter, port: int) -> None:
    """A read stops at the urgent byte even if more has arrived. The byte itself is dropped."""

    def exchange() -> None:
        with socket.create_connection((HOST, port), timeout=5) as sock:
            answers = sock.makefile("rb")
            assert answers.readline() == b"a\n"
            for _ in range(100):
                sock.send(b"before")
                sock.send(b"!", socket.MSG_OOB)
                sock.send(b"after")
                assert answers.read(11) == b"beforeafter"

    async with tcp_task("a") as task:
        await mesh.install(table("tcp", port, task))
        await asyncio.to_thread(exchange)


async def test_a_stream_arrives_intact_with_one_read_per_turn(
    mesh: MeshRouter, port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(relay, "READS_PER_TURN", 1)
    data = random.Random(3).randbytes(64 * relay.READ_BYTES)
    async with tcp_task("a") as task:
        await mesh.install(table("tcp", port, task))
        client = await TcpClient.connect(port)
        await client.name()
        client.writer.write(data)
        client.writer.write_eof()
        async with asyncio.timeout(10):
            assert await client.reader.read(-1) == data
        await client.close()


def has_keepalive(port: int) -> bool:
    """Return whether a connection to `port` has a keepalive timer."""
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    established, keepalive = "01", "02:"
    return any(
        row[2].endswith(f":{port:04X}") and row[3] == established and row[5].startswith(keepalive)
        for row in rows
    )


async def test_long_lived_connections_enable_keepalive(mesh: MeshRouter, port: int) -> None:
    async with tcp_task("a") as task, asyncio.timeout(5):
        await mesh.install(table("tcp", port, task))
        client = await TcpClient.connect(port)
        await client.name()
        while not has_keepalive(task.port):
            await asyncio.sleep(0.01)
        await client.close()


def metric(name: str, **labels: str) -> float:
    return REGISTRY.get_sample_value(f"swarmpy_mesh_connections{name}", labels) or 0


async def test_metrics_count_total_and_open_connections(mesh: MeshRouter, port: int) -> None:
    async with tcp_task("a") as task, asyncio.timeout(5):
        await mesh.install(table("tcp", port, task))
        carried, were_open = metric("_total", outcome="carried"), metric("_open")
        client = await TcpClient.connect(port)
        assert [await client.name(), await served_by(port)] == ["a", "a"]
        while (metric("_total", outcome="carried"), metric("_open")) != (
            carried + 2,
            were_open + 1,
        ):
            await asyncio.sleep(0.01)
        await client.close()
        while metric("_open") != were_open:
            await asyncio.sleep(0.01)
