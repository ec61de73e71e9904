"""Collects the resource usage of running tasks and of hosts from their nodes, on demand."""

import asyncio
import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping

from swarmpy.core.orchestrator.autoscale import ResourceUsage
from swarmpy.manager.brokers.fan_out import FanOut
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.dispatcher.session_registry import SessionRegistry
from swarmpy.pb.dispatcher_pb2 import ManagerMessage, TaskUsage, UsageReport, UsageRequest
from swarmpy.pb.metric_history_pb2 import HostCounters, HostUsage
from swarmpy.pb.objects_pb2 import Task

TIMEOUT_S = 10.0
"""An engine needs a second per sample and takes only a few samples at a time."""
HOST_TIMEOUT_S = 4.0
HOST_MAX_AGE_S = 4.0
"""Callers share a measurement for this long, so that their number adds no load on the nodes."""
NANO = 1e9


class StatsCollector:
    def __init__(self, ctx: ManagerContext, sessions: SessionRegistry) -> None:
        self._fan_out: FanOut[UsageReport] = FanOut(ctx, sessions, TIMEOUT_S)
        self._ctx = ctx
        self._hosts: Mapping[str, HostUsage] = {}
        self._hosts_expire_at_s = -math.inf
        self._hosts_lock = asyncio.Lock()

    def on_report(self, node_id: str, report: UsageReport) -> None:
        """Accept a node's usage report."""
        self._fan_out.on_report(node_id, report.request_id, report)

    async def sample(
        self, tasks: Iterable[Task], *, quick: bool = False, timeout_s: float | None = None
    ) -> dict[str, TaskUsage]:
        """Return cumulative usage by task id. Tasks that no node reports are omitted."""
        task_ids_by_node: defaultdict[str, list[str]] = defaultdict(list)
        for task in tasks:
            task_ids_by_node[task.node_id].append(task.id)
        if not task_ids_by_node:
            return {}
        reports = await self._fan_out.gather(
            task_ids_by_node,
            lambda round_id, node_id: ManagerMessage(
                usage=UsageRequest(id=round_id, task_ids=task_ids_by_node[node_id], quick=quick)
            ),
            timeout_s,
        )
        requested = {node_id: set(task_ids) for node_id, task_ids in task_ids_by_node.items()}
        return {
            usage.task_id: usage
            for node_id, report in reports.items()
            for usage in report.usages
            if usage.task_id in requested[node_id]
        }

    async def responds(self, node_id: str, timeout_s: float) -> bool:
        """Return whether a node responds to a request that is sent now, and measures nothing."""
        reports = await self._fan_out.gather(
            [node_id],
            lambda round_id, _: ManagerMessage(usage=UsageRequest(id=round_id)),
            timeout_s,
        )
        return node_id in reports

    async def hosts(self) -> Mapping[str, HostUsage]:
        """Return the current usage of each host by node id. Those without a report are omitted."""
        async with self._hosts_lock:
            if self._ctx.clock.monotonic() >= self._hosts_expire_at_s:
                reports = await self._fan_out.gather(
                    [node.id for node in self._ctx.store.view.nodes],
                    lambda round_id, _: ManagerMessage(usage=UsageRequest(id=round_id, host=True)),
                    HOST_TIMEOUT_S,
                )
                self._hosts = {
                    key: one.host for key, one in reports.items() if one.HasField("host")
                }
                self._hosts_expire_at_s = self._ctx.clock.monotonic() + HOST_MAX_AGE_S
            return self._hosts

    async def host_counters(self) -> dict[str, HostCounters]:
        """Return the counters of each host by node id. Those without a report are omitted."""
        reports = await self._fan_out.gather(
            [node.id for node in self._ctx.store.view.nodes],
            lambda round_id, _: ManagerMessage(usage=UsageRequest(id=round_id, host_counters=True)),
            HOST_TIMEOUT_S,
        )
        return {
            node_id: report.host_counters
            for node_id, report in reports.items()
            if report.HasField("host_counters")
        }


def usage_rates(
    before: Mapping[str, TaskUsage], now: Mapping[str, TaskUsage]
) -> Iterator[tuple[str, ResourceUsage]]:
    """Yield each task's usage between two samples. Tasks with only one sample are skipped."""
    for task_id, sample in now.items():
        earlier = before.get(task_id)
        if earlier is None or sample.at_ms <= earlier.at_ms:
            continue
        seconds = (sample.at_ms - earlier.at_ms) / 1000
        used_s = max(0.0, sample.cpu_seconds - earlier.cpu_seconds)
        received = max(0, sample.received_bytes - earlier.received_bytes) / seconds
        sent = max(0, sample.sent_bytes - earlier.sent_bytes) / seconds
        yield task_id, ResourceUsage(used_s / seconds * NANO, sample.memory_bytes, received, sent)
