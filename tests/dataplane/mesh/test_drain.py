"""The mesh router waits for a removed endpoint's pending responses."""

import asyncio
import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from swarmpy.core.network.routing import Endpoint
from swarmpy.daemon.clock import SystemClock
from swarmpy.dataplane.mesh import MeshRouter
from tests.dataplane.backends import HOST, TcpClient, free_port, table, tcp_task


@asynccontextmanager
async def slow_task(may_answer: asyncio.Event, requested: asyncio.Event) -> AsyncIterator[Endpoint]:
    """Run a server that echoes each line once `may_answer` is set."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while line := await reader.readline():
            requested.set()
            await may_answer.wait()
            writer.write(line)
        writer.close()

    server = await asyncio.start_server(serve, HOST, 0)
    try:
        yield Endpoint(HOST, server.sockets[0].getsockname()[1], "slow")
    finally:
        server.close()


async def test_a_removed_task_is_awaited_until_it_has_responded() -> None:
    mesh, port = MeshRouter(HOST, SystemClock(), random.Random(1), drain_s=0.2), free_port()
    may_answer, requested = asyncio.Event(), asyncio.Event()
    await mesh.start()
    async with asyncio.timeout(10), slow_task(may_answer, requested) as old, tcp_task("new") as new:
        await mesh.install(table("tcp", port, old))
        client = await TcpClient.connect(port)
        client.writer.write(b"a question\n")
        await requested.wait()
        assert not await mesh.draining(), "no endpoint has been removed yet"
        await mesh.install(table("tcp", port, new))
        [traffic] = await mesh.draining()
        assert (traffic.task_id, traffic.has_requests) == ("slow", True)
        assert len(traffic.request_ports) == 1
        await mesh.install(table("tcp", port, old))
        assert await mesh.draining() == [traffic], "it also counts if the task has returned"
        may_answer.set()
        assert await client.reader.readline() == b"a question\n"
        assert not await mesh.draining(), "an idle connection does not count"
        await client.close()
        await mesh.close()
