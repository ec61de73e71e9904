"""Standby copies in the simulated swarm. `StandbyWorkload` checks the invariants throughout."""

from pathlib import Path

import pytest

from swarmpy.core.storage.standby.choice import REBUILD_AFTER_MS, UNFIT_GRACE_MS
from swarmpy.core.storage.standby.transfers import SEND, send_subject
from swarmpy.errors import WrongState
from swarmpy.manager.auth.transfers import NODE_RULES
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.standby_pb2 import PruneDivergedCopiesRequest
from swarmpy.pb.types_pb2 import AVAILABILITY_DRAIN
from swarmpy.pb.volume_archive_pb2 import RestoreVolumeFrame
from swarmpy.pb.volume_move_pb2 import FailoverVolumeRequest
from tests.simulation.standby_scene import Scene, simulate, simulated
from tests.support.builders import service_spec
from tests.support.conformance.volume_data import plain_tar
from tests.support.simulator.volumes.journal import FILE
from tests.support.simulator.volumes.standby import SERVICE, STACK

pytestmark = pytest.mark.slow

REBUILD_S = REBUILD_AFTER_MS / 1000


@simulated()
async def test_rounds_keep_one_snapshot_on_a_node_that_could_run_the_task(scene: Scene):
    await scene.swarm.run_for(20)
    await scene.until(lambda: len(scene.pools(scene.standby).pools[scene.row.id].snapshots) == 1)
    status, source = scene.row.standby, scene.source
    assert status.node_id in {"w1", "w2", "w3"} - {source}
    assert (status.epoch, status.error) == (1, "")
    assert status.source_pool.total_bytes > 0 < status.standby_pool.total_bytes
    assert [r for r in scene.reasons() if "Standby" in r] == ["StandbyAssigned", "StandbyReady"]
    assert not scene.swarm.hosts[source].runtime.pauses

    allows, subject = NODE_RULES[SEND], send_subject(scene.row, "round-1", "")
    assert allows(scene.view, scene.standby, source, subject)
    assert not allows(scene.view, scene.spare, source, subject)
    assert not allows(scene.view, scene.standby, scene.spare, subject)
    assert not allows(scene.view, scene.standby, source, subject.replace("/1/", "/0/"))


@simulated(volumes=("data", "log"), stateful=True)
async def test_the_volumes_of_a_task_share_their_standby_and_their_snapshots(scene: Scene):
    await scene.swarm.run_for(10)
    data, log = (journal.row().standby for journal in scene.journals)
    assert (data.node_id, data.snapshot.id) == (log.node_id, log.snapshot.id)
    assert scene.swarm.hosts[scene.source].runtime.pauses


@simulated()
async def test_a_lost_standby_is_rebuilt_and_keeps_its_copy_until_then(scene: Scene):
    old, new = scene.standby, scene.spare
    await scene.swarm.crash(old)
    await scene.swarm.run_for(REBUILD_S - 10)
    assert (scene.standby, scene.row.standby.next_node_id) == (old, "")
    assert scene.row.standby.error == f"its standby is not usable: node {old} is down"

    scene.pools(new).delay_s = 2
    await scene.until(lambda: scene.row.standby.next_node_id == new)
    assert scene.standby == old
    assert scene.journals[0].on_standby()
    await scene.until(lambda: scene.standby == new)
    scene.pools(new).delay_s = 0
    scene.swarm.restart(old)
    await scene.settle()
    assert (scene.standby, scene.row.standby.epoch) == (new, 2)


@simulated()
async def test_nothing_is_rebuilt_while_the_source_is_down(scene: Scene):
    source, standby = scene.source, scene.standby
    await scene.swarm.crash(source)
    await scene.swarm.crash(standby)
    await scene.swarm.run_for(REBUILD_S + 60)
    status = scene.row.standby
    assert (status.node_id, status.next_node_id, status.epoch) == (standby, "", 1)
    assert status.error == f"its node {source} is down"
    assert "swarmpy node what-if" in status.remedy


@simulated()
async def test_a_drained_standby_is_replaced_at_once(scene: Scene):
    old, new = scene.standby, scene.spare
    await scene.call("UpdateNode", api.UpdateNodeRequest(node=old, availability=AVAILABILITY_DRAIN))
    await scene.until(lambda: scene.standby == new, 10)
    await scene.settle()


@simulated()
async def test_a_standby_that_can_no_longer_run_the_task_is_replaced_after_a_delay(scene: Scene):
    old, new = scene.standby, scene.spare
    scene.constraints.append(f"node.id != {old}")
    await scene.deploy()
    await scene.swarm.run_for(UNFIT_GRACE_MS / 1000 - 5)
    assert scene.standby == old
    assert f"node {old} cannot run {SERVICE}" in scene.row.standby.error
    await scene.until(lambda: scene.standby == new, 20)
    await scene.settle()


@simulated()
async def test_the_standby_pulls_the_images_and_a_missing_one_is_reported(scene: Scene):
    runtime, spec = scene.swarm.hosts[scene.standby].runtime, scene.spec()
    assert spec.services[0].task.containers[0].image in runtime.ensured_images
    runtime.missing_images.add("local:1")
    spec.services[0].task.containers[0].image = "local:1"
    await scene.call("DeployStack", api.DeployStackRequest(spec=spec))
    await scene.until(lambda: "no registry has the image local:1" in scene.row.standby.error)
    runtime.missing_images.clear()
    await scene.settle()
    assert "local:1" in runtime.ensured_images


@simulated()
async def test_changes_that_do_not_apply_to_their_parent_are_replaced_by_a_full_copy(scene: Scene):
    await scene.next_change("create", is_done=False)
    [parent] = scene.pools(scene.source).pools[scene.row.id].snapshots.values()
    parent["other"] = b"differs from the standby's"
    await scene.until(
        lambda: scene.row.standby.snapshot.sent_bytes > len(scene.journals[0].on_standby())
    )
    await scene.settle()
    assert "StandbyFailed" not in scene.reasons()


def _hourly(scene: Scene) -> None:
    scene.policy.interval_s = 3600


@simulated(prepare=_hourly, settle=False)
async def test_an_idle_standby_writes_nothing_until_a_restore_makes_it_send_again(scene: Scene):
    await scene.swarm.run_for(40)
    before = scene.row
    await scene.swarm.run_for(300)
    assert scene.row == before

    async def frames():
        yield RestoreVolumeFrame(volume=before.id, force=True)
        yield RestoreVolumeFrame(data=plain_tar({FILE: b"restored\n"}))
        yield RestoreVolumeFrame(end=True)

    scene.writer.cancel()
    scene.journals[0].checks_starts = False
    async for _ in scene.swarm.client().RestoreVolume(frames(), timeout=30):
        pass
    await scene.until(lambda: scene.journals[0].on_standby() == b"restored\n", 10)


@simulated()
async def test_a_standby_whose_pool_stays_full_is_reported_and_replaced(scene: Scene):
    old, new = scene.standby, scene.spare
    scene.pools(old).capacity_bytes = 0
    await scene.swarm.run_for(60)
    assert scene.row.standby.error.startswith(f"the last round failed on {old}: the pool of")
    assert scene.row.standby.standby_pool.free_bytes == 0
    assert len(scene.pools(scene.source).pools[scene.row.id].snapshots) <= 2
    assert scene.reasons().count("StandbyFailed") == 1
    await scene.until(lambda: scene.standby == new, REBUILD_S)
    await scene.settle()


@simulated()
async def test_a_standby_that_has_lost_its_pool_gets_a_full_copy(scene: Scene):
    standby = scene.standby
    await scene.swarm.crash(standby)
    scene.destroy_pools(standby)
    scene.swarm.restart(standby)
    await scene.settle()
    assert scene.standby == standby
    assert "StandbyLost" in scene.reasons()


@simulated(volumes=("data", "log"))
async def test_a_source_that_has_lost_its_data_never_replaces_the_standby_copy(scene: Scene):
    source = scene.source
    await scene.swarm.crash(source)
    await scene.swarm.run_for(1)
    snapshot = scene.row.standby.snapshot
    scene.destroy_pools(source)
    scene.swarm.restart(source)
    await scene.swarm.run_for(60)
    assert scene.row.standby.snapshot == snapshot
    assert "is missing" in scene.row.standby.error
    assert all(journal.on_standby() for journal in scene.journals)


def _only_on_w1(scene: Scene) -> None:
    scene.constraints.append("node.id == w1")


@simulated(prepare=_only_on_w1, settle=False)
async def test_the_reasons_are_reported_if_no_node_can_be_the_standby(scene: Scene):
    await scene.swarm.stop("w2")
    scene.pools("w2").error = "btrfs-progs is not installed"
    scene.swarm.restart("w2")
    await scene.swarm.run_for(20)
    assert scene.row.standby.error.startswith("no node can be its standby: ")
    assert "node m1 cannot run shop_db: " in scene.row.standby.error
    assert "w2 cannot store snapshots: btrfs-progs is not installed" in scene.row.standby.error
    assert scene.row.standby.source_pool.total_bytes

    scene.constraints.pop()
    await scene.deploy()
    await scene.settle()
    assert scene.standby == "w3"


@pytest.mark.accepts("LessProtection", "StartsEmpty")
@simulated()
async def test_a_volume_of_the_task_without_a_standby_is_reported(scene: Scene):
    spec = scene.spec()
    spec.volumes.add(name=f"{STACK}_log")
    spec.services[0].task.containers[0].mounts.add(source=f"{STACK}_log", target="/log")
    await scene.call("DeployStack", api.DeployStackRequest(spec=spec))
    await scene.until(lambda: f"volume {STACK}_log, which has no" in scene.row.standby.error)
    await scene.deploy()
    await scene.settle()


@pytest.mark.parametrize("is_standby_down", [False, True])
def test_removing_the_volume_removes_every_pool(is_standby_down: bool):
    async def scenario(scene: Scene):
        volume_id, standby = scene.row.id, scene.standby
        scene.writer.cancel()
        scene.journals[0].checks_starts = False
        if is_standby_down:
            await scene.swarm.crash(standby)
        await scene.call("RemoveService", api.RemoveServiceRequest(service=SERVICE))
        await scene.swarm.run_for(10)
        await scene.call("RemoveVolume", api.RemoveVolumeRequest(volume=volume_id))
        if is_standby_down:
            await scene.swarm.run_for(30)
            assert scene.row.removing
            scene.swarm.restart(standby)
        await scene.until(lambda: not scene.view.volumes.find(volume_id))
        assert not any(scene.pools(node).pools for node in scene.swarm.hosts)

    simulate(scenario)


@simulated()
async def test_the_former_source_of_a_planned_failover_becomes_the_standby(scene: Scene):
    former = scene.source
    scene.swarm.hosts[former].runtime.volume_data.files(scene.row.id)["large"] = bytes(10_000)
    await scene.call("FailoverVolume", FailoverVolumeRequest(volume=scene.row.id))
    await scene.until(lambda: scene.source != former and scene.row.standby.snapshot.id)
    assert scene.standby == former
    assert scene.row.standby.snapshot.sent_bytes < 10_000
    await scene.settle()
    assert not scene.row.standby.diverged
    assert "StandbyFailed" not in scene.reasons()


@simulated(workers=3)
async def test_a_returning_source_keeps_its_diverged_copy_and_becomes_the_standby(scene: Scene):
    former, volume_id = scene.source, scene.row.id
    await scene.swarm.run_for(2)
    records = scene.journals[0].acknowledged
    await scene.swarm.crash(former)
    await scene.until(lambda: "is down" in scene.row.standby.error)
    await scene.call("FailoverVolume", FailoverVolumeRequest(volume=volume_id, force=True))
    await scene.until(lambda: scene.source != former)
    await scene.swarm.run_for(10)
    candidates = []
    scene.swarm.invariants.observers.append(
        lambda _commit: candidates.extend(scene.journals[0].committed.candidate_node_ids)
    )
    scene.swarm.restart(former)
    await scene.settle()
    [copy] = scene.row.standby.diverged
    assert (scene.standby, copy.node_id, candidates) == (former, former, [])
    assert scene.pools(former).files_at(Path(copy.path))[FILE] == records
    assert "DivergedCopyKept" in scene.reasons()

    prune, source = PruneDivergedCopiesRequest(volume=volume_id), scene.source
    await scene.swarm.crash(source)
    await scene.until(lambda: "is down" in scene.row.standby.error)
    with pytest.raises(WrongState, match=f"may still be needed: its node {source} is not ready"):
        await scene.call("PruneDivergedCopies", prune)
    scene.swarm.restart(source)
    await scene.settle()
    scene.may_prune = True
    assert len((await scene.call("PruneDivergedCopies", prune)).copies) == 1
    await scene.until(lambda: not scene.row.standby.diverged)
    await scene.settle()
    assert not (await scene.call("PruneDivergedCopies", prune)).copies


@simulated(settle=False)
async def test_a_volume_with_a_copy_on_each_node_reports_that_it_has_no_standby(scene: Scene):
    spec = scene.spec()
    spec.volumes.add(name=f"{STACK}_cache", standby=scene.policy)
    web = spec.services.add()
    web.CopyFrom(service_spec(f"{STACK}_web", replicas=3))
    web.task.placement.max_replicas_per_node = 1
    web.task.containers[0].mounts.add(source=f"{STACK}_cache", target="/cache")
    await scene.call("DeployStack", api.DeployStackRequest(spec=spec))
    await scene.swarm.run_for(10)
    status = scene.view.volumes.resolve(f"{STACK}_cache").standby
    assert (status.node_id, "a separate copy on each node" in status.error) == ("", True)
