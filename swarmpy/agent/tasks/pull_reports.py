"""Reports image pull progress to the managers, at most every two seconds."""

from typing import TYPE_CHECKING

from swarmpy.pb.objects_pb2 import TaskStatus
from swarmpy.pb.types_pb2 import TASK_STATE_PREPARING

if TYPE_CHECKING:
    from swarmpy.agent.tasks.task_runner import RunnerContext
    from swarmpy.agent.tasks.worker import Worker

INTERVAL_S = 2.0


class PullReports:
    """Reports progress only for PREPARING tasks, so that it never replaces a later status."""

    def __init__(self, context: RunnerContext, worker: Worker) -> None:
        self._context = context
        self._worker = worker
        self._reported: dict[str, str] = {}

    async def run(self) -> None:
        """Report periodically while a task is not prepared yet, until cancelled."""
        while True:
            while all(status.state > TASK_STATE_PREPARING for _, status in self._worker.statuses()):
                await self._worker.task_added.wait()
            await self._context.clock.sleep(INTERVAL_S)
            self.report_progress()

    def report_progress(self) -> None:
        """Report every task whose progress has changed."""
        reported: dict[str, str] = {}
        for task_id, status in self._worker.statuses():
            if status.state != TASK_STATE_PREPARING:
                continue
            message = self._context.runtime.progress(task_id)
            if not message and self._context.images is not None:
                message = self._context.images.progress(task_id)
            if message:
                reported[task_id] = message
            if message and message != self._reported.get(task_id):
                report = TaskStatus()
                report.CopyFrom(status)
                report.message = message
                self._context.reporter.report(task_id, report)
        self._reported = reported
