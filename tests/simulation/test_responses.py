"""A release whose tasks are healthy, but answer with errors."""

import inspect

import pytest

from swarmpy.core.model.task import is_serving
from swarmpy.core.release.history import releases_in
from swarmpy.pb.http_pb2 import PoolAnswers
from swarmpy.pb.monitoring_pb2 import GetHealthRequest
from swarmpy.pb.types_pb2 import FAILURE_ACTION_ROLLBACK, PUBLISH_MODE_ROUTED
from tests.ingress.counting import CountingIngress
from tests.simulation.test_health import Scene
from tests.simulation.test_stack_rollback import deploy
from tests.simulation.test_verdicts import app, names, on, problems, serving, shop
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm

pytestmark = pytest.mark.slow


class Site:
    """The first service has the route, and `status` is what the image web:2 answers."""

    def __init__(self, swarm):
        self.swarm, self.status = swarm, 500

    async def release(self, *services, wait_s=20):
        stack = shop(*services)
        stack.services[0].endpoint.ports.add(target=80, mode=PUBLISH_MODE_ROUTED)
        stack.routes.add(name="shop_site").backends.add(service=services[0].name, port=80)
        stack.networks.add(name="shop_default")
        for spec in stack.services:
            on("m1", spec).task.networks.add(network="shop_default")
        await deploy(self.swarm, stack, wait_s=0)
        await self.send(wait_s)

    async def send(self, seconds):
        ingress = self.swarm.hosts["m1"].ingress
        for _ in range(2 * seconds):
            await self.swarm.run_for(0.5)
            if (images := serving(self.swarm)) and (task_id := ingress.answer("shop.example")[1]):
                ingress.count(task_id, self.status if "web:2" in images else 200)

    def state(self):
        releases = releases_in(self.swarm.newest_view().stack_revisions)
        revisions = sorted(releases, key=lambda row: row.number)
        return *names([revisions[-1].outcome]), *serving(self.swarm)

    async def error_responses(self):
        """Return the text of that problem in `status`, or ""."""
        health = await self.swarm.client().GetHealth(GetHealthRequest(), timeout=15)
        found = (one for one in health.problems if one.reason == "ErrorResponses")
        return "".join(f"{one.cause}; {one.remedy}" for one in found)

    async def hang(self, name):
        """Leave two requests to a service unanswered, and return the text of that problem."""
        for waited_s in range(1, 50):
            waiting = [{"sent_ago_s": waited_s, "waited_s": waited_s}] * 2
            pool = PoolAnswers(name=f"shop_{name}:80", unanswered=waiting)
            self.swarm.hosts["m1"].ingress.pool_answers = [pool]
            await self.swarm.run_for(1)
        health = await self.swarm.client().GetHealth(GetHealthRequest(), timeout=15)
        [problem] = (one for one in health.problems if one.reason == "NotAnswering")
        return f"{problem.cause}; {problem.remedy}"

    def task_id(self, name):
        tasks = filter(is_serving, self.swarm.newest_view().tasks)
        return next(task.id for task in tasks if task.service_name == f"shop_{name}")


def simulated(scenario):
    def test(**parameters):
        async def main(_rng):
            swarm = Swarm(1, managers=1, workers=1)
            for host in swarm.hosts.values():
                host.ingress = CountingIngress()
            async with swarm:
                await scenario(Site(swarm), **parameters)

        run(main, 1)

    test.__signature__ = inspect.Signature([*inspect.signature(scenario).parameters.values()][1:])
    return test


@pytest.mark.parametrize("pause_s", [65, pytest.param(200, marks=pytest.mark.long)])
@simulated
async def test_an_earlier_pause_in_traffic_delays_the_verdict_by_at_most_90_s(site, pause_s):
    await site.release(app(1))
    await site.swarm.run_for(pause_s)
    await site.send(30)
    await site.release(app(2), wait_s=110)
    assert site.state() == ("succeeded", "web:2")
    await site.send(45)
    assert site.state() == ("failed", "web:1")


@pytest.mark.parametrize(
    ("options", "reason"),
    [({"action": FAILURE_ACTION_ROLLBACK}, "RolledBack"), ({"data": True}, "RolloutPaused")],
)
@simulated
async def test_the_previous_version_returns_each_time(site, options, reason):
    await site.release(app(1, **options))
    for _ in range(2):
        await site.release(app(2, **options), wait_s=10)
        assert site.state() == ("succeeded", "web:2")
        await site.send(100)
        assert (site.state(), problems(site.swarm)) == (("failed", "web:1"), [reason])


@pytest.mark.parametrize(
    ("first_status", "expected"), [(500, ("failed", "web:1")), (200, ("succeeded", "web:2"))]
)
@simulated
async def test_a_crash_excuses_errors_only_if_the_version_had_worked(site, first_status, expected):
    await site.release(app(1))
    site.status = first_status
    await site.release(app(2))
    site.swarm.hosts["m1"].runtime.kill(site.task_id("web"))
    site.status = 500
    await site.send(100)
    assert site.state() == expected


@simulated
async def test_the_errors_before_a_replica_crashed_are_no_evidence(site):
    await site.release(app(1, replicas=2), wait_s=40)
    await site.release(app(2, replicas=2), wait_s=45)
    site.swarm.hosts["m1"].runtime.kill(site.task_id("web"))
    await site.send(25)
    assert site.state() == ("succeeded", "web:2", "web:2")
    await site.send(45)
    assert site.state() == ("failed", "web:1", "web:1")


@pytest.mark.parametrize("is_declared", [True, False])
@simulated
async def test_a_service_behind_an_unchanged_proxy_fails(site, is_declared):
    proxy = app(1, name="nginx")
    if is_declared:
        proxy.depends_on.add(service="shop_web")
    await site.release(proxy, app(1), app(1, name="worker"))
    await site.release(proxy, app(2), app(2, name="worker"), wait_s=60)
    assert site.state() == ("failed", "web:1")
    assert serving(site.swarm, "worker") == ["worker:2" if is_declared else "worker:1"]


@pytest.mark.parametrize("has_crashed", [False, True])
@simulated
async def test_a_version_that_changed_its_data_keeps_running_and_can_recover(site, has_crashed):
    await site.release(app(1, data=True))
    await site.release(app(2, data=True), wait_s=10)
    if has_crashed:
        site.swarm.hosts["m1"].runtime.kill(site.task_id("web"))
    await site.send(10)
    task_id = site.task_id("web")
    site.swarm.hosts["m1"].runtime.files_at(task_id, "/data")["db"] = b"converted"
    await site.send(90)
    assert site.state() == ("failed", "web:2")
    health = await site.swarm.client().GetHealth(GetHealthRequest(), timeout=15)
    [paused] = (one.cause for one in health.problems if one.reason == "RolloutPaused")
    assert "[StaysDown]" in paused
    assert "stays down" not in paused
    site.status = 200
    await site.send(60)
    assert (site.state(), problems(site.swarm)) == (("succeeded", "web:2"), [])
    assert site.task_id("web") == task_id


@pytest.mark.parametrize("cause", ["dependency", "node", "maintenance", "later", "key"])
@simulated
async def test_errors_with_another_cause_are_only_a_problem(site, cause):
    new, database = app(2), app(1, name="db")
    new.update.ignore_responses = cause == "key"
    site.status = {"maintenance": 503, "later": 200}.get(cause, 500)
    await site.release(app(1), database)
    await site.release(new, database, wait_s=10)
    if cause == "dependency":
        site.swarm.hosts["m1"].runtime.kill(site.task_id("db"))
    elif cause == "node":
        await site.swarm.crash("w1")
    elif cause == "later":
        site.status = 500
    await site.send(100)
    assert site.state() == ("succeeded", "web:2")
    [web] = site.swarm.newest_view().services.by("name", "shop_web")
    assert web.error_responses.errors == web.error_responses.requests > 0


def unjudged(version, **options):
    spec = app(version, **options)
    spec.update.ignore_responses = True
    return spec


@pytest.mark.parametrize("is_behind_proxy", [False, True])
@simulated
async def test_errors_name_their_deployment_and_end_with_its_rollback(site, is_behind_proxy):
    proxy = [unjudged(1, name="nginx")] if is_behind_proxy else []
    await site.release(*proxy, unjudged(1))
    await site.release(*proxy, unjudged(2), wait_s=70)
    text = await site.error_responses()
    assert "revision 2" in text
    assert "swarmpy stack rollback shop" in text
    await Scene(site.swarm).client.rollback_stack("shop")
    await site.swarm.run_for(50)  # without any request
    assert await site.error_responses() == ""


@pytest.mark.parametrize("data", ["its own", "a database"])
@simulated
async def test_errors_advise_no_rollback_onto_data_that_may_be_migrated(site, data):
    database = [app(1, name="db", data=True)] if data == "a database" else []
    await site.release(unjudged(1, data=not database), *database)
    await site.release(unjudged(2, data=not database), *database, wait_s=70)
    text = await site.error_responses()
    assert "revision 2" in text
    assert "rollback" not in text


@pytest.mark.parametrize("data", [False, True])
@simulated
async def test_a_hang_on_probation_names_its_deployment_instead_of_a_restart(site, data):
    await site.release(app(1, data=data))
    await site.release(app(2, data=data), wait_s=0)
    await site.swarm.run_for(15)
    text = await site.hang("web")
    assert "revision 2" in text
    assert "restart" not in text
    assert ("swarmpy stack rollback shop" in text) != data


@simulated
async def test_a_later_hang_names_the_needed_services_and_no_deployment(site):
    site.status = 200
    for version in (1, 2):
        proxy = app(version, name="nginx")
        proxy.depends_on.add(service="shop_web")
        await site.release(proxy, app(1))
    await site.swarm.run_for(700)
    text = await site.hang("nginx")
    assert "(shop_web)" in text
    assert "swarmpy service restart shop_nginx" in text
    assert "revision" not in text


@simulated
async def test_errors_after_a_rollback_advise_no_other(site):
    await site.release(unjudged(1))
    await site.release(unjudged(2), wait_s=0)
    site.status = 200
    await site.send(20)
    await site.release(unjudged(3))
    await Scene(site.swarm).client.rollback_stack("shop")
    site.status = 500
    await site.send(90)
    text = await site.error_responses()
    assert "revision 4" in text
    assert "rollback" not in text


@simulated
async def test_errors_after_a_good_start_name_no_deployment(site):
    site.status = 200
    await site.release(app(1))
    await site.release(app(2), wait_s=60)
    site.status = 500
    await site.send(70)
    text = await site.error_responses()
    assert "5xx" in text
    assert "revision" not in text
    assert "rollback" not in text


@pytest.mark.parametrize(("before_s", "image"), [(1, "web:2"), (4, "web:1")])
@simulated
async def test_a_handful_of_successes_is_no_baseline(site, before_s, image):
    await site.release(app(1), wait_s=0)
    await site.swarm.run_for(6)
    await site.send(before_s)
    await site.release(app(2), wait_s=70)
    assert serving(site.swarm) == [image]


@simulated
async def test_a_new_leader_continues_the_verdict(site):
    await site.release(app(1))
    await site.release(app(2), wait_s=10)
    await site.swarm.stop("m1")
    site.swarm.restart("m1")
    await site.swarm.run_for(3)
    await site.send(70)
    assert site.state() == ("failed", "web:1")


@simulated
async def test_events_explain_an_outage_of_a_quiet_site_across_a_change_of_leader(site):
    def events():
        rows = site.swarm.newest_view().events
        return [(row.reason, row.problem, row.object_name) for row in rows if row.problem]

    await site.release(app(1), wait_s=0)
    await site.swarm.run_for(20)
    await site.release(app(2), wait_s=80)
    await site.swarm.stop("m1")
    site.swarm.restart("m1")
    await site.swarm.run_for(150)
    assert events() == [("ProblemStarted", "ErrorResponses", "shop_web")]
    await site.release(app(3), wait_s=0)
    await site.swarm.run_for(150)
    assert events()[1:] == [("ProblemEnded", "ErrorResponses", "shop_web")]
