"""Collects the resource usage of running tasks from their nodes, on demand. It is not stored."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping

from swarmpy.core.orchestrator.autoscale import Use
from swarmpy.manager.brokers.fan_out import Gathering
from swarmpy.manager.context import Seat
from swarmpy.manager.dispatcher.session_registry import Roster
from swarmpy.pb.dispatcher_pb2 import ManagerMessage, TaskUsage, UsageReport, UsageRequest
from swarmpy.pb.objects_pb2 import Task

PATIENCE_S = 10.0
"""An engine needs a second per sample and takes only a few samples at a time."""
NANO = 1e9


class Measuring:
    def __init__(self, seat: Seat, roster: Roster) -> None:
        self._gathering: Gathering[UsageReport] = Gathering(seat, roster, PATIENCE_S)

    def reported(self, node_id: str, report: UsageReport) -> None:
        """Accept a node's usage report."""
        self._gathering.reported(node_id, report.request_id, report)

    async def sample(self, tasks: Iterable[Task]) -> dict[str, TaskUsage]:
        """Return cumulative usage by task id. Tasks that no node reports are omitted."""
        asked: defaultdict[str, list[str]] = defaultdict(list)
        for task in tasks:
            asked[task.node_id].append(task.id)
        if not asked:
            return {}
        reports = await self._gathering.ask(
            asked,
            lambda round_id, node_id: ManagerMessage(
                usage=UsageRequest(id=round_id, task_ids=asked[node_id])
            ),
        )
        return {
            usage.task_id: usage
            for node_id, report in reports.items()
            for usage in report.usages
            if usage.task_id in asked[node_id]
        }


def rates(
    before: Mapping[str, TaskUsage], now: Mapping[str, TaskUsage]
) -> Iterator[tuple[str, Use]]:
    """Yield each task's usage between two samples. Tasks with only one sample are skipped."""
    for task_id, sample in now.items():
        earlier = before.get(task_id)
        if earlier is None or sample.at_ms <= earlier.at_ms:
            continue
        seconds = (sample.at_ms - earlier.at_ms) / 1000
        used_s = max(0.0, sample.cpu_seconds - earlier.cpu_seconds)
        received = max(0, sample.received_bytes - earlier.received_bytes) / seconds
        sent = max(0, sample.sent_bytes - earlier.sent_bytes) / seconds
        yield task_id, Use(used_s / seconds * NANO, sample.memory_bytes, received, sent)
