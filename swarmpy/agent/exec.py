"""Handles an ExecRequest: runs a command in a task and streams it over a separate gRPC call.

manager ──stdin──> AttachExec ──> runtime.exec ──output──> AttachExec ──> manager

A request with a port relays the same streams to a TCP connection instead, for port forwarding.
"""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import aclosing, closing, suppress
from functools import partial
from typing import TYPE_CHECKING

import structlog

from swarmpy.agent.stream import Stream
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.errors import SwarmPyError, Unavailable
from swarmpy.interfaces import Runtime
from swarmpy.interfaces.runtime import ExecOptions
from swarmpy.pb.dispatcher_pb2 import ExecInput, ExecOutput, ExecRequest

if TYPE_CHECKING:
    from swarmpy.pb.dispatcher_pb2_grpc import DispatcherAsyncStub

log = structlog.get_logger()

INPUT_QUEUE_SIZE = 16
"""The number of input frames buffered for a slow command."""
CONNECT_TIMEOUT_S = 5.0
CHUNK_BYTES = 64 * 1024

Input = asyncio.Queue[ExecInput]
Call = Stream[ExecOutput, ExecInput]


async def attach_exec(stub: DispatcherAsyncStub, runtime: Runtime, request: ExecRequest) -> None:
    """Run the command until it exits or the call is closed. The last frame has the result."""
    call: Call = Stream(stub.AttachExec())  # type: ignore[call-arg]  # the stubs want an iterator
    stdin: Input = asyncio.Queue(INPUT_QUEUE_SIZE)
    try:
        async with TaskGroup() as group:
            running = group.create_task(_run(call, runtime, request, stdin))
            await _forward_input(call, stdin if request.stdin else None)
            running.cancel()
    except* SwarmPyError as errors:
        log.debug("exec_ended", request=request.id, reason=str(errors.exceptions[0]))
    finally:
        call.cancel()


async def _run(call: Call, runtime: Runtime, request: ExecRequest, stdin: Input) -> None:
    await call.send(ExecOutput(request_id=request.id))
    try:
        if request.port:
            await _relay_port(call, runtime, request, _until_end(stdin))
        else:
            await _run_command(call, runtime, request, _until_end(stdin) if request.stdin else None)
    except (SwarmPyError, OSError) as error:
        await call.send(ExecOutput(error=str(error)))
    await call.finish()
    while True:  # input that the command never read must not block `_forward_input`
        await stdin.get()


async def _run_command(
    call: Call, runtime: Runtime, request: ExecRequest, frames: AsyncIterator[ExecInput] | None
) -> None:
    run = partial(runtime.exec, size=request.size) if request.HasField("size") else runtime.exec
    options = ExecOptions(request.user, dict(request.environment), request.working_dir)
    if options != ExecOptions():
        run = partial(run, options=options)
    running = run(request.task_id, list(request.argv), frames, request.tty, request.container)
    async with aclosing(running) as outputs:
        async for output in outputs:
            await call.send(output)


async def _relay_port(
    call: Call, runtime: Runtime, request: ExecRequest, frames: AsyncIterator[ExecInput]
) -> None:
    """Relay until the task closes its side of the connection."""
    try:
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            sock = await runtime.connect(request.task_id, request.port)
    except OSError as error:
        reason = os.strerror(error.errno) if error.errno else "no response"
        raise Unavailable(f"port {request.port}: {reason}") from error
    reader, writer = await asyncio.open_connection(sock=sock)

    async def write() -> None:
        with suppress(OSError):
            async for frame in frames:
                writer.write(frame.stdin)
                await writer.drain()
            writer.write_eof()
        async for _ in frames:  # the task has closed the connection
            pass

    with closing(writer):
        await call.send(ExecOutput(connected=True))
        async with TaskGroup() as group:
            writing = group.create_task(write())
            with suppress(OSError):
                while data := await reader.read(CHUNK_BYTES):
                    await call.send(ExecOutput(stdout=data))
            writing.cancel()
    await call.send(ExecOutput(exited=True))


async def _forward_input(call: Call, stdin: Input | None) -> None:
    """Forward input until the manager closes the call.

    This must be the only reader: gRPC cancels a call when its reader is cancelled, and a command
    may exit before its input ends.
    """
    while (frame := await call.read()) is not None:
        if stdin is not None:
            await stdin.put(frame)


async def _until_end(stdin: Input) -> AsyncIterator[ExecInput]:
    while True:
        frame = await stdin.get()
        yield frame
        if frame.end:
            return
