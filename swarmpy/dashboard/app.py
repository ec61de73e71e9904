"""The dashboard's ASGI app: static assets, one WebSocket for live views, and POSTs for actions."""

import asyncio
import contextlib
import json
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import JSONResponse, Response
from starlette.routing import Mount, Route, WebSocketRoute
from starlette.staticfiles import StaticFiles
from starlette.websockets import WebSocket, WebSocketDisconnect

from swarmpy import errors
from swarmpy.client.client import Client
from swarmpy.dashboard.actions import Actions
from swarmpy.dashboard.auth import Authenticator, Unauthenticated
from swarmpy.dashboard.live import (
    CLOSE_RECONNECT,
    HEARTBEAT_S,
    LiveConnection,
    status_message,
    wait_for_session,
)
from swarmpy.dashboard.pages import VIEWS
from swarmpy.dashboard.terminal import serve_terminal
from swarmpy.dashboard.views import Json, Params, Stream, View, error_model
from swarmpy.interfaces.clock import Clock

STATIC = Path(__file__).with_name("static")
BODY_MAX_BYTES = 2 << 20
TABS_MAX = 100
"""Each tab has its own copy of the objects that it may read."""
STATUS_OF: Sequence[tuple[type[errors.SwarmPyError], int]] = (
    (Unauthenticated, 401),
    (errors.PermissionDenied, 403),
    (errors.NotFound, 404),
    (errors.InvalidInput, 400),
    (errors.Unavailable, 503),
    (errors.SwarmPyError, 409),
)


def create_app(
    authenticator: Authenticator, clock: Clock, *, views: Mapping[str, View | Stream] | None = None
) -> Starlette:
    """Return the app, with any further `views`. All its URLs are relative to its mount point."""
    all_views = {**VIEWS, **(views or {})}

    tabs = asyncio.Semaphore(TABS_MAX)

    async def live(socket: WebSocket) -> None:
        await socket.accept()
        with contextlib.suppress(WebSocketDisconnect):
            if (session := await wait_for_session(socket, authenticator, clock)) is None:
                return
            if tabs.locked():
                error = errors.Unavailable(f"the dashboard is already open in {TABS_MAX} tabs")
                await socket.send_json(status_message(clock, error))
                await clock.sleep(HEARTBEAT_S)
                await socket.close(CLOSE_RECONNECT)
                return
            async with tabs:
                await LiveConnection(socket, session, all_views, clock).serve()

    async def post(
        handle: Callable[[str, Client, Params], Awaitable[Json]], request: Request
    ) -> Response:
        try:
            session = await authenticator.authenticate(request)
            session.require_writable()
            params = await read_params(request)
            return JSONResponse(await handle(request.path_params["name"], session.client, params))
        except errors.SwarmPyError as error:
            return error_response(error)

    actions = Actions()
    return Starlette(
        routes=[
            WebSocketRoute("/api/live", live),
            Route("/api/plans/{name}", partial(post, actions.plan), methods=["POST"]),
            Route("/api/actions/{name}", partial(post, actions.run), methods=["POST"]),
            WebSocketRoute("/api/terminal", partial(serve_terminal, authenticator=authenticator)),
            Mount("/", _Assets(directory=STATIC, html=True)),
        ]
    )


def error_response(error: errors.SwarmPyError) -> Response:
    status = next(code for kind, code in STATUS_OF if isinstance(error, kind))
    return JSONResponse({"error": error_model(error)}, status)


async def read_params(request: Request, max_bytes: int = BODY_MAX_BYTES) -> Params:
    """Return the JSON object in a request's body. Raises InvalidInput."""
    body = bytearray()
    async for chunk in request.stream():
        body += chunk
        if len(body) > max_bytes:
            raise errors.InvalidInput(f"the request is larger than {max_bytes >> 10} KiB")
    try:
        values = json.loads(body)
    except ValueError, RecursionError:
        values = None
    if not isinstance(values, dict):
        raise errors.InvalidInput("invalid request body: expected a JSON object")
    return Params(values)


class _Assets(StaticFiles):
    """Browsers revalidate the assets, so that they get new ones after an upgrade."""

    def file_response(self, *args: Any, **kwargs: Any) -> Response:
        response = super().file_response(*args, **kwargs)
        response.headers["Cache-Control"] = "no-cache"
        return response
