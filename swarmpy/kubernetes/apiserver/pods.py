"""Pod subresources: logs over HTTP, and exec, attach and port-forward over a WebSocket.

The first byte of each WebSocket message is its channel.
Source: Kubernetes, apimachinery, util/remotecommand.
"""

from __future__ import annotations

import json
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import aclosing
from datetime import UTC, datetime
from functools import partial

from starlette.websockets import WebSocket, WebSocketDisconnect

from swarmpy.client.client import Client
from swarmpy.errors import SwarmPyError
from swarmpy.kubernetes.apiserver.port_forward import forward_to_pod
from swarmpy.kubernetes.apiserver.request import Place, number
from swarmpy.kubernetes.apiserver.reviews import require
from swarmpy.kubernetes.apiserver.status import failure, status_of
from swarmpy.kubernetes.encode.cluster import Object

PROTOCOLS = ("v5.channel.k8s.io", "v4.channel.k8s.io")
STDIN, STDOUT, STDERR, STATUS, CLOSED = 0, 1, 2, 3, 255


async def said(
    client: Client, pod: Object, asked: Mapping[str, str], now_s: float
) -> AsyncIterator[bytes]:
    """Yield a container's log lines, according to the query parameters of `kubectl logs`."""
    since_s = number(asked, "sinceSeconds", 0)
    lines = client.logs(
        pod["metadata"]["uid"],
        follow=asked.get("follow") == "true",
        tail=int(number(asked, "tailLines", -1)),
        since_ms=round((now_s - since_s) * 1000) if since_s else 0,
        container=asked.get("container") or pod["spec"]["containers"][0]["name"],
    )
    has_times = asked.get("timestamps") == "true"
    async with aclosing(lines) as answers:
        async for answer in answers:
            for line in answer.lines:
                yield (_moment(line.at_ms) if has_times else b"") + line.data + b"\n"


def _moment(at_ms: int) -> bytes:
    at = datetime.fromtimestamp(at_ms / 1000, UTC)
    return at.isoformat(timespec="milliseconds").replace("+00:00", "Z ").encode()


async def inside(
    client: Client, place: Place, pod: Object
) -> Callable[[WebSocket], Awaitable[None]]:
    """Return the WebSocket handler for a pod subresource. Raises PermissionDenied."""
    if place.part != "portforward":
        return partial(run, client, pod)
    await require(client, place, "create")
    return partial(forward_to_pod, client, pod, await client.task(pod["metadata"]["uid"]))


async def run(client: Client, pod: Object, socket: WebSocket) -> None:
    """Run a command in a container and relay its streams over the WebSocket."""
    asked = socket.query_params
    protocol = next(one for one in PROTOCOLS if one in socket.scope["subprotocols"])
    await socket.accept(protocol)
    outputs = client.exec(
        pod["metadata"]["uid"],
        asked.getlist("command"),
        stdin=_typed(socket) if asked.get("stdin") == "true" else None,
        tty=asked.get("tty") == "true",
        container=asked.get("container", ""),
    )
    status = failure(500, "InternalError", "the command did not report an exit code")
    try:
        async with aclosing(outputs) as answers:
            async for output in answers:
                for channel, data in ((STDOUT, output.stdout), (STDERR, output.stderr)):
                    if data:
                        await socket.send_bytes(bytes([channel]) + data)
                if output.error:
                    status = failure(500, "InternalError", output.error)
                elif output.exited:
                    status = _ended(output.exit_code)
    except SwarmPyError as error:
        status = status_of(error)
    except WebSocketDisconnect:
        return
    await socket.send_bytes(bytes([STATUS]) + json.dumps(status).encode())
    await socket.close()


async def _typed(socket: WebSocket) -> AsyncIterator[bytes]:
    """Yield data from the stdin channel until it is closed."""
    while (message := await socket.receive())["type"] == "websocket.receive":
        data = message.get("bytes") or (message.get("text") or "").encode()
        if data[:1] == bytes([CLOSED]):
            return
        if data[:1] == bytes([STDIN]) and len(data) > 1:
            yield data[1:]


def _ended(exit_code: int) -> Object:
    if not exit_code:
        return {"metadata": {}, "status": "Success"}
    return {
        **failure(500, "NonZeroExitCode", f"command terminated with exit code {exit_code}"),
        "details": {"causes": [{"reason": "ExitCode", "message": str(exit_code)}]},
    }
