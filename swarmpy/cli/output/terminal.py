"""Runs a command in a task, connected to this process's stdin, stdout and stderr.

Stdin is read on the event loop, because a reader thread would outlive the command.
"""

import asyncio
import os
import select
import signal
import sys
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import contextmanager, suppress

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import ProcessFlags
from swarmpy.cli.output import render
from swarmpy.errors import TaskRefused
from swarmpy.pb.dispatcher_pb2 import ExecOutput, TerminalSize

CHUNK_BYTES = 32 * 1024
RECHECK_S = 0.25
"""kqueue on macOS does not always report the end of a FIFO."""
POLL_S = 0.02
"""For a file that the event loop refuses, such as /dev/tty on macOS."""


async def read_stdin() -> AsyncIterator[bytes]:
    """Yield chunks of stdin until EOF. Runs on the event loop that iterates it."""
    descriptor = sys.stdin.fileno()
    while data := await _read(descriptor):
        yield data


async def _read(descriptor: int) -> bytes:
    """Return the next bytes, or b"" at EOF."""
    if sys.platform == "win32":  # select() accepts only sockets
        return await asyncio.to_thread(os.read, descriptor, CHUNK_BYTES)
    while not _is_readable(descriptor):
        await _wait(descriptor, asyncio.Event())
    return os.read(descriptor, CHUNK_BYTES)


def _is_readable(descriptor: int) -> bool:
    """Unlike epoll and kqueue, select() works for every kind of file, also at its end."""
    return bool(select.select([descriptor], [], [], 0)[0])


async def _wait(descriptor: int, wake: asyncio.Event) -> None:
    """Return when `wake` is set, or when the descriptor may have become readable."""
    loop, timeout_s = asyncio.get_running_loop(), RECHECK_S
    try:
        loop.add_reader(descriptor, wake.set)
    except OSError:
        timeout_s = POLL_S
    try:
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await wake.wait()
    finally:
        loop.remove_reader(descriptor)


def terminal_size() -> TerminalSize | None:
    """Return the size of the terminal on stdin or stdout, or None if there is none."""
    for stream in (sys.stdin, sys.stdout):
        with suppress(OSError, ValueError, AttributeError):  # a closed stream is None
            size = os.get_terminal_size(stream.fileno())
            return TerminalSize(columns=size.columns, rows=size.lines)
    return None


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
    flags: ProcessFlags,
    *,
    interactive: bool,
    tty: bool,
) -> None:
    """Run `argv` in a task and exit with its exit code. Forwards stdin if `interactive`.

    Raises:
        TaskRefused: the command could not be started.
    """
    tty = can_have_terminal(interactive=interactive, tty=tty)
    size = terminal_size() if tty else None
    environment = flags.environment()
    try:
        with raw_terminal(tty and interactive), forwarded_input(interactive, tty=tty) as stdin:
            for output in client.exec(
                task,
                argv,
                stdin=stdin,
                tty=tty,
                container=flags.container,
                size=size,
                environment=environment,
                user=flags.user,
                working_dir=flags.workdir,
            ):
                if output.error:
                    raise TaskRefused(f"{task}: {output.error}", remedy=_start_remedy(flags))
                write_output(output)
    except KeyboardInterrupt:
        if argv:
            render.warn(
                f"stopped waiting, but the command may continue in task {task}; "
                "Ctrl-C reaches it only through a terminal (-it)"
            )
        raise


def _start_remedy(flags: ProcessFlags) -> str:
    """Return what to check if a command did not start. The node's error names the cause."""
    if flags.user or flags.workdir:
        return "check the command, --user and --workdir against the task's container"
    return "check that the command exists"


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
        self._loop = asyncio.get_running_loop()
        descriptor, sent = sys.stdin.fileno(), os.terminal_size((0, 0))
        while True:
            if (size := os.get_terminal_size(descriptor)) != sent:
                sent = size
                yield TerminalSize(columns=size.columns, rows=size.lines)
            elif _is_readable(descriptor):
                if not (data := os.read(descriptor, CHUNK_BYTES)):
                    return
                yield data
            else:
                self._wake.clear()
                await _wait(descriptor, self._wake)
