"""Cancellation never truncates a response, and never looks like the end of a request stream."""

import asyncio
from typing import Any

import grpc
import pytest

from swarmpy.manager.server import ResponseWriter, complete_stream
from tests.manager.stopped_clock import settle


class SlowContext:
    """A gRPC context whose writes block until the test releases them."""

    def __init__(self) -> None:
        self.released = asyncio.Event()
        self.written: list[bytes] = []

    async def write(self, data: bytes) -> None:
        await self.released.wait()
        self.written.append(data)


async def test_a_call_does_not_end_in_the_middle_of_a_message() -> None:
    context: Any = SlowContext()
    sending = asyncio.create_task(ResponseWriter(context).send(b"one"))
    await settle()
    sending.cancel()
    await settle()
    assert not sending.done(), "gRPC could not send the final status"
    context.released.set()
    with pytest.raises(asyncio.CancelledError):
        await sending
    assert context.written == [b"one"]


async def test_a_request_stream_that_is_cancelled_does_not_look_finished():
    started, outcome = asyncio.Event(), asyncio.Queue()

    async def behaviour(requests, context):
        finished = False
        try:
            async for _ in complete_stream(requests, context):
                started.set()
            finished = True
        finally:
            outcome.put_nowait(finished)
        return b""

    server = grpc.aio.server()
    handlers = {"Send": grpc.stream_unary_rpc_method_handler(behaviour)}
    server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler("Test", handlers),))
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        async with grpc.aio.insecure_channel(f"127.0.0.1:{port}") as channel:
            for cancels in (False, *[True] * 10):
                started.clear()
                call = channel.stream_unary("/Test/Send")()
                await call.write(b"x")
                await started.wait()
                if cancels:
                    call.cancel()
                else:
                    await call.done_writing()
                    await call
                assert await outcome.get() is not cancels
    finally:
        await server.stop(None)
