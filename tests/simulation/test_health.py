"""What happens to the tasks of a Compose file that fail their health check."""

import asyncio
import contextlib
import inspect
from dataclasses import replace

import pytest
import yaml

from swarmpy.client.client import Client
from swarmpy.client.transport.connection import Connection
from swarmpy.errors import RolledBack, Unhealthy
from swarmpy.manager.queries.service_status import service_statuses
from swarmpy.manifest.load import load_stack_text
from swarmpy.pb.types_pb2 import GossipKeyRing
from swarmpy.rpc import call_warnings
from tests.simulation.test_fallback import writes
from tests.simulation.test_verdicts import history
from tests.support.fakes.neighbours import FakeGossip
from tests.support.fakes.network.memory_transport import MemoryTransport
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm import simulation
from tests.support.simulator.swarm.machine import API_PORT
from tests.support.simulator.swarm.settled import unfinished_work

pytestmark = pytest.mark.slow

PORT = 8080
WRONG_CHECK = {"healthy_after_s": 1e9, "unhealthy_after_s": 10}
IMPORTS = {
    "unhealthy_after_s": 10,
    **dict.fromkeys(("healthy_after_s", "listens_after_s", "recovers_after_s"), 900),
}
SHORT_IMPORT = {name: min(value, 60) for name, value in IMPORTS.items()}
DATA = {"volumes": ["data:/data"]}
POD = {"pre_stop": [{"command": ["true"]}]}
with_and_without_leader = pytest.mark.parametrize("has_leader", [True, False])


def service(image="web:1", behavior=None, replicas=1, policy=None, **keys):
    return {
        "image": image,
        "restart": "always",
        "ports": [f"{PORT}:80"] if image.startswith("web") else [],
        "healthcheck": {"test": "curl -f localhost", "interval": "3s"},
        "environment": {f"fake.{name}": str(value) for name, value in (behavior or {}).items()},
        "deploy": {"replicas": replicas, "placement": {"constraints": ["node.role == worker"]}},
        "x-swarmpy": {
            "placement": {"tolerations": [{"operator": "exists"}]},
            **({"replace_unhealthy": policy} if policy else {}),
        },
        **keys,
    }


class Scene:
    def __init__(self, swarm):
        self.swarm = swarm
        self.run_for = swarm.run_for
        self.warnings = []
        transport = MemoryTransport(swarm.network, simulation.PEOPLE, swarm.hosts["m1"].identity)
        self.client = Client(Connection([f"m1:{API_PORT}"], transport.channel))

    async def deploy(self, *, is_old_client=False, **services):
        text = yaml.safe_dump({"services": services, "volumes": {"data": {}}})
        spec = load_stack_text(text, name="shop", deployed={}).spec
        for one in spec.services if is_old_client else ():
            one.ClearField("replace_unhealthy")
        self.warnings.clear()
        with call_warnings.handled_by(self.warnings.append):
            response = await self.client.deploy(spec, rollback_on_failure=True)
            await self.client.wait_done(response)
        await self.run_for(2)

    async def fail(self, **services):
        with pytest.raises(Unhealthy) as failure:
            await self.deploy(**services)
        await self.run_for(2)
        return failure.value

    def _containers(self, name):
        for host in self.swarm.hosts.values():
            for task in host.daemon.running_agent.tasks() if host.is_up else ():
                if task.service_name == f"shop_{name}":
                    yield from host.runtime._task_containers(task.id)

    def running(self, name="web"):
        return [one for one in self._containers(name) if one.is_running(now_s())]

    def runs(self, name="web"):
        return {(one.task.id, one.runs) for one in self.running(name)}

    def served(self):
        """Return the images behind the published port."""
        ids = {one.task_id for one in self.swarm.hosts["w1"].data_plane.reachable(PORT)}
        return sorted(one.spec.image for one in self.running() if one.task.id in ids)

    def hang(self, *containers, for_s=1e9):
        """Let the current run of each container fail its check."""
        for one in containers:
            uptime_s = now_s() - one.started_at
            times = {"unhealthy_after_s": uptime_s, "recovers_after_s": uptime_s + for_s}
            one._configure({**times, "bad_runs": one.runs})
            one.changed.set()

    def script(self, behavior):
        """Set the behavior of the containers that are created from now on."""
        for host in self.swarm.hosts.values():
            host.runtime.settings_of = lambda _spec: behavior

    def problems(self):
        manager = self.swarm.hosts["m1"]
        statuses = service_statuses(self.swarm.newest_view(), int(manager.clock.now() * 1000))
        return {one.reason: one for status in statuses for one in status.problems}

    async def keep_leader(self, has_leader):
        if has_leader:
            return
        gossip = FakeGossip(self.swarm.hosts["w1"].clock)
        await self.swarm.stop("m1")
        for host in self.swarm.hosts.values():
            if host.is_up:
                host.daemon._neighbours.gossip = gossip
                host.daemon._neighbours.set_keys(GossipKeyRing(keys=[{}]))
        await self.run_for(30)


def now_s():
    return asyncio.get_running_loop().time()


def simulated(scenario):
    """Run `scenario(scene, ...)` on a manager and two workers, and check for missed wake-ups."""

    def test(**parameters):
        async def main(_rng):
            async with simulation.Swarm(1, managers=1, workers=2) as swarm:
                await scenario(Scene(swarm), **parameters)
                if swarm.hosts["m1"].is_up:
                    assert not list(unfinished_work(swarm.stores()["m1"], swarm.hosts["m1"].clock))

        run(main, 1)

    test.__name__ = scenario.__name__
    test.__signature__ = inspect.Signature([*inspect.signature(scenario).parameters.values()][1:])
    return test


# --- running tasks


@pytest.mark.parametrize("command", ["old client", "stack rollback", "service rollback", "failure"])
@simulated
async def test_a_spec_from_an_earlier_release_keeps_the_policy(scene, command):
    await scene.deploy(web=service(), is_old_client=True)
    if command == "failure":
        await scene.fail(web=service("web:2", WRONG_CHECK))
    else:
        await scene.deploy(web=service("web:2"))
    if command == "old client":
        await scene.deploy(web=service(), is_old_client=True)
    elif command == "stack rollback":
        await scene.client.rollback_stack("shop")
    elif command == "service rollback":
        await scene.client.rollback("shop_web")
    await scene.run_for(20)
    runs = scene.runs()
    scene.hang(*scene.running())
    await scene.run_for(30)
    assert (scene.served(), scene.runs()) == (["web:1"], runs)


@with_and_without_leader
@simulated
async def test_a_replica_beside_a_healthy_one_is_replaced_after_one_more_check(scene, has_leader):
    await scene.deploy(web=service(replicas=2))
    await scene.keep_leader(has_leader)
    before = scene.runs()
    assert len({one.task.node_id for one in scene.running()}) == 2
    scene.hang(scene.running()[0])
    await scene.run_for(9)
    assert (len(scene.runs()), len(scene.runs() & before)) == (2, 1)


@with_and_without_leader
@simulated
async def test_a_slow_replacement_beside_a_healthy_replica_completes_its_start(scene, has_leader):
    await scene.deploy(web=service(replicas=2))
    await scene.keep_leader(has_leader)
    container, before = scene.running()[0], scene.runs()
    scene.script(SHORT_IMPORT)
    container._configure(SHORT_IMPORT)  # it fails its check now, and a restart in place is slow
    container.changed.set()
    await scene.run_for(20)
    replaced = scene.runs()
    assert len(replaced - before) == 1
    await scene.run_for(70)
    assert (scene.runs(), scene.served()) == (replaced, ["web:1"] * 2)


@pytest.mark.sample(3)
@with_and_without_leader
@pytest.mark.parametrize(
    ("keys", "wait_s"), [({}, 120), (POD, 120), ({"policy": "20s"}, 20), (DATA, 600)]
)
@simulated
async def test_a_hung_server_keeps_its_traffic_until_it_is_replaced(
    scene, has_leader, keys, wait_s
):
    await scene.deploy(web=service(**keys))
    await scene.keep_leader(has_leader)
    before = scene.runs()
    scene.hang(*scene.running())
    await scene.run_for(wait_s - 3)
    assert (scene.runs(), scene.served()) == (before, ["web:1"])
    await scene.run_for(8)
    assert len(scene.runs() - before) == 1


@simulated
async def test_a_pass_restarts_the_wait(scene):
    await scene.deploy(web=service(policy="20s"))
    before = scene.runs()
    for _ in range(2):
        scene.hang(*scene.running(), for_s=15)
        await scene.run_for(10)
        assert list(scene.problems()) == ["Unhealthy"]
        await scene.run_for(7)
        assert not scene.problems()
    assert scene.runs() == before


@pytest.mark.parametrize("keys", [{"policy": "never"}, {"restart": "no"}])
@simulated
async def test_a_task_that_would_not_be_replaced_only_loses_its_traffic(scene, keys):
    await scene.deploy(web=service(replicas=2, **keys))
    before = scene.runs()
    scene.hang(scene.running()[0])
    await scene.run_for(130)
    assert (scene.runs(), scene.served()) == (before, ["web:1"])


@simulated
async def test_a_stack_adopts_the_rule_without_replacing_a_task(scene):
    await scene.deploy(web=service(policy="immediately"))
    before = scene.runs()
    await scene.deploy(web=service())
    scene.hang(*scene.running())
    await scene.run_for(10)
    assert scene.runs() == before
    await scene.deploy(web=service(policy="immediately"))
    assert len(scene.runs() - before) == 1


@with_and_without_leader
@simulated
async def test_replicas_are_replaced_one_at_a_time(scene, has_leader):
    await scene.deploy(web=service(behavior={"healthy_after_s": 15}, replicas=2, policy="10s"))
    await scene.keep_leader(has_leader)
    before = scene.runs()
    scene.hang(*scene.running())
    await scene.run_for(22)
    assert len(scene.runs() & before) == 1
    await scene.run_for(70)
    assert not scene.runs() & before


@pytest.mark.long
@simulated
async def test_a_replacement_that_has_not_helped_is_tried_again_with_a_back_off(scene):
    await scene.deploy(web=service(replicas=2))
    seen = scene.runs()
    scene.script(WRONG_CHECK)
    scene.hang(*scene.running())
    for wait_s, count in ((700, 3), (60, 4), (1150, 4), (60, 5)):
        await scene.run_for(wait_s)
        seen |= scene.runs()
        assert (len(seen), scene.served()) == (count, ["web:1"] * 2)


@pytest.mark.sample(2)
@with_and_without_leader
@pytest.mark.parametrize("keys", [{"depends_on": ["db"]}, {"command": "serve mysql://db/shop"}])
@simulated
async def test_the_wait_begins_when_the_dependencies_are_available(scene, has_leader, keys):
    await scene.deploy(web=service(policy="20s", **keys), db=service("db:1"))
    await scene.keep_leader(has_leader)
    before = scene.runs()
    scene.hang(*scene.running("db"), for_s=40)
    scene.hang(*scene.running())
    await scene.run_for(57)
    assert scene.runs() == before
    await scene.run_for(8)
    assert len(scene.runs() - before) == 1


@simulated
async def test_services_that_name_each_other_do_not_wait_for_each_other(scene):
    calls = {"api": "auth", "auth": "mail", "mail": "api"}
    await scene.deploy(
        **{name: service(name, policy="5s", command=f"call {to}") for name, to in calls.items()}
    )
    before = scene.runs("api")
    scene.hang(*(one for name in calls for one in scene.running(name)))
    await scene.run_for(10)
    assert len(scene.runs("api") - before) == 1


@with_and_without_leader
@simulated
async def test_nothing_is_stopped_on_a_full_disk(scene, has_leader):
    await scene.deploy(web=service(policy="20s"))
    await scene.keep_leader(has_leader)
    before, [container] = scene.runs(), scene.running()
    runtime = scene.swarm.hosts[container.task.node_id].runtime
    space, runtime.space = runtime.space, replace(runtime.space, free_bytes=0)
    scene.hang(container)
    await scene.run_for(40)
    assert scene.runs() == before
    runtime.space = space
    await scene.run_for(15)
    assert len(scene.runs() - before) == 1


@simulated
async def test_replicas_with_data_get_no_traffic_while_they_are_unhealthy(scene):
    await scene.deploy(web=service(replicas=2, **DATA))
    scene.hang(*scene.running())
    await scene.run_for(5)
    assert (len(scene.runs()), scene.served()) == (2, [])


@pytest.mark.parametrize("keys", [{}, POD])
@with_and_without_leader
@simulated
async def test_a_crash_recovery_is_not_interrupted(scene, has_leader, keys):
    await scene.deploy(web=service(policy="5s", **DATA, **keys))
    await scene.keep_leader(has_leader)
    [container] = scene.running()
    scene.swarm.hosts[container.task.node_id].runtime.kill(container.task.id)
    scene.script(SHORT_IMPORT)
    container._configure(SHORT_IMPORT)
    await scene.run_for(5)
    before = scene.runs()
    await scene.run_for(60)
    assert len(scene.runs() & before) == 1


# --- deployments


def dependent(version=1):
    return service(f"app:{version}", depends_on={"web": {"condition": "service_healthy"}})


@pytest.mark.sample(1)
@pytest.mark.parametrize("is_repeated", [False, True])
@simulated
async def test_a_first_import_ends_and_the_deployment_recovers(scene, is_repeated):
    services = {"web": service(behavior=IMPORTS, **DATA), "app": dependent()}
    await scene.fail(**services)
    assert any("shop_web keeps running" in text for text in scene.warnings)
    before = scene.runs()
    if is_repeated:
        await scene.fail(**services)
    assert (scene.served(), scene.runs("app")) == ([], set())
    await scene.run_for(900)
    assert (scene.runs(), scene.served(), len(scene.runs("app"))) == (before, ["web:1"], 1)
    assert ((await history(scene.client))[-1], scene.problems()) == ("succeeded", {})


@pytest.mark.parametrize("is_removing", [False, pytest.param(True, marks=pytest.mark.long)])
@simulated
async def test_the_others_stay_while_a_new_service_starts_slowly(scene, is_removing):
    unrelated = {"old": service("old:1")} if is_removing else {}
    await scene.deploy(web=service(), **unrelated)
    await scene.fail(web=service("web:2"), wiki=service("wiki:1", SHORT_IMPORT))
    before = scene.runs(), scene.runs("wiki")
    assert scene.served() == ["web:2"]
    await scene.run_for(70)
    assert (scene.runs(), scene.runs("wiki")) == before
    assert (await history(scene.client), scene.problems()) == (["succeeded"] * 2, {})


@pytest.mark.long
@pytest.mark.parametrize(
    ("keys", "is_dependency"),
    [(DATA, False), ({"ports": ["8090:80"]}, False), ({}, True)],
    ids=["data", "port", "depends_on"],
)
@simulated
async def test_the_others_return_if_the_unhealthy_service_replaces_one(scene, keys, is_dependency):
    def web(api):
        return service(environment={"API": api}, depends_on=[api] if is_dependency else [])

    await scene.deploy(web=web("api"), api=service("api:1", **keys))
    await scene.fail(web=web("backend"), backend=service("api:2", WRONG_CHECK, **keys))
    await scene.run_for(10)
    assert [one.spec.environment["API"] for one in scene.running()] == ["api"]
    assert len(scene.runs("api")) == 1


@pytest.mark.long
@simulated
async def test_the_others_return_if_a_new_service_crashes(scene):
    await scene.deploy(web=service())
    crashes = {"exit_after_s": 8, "exit_code": 1, "healthy_after_s": 1e9}
    await scene.fail(web=service("web:2"), wiki=service("wiki:1", crashes))
    await scene.run_for(10)
    assert scene.served() == ["web:1"]


@simulated
async def test_an_upgrade_that_has_changed_its_data_ends_and_its_dependents_follow(scene):
    writes(scene.swarm)
    await scene.deploy(web=service(**DATA), app=dependent())
    await scene.fail(web=service("web:2", SHORT_IMPORT, **DATA), app=dependent(2))
    assert any("shop_web keeps running" in text for text in scene.warnings)
    before = scene.runs()
    assert [one.spec.image for one in scene.running("app")] == ["app:1"]
    await scene.run_for(70)
    assert (scene.runs(), scene.served()) == (before, ["web:2"])
    assert [one.spec.image for one in scene.running("app")] == ["app:2"]
    assert (await history(scene.client), scene.problems()) == (["succeeded"] * 2, {})


@pytest.mark.parametrize("keys", [{}, DATA, POD, {"replicas": 3}])
@simulated
async def test_a_release_that_is_never_healthy_is_rolled_back_without_a_request(scene, keys):
    await scene.deploy(web=service(**keys), app=dependent())
    for _ in range(2):
        started_s = now_s()
        error = await scene.fail(web=service("web:2", WRONG_CHECK, **keys), app=dependent(2))
        assert isinstance(error, RolledBack)
        assert "curl -f localhost" in error.message
        assert now_s() - started_s < 20
        assert set(scene.served()) == {"web:1"}
    tables = scene.swarm.hosts["w1"].data_plane.tables
    routed = {one.task_id for table in tables for ends in table.endpoints.values() for one in ends}
    tasks = scene.swarm.newest_view().tasks
    assert {task.spec.containers[0].image for task in tasks if task.id in routed} == {"web:1"}


@pytest.mark.parametrize("keys", [{}, DATA, POD])
@simulated
async def test_a_wrongly_checked_site_serves_and_can_be_updated(scene, keys):
    await scene.fail(web=service("web:1", WRONG_CHECK, **keys))
    assert scene.served() == ["web:1"]
    assert "curl -f localhost" in scene.problems()["Unhealthy"].cause

    [container] = scene.running()
    scene.swarm.hosts[container.task.node_id].runtime.kill(container.task.id)
    await scene.run_for(3)
    assert scene.served() == ["web:1"]
    await scene.run_for(30)

    crashes = {**WRONG_CHECK, "exit_after_s": 2, "exit_code": 1}
    for version in (1, 2):
        assert isinstance(await scene.fail(web=service("web:bad", crashes, **keys)), RolledBack)
        assert scene.served() == [f"web:{version}"]
        await scene.deploy(web=service(f"web:{version + 1}", WRONG_CHECK, **keys))
        await scene.run_for(15)
        assert (scene.served(), list(scene.problems())) == ([f"web:{version + 1}"], ["Unhealthy"])

    other_check = {"healthcheck": {"test": "wget localhost"}}
    await scene.fail(web=service("web:4", WRONG_CHECK, **keys, **other_check))
    assert scene.served() == ["web:3"]
    await scene.deploy(web=service("web:5", **keys, **other_check))
    assert (scene.served(), scene.problems()) == (["web:5"], {})


@pytest.mark.parametrize("keys", [{}, DATA])
@simulated
async def test_a_wrongly_checked_worker_fails_only_its_first_deployment(scene, keys):
    worker = service("worker:1", WRONG_CHECK, **keys)
    await scene.fail(web=service(), worker=worker)
    for version in (2, 3):
        await scene.deploy(web=service(f"web:{version}"), worker=worker)
    assert (scene.served(), list(scene.problems())) == (["web:3"], ["Unhealthy"])


@pytest.mark.parametrize("keys", [{}, DATA])
@simulated
async def test_a_removed_service_outlasts_an_unhealthy_successor(scene, keys):
    await scene.deploy(web=service(**keys))
    await scene.fail(site=service("web:2", WRONG_CHECK, **keys))
    await scene.run_for(10)
    assert scene.served() == ["web:1"]


@simulated
async def test_a_release_that_keeps_hanging_fails_its_probation(scene):
    await scene.deploy(web=service())
    await scene.deploy(web=service("web:2", {"unhealthy_after_s": 20}))
    await scene.run_for(170)
    assert scene.served() == ["web:1"]


@pytest.mark.sample(1)
@pytest.mark.parametrize("is_update", [True, False])
@simulated
async def test_a_start_gets_the_time_that_its_check_allows(scene, is_update):
    check = {"healthcheck": {"test": "true", "start_period": "30m"}}
    if is_update:
        await scene.deploy(web=service(**check), app=dependent())
    await scene.deploy(web=service("web:2", {"healthy_after_s": 680}, **check), app=dependent(2))
    assert scene.served() == ["web:2"]


@pytest.mark.parametrize("is_update", [True, False])
@simulated
async def test_a_failure_by_deadline_names_the_setting(scene, is_update):
    if is_update:
        await scene.deploy(web=service())
    slow = service("web:2", {"healthy_after_s": 60})
    slow["x-swarmpy"]["update"] = {"progress_deadline": "10s"}
    assert "x-swarmpy.update.progress_deadline" in (await scene.fail(web=slow)).message


@pytest.mark.parametrize("order", ["stop-first", "start-first"])
@simulated
async def test_a_rollback_returns_to_a_version_whose_check_was_ignored(scene, order):
    keys = {"deploy": {"update_config": {"order": order}, "rollback_config": {"order": order}}}
    await scene.fail(web=service("web:1", WRONG_CHECK, **keys))
    await scene.deploy(web=service("web:2", WRONG_CHECK, **keys))
    await scene.deploy(web=service("web:3", healthcheck={"test": "wget localhost"}, **keys))
    await scene.client.wait_done(await scene.client.rollback_stack("shop"))
    await scene.run_for(15)
    assert scene.served() == ["web:2"]


@simulated
async def test_a_long_start_period_does_not_keep_traffic_from_a_server_that_listens(scene):
    await scene.deploy(web=service(healthcheck={"test": "probe", "start_period": "30m"}))
    [container] = scene.running()
    scene.script({"healthy_after_s": 1e9})
    scene.swarm.hosts[container.task.node_id].runtime.kill(container.task.id)
    await scene.run_for(55)
    assert scene.served() == []
    await scene.run_for(15)
    assert scene.served() == ["web:1"]
    assert "probe" in scene.problems()["Unhealthy"].cause


@simulated
async def test_a_dependency_without_replicas_is_unavailable(scene):
    await scene.deploy(web=service(policy="5s", depends_on=["db"]), db=service("db:1"))
    before = scene.runs()
    await scene.client.scale("shop_db", 0)
    scene.hang(*scene.running())
    await scene.run_for(15)
    assert scene.runs() == before


@simulated
async def test_a_repeated_deployment_says_that_an_import_without_ports_keeps_running(scene):
    for _ in range(2):
        await scene.fail(web=service(behavior=IMPORTS, ports=[], **DATA), app=dependent())
        assert any("shop_web keeps running" in text for text in scene.warnings)


@simulated
async def test_an_unhealthy_task_of_a_failed_rollback_gets_the_traffic(scene):
    await scene.deploy(web=service())
    await scene.run_for(65)
    await scene.deploy(web=service("web:2"))
    scene.script(WRONG_CHECK)
    with pytest.raises(Unhealthy):
        await scene.client.wait_done(await scene.client.rollback_stack("shop"))
    await scene.run_for(5)
    assert scene.served() == ["web:1"]


@pytest.mark.parametrize("image", ["web:1", "web:2"], ids=["repeated", "changed"])
@simulated
async def test_a_slow_start_continues_if_no_version_has_worked(scene, image):
    await scene.fail(web=service(behavior=SHORT_IMPORT, replicas=2))
    runs = scene.runs()
    with contextlib.suppress(Unhealthy):
        await scene.deploy(web=service(image, SHORT_IMPORT, replicas=2))
    await scene.run_for(55)
    assert image in scene.served()
    assert (scene.runs() == runs) == (image == "web:1")
