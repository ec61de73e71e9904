"""The daemon's event loop receives a burst of gRPC messages in a few iterations."""

import asyncio
import time

import grpc

from swarmpy.rpc.event_loop import GrpcEventLoop

STREAMS = 1000
MAX_ITERATIONS = 200
"""About 15 are enough."""


async def messages_received_while_busy(address):
    received, all_open = [], asyncio.Event()

    async def serve(messages, _context):
        async for message in messages:
            received.append(message)
            if len(received) == STREAMS:
                all_open.set()
        return b""

    server = grpc.aio.server()
    methods = {"Send": grpc.stream_unary_rpc_method_handler(serve)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("Test", methods)])
    server.add_insecure_port(address)
    await server.start()
    async with grpc.aio.insecure_channel(address) as channel:
        calls = [channel.stream_unary("/Test/Send")() for _ in range(STREAMS)]
        for call in calls:
            await call.write(b"hello")
        await all_open.wait()
        writes = asyncio.gather(*(call.write(b"heartbeat") for call in calls))
        for _ in range(MAX_ITERATIONS):
            if (count := received.count(b"heartbeat")) == STREAMS:
                break
            time.sleep(0.05)
            await asyncio.sleep(0)
        await writes
    await server.stop(None)
    return count


def test_a_busy_loop_receives_the_heartbeats_of_many_streams(tmp_path):
    with asyncio.Runner(loop_factory=GrpcEventLoop) as runner:
        assert runner.run(messages_received_while_busy(f"unix:{tmp_path}/s")) == STREAMS
