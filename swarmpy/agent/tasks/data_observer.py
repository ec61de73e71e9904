"""Observes whether a task of a new version changes its data (core/status/fallback.py)."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from swarmpy.core.model.pod import mount_path
from swarmpy.core.storage.model import data_of, written_keys
from swarmpy.errors import SwarmPyError
from swarmpy.interfaces.runtime import DataBaseline, Runtime
from swarmpy.pb.objects_pb2 import DataChanges, Task

BASELINE_TIMEOUT_S = 2.0
COMPARISON_TIMEOUT_S = 10.0
KEEP_S = 1200.0
"""How long a baseline stays in memory: beyond the default progress deadline and probation."""


class DataObserver:
    def __init__(self) -> None:
        self._baseline: DataBaseline | None = None
        self._error = "the node's daemon has restarted meanwhile"
        self._expiry: asyncio.TimerHandle | None = None

    async def begin(self, task: Task, runtime: Runtime) -> None:
        """Take the baseline. None of the task's containers may have started."""
        try:
            async with asyncio.timeout(BASELINE_TIMEOUT_S):
                self._baseline = await runtime.data_baseline(task)
        except (SwarmPyError, OSError) as error:
            self._error = _describe(error)
        self._expiry = asyncio.get_running_loop().call_later(KEEP_S, self.end)

    @property
    def has_begun(self) -> bool:
        return self._expiry is not None

    def end(self) -> None:
        self._baseline, self._error = None, "the task has outlasted the observation"
        if self._expiry is not None:
            self._expiry.cancel()

    async def changes(self, task: Task, running: Iterable[Task]) -> DataChanges:
        """Compare the files with the baseline. `running` are the node's running tasks."""
        if self._baseline is None:
            return DataChanges(error=self._error)
        versions = task.data_watch.previous_versions
        previous = (one for one in running if versions.get(one.service_id) == one.spec_version)
        used = {_identity(one, key) for one in previous for key in written_keys(one.spec)}
        shared = {x.mount.target for x in data_of(task.spec) if _identity(task, x.key) in used}
        try:
            async with asyncio.timeout(COMPARISON_TIMEOUT_S):
                return await self._baseline.compare(set(map(mount_path, shared)))
        except (SwarmPyError, OSError) as error:
            return DataChanges(error=_describe(error))


def _identity(task: Task, key: str) -> str:
    """The same source can be a separate volume in each slot."""
    return task.volumes.get(key) or (task.id if "{{" in key else key)


def _describe(error: SwarmPyError | OSError) -> str:
    if isinstance(error, SwarmPyError):
        return error.message
    return error.strerror or "reading the files took too long"
