"""Updates the live configs and secrets of running tasks in place."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

import structlog

from swarmpy.agent.tasks.dependencies import refresh
from swarmpy.core.model.file_versions import config_references, is_live, secret_references
from swarmpy.errors import SwarmPyError
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import TASK_STATE_READY, TASK_STATE_RUNNING

if TYPE_CHECKING:
    from swarmpy.agent.tasks.task_runner import Bench
    from swarmpy.agent.tasks.worker import Worker

log = structlog.get_logger()

RETRY_S = 2.0


class LiveFiles:
    """Checks the files after every assignment change, and rewrites only outdated ones."""

    def __init__(self, bench: Bench, worker: Worker) -> None:
        self._bench = bench
        self._worker = worker
        self._shown: dict[str, Mapping[str, str]] = {}
        """The file versions that this process last wrote, by task id."""

    async def run(self) -> None:
        """Refresh until cancelled."""
        while True:
            await self._worker.files_due.wait()
            self._worker.files_due.clear()
            tasks = [task for task in self._worker.tasks() if _follows(task)]
            self._shown = {one.id: self._shown[one.id] for one in tasks if one.id in self._shown}
            # A task that is still being prepared may get outdated files, so check it again.
            unsettled = [
                task.id
                for task in tasks
                if task.status.state < TASK_STATE_READY or not await self._refreshed(task)
            ]
            if unsettled:
                await self._bench.clock.sleep(RETRY_S)
                self._worker.files_due.set()

    async def _refreshed(self, task: Task) -> bool:
        """Update a task's files. Return False if that must be retried."""
        held = self._bench.needs
        wanted = held.of(task).newest
        if held.missing(task) or self._shown.get(task.id) == wanted:
            return True
        try:
            await refresh(self._bench.runtime, held, task)
        except (SwarmPyError, OSError) as error:
            log.warning("files_not_refreshed", task=task.id, error=str(error))
            return False
        self._shown[task.id] = wanted
        log.info("files_refreshed", task=task.id, service=task.service_name)
        return True


def _follows(task: Task) -> bool:
    """Return whether a task is running or about to run, and has live files."""
    references = (*config_references(task.spec), *secret_references(task.spec))
    return task.status.state <= TASK_STATE_RUNNING and any(map(is_live, references))
