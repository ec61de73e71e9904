"""Serves the dashboard on the loopback interface for `swarmpy dev`."""

import contextlib
import secrets
import socket
from collections.abc import Callable, Iterator

import uvicorn

from swarmpy.client.client import Client
from swarmpy.daemon.dashboard.apps import local_app


class _Server(uvicorn.Server):
    @contextlib.contextmanager
    def capture_signals(self) -> Iterator[None]:
        """The caller handles Ctrl-C, because it has a swarm to remove."""
        yield


async def serve_local(client: Client, ready: Callable[[str], None]) -> None:
    """Serve on a free port until cancelled. `ready` is called with the secret URL."""
    secret = secrets.token_urlsafe(16)
    config = uvicorn.Config(
        local_app(client, secret), lifespan="off", log_level="critical", ws="wsproto"
    )
    with socket.create_server(("127.0.0.1", 0)) as listener:
        ready(f"http://127.0.0.1:{listener.getsockname()[1]}/{secret}/ui/")
        await _Server(config).serve([listener])
