"""Conversions and manual failovers in the simulated swarm; test_standby.py adds random faults."""

from contextlib import suppress

import pytest

from swarmpy.core.model.standby import is_subvolume
from swarmpy.core.model.volumes import engine_name, is_moving
from swarmpy.core.storage.volumes.relocation import RETRY_MS
from swarmpy.errors import CannotBePlaced, Conflict, InUse, StateConflict, WrongState
from swarmpy.manager.api.volumes import redeclare_volume
from swarmpy.pb import control_pb2 as api
from swarmpy.pb import volume_move_pb2 as pb
from swarmpy.pb.specs_pb2 import (
    VOLUME_SCOPE_NODE,
    VOLUME_SCOPE_PINNED,
    VOLUME_SCOPE_SLOT,
    BareMode,
    ServiceSpec,
    VolumeSpec,
)
from swarmpy.pb.standby_pb2 import StandbyPolicy
from swarmpy.pb.types_pb2 import AVAILABILITY_DRAIN, AVAILABILITY_PAUSE
from tests.simulation.test_volume_move import simulate, simulated
from tests.support.builders import service_spec, stateful_spec, task_spec
from tests.support.simulator.volumes.moves import FILE, SERVICE

pytestmark = pytest.mark.slow

POLICY = StandbyPolicy(interval_s=10)


def phase_of(name):
    return pb.MovePhase.Value(f"MOVE_PHASE_{name}")


def row_of(scene, name):
    return scene.view.volumes.resolve(name)


def pools(scene, node):
    return scene.swarm.hosts[node].runtime.volume_snapshots


async def set_standby(scene, policy, name="records"):
    while True:
        with suppress(Conflict):
            async with scene.swarm.leader().daemon.store.update() as tx:
                row, spec = row_of(scene, name), VolumeSpec()
                spec.CopyFrom(row.spec)
                spec.ClearField("standby")
                spec.MergeFrom(VolumeSpec(standby=policy))
                redeclare_volume(tx, row, spec, 0)
            return


async def protected(scene, *names):
    """Wait until the volumes are at rest and have a standby copy, and return its node."""

    def is_ready():
        rows = [row_of(scene, name) for name in names or [scene.volume.name]]
        copies = {(row.standby.node_id, row.standby.snapshot.id) for row in rows}
        is_busy = any(is_moving(row) or row.copies for row in rows)
        return len(copies) == 1 and rows[0].standby.snapshot.id and not is_busy

    await scene.swarm.until(is_ready, 120, "there is a standby copy")
    return scene.row.standby.node_id


async def protect(scene):
    await set_standby(scene, POLICY)
    return await protected(scene)


async def fail_over(scene, **options):
    request = pb.FailoverVolumeRequest(volume=scene.volume.name, **options)
    return await scene.call("FailoverVolume", request)


async def lose_source(scene):
    """Stop the source's host, and return what it and the standby copy have."""
    scene.stop_writing()
    await scene.swarm.crash(scene.source)
    await scene.swarm.run_for(30)
    status = scene.row.standby
    copy = pools(scene, status.node_id).pools[scene.row.id].snapshots[status.snapshot.id]
    return scene.volume.acknowledged, copy[FILE]


async def completes(scene):
    await scene.swarm.until(lambda: not is_moving(scene.row), 30, "the move ends")
    assert scene.row.move.phase == pb.MOVE_PHASE_COMPLETED, scene.row.move.error


# --- conversion


@pytest.mark.sample(1)
@pytest.mark.parametrize("stateful", [False, True], ids=["pinned", "slot"])
def test_the_standby_setting_converts_a_volume_and_its_removal_converts_it_back(stateful):
    async def scenario(scene):
        await protect(scene)
        await scene.settles_on(scene.source)
        [stored] = scene.data(scene.source).stored().values()
        assert (stored.name, stored.is_subvolume) == (engine_name(scene.row), True)
        await set_standby(scene, None)
        await scene.swarm.run_for(30)
        await scene.settles_on(scene.source)
        [stored] = scene.data(scene.source).stored().values()
        assert not any((stored.is_subvolume, is_subvolume(scene.row), scene.row.standby.error))
        assert not any(pools(scene, node).pools for node in scene.swarm.hosts)

    simulate(scenario, stateful=stateful)


@simulated
async def test_a_new_volume_needs_no_conversion(scene):
    spec = VolumeSpec(name="new", standby=POLICY)
    await scene.call("CreateVolume", api.CreateVolumeRequest(spec=spec))
    await scene.deploy(service_spec("db"), "new")
    row = row_of(scene, "new")
    assert (is_subvolume(row), row.HasField("move"), engine_name(row)) == (True, False, "new")
    async with scene.swarm.leader().daemon.store.update() as tx:
        with pytest.raises(StateConflict, match="while it is a subvolume"):
            redeclare_volume(tx, row, VolumeSpec(name="new", per_node=True), 0)


@simulated
async def test_data_that_the_engine_already_has_is_adopted_and_converted(scene):
    scene.data(scene.other).create_external("old")["rows"] = b"1"
    spec = VolumeSpec(name="old", standby=POLICY)
    await scene.call("CreateVolume", api.CreateVolumeRequest(spec=spec))
    await scene.deploy(service_spec("db"), "old", node=scene.other)
    await scene.swarm.run_for(40)
    row = row_of(scene, "old")
    assert pools(scene, scene.other).live_name(row.id) == engine_name(row)
    assert scene.data(scene.other).files(row.id) == {"rows": b"1"}
    assert scene.nodes_running("db") == [scene.other]


@simulated
async def test_the_replicas_of_a_stateful_service_are_converted_in_turn(scene):
    await scene.declare("own", VOLUME_SCOPE_SLOT)
    await scene.deploy(stateful_spec("db", replicas=3), "own")
    await scene.swarm.run_for(10)
    await set_standby(scene, POLICY, "own")
    for _ in range(400):
        assert len(scene.nodes_running("db")) >= 2
        await scene.swarm.run_for(0.1)
    assert all(is_subvolume(row_of(scene, f"own-db-{slot}")) for slot in range(3))


@pytest.mark.sample(1)
@pytest.mark.parametrize("phase", ["COPYING", "SYNCING"])
def test_a_failed_conversion_is_reported_and_repeated_only_on_request(phase):
    async def scenario(scene):
        scene.swarm.slow(scene.source, "m1", 0.1)
        await set_standby(scene, StandbyPolicy(pool_bytes=1 << 30))
        assert await scene.volume.next_phase(phase_of(phase), 30)
        pools(scene, scene.source).capacity_bytes = 0
        await scene.settles_on(scene.source)
        failed, status = scene.row.move, scene.row.standby
        assert "cannot convert records" in status.error
        assert status.remedy.startswith("increase standby.pool_size")
        assert status.remedy.endswith(f"to try again: swarmpy volume move records {scene.source}")
        pools(scene, scene.source).capacity_bytes = None
        await scene.swarm.run_for(RETRY_MS / 1000 + 5)
        assert scene.row.move == failed
        await scene.move(node=scene.source)
        await protected(scene)
        assert not scene.row.standby.error

    simulate(scenario)


@simulated
async def test_a_conversion_stops_no_task_that_could_not_start_again(scene):
    request = api.UpdateNodeRequest(node=scene.source, availability=AVAILABILITY_PAUSE)
    await scene.call("UpdateNode", request)
    await set_standby(scene, POLICY)
    await scene.swarm.run_for(10)
    assert f"cannot convert records: node {scene.source} cannot run" in scene.row.standby.error
    await set_standby(scene, None)
    await scene.swarm.run_for(5)
    assert (scene.row.standby.error, len(scene.view.tasks)) == ("", 1)


@pytest.mark.sample(1)
@pytest.mark.parametrize("phase", ["COPYING", "STOPPING", "SYNCING", "COMMITTING", "STARTING"])
def test_the_setting_can_be_undone_in_any_phase_of_the_conversion(phase):
    async def scenario(scene):
        scene.swarm.slow(scene.source, "m1", 0.1)
        await set_standby(scene, POLICY)
        assert await scene.volume.next_phase(phase_of(phase), 30)
        await set_standby(scene, None)
        await scene.swarm.run_for(60)
        await scene.settles_on(scene.source)
        assert len(scene.data(scene.source).stored()) == 1
        assert not any((is_subvolume(scene.row), scene.row.standby.error))
        await protect(scene)

    simulate(scenario)


# --- planned failover


@pytest.mark.sample(1)
@pytest.mark.parametrize("how", ["failover", "move", "any node"])
def test_a_planned_failover_loses_nothing_and_the_source_gets_a_standby_again(how):
    async def scenario(scene):
        standby = await protect(scene)
        node, epoch = standby if how == "move" else "", scene.row.standby.epoch
        started = await (fail_over(scene) if how == "failover" else scene.move(node=node))
        assert (started.kind, started.snapshot_at_ms) == (pb.MOVE_KIND_FAILOVER, 0)
        assert (await fail_over(scene)).id == started.id
        await scene.settles_on(standby)
        assert scene.row.standby.epoch > epoch
        assert not scene.row.standby.diverged
        second = await protected(scene)
        await fail_over(scene)
        await scene.settles_on(second)

    simulate(scenario, stateful=how == "move")


@simulated
async def test_a_move_to_a_third_node_keeps_the_subvolume_and_the_standby(scene):
    standby = await protect(scene)
    [third] = {scene.target, scene.other} - {standby}
    assert (await scene.move(node=third)).kind == pb.MOVE_KIND_COPY
    await scene.settles_on(third)
    await scene.swarm.run_for(30)
    assert pools(scene, third).live_name(scene.row.id)
    assert not pools(scene, scene.source).pools
    await fail_over(scene)
    await scene.settles_on(standby)


@simulated
async def test_a_drain_takes_a_plain_volume_to_its_standby(scene):
    spec = VolumeSpec(name="new", scope=VOLUME_SCOPE_NODE, standby=POLICY)
    await scene.call("CreateVolume", api.CreateVolumeRequest(spec=spec))
    await scene.deploy(service_spec("db"), "new")
    await protected(scene, "new")
    before = row_of(scene, "new")
    standby = before.standby.node_id
    await scene.deploy(service_spec("load", replicas=3), node=standby)
    request = api.UpdateNodeRequest(node=before.node_ids[0], availability=AVAILABILITY_DRAIN)
    await scene.call("UpdateNode", request)
    await scene.swarm.run_for(20)
    assert row_of(scene, "new").move.kind == pb.MOVE_KIND_FAILOVER
    assert scene.nodes_running("db") == [standby]


@pytest.mark.sample(1)
@pytest.mark.parametrize("phase", ["COPYING", "STOPPING", "SYNCING", "COMMITTING"])
def test_a_cancelled_failover_leaves_the_standby_copy_usable(phase):
    async def scenario(scene):
        standby = await protect(scene)
        pools(scene, standby).delay_s = 0.5
        await fail_over(scene)
        assert phase == "COPYING" or await scene.volume.next_phase(phase_of(phase), 30)
        await scene.swarm.run_for(0.7 if phase == "COMMITTING" else 0)
        await scene.call("CancelVolumeMove", pb.CancelVolumeMoveRequest(volume="records"))
        await scene.settles_on(scene.source)
        standby = await protected(scene)
        await fail_over(scene)
        await scene.settles_on(standby)

    simulate(scenario)


# --- failover without the source


@pytest.mark.sample(1)
@pytest.mark.parametrize("stateful", [False, True], ids=["pinned", "slot"])
@pytest.mark.parametrize("is_removed", [False, True], ids=["down", "removed"])
def test_a_forced_failover_starts_the_tasks_on_the_stored_snapshot(stateful, is_removed):
    async def scenario(scene):
        standby = await protect(scene)
        await scene.swarm.run_for(3)
        written, copied = await lose_source(scene)
        taken_at_ms = scene.row.standby.snapshot.taken_at_ms
        if is_removed:
            await scene.call("RemoveNode", api.RemoveNodeRequest(node=scene.source))
        with pytest.raises(WrongState, match=r"may still be writing.*is \d+ s old"):
            await fail_over(scene)
        assert (await fail_over(scene, force=True)).snapshot_at_ms == taken_at_ms
        await completes(scene)
        assert standby in scene.nodes_running(SERVICE)
        assert scene.data(standby).files(scene.row.id)[FILE] == copied != written
        [diverged] = scene.row.standby.diverged
        assert (diverged.node_id, diverged.snapshot_at_ms) == (scene.source, taken_at_ms)
        if not is_removed:
            scene.swarm.restart(scene.source)
            await scene.swarm.run_for(30)
            assert scene.nodes_running(SERVICE) == [standby]
            kept = pools(scene, scene.source).pools[scene.row.id].diverged
            assert (kept[diverged.id][FILE], scene.row.candidate_node_ids) == (written, [])

    simulate(scenario, stateful=stateful)


@simulated
async def test_a_forced_failover_with_a_healthy_source_loses_nothing(scene):
    standby = await protect(scene)
    assert not (await fail_over(scene, force=True)).snapshot_at_ms
    await scene.settles_on(standby)


@simulated
async def test_a_source_that_has_lost_its_pool_can_fail_over(scene):
    standby = await protect(scene)
    scene.stop_writing()
    await scene.scale(0)
    pools(scene, scene.source).lose(scene.row.id)
    await scene.scale(1)
    await scene.swarm.until(lambda: scene.row.missing, 30, "the loss is noticed")
    with pytest.raises(WrongState, match=r"is missing.*s old"):
        await fail_over(scene)
    await fail_over(scene, force=True)
    await completes(scene)
    assert scene.nodes_running(SERVICE) == [standby]
    assert scene.data(standby).files(scene.row.id)[FILE]


@pytest.mark.sample(1)
@pytest.mark.parametrize("to_standby", [False, True], ids=["copy", "failover"])
def test_a_move_whose_source_is_lost_does_not_delay_the_failover(to_standby):
    async def scenario(scene):
        standby = await protect(scene)
        [third] = {scene.target, scene.other} - {standby}
        scene.swarm.slow(scene.source, "m1", 0.2)
        await scene.move(node=standby if to_standby else third)
        _, copied = await lose_source(scene)
        await fail_over(scene, force=True)
        await completes(scene)
        assert scene.data(standby).files(scene.row.id)[FILE] == copied

    simulate(scenario)


@simulated
async def test_a_failover_that_failed_after_the_promotion_can_be_repeated(scene):
    standby = await protect(scene)
    _, copied = await lose_source(scene)
    pools(scene, standby).delay_s = 1
    await fail_over(scene, force=True)
    await scene.swarm.until(lambda: pools(scene, standby).live_name(scene.row.id), 5, "promoted")
    await scene.swarm.crash(standby)
    await scene.swarm.run_for(30)
    assert "the target node is down" in scene.row.move.error
    with pytest.raises(WrongState, match="which is not ready"):
        await fail_over(scene, force=True)
    scene.swarm.restart(standby)
    await scene.swarm.until(lambda: not scene.row.copies, 30, "the promoted copy is removed")
    await fail_over(scene, force=True)
    await completes(scene)
    assert scene.data(standby).files(scene.row.id)[FILE] == copied


@pytest.mark.accepts("ConcurrentWriters")
@simulated
async def test_all_volumes_of_a_task_fail_over_and_each_needs_a_standby_for_that(scene):
    await scene.declare("index", VOLUME_SCOPE_PINNED)
    await scene.deploy(service_spec("indexer"), "records", "index")
    scene.data(scene.source).files(row_of(scene, "index").id)["keys"] = b"1"
    standby = await protect(scene)
    scene.stop_writing()
    await fail_over(scene)  # with a healthy source, the other volume is copied
    await completes(scene)
    assert scene.data(standby).files(row_of(scene, "index").id)["keys"] == b"1"
    scene.source = standby
    await protected(scene)
    await lose_source(scene)
    with pytest.raises(WrongState, match="also need volume index, which has no standby"):
        await fail_over(scene, force=True)
    scene.swarm.restart(scene.source)
    await set_standby(scene, POLICY, "index")
    standby = await protected(scene, "records", "index")
    await scene.deploy(ServiceSpec(name="pod", task=task_spec(), bare=BareMode()), "index")
    await lose_source(scene)
    assert sorted((await fail_over(scene, force=True)).volume_names) == ["index", "records"]
    await completes(scene)
    assert standby in scene.nodes_running("pod")
    assert scene.data(standby).files(row_of(scene, "index").id)["keys"] == b"1"


@simulated
async def test_a_failover_is_refused_without_a_usable_standby(scene):
    with pytest.raises(WrongState, match="has no standby"):
        await fail_over(scene, force=True)
    standby = await protect(scene)
    await lose_source(scene)
    await scene.call(
        "UpdateNode", api.UpdateNodeRequest(node=standby, availability=AVAILABILITY_DRAIN)
    )
    with pytest.raises(CannotBePlaced, match="drain"):
        await fail_over(scene, force=True)


@simulated
async def test_other_commands_name_the_recovery_and_keep_the_last_copy(scene):
    standby = await protect(scene)
    await lose_source(scene)
    move = pb.MoveVolumeRequest(volume="records", node=standby)
    reattach = api.ReattachVolumeRequest(volume="records", node=standby)
    for method, request, remedy in (
        ("MoveVolume", move, "swarmpy node what-if"),
        ("ReattachVolume", reattach, "swarmpy volume failover records"),
    ):
        with pytest.raises(WrongState) as refused:
            await scene.call(method, request)
        assert remedy in refused.value.remedy
    await scene.swarm.crash(standby)
    await scene.swarm.run_for(30)
    with pytest.raises(InUse, match="has the standby copy of volume 'records'"):
        await scene.call("RemoveNode", api.RemoveNodeRequest(node=standby))
    await scene.call("RemoveNode", api.RemoveNodeRequest(node=standby, force=True))


@pytest.mark.sample(1)
@pytest.mark.parametrize("has_moved", [False, True])
def test_a_state_from_before_a_conversion_can_be_reattached_to_the_converted_data(has_moved):
    async def scenario(scene):
        before = scene.row
        await protect(scene)
        if has_moved:
            await fail_over(scene)
            await protected(scene)
        scene.stop_writing()
        await scene.scale(0)
        [owner] = scene.row.node_ids
        async with scene.swarm.leader().daemon.store.update() as tx:
            with tx.volumes.edit(before.id) as volume:
                version = volume.version
                volume.CopyFrom(before)
                volume.version = version
        await scene.scale(1)
        await scene.swarm.run_for(15)
        assert (bool(scene.row.missing), scene.nodes_running(SERVICE)) == (True, [])
        await scene.call("ReattachVolume", api.ReattachVolumeRequest(volume="records", node=owner))
        await scene.swarm.run_for(15)
        assert scene.nodes_running(SERVICE) == [owner]
        scene.volume.write()  # checks the records

    simulate(scenario)
