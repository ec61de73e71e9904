"""Takes part in what a container itself runs: its output from the beginning on, and its input."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing
from typing import Any

from swarmpy.errors import SwarmPyError, WrongState
from swarmpy.pb.dispatcher_pb2 import ExecInput, ExecOutput
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.docker_stream import open_stream
from swarmpy.runtime.docker.exec import converse


async def attach(
    engine: Engine, inspected: dict[str, Any], stdin: AsyncIterator[ExecInput] | None
) -> AsyncGenerator[ExecOutput, None]:
    """Yield what comes out; the last item carries the exit code, or 0 when the container runs on.

    Raises:
        WrongState: the container does not run any more.
    """
    container_id: str = inspected["Id"]
    asked = f"stream=1&logs=1&stdout=1&stderr=1&stdin={int(stdin is not None)}"
    opened = open_stream(engine.url, f"/containers/{container_id}/attach?{asked}", _refused, {})
    async with aclosing(converse(opened, stdin, tty=bool(inspected["Config"]["Tty"]))) as outputs:
        async for output in outputs:
            yield output
    ended = await engine.ask(
        "inspect a container", lambda client: client.inspect_container(container_id)
    )
    yield ExecOutput(exited=True, exit_code=int(ended["State"]["ExitCode"]))


def _refused(_status: int, words: str) -> SwarmPyError:
    return WrongState(f"could not attach: {words}")
