"""The engine and node that pools belong to."""

import asyncio
import os
from collections.abc import Awaitable, Callable
from pathlib import Path

from swarmpy.pb.objects_pb2 import Volume
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.config import Json
from swarmpy.runtime.storage.btrfs.support import POOLS_DIRECTORY, snapshots_error

RemoveFromEngine = Callable[[Volume], Awaitable[None]]
"""Removes an engine's volume and its exited containers. Raises WrongState if one is running."""


class PoolHost:
    def __init__(self, engine: Engine, node_id: str, remove: RemoveFromEngine) -> None:
        self.engine = engine
        self.node_id = node_id
        self.remove_from_engine = remove
        self._engine_root: Path | None = None

    async def root(self) -> Path:
        """Return the directory of the pools, which may not exist."""
        if self._engine_root is None:
            info = await self.engine.call("describe itself", lambda client: client.info())
            self._engine_root = Path(info["DockerRootDir"])
        return self._engine_root / POOLS_DIRECTORY

    async def are_in_use(self) -> bool:
        """Return whether the engine has ever had a pool."""
        return self.engine.is_local and await asyncio.to_thread(os.path.isdir, await self.root())

    async def error(self, info: Json | None = None) -> str:
        """Return `NodeDescription.snapshots_error`. `info` is the engine's latest description."""
        if info is not None:
            self._engine_root = Path(info["DockerRootDir"])
            if "name=rootless" in (info.get("SecurityOptions") or ()):
                return "its Docker Engine is rootless"
        return await asyncio.to_thread(snapshots_error, self.engine.url, (await self.root()).parent)
