"""Serves the Docker API on every node, on `docker.sock` beside the node's own socket.

The API server is imported and its thread is started on the first connection.
"""

import os
import socket
import stat
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import structlog

from swarmpy.agent.agent import Agent
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.daemon.roles.attachments import NodeAttachments
from swarmpy.daemon.roles.listeners import wait_for_connection
from swarmpy.daemon.roles.threads import LoopThread
from swarmpy.daemon.settings import Settings
from swarmpy.errors import EngineUnavailable
from swarmpy.rpc.grpc_transport import is_listening
from swarmpy.runtime.docker.client import Engine, engine_tls
from swarmpy.runtime.docker.runtime import DockerRuntime
from swarmpy.runtime.docker.socket_mounts import remount_socket

if TYPE_CHECKING:
    from swarmpy.dockerapi.context import LocalNode

log = structlog.get_logger()

BACKLOG = 1024
ENGINE_POLL_S = 0.5


class DockerApi:
    """Opens the socket on creation. Create it before the agent runs, because tasks mount it."""

    def __init__(self, settings: Settings, agent: Agent, is_manager: Callable[[], bool]) -> None:
        self._settings = settings
        self._agent = agent
        self._is_manager = is_manager
        self._engine = Engine(settings.engine_host)
        self._attachments = NodeAttachments(
            self._engine,
            agent.tasks_matching,
            agent.networks,
            agent.managers,
            agent.transport,
            agent.clock,
        )
        self._url = self._engine.url if isinstance(agent.runtime, DockerRuntime) else ""
        self._path = settings.docker_socket_path
        self._engine_path = None
        """None unless the engine is on this host."""
        if self._url.startswith("unix://"):
            self._engine_path = Path(self._url.removeprefix("unix://"))
        self._listener = _listen(self._path, self._engine_path)
        if self._listener and self._engine_path and isinstance(agent.runtime, DockerRuntime):
            _share_with_group_of(self._engine_path, self._path)
            agent.runtime.use_docker_socket(self._path)

    def local_node(self, thread: LoopThread) -> LocalNode:
        """Return the node for a server that runs on `thread`. This imports the API."""
        from swarmpy.dockerapi import context  # noqa: PLC0415
        from swarmpy.dockerapi.engine import client  # noqa: PLC0415

        attachments = self._attachments
        return context.LocalNode(
            id=self._agent.node_id,
            address=self._settings.advertise_address,
            engine=client.Engine(self._url, engine_tls(self._url)),
            attachments=context.Attachments(
                attach=lambda request: thread.run_on_main(attachments.attach(request)),
                settle=lambda names: thread.call_on_main(partial(attachments.settle, names)),
                reconcile=lambda: thread.run_on_main(attachments.reconcile()),
            ),
            is_manager=self._is_manager,
            managers=lambda: thread.call_on_main(self._agent.managers),
            networks=lambda: thread.call_on_main(self._agent.networks),
        )

    async def run(self) -> None:
        """Serve the socket and maintain the attachments, until cancelled."""
        try:
            async with TaskGroup() as group:
                group.create_task(self._attachments.run(self._agent.task_added), name="attachments")
                if self._listener is not None:
                    group.create_task(self._serve(self._listener))
                    await self._update_mounts()
        finally:
            self._engine.close()
            if self._listener is not None:
                self._listener.close()

    async def _update_mounts(self) -> None:
        """Once the engine runs, give the tasks of an earlier daemon the new socket."""
        remount = partial(remount_socket, node_id=self._agent.node_id, socket=self._path)
        while self._engine_path is not None:
            try:
                await self._engine.call("list containers", remount)
            except EngineUnavailable:
                await self._agent.clock.sleep(ENGINE_POLL_S)
            else:
                _share_with_group_of(self._engine_path, self._path)
                return

    async def _serve(self, listener: socket.socket) -> None:
        await wait_for_connection(listener)
        thread = LoopThread("docker")

        async def start() -> None:
            from swarmpy.dockerapi.server import serve_local  # noqa: PLC0415

            await serve_local(listener, self.local_node(thread), self._settings.socket_path)

        async with thread.running():
            await thread.run(start())


def _listen(path: Path, engine_path: Path | None) -> socket.socket | None:
    """Return a listener that only this user can connect to, or None after logging the reason."""
    is_engine = engine_path is not None and engine_path.resolve() == path.resolve()
    if is_engine or is_listening(path) or (path.exists() and not path.is_socket()):
        remedy = "put the node's --socket into a directory of its own"
        log.warning("docker_socket_not_opened", path=str(path), error="in use", remedy=remedy)
        return None
    listener = socket.socket(socket.AF_UNIX)
    try:
        path.unlink(missing_ok=True)
        listener.bind(os.fspath(path))
        path.chmod(0o600)  # connections are refused until `listen`
        listener.listen(BACKLOG)
    except OSError as error:
        log.warning("docker_socket_not_opened", path=str(path), error=str(error))
        listener.close()
        return None
    listener.setblocking(False)
    return listener


def _share_with_group_of(engine_path: Path, path: Path) -> None:
    """Grant access to the group of the engine's socket, whose members already control the host."""
    try:
        engine = engine_path.stat()
        if engine.st_mode & stat.S_IWGRP:
            os.chown(path, -1, engine.st_gid)
            path.chmod(0o660)
    except FileNotFoundError:
        return  # the engine has not started yet
    except OSError as error:
        log.warning("docker_socket_not_shared", path=str(path), error=str(error))
