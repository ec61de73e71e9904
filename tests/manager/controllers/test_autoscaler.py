"""The leader samples the usage of autoscaled tasks and scales their services."""

from swarmpy.manager.brokers.stats import TIMEOUT_S
from swarmpy.pb.dispatcher_pb2 import TaskUsage, UsageReport
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING, AutoscaleConfig
from tests.manager.fake_agent import FakeAgent, Swarm
from tests.manager.one_manager import put
from tests.manager.stopped_clock import settle
from tests.support import builders

INTERVAL_S = 15


async def with_web(swarm: Swarm, *, replicas: int = 2) -> None:
    """Store a service that targets 50% of one core per task, with its tasks on w1."""
    spec = builders.service_spec("web", replicas=replicas, task=builders.task_spec(cpus=1.0))
    spec.autoscale.CopyFrom(AutoscaleConfig(min_replicas=1, max_replicas=9, cpu_ratio=0.5))
    row = builders.service("s1", spec)
    tasks = [
        builders.task(
            f"t{n}", of=row, slot=n, on="w1", state=TASK_STATE_RUNNING, desired=TASK_STATE_RUNNING
        )
        for n in range(1, replicas + 1)
    ]
    await put(swarm.ctx.store, services=[row], tasks=tasks)


async def sample(swarm: Swarm, agent: FakeAgent, *, cpu_seconds: float) -> None:
    """Trigger one sample, in which the agent reports this cumulative CPU time for each task."""
    await swarm.clock.advance(INTERVAL_S)
    await settle()
    request = agent.last("usage")
    usages = [
        TaskUsage(task_id=task_id, cpu_seconds=cpu_seconds, at_ms=swarm.ctx.now_ms)
        for task_id in request.task_ids
    ]
    agent.send(usage=UsageReport(request_id=request.id, usages=usages))
    await settle()


def size(swarm: Swarm) -> int:
    return swarm.ctx.store.view.services.get("s1").spec.replicated.replicas


async def test_replicas_follow_the_usage_between_two_samples(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    await with_web(swarm)
    await sample(swarm, agent, cpu_seconds=100.0)
    assert sorted(agent.last("usage").task_ids) == ["t1", "t2"]
    assert size(swarm) == 2, "one sample gives no rate"
    await sample(swarm, agent, cpu_seconds=100.0 + INTERVAL_S)
    assert size(swarm) == 4
    (event,) = [recorded for recorded in swarm.ctx.store.view.events if recorded.reason == "Scaled"]
    assert event.message == ("from 2 to 4 replicas: cpu utilization is 100%, target is 50%")


async def test_an_unresponsive_node_causes_no_scaling(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    await with_web(swarm)
    for _ in range(3):
        await swarm.clock.advance(INTERVAL_S + TIMEOUT_S)
    assert agent.kinds().count("usage") >= 2
    assert size(swarm) == 2


async def test_scale_down_waits_for_the_stabilization_window(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    await with_web(swarm, replicas=4)
    for _ in range(20):
        await sample(swarm, agent, cpu_seconds=0.0)
    assert size(swarm) == 4
    for _ in range(3):
        await sample(swarm, agent, cpu_seconds=0.0)
    assert size(swarm) == 1


async def test_no_usage_is_requested_without_autoscaled_services(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    await swarm.clock.advance(INTERVAL_S + 1)
    assert "usage" not in agent.kinds()
