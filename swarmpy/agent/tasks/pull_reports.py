"""Reports image pull progress to the managers, at most every two seconds."""

from __future__ import annotations

from typing import TYPE_CHECKING

from swarmpy.pb.objects_pb2 import TaskStatus
from swarmpy.pb.types_pb2 import TASK_STATE_PREPARING

if TYPE_CHECKING:
    from swarmpy.agent.tasks.task_runner import Bench
    from swarmpy.agent.tasks.worker import Worker

EVERY_S = 2.0


class PullReports:
    """Reports progress only for PREPARING tasks, so that it never replaces a later status."""

    def __init__(self, bench: Bench, worker: Worker) -> None:
        self._bench = bench
        self._worker = worker
        self._told: dict[str, str] = {}

    async def run(self) -> None:
        """Report periodically until cancelled."""
        while True:
            await self._bench.clock.sleep(EVERY_S)
            self.tell()

    def tell(self) -> None:
        """Report every task whose progress has changed."""
        told: dict[str, str] = {}
        for task_id, status in self._worker.statuses():
            if status.state != TASK_STATE_PREPARING:
                continue
            words = self._bench.runtime.progress(task_id)
            if words:
                told[task_id] = words
            if words and words != self._told.get(task_id):
                report = TaskStatus()
                report.CopyFrom(status)
                report.message = words
                self._bench.reporter.report(task_id, report)
        self._told = told
