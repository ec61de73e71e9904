"""Keeps a container from being created or started on a volume that has lost its data."""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Final

import structlog

from swarmpy.core.container.step import Prepare, Report, Restart, Start, Step, Wait
from swarmpy.core.model.volumes import EXTERNAL_IDENTITY, engine_name, has_identity
from swarmpy.core.storage.volumes.identity import is_known, mismatch
from swarmpy.interfaces import Runtime
from swarmpy.pb.objects_pb2 import Task, TaskStatus, Volume
from swarmpy.pb.types_pb2 import TASK_STATE_STARTING

log = structlog.get_logger()

RECHECK_MS: Final = 2000
GUARDED_STEPS: Final = (Prepare, Start, Restart)


class VolumeGuard:
    """Compares a task's volumes with their identities (core/storage/volumes/identity.py).

    The task's status keeps the identities, so a restart is also checked without a manager.
    """

    def __init__(
        self, runtime: Runtime, volumes: Mapping[str, Volume], inventory_due: asyncio.Event
    ) -> None:
        """`volumes` are the assigned ones, by id."""
        self._runtime = runtime
        self._volumes = volumes
        self._inventory_due = inventory_due

    async def check(
        self, step: Step, task: Task, status: TaskStatus, now_ms: int, lease_error: str = ""
    ) -> Step:
        """Return one of the `GUARDED_STEPS` if it may run, or else the report or wait that is due.

        `lease_error` says why the node's lease allows no start.

        Raises:
            EngineUnavailable: the engine does not answer.
            WrongState: a running container still uses data that is to be discarded.
        """
        rows = [self._volumes[key] for key in task.volumes.values() if key in self._volumes]
        is_unchecked = status.state < TASK_STATE_STARTING and not status.volume_identities
        if len(rows) < len(task.volumes) and is_unchecked:
            return Wait(now_ms + RECHECK_MS)
        expected = dict(status.volume_identities)
        for volume in filter(has_identity, rows):
            name = engine_name(volume)
            if is_known(volume.identity) or name not in expected:
                expected[name] = volume.identity
            if volume.discarded_identities and isinstance(step, Prepare):
                await self._discard(volume)
        found = {name: await self._runtime.volume_identity(name) for name in sorted(expected)}
        checked = TaskStatus()
        checked.CopyFrom(status)
        checked.volume_error = lease_error or "; ".join(
            f"waiting for volume {name}: its data {problem}"
            for name, identity in found.items()
            if (problem := mismatch(expected[name], identity))
        )
        if checked.volume_error != status.volume_error:
            checked.message = checked.volume_error
            self._inventory_due.set()
        if not checked.volume_error and not isinstance(step, Prepare):
            checked.volume_identities.update(
                {name: value for name, value in found.items() if value}
            )
        if checked != status:
            return Report(checked)
        return Wait(now_ms + RECHECK_MS) if checked.volume_error else step

    async def _discard(self, volume: Volume) -> None:
        """Remove an earlier volume of this name, whose own node shares the engine and is late."""
        found = await self._runtime.volume_identity(engine_name(volume))
        is_discarded = found in volume.discarded_identities and found != volume.identity
        if is_discarded and not found.startswith(EXTERNAL_IDENTITY):
            await self._runtime.remove_volume(volume, found)
            log.info("volume_removed", volume=volume.spec.name)


async def check_sources(
    runtime: Runtime, paths: Sequence[str], step: Step, status: TaskStatus, now_ms: int
) -> Step:
    """Like `VolumeGuard.check`, for the host paths that a task writes to."""
    changes = await runtime.written_sources.check(paths)
    if changes == dict(status.changed_sources):
        return Wait(now_ms + RECHECK_MS) if changes else step
    checked = TaskStatus()
    checked.CopyFrom(status)
    checked.changed_sources.clear()
    checked.changed_sources.update(changes)
    checked.message = checked.volume_error = "; ".join(
        f"waiting for the disk of {path}, which {change}" for path, change in changes.items()
    )
    return Report(checked)
