"""Keeps a copy of the metric history on every manager, outside Raft.

Once a minute, a follower asks the leader for the files that it lacks, and the leader asks every
follower. So a manager that is new or was away catches up, even if it has become the leader.
"""

from typing import Any, Final

import structlog

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.errors import SwarmPyError, Unavailable
from swarmpy.interfaces import Transport
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.metric_history.files import HistoryFiles
from swarmpy.manager.metric_history.periods import Period, parse_period
from swarmpy.pb.metric_files_pb2 import CopyMetricFilesRequest, CopyMetricFilesResponse
from swarmpy.pb.metric_files_pb2_grpc import MetricFilesStub
from swarmpy.pb.objects_pb2 import Node
from swarmpy.rpc.grpc_errors import convert_grpc_errors

log = structlog.get_logger()

COPY_INTERVAL_S: Final = 60.0
CALL_TIMEOUT_S: Final = 20.0


class HistoryCopies:
    """Both ends of the MetricFiles service."""

    def __init__(self, ctx: ManagerContext, transport: Transport) -> None:
        self._ctx = ctx
        self._archive = ctx.metric_archive
        self._transport = transport

    async def run(self) -> None:
        """Write this manager's samples and copy those of the others, until cancelled."""
        if not self._archive.has_files:
            return
        ctx = self._ctx
        async with TaskGroup() as group:
            group.create_task(self._archive.write_samples(ctx.clock))
            while True:
                await ctx.store.until(lambda _view: bool(self._sources()), ("nodes",))
                await self.copy()
                await ctx.clock.sleep(COPY_INTERVAL_S)

    async def copy(self) -> None:
        """Copy what this manager lacks. One that fails is asked again in the next round."""
        for node in self._sources():
            try:
                await self._copy_from(node.manager.api_address)
            except (SwarmPyError, OSError) as error:
                log.debug("metric_history_not_copied", node=node.id, error=str(error))

    async def copy_metric_files(self, request: CopyMetricFilesRequest) -> CopyMetricFilesResponse:
        if not self._archive.has_files:
            return CopyMetricFilesResponse()

        def respond(files: HistoryFiles) -> CopyMetricFilesResponse:
            batch, has_more = files.batch_for(filter(None, map(parse_period, request.known_names)))
            contents = {period.file_name: content for period, content in batch.items()}
            return CopyMetricFilesResponse(files=contents, has_more=has_more)

        try:
            return await self._archive.with_files(respond)
        except OSError as error:
            raise Unavailable(f"cannot read the metric history: {error}") from error

    def _sources(self) -> list[Node]:
        ctx = self._ctx
        others = [node for node in ctx.managers() if node.id != ctx.node_id]
        return others if ctx.is_leader else others[:1]

    async def _copy_from(self, address: str) -> None:
        known: list[Period] = await self._archive.with_files(HistoryFiles.periods)
        channel = self._transport.channel(address)
        try:
            call: Any = MetricFilesStub(channel).CopyMetricFiles
            while True:
                request = CopyMetricFilesRequest(known_names=[one.file_name for one in known])
                with convert_grpc_errors():
                    response: CopyMetricFilesResponse = await call(request, timeout=CALL_TIMEOUT_S)
                batch = {
                    period: content
                    for name, content in response.files.items()
                    if (period := parse_period(name)) is not None
                }
                if not batch:
                    return
                is_stored = await self._archive.store(batch, self._ctx.now_ms)
                if not is_stored or not response.has_more:
                    return
                known += batch
        finally:
            await channel.close(None)
