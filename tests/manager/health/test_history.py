"""The leader's metric history: what a round of samples yields, and the buffer's bounds."""

import asyncio
import math

import pytest

from swarmpy.concurrency.task_group import cancel_and_wait
from swarmpy.manager.health import history as limits
from swarmpy.manager.health.history import RequestCounts, TaskHistory, quantile
from swarmpy.manager.health.sampler import MetricSampler
from swarmpy.manager.metric_history.query import query_of
from swarmpy.pb.control_pb2 import GetIngressResponse
from swarmpy.pb.dispatcher_pb2 import TaskUsage
from swarmpy.pb.http_pb2 import ServedReport
from swarmpy.pb.metric_history_pb2 import GetMetricHistoryRequest, HostCounters, MetricSeries
from swarmpy.pb.objects_pb2 import LoadBalancer, Route
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from tests.manager.one_manager import leader_context, put
from tests.support import builders


class FakeNodes:
    """Stands in for both brokers. Each task uses a quarter of a core."""

    def __init__(self, ctx):
        self._ctx, self._start_ms = ctx, ctx.now_ms
        self.served, self.hosts = {}, {}

    async def host_counters(self):
        return self.hosts

    async def sample(self, tasks, *, quick):
        at_ms = self._ctx.now_ms
        cpu_s = (at_ms - self._start_ms) / 4000
        return {t.id: TaskUsage(cpu_seconds=cpu_s, memory_bytes=100, at_ms=at_ms) for t in tasks}

    async def run(self, *, services_only):
        nodes = [{"node_id": n, "report": {"services": [s]}} for n, s in self.served.items()]
        return GetIngressResponse(nodes=nodes)


def query(now_ms, **request):
    return query_of(GetMetricHistoryRequest(**request), now_ms)


def known(values):
    return [None if math.isnan(value) else round(value, 4) for value in values]


@pytest.fixture
async def swarm():
    ctx, service = await leader_context(), builders.service()
    service.spec.task.labels["app"] = "web"
    tasks = [
        builders.task(f"t{slot}", of=service, slot=slot, on="w1", state=TASK_STATE_RUNNING)
        for slot in (1, 2)
    ]
    await put(ctx.store, nodes=[builders.node("w1")], services=[service], tasks=tasks)
    nodes = FakeNodes(ctx)
    sampler = MetricSampler(ctx, nodes, nodes)

    async def sample(*, task_id="", until_ms=0, **subject):
        await ctx.clock.advance(30)
        await sampler.record(await sampler.sample())
        selected = query(ctx.now_ms, until_ms=until_ms)
        if task_id:
            return sampler.tasks.read(task_id, selected).series
        return (await ctx.metric_archive.read([MetricSeries(**subject)], selected)).series

    return ctx, nodes, sample


@pytest.mark.parametrize(
    ("subject", "tasks"),
    [({"task_id": "t1"}, 1), ({"service_id": "s1"}, 2), ({"node_id": "w1"}, 2)],
)
async def test_usage_is_added_up_and_cpu_needs_two_samples(swarm, subject, tasks):
    _, _, sample = swarm
    await sample(**subject)
    [series] = await sample(**subject)
    assert known(series.cpu_cores) == [None, 0.25 * tasks]
    assert series.memory_bytes == [100 * tasks] * 2
    assert not series.requests_per_s


async def test_a_host_s_cpu_is_the_busy_share_between_two_samples_of_one_boot(swarm):
    ctx, nodes, sample = swarm
    usage = {"cpu_cores": 4, "memory_used_bytes": 7}
    for busy_s, total_s in ((100, 1000), (130, 1120), (5, 10)):
        nodes.hosts = {"m1": HostCounters(usage=usage, cpu_busy_s=busy_s, cpu_total_s=total_s)}
        [series] = await sample(node_id="m1", until_ms=2 * ctx.now_ms)
    assert known(series.host_cpu_used_cores) == [None, 1, None]
    assert series.host_memory_used_bytes == [7, 7, 7]
    assert not series.host_disk_used_bytes
    assert not await sample(node_id="m1"), "without a time, a node has only its tasks' usage"


async def test_a_host_that_does_not_respond_delays_no_round(swarm):
    ctx, nodes, _ = swarm
    nodes.host_counters = asyncio.Event().wait
    sampler = MetricSampler(ctx, nodes, nodes)
    sampling = asyncio.create_task(sampler.run())
    await ctx.clock.advance(20)
    assert len(sampler.tasks.read("t1", query(ctx.now_ms)).at_ms) == 4
    await cancel_and_wait([sampling])


async def test_the_series_of_a_deleted_task_is_dropped(swarm):
    ctx, _, sample = swarm
    assert await sample(task_id="t1")
    async with ctx.store.update() as tx:
        tx.tasks.delete("t1")
    assert not await sample(task_id="t1")


@pytest.mark.parametrize("backend", ["web", "front"])
async def test_requests_are_added_up_over_routers_also_through_a_load_balancer(swarm, backend):
    ctx, nodes, sample = swarm
    route = Route(id="r1", spec={"name": "r", "backends": [{"service": backend, "port": 80}]})
    balancer = LoadBalancer(id="b1", spec={"name": "front", "selector": {"app": "web"}})
    await put(ctx.store, routes=[route], load_balancers=[balancer])

    def served(fast, failed=0):
        return ServedReport(name=f"{backend}:80", durations=[fast, failed], answers={5: failed})

    nodes.served = {"a": served(1000), "b": served(5)}
    await sample(service_id="s1")
    nodes.served = {"a": served(1030, 15), "b": served(20), "new": served(9999)}
    await sample(service_id="s1")
    nodes.served = {"a": served(3), "b": served(20)}  # the first router was restarted
    [series] = await sample(service_id="s1")
    assert known(series.requests_per_s) == [None, 2, 0]
    assert known(series.errors_per_s) == [None, 0.5, 0]
    assert known(series.latency_p95_s) == [None, 0.009, None]


@pytest.mark.parametrize(
    ("counts", "fraction", "expected_s"),
    [([10], 0.5, 0.0025), ([0, 0, 4], 0.5, 0.0175), ([0] * 11 + [3], 0.5, 10.0)],
)
def test_quantiles_are_interpolated_in_their_bucket(counts, fraction, expected_s):
    assert quantile(counts, fraction) == pytest.approx(expected_s)


def test_without_requests_the_rates_are_zero_and_there_is_no_latency():
    assert known(RequestCounts().sample(30)) == [0, 0, None, None]


def test_only_the_last_hour_is_returned_and_a_late_series_is_aligned():
    history, now_ms = TaskHistory(), 499 * 30_000
    for number in range(500):
        samples = {"old": (number, 1), **({"new": (number, 1)} if number >= 498 else {})}
        history.append(number * 30_000, samples, {"old", "new"})
    [old], [new] = (history.read(name, query(now_ms)).series for name in ("old", "new"))
    assert list(old.cpu_cores) == list(range(379, 500))
    assert known(new.cpu_cores) == [None] * 119 + [498, 499]
    assert not history.read("unknown", query(now_ms)).series
    assert len(history.read("old", query(now_ms, since_ms=1)).at_ms) == limits.SAMPLES_MAX
    [latest] = history.read("old", query(now_ms, latest_only=True)).series
    assert latest.cpu_cores == [499]


def test_a_sample_from_a_wrong_clock_does_not_shift_the_others():
    history = TaskHistory()
    for at_ms, cores in ((1000, 1), (86_400_000, 2), (2000, 3)):
        history.append(at_ms, {"t1": (cores, 1)}, {"t1"})
    found = history.read("t1", query(2000))
    assert (found.at_ms, found.series[0].cpu_cores) == ([1000, 2000], [1, 3])


def test_the_number_of_series_is_bounded(monkeypatch):
    monkeypatch.setattr(limits, "SERIES_MAX", 3)
    history, samples = TaskHistory(), dict.fromkeys("abcde", (1, 1))
    history.append(0, samples, samples)
    assert [name for name in samples if history.read(name, query(0)).series] == ["a", "b", "c"]
