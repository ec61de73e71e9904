"""Measures what one round of metric samples costs a node and the leader.

    scripts/sandbox --engine .venv/bin/python -m bench.metric_history

The node part reads real containers through their cgroups and, for comparison, through the engine's
statistics API. The leader part fills the buffer for 10,000 tasks from prepared reports. The
last part writes and reads the files of a full month.
"""

import asyncio
import statistics
import subprocess
import tempfile
import time
import tracemalloc
from collections.abc import Awaitable, Callable, Iterable
from copy import deepcopy
from pathlib import Path

import psutil

from swarmpy.daemon.clock import SystemClock
from swarmpy.interfaces import Dependencies
from swarmpy.manager.health.history import SAMPLES_MAX
from swarmpy.manager.health.sampler import INTERVAL_S, MetricSampler
from swarmpy.manager.metric_history.files import HistoryFiles
from swarmpy.manager.metric_history.periods import DAY_MS, SAMPLE_MS, Period
from swarmpy.manager.metric_history.query import query_of, read_history
from swarmpy.pb.dispatcher_pb2 import TaskUsage
from swarmpy.pb.metric_history_pb2 import GetMetricHistoryRequest, HostCounters, MetricSeries
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from swarmpy.runtime.disk_space import tree_bytes
from swarmpy.runtime.docker.runtime import DockerRuntime
from tests.manager.metric_history.month import write_month
from tests.manager.one_manager import leader_context, put
from tests.support import builders

CONTAINERS, ROUNDS = 20, 10
NODES, SERVICES, TASKS = 100, 1000, 10_000


def engine_cpu_s() -> float:
    processes = [p for p in psutil.process_iter() if p.name().startswith(("dockerd", "containerd"))]
    return sum(sum(process.cpu_times()[:2]) for process in processes)


async def report_round(name: str, sample: Callable[[], Awaitable[object]]) -> None:
    await sample()
    engine_s, own_s = engine_cpu_s(), time.process_time()
    for _ in range(ROUNDS):
        await sample()
    own_s, engine_s = (time.process_time() - own_s) / ROUNDS, (engine_cpu_s() - engine_s) / ROUNDS
    share = (own_s + engine_s) / INTERVAL_S
    print(f"{name}: daemon {own_s * 1000:.1f} ms, engine {engine_s * 1000:.0f} ms, {share:.3%}")


async def node(directory: Path) -> None:
    runtime = DockerRuntime("bench", "127.0.0.1", None, directory, SystemClock())
    service = builders.service(
        spec=builders.service_spec(task=builders.task_spec("swarmpy/hello:1"))
    )
    ids = [f"t{slot}" for slot in range(1, CONTAINERS + 1)]
    try:
        for slot, task_id in enumerate(ids, 1):
            await runtime.prepare(
                builders.task(task_id, of=service, slot=slot), Dependencies({}, {}, {})
            )
            await runtime.start(task_id)
        assert len(await runtime.sample_usage(ids)) == CONTAINERS
        await report_round("cgroup files", lambda: runtime.sample_usage(ids))
        await report_round("statistics API", lambda: asyncio.gather(*map(runtime.usage, ids)))
    finally:
        await asyncio.gather(*map(runtime.remove, ids))
        await runtime.close()


class PreparedReports:
    def __init__(self, tasks: Iterable[Task]) -> None:
        self.usages = {task.id: TaskUsage(memory_bytes=1 << 20) for task in tasks}

    async def sample(self, _tasks: Iterable[Task], *, quick: bool) -> dict[str, TaskUsage]:
        return self.usages

    async def host_counters(self) -> dict[str, HostCounters]:
        return {}


async def leader() -> None:
    ctx = await leader_context()
    services = [
        builders.service(f"s{n}", builders.service_spec(f"web{n}")) for n in range(SERVICES)
    ]
    tasks = [
        builders.task(
            f"t{n}", of=services[n % SERVICES], slot=n, on=f"w{n % NODES}", state=TASK_STATE_RUNNING
        )
        for n in range(TASKS)
    ]
    nodes = [builders.node(f"w{n}") for n in range(NODES)]
    await put(ctx.store, nodes=nodes, services=services, tasks=tasks)
    reports = PreparedReports(tasks)
    sampler = MetricSampler(ctx, reports, reports)  # type: ignore[arg-type]
    rounds_s = []
    for number in range(1, SAMPLES_MAX + 1):
        for usage in reports.usages.values():
            usage.at_ms, usage.cpu_seconds = number * 30_000, number
        started_s = time.process_time()
        await sampler.record(await sampler.sample())
        rounds_s.append(time.process_time() - started_s)
    tracemalloc.start()
    _copy = deepcopy(sampler.tasks)
    megabytes = tracemalloc.get_traced_memory()[0] / 1e6
    median_ms = statistics.median(rounds_s) * 1000
    print(f"leader: {median_ms:.0f} ms, {megabytes:.0f} MB for {SAMPLES_MAX} samples")


def month(directory: Path, services: int, nodes: int) -> None:
    now_ms, rounds = 1_800_000_000_000, 240
    write_month(
        directory, now_ms, [f"{n:016}" for n in range(services)], [f"w{n}" for n in range(nodes)]
    )
    files, megabytes = HistoryFiles(directory), tree_bytes(directory) / 1e6
    sample = files.load(Period(SAMPLE_MS, now_ms - SAMPLE_MS, 1))
    assert sample is not None
    started_s = time.process_time()
    for at_ms in range(now_ms, now_ms + rounds * SAMPLE_MS, SAMPLE_MS):
        files.store({Period(SAMPLE_MS, at_ms, 1): sample}, at_ms)
    write_ms = (time.process_time() - started_s) * 1000 / rounds
    query = query_of(GetMetricHistoryRequest(since_ms=now_ms - 31 * DAY_MS), now_ms)
    started_s = time.process_time()
    read_history([MetricSeries(service_id=f"{0:016}")], query, {}, files)
    read_ms = (time.process_time() - started_s) * 1000
    print(
        f"{services} services: {megabytes:.0f} MB, write {write_ms:.1f} ms, read {read_ms:.0f} ms"
    )


if __name__ == "__main__":
    subprocess.run(["scripts/demo-image"], check=True)
    with tempfile.TemporaryDirectory() as scratch:
        asyncio.run(node(Path(scratch)))
    asyncio.run(leader())
    for size in ((20, 3), (SERVICES, NODES)):
        with tempfile.TemporaryDirectory() as scratch:
            month(Path(scratch), *size)
