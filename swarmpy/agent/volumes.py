"""Reports which volumes this node holds, and removes those that the managers want removed."""

from __future__ import annotations

import asyncio

import structlog

from swarmpy.agent.tasks.dependencies import DependencyCache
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


class VolumeSync:
    """The volumes of this node."""

    def __init__(self, dependencies: DependencyCache, runtime: Runtime, clock: Clock) -> None:
        self._dependencies = dependencies
        self._runtime = runtime
        self._clock = clock
        self._due = asyncio.Event()
        self._removed_ids: set[str] = set()
        self._progress = asyncio.Condition()

    def refresh(self) -> None:
        """Schedule a check for volumes to remove."""
        self._due.set()

    async def run(self) -> None:
        """Remove the volumes that are marked for removal, until cancelled."""
        while True:
            await self._due.wait()
            self._due.clear()
            remaining = [
                volume for volume in self._marked_for_removal() if not await self._remove(volume)
            ]
            async with self._progress:
                self._progress.notify_all()
            if remaining:
                await self._clock.sleep(RETRY_S)
                self._due.set()

    async def removed(self, last_sent: VolumesRemoved | None) -> VolumesRemoved:
        """Return the removed volumes that are still assigned, once they differ from `last_sent`."""
        async with self._progress:
            await self._progress.wait_for(lambda: self._removal_report() not in (None, last_sent))
        return self._removal_report() or VolumesRemoved()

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

    def _removal_report(self) -> VolumesRemoved | None:
        ids = sorted(volume.id for volume in self._marked_for_removal(removed=True))
        return VolumesRemoved(volume_ids=ids) if ids else None

    def _marked_for_removal(self, *, removed: bool = False) -> list[Volume]:
        self._removed_ids &= self._dependencies.volumes.keys()
        return [
            volume
            for volume in self._dependencies.volumes.values()
            if volume.removing and (volume.id in self._removed_ids) is removed
        ]

    async def _remove(self, volume: Volume) -> bool:
        try:
            await self._runtime.remove_volume(volume)
        except SwarmPyError as error:
            log.info("volume_not_removed", volume=volume.spec.name, reason=error.message)
            return False
        log.info("volume_removed", volume=volume.spec.name, id=volume.id)
        self._removed_ids.add(volume.id)
        return True
