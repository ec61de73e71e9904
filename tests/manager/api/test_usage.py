"""MeasureTasks returns the resource usage of tasks over one second."""

from __future__ import annotations

import asyncio

from swarmpy.manager.api.tasks import SAMPLE_INTERVAL_S, Usage
from swarmpy.pb.control_pb2 import MeasureTasksRequest
from swarmpy.pb.dispatcher_pb2 import TaskUsage, UsageReport
from tests.manager.controllers.test_autoscaler import with_web
from tests.manager.fake_agent import FakeAgent, Swarm
from tests.manager.stopped_clock import settle


def report_usage(swarm: Swarm, agent: FakeAgent, *, cpu_seconds: float) -> None:
    request = agent.last("usage")
    usages = [
        TaskUsage(task_id=task_id, cpu_seconds=cpu_seconds, memory_bytes=5, at_ms=swarm.ctx.now_ms)
        for task_id in request.task_ids
    ]
    agent.send(usage=UsageReport(request_id=request.id, usages=usages))


async def test_usage_is_measured_between_two_samples(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    await with_web(swarm)
    usage = Usage(swarm.ctx, lambda: swarm.leader_state)
    measurement = asyncio.create_task(usage.measure_tasks(MeasureTasksRequest(task_ids=["t2"])))
    await settle()
    report_usage(swarm, agent, cpu_seconds=10.0)
    await settle()
    await swarm.clock.advance(SAMPLE_INTERVAL_S)
    await settle()
    report_usage(swarm, agent, cpu_seconds=10.5)
    [use] = (await measurement).uses
    assert (use.task_id, use.nano_cpus, use.memory_bytes) == ("t2", 500_000_000, 5)


async def test_tasks_that_are_not_running_are_not_sampled(swarm: Swarm) -> None:
    usage = Usage(swarm.ctx, lambda: swarm.leader_state)
    measurement = asyncio.create_task(usage.measure_tasks(MeasureTasksRequest()))
    await settle()
    await swarm.clock.advance(SAMPLE_INTERVAL_S)
    assert not (await measurement).uses
