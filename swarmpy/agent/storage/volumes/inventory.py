"""Reports which volumes this node holds, and removes those that the managers want removed."""

import asyncio
from collections.abc import Iterable
from contextlib import suppress

import structlog

from swarmpy.agent.tasks.dependencies import DependencyCache
from swarmpy.core.model.volumes import GENERATED_NAME, engine_name, has_identity
from swarmpy.core.storage.volumes.identity import discarded_keys, is_discarded_data
from swarmpy.core.storage.volumes.options import option_difference
from swarmpy.errors import SwarmPyError
from swarmpy.interfaces import Clock, Runtime, StoredVolume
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

    def __init__(
        self,
        dependencies: DependencyCache,
        runtime: Runtime,
        clock: Clock,
        inventory_due: asyncio.Event,
    ) -> None:
        self._inventory_due = inventory_due
        self._listed_for: dict[str, str] = {}
        self._dependencies = dependencies
        self._runtime = runtime
        self._clock = clock
        self._due = asyncio.Event()
        self._removed_ids: set[str] = set()
        self._progress = asyncio.Condition()

    def refresh(self) -> None:
        """Schedule a check for volumes to remove, and a listing if other data is expected now."""
        self._due.set()
        if self._expected() != self._listed_for:
            self._inventory_due.set()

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
            self._inventory_due.clear()
            try:
                held = await self._list()
            except (SwarmPyError, OSError) as error:
                log.info("volumes_not_listed", error=str(error))
            else:
                if held != sent:
                    return held
            with suppress(TimeoutError):
                async with asyncio.timeout(INVENTORY_S):
                    await self._inventory_due.wait()

    async def _list(self) -> VolumeInventory:
        await self._runtime.written_sources.refresh()
        self._listed_for = expected = self._expected()
        # The leader may read this inventory after the removal, and would then adopt the old data.
        discarded = discarded_keys(self._dependencies.volumes.values())
        used = {v.identity for v in self._dependencies.volumes.values() if not v.removing}
        stored = [
            volume
            for volume in sorted(await self._runtime.stored_volumes(), key=lambda v: v.name)
            if volume.identity in used or not is_discarded_data(volume.identity, discarded)
        ]
        names = (volume.engine_name for volume in self._dependencies.volumes.values())
        anonymous = await self._runtime.anonymous_volumes(
            list(filter(GENERATED_NAME.fullmatch, names))
        )
        identities = {volume.name: volume.identity for volume in stored}
        return VolumeInventory(
            anonymous=[report for report, _ in anonymous],
            volume_ids=sorted(
                {v.volume_id for v in stored if v.volume_id and not v.used_elsewhere}
            ),
            identities=identities | {report.name: identity for report, identity in anonymous},
            used_elsewhere=[volume.name for volume in stored if volume.used_elsewhere],
            expected=expected,
            subvolumes=[volume.name for volume in stored if volume.is_subvolume],
            external_storage=[volume.name for volume in stored if not volume.is_local],
            other_options=self._other_options(stored),
        )

    def _other_options(self, stored: Iterable[StoredVolume]) -> dict[str, str]:
        options = {volume.name: volume.options for volume in stored}
        return {
            volume.id: difference
            for volume in self._dependencies.volumes.values()
            if (difference := option_difference(volume.spec, options.get(engine_name(volume))))
        }

    def _expected(self) -> dict[str, str]:
        assigned = self._dependencies.volumes.values()
        return {volume.id: volume.identity for volume in assigned if has_identity(volume)}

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
        self._inventory_due.set()
        return True
