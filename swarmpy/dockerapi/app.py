"""The ASGI app of the Docker API. It sends each request to the swarm or to the engine."""

import contextlib
from collections.abc import Sequence

import structlog
from starlette.applications import Starlette
from starlette.datastructures import MutableHeaders
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.routing import BaseRoute
from starlette.types import Message, Receive, Scope, Send

from swarmpy import __version__
from swarmpy.dockerapi.context import Context, not_a_manager
from swarmpy.dockerapi.engine.routes import ROUTES as ENGINE_ROUTES
from swarmpy.dockerapi.errors import EXCEPTION_HANDLERS, DockerError, error_response
from swarmpy.dockerapi.request_body import limited
from swarmpy.dockerapi.swarm.routes import ROUTES as SWARM_ROUTES
from swarmpy.dockerapi.target import MAX_VERSION, format_version, parse_target
from swarmpy.httpapi.server import source_of
from swarmpy.rpc.call_metadata import DOCKER_SOURCE, attached

log = structlog.get_logger()

SERVER = f"Docker/{__version__} (linux) SwarmPy"


async def _internal_error(request: Request, error: Exception) -> Response:
    if not isinstance(error, ClientDisconnect):
        log.error("docker_api_failed", path=request.scope["path"], exc_info=error)
    return error_response(DockerError(500, "internal error: see the log of the SwarmPy daemon"))


def _starlette(routes: Sequence[BaseRoute]) -> Starlette:
    handlers = {**EXCEPTION_HANDLERS, Exception: _internal_error}
    app = Starlette(routes=routes, exception_handlers=handlers)
    app.router.redirect_slashes = False
    return app


class DockerApp:
    """Serves one caller."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._swarm = _starlette(SWARM_ROUTES)
        self._engine = _starlette(ENGINE_ROUTES)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                message["headers"] = [(key.lower(), value) for key, value in message["headers"]]
                headers = MutableHeaders(scope=message)
                headers["api-version"] = format_version(MAX_VERSION)
                headers.setdefault("server", SERVER)
                headers.setdefault("ostype", "linux")
                headers.setdefault("docker-experimental", "false")
            await send(message)

        try:
            app = self._route(scope)
        except DockerError as error:
            await error_response(error)(scope, receive, send_with_headers)
            return
        if app is self._swarm:
            receive = limited(Request(scope, receive))
        with (
            attached(DOCKER_SOURCE, source_of(scope) or "local"),
            contextlib.suppress(ClientDisconnect),
        ):
            await app(scope, receive, send_with_headers)

    def _route(self, scope: Scope) -> Starlette:
        """Normalize the request, and return the app for it. Raises DockerError."""
        target, node = parse_target(scope["raw_path"].decode("latin-1")), self._context.node
        scope["path"] = target.path
        scope["state"].update(
            context=self._context,
            client=self._context.client,
            api_version=target.version,
            node_id=node.id,
        )
        if target.is_swarm and not node.is_manager():
            raise not_a_manager()
        return self._swarm if target.is_swarm else self._engine
