"""An update stops a task only if its successor has a node, its bind sources and its devices."""

from dataclasses import replace

import pytest

from swarmpy.core.model.task import is_serving
from swarmpy.errors import TimedOut
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_COMPLETED as COMPLETED
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_PAUSED as PAUSED
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_UPDATING as UPDATING
from swarmpy.pb.objects_pb2 import NodeFault
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED, StackSpec, VolumeSpec
from swarmpy.pb.types_pb2 import (
    FAILURE_ACTION_CONTINUE,
    MOUNT_TYPE_BIND,
    PUBLISH_MODE_HOST,
    UPDATE_ORDER_START_FIRST,
    UpdateConfig,
)
from tests.simulation.test_health import Scene
from tests.support.builders import service_spec, task_spec
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm

pytestmark = pytest.mark.slow

START_FIRST = {"order": UPDATE_ORDER_START_FIRST}


def app(version, name="web", *, on="", cpus=0, port=0, data=False, replicas=1, **update):
    """Each node has 4 cpus."""
    task = task_spec(f"app:{version}", cpus=cpus, constraints=[f"node.id == {on}"] if on else [])
    if data:
        task.containers[0].mounts.add(source="s_data", target="/data")
    spec = service_spec(f"s_{name}", replicas=replicas, task=task)
    if port:
        spec.endpoint.ports.add(target=80, published=port, mode=PUBLISH_MODE_HOST)
    if update:
        spec.update.CopyFrom(UpdateConfig(**update))
    return spec


class Site:
    def __init__(self, swarm):
        self.swarm = swarm

    async def deploy(self, *services, wait_s=8, dry_run=False, **volume):
        spec = StackSpec(name="s", services=services, volumes=[VolumeSpec(name="s_data", **volume)])
        request = api.DeployStackRequest(spec=spec, dry_run=dry_run)
        response = await self.swarm.client().DeployStack(request, timeout=15)
        await self.swarm.run_for(0 if dry_run else wait_s)
        return response

    def rollout(self, name="web"):
        return self.swarm.newest_view().services.resolve(f"s_{name}").rollout

    def serving(self, name="web"):
        tasks = filter(is_serving, self.swarm.newest_view().tasks)
        return {task.id: task.node_id for task in tasks if task.service_name == f"s_{name}"}

    async def completes(self, name="web", min_serving=0):
        def is_done():
            assert len(self.serving(name)) >= min_serving
            return self.rollout(name).state == COMPLETED

        await self.swarm.until(is_done, 60, "the update completes")
        assert not self.rollout(name).unplaceable


def simulate(scenario):
    """Tasks can run on m1 and w1; w2 is tainted."""

    async def main(_rng):
        async with Swarm(1, managers=1, workers=2) as swarm:
            await scenario(Site(swarm))

    run(main, 1)


NO_NODE = {
    "resources": ({}, {"cpus": 64}, "64.0 cpus"),
    "start-first": (START_FIRST, {"cpus": 64}, "64.0 cpus"),
    "global": ({"replicas": None}, {"cpus": 64}, "64.0 cpus"),
    "constraint": ({}, {"on": "nowhere"}, "nowhere"),
    "constraint with a volume": ({"data": True}, {"on": "nowhere"}, "nowhere"),
    "resources with a volume": ({"data": True}, {"cpus": 64}, "64.0 cpus"),
    "no unavailability": (
        {"on": "w1", "port": 80, "max_surge": {"count": 1}, "max_unavailable": {"count": 0}},
        {},
        "host port",
    ),
}


@pytest.mark.parametrize(("both", "new", "reason"), NO_NODE.values(), ids=NO_NODE)
def test_an_update_without_a_node_fails_while_the_old_task_serves(both, new, reason):
    async def scenario(site):
        await site.deploy(app(1, **both))
        old = site.serving()
        await site.deploy(app(2, **both, **new), wait_s=3)
        assert (site.rollout().state, reason in site.rollout().unplaceable) == (UPDATING, True)
        await site.swarm.run_for(4)
        assert (site.rollout().state, reason in site.rollout().unplaceable) == (PAUSED, True)
        assert site.serving() == old != {}

    simulate(scenario)


def test_with_failure_action_continue_an_update_goes_on_once_it_has_a_node():
    async def scenario(site):
        options = {"on": "w1", "cpus": 1, "failure_action": FAILURE_ACTION_CONTINUE}
        await site.deploy(app(1, **options), app(1, "other", on="w1", cpus=3))
        old = site.serving()
        new = app(2, **options | {"cpus": 2})
        await site.deploy(new, app(1, "other", on="w1", cpus=3), wait_s=12)
        assert (site.rollout().state, site.serving()) == (PAUSED, old)
        assert "cpus" in site.rollout().unplaceable
        request = api.RemoveServiceRequest(service="s_other")
        await site.swarm.client().RemoveService(request, timeout=15)
        await site.completes()

    simulate(scenario)


def test_an_update_of_a_service_that_never_had_a_node_fails_too():
    async def scenario(site):
        await site.deploy(app(1, cpus=64))
        await site.deploy(app(2, cpus=32))
        assert (site.rollout().state, "32.0 cpus" in site.rollout().unplaceable) == (PAUSED, True)

    simulate(scenario)


@pytest.mark.parametrize("data", [False, True])
def test_an_update_waits_for_an_unreachable_node(data):
    async def scenario(site):
        await site.deploy(app(1, on="m1", data=data))
        old = site.serving()
        await site.swarm.crash("w1")
        await site.swarm.run_for(40)
        await site.deploy(app(2, on="w1", data=data), wait_s=30)
        assert (site.rollout().state, site.serving()) == (UPDATING, old)
        site.swarm.restart("w1")
        await site.completes()

    simulate(scenario)


def test_the_wait_for_an_unreachable_node_ends_at_the_progress_deadline():
    async def scenario(site):
        await site.deploy(app(1, on="m1"))
        await site.swarm.crash("w1")
        await site.swarm.run_for(40)
        await site.deploy(app(2, on="w1", progress_deadline_s=20), wait_s=27)
        assert (site.rollout().state, len(site.serving())) == (PAUSED, 1)
        assert site.rollout().unplaceable

    simulate(scenario)


@pytest.mark.parametrize("shape", [{"port": 80}, {"cpus": 3}], ids=str)
@pytest.mark.parametrize("update", [START_FIRST, {"max_surge": {"ratio": 1.0}}], ids=str)
def test_start_first_stops_one_task_at_a_time_if_only_that_is_in_the_way(shape, update):
    async def scenario(site):
        await site.deploy(app(1, replicas=2, **shape, **update))
        new = app(2, replicas=2, **shape, **update)
        [forecast] = (await site.deploy(new, dry_run=True)).forecasts
        assert (forecast.stops_first, dict(forecast.nodes)) == (True, {"m1": 1, "w1": 1})
        await site.deploy(new, wait_s=0)
        await site.completes(min_serving=1)

    simulate(scenario)


@pytest.mark.parametrize(
    "shape", [{}, START_FIRST, {"port": 80}, {"cpus": 3}, {"port": 80, **START_FIRST}], ids=str
)
def test_the_plan_names_the_node_of_the_new_task(shape):
    async def scenario(site):
        await site.deploy(app(1, **shape))
        old = site.serving()
        [forecast] = (await site.deploy(app(2, **shape), dry_run=True)).forecasts
        await site.deploy(app(2, **shape), wait_s=0)
        await site.completes()
        assert (list(forecast.nodes), forecast.stops_first) == ([*site.serving().values()], False)
        if shape == {"port": 80}:
            assert list(forecast.nodes) == list(old.values())

    simulate(scenario)


def test_services_exchange_their_host_ports():
    async def scenario(site):
        await site.deploy(app(1, on="w1", port=80), app(1, "api", on="w1", port=81))
        await site.deploy(app(2, on="w1", port=81), app(2, "api", on="w1", port=80), wait_s=0)
        await site.completes()
        await site.completes("api")

    simulate(scenario)


def test_an_update_waits_for_the_resources_that_another_update_releases():
    async def scenario(site):
        slow = {"on": "w1", "replicas": 2, "delay_s": 15}
        await site.deploy(app(1, on="w1"), app(1, "api", cpus=2, **slow))
        await site.deploy(app(2, on="w1", cpus=3), app(2, "api", **slow), wait_s=10)
        assert site.rollout().unplaceable
        await site.completes()

    simulate(scenario)


def test_preemption_counts_as_room():
    async def scenario(site):
        filler, urgent = app(1, "api", on="w1", cpus=3), app(2, on="w1", cpus=3)
        urgent.task.priority = 10
        await site.deploy(app(1, on="w1"), filler)
        await site.deploy(urgent, filler, wait_s=0)
        await site.completes()

    simulate(scenario)


@pytest.mark.parametrize("volume", [{}, {"scope": VOLUME_SCOPE_PINNED}], ids=["plain", "pinned"])
def test_a_volume_moves_to_a_node_with_room_unless_it_is_pinned(volume):
    async def scenario(site):
        await site.deploy(app(1, data=True), **volume)
        old = site.serving()
        filler = app(1, "api", on=next(iter(old.values())), cpus=3)
        await site.deploy(app(1, data=True), filler, **volume)
        plan = await site.deploy(app(2, data=True, cpus=3), filler, dry_run=True, **volume)
        assert ("its volume moves there" in plan.forecasts[0].reason) == (not volume)
        await site.deploy(app(2, data=True, cpus=3), filler, wait_s=20, **volume)
        assert site.rollout().state == (PAUSED if volume else COMPLETED)
        [node] = site.serving().values()
        assert (node in old.values()) == bool(volume)

    simulate(scenario)


@pytest.mark.parametrize("kind", ["bind mount source", "device"])
def test_a_service_update_with_a_missing_path_fails_while_the_old_task_serves(kind):
    async def scenario(site):
        for host in site.swarm.hosts.values():
            host.runtime.has_other_paths = False
        await site.deploy(app(1))
        old, spec = site.serving(), app(2)
        if kind == "device":
            spec.task.containers[0].devices.append("/dev/typo")
        else:
            spec.task.containers[0].mounts.add(type=MOUNT_TYPE_BIND, source="/typo", target="/c")
        request = api.UpdateServiceRequest(service="s_web", spec=spec)
        await site.swarm.client().UpdateService(request, timeout=15)
        await site.swarm.run_for(2)
        assert (site.rollout().state, site.serving()) == (PAUSED, old)
        assert kind in site.rollout().message

    simulate(scenario)


@pytest.mark.parametrize("is_pod", [False, True])
def test_a_node_that_cannot_start_tasks_gets_none_and_keeps_those_that_work(is_pod):
    def pinned(version):
        spec = app(version, on="w1")
        if is_pod:
            spec.task.pod.SetInParent()
        return spec

    async def scenario(site):
        await site.deploy(pinned(1))
        working, faults = (
            site.serving(),
            [NodeFault(reason="X", remedy="repair it", blocks_tasks=True)],
        )
        site.swarm.hosts["w1"].faults = faults
        await site.swarm.run_for(11)

        await site.deploy(pinned(2), app(1, "other", replicas=4), wait_s=20)
        assert site.serving() == working
        assert "w1: repair it" in site.rollout().unplaceable
        assert list(site.serving("other").values()) == ["m1"] * 4

        faults.clear()
        await site.completes()
        assert site.serving().keys().isdisjoint(working)

    simulate(scenario)


def test_the_progress_and_the_timeout_of_a_deployment_name_the_full_disk():
    async def scenario(site):
        client = Scene(site.swarm).client
        await site.deploy(app(1, on="m1"))
        runtime = site.swarm.hosts["m1"].runtime
        runtime.space = replace(runtime.space, free_bytes=1000)
        await site.swarm.run_for(120)
        response = await site.deploy(app(2, on="m1"), wait_s=0)
        phases = []

        async def follow():
            async for progress in client.wait(response, timeout_s=30):
                phases.extend(service.phase for service in progress.services)

        with pytest.raises(TimedOut, match="free up disk space on m1"):
            await follow()
        assert "free up disk space on m1" in phases[-1]

    simulate(scenario)
