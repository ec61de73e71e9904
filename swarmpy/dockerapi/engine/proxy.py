"""Passes a request to the engine and streams the response back, or relays a hijacked connection."""

import asyncio
import contextlib
import re
from collections.abc import Coroutine, Iterable, Mapping
from typing import Any

from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from swarmpy.concurrency.task_group import TaskGroup, shielded
from swarmpy.dockerapi.connection import connection_of
from swarmpy.dockerapi.context import context_of
from swarmpy.dockerapi.engine.client import (
    CHUNK_BYTES,
    Engine,
    EngineDown,
    Exchange,
    Head,
    HeaderList,
)
from swarmpy.dockerapi.request_body import read_body
from swarmpy.dockerapi.target import engine_target

HIJACKING = re.compile(r"/(containers/.+/attach(/ws)?|exec/.+/start|session|grpc)")
"""Only these may take over a connection: afterwards, its content is not inspected."""
HOP_BY_HOP = frozenset({
    b"connection", b"keep-alive", b"proxy-connection", b"te", b"trailer", b"transfer-encoding",
    b"upgrade", b"http2-settings",
})  # fmt: skip
NOT_FORWARDED = HOP_BY_HOP | {b"host", b"expect", b"authorization", b"content-length"}
NOT_RETURNED = HOP_BY_HOP | {b"date"}
FRAMING = frozenset({b"content-length", b"transfer-encoding"})


async def pass_through(request: Request, body: bytes | None = None) -> Response:
    """Return the engine's response. `body` replaces the request's, if that has been read."""
    context = context_of(request)
    await context.access.require(request)
    return _PassThrough(context.engine, body)


async def engine_json(request: Request, query: Mapping[str, str] | None = None) -> Any:
    """Return the engine's response to a GET request, optionally with another query."""
    return await context_of(request).engine.call(
        "GET",
        request.scope["path"],
        request.state.api_version,
        request.scope["query_string"].decode("latin-1") if query is None else query,
    )


class _PassThrough(Response):
    """The engine's response to the request. Sending it raises DockerError if there is none."""

    def __init__(self, engine: Engine, body: bytes | None) -> None:
        super().__init__()
        self._engine = engine
        self._body = body

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        request = Request(scope, receive)
        version = (await self._engine.info()).nearest(request.state.api_version)
        target = engine_target(version, scope["path"], scope["query_string"].decode("latin-1"))
        headers = [item for item in scope["headers"] if item[0] not in NOT_FORWARDED]
        async with self._engine.exchange() as exchange:
            with contextlib.suppress(ClientDisconnect):
                if HIJACKING.fullmatch(scope["path"]):
                    await self._hijack(request, exchange, target, headers, send)
                else:
                    await first_of(
                        self._upload(request, exchange, target, headers),
                        self._download(request, exchange, send),
                    )
        if self.background is not None:
            await self.background()

    async def _upload(
        self, request: Request, exchange: Exchange, target: str, headers: HeaderList
    ) -> None:
        """Send the request, then wait for the client to disconnect."""
        framing = [item for item in request.headers.raw if item[0] in FRAMING]
        if self._body is None and framing:
            chunked = [item for item in framing if item[0] == b"transfer-encoding"]
            headers = [*headers, *(chunked or framing)]
            await exchange.send(request.method, target, headers, request.stream())
        else:
            await exchange.send(request.method, target, headers, self._body or b"")
        await disconnected(request.receive)

    async def _download(self, request: Request, exchange: Exchange, send: Send) -> None:
        await self._respond(request, await exchange.head(), exchange, send)

    async def _respond(self, request: Request, head: Head, exchange: Exchange, send: Send) -> None:
        self._engine.observe(head.headers)
        headers = [item for item in head.headers if item[0] not in NOT_RETURNED]
        await send({"type": "http.response.start", "status": head.status_code, "headers": headers})
        try:
            async for chunk in exchange.chunks():
                await send({"type": "http.response.body", "body": chunk, "more_body": True})
        except EngineDown:
            connection_of(request.scope).break_response()
        await send({"type": "http.response.body"})

    async def _hijack(
        self, request: Request, exchange: Exchange, target: str, headers: HeaderList, send: Send
    ) -> None:
        if upgrade := request.headers.get("upgrade"):
            headers = [*headers, (b"connection", b"Upgrade"), (b"upgrade", upgrade.encode())]
        await exchange.send(request.method, target, headers, await read_body(request))
        head = await exchange.head()
        is_raw = head.status_code == 200 and FRAMING.isdisjoint(name for name, _ in head.headers)
        if head.status_code != 101 and not is_raw:
            await first_of(
                self._respond(request, head, exchange, send), disconnected(request.receive)
            )
            return
        context_of(request).access.on_hijack(request)
        with contextlib.suppress(OSError):
            reader, writer = connection_of(request.scope).hijack()
            with contextlib.closing(writer):
                writer.write(_encode_head(head.status_code, head.reason, head.headers.raw_items()))
                writer.write(exchange.unread)
                await first_of(
                    _copy(exchange.reader, writer), _copy_input(reader, writer, exchange.writer)
                )


def _encode_head(status: int, reason: bytes, headers: Iterable[tuple[bytes, bytes]]) -> bytes:
    lines = [b"HTTP/1.1 %d %s" % (status, reason), *(b"%s: %s" % item for item in headers)]
    return b"\r\n".join(lines) + b"\r\n\r\n"


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while data := await reader.read(CHUNK_BYTES):
        writer.write(data)
        await writer.drain()


async def _copy_input(
    reader: asyncio.StreamReader, client: asyncio.StreamWriter, engine: asyncio.StreamWriter
) -> None:
    """Copy the client's input and its end. The output continues until the client is gone."""
    with contextlib.suppress(OSError):  # the process may exit without reading all of it
        await _copy(reader, engine)
        if engine.can_write_eof():
            engine.write_eof()
    await shielded(client.wait_closed())


async def disconnected(receive: Receive) -> None:
    """Return once the client has disconnected or the response is complete."""
    while (await receive())["type"] != "http.disconnect":
        pass


async def first_of(*work: Coroutine[Any, Any, None]) -> None:
    """Run the coroutines until one ends, cancel the others, and raise its error if it has one."""
    try:
        async with TaskGroup() as group:
            tasks = [group.create_task(item) for item in work]
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for task in tasks:
                task.cancel()
    except ExceptionGroup as errors:
        raise errors.exceptions[0] from None
