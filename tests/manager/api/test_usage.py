"""MeasureTasks and GetMetricHistory return the current resource usage of tasks and hosts."""

import asyncio

import pytest

from swarmpy.manager.api.health import USAGE_TIMEOUT_S, HealthSummary, Metrics
from swarmpy.manager.api.workloads.tasks import SAMPLE_INTERVAL_S, Usage
from swarmpy.manager.brokers.stats import HOST_MAX_AGE_S
from swarmpy.pb.control_pb2 import MeasureTasksRequest
from swarmpy.pb.dispatcher_pb2 import DiskReport, TaskUsage, UsageReport
from swarmpy.pb.metric_history_pb2 import GetMetricHistoryRequest, HostUsage
from swarmpy.pb.monitoring_pb2 import GetHealthRequest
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


async def test_hosts_are_measured_on_demand_and_once_for_several_callers(swarm: Swarm) -> None:
    new, old = await swarm.connect("w1"), await swarm.connect("w2")
    metrics = Metrics(swarm.ctx, lambda: swarm.leader_state)
    request = GetMetricHistoryRequest(nodes=True, hosts=True)
    for used_bytes in (5, 7):
        callers = [asyncio.create_task(metrics.get_metric_history(request)) for _ in range(3)]
        await settle()
        host = HostUsage(memory_used_bytes=used_bytes)
        assert new.last("usage").host
        new.send(usage=UsageReport(request_id=new.last("usage").id, host=host))
        old.send(usage=UsageReport(request_id=old.last("usage").id))
        assert [dict((await caller).hosts) for caller in callers] == [{"w1": host}] * 3
        request_for_old = GetMetricHistoryRequest(node="w2", hosts=True)
        assert not (await metrics.get_metric_history(request_for_old)).hosts
        await swarm.clock.advance(HOST_MAX_AGE_S)


@pytest.mark.parametrize("responds", [True, False])
async def test_memory_pressure_names_services_if_the_node_responds(swarm, responds) -> None:
    agents = {node.id: await swarm.connect(node.id) for node in swarm.ctx.store.view.nodes}
    agent = agents["w1"]
    await with_web(swarm)
    agent.send(disk=DiskReport(memory_pressure="only 9 MiB"))
    await settle()
    summary = HealthSummary(swarm.ctx, lambda: swarm.leader_state)
    health = asyncio.create_task(summary.get_health(GetHealthRequest()))
    await settle()
    if responds:
        usages = [TaskUsage(task_id=key, memory_bytes=5 << 20) for key in ("t1", "t2")]
        agent.send(usage=UsageReport(request_id=agent.quick_usage_id, usages=usages))
        await settle()
    await swarm.clock.advance(USAGE_TIMEOUT_S)
    [problem] = (
        one
        for one in (await asyncio.wait_for(health, 30)).problems
        if one.reason == "MemoryPressure"
    )
    assert ("web (10 MiB)" in problem.cause) == responds
