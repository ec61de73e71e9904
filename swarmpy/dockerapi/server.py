"""Serves the Docker API on a node's Unix socket."""

import socket
from pathlib import Path

from swarmpy.client.client import Client
from swarmpy.client.transport.connection import Connection
from swarmpy.client.transport.dialing import dial_local
from swarmpy.dockerapi.app import DockerApp
from swarmpy.dockerapi.connection import SERVER_OPTIONS, DockerConnection
from swarmpy.dockerapi.context import Context, FullAccess, LocalNode
from swarmpy.httpapi.server import serve_http

IDLE_TIMEOUT_S = 7 * 86400
"""Clients expect an idle connection to stay open, as the engine never closes one."""


async def serve_local(listener: socket.socket, node: LocalNode, control: Path) -> None:
    """Serve until cancelled. `control` is the node's own socket."""
    async with Client(Connection([f"unix:{control}"], dial_local)) as client:
        app = DockerApp(Context(node, client, FullAccess()))
        await serve_http(
            listener,
            app,
            http=DockerConnection,
            timeout_keep_alive=IDLE_TIMEOUT_S,
            **SERVER_OPTIONS,
        )
