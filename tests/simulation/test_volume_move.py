"""Volume moves in the simulated swarm. `MovingVolume` checks for lost writes and second writers."""

import asyncio
import random

import pytest

from swarmpy.agent.storage.volumes.moves import VolumeMoveHandlers
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.storage.recovery.rewinds import undoing
from swarmpy.core.storage.volumes.move import COPY_STALL_MS
from swarmpy.core.storage.volumes.transfers import source_subject
from swarmpy.errors import AlreadyExists, CannotBePlaced, InUse, WrongState
from swarmpy.manager.auth.transfers import NODE_RULES
from swarmpy.manager.storage.volumes.holds import Hold
from swarmpy.pb import control_pb2 as api
from swarmpy.pb import volume_move_pb2 as pb
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import (
    VOLUME_SCOPE_NODE,
    VOLUME_SCOPE_PINNED,
    VOLUME_SCOPE_SLOT,
    BareMode,
    ServiceSpec,
    VolumeSpec,
)
from swarmpy.pb.types_pb2 import AVAILABILITY_ACTIVE, AVAILABILITY_DRAIN
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from tests.simulation.test_volume_archives import NEW, Site
from tests.support.builders import service_spec, stateful_spec, task_spec
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.story import Broken
from tests.support.simulator.swarm.simulation import Swarm
from tests.support.simulator.volumes.moves import FILE, SERVICE, MovingVolume

pytestmark = pytest.mark.slow

ON_WORKERS = "node.role == worker"


class Scene:
    """A swarm whose journal service writes to a volume on `source`."""

    def __init__(self, swarm: Swarm, volume: MovingVolume) -> None:
        self.swarm, self.volume = swarm, volume
        [self.source] = volume.row().node_ids
        self.target, self.other = sorted({"w1", "w2", "w3"} - {self.source})  # w4 is tainted

    @property
    def view(self):
        return self.swarm.leader().daemon.store.view

    @property
    def row(self):
        return self.volume.row()

    def data(self, node):
        return self.swarm.hosts[node].runtime.volume_data

    def nodes_running(self, service):
        tasks = {task.id for task in self.view.tasks if task.service_name == service}
        return [node for node, ids in self.swarm.running_on().items() for _ in ids & tasks]

    def reasons(self):
        events = self.view.events.by("object_id", self.volume.volume_id)
        return [event.reason for event in sorted(events, key=lambda event: event.version)]

    async def call(self, method, request):
        with convert_grpc_errors():
            return await getattr(self.swarm.client(), method)(request, timeout=15)

    async def move(self, name="", node=None, **options):
        node = self.target if node is None else node
        request = pb.MoveVolumeRequest(volume=name or self.volume.name, node=node, **options)
        return await self.call("MoveVolume", request)

    async def move_until(self, phase):
        """Start a move, and return in the moment in which it enters `phase`."""
        request = pb.MoveVolumeRequest(volume=self.volume.name, node=self.target)
        self.pending_call = self.swarm.client().MoveVolume(request, timeout=15)
        assert await self.volume.next_phase(phase, 30) is not None

    async def deploy(self, spec, *mounts, node=""):
        for source in mounts:
            spec.task.containers[0].mounts.add(source=source, target=f"/{source}")
        spec.task.placement.constraints.append(f"node.id == {node}" if node else ON_WORKERS)
        await self.call("CreateService", api.CreateServiceRequest(spec=spec))
        await self.swarm.run_for(5)

    async def declare(self, name, scope):
        spec = VolumeSpec(name=name, scope=scope, per_node=scope == VOLUME_SCOPE_NODE)
        await self.call("CreateVolume", api.CreateVolumeRequest(spec=spec))

    async def scale(self, replicas):
        await self.call("ScaleService", api.ScaleServiceRequest(service=SERVICE, replicas=replicas))
        await self.swarm.run_for(5)

    async def settles_on(self, *nodes, within_s=90):
        """Wait until one of `nodes` has the only copy, and a task that writes to it."""
        await self.swarm.until(
            lambda: not list(self.volume.unsettled()), within_s, "the volume is at rest"
        )
        before = self.volume.acknowledged
        await self.swarm.run_for(1)
        assert self.row.node_ids[0] in nodes
        assert len(self.volume.acknowledged) > len(before)

    def stop_writing(self):
        self.writer.cancel()


def simulate(scenario, *, managers=1, stateful=False, seed=1):
    async def main(_rng: random.Random) -> None:
        async with Swarm(seed, managers=managers, workers=4) as swarm:
            volume = MovingVolume(swarm, stateful=stateful)
            await volume.create(ON_WORKERS)
            scene = Scene(swarm, volume)
            try:
                async with TaskGroup() as group:
                    scene.writer = group.create_task(volume.write_forever())
                    await scenario(scene)
                    scene.stop_writing()
            except ExceptionGroup as errors:
                raise errors.exceptions[0] from None

    run(main, seed)


def simulated(scenario):
    """Turn a scenario without parameters into a test."""

    def test():
        simulate(scenario)

    return test


@pytest.mark.sample(1)
@pytest.mark.parametrize("stateful", [False, True], ids=["pinned", "slot"])
def test_a_volume_moves_with_its_task_and_back(stateful):
    async def scenario(scene):
        started = await scene.move()
        assert (await scene.move()).id == started.id
        await scene.settles_on(scene.target)
        assert scene.row.move.phase == pb.MOVE_PHASE_COMPLETED
        assert scene.reasons() == [
            "VolumeMoveStarted",
            "VolumeMoveStopping",
            "VolumeMoveSyncing",
            "VolumeMoveVerified",
            "VolumeMoveSwitched",
            "VolumeMoved",
            "VolumeCopyRemoved",
        ]
        assert (await scene.move()).id == ""
        await scene.swarm.run_for(15)  # until the nodes have reported their volumes again
        await scene.move(node=scene.source)
        await scene.settles_on(scene.source)

    simulate(scenario, stateful=stateful)


PHASES = ["COPYING", "STOPPING", "SYNCING", "COMMITTING", "STARTING", "COMPLETED"]


@pytest.mark.sample(3)
@pytest.mark.parametrize("how", ["crash", pytest.param("stop", marks=pytest.mark.long)])
@pytest.mark.parametrize("victim", ["source", "target", "leader"])
@pytest.mark.parametrize("phase", PHASES)
def test_killing_a_node_in_any_phase_leaves_one_authoritative_copy(phase, victim, how):
    async def scenario(scene):
        swarm = scene.swarm
        await scene.move_until(pb.MovePhase.Value(f"MOVE_PHASE_{phase}"))
        node = swarm.leader().name if victim == "leader" else getattr(scene, victim)
        await getattr(swarm, how)(node)
        await swarm.run_for(30)
        # Only a target that is lost while the task is stopped makes the move fail.
        fails = victim == "target" and phase in {"STOPPING", "SYNCING", "COMMITTING"}
        if fails:
            assert "the target node is down" in scene.row.move.error
            assert scene.nodes_running(SERVICE) == [scene.source]
        if victim == "leader":
            assert scene.row.move.phase == pb.MOVE_PHASE_COMPLETED
        swarm.restart(node)
        await scene.settles_on(scene.source if fails else scene.target)

    simulate(scenario, managers=3 if victim == "leader" else 1, stateful=how == "stop")


def test_the_invariants_notice_a_move_that_skips_the_final_pass(monkeypatch):
    async def skip_final(self, request, progress):
        if Volume.FromString(request).move.phase == pb.MOVE_PHASE_COPYING:
            await original(self, request, progress)

    async def scenario(scene):
        await scene.move()
        await scene.swarm.run_for(10)

    original = VolumeMoveHandlers._sync
    monkeypatch.setattr(VolumeMoveHandlers, "_sync", skip_final)
    with pytest.raises(Broken, match="acknowledged records"):
        simulate(scenario)


@pytest.mark.parametrize("phase", PHASES[:4])
def test_a_cancelled_move_leaves_the_task_on_the_source(phase):
    async def scenario(scene):
        await scene.move_until(pb.MovePhase.Value(f"MOVE_PHASE_{phase}"))
        scene.swarm.slow(scene.target, "m1", 0.5)
        await scene.call("CancelVolumeMove", pb.CancelVolumeMoveRequest(volume="records"))
        await scene.settles_on(scene.source)
        assert scene.row.move.phase == pb.MOVE_PHASE_CANCELLED

    simulate(scenario)


@simulated
async def test_a_move_cannot_be_cancelled_after_the_switch(scene):
    await scene.move_until(pb.MOVE_PHASE_STARTING)
    with pytest.raises(WrongState, match="cannot be cancelled"):
        await scene.call("CancelVolumeMove", pb.CancelVolumeMoveRequest(volume="records"))
    await scene.settles_on(scene.target)


@pytest.mark.parametrize("phase", ["COPYING", "SYNCING"])
def test_a_full_target_fails_the_move_and_loses_nothing(phase):
    async def scenario(scene):
        await scene.move_until(pb.MovePhase.Value(f"MOVE_PHASE_{phase}"))
        scene.data(scene.target).capacity_bytes = 0
        await scene.settles_on(scene.source)
        assert scene.row.move.error_class == "StorageFull"
        assert f"the data on {scene.source} was not changed" in scene.row.move.error

    simulate(scenario)


@simulated
async def test_a_move_without_progress_fails_and_is_cleaned_up_when_the_node_returns(scene):
    await scene.move_until(pb.MOVE_PHASE_COPYING)
    await scene.swarm.crash(scene.target)
    await scene.swarm.run_for(COPY_STALL_MS / 1000 + 5)
    assert scene.row.move.error_class == "TimedOut"
    assert len(list(scene.view.tasks)) == 1  # it was never stopped
    scene.swarm.restart(scene.target)
    await scene.settles_on(scene.source)


@simulated
async def test_a_move_that_stalls_while_the_task_is_stopped_restarts_it(scene):
    await scene.move_until(pb.MOVE_PHASE_SYNCING)
    scene.swarm.engine(scene.target, answers=False)
    await scene.swarm.until(lambda: scene.row.move.error_class, 150, "the move fails")
    await scene.swarm.run_for(5)
    assert scene.nodes_running(SERVICE) == [scene.source]
    scene.swarm.engine(scene.target, answers=True)
    await scene.settles_on(scene.source)


@pytest.mark.parametrize("is_reported", [False, True])
def test_existing_data_on_the_target_is_never_touched(is_reported):
    async def scenario(scene):
        volume_id = scene.volume.volume_id
        scene.swarm.hosts[scene.target].runtime.volumes[volume_id] = "records"
        scene.data(scene.target).files(volume_id)[FILE] = b"older"
        if is_reported:
            await scene.swarm.run_for(15)
            with pytest.raises(AlreadyExists, match="never overwrites"):
                await scene.move()
        else:
            await scene.move()
        await scene.swarm.run_for(15)
        assert is_reported or scene.row.move.error_class == "AlreadyExists"
        assert scene.data(scene.target).files(volume_id) == {FILE: b"older"}
        assert scene.nodes_running(SERVICE) == [scene.source]

    simulate(scenario)


@pytest.mark.accepts("ConcurrentWriters")
@simulated
async def test_a_target_that_cannot_run_the_task_is_refused(scene):
    with pytest.raises(CannotBePlaced, match=r"m1 cannot run journal.*node.role is manager"):
        await scene.move(node="m1")
    await scene.call(
        "UpdateNode", api.UpdateNodeRequest(node=scene.target, availability=AVAILABILITY_DRAIN)
    )
    with pytest.raises(CannotBePlaced, match="drain"):
        await scene.move()
    cpus = scene.view.nodes.get(scene.other).description.resources.nano_cpus / 1e9
    await scene.deploy(service_spec("big", task=task_spec(cpus=cpus)), node=scene.other)
    await scene.deploy(service_spec("reader", task=task_spec(cpus=1)), "records")
    with pytest.raises(CannotBePlaced, match=r"cannot run reader.*cpu"):
        await scene.move(node=scene.other)
    with pytest.raises(CannotBePlaced, match="no other node can take"):
        await scene.move(node="")
    assert scene.reasons() == []
    await scene.call(
        "UpdateNode", api.UpdateNodeRequest(node=scene.target, availability=AVAILABILITY_ACTIVE)
    )
    assert (await scene.move(node="")).target_node_id == scene.target


@simulated
async def test_the_target_is_checked_again_before_the_task_stops(scene):
    scene.swarm.slow(scene.source, "m1", 0.3)
    await scene.move()
    await scene.call(
        "UpdateNode", api.UpdateNodeRequest(node=scene.target, availability=AVAILABILITY_DRAIN)
    )
    await scene.swarm.run_for(10)
    assert scene.row.move.error_class == "CannotBePlaced"
    assert scene.reasons() == ["VolumeMoveStarted", "VolumeMoveFailed"]
    await scene.settles_on(scene.source)


@simulated
async def test_a_target_without_the_image_fails_the_move_before_the_task_stops(scene):
    [task] = scene.view.tasks
    scene.swarm.hosts[scene.target].runtime.missing_images.add(task.spec.containers[0].image)
    await scene.move()
    await scene.settles_on(scene.source)
    assert scene.row.move.error_class == "CannotBePlaced"
    assert "no registry has the image" in scene.row.move.error
    assert scene.reasons() == ["VolumeMoveStarted", "VolumeMoveFailed"]


@simulated
async def test_a_long_pull_is_not_a_stall(scene):
    pull_s = scene.swarm.hosts[scene.target].runtime.pull_s = COPY_STALL_MS / 1000 + 10
    await scene.move()
    await scene.swarm.run_for(pull_s - 1)
    assert scene.nodes_running(SERVICE) == [scene.source]
    await scene.settles_on(scene.target)


@simulated
async def test_only_the_target_may_read_the_volume_and_only_during_the_copy(scene):
    def may_read(caller, subject):
        return NODE_RULES["volume.sync.source"](scene.view, caller, scene.source, subject)

    await scene.move_until(pb.MOVE_PHASE_SYNCING)
    subject = source_subject(scene.row)
    assert may_read(scene.target, subject)
    assert not may_read(scene.other, subject)
    assert not may_read(scene.target, subject.replace("records", "other"))
    await scene.settles_on(scene.target)
    assert not may_read(scene.target, subject)


@pytest.mark.accepts("ConcurrentWriters")
@simulated
async def test_volumes_that_share_a_task_move_together_with_all_their_users(scene):
    await scene.declare("index", VOLUME_SCOPE_PINNED)
    await scene.declare("own", VOLUME_SCOPE_SLOT)
    await scene.deploy(
        ServiceSpec(name="pod", task=task_spec(), bare=BareMode()), "records", "index"
    )
    await scene.deploy(stateful_spec("db", replicas=2), "index", "own")
    started = await scene.move("own-db-1")
    assert sorted(started.volume_names) == ["index", "own-db-0", "own-db-1", "records"]
    with pytest.raises(InUse, match="is being moved"):
        await scene.move("index", scene.other)
    await scene.settles_on(scene.target)
    await scene.swarm.run_for(5)
    assert scene.nodes_running("db") + scene.nodes_running("pod") == [scene.target] * 3
    assert scene.swarm.hosts[scene.source].runtime.volumes == {}


@simulated
async def test_one_slot_moves_without_disturbing_the_others(scene):
    await scene.declare("own", VOLUME_SCOPE_SLOT)
    await scene.deploy(stateful_spec("db", replicas=2), "own")
    first, second = (scene.view.volumes.resolve(f"own-db-{n}").node_ids[0] for n in (0, 1))
    untouched = scene.swarm.running_on()[second]
    assert (await scene.move("own-db-0", second)).volume_names == ["own-db-0"]
    await scene.swarm.run_for(10)
    assert first != second
    assert scene.nodes_running("db") == [second] * 2
    assert untouched < scene.swarm.running_on()[second]


@pytest.mark.accepts("ConcurrentWriters")
@simulated
async def test_a_task_with_a_node_scoped_volume_moves_only_with_force(scene):
    await scene.declare("cache", VOLUME_SCOPE_NODE)
    await scene.deploy(service_spec("reader"), "records", "cache")
    with pytest.raises(WrongState, match="reader would start with an empty volume cache"):
        await scene.move()
    with pytest.raises(WrongState, match="not bound to one node"):
        await scene.move("cache")
    await scene.move(force=True)
    await scene.settles_on(scene.target)
    assert scene.nodes_running("reader") == [scene.target]


@pytest.mark.accepts("ConcurrentWriters")
@simulated
async def test_a_volume_of_a_global_service_or_without_data_is_refused(scene):
    await scene.deploy(service_spec("agent", replicas=None), "records")
    with pytest.raises(WrongState, match="global service agent"):
        await scene.move()
    await scene.declare("unused", VOLUME_SCOPE_PINNED)
    with pytest.raises(WrongState, match="not on a node yet"):
        await scene.move("unused")


@simulated
async def test_a_volume_without_a_task_moves(scene):
    await scene.scale(0)
    await scene.move()
    await scene.swarm.run_for(3)
    assert scene.row.move.phase == pb.MOVE_PHASE_COMPLETED
    assert scene.swarm.hosts[scene.source].runtime.volumes == {}
    await scene.scale(1)
    await scene.settles_on(scene.target)


@simulated
async def test_holds_moves_and_reattachments_exclude_each_other(scene):
    ctx = scene.swarm.leader().daemon.manager._ctx
    hold = Hold(ctx, scene.volume.volume_id, "backup")
    await hold.acquire(live=True)
    with pytest.raises(InUse, match="a backup"):
        await scene.move()
    await hold.release()
    await scene.move_until(pb.MOVE_PHASE_STOPPING)
    with pytest.raises(InUse, match="is being moved"):
        await hold.acquire()
    with pytest.raises(InUse, match="is being moved"):
        await scene.call(
            "ReattachVolume", api.ReattachVolumeRequest(volume="records", node=scene.target)
        )
    why = await scene.call("Explain", api.ExplainRequest(target=SERVICE))
    assert "volume records is held for a move" in why.summary


async def move_to_a_node_where_the_task_fails(scene):
    await scene.move()
    while scene.row.move.phase != pb.MOVE_PHASE_FAILED:
        scene.swarm.kill_task(scene.target)
        await asyncio.sleep(0.3)
    assert scene.row.move.error_class == "Unhealthy"
    await scene.scale(0)
    await scene.swarm.run_for(30)
    assert scene.data(scene.source).files(scene.volume.volume_id)
    assert (scene.row.node_ids, scene.row.candidate_node_ids) == ([scene.target], [])


@simulated
async def test_the_source_is_kept_until_the_task_is_healthy(scene):
    await move_to_a_node_where_the_task_fails(scene)
    with pytest.raises(AlreadyExists, match="keeps the previous copy"):
        await scene.move(node=scene.source)
    await scene.scale(1)
    await scene.settles_on(scene.target)


@simulated
async def test_only_the_operator_returns_to_the_kept_source(scene):
    await move_to_a_node_where_the_task_fails(scene)
    scene.stop_writing()
    await scene.swarm.crash(scene.target)
    await scene.swarm.run_for(30)
    await scene.call("RemoveNode", api.RemoveNodeRequest(node=scene.target))
    await scene.scale(1)
    await scene.swarm.run_for(30)
    assert scene.nodes_running(SERVICE) == []
    await scene.call(
        "ReattachVolume", api.ReattachVolumeRequest(volume="records", node=scene.source)
    )
    await scene.swarm.run_for(30)
    assert scene.nodes_running(SERVICE) == [scene.source]
    assert scene.data(scene.source).files(scene.volume.volume_id)
    assert not scene.row.copies
    switched_ms = scene.row.move.switched_at_ms
    assert undoing(scene.row, switched_ms + 1), "a migration on the target has to run again"
    assert not undoing(scene.row, switched_ms - 1)


@pytest.mark.sample(1)
@pytest.mark.parametrize("phase", PHASES[:5])
def test_removing_the_service_and_its_volume_during_a_move_leaves_nothing(phase):
    async def scenario(scene):
        await scene.move_until(pb.MovePhase.Value(f"MOVE_PHASE_{phase}"))
        scene.stop_writing()
        await scene.call("RemoveService", api.RemoveServiceRequest(service=SERVICE, volumes=True))
        await scene.swarm.run_for(20)
        assert scene.row is None
        for host in scene.swarm.hosts.values():
            assert not any((host.runtime.volumes, host.runtime.volume_data.staging, host.running()))

    simulate(scenario, stateful=True)


@pytest.mark.parametrize("phase", PHASES[:4])
def test_removing_the_target_restarts_the_task_on_the_source(phase):
    async def scenario(scene):
        await scene.move_until(pb.MovePhase.Value(f"MOVE_PHASE_{phase}"))
        await scene.swarm.crash(scene.target)
        await scene.call("RemoveNode", api.RemoveNodeRequest(node=scene.target, force=True))
        await scene.swarm.run_for(10)
        assert "the target node was removed" in scene.row.move.error
        assert scene.nodes_running(SERVICE) == [scene.source]

    simulate(scenario)


@pytest.mark.parametrize(("phase", "is_verified"), [("SYNCING", False), ("COMMITTING", True)])
def test_a_move_survives_the_removal_of_its_source_only_once_it_is_verified(phase, is_verified):
    async def scenario(scene):
        await scene.move_until(pb.MovePhase.Value(f"MOVE_PHASE_{phase}"))
        await scene.swarm.crash(scene.source)
        await scene.call("RemoveNode", api.RemoveNodeRequest(node=scene.source, force=True))
        await scene.swarm.run_for(20)
        assert scene.nodes_running(SERVICE) == [scene.target] * is_verified
        assert is_verified or "the source node was removed" in scene.row.move.error

    simulate(scenario)


def has_records(scene, node):
    """Return whether a node has the data, as a volume or as a staging copy."""
    data = scene.data(node)
    staged = (copy.files for copy in data.staging.values())
    return any(files.get(FILE) for files in (data.files(scene.volume.volume_id), *staged))


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("phase", "outcome"),
    [
        ("STOPPING", "restored"),
        ("COMMITTING", "returns"),
        ("STARTING", "restored"),
        ("STARTING", "removed"),
    ],
)
def test_no_copy_is_removed_while_the_node_of_the_volume_is_lost(phase, outcome):
    async def scenario(scene):
        swarm, nodes = scene.swarm, [scene.source, scene.target]
        survivor, owner = nodes if phase == "STARTING" else reversed(nodes)
        await scene.move_until(pb.MovePhase.Value(f"MOVE_PHASE_{phase}"))
        for node in (survivor, owner):
            await swarm.crash(node)
            await swarm.run_for(20)
        assert scene.row.node_ids == [owner]
        assert [copy.state for copy in scene.row.copies] == [pb.COPY_STATE_OBSOLETE]
        swarm.restart(survivor)
        await swarm.run_for(20)
        assert has_records(scene, survivor)
        if outcome == "returns":
            swarm.restart(owner)
            await scene.settles_on(owner)
            return
        scene.stop_writing()
        await scene.call("RemoveNode", api.RemoveNodeRequest(node=owner))
        await swarm.run_for(10)
        assert has_records(scene, survivor)
        if outcome == "restored":
            await Site(swarm).restore(scene.volume.name, node=survivor, force=True)
            await swarm.run_for(10)
            assert scene.data(survivor).files(scene.volume.volume_id) == NEW
            assert (scene.nodes_running(SERVICE), scene.row.copies) == ([survivor], [])
        else:
            request = api.RemoveServiceRequest(service=SERVICE, volumes=True)
            await scene.call("RemoveService", request)
            await swarm.run_for(10)
            assert scene.row is None
        assert not has_records(scene, survivor)

    simulate(scenario, stateful=True)
