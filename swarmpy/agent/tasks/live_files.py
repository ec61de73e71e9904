"""Updates the live configs and secrets of running tasks in place."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

import structlog

from swarmpy.agent.tasks.dependencies import refresh
from swarmpy.core.model.file_versions import config_references, is_live, secret_references
from swarmpy.errors import SwarmPyError
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import TASK_STATE_READY, TASK_STATE_RUNNING

if TYPE_CHECKING:
    from swarmpy.agent.tasks.task_runner import RunnerContext
    from swarmpy.agent.tasks.worker import Worker

log = structlog.get_logger()

RETRY_S = 2.0


class LiveFiles:
    """Checks the files after every assignment change, and rewrites only outdated ones."""

    def __init__(self, context: RunnerContext, worker: Worker) -> None:
        self._context = context
        self._worker = worker
        self._written: dict[str, Mapping[str, str]] = {}
        """The file versions that this process last wrote, by task id."""

    async def run(self) -> None:
        """Refresh until cancelled."""
        while True:
            await self._worker.files_due.wait()
            self._worker.files_due.clear()
            tasks = [task for task in self._worker.recent_tasks() if _has_live_files(task)]
            self._written = {
                live_task.id: self._written[live_task.id]
                for live_task in tasks
                if live_task.id in self._written
            }
            # A task that is still being prepared may get outdated files, so check it again.
            pending = [
                task.id
                for task in tasks
                if task.status.state < TASK_STATE_READY or not await self._try_refresh(task)
            ]
            if pending:
                await self._context.clock.sleep(RETRY_S)
                self._worker.files_due.set()

    async def _try_refresh(self, task: Task) -> bool:
        """Update a task's files. Return False if that must be retried."""
        cache = self._context.dependencies
        dependencies = cache.for_task(task)
        wanted = {**dependencies.newest, **dependencies.values}
        if cache.missing(task, live=False) or self._written.get(task.id) == wanted:
            return True
        try:
            await refresh(self._context.runtime, cache, task)
        except (SwarmPyError, OSError) as error:
            log.warning("files_not_refreshed", task=task.id, error=str(error))
            return False
        self._written[task.id] = wanted
        log.info("files_refreshed", task=task.id, service=task.service_name)
        return True


def _has_live_files(task: Task) -> bool:
    """Return whether a task is running or about to run, and has live files."""
    references = (*config_references(task.spec), *secret_references(task.spec))
    return task.status.state <= TASK_STATE_RUNNING and any(
        is_live(reference) or reference.follows_pod for reference in references
    )
