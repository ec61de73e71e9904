"""/events: the engine's events and, on a manager, the swarm's, in one stream."""

import contextlib
import json
from collections.abc import AsyncIterator

from starlette.requests import Request
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.dockerapi.connection import connection_of
from swarmpy.dockerapi.context import context_of
from swarmpy.dockerapi.engine.client import EngineDown, Exchange, Json, error_of
from swarmpy.dockerapi.engine.filters import filters_of
from swarmpy.dockerapi.engine.network_names import NetworkNames
from swarmpy.dockerapi.engine.proxy import disconnected, first_of
from swarmpy.dockerapi.engine.versions import LEGACY_EVENT_FIELDS, without_legacy_fields
from swarmpy.dockerapi.errors import DockerError
from swarmpy.dockerapi.swarm.events import swarm_events
from swarmpy.dockerapi.target import engine_target
from swarmpy.errors import SwarmPyError
from swarmpy.runtime.docker.network_config import PREFIX


async def events(_request: Request) -> Response:
    return _EventStream()


class _EventStream(Response):
    """Ends when all sources have ended or one has failed, so that the client reconnects."""

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        request = Request(scope, receive)
        async with contextlib.AsyncExitStack() as stack:
            sources = await _open_sources(request, stack)
            headers = [(b"content-type", b"application/json")]
            await send({"type": "http.response.start", "status": 200, "headers": headers})
            await first_of(_merge(sources, scope, send), disconnected(receive))
            await send({"type": "http.response.body"})


async def _open_sources(
    request: Request, stack: contextlib.AsyncExitStack
) -> list[AsyncIterator[Json]]:
    context, version, query = context_of(request), request.state.api_version, request.query_params
    sources: list[AsyncIterator[Json]] = []
    if context.node.is_manager():
        since, until = query.get("since", ""), query.get("until", "")
        sources.append(swarm_events(context.client, filters_of(request), since, until, version))
    if await context.access.is_allowed():
        context.access.on_stream(request)
        try:
            exchange = await stack.enter_async_context(context.engine.exchange())
        except EngineDown:
            if not sources:
                raise
        else:
            await _subscribe(request, exchange)
            sources.append(_engine_events(request, exchange))
    return sources


async def _subscribe(request: Request, exchange: Exchange) -> None:
    version = (await context_of(request).engine.info()).nearest(request.state.api_version)
    query = request.scope["query_string"].decode("latin-1")
    await exchange.send("GET", engine_target(version, "/events", query), [], b"")
    if (status := (await exchange.head()).status_code) != 200:
        raise error_of(status, await exchange.read())


async def _engine_events(request: Request, exchange: Exchange) -> AsyncIterator[Json]:
    rest = b""
    async for chunk in exchange.chunks():
        *lines, rest = (rest + chunk).split(b"\n")
        for event in map(json.loads, lines):
            if event.get("scope") == "swarm":  # of a Docker Swarm on the same engine
                continue
            name = (event["Actor"].get("Attributes") or {}).get("name", "")
            if event["Type"] == "network" and name.startswith(PREFIX):
                NetworkNames(await context_of(request).node.networks()).rename_in_event(event)
            yield without_legacy_fields(event, LEGACY_EVENT_FIELDS, request.state.api_version)


async def _merge(sources: list[AsyncIterator[Json]], scope: Scope, send: Send) -> None:
    async def forward(source: AsyncIterator[Json]) -> None:
        async for event in source:
            line = json.dumps(event, separators=(",", ":")).encode() + b"\n"
            await send({"type": "http.response.body", "body": line, "more_body": True})

    try:
        async with TaskGroup() as group:
            for source in sources:
                group.create_task(forward(source))
    except* DockerError, SwarmPyError:
        connection_of(scope).break_response()
