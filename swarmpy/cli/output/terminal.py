"""Runs a command in a task, connected to this process's stdin, stdout and stderr.

Stdin is read on the event loop, because a reader thread would outlive the command.
"""

from __future__ import annotations

import asyncio
import os
import select
import signal
import sys
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import contextmanager

import typer

from swarmpy import SyncClient
from swarmpy.cli.output import render
from swarmpy.errors import TaskRefused
from swarmpy.pb.dispatcher_pb2 import ExecOutput, TerminalSize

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
    tty = can_have_terminal(interactive=interactive, tty=tty)
    with raw_terminal(tty and interactive), forwarded_input(interactive, tty=tty) as stdin:
        for output in client.exec(task, argv, stdin=stdin, tty=tty, container=container):
            if output.error:
                raise TaskRefused(f"{task}: {output.error}", remedy="check that the command exists")
            write_output(output)


def can_have_terminal(*, interactive: bool, tty: bool) -> bool:
    """Return `tty`, or False with a warning if it would get input that is not a terminal's."""
    if tty and interactive and not sys.stdin.isatty():
        render.warn("stdin is not a terminal, so no TTY is allocated")
        return False
    return tty


def write_output(output: ExecOutput) -> None:
    """Write a command's output unchanged. Exit with its exit code if it has one."""
    for data, stream in ((output.stdout, sys.stdout), (output.stderr, sys.stderr)):
        if data:
            stream.buffer.write(data)
            stream.flush()
    if output.exited:
        raise typer.Exit(output.exit_code)


@contextmanager
def forwarded_input(
    enabled: bool, *, tty: bool
) -> Iterator[AsyncIterator[bytes | TerminalSize] | None]:
    """Provide stdin for a command. With `tty`, it includes the terminal's size and its changes."""
    if not enabled or not tty or sys.platform == "win32":
        yield read_stdin() if enabled else None
        return
    typed = _TerminalInput()
    before = signal.signal(signal.SIGWINCH, lambda _number, _frame: typed.on_resize())
    try:
        yield typed.items()
    finally:
        signal.signal(signal.SIGWINCH, before)


class _TerminalInput:
    """Merges keys and sizes. Signals arrive on the main thread, and the loop runs on another."""

    def __init__(self) -> None:
        self._wake = asyncio.Event()
        self._loop: asyncio.AbstractEventLoop | None = None

    def on_resize(self) -> None:
        if self._loop is not None:
            self._loop.call_soon_threadsafe(self._wake.set)

    async def items(self) -> AsyncIterator[bytes | TerminalSize]:
        loop = self._loop = asyncio.get_running_loop()
        descriptor, sent = sys.stdin.fileno(), os.terminal_size((0, 0))
        while True:
            if (size := os.get_terminal_size(descriptor)) != sent:
                sent = size
                yield TerminalSize(columns=size.columns, rows=size.lines)
            elif select.select([descriptor], [], [], 0)[0]:
                if not (data := os.read(descriptor, CHUNK_BYTES)):
                    return
                yield data
            else:
                self._wake.clear()
                loop.add_reader(descriptor, self._wake.set)
                try:
                    await self._wake.wait()
                finally:
                    loop.remove_reader(descriptor)
