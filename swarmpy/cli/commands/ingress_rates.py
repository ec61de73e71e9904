"""What the tasks behind routes did between two looks at the routers."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from swarmpy.cli.output.serialize import plain
from swarmpy.core.model.events import task_name
from swarmpy.core.routes.stats import sum_of
from swarmpy.pb.control_pb2 import GetIngressResponse
from swarmpy.pb.http_pb2 import UpstreamReport


@dataclass(frozen=True, slots=True)
class Rate:
    """One task, over all routers."""

    task: str
    requests_per_s: float
    failures_per_s: float
    now: UpstreamReport

    def plain(self) -> dict[str, Any]:
        """Return it for programs."""
        return {
            "task": self.task,
            "requests_per_s": round(self.requests_per_s, 3),
            "failures_per_s": round(self.failures_per_s, 3),
            **plain(self.now),
        }


def rates(before: GetIngressResponse, now: GetIngressResponse, interval_s: float) -> list[Rate]:
    """Return the tasks, the busiest first. A router that began anew counts from 0."""
    names = {task.id: task_name(task) for task in now.tasks}
    earlier = _by_id(before)
    found = []
    for upstream_id, one in _by_id(now).items():
        old = earlier.get(upstream_id, UpstreamReport())
        task_id = upstream_id.partition(":")[0]
        found.append(
            Rate(
                task=names.get(task_id, task_id),
                requests_per_s=max(0, one.requests - old.requests) / interval_s,
                failures_per_s=max(0, one.failures - old.failures) / interval_s,
                now=one,
            )
        )
    return sorted(found, key=lambda rate: (-rate.requests_per_s, rate.task))


def _by_id(answer: GetIngressResponse) -> dict[str, UpstreamReport]:
    whole = sum_of([node.report for node in answer.nodes])
    return {one.upstream_id: one for one in whole.upstreams}
