"""Stateful services in a simulated swarm keep their names and data, and never run a name twice."""

import random

import pytest

from swarmpy.core.model.task import occupies_slot
from swarmpy.pb.control_pb2 import (
    CreateServiceRequest,
    ExplainRequest,
    ListTasksRequest,
    ListVolumesRequest,
    RemoveNodeRequest,
    RemoveServiceRequest,
    RemoveVolumeRequest,
    ScaleServiceRequest,
    UpdateNodeRequest,
)
from swarmpy.pb.objects_pb2 import Task, Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_SLOT, VolumeSpec
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_ACTIVE,
    AVAILABILITY_DRAIN,
    TASK_STATE_RUNNING,
)
from swarmpy.store.view import View
from tests.simulation.test_scenarios import run_scenario, running, until_running
from tests.support.builders import service, stateful_spec, task
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.one_at_a_time import (
    DATA,
    away_from_volumes,
    declare_data,
    twice_by_name,
)
from tests.support.simulator.swarm.simulation import Swarm


async def create(swarm: Swarm, replicas: int, *, with_data: bool) -> None:
    leader = swarm.leader()
    assert leader is not None
    spec = stateful_spec("db", replicas=replicas)
    if with_data:
        await declare_data(swarm.stores()[leader.name])
        spec.task.containers[0].mounts.add(source=DATA, target="/data")
    await swarm.client().CreateService(CreateServiceRequest(spec=spec), timeout=15)
    await until_running(swarm, replicas, within_s=10)


async def tasks(swarm: Swarm) -> dict[str, Task]:
    """Return name -> the task that currently occupies that slot."""
    response = await swarm.client().ListTasks(ListTasksRequest(service="db"), timeout=15)
    return {one.name: one for one in response.tasks if occupies_slot(one)}


async def volume_nodes(swarm: Swarm) -> dict[str, list[str]]:
    response = await swarm.client().ListVolumes(ListVolumesRequest(), timeout=15)
    rows = [one.volume for one in response.volumes]
    return {row.spec.name: list(row.node_ids) for row in rows if row.service_id}


async def worker_with_a_task(swarm: Swarm) -> Task:
    return next(one for one in (await tasks(swarm)).values() if one.node_id.startswith("w"))


@pytest.mark.slow
def test_a_task_restarts_on_its_volume_when_its_host_returns() -> None:
    async def scenario(swarm: Swarm) -> None:
        await create(swarm, 4, with_data=True)
        before = await volume_nodes(swarm)
        victim = await worker_with_a_task(swarm)
        await swarm.crash(victim.node_id)
        await swarm.run_for(30)
        assert len(running(swarm)) == 3, "no other node has its data"
        swarm.restart(victim.node_id)
        await until_running(swarm, 4, within_s=20)
        assert await volume_nodes(swarm) == before

    run_scenario(scenario)


def test_a_task_without_data_is_rescheduled_only_after_its_node_is_removed() -> None:
    async def scenario(swarm: Swarm) -> None:
        await create(swarm, 4, with_data=False)
        victim = await worker_with_a_task(swarm)
        for other in swarm.hosts:
            if other != victim.node_id:
                swarm.partition(victim.node_id, other)
        await swarm.run_for(30)
        assert victim.id in running(swarm), "it keeps running behind the partition"
        waiting = (await tasks(swarm))[victim.name]
        assert waiting.id != victim.id
        explained = await swarm.client().Explain(ExplainRequest(target=victim.name), timeout=15)
        summary = explained.tasks[0].summary
        assert f"is known to have stopped: start {victim.node_id}" in summary
        await swarm.crash(victim.node_id)
        remove = RemoveNodeRequest(node=victim.node_id, force=True)
        await swarm.client().RemoveNode(remove, timeout=15)
        await until_running(swarm, 4, within_s=5)

    async def main(_rng: random.Random) -> None:
        async with Swarm(1) as swarm:  # no convergence check: the removed node never returns
            await scenario(swarm)

    run(main, 1)


def test_a_task_on_a_drained_node_stops_and_waits_for_the_node() -> None:
    async def scenario(swarm: Swarm) -> None:
        await create(swarm, 4, with_data=True)
        victim = await worker_with_a_task(swarm)
        drain = UpdateNodeRequest(node=victim.node_id, availability=AVAILABILITY_DRAIN)
        await swarm.client().UpdateNode(drain, timeout=15)
        await until_running(swarm, 3, within_s=15)
        await swarm.run_for(5)
        waiting = (await tasks(swarm))[victim.name]
        assert "is drained" in waiting.pending_reason
        active = UpdateNodeRequest(node=victim.node_id, availability=AVAILABILITY_ACTIVE)
        await swarm.client().UpdateNode(active, timeout=15)
        await until_running(swarm, 4, within_s=5)

    run_scenario(scenario)


@pytest.mark.slow
def test_a_removed_volume_is_deleted_even_from_a_host_that_was_down() -> None:
    async def scenario(swarm: Swarm) -> None:
        await create(swarm, 4, with_data=True)
        victim = await worker_with_a_task(swarm)
        scale = ScaleServiceRequest(service="db", replicas=0)
        await swarm.client().ScaleService(scale, timeout=15)
        await until_running(swarm, 0, within_s=30)
        assert len(await volume_nodes(swarm)) == 4
        remove = RemoveServiceRequest(service="db")
        await swarm.client().RemoveService(remove, timeout=15)
        await swarm.run_for(10)
        assert len(await volume_nodes(swarm)) == 4
        await swarm.crash(victim.node_id)
        await swarm.run_for(15)
        for name in await volume_nodes(swarm):
            await swarm.client().RemoveVolume(RemoveVolumeRequest(volume=name), timeout=15)
        await swarm.run_for(10)
        assert list(await volume_nodes(swarm)) == [f"data-{victim.name}"]
        swarm.restart(victim.node_id)
        await swarm.run_for(20)
        assert await volume_nodes(swarm) == {}
        assert all(not host.runtime.volumes for host in swarm.hosts.values())

    run_scenario(scenario)


def db_task(task_id: str, on: str) -> Task:
    row = task(task_id, of=service("s1", stateful_spec("db")), on=on, state=TASK_STATE_RUNNING)
    row.name = "db-0"
    row.volumes[DATA] = "v0"
    return row


def test_the_checker_detects_a_name_that_runs_twice() -> None:
    view = View()
    for row in (db_task("t1", "w1"), db_task("t2", "w2")):
        view.tasks.put(row.id, row)
    assert not list(twice_by_name(view, {"w1": frozenset({"t1"}), "w2": frozenset()}))
    assert list(twice_by_name(view, {"w1": frozenset({"t1"}), "w2": frozenset({"t2"})}))


@pytest.mark.parametrize(("on", "wrong"), [("w1", 0), ("w2", 1)], ids=["there", "elsewhere"])
def test_the_checker_detects_a_task_away_from_its_volume(on: str, wrong: int) -> None:
    view = View()
    spec = VolumeSpec(name="data-db-0", scope=VOLUME_SCOPE_SLOT)
    view.volumes.put("v0", Volume(id="v0", service_id="s1", slot=1, node_ids=["w1"], spec=spec))
    view.tasks.put("t1", db_task("t1", on))
    assert len(list(away_from_volumes(view))) == wrong
