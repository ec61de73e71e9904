"""A hold stops the tasks of a volume without counting as a failure, and always ends."""

import random

import pytest

from swarmpy.core.model.task import has_failed
from swarmpy.errors import InUse, Unavailable, WrongState
from swarmpy.manager.storage.volumes.holds import LEASE_S, Hold, hold_volume
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.specs_pb2 import (
    VOLUME_SCOPE_NODE,
    VOLUME_SCOPE_PINNED,
    VOLUME_SCOPE_SLOT,
    BareMode,
    ServiceSpec,
    VolumeSpec,
)
from swarmpy.pb.types_pb2 import RESTART_CONDITION_NONE
from tests.support.builders import service_spec, stateful_spec, task_spec
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm


def simulate(scenario, spec, scope):
    async def main(_rng: random.Random) -> None:
        async with Swarm(1, managers=1, workers=3) as swarm:
            client = swarm.client()
            spec.task.containers[0].mounts.add(source="data", target="/data")
            spec.task.containers[0].labels["fake.stop_s"] = "3"
            spec.task.placement.constraints.append("node.role == worker")
            spec.task.restart.condition = RESTART_CONDITION_NONE
            declared = api.CreateVolumeRequest(spec=VolumeSpec(name="data", scope=scope))
            declared.spec.per_node = scope == VOLUME_SCOPE_NODE
            await client.CreateVolume(declared, timeout=15)
            await client.CreateService(api.CreateServiceRequest(spec=spec), timeout=15)
            await swarm.run_for(5)
            ctx = swarm.hosts["m1"].daemon.manager._ctx
            [volume] = [row for row in ctx.store.view.volumes if row.node_ids]
            await scenario(swarm, ctx, volume)

    run(main, 1)


def running(swarm):
    return {name: len(tasks) for name, tasks in swarm.running_on().items() if tasks}


@pytest.mark.sample(1)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("spec", "scope"),
    [
        (service_spec("db", replicas=2), VOLUME_SCOPE_PINNED),
        (service_spec("db"), VOLUME_SCOPE_NODE),
        (stateful_spec("db", replicas=1), VOLUME_SCOPE_SLOT),
        (ServiceSpec(name="db", task=task_spec(), bare=BareMode()), VOLUME_SCOPE_PINNED),
    ],
    ids=["pinned", "node", "slot", "bare"],
)
def test_tasks_stop_for_a_hold_and_start_on_the_same_node_afterwards(spec, scope):
    async def scenario(swarm, ctx, volume):
        before = running(swarm)
        async with hold_volume(ctx, volume.id, "backup") as hold:
            await hold.wait_until_stopped()
            assert running(swarm) == {}
            await swarm.run_for(3 * LEASE_S)
            assert running(swarm) == {}
            why = await swarm.client().Explain(api.ExplainRequest(target="db"), timeout=15)
            assert f"volume {volume.spec.name} is held for a backup" in why.summary
            with pytest.raises(InUse, match="a backup of volume"):
                await Hold(ctx, volume.id, "restore").acquire()
            await hold.check()
        await swarm.run_for(5)
        assert running(swarm) == before
        assert not any(has_failed(task) for task in ctx.store.view.tasks)

    simulate(scenario, spec, scope)


def test_a_hold_without_an_owner_expires():
    async def scenario(swarm, ctx, volume):
        hold = Hold(ctx, volume.id, "backup")
        await hold.acquire()
        await hold.wait_until_stopped()
        await swarm.run_for(LEASE_S + 5)
        assert running(swarm) == {volume.node_ids[0]: 1}
        with pytest.raises(WrongState, match="expired"):
            await hold.check()

    simulate(scenario, service_spec("db"), VOLUME_SCOPE_PINNED)


def test_a_live_hold_stops_nothing():
    async def scenario(swarm, ctx, volume):
        before = swarm.running_on()
        async with hold_volume(ctx, volume.id, "backup", live=True) as hold:
            await hold.wait_until_stopped()
            await swarm.run_for(10)
        assert swarm.running_on() == before

    simulate(scenario, service_spec("db"), VOLUME_SCOPE_PINNED)


def test_a_task_on_a_down_node_does_not_count_as_stopped():
    async def scenario(swarm, ctx, volume):
        await swarm.stop(volume.node_ids[0])
        with pytest.raises(Unavailable, match="is down"):
            async with hold_volume(ctx, volume.id, "backup") as hold:
                await hold.wait_until_stopped()
        assert not ctx.store.view.volumes.get(volume.id).HasField("hold")

    simulate(scenario, service_spec("db"), VOLUME_SCOPE_PINNED)


def test_a_task_with_a_node_scoped_volume_fails_over_during_a_hold():
    async def scenario(swarm, ctx, volume):
        async with hold_volume(ctx, volume.id, "backup") as hold:
            await hold.wait_until_stopped()
            await swarm.crash(volume.node_ids[0])
            await swarm.run_for(30)
        await swarm.run_for(5)
        assert sum(running(swarm).values()) == 1

    simulate(scenario, service_spec("db"), VOLUME_SCOPE_NODE)
