"""Pauses the containers of the Docker Engine that use some volumes."""

from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any, Final

from docker import APIClient

from swarmpy.errors import WrongState
from swarmpy.interfaces import Clock
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.config import TASK_LABEL, Json
from swarmpy.runtime.docker.containers import inspect
from swarmpy.runtime.docker.state import is_check_overdue
from swarmpy.runtime.pause.holder import Holder, interrupted

CHECK_WAIT_MAX_S: Final = 60.0
CHECK_POLL_S: Final = 0.25


def mount_keys(container: Json) -> set[str]:
    """Return the `volume_keys` that match a container's mounts."""
    mounts = container["Mounts"] or ()
    paths = [Path(one["Source"]) for one in mounts if one.get("Type") == "bind"]
    above = (f"{parent}/" for path in paths for parent in (path, *path.parents))
    return {*(one.get("Name", "") for one in mounts), *map(str, paths), *above}


def running_users(client: APIClient, names: Collection[str]) -> list[Json]:
    """Inspect the running containers that mount one of the volumes, and the rest of their pods.

    A pod's container may see a volume only through a path that its sandbox mounts.
    """
    running: list[Any] = client.containers()
    users = [one for one in running if not mount_keys(one).isdisjoint(names)]
    task_ids = {(one["Labels"] or {}).get(TASK_LABEL) for one in users} - {None}
    found = [
        inspect(client, one["Id"])
        for one in running
        if one in users or (one["Labels"] or {}).get(TASK_LABEL) in task_ids
    ]
    return [one for one in found if one is not None and one["State"]["Running"]]


class DockerHold:
    def __init__(self, engine: Engine, directory: Path, clock: Clock) -> None:
        self._engine = engine
        self._clock = clock
        self.holder = Holder(directory, engine.url.removeprefix("unix://"))

    @asynccontextmanager
    async def hold(self, names: frozenset[str], limit_s: float) -> AsyncIterator[Collection[str]]:
        """Implements `pauses.Hold`. A container that a user has paused stays paused."""
        if not self._engine.is_local:
            raise WrongState(f"the Docker Engine at {self._engine.url} is not on a local socket")
        users = await self._users(names)
        targets = [one["Id"] for one in users if not one["State"]["Paused"]]
        async with self.holder.holding(targets, limit_s):
            yield {(one["Config"]["Labels"] or {}).get(TASK_LABEL, "") for one in users} - {""}
            runs = {(one["Id"], one["State"]["StartedAt"]) for one in users}
            has_run = any(
                not one["State"]["Paused"] or (one["Id"], one["State"]["StartedAt"]) not in runs
                for one in await self._users(names)
            )
        if has_run:
            raise interrupted()

    async def wait_for_checks(self, names: frozenset[str]) -> None:
        """Let overdue health checks run, because each pause restarts the engine's interval."""
        deadline = self._clock.monotonic() + CHECK_WAIT_MAX_S
        while self._clock.monotonic() < deadline:
            if not any(
                is_check_overdue(one, self._clock.now()) for one in await self._users(names)
            ):
                return
            await self._clock.sleep(CHECK_POLL_S)

    async def _users(self, names: frozenset[str]) -> list[Json]:
        work = partial(running_users, names=names)
        return await self._engine.call("list the containers that use a volume", work)
