"""Applies new options, such as a password, to the engine's volume of an NFS or CIFS share.

An engine cannot change a volume, and removes none that a container refers to. So a new task waits
for the stopping ones, and then removes their containers and the volume, which has no data itself.
The engine creates it again with the task's container.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress

import structlog

from swarmpy.core.model.volumes import engine_name
from swarmpy.core.storage.volumes.options import has_new_share_options
from swarmpy.errors import WrongState
from swarmpy.interfaces import Clock
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.config import NODE_LABEL, TASK_LABEL
from swarmpy.runtime.docker.listing import STOPPED
from swarmpy.runtime.docker.volumes import containers_using, engine_options, inspect_volume

log = structlog.get_logger()

STOP_POLL_S = 0.25


class Shares:
    def __init__(
        self,
        engine: Engine,
        node_id: str,
        clock: Clock,
        remove: Callable[[Volume], Awaitable[None]],
    ) -> None:
        """`remove` removes a volume and its stopped tasks, or raises WrongState if one runs."""
        self._engine = engine
        self._node_id = node_id
        self._clock = clock
        self._remove = remove
        self._removing = asyncio.Lock()

    async def renew(self, volume: Volume, is_wanted: Callable[[str], bool]) -> str:
        """Remove the engine's volume if it is outdated. Return a warning if it has to stay."""
        while True:
            async with self._removing:
                if not await self._is_outdated(volume):
                    return ""
                with suppress(WrongState):
                    return await self._remove_unless_needed(volume, is_wanted)
            await self._clock.sleep(STOP_POLL_S)

    async def _is_outdated(self, volume: Volume) -> bool:
        found = await inspect_volume(self._engine, engine_name(volume))
        return found is not None and has_new_share_options(volume.spec, engine_options(found))

    async def _remove_unless_needed(self, volume: Volume, is_wanted: Callable[[str], bool]) -> str:
        """Return the result of `renew`. Raises WrongState while a task is still stopping."""
        staying = []
        for container in await containers_using(self._engine, volume):
            labels = container["Labels"] or {}
            if labels.get(NODE_LABEL) != self._node_id or is_wanted(labels.get(TASK_LABEL, "")):
                staying.append(container["Names"][0].lstrip("/"))
            elif container["State"] not in STOPPED:
                # Once it has stopped, the update may have reached the other services too.
                raise WrongState(f"a task of volume {volume.spec.name} is still stopping")
        if staying:
            return (
                f"volume {volume.spec.name} keeps its earlier options, because container "
                f"{min(staying)} uses it; to apply the new ones, stop all services that mount it "
                "with swarmpy stack stop, and start them again"
            )
        await self._remove(volume)
        log.info("share_options_renewed", volume=volume.spec.name)
        return ""
