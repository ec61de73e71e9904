"""Connects a terminal in the browser to a command in a container, over a WebSocket.

Browser to server: binary frames are input, and {"columns": 80, "rows": 24} resizes the terminal.
Server to browser: binary frames are output, and {"exit_code": 0} or {"error": ...} comes last.
"""

import asyncio
import json
import shlex
from collections.abc import AsyncIterator
from contextlib import aclosing, suppress

from starlette.websockets import WebSocket, WebSocketDisconnect

from swarmpy.client.client import Client
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.dashboard.auth import CLOSE_UNAUTHENTICATED, Authenticator, Unauthenticated
from swarmpy.dashboard.views import Json, Params, error_model
from swarmpy.errors import InvalidInput, SwarmPyError, TaskRefused
from swarmpy.pb.dispatcher_pb2 import TerminalSize

SHELL = ("sh", "-c", "export TERM=xterm-256color; command -v bash >/dev/null && exec bash; exec sh")
SIZE_MAX = 1000
INPUT_QUEUE_SIZE = 64
HANG_UP = (b"\x03", b"\x04")
"""Ctrl-C and Ctrl-D. The engine keeps a command running when its client disconnects."""
HANG_UP_PAUSE_S = 0.3


async def serve_terminal(socket: WebSocket, authenticator: Authenticator) -> None:
    """Run the `command` of the query string, by default a shell, in its `task` and `container`."""
    await socket.accept()
    with suppress(WebSocketDisconnect, RuntimeError):  # the browser has closed the socket
        try:
            session = await authenticator.authenticate(socket)
            session.require_writable()
        except Unauthenticated:
            await socket.close(CLOSE_UNAUTHENTICATED)
            return
        except SwarmPyError as error:
            result: Json | None = {"error": error_model(error)}
        else:
            result = await _connect(socket, session.client)
        if result is not None:
            await socket.send_json(result)
            await socket.close()


async def _connect(socket: WebSocket, client: Client) -> Json | None:
    """Return the last message, or None if the browser has left."""
    inputs: asyncio.Queue[bytes | TerminalSize] = asyncio.Queue(INPUT_QUEUE_SIZE)
    async with TaskGroup() as group:
        running = group.create_task(_run(socket, client, inputs))
        reading = group.create_task(_read(socket, inputs))
        await asyncio.wait([running, reading], return_when=asyncio.FIRST_COMPLETED)
        running.cancel()
        reading.cancel()
    return None if running.cancelled() else running.result()


async def _run(
    socket: WebSocket, client: Client, inputs: asyncio.Queue[bytes | TerminalSize]
) -> Json:
    async def stdin() -> AsyncIterator[bytes | TerminalSize]:
        while True:
            yield await inputs.get()

    params = Params(socket.query_params)
    try:
        outputs = client.exec(
            params.text("task"),
            _command(params.text("command", "")),
            stdin=stdin(),
            tty=True,
            container=params.text("container", ""),
        )
        async with aclosing(outputs):
            async for output in outputs:
                if data := output.stdout + output.stderr:
                    with suppress(WebSocketDisconnect, RuntimeError):  # `_read` notices it
                        await socket.send_bytes(data)
                if output.error:
                    return {"error": error_model(TaskRefused(output.error))}
                if output.exited:
                    return {"exit_code": output.exit_code}
    except SwarmPyError as error:
        return {"error": error_model(error)}
    return {"error": error_model(SwarmPyError("the command ended without an exit code"))}


def _command(text: str) -> list[str]:
    try:
        return shlex.split(text) or list(SHELL)
    except ValueError as error:
        raise InvalidInput(f"invalid command: {str(error).lower()}") from error


async def _read(socket: WebSocket, inputs: asyncio.Queue[bytes | TerminalSize]) -> None:
    while (message := await socket.receive())["type"] == "websocket.receive":
        if item := message.get("bytes") or _size(message.get("text") or ""):
            await inputs.put(item)
    with suppress(asyncio.QueueFull):
        for key in HANG_UP:
            inputs.put_nowait(key)
            await asyncio.sleep(HANG_UP_PAUSE_S)


def _size(text: str) -> TerminalSize | None:
    """Return None for a malformed message."""
    try:
        values = json.loads(text)
        columns, rows = (min(max(int(values[key]), 1), SIZE_MAX) for key in ("columns", "rows"))
    except ValueError, TypeError, KeyError, OverflowError, RecursionError:
        return None
    return TerminalSize(columns=columns, rows=rows)
