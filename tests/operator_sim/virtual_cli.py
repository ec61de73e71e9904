"""Runs the real CLI, and other blocking SDK programs, against a swarm in virtual time.

Each program has a thread, but only one thread runs at a time. The event loop blocks until the
program makes an SDK call, and the program blocks until the loop has completed that call. So a run
is deterministic, and no virtual time passes inside a program.
"""

import asyncio
import contextlib
import contextvars
import functools
import io
import json
import os
import queue
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from types import SimpleNamespace

import pytest
import typer.main

from swarmpy import Client, SyncClient
from swarmpy.cli.main import app
from swarmpy.client.transport.connection import Connection
from tests.operator_sim.observations import Command, Line
from tests.support.fakes.clock import VirtualClock
from tests.support.fakes.dns import use_records

_PROGRAM: contextvars.ContextVar[_Program] = contextvars.ContextVar("program")


@contextlib.contextmanager
def virtual_clients() -> Iterator[None]:
    """Give the programs of `run_program` their own output, connection and clock."""
    clock = VirtualClock(asyncio.get_running_loop())
    with (
        pytest.MonkeyPatch.context() as patch,
        contextlib.redirect_stdout(_Output(is_stderr=False)),
        contextlib.redirect_stderr(_Output(is_stderr=True)),
    ):
        patch.setattr(SyncClient, "connect", lambda *_, **__: _VirtualSyncClient())
        patch.setattr("swarmpy.cli.output.time.SystemClock", lambda: clock)
        use_records(patch, {})
        patch.setenv("SWARMPY_HOST", "simulated:2377")  # so that no command looks for a local node
        patch.setenv("XDG_CONFIG_HOME", os.devnull)
        patch.delenv("SWARMPY_CONTEXT", raising=False)
        yield


@contextlib.contextmanager
def compact_json() -> Iterator[None]:
    """Let the CLI print JSON without indentation, for which Python has no fast encoder."""
    encoder = SimpleNamespace(dumps=lambda value, **_: json.dumps(value))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("swarmpy.cli.output.render.json", encoder)
        yield


def cli(*argv: str) -> None:
    _root_command().main(list(argv), prog_name="swarmpy")


async def run_program(
    main: Callable[..., None], argv: list[str], connect: Callable[[], Connection]
) -> Command:
    """Call `main(*argv)`. An exception other than SystemExit is raised again here."""
    return await _Program(connect, argv).run(main)


@functools.cache
def _root_command():
    return typer.main.get_command(app)


class _Program:
    def __init__(self, connect: Callable[[], Connection], argv: list[str]) -> None:
        self.connect = connect
        self._loop = asyncio.get_running_loop()
        self._command = Command(argv, self._loop.time())
        self._partial_lines = {False: "", True: ""}
        self._calls = queue.SimpleQueue()
        self._results = queue.SimpleQueue()
        self._error: BaseException | None = None

    async def run(self, main: Callable[..., None]) -> Command:
        thread = threading.Thread(target=self._main, args=(main,), daemon=True)
        thread.start()
        try:
            while (call := self._calls.get()) is not None:
                awaitable, context = call
                task = self._loop.create_task(_awaited(awaitable), context=context)
                try:
                    await asyncio.wait([task])
                except asyncio.CancelledError:
                    task.cancel()
                    self._abort()
                    raise
                self._results.put(task)
        finally:
            thread.join()
        if self._error is not None:
            raise self._error
        self._command.ended_s = self._loop.time()
        return self._command

    def call(self, awaitable):
        """Run an awaitable on the event loop. Only the program's thread calls this."""
        self._calls.put((awaitable, contextvars.copy_context()))
        task = self._results.get()
        if task is None:
            raise _Aborted
        return task.result()

    def write(self, text: str, *, is_stderr: bool) -> None:
        *lines, rest = (self._partial_lines[is_stderr] + text).split("\n")
        self._partial_lines[is_stderr] = rest
        self._command.lines += [Line(self._loop.time(), line, is_stderr) for line in lines]

    def _main(self, main: Callable[..., None]) -> None:
        _PROGRAM.set(self)
        try:
            main(*self._command.argv)
            self._command.exit_code = 0
        except SystemExit as end:
            self._command.exit_code = end.code or 0
        except BaseException as error:  # noqa: BLE001  `run` raises it
            self._error = error
        self._calls.put(None)

    def _abort(self) -> None:
        """Fail the current call and every later one, until the program has ended."""
        self._results.put(None)
        while (call := self._calls.get()) is not None:
            call[0].close()
            self._results.put(None)


class _Aborted(BaseException):
    """The simulation has ended while a program was running."""


async def _awaited(awaitable):
    return await awaitable


class _VirtualSyncClient(SyncClient):
    def __init__(self) -> None:
        self._program = _PROGRAM.get()
        self._client = Client(self._program.connect())
        self._is_closed = False

    @property
    def closed(self) -> bool:
        return self._is_closed

    def run(self, awaitable):
        return self._program.call(awaitable)

    def submit(self, work):
        """Only one thread runs at a time, so the work is done at once."""
        future = Future()
        future.set_result(self.run(work))
        return future

    def close(self) -> None:
        if not self._is_closed:
            self._is_closed = True
            self.run(self.client.close())


class _Output(io.TextIOBase):
    """Passes text to the program that writes it."""

    def __init__(self, *, is_stderr: bool) -> None:
        self._is_stderr = is_stderr

    def write(self, text: str) -> int:
        if not isinstance(text, str):  # this is how Click recognizes a text stream
            raise TypeError("expected text")
        if program := _PROGRAM.get(None):
            program.write(text, is_stderr=self._is_stderr)
        else:
            os.write(2, text.encode())
        return len(text)
