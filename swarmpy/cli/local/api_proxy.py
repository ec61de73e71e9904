"""Serves the Kubernetes API on the loopback interface, with the calling user's permissions."""

import asyncio
import socket
from collections.abc import Callable

import uvicorn
from starlette.types import ASGIApp

from swarmpy import Client
from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.dashboard.apps import with_dashboard
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.apiserver.server import ApiServer

HOST = "127.0.0.1"


def serve_local_api(
    port: int, ready: Callable[[str], None], app_of: Callable[[Client], ASGIApp] | None = None
) -> None:
    """Serve until interrupted.

    `ready` is called with the listening address, such as "127.0.0.1:8001". `app_of` returns the
    app to serve; the default is `kubernetes_app`.

    Raises:
        InvalidInput: the port is in use.
    """
    try:
        listener = socket.create_server((HOST, port))
    except OSError as error:
        raise InvalidInput(
            f"cannot listen on port {port}: {error.strerror}",
            remedy="use --port 0 to pick a free port",
        ) from error
    with listener:
        asyncio.run(_serve(listener, ready, app_of or kubernetes_app))


def kubernetes_app(client: Client) -> ASGIApp:
    return with_dashboard(ApiServer(client, SystemClock().now).app(), client)


async def _serve(
    listener: socket.socket, ready: Callable[[str], None], app_of: Callable[[Client], ASGIApp]
) -> None:
    async with await Client.connect() as client:
        config = uvicorn.Config(app_of(client), lifespan="off", log_level="warning", ws="wsproto")
        ready(f"{HOST}:{listener.getsockname()[1]}")
        await uvicorn.Server(config).serve([listener])
