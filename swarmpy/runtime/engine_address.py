"""Resolves the address of a node's Docker Engine."""

import os
from pathlib import Path

DEFAULT_ENGINE = "unix:///var/run/docker.sock"


def engine_address(configured: str | None, own_socket: Path | None = None) -> str:
    """Return the configured URL, or else DOCKER_HOST, or else the default socket.

    An address of `own_socket`, the node's own Docker API, is skipped. The docker CLI's current
    context is never used: `swarmpy docker-context --use` points it at that API too.
    """
    own = os.path.realpath(own_socket) if own_socket else None
    for url in filter(None, (configured, os.environ.get("DOCKER_HOST"))):
        if not url.startswith("unix://") or os.path.realpath(url.removeprefix("unix://")) != own:
            return url
    return DEFAULT_ENGINE
