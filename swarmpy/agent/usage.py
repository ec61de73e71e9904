"""Measures the resource usage of local tasks, and of the whole host."""

import asyncio
from contextlib import suppress

import psutil

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.errors import SwarmPyError
from swarmpy.interfaces import Clock, Runtime
from swarmpy.pb.dispatcher_pb2 import TaskUsage, UsageReport, UsageRequest
from swarmpy.pb.metric_history_pb2 import HostCounters, HostUsage

MAX_CONCURRENT_SAMPLES = 16
"""The engine takes up to a second per sample."""
CPU_WINDOW_S = 1.0
DISK_TIMEOUT_S = 2.0


async def measure_usage(runtime: Runtime, clock: Clock, request: UsageRequest) -> UsageReport:
    """Return the tasks' usage, omitting those that are not running or cannot be measured."""
    if request.host:
        return UsageReport(request_id=request.id, host=await _measure_host(runtime, clock))
    if request.host_counters:
        return UsageReport(request_id=request.id, host_counters=await _read_host_counters(runtime))
    if request.quick:
        return await _measure_quickly(runtime, clock, request)
    semaphore = asyncio.Semaphore(MAX_CONCURRENT_SAMPLES)

    async def sample(task_id: str) -> TaskUsage | None:
        async with semaphore:
            try:
                usage = await runtime.usage(task_id)
            except SwarmPyError, OSError:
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
    except SwarmPyError, OSError:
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


async def _measure_host(runtime: Runtime, clock: Clock) -> HostUsage | None:
    """Return the host's usage, with that of its CPU in the next second."""
    if (before := await _read_host_counters(runtime)) is None:
        return None
    await clock.sleep(CPU_WINDOW_S)
    usage = before.usage
    busy_s, total_s = _cpu_seconds()
    if total_s > before.cpu_total_s:
        share = (busy_s - before.cpu_busy_s) / (total_s - before.cpu_total_s)
        usage.cpu_used_cores = min(max(share, 0), 1) * usage.cpu_cores
    return usage


async def _read_host_counters(runtime: Runtime) -> HostCounters | None:
    """Return None if the engine is on another host, whose usage this node cannot read."""
    usage = HostUsage(cpu_cores=psutil.cpu_count() or 1)
    with suppress(SwarmPyError, OSError):  # includes TimeoutError
        async with asyncio.timeout(DISK_TIMEOUT_S):
            disk = await runtime.disk()
        if disk is None:
            return None
        usage.disk_bytes = disk.total_bytes
        usage.disk_used_bytes = disk.total_bytes - disk.free_bytes
    available_bytes, usage.memory_bytes = host_memory()
    usage.memory_used_bytes = usage.memory_bytes - available_bytes
    busy_s, total_s = _cpu_seconds()
    return HostCounters(usage=usage, cpu_busy_s=busy_s, cpu_total_s=total_s)


def host_memory() -> tuple[int, int]:
    """Return the available and the total memory in bytes. Caches count as available."""
    memory = psutil.virtual_memory()
    return memory.available, memory.total


def _cpu_seconds() -> tuple[float, float]:
    """Return the busy and the total time of all cores. Time that a hypervisor took is busy."""
    times = psutil.cpu_times()
    busy_s = times.user + times.nice + times.system + times.irq + times.softirq + times.steal
    return busy_s, busy_s + times.idle + times.iowait
