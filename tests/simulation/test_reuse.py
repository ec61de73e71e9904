"""After a crash, a stop, a reboot or an engine restart, a Compose file keeps its containers."""

import asyncio
import contextlib
import inspect

import pytest

from swarmpy.core.container.restarts.offline_restart import OFFLINE_AFTER_MS
from swarmpy.core.model.service import PROBATION_MS
from swarmpy.core.model.task import is_live, restart_count
from swarmpy.core.storage.writers import MountConflict
from swarmpy.errors import SwarmPyError
from swarmpy.manager.health.container_notes import container_notes
from swarmpy.pb.control_pb2 import CreateServiceRequest
from tests.simulation.test_health import DATA, PORT, WRONG_CHECK, Scene
from tests.support.builders import service_spec
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.settled import unfinished_work
from tests.support.simulator.swarm.simulation import Swarm

pytestmark = pytest.mark.slow

BOOT_S = 8
"""Less than a node waits before it starts anything without a leader."""
assert BOOT_S * 1000 < OFFLINE_AFTER_MS


def web(image="web:1", **keys):
    check = {"test": "curl -f localhost", "interval": "3s"}
    usual = {"restart": "always", "ports": [f"{PORT}:80"], "healthcheck": check}
    return {"image": image, **usual, **keys}


def limited(condition, attempts):
    policy = {"condition": condition, "max_attempts": attempts}
    return {"restart": None, "deploy": {"restart_policy": policy}}


class Host(Scene):
    """A swarm of one node."""

    @property
    def host(self):
        return self.swarm.hosts["m1"]

    def served(self):
        ids = {one.task_id for one in self.host.data_plane.reachable(PORT)}
        return ids & {one.task.id for one in self.running()}

    def container(self):
        [only] = self.running()
        return only

    def is_holding(self):
        endpoints = self.host.daemon.running_agent._worker.tables["service_endpoints"]
        return any(one.hold_s for one in endpoints.values())

    def reasons(self):
        return [event.reason for event in self.swarm.newest_view().events]

    async def crash(self):
        self.host.runtime.kill(self.container().task.id, code=1)
        await self.run_for(5)

    async def stop_and_start(self):
        await self.client.stop_services(stack="shop")
        await self.run_for(30)
        await self.client.start_services(stack="shop")
        await self.run_for(5)

    async def stop_engine_cleanly(self):
        self.host.runtime.interrupt(self.container().task.id)
        await self.run_for(5)

    def newest_task(self):
        return max(self.swarm.newest_view().tasks, key=lambda task: task.sequence)

    def exists(self, container):
        return container in self.host.runtime._containers.values()

    async def power_cut(self):
        await self.swarm.crash("m1")
        await self.run_for(120)
        self.swarm.restart("m1")
        await self.run_for(BOOT_S)

    async def reboot(self):
        await self.host.daemon.running_agent.stop_for_shutdown()
        await self.power_cut()

    async def restart_engine(self, for_s=3):
        self.swarm.engine("m1", answers=False)
        self.host.runtime.crash()
        await self.run_for(for_s)
        self.swarm.engine("m1", answers=True)
        await self.run_for(BOOT_S + min(for_s, 30))

    async def restart_engine_slowly(self):
        await self.restart_engine(for_s=120)


def simulated(scenario):
    def test(**parameters):
        async def main(_rng):
            async with Swarm(1, managers=1, workers=0) as swarm:
                scene = Host(swarm)
                await scene.client.taint_node("m1", remove=["dedicated"])
                await scenario(scene, **parameters)
                assert not list(unfinished_work(swarm.stores()["m1"], swarm.hosts["m1"].clock))

        run(main, 1)

    test.__name__ = scenario.__name__
    test.__signature__ = inspect.Signature([*inspect.signature(scenario).parameters.values()][1:])
    return test


@pytest.mark.parametrize("how", ["power_cut", "reboot", "restart_engine", "restart_engine_slowly"])
@simulated
async def test_a_task_starts_again_in_its_own_container(scene, how):
    await scene.deploy(web=web(**DATA) if how == "reboot" else web())
    before = scene.served()
    [task] = scene.swarm.newest_view().tasks
    for count in (1, 2):
        [port] = task.status.ports
        await getattr(scene, how)()
        assert scene.served() == before
        [task] = scene.swarm.newest_view().tasks
        assert restart_count(task) == count
        assert task.status.offline_restarts.earlier_run.ports == [port]
    assert "TaskResumed" in scene.reasons()
    assert not {"TaskFailed", "TaskRestartedOffline"} & set(scene.reasons())
    assert not scene.problems()


@pytest.mark.parametrize("how", ["power_cut", "reboot", "restart_engine"])
@simulated
async def test_requests_wait_while_a_reused_container_starts(scene, how):
    await scene.deploy(web=web())
    await scene.run_for(60)
    scene.container()._configure({"healthy_after_s": 20})
    await getattr(scene, how)()
    assert (scene.served(), scene.is_holding(), scene.problems()) == (set(), True, {})
    await scene.run_for(20)
    assert (len(scene.served()), scene.is_holding()) == (1, False)


@pytest.mark.parametrize("exit_code", [0, 1])
@pytest.mark.parametrize("after_s", [0, 30])
@simulated
async def test_a_container_that_exits_again_is_replaced_without_an_attempt(
    scene, exit_code, after_s
):
    await scene.deploy(web=web(**limited("on-failure", 1)))
    before = scene.served()
    scene.container()._configure({"exit_after_s": after_s, "exit_code": exit_code})
    await scene.reboot()
    await scene.run_for(after_s)
    [replacement] = scene.served()
    assert replacement not in before

    await scene.run_for(60)
    scene.host.runtime.kill(replacement)
    await scene.run_for(5)
    [last] = scene.served()
    scene.host.runtime.kill(last)
    await scene.run_for(5)
    assert not scene.served()


@simulated
async def test_a_container_that_has_stayed_ready_may_complete(scene):
    await scene.deploy(web=web(restart="on-failure"))
    scene.container()._configure({"exit_after_s": 90})
    await scene.power_cut()
    assert scene.served()
    await scene.run_for(90)
    assert not any(map(is_live, scene.swarm.newest_view().tasks))


@pytest.mark.parametrize(("keys", "wait_s"), [({}, 15), (DATA, 610)], ids=["no data", "data"])
@simulated
async def test_an_unhealthy_container_returns_if_a_new_one_is_no_better(scene, keys, wait_s):
    await scene.deploy(web=web(**keys))
    container = scene.container()
    container._configure(WRONG_CHECK)
    scene.script(WRONG_CHECK)
    await scene.power_cut()
    await scene.run_for(wait_s - BOOT_S - 2)
    assert scene.running() == [container]
    await scene.run_for(15)
    [replacement] = scene.running()
    assert replacement is not container
    await scene.run_for(wait_s + 15)
    assert scene.running() == [container]
    await scene.run_for(500)
    assert scene.running() == [container]


@pytest.mark.parametrize("policy", ["never", None])
@simulated
async def test_an_unhealthy_container_stays_if_a_new_one_would_not_help(scene, policy):
    if policy:
        await scene.deploy(web=web(**{"x-swarmpy": {"replace_unhealthy": policy}}))
        scene.container()._configure(WRONG_CHECK)
    else:
        scene.script(WRONG_CHECK)
        await scene.fail(web=web())
    before = scene.running()
    await scene.power_cut()
    await scene.run_for(700)
    assert scene.running() == before


@pytest.mark.parametrize(
    ("keys", "open_ports", "wait_s"),
    [
        ({}, "9", 60),
        (DATA, "9", 600),
        ({"ports": None}, "9", 60),
        ({"ports": [f"{PORT}:80", "8081:81"]}, "80", 60),
    ],
    ids=["published", "with data", "internal", "one of two"],
)
@simulated
async def test_a_container_that_has_lost_a_port_is_replaced(scene, keys, open_ports, wait_s):
    scene.script({"ports": "80,81"})
    await scene.deploy(web=web(healthcheck=None, **keys))
    container = scene.container()
    container._configure({"ports": open_ports})
    await scene.power_cut()
    await scene.run_for(wait_s - BOOT_S - 2)
    assert scene.running() == [container]
    assert not scene.served()
    if wait_s > 60:
        [problem] = scene.problems().values()
        assert "not listening on port 80 since its restart" in problem.cause
    await scene.run_for(15)
    assert scene.container() is not container


@simulated
async def test_a_leader_that_arrives_during_an_inspection_allows_the_reuse(scene):
    await scene.deploy(web=web(**DATA))
    before, runtime = scene.served(), scene.host.runtime
    inspect_at_once = runtime.inspect

    async def inspect_slowly(task_id):
        await asyncio.sleep(5)
        return await inspect_at_once(task_id)

    runtime.inspect = inspect_slowly
    await scene.power_cut()
    await scene.run_for(30)
    assert scene.served() == before


@simulated
async def test_reuse_begins_after_an_update_and_its_probation(scene):
    await scene.deploy(web=web())
    await scene.deploy(web=web("web:2"))
    before = scene.served()
    await scene.restart_engine()
    [replacement] = scene.served()
    assert replacement not in before
    await scene.run_for(PROBATION_MS / 1000)
    await scene.restart_engine()
    assert scene.served() == {replacement}


@simulated
async def test_the_tasks_of_an_unfinished_update_are_replaced(scene):
    deploy = {"update_config": {"order": "start-first"}}
    await scene.deploy(web=web(deploy=deploy))
    slow = {"fake.healthy_after_s": "100"}
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(scene.deploy(web=web(deploy=deploy, environment=slow)), 10)
    before = {one.task.id for one in scene.running()}
    assert len(before) == 2
    await scene.restart_engine()
    assert scene.running()
    assert before.isdisjoint(one.task.id for one in scene.running())


@simulated
async def test_the_setting_restores_new_containers_without_replacing_a_task(scene):
    await scene.deploy(web=web())
    before = scene.served()
    await scene.deploy(web=web(**{"x-swarmpy": {"after_reboot": "replace"}}))
    assert scene.served() == before
    container = scene.container()
    await scene.restart_engine()
    assert scene.container() is not container
    container = scene.container()
    await scene.crash()
    assert scene.container() is not container


@pytest.mark.parametrize("how", ["crash", "stop_and_start", "stop_engine_cleanly"])
@pytest.mark.parametrize("keys", [{}, {"deploy": {"mode": "global"}}, {"volumes": ["/data"]}])
@simulated
async def test_the_next_task_takes_over_the_container(scene, how, keys):
    await scene.deploy(web=web(**keys))
    container = scene.container()
    addresses = list(container.task.addresses)
    for _ in range(8):
        await scene.run_for(60)
        await getattr(scene, how)()
        assert (scene.running(), len(scene.served())) == ([container], 1)
        assert list(container.task.addresses) == addresses
    assert restart_count(scene.newest_task()) == (0 if how == "stop_and_start" else 8)
    assert ("TaskFailed" in scene.reasons()) == (how != "stop_and_start")


@simulated
async def test_a_stopped_container_keeps_its_address_and_is_not_pruned(scene):
    await scene.deploy(web=web())
    container = scene.container()
    await scene.client.stop_services("shop_web")
    await scene.run_for(30)
    await scene.deploy(web=web(), other={"image": "other", "restart": "always", "scale": 3})
    await scene.client.prune()
    await scene.client.start_services("shop_web")
    await scene.run_for(5)
    assert scene.running() == [container]


@pytest.mark.parametrize(
    "flaw",
    [{"exit_after_s": 0, "exit_code": 1}, {"exit_after_s": 0}, {"ports": "9"}],
    ids=["fails", "exits with 0", "does not listen"],
)
@simulated
async def test_a_container_whose_files_prevent_its_start_is_set_aside(scene, flaw):
    await scene.deploy(web=web(healthcheck=None, restart=None))
    old = scene.container()
    old._configure(flaw)
    await scene.crash()
    await scene.run_for(70)
    new = scene.container()
    assert (new is old, len(scene.served())) == (False, 1)
    assert scene.reasons().count("ContainerReplaced") == 1
    view = scene.swarm.newest_view()
    [note] = container_notes(view, view.services)
    assert f"docker cp {old.at(0).container_id[:12]}:" in note.remedy
    for _ in range(8):
        await scene.run_for(60)
        await scene.crash()
    await scene.client.prune()
    assert (scene.running(), scene.exists(old)) == ([new], True)


@pytest.mark.parametrize("how", ["crash", "power_cut"])
@simulated
async def test_it_returns_to_its_container_if_a_new_one_fails_too(scene, how):
    await scene.deploy(web=web(healthcheck=None))
    await scene.run_for(60)
    container = scene.container()
    scene.script({"exit_after_s": 1, "exit_code": 1})  # as if its database were down
    container._image_settings = scene.host.runtime.settings_of(container.spec)
    container._configure(container._image_settings)
    await getattr(scene, how)()
    await scene.run_for(200)
    scene.script({})
    await scene.run_for(125)
    assert scene.running() == [container]
    assert "ContainerReturned" in scene.reasons()


@simulated
async def test_a_stale_file_is_found_although_a_dependency_was_down_too(scene):
    await scene.deploy(web=web(healthcheck=None))
    old, failure = scene.container(), {"exit_after_s": 0, "exit_code": 1}
    scene.script(failure)
    old._configure(dict(failure))
    await scene.crash()
    await scene.run_for(60)
    scene.script({})
    await scene.run_for(500)
    assert (scene.container() is old, scene.exists(old)) == (False, True)


@simulated
async def test_a_crash_during_a_probation_gets_a_new_container_and_a_stop_does_not(scene):
    await scene.deploy(web=web())
    await scene.deploy(web=web("web:2"))
    container = scene.container()
    await scene.stop_and_start()
    assert scene.running() == [container]
    await scene.crash()
    assert scene.container() is not container


SCRIPT = {"image": "seed", "environment": {"fake.exit_after_s": "8"}}


@pytest.mark.parametrize(
    ("keys", "runs_once"),
    [
        ({}, True),
        ({"deploy": {"resources": {"limits": {"memory": "1G"}}}}, True),
        ({"restart": "always"}, False),
        ({"deploy": {"labels": {"team": "shop"}}}, False),
        ({"environment": {"fake.exit_after_s": "8", "fake.ports": "80"}}, False),
        ({"environment": {"fake.exit_after_s": "8", "fake.exit_code": "1"}}, False),
    ],
)
@simulated
async def test_a_script_without_a_restart_key_runs_once(scene, keys, runs_once):
    with contextlib.suppress(SwarmPyError):
        await scene.deploy(seed=SCRIPT | keys)
    await scene.run_for(120)
    assert (scene.host.runtime.starts.total() == 1) == runs_once
    assert not (runs_once and scene.problems())
    await scene.client.stop_services(stack="shop")
    await scene.run_for(30)


@pytest.mark.parametrize(("restart", "runs_once"), [(None, True), ("no", True), ("always", False)])
@simulated
async def test_a_script_in_the_network_of_another_service_runs_once(scene, restart, runs_once):
    with contextlib.suppress(SwarmPyError):
        await scene.deploy(
            web=web(), seed=SCRIPT | {"network_mode": "service:web", "restart": restart}
        )
    await scene.run_for(120)
    [runs] = (count for key, count in scene.host.runtime.starts.items() if key.endswith("/seed"))
    assert (runs == 1) == runs_once
    assert not (runs_once and scene.problems())
    await scene.client.stop_services(stack="shop")
    await scene.run_for(30)


@simulated
async def test_a_script_that_a_reboot_has_interrupted_runs_only_once_more(scene):
    await scene.deploy(seed=SCRIPT | {"environment": {"fake.exit_after_s": "50"}})
    await scene.power_cut()
    await scene.run_for(200)
    assert (scene.host.runtime.starts.total(), scene.running("seed")) == (2, [])


@simulated
async def test_status_reports_a_service_that_is_no_longer_restarted(scene):
    worker = SCRIPT | {"environment": {"fake.exit_after_s": "100"}}
    await scene.deploy(seed=worker | {"restart": "always"})
    await scene.run_for(150)
    before = scene.running("seed")[0].task.id
    await scene.deploy(seed=worker)
    assert scene.running("seed")[0].task.id == before
    await scene.run_for(150)
    [problem] = scene.problems().values()
    assert (problem.reason, "restart: always" in problem.remedy) == ("ServiceCompleted", True)


@simulated
async def test_the_restart_policy_applies(scene):
    await scene.deploy(web=web(restart="no"))
    await scene.reboot()
    assert not scene.running()


@simulated
async def test_a_service_that_no_compose_file_declares_gets_a_new_container(scene):
    request = CreateServiceRequest(spec=service_spec("shop_web", replicas=1))
    await scene.swarm.client().CreateService(request, timeout=15)
    await scene.run_for(10)
    [before] = scene.running()
    await scene.power_cut()
    [after] = scene.running()
    assert after is not before


@simulated
async def test_it_waits_for_another_writer_of_its_data(scene):
    await scene.deploy(web=web(**DATA))
    before, runtime = scene.served(), scene.host.runtime
    conflicts = [MountConflict("earlier", scene.running()[0].task.node_id, "0123", "shop_data")]

    async def mount_conflicts(_task_id):
        return conflicts

    runtime.mount_conflicts = mount_conflicts
    await scene.restart_engine()
    assert not scene.running()
    conflicts.clear()
    await scene.run_for(5)
    assert scene.served() == before


def test_a_worker_starts_only_what_its_leader_still_assigns():
    async def main(_rng):
        async with Swarm(1, managers=1, workers=2) as swarm:
            scene = Scene(swarm)
            deploy = {"placement": {"constraints": ["node.role == worker"]}}
            await scene.deploy(web=web(deploy=deploy), db={"image": "db", "deploy": deploy, **DATA})
            [site], [database] = scene.running(), scene.running("db")
            [name] = (x for x, ids in swarm.running_on().items() if database.task.id in ids)
            assert site.task.node_id == database.task.node_id
            await swarm.crash(name)
            await swarm.run_for(120)
            swarm.restart(name)
            await swarm.run_for(BOOT_S)
            assert (scene.running("db"), database.runs) == ([database], 2)
            assert (len(scene.running()), site.runs) == (1, 1)

    run(main, 1)


def test_a_worker_does_not_start_what_was_stopped_while_it_was_down():
    async def main(_rng):
        async with Swarm(1, managers=1, workers=2) as swarm:
            scene = Scene(swarm)
            deploy = {"placement": {"constraints": ["node.role == worker"]}}
            await scene.deploy(db={"image": "db", "restart": "always", "deploy": deploy, **DATA})
            [database] = scene.running("db")
            [name] = (x for x, ids in swarm.running_on().items() if database.task.id in ids)
            await swarm.crash(name)
            await swarm.run_for(60)
            await scene.client.stop_services(stack="shop")
            swarm.restart(name)
            await swarm.run_for(60)
            assert (scene.running("db"), database.runs) == ([], 1)

    run(main, 1)
