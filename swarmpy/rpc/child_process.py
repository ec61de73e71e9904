"""Runs a SwarmPy module as a child process that is connected to the daemon by a socket pair."""

import asyncio
import socket
import subprocess
import sys
import threading
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

import structlog

log = structlog.get_logger()

EXIT_TIMEOUT_S: Final = 3.0
"""How long the child may take to exit after its socket is closed."""


@asynccontextmanager
async def child_process(
    module: str,
) -> AsyncIterator[tuple[socket.socket, asyncio.StreamReader, asyncio.StreamWriter, int]]:
    """Run a module for the duration of a block, with one end of a socket pair as its stdin.

    Yields the parent's socket, streams over it and the child's pid. If the child exits early, the
    streams reach EOF. Keys and certificates are passed over the socket.

    The daemon does not fork: with closed descriptors and no preexec hook, subprocess uses vfork and
    exec, so gRPC's threads and fork handlers are not affected.
    """
    parent_end, child_end = socket.socketpair()
    parent_end.setblocking(False)
    with child_end:
        process = await asyncio.create_subprocess_exec(
            sys.executable, "-m", module, "0",
            stdin=child_end.fileno(), stdout=asyncio.subprocess.DEVNULL,
        )  # fmt: skip
    try:
        reader, writer = await asyncio.open_connection(sock=parent_end)
        try:
            yield parent_end, reader, writer, process.pid
        finally:
            writer.transport.abort()
    finally:
        parent_end.close()
        await _wait_for_exit(process, module)


def detached_process(module: str, argument: str) -> tuple[socket.socket, int]:
    """Start a module that may outlive this process. Return the socket to its stdin, and its pid."""
    parent_end, child_end = socket.socketpair()
    with child_end:
        process = subprocess.Popen(
            [sys.executable, "-m", module, argument],
            stdin=child_end.fileno(), stdout=subprocess.DEVNULL, start_new_session=True,
        )  # fmt: skip
    threading.Thread(target=process.wait, name=module, daemon=True).start()
    return parent_end, process.pid


async def _wait_for_exit(process: asyncio.subprocess.Process, module: str) -> None:
    """Wait for the process to exit. Kill and reap it on timeout or cancellation."""
    try:
        async with asyncio.timeout(EXIT_TIMEOUT_S):
            await process.wait()
    except TimeoutError:
        log.warning("child_process_exit_timeout", module=module, pid=process.pid)
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()
