"""A local port is forwarded through the managers to a pod's port."""

import asyncio
import re
from contextlib import asynccontextmanager

import pytest
from grpc.aio import insecure_channel

from swarmpy.cli.kubectl.debug.port_forward import _forward
from swarmpy.client.client import Client
from swarmpy.client.transport.connection import Connection
from swarmpy.errors import PermissionDenied, SwarmPyError, Unavailable
from swarmpy.kubernetes.pod_ports import pod_ports
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING, PortBinding
from tests.manager.one_manager import put
from tests.manager.tenants import tenants
from tests.support import builders


async def echo_uppercase(reader, writer):
    writer.write((await reader.read()).upper())
    await writer.drain()
    writer.close()


@asynccontextmanager
async def running_pod():
    """Yield the swarm, a client of its leader, a task in stack b, and the task's server."""
    async with (
        tenants() as swarm,
        await asyncio.start_server(echo_uppercase, "127.0.0.1", 0) as server,
    ):
        node = builders.node("w9")
        node.status.address = "127.0.0.1"
        task = builders.task("t1", of=swarm.service("b_web"), on="w9", state=TASK_STATE_RUNNING)
        task.status.ports.append(
            PortBinding(target=80, host_port=server.sockets[0].getsockname()[1])
        )
        await put(swarm.store, nodes=[node], tasks=[task])
        async with Client(Connection([swarm.managers.addresses["m1"]], insecure_channel)) as client:
            yield swarm, client, task, server


async def exchange(streams, data):
    reader, writer = streams
    writer.write(data)
    writer.write_eof()
    try:
        return await reader.read()
    finally:
        writer.close()


async def test_a_megabyte_arrives_and_the_reply_follows_the_half_close(capsys):
    async with running_pod() as (_, client, task, _):
        forwarding = asyncio.create_task(_forward("127.0.0.1", pod_ports(client, task), [(0, 80)]))
        while not (found := re.search(r"from 127\.0\.0\.1:(\d+) -> 80\n", capsys.readouterr().out)):
            await asyncio.sleep(0.01)
        streams = await asyncio.open_connection("127.0.0.1", int(found[1]))
        assert await exchange(streams, b"hello" * 200_000) == b"HELLO" * 200_000
        forwarding.cancel()
        await asyncio.gather(forwarding, return_exceptions=True)


async def test_an_undeclared_port_and_a_closed_one_are_errors():
    async with running_pod() as (_, client, task, server), pod_ports(client, task) as ports:
        with pytest.raises(SwarmPyError, match="w9 is not connected"):  # its agent would relay it
            await ports.connect(81)
        server.close()
        with pytest.raises(Unavailable, match="port 80"):
            await ports.connect(80)


async def test_an_account_needs_the_permission_in_the_pods_namespace():
    async with running_pod() as (swarm, _, task, _):
        [account] = swarm.store.view.accounts
        metadata = [("who", f"account:{account.id}")]
        connection = Connection(
            [swarm.managers.addresses["m1"]], insecure_channel, metadata=metadata
        )
        async with Client(connection) as ed, pod_ports(ed, task) as ports:
            with pytest.raises(PermissionDenied, match="may not create pods/portforward"):
                await ports.connect(80)
            await swarm.bind("edit", "b")
            assert await exchange(await ports.connect(80), b"x") == b"X"
