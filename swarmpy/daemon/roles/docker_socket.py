"""Serves the Docker API on every node, on `docker.sock` beside the node's own socket.

The API server is imported and its thread is started on the first connection.
"""

from __future__ import annotations

import os
import socket
import stat
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

import structlog

from swarmpy.agent.agent import Agent
from swarmpy.daemon.roles.listeners import wait_for_connection
from swarmpy.daemon.roles.threads import LoopThread
from swarmpy.daemon.settings import Settings
from swarmpy.interfaces import Clock
from swarmpy.rpc.grpc_transport import is_listening
from swarmpy.runtime.docker.client import engine_url
from swarmpy.task_group import TaskGroup

if TYPE_CHECKING:
    from swarmpy.dockerapi.context import LocalNode

log = structlog.get_logger()


BACKLOG = 1024
ENGINE_POLL_S = 0.5


class DockerApi:
    """Connects the API's servers, which run on other threads, to the components of the node."""

    def __init__(self, settings: Settings, agent: Agent, is_manager: Callable[[], bool]) -> None:
        self._settings = settings
        self._agent = agent
        self._is_manager = is_manager

    def local_node(self, thread: LoopThread) -> LocalNode:
        """Return the node for a server on `thread`. This imports the API."""
        from swarmpy.dockerapi.context import LocalNode  # noqa: PLC0415
        from swarmpy.dockerapi.engine.client import Engine  # noqa: PLC0415

        return LocalNode(
            id=self._agent.node_id,
            address=self._settings.advertise_address,
            engine=Engine(_engine_url(self._settings)),
            is_manager=self._is_manager,
            managers=lambda: thread.call_on_main(self._agent.managers),
            networks=lambda: thread.call_on_main(self._agent.networks),
        )


class DockerSocket:
    """The listening socket. Open it before any task starts, because tasks mount it."""

    def __init__(self, settings: Settings, clock: Clock) -> None:
        self._settings = settings
        self._clock = clock
        url = _engine_url(settings)
        self._engine_path = Path(url.removeprefix("unix://")) if url.startswith("unix://") else None
        self._listener = self._listen(settings.docker_socket_path)

    def _listen(self, path: Path) -> socket.socket | None:
        listener = socket.socket(socket.AF_UNIX)
        try:
            is_engine = self._engine_path and self._engine_path.resolve() == path.resolve()
            if is_engine or is_listening(path) or (path.exists() and not path.is_socket()):
                raise FileExistsError("the path is in use; put the node's --socket elsewhere")
            path.unlink(missing_ok=True)
            listener.bind(os.fspath(path))
            path.chmod(0o600)  # nobody can connect before `listen`
            listener.listen(BACKLOG)
        except OSError as error:
            log.warning("docker_socket_not_opened", path=str(path), error=str(error))
            listener.close()
            return None
        listener.setblocking(False)
        self._share_with_engine_group()
        return listener

    def _share_with_engine_group(self) -> bool:
        """Grant access to the group of the engine's socket. Return False if that is missing.

        Its members already control the engine, and with it the host.
        """
        if self._engine_path is None:
            return True
        path = self._settings.docker_socket_path
        try:
            engine = self._engine_path.stat()
        except OSError:
            return False
        if engine.st_mode & stat.S_IWGRP:
            try:
                os.chown(path, -1, engine.st_gid)
                path.chmod(0o660)
            except OSError as error:
                log.warning("docker_socket_not_shared", group=engine.st_gid, error=str(error))
        return True

    async def run(self, api: DockerApi) -> None:
        """Serve until cancelled."""
        if self._listener is None:
            return
        with self._listener as listener:
            async with TaskGroup() as group:
                group.create_task(self._follow_engine())
                await wait_for_connection(listener)
                thread = LoopThread("docker")
                async with thread.running():
                    await thread.run(self._serve(listener, api, thread))

    async def _follow_engine(self) -> None:
        while not self._share_with_engine_group():
            await self._clock.sleep(ENGINE_POLL_S)

    async def _serve(self, listener: socket.socket, api: DockerApi, thread: LoopThread) -> None:
        from swarmpy.dockerapi.server import serve_local  # noqa: PLC0415

        await serve_local(listener, api.local_node(thread), self._settings.socket_path)


def _engine_url(settings: Settings) -> str:
    """Return "" if the node has no engine."""
    return "" if settings.runtime == "process" else engine_url(settings.docker_host)
