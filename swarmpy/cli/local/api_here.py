"""Serves Kubernetes' API to this machine, with the rights of whoever starts it."""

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
    """Serve until interrupted. `ready` is told where: "127.0.0.1:8001". The API begins at "/", or
    below a path that only those know who were told.

    Raises:
        InvalidInput: the port is taken.
    """
    try:
        listening = socket.create_server((HOST, port))
    except OSError as error:
        raise InvalidInput(f"port {port}: {error.strerror}", remedy="--port 0") from error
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
