"""Which socket a container gets when it mounts the Docker socket."""

import posixpath

SOCKET_PATHS = frozenset({"/var/run/docker.sock", "/run/docker.sock"})
SOCKET_LABEL = "swarmpy.docker-socket"
"""A container label, so that every kind of manifest and API can set it."""
SWARM, ENGINE = "swarm", "engine"
"""Its values: the node's Docker API, which is the default, or the engine's own socket."""


def is_engine_socket(source: str) -> bool:
    return source.startswith("/") and posixpath.normpath("/" + source.lstrip("/")) in SOCKET_PATHS
