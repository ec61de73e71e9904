"""Implements exec and attach for Docker containers, and ends the processes of abandoned checks.

The engine cannot kill an exec, and kills only the first process of a health check that times out.
The others are killed from the host, which needs root and a local engine.
"""

import asyncio
import re
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from contextlib import AbstractAsyncContextManager, aclosing, suppress
from functools import partial
from typing import Any

import structlog
from docker import APIClient

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.errors import EngineUnavailable, SwarmPyError, TaskRefused, WrongState
from swarmpy.interfaces import Clock
from swarmpy.interfaces.runtime import ExecOptions
from swarmpy.pb.dispatcher_pb2 import ExecInput, ExecOutput, TerminalSize
from swarmpy.runtime.docker.client import CHUNK_BYTES, Engine, Stream, open_stream
from swarmpy.runtime.docker.logs import FrameParser
from swarmpy.runtime.docker.state import health_probe, was_started
from swarmpy.runtime.process_tree import kill_session

log = structlog.get_logger()

EXEC_FAILED = (b"OCI runtime exec failed", b"unable to find user ", b"unable to find group ")
"""The engine reports these errors as output, because the response has already started."""
CHDIR_FAILED = re.compile(r'chdir to cwd \((".*")\) set in config.json failed: ([^:]+)')
EXEC_FAILED_CODES = (126, 127)
END_POLL_S = 0.02
END_POLLS = 250
DETACH_KEYS = ",".join(["ctrl-%5E", "ctrl-_"] * 4)
"""An unlikely sequence, because the engine's default detach keys delay every Ctrl-P."""
END_OF_INPUT = b"\x04"


async def run_exec(
    engine: Engine,
    exec_id: str,
    stdin: AsyncIterator[ExecInput] | None,
    *,
    tty: bool,
    size: TerminalSize | None,
    clock: Clock,
) -> AsyncGenerator[ExecOutput]:
    """Start an exec instance and yield its output; the last item has the exit code.

    Raises:
        WrongState: the container is no longer running.
        TaskRefused: the command could not be run, for example because it does not exist.
    """
    failure, is_first = b"", True
    if tty and stdin is not None:
        stdin = _resizing(engine, exec_id, stdin)
    body: dict[str, Any] = {"Detach": False, "Tty": tty}
    if tty and size is not None:  # engines before 23.0 ignore it, and are resized by the input
        body["ConsoleSize"] = [size.rows, size.columns]
    opened = open_stream(engine.url, f"/exec/{exec_id}/start", _exec_error, body)
    async with aclosing(relay_stream(opened, stdin, tty=tty)) as outputs:
        async for output in outputs:
            if failure:  # more has followed, so the command has printed it
                yield ExecOutput(stdout=failure)
                failure = b""
            if is_first and output.stdout.startswith(EXEC_FAILED):
                failure = output.stdout
            else:
                yield output
            is_first = False
    code = await _exit_code(engine, exec_id, clock)
    if failure and code in EXEC_FAILED_CODES:
        raise TaskRefused(f"cannot run the command: {_failure_reason(failure)}")
    if failure:
        yield ExecOutput(stdout=failure)
    yield ExecOutput(exited=True, exit_code=code)


def _failure_reason(output: bytes) -> str:
    """Return the engine's error. That for a working directory is reworded, as it is misleading."""
    text = output.decode(errors="replace").strip()
    if found := CHDIR_FAILED.search(text):
        return f"working directory {found[1]}: {found[2]}"
    return text


async def _resizing(
    engine: Engine, exec_id: str, stdin: AsyncIterator[ExecInput]
) -> AsyncIterator[ExecInput]:
    """Pass the input on, and apply the terminal sizes in it."""

    def resize(size: TerminalSize, client: Any) -> None:
        client.exec_resize(exec_id, height=size.rows, width=size.columns)

    async for item in stdin:
        if item.HasField("size"):
            with suppress(EngineUnavailable):  # the command has already ended
                await engine.call("resize a terminal", partial(resize, item.size))
        yield item


def exec_body(
    argv: Sequence[str], options: ExecOptions, *, stdin: bool, tty: bool
) -> dict[str, Any]:
    """Return the keyword arguments for docker-py's `exec_create`."""
    return {
        "cmd": list(argv),
        "stdin": stdin,
        "tty": tty,
        "stdout": True,
        "stderr": True,
        "user": options.user,
        "environment": dict(options.environment) or None,
        "workdir": options.working_dir or None,
    }


async def relay_stream(
    opened: AbstractAsyncContextManager[Stream],
    stdin: AsyncIterator[ExecInput] | None,
    *,
    tty: bool,
    awaits_start: bool = False,
) -> AsyncGenerator[ExecOutput]:
    """Forward input, and yield output until it ends or the connection is lost.

    With `awaits_start`, the first item reports that the connection is open.
    """
    async with opened as stream, TaskGroup() as group:
        feeding = group.create_task(_feed(stream, stdin)) if stdin else None
        try:
            if awaits_start:
                yield ExecOutput(awaits_start=True)
            async for output in _outputs(stream, tty=tty):
                yield output
        except GeneratorExit:  # the task group would wrap it in an exception group
            pass
        except OSError as error:
            log.info("exec_stream_lost", reason=str(error))
        if feeding:
            feeding.cancel()


async def _outputs(stream: Stream, *, tty: bool) -> AsyncGenerator[ExecOutput]:
    frames = FrameParser()
    while data := await stream[0].read(CHUNK_BYTES):
        if tty:
            yield ExecOutput(stdout=data)
            continue
        for is_stderr, payload in frames.feed(data):
            yield ExecOutput(stderr=payload) if is_stderr else ExecOutput(stdout=payload)


async def _feed(stream: Stream, stdin: AsyncIterator[ExecInput]) -> None:
    writer = stream[1]
    try:
        async for item in stdin:
            writer.write(item.stdin)
            await writer.drain()
            if item.end:
                break
        writer.write_eof()
    except OSError:
        return  # the process has closed its input


async def _exit_code(engine: Engine, exec_id: str, clock: Clock) -> int:
    """Return the exit code, which the engine records shortly after the output ends."""
    for _ in range(END_POLLS):
        found = await engine.call("inspect an exec", lambda client: client.exec_inspect(exec_id))
        if not found["Running"]:
            return int(found["ExitCode"])
        await clock.sleep(END_POLL_S)
    raise EngineUnavailable("the command's output ended, but the engine reports it as running")


async def kill_exec(engine: Engine, exec_id: str, clock: Clock) -> None:
    """Kill a command and the processes that it has started, if possible."""
    with suppress(EngineUnavailable):  # the container is gone, or the engine is
        for _ in range(END_POLLS):
            found = await engine.call("inspect an exec", lambda c: c.exec_inspect(exec_id))
            if found["Pid"]:
                await asyncio.to_thread(kill_session, found["Pid"], found["ContainerID"])
            if found["Pid"] or not found["Running"]:
                return
            await clock.sleep(END_POLL_S)  # it is still being started


def kill_health_check_children(client: APIClient, exec_id: str, ran_s: float) -> None:
    """Kill what an exec has left running, if it was a health check that timed out."""
    found = client.exec_inspect(exec_id)
    probe = health_probe(client.inspect_container(found["ContainerID"])["Config"])
    argv = [found["ProcessConfig"]["entrypoint"], *(found["ProcessConfig"]["arguments"] or ())]
    if found["Pid"] and probe and argv == list(probe.exec.command) and ran_s >= probe.timeout_s:
        kill_session(found["Pid"], found["ContainerID"])


def _exec_error(status: int, message: str) -> SwarmPyError:
    if status in {404, 409}:
        return WrongState(f"could not exec: {message}")
    return TaskRefused(f"could not exec: {message}")


async def attach(
    engine: Engine, inspected: dict[str, Any], stdin: AsyncIterator[ExecInput] | None, clock: Clock
) -> AsyncGenerator[ExecOutput]:
    """Attach to the main process and yield its output from the start.

    If the container has not started, the first item has `awaits_start`. The last item has the exit
    code, or 0 if the container is still running.

    Raises:
        WrongState: the container is no longer running.
    """
    container_id: str = inspected["Id"]
    tty, is_early = bool(inspected["Config"]["Tty"]), not was_started(inspected)
    query = f"stream=1&logs={int(not is_early)}&stdout=1&stderr=1&stdin={int(stdin is not None)}"
    if is_early:
        query += f"&detachKeys={DETACH_KEYS}"
    if tty and stdin is not None:
        stdin = _terminal_input(engine, container_id, stdin, clock, stays_open=is_early)
    opened = open_stream(
        engine.url, f"/containers/{container_id}/attach?{query}", _attach_error, {}
    )
    async with aclosing(relay_stream(opened, stdin, tty=tty, awaits_start=is_early)) as outputs:
        async for output in outputs:
            yield output
    final = await engine.call(
        "inspect a container", lambda client: client.inspect_container(container_id)
    )
    yield ExecOutput(exited=True, exit_code=int(final["State"]["ExitCode"]))


async def _terminal_input(
    engine: Engine,
    container_id: str,
    stdin: AsyncIterator[ExecInput],
    clock: Clock,
    *,
    stays_open: bool,
) -> AsyncIterator[ExecInput]:
    """Pass the input on, and apply the terminal sizes in it once the container has started.

    The engine ends a terminal's output when its input is closed. With `stays_open`, the end of the
    input is typed instead.
    """

    def resize(size: TerminalSize, client: Any) -> bool:
        if has_started := was_started(client.inspect_container(container_id)):
            client.resize(container_id, height=size.rows, width=size.columns)
        return has_started

    async for item in stdin:
        if item.HasField("size"):
            with suppress(EngineUnavailable):  # the container has already exited
                while not await engine.call("resize a terminal", partial(resize, item.size)):
                    await clock.sleep(END_POLL_S)
        if item.end and stays_open:
            yield ExecInput(stdin=item.stdin + END_OF_INPUT)
            await asyncio.Event().wait()
        yield item


def _attach_error(_status: int, message: str) -> SwarmPyError:
    return WrongState(f"could not attach: {message}")
