"""Pod subresources: logs over HTTP, and exec, attach and port-forward over a WebSocket.

The first byte of each WebSocket message is its channel.
Source: Kubernetes, apimachinery, util/remotecommand.
"""

import json
import math
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping
from contextlib import aclosing, suppress
from datetime import UTC, datetime
from functools import partial

from starlette.websockets import WebSocket

from swarmpy.client.client import Client
from swarmpy.errors import InvalidInput, SwarmPyError
from swarmpy.kubernetes.apiserver.port_forward import forward_to_pod
from swarmpy.kubernetes.apiserver.request import query_flag, query_number
from swarmpy.kubernetes.apiserver.reviews import require
from swarmpy.kubernetes.apiserver.status import failure, status_of
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.pod_logs import find_run, read_run
from swarmpy.kubernetes.update.resource import ResourcePath
from swarmpy.pb.control_pb2 import LogsResponse

PROTOCOLS = ("v5.channel.k8s.io", "v4.channel.k8s.io")
STDIN, STDOUT, STDERR, STATUS, CLOSED = 0, 1, 2, 3, 255


async def stream_logs(
    client: Client, pod: Object, query: Mapping[str, str], now_s: float
) -> AsyncIterator[bytes]:
    """Return a container's log lines, according to the query parameters of `kubectl logs`."""
    since_ms, limit_bytes = _since_ms(query, now_s), query_number(query, "limitBytes", math.inf)
    if not limit_bytes >= 1:
        raise InvalidInput(f"invalid limitBytes {query['limitBytes']!r}: expected at least 1")
    run = find_run(
        await client.task(pod["metadata"]["uid"]),
        pod["metadata"]["name"],
        query.get("container") or pod["spec"]["containers"][0]["name"],
        previous=query_flag(query, "previous"),
    )
    lines = read_run(
        client,
        run,
        follow=query_flag(query, "follow"),
        tail=int(query_number(query, "tailLines", -1)),
        since_ms=since_ms,
    )
    return _format_lines(lines, limit_bytes, with_timestamps=query_flag(query, "timestamps"))


def _since_ms(query: Mapping[str, str], now_s: float) -> int:
    """Return the time of the first line to show, or 0 for all. Raises InvalidInput."""
    since_s, text = query_number(query, "sinceSeconds", 0), query.get("sinceTime")
    if not text:
        return round((now_s - since_s) * 1000) if since_s else 0
    if since_s:
        raise InvalidInput("sinceSeconds and sinceTime are both set", remedy="use one of them")
    with suppress(ValueError):
        if (since := datetime.fromisoformat(text)).tzinfo:
            return max(0, round(since.timestamp() * 1000))
    raise InvalidInput(f"invalid sinceTime {text!r}: expected a time such as 2026-01-31T12:00:00Z")


async def _format_lines(
    lines: AsyncGenerator[LogsResponse], limit_bytes: float, *, with_timestamps: bool
) -> AsyncIterator[bytes]:
    async with aclosing(lines) as responses:
        async for response in responses:
            for line in response.lines:
                prefix = _timestamp_prefix(line.at_ms) if with_timestamps else b""
                data = prefix + line.data + b"\n"
                if len(data) >= limit_bytes:
                    yield data[: int(limit_bytes)]
                    return
                limit_bytes -= len(data)
                yield data


def _timestamp_prefix(at_ms: int) -> bytes:
    at = datetime.fromtimestamp(at_ms / 1000, UTC)
    return at.isoformat(timespec="milliseconds").replace("+00:00", "Z ").encode()


async def websocket_handler(
    client: Client, resource: ResourcePath, pod: Object
) -> Callable[[WebSocket], Awaitable[None]]:
    """Return the WebSocket handler for a pod subresource. Raises PermissionDenied."""
    if resource.subresource != "portforward":
        return partial(serve_exec, client, pod)
    await require(client, resource, "create")
    return partial(forward_to_pod, client, await client.task(pod["metadata"]["uid"]))


async def serve_exec(client: Client, pod: Object, socket: WebSocket) -> None:
    """Run a command in a container and relay its streams over the WebSocket."""
    query = socket.query_params
    protocol = next(
        candidate for candidate in PROTOCOLS if candidate in socket.scope["subprotocols"]
    )
    await socket.accept(protocol)
    outputs = client.exec(
        pod["metadata"]["uid"],
        query.getlist("command"),
        stdin=_read_stdin(socket) if query_flag(query, "stdin") else None,
        tty=query_flag(query, "tty"),
        container=query.get("container", ""),
    )
    status = failure(500, "InternalError", "the command did not report an exit code")
    try:
        async with aclosing(outputs) as responses:
            async for output in responses:
                for channel, data in ((STDOUT, output.stdout), (STDERR, output.stderr)):
                    if data:
                        await socket.send_bytes(bytes([channel]) + data)
                if output.error:
                    status = failure(500, "InternalError", output.error)
                elif output.exited:
                    status = _exit_status(output.exit_code)
    except SwarmPyError as error:
        status = status_of(error)
    await socket.send_bytes(bytes([STATUS]) + json.dumps(status).encode())
    await socket.close()


async def _read_stdin(socket: WebSocket) -> AsyncIterator[bytes]:
    """Yield data from the stdin channel until it is closed."""
    while (message := await socket.receive())["type"] == "websocket.receive":
        data = message.get("bytes") or (message.get("text") or "").encode()
        if data[:1] == bytes([CLOSED]):
            return
        if data[:1] == bytes([STDIN]) and len(data) > 1:
            yield data[1:]


def _exit_status(exit_code: int) -> Object:
    if not exit_code:
        return {"metadata": {}, "status": "Success"}
    return {
        **failure(500, "NonZeroExitCode", f"command terminated with exit code {exit_code}"),
        "details": {"causes": [{"reason": "ExitCode", "message": str(exit_code)}]},
    }
