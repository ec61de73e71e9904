"""Runs exec commands and health checks in the environment of a process task."""

import asyncio
import contextlib
import os
import termios
from asyncio.subprocess import DEVNULL, PIPE, Process
from collections.abc import AsyncGenerator, AsyncIterator, Sequence

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.health.check import Schedule
from swarmpy.errors import TaskRefused
from swarmpy.pb.dispatcher_pb2 import ExecInput, ExecOutput, TerminalSize
from swarmpy.runtime.process.task_directory import Launch
from swarmpy.runtime.process_tree import kill_session

CHUNK_BYTES = 32 << 10
OUTPUT_QUEUE_SIZE = 64
IN_TERMINAL = ("/bin/sh", "-c", 'exec "$@" <>"$0" >&0 2>&0')
"""A session leader that opens a terminal makes it its controlling terminal."""
END_OF_INPUT = b"\x04"


async def run(
    launch: Launch,
    argv: Sequence[str],
    stdin: AsyncIterator[ExecInput] | None,
    *,
    kill_on_close: bool = False,
) -> AsyncGenerator[ExecOutput]:
    """Run a command and yield its output, as `Runtime.exec` does.

    Raises:
        TaskRefused: the command could not be run, for example because it does not exist.
    """
    try:
        process = await _start(launch, argv, DEVNULL if stdin is None else PIPE)
    except OSError as error:
        raise TaskRefused(f"cannot run the command: {argv[0]}: {error.strerror}") from error
    outputs: asyncio.Queue[ExecOutput | None] = asyncio.Queue(OUTPUT_QUEUE_SIZE)
    was_closed = False
    try:
        async with TaskGroup() as group:
            feeding = group.create_task(_feed(process, stdin)) if stdin else None
            pumping = group.create_task(_pump_all(process, outputs))
            try:
                while (output := await outputs.get()) is not None:
                    yield output
            except GeneratorExit:  # the task group would wrap it in an exception group
                was_closed = True
                pumping.cancel()
            if feeding:
                feeding.cancel()
        if was_closed:
            return
        code = await process.wait()
        kill_on_close = False
        yield ExecOutput(exited=True, exit_code=code if code >= 0 else 128 - code)
    finally:
        await _kill(process, with_children=kill_on_close)


async def run_in_terminal(
    launch: Launch, argv: Sequence[str], stdin: AsyncIterator[ExecInput], size: TerminalSize | None
) -> AsyncGenerator[ExecOutput]:
    """Like `run`, with a pseudo-terminal. Closing it at the end hangs up what is left."""
    terminal, process = await _start_in_terminal(launch, argv, size)
    try:
        async with TaskGroup() as group:
            feeding = group.create_task(_feed_terminal(terminal, stdin))
            try:
                while data := await _read_terminal(terminal):
                    yield ExecOutput(stdout=data)
            except GeneratorExit:  # the task group would wrap it in an exception group
                return
            finally:
                feeding.cancel()
        code = await process.wait()
        yield ExecOutput(exited=True, exit_code=code if code >= 0 else 128 - code)
    finally:
        os.close(terminal)
        await _kill(process)


async def _start_in_terminal(
    launch: Launch, argv: Sequence[str], size: TerminalSize | None
) -> tuple[int, Process]:
    """Return the primary side of a new terminal, and the process on its secondary side."""
    primary, secondary = os.openpty()
    with contextlib.ExitStack() as on_failure:
        on_failure.callback(os.close, primary)
        try:
            os.set_blocking(primary, False)
            if size is not None:
                with contextlib.suppress(OverflowError):
                    termios.tcsetwinsize(primary, (size.rows, size.columns))
            if launch.uid is not None:
                os.fchown(secondary, launch.uid, -1)
            wrapped = [*IN_TERMINAL, os.ttyname(secondary), *argv]
            process = await _start(launch, wrapped, secondary, secondary)
        except OSError as error:
            raise TaskRefused(f"cannot run the command: {argv[0]}: {error.strerror}") from error
        finally:
            os.close(secondary)
        on_failure.pop_all()
    return primary, process


async def _read_terminal(terminal: int) -> bytes:
    """Return b"" once every process has closed the terminal."""
    while True:
        await _until_ready(terminal, writing=False)
        try:
            return os.read(terminal, CHUNK_BYTES)
        except BlockingIOError:
            continue
        except OSError:
            return b""


async def _feed_terminal(terminal: int, stdin: AsyncIterator[ExecInput]) -> None:
    with contextlib.suppress(OSError, OverflowError, termios.error):
        async for item in stdin:
            if item.HasField("size"):
                termios.tcsetwinsize(terminal, (item.size.rows, item.size.columns))
            data = item.stdin + (END_OF_INPUT if item.end else b"")
            while data:
                await _until_ready(terminal, writing=True)
                with contextlib.suppress(BlockingIOError):
                    data = data[os.write(terminal, data) :]


async def _until_ready(descriptor: int, *, writing: bool) -> None:
    loop, ready = asyncio.get_running_loop(), asyncio.Event()
    (loop.add_writer if writing else loop.add_reader)(descriptor, ready.set)
    try:
        await ready.wait()
    finally:
        (loop.remove_writer if writing else loop.remove_reader)(descriptor)


async def passes(launch: Launch, schedule: Schedule) -> bool:
    """Run a health check, and return whether it exits with code 0 before its timeout."""
    try:
        process = await _start(launch, schedule.argv, DEVNULL, DEVNULL)
    except OSError:
        return False
    try:
        async with asyncio.timeout(schedule.timeout_s):
            return await process.wait() == 0
    except TimeoutError:
        return False
    finally:
        await _kill(process, with_children=process.returncode is None)


async def _start(launch: Launch, argv: Sequence[str], stdin: int, output: int = PIPE) -> Process:
    return await asyncio.create_subprocess_exec(
        *argv,
        stdin=stdin,
        stdout=output,
        stderr=output,
        cwd=launch.working_dir,
        env=launch.environment,
        user=launch.uid,
        group=launch.gid,
        extra_groups=None if launch.uid is None else [],
        start_new_session=True,
    )


async def _kill(process: Process, *, with_children: bool = False) -> None:
    if with_children:
        await asyncio.to_thread(kill_session, process.pid)
    if process.returncode is None:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await process.wait()


async def _pump_all(process: Process, outputs: asyncio.Queue[ExecOutput | None]) -> None:
    async def pump(stream: asyncio.StreamReader, name: str) -> None:
        while data := await stream.read(CHUNK_BYTES):
            await outputs.put(ExecOutput(**{name: data}))  # type: ignore[arg-type]

    assert process.stdout is not None
    assert process.stderr is not None
    async with TaskGroup() as group:
        group.create_task(pump(process.stdout, "stdout"))
        group.create_task(pump(process.stderr, "stderr"))
    await outputs.put(None)


async def _feed(process: Process, stdin: AsyncIterator[ExecInput]) -> None:
    assert process.stdin is not None
    with contextlib.suppress(ConnectionError):
        async for item in stdin:
            process.stdin.write(item.stdin)
            await process.stdin.drain()
            if item.end:
                break
    process.stdin.close()
