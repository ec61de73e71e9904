"""Measures the resource usage of local tasks."""

from __future__ import annotations

import asyncio

from swarmpy.errors import SwarmPyError
from swarmpy.interfaces import Clock, Runtime
from swarmpy.pb.dispatcher_pb2 import TaskUsage, UsageReport, UsageRequest
from swarmpy.task_group import TaskGroup

MAX_CONCURRENT_SAMPLES = 16
"""The engine takes up to a second per sample."""


async def measure_usage(runtime: Runtime, clock: Clock, request: UsageRequest) -> UsageReport:
    """Return the tasks' usage, omitting those that are not running or cannot be measured."""
    if request.quick:
        return await _measure_quickly(runtime, clock, request)
    semaphore = asyncio.Semaphore(MAX_CONCURRENT_SAMPLES)

    async def sample(task_id: str) -> TaskUsage | None:
        async with semaphore:
            try:
                usage = await runtime.usage(task_id)
            except (SwarmPyError, OSError):
                return None
        return TaskUsage(
            task_id=task_id,
            cpu_seconds=usage.cpu_seconds,
            memory_bytes=usage.memory_bytes,
            received_bytes=usage.received_bytes,
            sent_bytes=usage.sent_bytes,
            at_ms=int(clock.now() * 1000),
        )

    async with TaskGroup() as group:
        samples = [group.create_task(sample(task_id)) for task_id in request.task_ids]
    usages = [usage for sampled in samples if (usage := sampled.result()) is not None]
    return UsageReport(request_id=request.id, usages=usages)


async def _measure_quickly(runtime: Runtime, clock: Clock, request: UsageRequest) -> UsageReport:
    report = UsageReport(request_id=request.id)
    try:
        usages = await runtime.sample_usage(request.task_ids)
    except (SwarmPyError, OSError):
        return report
    at_ms = int(clock.now() * 1000)
    for task_id, usage in usages.items():
        report.usages.add(
            task_id=task_id,
            cpu_seconds=usage.cpu_seconds,
            memory_bytes=usage.memory_bytes,
            at_ms=at_ms,
        )
    return report
