"""Serves the live views of one browser tab over one WebSocket.

Browser to server: {"id": 1, "view": "service", "params": {...}} subscribes; {"id": 1} unsubscribes.
Server to browser: {"id": 1, "data": ...}, {"id": 1, "error": ...}, {"id": 1, "end": true} when a
stream ends, {"id": 1, "restart": true} when it starts again, and {"status": ...} as a heartbeat.
"""

import asyncio
import contextlib
import json
from collections.abc import Mapping
from typing import Any

import structlog
from starlette.websockets import WebSocket, WebSocketDisconnect, WebSocketState

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.dashboard.auth import CLOSE_UNAUTHENTICATED, Authenticator, Session, Unauthenticated
from swarmpy.dashboard.cache import WatchCache
from swarmpy.dashboard.permissions import Permissions
from swarmpy.dashboard.views import Json, Params, Stream, View, ViewContext, error_model
from swarmpy.errors import InvalidInput, NotFound, PermissionDenied, SwarmPyError, Unavailable
from swarmpy.interfaces.clock import Clock

log = structlog.get_logger(__name__)

SUBSCRIPTIONS_MAX = 32
REQUEST_MAX_CHARS = 64 * 1024
HEARTBEAT_S = 2.0
RULES_REFRESH_S = 10.0
RETRY_S = 2.0
DENIED_RETRY_S = 300.0
"""Long, because every denial is audited. A change of the user's rules reconnects sooner."""
PAUSE_PER_BUSY_S = 4
"""A view pauses this many times as long as it took, which bounds its share of the CPU."""
PAUSE_MAX_S = 5.0
CLOSE_INVALID = 1008
CLOSE_RECONNECT = 1012
BUG = SwarmPyError("internal error in the dashboard", remedy="the server's log has the details")


def status_message(
    clock: Clock, error: SwarmPyError | None, session: Session | None = None
) -> Json:
    """Return a heartbeat. `error` says why the views are outdated or missing."""
    status: Json = {"now_ms": int(clock.now() * 1000), "error": error and error_model(error)}
    if session is not None:
        status |= {
            "user": session.user,
            "can_log_out": session.can_log_out,
            "read_only": session.read_only,
        }
    return {"status": status}


async def wait_for_session(
    socket: WebSocket, authenticator: Authenticator, clock: Clock
) -> Session | None:
    """Authenticate an accepted socket. Return None if it was refused or has closed.

    Authentication may need the managers. While they do not respond, heartbeats give the reason.
    """
    error: SwarmPyError = Unavailable("the managers have not responded yet")

    async def authenticate() -> Session | None:
        nonlocal error
        while True:
            try:
                return await authenticator.authenticate(socket)
            except Unauthenticated:
                return None
            except SwarmPyError as failure:
                error = failure
            await clock.sleep(RETRY_S)

    async with TaskGroup() as group:
        attempt = group.create_task(authenticate())
        while not (await asyncio.wait([attempt], timeout=HEARTBEAT_S))[0]:
            try:
                await socket.send_json(status_message(clock, error))
            except WebSocketDisconnect, RuntimeError:
                attempt.cancel()
                return None
    if attempt.result() is None:
        await socket.close(CLOSE_UNAUTHENTICATED)
    return attempt.result()


class LiveConnection:
    def __init__(
        self, socket: WebSocket, session: Session, views: Mapping[str, View | Stream], clock: Clock
    ) -> None:
        self._socket = socket
        self._session = session
        self._views = views
        self._clock = clock
        self._cache = WatchCache(session.client)
        self._permissions = Permissions(session.client)
        self._subscriptions: dict[int, asyncio.Task[None]] = {}

    async def serve(self) -> None:
        """Serve an accepted socket until it closes."""
        async with TaskGroup() as group:
            jobs = (self._watch(), self._send_heartbeats(), self._close_when_rules_change())
            background = [group.create_task(job) for job in jobs]
            while (request := await self._receive()) is not None:
                if previous := self._subscriptions.pop(request["id"], None):
                    previous.cancel()
                if len(self._subscriptions) >= SUBSCRIPTIONS_MAX:
                    error = InvalidInput(f"more than {SUBSCRIPTIONS_MAX} views are open")
                    await self._send({"id": request["id"], "error": error_model(error)})
                elif "view" in request:
                    self._subscriptions[request["id"]] = group.create_task(self._run(request))
            for task in (*background, *self._subscriptions.values()):
                task.cancel()

    async def _watch(self) -> None:
        """Watch until the credential is refused. Delay the reconnect, as each denial is audited.

        A watch also ends when its user loses the last role. A new one is then allowed.
        """
        await self._cache.run()
        try:
            await self._session.client.check_access()
        except SwarmPyError:
            await self._clock.sleep(DENIED_RETRY_S)
        await self._close(CLOSE_RECONNECT)

    async def _receive(self) -> Json | None:
        """Return the next request, or None once the socket is closed. Close it on invalid input."""
        message = await self._socket.receive()
        if message["type"] != "websocket.receive":
            return None
        text = message.get("text") or ""
        with contextlib.suppress(ValueError, RecursionError):
            request = json.loads(text) if len(text) <= REQUEST_MAX_CHARS else None
            if (
                isinstance(request, dict)
                and isinstance(request.get("id"), int)
                and isinstance(request.get("view", ""), str)
                and isinstance(request.get("params", {}), dict)
            ):
                return request
        await self._close(CLOSE_INVALID)
        return None

    async def _send(self, message: Json) -> None:
        if self._socket.application_state == WebSocketState.CONNECTED:
            with contextlib.suppress(WebSocketDisconnect, RuntimeError):  # `_receive` notices it
                await self._socket.send_text(json.dumps(message, separators=(",", ":")))

    async def _close(self, code: int) -> None:
        with contextlib.suppress(WebSocketDisconnect, RuntimeError):
            await self._socket.close(code)

    async def _send_heartbeats(self) -> None:
        while True:
            await self._send(status_message(self._clock, self._cache.error, self._session))
            await self._clock.sleep(HEARTBEAT_S)

    async def _close_when_rules_change(self) -> None:
        """A watch neither retracts nor adds objects when rules change, so it must start again."""
        while not isinstance(self._cache.error, PermissionDenied):
            with contextlib.suppress(SwarmPyError):
                if await self._permissions.have_changed():
                    await self._close(CLOSE_RECONNECT)
                    return
            await self._clock.sleep(RULES_REFRESH_S)

    async def _run(self, request: Json) -> None:
        key, params = request["id"], Params(request.get("params", {}))
        try:
            match self._views.get(request["view"]):
                case View() as view:
                    await self._run_view(key, view, params)
                case Stream() as stream:
                    await self._run_stream(key, stream, params)
                case None:
                    raise NotFound("unknown view", remedy="reload the page")  # noqa: TRY301
        except SwarmPyError as error:
            await self._send({"id": key, "error": error_model(error)})
        except Exception:  # one broken view must not take down the others
            log.exception("dashboard_view_failed", view=request["view"])
            await self._send({"id": key, "error": error_model(BUG)})

    async def _run_stream(self, key: int, stream: Stream, params: Params) -> None:
        """Start the stream again while no manager responds. Its old data stays until then."""
        is_retry = False
        while True:
            try:
                async with contextlib.aclosing(stream.messages(self._context(params))) as items:
                    async for item in items:
                        if is_retry:
                            await self._send({"id": key, "restart": True})
                            is_retry = False
                        await self._send({"id": key, "data": item})
            except Unavailable as error:
                await self._send({"id": key, "error": error_model(error)})
                await self._clock.sleep(RETRY_S)
                is_retry = True
            else:
                await self._send({"id": key, "end": True})
                return

    async def _run_view(self, key: int, view: View, params: Params) -> None:
        sent: dict[str, Any] = {}
        while True:
            version, started_s = self._cache.version(view.tables), self._clock.monotonic()
            is_denied = False
            try:
                if view.tables and view.reads_state:
                    await self._cache.until_loaded()
                    await self._permissions.load()
                    version, started_s = self._cache.version(view.tables), self._clock.monotonic()
                message = {"id": key, "data": await view.render(self._context(params))}
            except SwarmPyError as error:
                message = {"id": key, "error": error_model(error)}
                is_denied = isinstance(error, PermissionDenied)
            busy_s = self._clock.monotonic() - started_s
            if message != sent:
                await self._send(sent := message)
            pause_s = max(view.throttle_s, min(busy_s * PAUSE_PER_BUSY_S, PAUSE_MAX_S))
            await self._clock.sleep(DENIED_RETRY_S if is_denied else pause_s)
            refresh_s = RETRY_S if "error" in message else view.refresh_s
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(None if refresh_s is None else refresh_s - pause_s):
                    await self._cache.until_changed(view.tables, version)

    def _context(self, params: Params) -> ViewContext:
        return ViewContext(self._session, self._cache.state, self._permissions, self._clock, params)
