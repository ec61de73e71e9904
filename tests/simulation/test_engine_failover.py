"""A volume with `failover: auto` whose node has lost only its engine."""

import pytest

from tests.simulation.standby_scene import Scene
from tests.simulation.test_auto_failover import (
    DELAY_S,
    fails_over,
    keeps_writing,
    simulate_auto,
    writing_nodes,
)
from tests.simulation.test_health import Scene as ClientScene

pytestmark = pytest.mark.long


def simulate(scenario, **options):
    """Regular rounds are too rare to deliver the last writes. No scenario may lose one."""

    async def run(scene: Scene):
        scene.policy.interval_s = 600
        await scene.deploy()
        await keeps_writing(scene, 3)
        await scenario(scene)
        scene.policy.interval_s = 5
        await scene.deploy()
        await scene.settle()
        assert not any(journal.lost_records for journal in scene.journals)

    simulate_auto(run, workers=0, **options)


def stop_engine_and_containers(scene: Scene):
    scene.swarm.engine(scene.source, answers=False)
    runtime = scene.swarm.hosts[scene.source].runtime
    for container in runtime.running_containers().values():
        runtime.interrupt(container.task_id, container.name)


@pytest.mark.accepts("LessProtection")
@pytest.mark.parametrize("volumes", [("data",), ("data", "log")])
def test_the_volume_is_handed_over_only_when_its_containers_are_gone(volumes):
    async def scenario(scene: Scene):
        source, standby = scene.source, scene.standby
        scene.swarm.engine(source, answers=False)
        await keeps_writing(scene, 3 * DELAY_S)
        assert "containers may still run" in scene.row.standby.lease.error
        stop_engine_and_containers(scene)
        await fails_over(scene, standby, within_s=120)
        scene.swarm.engine(source, answers=True)

    simulate(scenario, volumes=volumes)


@pytest.mark.accepts("LessProtection")
def test_every_remedy_begins_with_the_engine_and_a_fresh_copy_is_not_stale():
    async def check(scene: Scene):
        health = await ClientScene(scene.swarm).client.health()
        remedies = {one.reason: one.remedy for one in health.problems}
        assert "StandbyStale" not in remedies
        assert not health.lost_node_ids
        for reason in remedies.keys() - {"TasksNotReady", "TasksPending", "StandbyMissing"}:
            assert remedies[reason].startswith("start the Docker Engine"), reason
        return remedies

    async def scenario(scene: Scene):
        source, standby = scene.source, scene.standby
        scene.swarm.engine(source, answers=False)
        await keeps_writing(scene, 3 * DELAY_S)
        assert {"NodeDown", "VolumeUnreachable", "FailoverUnavailable"} <= set(await check(scene))
        stop_engine_and_containers(scene)
        await fails_over(scene, standby, within_s=120)
        assert "DivergedCopy" in await check(scene)
        scene.swarm.engine(source, answers=True)

    simulate(scenario)


@pytest.mark.accepts("LessProtection")
def test_the_volume_stays_until_the_last_copy_succeeds():
    async def scenario(scene: Scene):
        source, standby = scene.source, scene.standby
        scene.pools(standby).capacity_bytes = 0
        stop_engine_and_containers(scene)
        await scene.swarm.run_for(3 * DELAY_S)
        assert "not copied yet" in scene.row.standby.lease.error
        scene.pools(standby).capacity_bytes = None
        await fails_over(scene, standby, within_s=120)
        scene.swarm.engine(source, answers=True)

    simulate(scenario)


@pytest.mark.accepts("LessProtection")
@pytest.mark.parametrize("outage_s", [17, 20, 22, 30, 40, 42])
def test_an_engine_that_returns_midway_loses_nothing(outage_s):
    async def scenario(scene: Scene):
        source = scene.source
        stop_engine_and_containers(scene)
        await scene.swarm.run_for(outage_s)
        scene.swarm.engine(source, answers=True)
        await scene.swarm.run_for(DELAY_S)
        await scene.until(lambda: writing_nodes(scene))  # the task runner backs off
        (node,) = writing_nodes(scene)
        assert node == source or outage_s > DELAY_S - 3

    simulate(scenario)


@pytest.mark.accepts("LessProtection")
def test_a_new_leader_completes_the_handover():
    async def scenario(scene: Scene):
        source, standby = scene.source, scene.standby
        stop_engine_and_containers(scene)
        await scene.swarm.run_for(DELAY_S - 2)
        await scene.swarm.leader().daemon.raft.transfer_leadership()
        await fails_over(scene, standby, within_s=120)
        scene.swarm.engine(source, answers=True)

    simulate(scenario)
