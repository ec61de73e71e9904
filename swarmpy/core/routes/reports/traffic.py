"""Combines the reports of routers on their traffic to draining tasks."""

from collections.abc import Iterable

from swarmpy.pb.http_pb2 import TaskTraffic


def merge_traffic(reports: Iterable[TaskTraffic]) -> list[TaskTraffic]:
    """Return one entry for each task, ordered by task id."""
    merged: dict[str, TaskTraffic] = {}
    for report in reports:
        if report.task_id not in merged:
            merged[report.task_id] = TaskTraffic()
        merged[report.task_id].MergeFrom(report)
    return [merged[task_id] for task_id in sorted(merged)]
