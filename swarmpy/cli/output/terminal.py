"""Runs a command in a task, connected to this process's stdin, stdout and stderr.

Stdin is read on the event loop, because a reader thread would outlive the command.
"""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import contextmanager

import typer

from swarmpy import SyncClient
from swarmpy.cli.output import render
from swarmpy.errors import TaskRefused

CHUNK_BYTES = 32 * 1024


async def read_stdin() -> AsyncIterator[bytes]:
    """Yield chunks of stdin until EOF. Runs on the event loop that iterates it."""
    descriptor = sys.stdin.fileno()
    while data := await _read(descriptor):
        yield data


async def _read(descriptor: int) -> bytes:
    """Return the next bytes, or b"" at EOF. Regular files cannot be polled and are read
    directly.
    """
    loop = asyncio.get_running_loop()
    ready = asyncio.Event()
    try:
        loop.add_reader(descriptor, ready.set)
    except PermissionError:
        return os.read(descriptor, CHUNK_BYTES)
    except NotImplementedError:  # Windows
        return await asyncio.to_thread(os.read, descriptor, CHUNK_BYTES)
    try:
        await ready.wait()
        return os.read(descriptor, CHUNK_BYTES)
    finally:
        loop.remove_reader(descriptor)


@contextmanager
def raw_terminal(enabled: bool) -> Iterator[None]:
    """Put the terminal, if any, in raw mode, so that every key is forwarded, including Ctrl-C."""
    if sys.platform == "win32" or not (enabled and sys.stdin.isatty()):
        yield
        return
    import termios  # noqa: PLC0415  not on Windows
    import tty  # noqa: PLC0415

    descriptor = sys.stdin.fileno()
    before = termios.tcgetattr(descriptor)
    tty.setraw(descriptor)
    try:
        yield
    finally:
        termios.tcsetattr(descriptor, termios.TCSADRAIN, before)


def exec_in_task(
    client: SyncClient,
    task: str,
    argv: Sequence[str],
    *,
    interactive: bool,
    tty: bool,
    container: str,
) -> None:
    """Run `argv` in a task and exit with its exit code. Forwards stdin if `interactive`.

    Raises:
        TaskRefused: the command could not be started.
    """
    if tty and interactive and not sys.stdin.isatty():
        render.warn("stdin is not a terminal, so no TTY is allocated")
        tty = False
    with raw_terminal(tty and interactive):
        stdin = read_stdin() if interactive else None
        for output in client.exec(task, argv, stdin=stdin, tty=tty, container=container):
            for data, stream in ((output.stdout, sys.stdout), (output.stderr, sys.stderr)):
                if data:
                    stream.buffer.write(data)
                    stream.flush()
            if output.error:
                raise TaskRefused(f"{task}: {output.error}", remedy="check that the command exists")
            if output.exited:
                raise typer.Exit(output.exit_code)
