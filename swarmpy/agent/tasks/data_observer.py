"""Observes whether a task of a new version changes its data (core/storage/changed_data.py)."""

import asyncio
from collections.abc import Iterable
from functools import partial

from swarmpy.agent.disk_writer import DiskWriter
from swarmpy.agent.tasks.checkpoint import BASELINE_SUFFIX, TaskCheckpoints
from swarmpy.core.model.pod import mount_path
from swarmpy.core.storage.model import data_of, written_keys
from swarmpy.errors import SwarmPyError
from swarmpy.interfaces.runtime import Runtime
from swarmpy.pb.objects_pb2 import DataChanges, Task

BASELINE_TIMEOUT_S = 2.0
COMPARISON_TIMEOUT_S = 10.0
OBSERVED_MS = 1_200_000
"""Beyond this run time, probation is over, and a comparison would only delay a restart."""


class DataObserver:
    """The baseline is on disk, so that it outlasts a restart of the daemon or the host."""

    def __init__(
        self, task: Task, runtime: Runtime, checkpoints: TaskCheckpoints, writer: DiskWriter
    ) -> None:
        self._runtime, self._checkpoints, self._writer = runtime, checkpoints, writer
        self._unsaved, self._error = b"", "the node has no record of the earlier files"
        self.has_begun = task.HasField("data_watch") and bool(checkpoints.read_baseline(task.id))

    async def begin(self, task: Task) -> None:
        """Take the baseline. None of the task's containers may have started."""
        self.has_begun = True
        try:
            async with asyncio.timeout(BASELINE_TIMEOUT_S):
                self._unsaved = await (await self._runtime.data_baseline(task)).dump()
            save = partial(self._checkpoints.write_baseline, task.id, self._unsaved)
            await self._writer.write(task.id + BASELINE_SUFFIX, save)
            self._unsaved = b""
        except (SwarmPyError, OSError) as error:
            self._error = _describe(error)

    async def changes(self, task: Task, running: Iterable[Task], ran_ms: int) -> DataChanges:
        """Compare the files with the baseline. `running` are the node's running tasks."""
        if ran_ms > OBSERVED_MS:
            return DataChanges(error="the task has outlasted the observation")
        if not (saved := self._unsaved or self._checkpoints.read_baseline(task.id)):
            return DataChanges(error=self._error)
        versions = task.data_watch.previous_versions
        previous = (one for one in running if versions.get(one.service_id) == one.spec_version)
        used = {_identity(one, key) for one in previous for key in written_keys(one.spec)}
        shared = {x.mount.target for x in data_of(task.spec) if _identity(task, x.key) in used}
        try:
            async with asyncio.timeout(COMPARISON_TIMEOUT_S):
                baseline = await self._runtime.data_baseline(task, saved)
                return await baseline.compare(set(map(mount_path, shared)))
        except (SwarmPyError, OSError) as error:
            return DataChanges(error=_describe(error))


def _identity(task: Task, key: str) -> str:
    """The same source can be a separate volume in each slot."""
    return task.volumes.get(key) or (task.id if "{{" in key else key)


def _describe(error: SwarmPyError | OSError) -> str:
    if isinstance(error, SwarmPyError):
        return error.message
    return error.strerror or "reading the files took too long"
