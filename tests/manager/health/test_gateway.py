"""The problems BadGateway and ErrorResponses, in virtual time."""

import asyncio

import pytest

from swarmpy.core.routes.reports.stats import merge_reports
from swarmpy.manager.health.sampler import MetricSampler
from swarmpy.manager.health.snapshot import take_snapshot
from swarmpy.manager.health.summary import health_of
from swarmpy.pb import http_pb2 as http
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL, SEVERITY_WARNING
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_UPDATING, Route
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN, PUBLISH_MODE_ROUTED, TASK_STATE_RUNNING
from tests.manager.health.test_history import FakeNodes
from tests.manager.one_manager import leader_context, put
from tests.support import builders

INVALID = {"answers": {5: 1}, "local_replies": {http.GATEWAY_ERROR_INVALID_RESPONSE: 1}}
DROPPED = {"answers": {5: 1}, "local_replies": {http.GATEWAY_ERROR_DROPPED: 1}}
REFUSED = {"answers": {5: 1}, "local_replies": {http.GATEWAY_ERROR_REFUSED: 1}}
TIMEOUT = {"answers": {5: 1}, "local_replies": {http.GATEWAY_ERROR_UNSPECIFIED: 1}}
OK, OWN_ERROR = {"answers": {2: 1}}, {"answers": {5: 1}}


class Site(FakeNodes):
    def now_ms(self):
        return self._ctx.now_ms

    def problems(self):
        return health_of(take_snapshot(self._ctx)).problems

    async def send(self, seconds, **by_router):
        """Count these outcomes every 5 s. Return the reasons of the problems that were seen."""
        seen = set()
        for _ in range(seconds // 5):
            for router, outcomes in by_router.items():
                parts = [self.served.get(router, {"name": "web:80"})]
                parts += ({"name": "web:80", "durations": [1], **one} for one in outcomes)
                [self.served[router]] = merge_reports([http.IngressReport(services=parts)]).services
            for _ in range(2):
                await self._ctx.clock.advance(2.5)
            seen.update(one.reason for one in self.problems())
        return seen


@pytest.fixture
async def site():
    ctx, service = await leader_context(), builders.service()
    service.spec.replicated.replicas = 1
    service.spec.endpoint.ports.add(target=80, mode=PUBLISH_MODE_ROUTED)
    task = builders.task("t1", of=service, slot=1, on="w1", state=TASK_STATE_RUNNING)
    route = Route(id="r1", spec={"name": "r", "backends": [{"service": "web", "port": 80}]})
    nodes = [builders.node("w1"), builders.node("w2")]
    await put(ctx.store, nodes=nodes, services=[service], tasks=[task], routes=[route])
    site = Site(ctx)
    site.store = ctx.store
    sampling = asyncio.create_task(MetricSampler(ctx, site, site).run())
    await site.send(60, w1=[], w2=[])
    yield site
    assert not sampling.done()
    sampling.cancel()


@pytest.mark.parametrize("healthy_s", [0, 5, 25])
@pytest.mark.parametrize(
    ("outcome", "cause"), [(INVALID, "not valid HTTP"), (DROPPED, "close"), (REFUSED, "connect to")]
)
async def test_the_cause_is_named_within_a_minute(site, healthy_s, outcome, cause):
    await site.send(healthy_s, w1=[OK])
    await site.send(50, w1=[outcome], w2=[outcome, TIMEOUT])
    [problem] = site.problems()
    assert (problem.reason, problem.name) == ("BadGateway", "web")
    assert problem.severity == SEVERITY_WARNING
    assert cause in problem.cause


@pytest.mark.parametrize(("afterwards", "reasons"), [([OK], []), ([], ["ErrorResponses"])])
async def test_it_is_stored_once_and_ends_within_a_minute(site, afterwards, reasons):
    await site.send(60, w1=[INVALID])
    stored = site.store.view.services.get("s1")
    assert await site.send(120, w1=[DROPPED, DROPPED]) == {"BadGateway"}
    assert site.store.view.services.get("s1") == stored
    await site.send(45, w1=afterwards)
    assert [one.reason for one in site.problems()] == reasons


@pytest.mark.parametrize(
    "traffic",
    [
        {"w1": [OWN_ERROR] * 5},
        {"w1": [TIMEOUT] * 5},
        {"w1": [INVALID] * 5 + [OK]},
        {"w1": [INVALID] * 5, "w2": [OWN_ERROR]},
    ],
)
async def test_timeouts_and_any_response_of_a_task_are_no_bad_gateway(site, traffic):
    assert await site.send(120, **traffic) == {"ErrorResponses"}


@pytest.mark.parametrize(
    ("traffic", "facts"),
    [
        ([OWN_ERROR] * 4, ("100%", "5xx")),
        ([OWN_ERROR, OK] * 2, ("50%", "5xx")),
        ([OWN_ERROR | {"task_unavailable": 1}] * 4, ("100%", "503")),
    ],
)
async def test_a_lasting_share_of_errors_is_stored_once(site, traffic, facts):
    await site.send(60, w1=[OK] * 4)
    await site.send(50, w1=traffic)
    [problem], stored = site.problems(), site.store.view.services.get("s1")
    assert all(fact in problem.cause for fact in facts)
    await site.send(60, w1=traffic)
    assert site.store.view.services.get("s1") == stored
    await site.send(30, w1=[OK])
    assert not site.problems()


@pytest.mark.parametrize("end", ["success", "version", "route"])
async def test_silence_is_no_recovery(site, end):
    await site.send(60, w1=[OWN_ERROR] * 4)
    await site.send(20, w1=[{"answers": {4: 1}}])
    await site.send(60)
    assert [one.reason for one in site.problems()] == ["ErrorResponses"]
    async with site.store.update() as tx:
        if end == "version":
            with tx.services.edit("s1") as service, tx.tasks.edit("t1") as task:
                service.spec_version = task.spec_version = service.spec_version + 1
        elif end == "route":
            tx.routes.delete("r1")
    await site.send(5, w1=[OK] if end == "success" else [])
    await site.send(20)
    assert not site.problems()


async def test_extra_failing_requests_are_no_problem(site):
    await site.send(60, w1=[OK] * 4)
    assert not await site.send(120, w1=[OK] * 4, w2=[OWN_ERROR] * 20)


@pytest.mark.parametrize("idle_s", [0, 10, 25])
async def test_a_burst_ends_before_a_notification_is_due(site, idle_s):
    await site.send(idle_s)
    await site.send(5, w1=[INVALID] * 100)
    await site.send(45)
    assert not await site.send(60)


async def test_two_failures_are_not_enough(site):
    assert not await site.send(5, w1=[INVALID] * 2) | await site.send(60)


async def test_failures_during_an_update_do_not_count_afterwards(site):
    async with site.store.update() as tx:
        with tx.services.edit("s1") as service:
            service.rollout.state = ROLLOUT_STATE_UPDATING
    assert not await site.send(90, w1=[DROPPED] * 5)
    async with site.store.update() as tx:
        with tx.services.edit("s1") as service:
            service.ClearField("rollout")
        with tx.tasks.edit("t1") as task:
            task.status.since_ms = task.status.readiness_since_ms = site.now_ms()
    assert not await site.send(60)


@pytest.mark.parametrize(
    "status", [{"state": NODE_STATE_DOWN}, {"engine_silence": "no response"}], ids=str
)
async def test_a_problem_of_the_node_replaces_it(site, status):
    assert await site.send(60, w2=[REFUSED]) == {"BadGateway"}
    async with site.store.update() as tx:
        with tx.nodes.edit("w1") as node:
            node.status.MergeFrom(type(node.status)(**status))
    assert "BadGateway" not in await site.send(60, w2=[REFUSED])
    assert site.problems()[0].severity == SEVERITY_CRITICAL
