"""Runs a command inside a task, and is that command for whoever watches this terminal.

Reads what somebody types, or pipes in, without a thread that would outlive the command.
"""

from __future__ import annotations

import asyncio
import os
import sys
import termios
import tty
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import contextmanager

import typer

from swarmpy import SyncClient
from swarmpy.cli.output import render
from swarmpy.errors import TaskRefused

PIECE_BYTES = 32 * 1024


async def typed() -> AsyncIterator[bytes]:
    """Yield stdin until its end. Runs on the loop that iterates it."""
    descriptor = sys.stdin.fileno()
    while data := await _read(descriptor):
        yield data


async def _read(descriptor: int) -> bytes:
    """Return some bytes, b"" at the end; files, which are always ready, are read at once."""
    loop = asyncio.get_running_loop()
    ready = asyncio.Event()
    try:
        loop.add_reader(descriptor, ready.set)
    except PermissionError:
        return os.read(descriptor, PIECE_BYTES)
    try:
        await ready.wait()
        return os.read(descriptor, PIECE_BYTES)
    finally:
        loop.remove_reader(descriptor)


@contextmanager
def raw_terminal(wanted: bool) -> Iterator[None]:
    """Hand each key on as it is typed, Ctrl-C too, within a block; only on a terminal."""
    if not (wanted and sys.stdin.isatty()):
        yield
        return
    descriptor = sys.stdin.fileno()
    before = termios.tcgetattr(descriptor)
    tty.setraw(descriptor)
    try:
        yield
    finally:
        termios.tcsetattr(descriptor, termios.TCSADRAIN, before)


def run_inside(
    client: SyncClient,
    task: str,
    argv: Sequence[str],
    *,
    interactive: bool,
    tty: bool,
    container: str,
) -> None:
    """Hand on stdin, if `interactive`, and what the command writes; end with its exit code.

    Raises:
        TaskRefused: it could not be run.
    """
    if tty and interactive and not sys.stdin.isatty():
        render.warn("stdin is no terminal, so the command gets none either")
        tty = False
    with raw_terminal(tty and interactive):
        stdin = typed() if interactive else None
        for output in client.exec(task, argv, stdin=stdin, tty=tty, container=container):
            for data, stream in ((output.stdout, sys.stdout), (output.stderr, sys.stderr)):
                if data:
                    stream.buffer.write(data)
                    stream.flush()
            if output.error:
                raise TaskRefused(f"{task}: {output.error}", remedy="see that the command exists")
            if output.exited:
                raise typer.Exit(output.exit_code)
