"""Deliberate stops and restarts of nodes with standby volumes, and failovers during an update."""

import pytest

from swarmpy.core.model.standby import is_fenced
from swarmpy.manager.storage.leases.lazy import LeaseHandler
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.volume_move_pb2 import FailoverVolumeRequest
from tests.simulation.standby_scene import Scene, simulated
from tests.simulation.test_auto_failover import (
    DELAY_S,
    MANAGERS,
    automatic,
    fails_over,
    keeps_writing,
    simulate_auto,
    writers,
    writing_nodes,
)

pytestmark = pytest.mark.slow


async def stop(scene: Scene, node) -> str:
    """Return what `swarmpy stop` prints about volumes."""
    host = scene.swarm.hosts[node]
    notes = await host.daemon.running_agent.before_stop()
    await host.stop_daemon()
    return "\n".join(note.text for note in notes)


def has_lost_nothing(scene: Scene) -> bool:
    return not {"AutomaticFailover", "VolumeFailedOver"}.intersection(scene.reasons())


async def returns(scene: Scene, *nodes):
    for node in nodes:
        scene.swarm.restart(node)
    await scene.until(lambda: is_fenced(scene.row) and not scene.row.standby.lease.error, 120)
    await scene.until(lambda: writers(scene))
    assert has_lost_nothing(scene)


@automatic(workers=0, volumes=("data", "log"), stateful=True)
async def test_a_stopping_leader_hands_its_volumes_over_without_loss(scene: Scene):
    source, standby = scene.source, scene.standby
    while (leader := scene.swarm.leader()) is None or leader.name != source:
        if leader is not None:
            await leader.daemon.raft.transfer_leadership()
        await scene.swarm.run_for(2)
    assert (await stop(scene, source)).count(f"moved to {standby}; nothing was lost") == 2
    assert writing_nodes(scene) == [standby]
    await returns(scene, source)


@automatic()
async def test_a_volume_whose_standby_is_down_keeps_running_and_status_says_so(scene: Scene):
    source, standby = scene.source, scene.standby
    await scene.swarm.crash(standby)
    printed = await stop(scene, source)
    assert "that node is down" in printed
    assert "Its tasks stay on this node" in printed
    scene.swarm.restart(standby)
    await keeps_writing(scene, 2 * DELAY_S)
    assert "would lose the writes since the last copy" in scene.row.standby.lease.error
    await returns(scene, source)


@pytest.mark.sample(1)
@pytest.mark.parametrize("delay_s", [8, 100])
def test_a_slow_handover_is_cancelled_and_the_tasks_run_on(delay_s):
    async def scenario(scene: Scene):
        source, clock = scene.source, scene.swarm.hosts[scene.source].clock
        scene.pools(scene.standby).delay_s, started_s = delay_s, clock.monotonic()
        assert "did not finish in time. Its tasks stay" in await stop(scene, source)
        assert clock.monotonic() - started_s < 65
        await scene.until(lambda: writing_nodes(scene) == [source], 2)
        await keeps_writing(scene, 2 * DELAY_S)
        assert has_lost_nothing(scene)

    simulate_auto(scenario)


@automatic()
async def test_a_restart_may_take_longer_than_the_lease(scene: Scene):
    source, standby = scene.source, scene.standby
    await scene.swarm.stop_for_restart(source)
    await keeps_writing(scene, 2 * DELAY_S)
    scene.swarm.restart(source)
    await keeps_writing(scene, 8)
    assert is_fenced(scene.row)
    await scene.swarm.crash(source)
    await fails_over(scene, standby)


@pytest.mark.sample(1)
@pytest.mark.parametrize("first", ["source", "standby"])
def test_without_a_leader_the_standby_prevents_a_later_failover(first):
    async def scenario(scene: Scene):
        source, standby = scene.source, scene.standby
        for manager in MANAGERS:
            await stop(scene, manager)
        order = [source, standby] if first == "source" else [standby, source]
        printed = "".join([await stop(scene, node) for node in order])
        assert "no leader responds" in printed
        assert "its containers are killed" in printed
        assert ("no automatic failover" in printed) == (first == "source")
        for node in (*MANAGERS, standby):
            scene.swarm.restart(node)
        await scene.swarm.run_for(3 * DELAY_S)
        assert "stopped on purpose" in scene.row.standby.lease.error
        await returns(scene, source)

    simulate_auto(scenario)


@automatic(workers=0)
async def test_stopping_the_standby_and_losing_quorum_stops_no_task(scene: Scene):
    others = [scene.standby, *set(MANAGERS) - {scene.source, scene.standby}]
    for node in reversed(others):
        assert not await stop(scene, node)
    await keeps_writing(scene, 2 * DELAY_S)
    await returns(scene, *others)


@automatic(workers=0)
async def test_stopping_each_source_in_turn_loses_nothing(scene: Scene):
    stopped = []
    while (source := scene.source) not in stopped:
        await stop(scene, source)
        stopped.append(source)
        await scene.swarm.run_for(15)
    assert len(stopped) > 1
    await keeps_writing(scene, 2 * DELAY_S)
    await returns(scene, *stopped)


def test_a_leader_that_reports_no_handover_still_lifts_the_fence(monkeypatch):
    sync_leases = LeaseHandler.sync_leases

    async def without_stop(self, peer, request):
        request.ClearField("stop")
        return await sync_leases(self, peer, request)

    async def scenario(scene: Scene):
        source = scene.source
        assert "another node. Its tasks stay" in await stop(scene, source)
        await keeps_writing(scene, 2 * DELAY_S)
        await returns(scene, source)

    monkeypatch.setattr(LeaseHandler, "sync_leases", without_stop)
    simulate_auto(scenario)


@simulated()
async def test_a_volume_with_a_manual_standby_stays(scene: Scene):
    assert "volume shop_data stays on this node" in await stop(scene, scene.source)
    await keeps_writing(scene, 10)


@pytest.mark.accepts("LessProtection")
@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("cause", "flaw"), [("crash", "memory"), ("stop", "constraint"), ("command", "memory")]
)
def test_the_standby_takes_over_although_an_update_fits_nowhere(cause, flaw):
    async def scenario(scene: Scene):
        source, standby, spec = scene.source, scene.standby, scene.spec()
        task = spec.services[0].task
        if flaw == "memory":
            task.reservations.memory_bytes = 1 << 50
        else:
            task.placement.constraints.append("node.labels.missing == yes")
        await scene.call("DeployStack", api.DeployStackRequest(spec=spec))
        await keeps_writing(scene, 2)
        if cause == "command":
            await scene.call("FailoverVolume", FailoverVolumeRequest(volume=scene.row.id))
        else:
            await getattr(scene.swarm, cause)(source)
        await scene.until(lambda: writing_nodes(scene) == [standby])

    simulate_auto(scenario)
