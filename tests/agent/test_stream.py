import asyncio
import gc

import grpc
import pytest

from swarmpy.agent.stream import Stream
from swarmpy.errors import SwarmPyError, Unavailable
from swarmpy.rpc.grpc_errors import convert_grpc_errors


@pytest.fixture
def without_garbage_collection():
    gc.disable()
    yield
    gc.enable()


async def refuse(_requests, context):
    await context.abort(grpc.StatusCode.UNAVAILABLE, "no leader")


async def echo(requests, _context):
    async for request in requests:
        yield request


@pytest.fixture
async def relay():
    """The address of a relay to a server, and an event that is set when its client disconnects."""
    methods = {"Refuse": refuse, "Echo": echo}
    handlers = {name: grpc.stream_stream_rpc_method_handler(run) for name, run in methods.items()}
    server = grpc.aio.server(handlers=[grpc.method_handlers_generic_handler("Test", handlers)])
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    disconnected = asyncio.Event()

    async def copy(reader, writer):
        try:
            while data := await reader.read(65536):
                writer.write(data)
        except ConnectionError:
            pass
        writer.close()

    async def forward(reader, writer):
        server_reader, server_writer = await asyncio.open_connection("127.0.0.1", port)
        await asyncio.gather(copy(reader, server_writer), copy(server_reader, writer))
        disconnected.set()

    async with await asyncio.start_server(forward, "127.0.0.1", 0) as listener:
        yield f"127.0.0.1:{listener.sockets[0].getsockname()[1]}", disconnected
        await server.stop(None)


async def test_a_stored_error_does_not_keep_the_connection(relay, without_garbage_collection):
    address, disconnected = relay
    async with grpc.aio.insecure_channel(address) as channel:
        stream = Stream(channel.stream_stream("/Test/Refuse")())
        with pytest.raises(SwarmPyError) as stored:
            await stream.read()
        stream.cancel()
    await asyncio.wait_for(disconnected.wait(), 30)
    assert stored.value.message == "no leader"


async def test_a_stored_error_of_a_unary_call_does_not_keep_the_connection(
    relay, without_garbage_collection
):
    address, disconnected = relay
    async with grpc.aio.insecure_channel(address) as channel:
        with pytest.raises(SwarmPyError) as stored, convert_grpc_errors():
            await channel.unary_unary("/Test/Refuse")(b"one")
    await asyncio.wait_for(disconnected.wait(), 30)
    assert stored.value.message == "no leader"


async def test_a_cancelled_stream_does_not_keep_the_connection(relay, without_garbage_collection):
    address, disconnected = relay
    async with grpc.aio.insecure_channel(address) as channel:
        stream = Stream(channel.stream_stream("/Test/Echo")())
        await stream.send(b"one")
        assert await stream.read() == b"one"
        stream.cancel()
    await asyncio.wait_for(disconnected.wait(), 30)
    with pytest.raises(Unavailable, match="cancelled"):
        await stream.read()
