"""A restored state that is older than a move starts no task on the copy that the move left."""

import pytest

from swarmpy.core.model.volumes import engine_name
from swarmpy.daemon.restore.disaster_recovery import check_volume_copies
from swarmpy.interfaces.volume_data import Staging
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER
from tests.simulation.test_volume_archives import NEW, OLD
from tests.simulation.test_volume_identity import BOTH_KINDS, simulate, simulated
from tests.support.fakes.runtime.volume_data import StagedFiles


async def restore_state(scene, removed=()):
    await scene.write(lambda tx: check_volume_copies(tx, tx.view, tx.view.volumes, removed))


@pytest.mark.sample(1)
@pytest.mark.slow
@BOTH_KINDS
@pytest.mark.parametrize("chooses_newer", [True, False])
def test_the_operator_chooses_between_the_outdated_copy_and_the_newer_one(scope, chooses_newer):
    async def scenario(scene):
        await scene.start(scope)
        await scene.scale(0)
        data = scene.data(scene.other)
        data.staging[Staging(scene.row.id, "later")] = StagedFiles(dict(NEW), is_ready=True)
        await data.commit(scene.row, "later")  # a move that the state does not record
        await scene.swarm.crash(scene.other)
        await restore_state(scene)
        await scene.scale(1)
        await scene.swarm.run_for(30)
        assert scene.mounted() == {}
        assert f"no list of volumes has come from {scene.other}" in scene.waiting_reason()

        scene.swarm.restart(scene.other)
        await scene.swarm.run_for(30)
        assert scene.mounted() == {}
        assert f"the copy on {scene.other} is probably the current one" in scene.waiting_reason()

        await scene.reattach(scene.other if chooses_newer else scene.home)
        await scene.swarm.run_for(15)
        assert scene.mounted() == ({scene.other: NEW} if chooses_newer else {scene.home: OLD})
        assert not scene.row.missing

    simulate(scenario)


@simulated
async def test_a_volume_that_has_not_moved_needs_no_operator(scene):
    await scene.start()
    scene.data(scene.other).create_external(engine_name(scene.row))  # the backup knows this copy
    await scene.swarm.run_for(15)
    running = scene.swarm.running_on()
    await restore_state(scene)
    assert scene.row.missing
    await scene.swarm.run_for(10)
    assert (scene.row.missing, scene.row.HasField("copy_check")) == ("", False)
    assert scene.swarm.running_on() == running


@simulated
async def test_removing_a_lost_node_ends_the_wait_for_it(scene):
    await scene.start(VOLUME_SCOPE_PINNED)
    await scene.scale(0)
    await scene.swarm.crash(scene.other)
    await restore_state(scene)
    await scene.scale(1)
    await scene.swarm.run_for(30)
    assert scene.mounted() == {}
    await scene.call("RemoveNode", api.RemoveNodeRequest(node=scene.other, force=True), 10)
    assert scene.mounted() == {scene.home: OLD}


@simulated
async def test_a_volume_waits_for_a_former_manager_until_that_is_declared_lost(scene):
    await scene.start(VOLUME_SCOPE_PINNED)
    await scene.scale(0)
    await scene.swarm.crash(scene.other)
    await scene.swarm.run_for(30)

    def as_manager(tx):
        with tx.nodes.edit(scene.other) as node:
            node.role = NODE_ROLE_MANAGER

    def restore(tx):
        check_volume_copies(tx, tx.view, tx.view.volumes, [scene.other])
        tx.nodes.delete(scene.other)

    await scene.write(as_manager)
    await scene.write(restore)
    await scene.scale(1)
    await scene.swarm.run_for(120)
    assert scene.mounted() == {}
    assert f"declare it lost: swarmpy node rm {scene.other}" in scene.waiting_reason()
    await scene.call("RemoveNode", api.RemoveNodeRequest(node=scene.other), 10)
    assert scene.mounted() == {scene.home: OLD}


@simulated
async def test_a_former_manager_that_joins_again_ends_the_wait(scene):
    await scene.start(VOLUME_SCOPE_PINNED)

    def with_standby(tx):
        with tx.volumes.edit(scene.row.id) as volume:
            volume.standby.node_id = scene.other
        check_volume_copies(tx, tx.view, tx.view.volumes, [scene.other])

    await scene.swarm.crash(scene.other)
    await scene.swarm.run_for(30)
    await scene.write(with_standby)
    await scene.swarm.run_for(30)
    assert f"the former manager {scene.other} may have the current copy" in scene.row.missing
    scene.swarm.restart(scene.other)
    await scene.swarm.run_for(30)
    assert not scene.row.missing
