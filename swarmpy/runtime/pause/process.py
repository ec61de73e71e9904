"""Pauses the host processes that use some volumes, by stopping their process groups."""

from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager
from pathlib import Path

from swarmpy.core.health.check import Health
from swarmpy.runtime.pause.holder import PROCESS_GROUPS, Holder
from swarmpy.runtime.process.state import container_of
from swarmpy.runtime.process.task_directory import directories_of, task_directories


class ProcessHold:
    def __init__(self, tasks: Path, volumes: Path, directory: Path) -> None:
        """`tasks` and `volumes` have the directories of those."""
        self._volumes = volumes
        self._tasks = tasks
        self.holder = Holder(directory, PROCESS_GROUPS)

    async def volumes_of(self, task_id: str) -> Collection[str]:
        links = [
            directory.path / "files" / mount.target.lstrip("/")
            for directory in directories_of(self._tasks, task_id)
            for mount in directory.task().spec.containers[0].mounts
        ]
        paths = [link.readlink() for link in links if link.is_symlink()]
        root = self._volumes
        return {path.relative_to(root).parts[0] for path in paths if path.is_relative_to(root)}

    @asynccontextmanager
    async def hold(self, names: frozenset[str], limit_s: float) -> AsyncIterator[Collection[str]]:
        """Implements `pauses.Hold`."""
        users = {
            started.pid: directory.task_id
            for directory in task_directories(self._tasks)
            if (started := directory.started()) is not None
            and container_of(directory, Health()).running
            and not names.isdisjoint(await self.volumes_of(directory.task_id))
        }
        async with self.holder.holding([str(pid) for pid in users], limit_s):
            yield set(users.values())
