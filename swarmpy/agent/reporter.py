"""Sends the latest status of each task to the leader, and resends it until acknowledged."""

import asyncio
from collections.abc import Awaitable, Callable
from itertools import islice

from swarmpy.pb.dispatcher_pb2 import AgentMessage, StatusBatch, TaskReport
from swarmpy.pb.objects_pb2 import TaskStatus

Send = Callable[[AgentMessage], Awaitable[None]]

REPORTS_PER_BATCH = 500
"""Limits the message size; a report is about 100 bytes."""


class Reporter:
    """Holds at most one report per task, however long the managers are unreachable."""

    def __init__(self) -> None:
        self._sequence = 0
        self._unacknowledged: dict[str, TaskReport] = {}
        """In the order of their sequence numbers."""
        self._sent = 0
        """The last sequence number sent in the current session."""
        self._wake = asyncio.Event()

    def report(self, task_id: str, status: TaskStatus) -> None:
        """Send this status instead of any older one of the task."""
        self._sequence += 1
        self._unacknowledged.pop(task_id, None)
        self._unacknowledged[task_id] = TaskReport(
            task_id=task_id, status=status, sequence=self._sequence
        )
        self._wake.set()

    def forget(self, task_id: str) -> None:
        """Drop the pending report of a task that the managers have deleted."""
        self._unacknowledged.pop(task_id, None)

    def acknowledged(self, sequence: int) -> None:
        """Drop the reports up to `sequence`, which the leader has stored."""
        while self._unacknowledged:
            task_id, report = next(iter(self._unacknowledged.items()))
            if report.sequence > sequence:
                return
            del self._unacknowledged[task_id]

    async def run(self, send: Send) -> None:
        """For one session, send all unacknowledged reports and then each new one."""
        self._sent = 0
        self._wake.set()
        while True:
            await self._wake.wait()
            self._wake.clear()
            while batch := self._next_batch():
                self._sent = batch[-1].sequence
                await send(AgentMessage(statuses=StatusBatch(reports=batch)))

    def _next_batch(self) -> list[TaskReport]:
        unsent = (r for r in self._unacknowledged.values() if r.sequence > self._sent)
        return list(islice(unsent, REPORTS_PER_BATCH))
