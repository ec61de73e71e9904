"""Has several nodes copy their volumes while all writers are paused. README.md has the protocol."""

import asyncio
from collections.abc import Iterator, Mapping
from contextlib import AsyncExitStack, contextmanager

from swarmpy.concurrency.task_group import raising_first_error
from swarmpy.core.model.events import node_name
from swarmpy.core.storage.backups import transfers as kinds
from swarmpy.core.storage.restore_points.decisions import pause_too_long
from swarmpy.errors import SwarmPyError, TimedOut, Unavailable
from swarmpy.interfaces.transfer import TransferStream
from swarmpy.manager.brokers.transfer import TransferBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.volume_archive_pb2 import (
    CAPTURE_STEP_COPIED,
    CAPTURE_STEP_PAUSED,
    CAPTURE_STEP_PREPARED,
    CAPTURE_STEP_READY,
    CaptureJob,
    CaptureProgress,
    CaptureStep,
)


class Capture:
    """The leader's side of one capture. The nodes keep their copies while the streams are open."""

    def __init__(self, ctx: ManagerContext, pause_locks: Mapping[str, asyncio.Lock]) -> None:
        self._ctx = ctx
        self._pause_locks = pause_locks
        self._streams: dict[str, TransferStream] = {}
        self.at_ms = 0
        """A time at which all writers were paused."""
        self.paused_s = 0.0

    async def start(
        self, transfers: TransferBroker, jobs: Mapping[str, CaptureJob], streams: AsyncExitStack
    ) -> None:
        """Send each node its job. The caller closes `streams` after the uploads."""
        for node_id, job in sorted(jobs.items()):
            with self._naming(node_id):
                opening = transfers.open(node_id, kinds.CAPTURE, job.id)
                self._streams[node_id] = await streams.enter_async_context(opening)
                await self._streams[node_id].send(job.SerializeToString())

    async def run(self) -> None:
        """Return when every node has copies of one instant. Raises the first error of a node."""
        await self._wait_for(CAPTURE_STEP_PREPARED)
        async with AsyncExitStack() as locks:
            # A node holds one pause at a time, so two captures must take their nodes in one order.
            for node_id in sorted(self._streams):
                await locks.enter_async_context(self._pause_locks[node_id])
            await self._confirm(CAPTURE_STEP_PREPARED)
            await self._wait_for(CAPTURE_STEP_READY)
            await self._confirm(CAPTURE_STEP_READY)
            try:
                await self._wait_for(CAPTURE_STEP_PAUSED)
                self.at_ms = self._ctx.now_ms
                await self._confirm(CAPTURE_STEP_PAUSED)
                reports = await self._wait_for(CAPTURE_STEP_COPIED)
            except TimedOut as error:
                raise pause_too_long(error.message) from error
        self.paused_s = round(max(report.paused_s for report in reports), 3)

    async def _wait_for(self, step: CaptureStep.ValueType) -> list[CaptureProgress]:
        async def report_of(node_id: str) -> CaptureProgress:
            with self._naming(node_id):
                report = CaptureProgress.FromString(await self._streams[node_id].receive() or b"")
                if report.step != step:
                    raise Unavailable("the node ended the backup without a result")
            return report

        async with raising_first_error() as group:
            reports = [group.create_task(report_of(node_id)) for node_id in self._streams]
        return [report.result() for report in reports]

    async def _confirm(self, step: CaptureStep.ValueType) -> None:
        for node_id, stream in self._streams.items():
            with self._naming(node_id):
                await stream.send(CaptureProgress(step=step).SerializeToString())

    @contextmanager
    def _naming(self, node_id: str) -> Iterator[None]:
        try:
            yield
        except SwarmPyError as error:
            name = node_name(self._ctx.store.view.nodes.find(node_id), node_id)
            error.message = f"the backup on {name} failed: {error.message}"
            raise
