"""The problem NotAnswering, in virtual time."""

import asyncio

import pytest

from swarmpy.manager.health.sampler import MetricSampler
from swarmpy.manager.health.snapshot import take_snapshot
from swarmpy.manager.health.summary import health_of
from swarmpy.pb.control_pb2 import GetIngressResponse
from swarmpy.pb.objects_pb2 import Route
from swarmpy.pb.types_pb2 import PUBLISH_MODE_ROUTED, TASK_STATE_RUNNING
from tests.manager.health.test_history import FakeNodes
from tests.manager.one_manager import leader_context, put
from tests.support import builders


class HungSite(FakeNodes):
    """Two requests wait on one router, and another router has had the latest answer."""

    def __init__(self, ctx):
        super().__init__(ctx)
        self.ctx, self.silent_ids = ctx, []
        self.answered_ms = self.sent_ms = ctx.now_ms

    async def run(self, *, services_only):
        now_ms = self.ctx.now_ms
        waited_s = (now_ms - self.sent_ms) / 1000
        waiting = {"unanswered": [{"sent_ago_s": waited_s, "waited_s": waited_s}] * 2}
        answered = {"answered_ago_s": (now_ms - self.answered_ms) / 1000}
        nodes = [
            {"node_id": node_id, "report": {"pool_answers": [{"name": "web:80", **pool}]}}
            for node_id, pool in (("w1", waiting), ("w2", answered))
            if node_id not in self.silent_ids
        ]
        return GetIngressResponse(nodes=nodes, silent_ids=self.silent_ids)

    async def reasons_after(self, duration_s):
        for _ in range(int(duration_s / 2.5)):
            await self.ctx.clock.advance(2.5)
        return [one.reason for one in health_of(take_snapshot(self.ctx)).problems]


@pytest.fixture
async def site():
    ctx, service = await leader_context(), builders.service()
    service.spec.replicated.replicas = 1
    service.spec.endpoint.ports.add(target=80, mode=PUBLISH_MODE_ROUTED)
    task = builders.task("t1", of=service, slot=1, on="w1", state=TASK_STATE_RUNNING)
    route = Route(id="r1", spec={"name": "r", "backends": [{"service": "web", "port": 80}]})
    nodes = [builders.node("w1"), builders.node("w2")]
    await put(ctx.store, nodes=nodes, services=[service], tasks=[task], routes=[route])
    site = HungSite(ctx)
    sampling = asyncio.create_task(MetricSampler(ctx, site, site).run())
    assert await site.reasons_after(90) == []
    yield site
    assert not sampling.done()
    sampling.cancel()


@pytest.mark.parametrize("end", ["answer", "new task", "no route"])
async def test_a_hang_is_stored_once_within_a_minute_and_ends(site, end):
    site.sent_ms, store = site.ctx.now_ms, site.ctx.store
    assert await site.reasons_after(50) == ["NotAnswering"]
    stored = store.view.services.get("s1")
    assert stored.unanswered_since_ms == site.sent_ms
    assert await site.reasons_after(120) == ["NotAnswering"]
    assert store.view.services.get("s1") == stored
    async with store.update() as tx:
        if end == "answer":
            site.answered_ms = site.ctx.now_ms
        elif end == "new task":
            with tx.tasks.edit("t1") as task:
                task.status.since_ms = site.ctx.now_ms
        else:
            tx.routes.delete("r1")
    assert await site.reasons_after(20) == []


async def test_a_router_that_does_not_report_may_have_the_answers(site):
    site.silent_ids = ["w2"]
    site.sent_ms = site.ctx.now_ms
    assert await site.reasons_after(60) == []
