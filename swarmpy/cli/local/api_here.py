"""Serves the Kubernetes API on the loopback interface, with the calling user's permissions."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable

import uvicorn
from starlette.applications import Starlette
from starlette.routing import Mount

from swarmpy import Client
from swarmpy.daemon.clock import SystemClock
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.apiserver.server import Api

HOST = "127.0.0.1"


def serve_here(port: int, ready: Callable[[str], None], *, below: str = "") -> None:
    """Serve until interrupted.

    `ready` is called with the listening address, such as "127.0.0.1:8001". The API is served at
    "/", or under `path_prefix`, which can act as a secret.

    Raises:
        InvalidInput: the port is in use.
    """
    try:
        listening = socket.create_server((HOST, port))
    except OSError as error:
        raise InvalidInput(
            f"cannot listen on port {port}: {error.strerror}",
            remedy="use --port 0 to pick a free port",
        ) from error
    with listening:
        asyncio.run(_serve(listening, ready, below))


async def _serve(listening: socket.socket, ready: Callable[[str], None], below: str) -> None:
    async with await Client.connect() as client:
        answers = Api(client, SystemClock().now).app()
        if below:
            answers = Starlette(routes=[Mount(f"/{below}", answers)])
        config = uvicorn.Config(answers, lifespan="off", log_level="warning", ws="wsproto")
        ready(f"{HOST}:{listening.getsockname()[1]}")
        await uvicorn.Server(config).serve([listening])
