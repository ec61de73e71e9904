"""Measures what one round of metric samples costs a node and the leader.

    scripts/sandbox --engine .venv/bin/python -m bench.metric_history

The node part reads real containers through their cgroups and, for comparison, through the engine's
statistics API. The leader part fills the buffer for 10,000 tasks from prepared reports.
"""

from __future__ import annotations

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
from swarmpy.pb.dispatcher_pb2 import TaskUsage
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from swarmpy.runtime.docker.runtime import DockerRuntime
from swarmpy.testing import builders
from tests.manager.one_manager import leader_context, put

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
        await sampler.sample()
        rounds_s.append(time.process_time() - started_s)
    tracemalloc.start()
    copy = deepcopy(sampler.history)
    megabytes = tracemalloc.get_traced_memory()[0] / 1e6
    median_ms = statistics.median(rounds_s) * 1000
    print(f"leader: {median_ms:.0f} ms, {megabytes:.0f} MB for {len(copy.times_ms)} samples")


if __name__ == "__main__":
    subprocess.run(["scripts/demo-image"], check=True)
    with tempfile.TemporaryDirectory() as scratch:
        asyncio.run(node(Path(scratch)))
    asyncio.run(leader())
