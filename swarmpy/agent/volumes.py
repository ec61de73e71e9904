"""Reports which volumes this node holds, and removes those that the managers want removed."""

from __future__ import annotations

import asyncio

import structlog

from swarmpy.agent.tasks.dependencies import HeldDependencies
from swarmpy.errors import SwarmPyError
from swarmpy.interfaces import Clock, Runtime
from swarmpy.pb.dispatcher_pb2 import VolumeInventory, VolumesRemoved
from swarmpy.pb.objects_pb2 import Volume

log = structlog.get_logger()

RETRY_S = 2.0
"""The delay before retrying the removal of a volume that is still in use.

A longer delay keeps unwanted data longer; a shorter one polls the engine more while a task stops.
"""
INVENTORY_S = 10.0
"""Interval between listings of the volumes; a new session lists them at once."""


class Volumes:
    """The volumes of this node."""

    def __init__(self, needs: HeldDependencies, runtime: Runtime, clock: Clock) -> None:
        self._needs = needs
        self._runtime = runtime
        self._clock = clock
        self._due = asyncio.Event()
        self._gone: set[str] = set()
        self._progress = asyncio.Condition()

    def refresh(self) -> None:
        """Schedule a check for volumes to remove."""
        self._due.set()

    async def run(self) -> None:
        """Remove the volumes that are marked for removal, until cancelled."""
        while True:
            await self._due.wait()
            self._due.clear()
            left = [one for one in self._leaving() if not await self._remove(one)]
            async with self._progress:
                self._progress.notify_all()
            if left:
                await self._clock.sleep(RETRY_S)
                self._due.set()

    async def removed(self, told: VolumesRemoved | None) -> VolumesRemoved:
        """Return the removed volumes that are still assigned, once they differ from `last_sent`."""
        async with self._progress:
            await self._progress.wait_for(lambda: self._in_words() not in (None, told))
        return self._in_words() or VolumesRemoved()

    async def inventory(self, sent: VolumeInventory | None) -> VolumeInventory:
        """Return the volumes whose data this node holds, once they differ from `sent`."""
        while True:
            try:
                held = VolumeInventory(volume_ids=sorted(await self._runtime.volume_ids()))
            except (SwarmPyError, OSError) as error:
                log.info("volumes_not_listed", error=str(error))
            else:
                if held != sent:
                    return held
            await self._clock.sleep(INVENTORY_S)

    def _in_words(self) -> VolumesRemoved | None:
        ids = sorted(one.id for one in self._leaving(gone=True))
        return VolumesRemoved(volume_ids=ids) if ids else None

    def _leaving(self, *, gone: bool = False) -> list[Volume]:
        self._gone &= self._needs.volumes.keys()
        return [
            one
            for one in self._needs.volumes.values()
            if one.removing and (one.id in self._gone) is gone
        ]

    async def _remove(self, volume: Volume) -> bool:
        try:
            await self._runtime.remove_volume(volume)
        except SwarmPyError as error:
            log.info("volume_not_removed", volume=volume.spec.name, reason=error.message)
            return False
        log.info("volume_removed", volume=volume.spec.name, id=volume.id)
        self._gone.add(volume.id)
        return True
