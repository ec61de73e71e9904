"""A task starts on the data that its predecessor wrote, or waits: vanished and namesake volumes."""

import pytest

from swarmpy.core.model.task import has_failed, should_run
from swarmpy.core.model.volumes import engine_name
from swarmpy.daemon.restore.disaster_recovery import require_volume_data
from swarmpy.errors import AlreadyExists, WrongState
from swarmpy.pb import control_pb2 as api
from swarmpy.pb import volume_move_pb2 as moves
from swarmpy.pb.objects_pb2 import (
    ROLLOUT_STATE_COMPLETED,
    ROLLOUT_STATE_UPDATING,
    VOLUME_BINDING_BOUND,
)
from swarmpy.pb.specs_pb2 import CONTAINER_RESTART_ALWAYS, VOLUME_SCOPE_NODE, VOLUME_SCOPE_PINNED
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from tests.simulation.test_volume_archives import NEW, OLD, Site
from tests.support.builders import service_spec
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm

BOTH_KINDS = pytest.mark.parametrize(
    "scope", [VOLUME_SCOPE_NODE, VOLUME_SCOPE_PINNED], ids=["plain", "pinned"]
)
FOREIGN = {"a": b"foreign"}


class Scene(Site):
    """The service db with the bound volume data, on w1 or w2."""

    @property
    def row(self):
        [row] = [row for row in self.view.volumes if not row.removing]
        return row

    def data(self, node):
        return self.swarm.hosts[node].runtime.volume_data

    def reasons(self):
        return [
            event.reason
            for event in self.view.events.by("object_id", self.row.id)
            if not event.problem
        ]

    def waiting_reason(self):
        [task] = filter(should_run, self.view.tasks)
        return task.pending_reason

    async def write(self, decide):
        await self.swarm.leader().daemon.manager._ctx.write(decide)

    async def edit(self, **fields):
        def decide(tx):
            with tx.volumes.edit(self.row.id) as volume:
                for name, value in fields.items():
                    volume.ClearField(name)
                    volume.MergeFrom(type(volume)(**{name: value}))

        await self.write(decide)

    async def start(self, scope=VOLUME_SCOPE_NODE, spec=None):
        await self.declare(scope)
        if scope == VOLUME_SCOPE_NODE:
            await self.edit(binding=VOLUME_BINDING_BOUND)
        await self.deploy(spec)
        [self.home] = self.row.node_ids
        [self.other] = {"w1", "w2"} - {self.home}

    async def call(self, method, request, then_s=5):
        with convert_grpc_errors():
            await getattr(self.client, method)(request, timeout=15)
        await self.swarm.run_for(then_s)

    async def scale(self, replicas):
        await self.call("ScaleService", api.ScaleServiceRequest(service="db", replicas=replicas))

    async def move(self, node):
        await self.call("MoveVolume", moves.MoveVolumeRequest(volume="data", node=node), 20)

    async def reattach(self, node):
        await self.call("ReattachVolume", api.ReattachVolumeRequest(volume="data", node=node))

    async def discard(self):
        await self.call("RemoveVolume", api.RemoveVolumeRequest(volume="data", force=True))

    def share_engine(self):
        self.data("w2").share_engine(self.data("w1"))

    def prune(self):
        self.data(self.home).delete(engine_name(self.row))

    def crash_task(self):
        runtime = self.swarm.hosts[self.home].runtime
        [task_id] = runtime.running()
        runtime.kill(task_id)


def simulate(scenario):
    async def main(_rng):
        async with Swarm(1, managers=1, workers=3) as swarm:
            await scenario(Scene(swarm))

    run(main, 1)


def simulated(scenario):
    return lambda: simulate(scenario)


@BOTH_KINDS
def test_a_task_waits_for_a_vanished_volume_until_it_is_restored(scope):
    async def scenario(scene):
        await scene.start(scope)
        assert scene.row.identity
        scene.crash_task()
        scene.prune()
        await scene.swarm.run_for(30)
        assert scene.mounted() == {}
        assert scene.swarm.hosts[scene.home].runtime.volumes == {}
        assert scene.reasons().count("VolumeMissing") == 1
        assert sum(map(has_failed, scene.view.tasks)) == 1
        reason = scene.waiting_reason()
        assert (
            reason.index("volume restore") < reason.index("reattach") < reason.index("rm --force")
        )
        with pytest.raises(WrongState, match="was removed"):
            await scene.move(scene.other)
        with pytest.raises(WrongState, match="does not report"):
            await scene.reattach(scene.home)
        await scene.restore()
        await scene.swarm.run_for(15)
        assert (scene.mounted(), scene.row.missing) == ({scene.home: NEW}, "")

    simulate(scenario)


@BOTH_KINDS
def test_an_unused_volume_is_found_missing_and_starts_empty_on_request(scope):
    async def scenario(scene):
        await scene.start(scope)
        await scene.scale(0)
        scene.prune()
        await scene.swarm.run_for(11)
        assert scene.row.missing == f"its data on {scene.home} was removed"
        await scene.scale(1)
        assert scene.mounted() == {}
        await scene.discard()
        assert list(scene.mounted().values()) == [{}]
        assert (engine_name(scene.row) == "data") == (scope == VOLUME_SCOPE_NODE)

    simulate(scenario)


@simulated
async def test_an_update_waits_for_a_missing_volume_without_failing(scene):
    await scene.start()
    scene.prune()
    [service] = scene.view.services
    request = api.UpdateServiceRequest(service="db", spec=service.spec)
    request.spec.task.containers[0].image = "db:2"
    await scene.call("UpdateService", request, 60)
    assert scene.mounted() == {}
    assert scene.view.services.get(service.id).rollout.state == ROLLOUT_STATE_UPDATING
    await scene.restore()
    await scene.swarm.run_for(30)
    assert scene.mounted() == {scene.home: NEW}
    assert scene.view.services.get(service.id).rollout.state == ROLLOUT_STATE_COMPLETED


@simulated
async def test_a_volume_that_reappears_is_used_again(scene):
    await scene.start()
    await scene.scale(0)
    volumes = scene.swarm.hosts[scene.home].runtime.volumes
    hidden = dict(volumes)
    volumes.clear()
    await scene.scale(1)
    assert scene.row.missing
    volumes.update(hidden)
    await scene.swarm.run_for(15)
    assert scene.mounted() == {scene.home: OLD}
    assert "VolumeFound" in scene.reasons()


@pytest.mark.parametrize("choice", ["reattach", "discard"])
def test_another_volume_of_the_same_name_is_neither_used_nor_removed_unasked(choice):
    async def scenario(scene):
        await scene.start()
        await scene.scale(0)
        scene.prune()
        files = scene.data(scene.home).create_external("data")
        files.update(FOREIGN)
        await scene.scale(1)
        assert "was replaced" in scene.waiting_reason()
        await (scene.reattach(scene.home) if choice == "reattach" else scene.discard())
        assert list(scene.mounted().values()) == [FOREIGN if choice == "reattach" else {}]
        assert scene.data(scene.home).create_external("data") == FOREIGN

    simulate(scenario)


@simulated
async def test_a_container_of_a_pod_does_not_restart_on_a_vanished_volume(scene):
    spec = service_spec("db")
    spec.task.container_restart = CONTAINER_RESTART_ALWAYS
    spec.task.containers[0].name = "main"
    await scene.start(spec=spec)
    scene.crash_task()
    scene.prune()
    await scene.swarm.run_for(30)
    [task] = scene.view.tasks
    assert task.status.message == "waiting for volume data: its data was removed"
    assert sum(scene.swarm.hosts[scene.home].runtime.starts.values()) == 1
    await scene.restore()
    await scene.swarm.run_for(5)
    assert scene.mounted() == {scene.home: NEW}


@pytest.mark.parametrize("has_identity", [True, False])
def test_a_state_that_is_older_than_a_move_does_not_start_empty(has_identity):
    async def scenario(scene):
        await scene.start(VOLUME_SCOPE_PINNED)
        identity = scene.row.identity
        await scene.move(scene.other)
        await scene.scale(0)

        def restore(tx):
            with tx.volumes.edit(scene.row.id) as volume:
                volume.node_ids[:] = [scene.home]
                volume.identity = identity if has_identity else ""

        await scene.write(restore)
        await scene.write(lambda tx: require_volume_data(tx, tx.view))
        await scene.scale(1)
        assert scene.mounted() == {}
        await scene.reattach(scene.other)
        assert scene.mounted() == {scene.other: OLD}

    simulate(scenario)


@simulated
async def test_an_adopted_volume_moves_and_moves_back(scene):
    scene.data("w1").create_external("data").update(FOREIGN)
    await scene.swarm.crash("w2")
    await scene.swarm.run_for(20)
    await scene.start()
    scene.swarm.restart("w2")
    await scene.swarm.run_for(20)
    for source, target in (("w1", "w2"), ("w2", "w1")):
        await scene.move(target)
        assert scene.mounted() == {target: FOREIGN | OLD}
        assert scene.swarm.hosts[source].runtime.volumes == {}
    assert "VolumeMissing" not in scene.reasons()


@pytest.mark.parametrize("is_reported", [False, True])
def test_an_unlabelled_copy_is_listed_and_never_overwritten(is_reported):
    async def scenario(scene):
        await scene.start()
        scene.data(scene.other).create_external("data").update(FOREIGN)
        if is_reported:
            await scene.swarm.run_for(11)
            with pytest.raises(AlreadyExists):
                await scene.move(scene.other)
        else:
            await scene.move(scene.other)
            assert scene.row.move.error_class == "AlreadyExists"
        assert scene.row.candidate_node_ids == [scene.other]
        assert scene.mounted() == {scene.home: OLD}
        assert scene.data(scene.other).create_external("data") == FOREIGN

    simulate(scenario)


@simulated
async def test_a_namesake_on_a_new_node_is_not_reattached_automatically(scene):
    await scene.start()
    await scene.swarm.crash(scene.home)
    await scene.swarm.run_for(20)
    await scene.call("RemoveNode", api.RemoveNodeRequest(node=scene.home, force=True))
    scene.data(scene.other).create_external("data").update(FOREIGN)

    def join_later(tx):
        with tx.nodes.edit(scene.other) as node:
            node.created_at_ms = scene.row.created_at_ms + 1

    await scene.write(join_later)
    await scene.swarm.run_for(20)
    assert scene.mounted() == {}
    assert "VolumeStranded" in scene.reasons()


@pytest.mark.slow
@BOTH_KINDS
def test_a_move_between_nodes_that_share_an_engine_keeps_the_only_copy(scope):
    async def scenario(scene):
        scene.share_engine()
        await scene.start(scope)
        await scene.move(scene.other)
        assert scene.mounted() == {scene.other: OLD}
        await scene.scale(0)
        await scene.swarm.run_for(11)
        assert scene.row.candidate_node_ids == [scene.home]
        await scene.move(scene.home)
        await scene.scale(1)
        assert scene.mounted() == {scene.home: OLD}
        assert not scene.row.copies

    simulate(scenario)


@simulated
async def test_a_volume_that_no_task_has_created_moves(scene):
    spec = service_spec("db")
    spec.task.containers[0].labels["fake.image"] = "missing"
    await scene.start(spec=spec)
    await scene.scale(0)
    await scene.move(scene.other)
    assert scene.row.move.phase == moves.MOVE_PHASE_COMPLETED
    assert (scene.row.node_ids, scene.row.identity, scene.row.missing) == ([scene.other], "", "")


@pytest.mark.parametrize("is_shared", [False, True])
def test_a_late_removal_spares_the_volume_that_has_taken_the_name(is_shared):
    async def scenario(scene):
        if is_shared:
            scene.share_engine()
        await scene.start()
        await scene.scale(0)
        await scene.swarm.crash(scene.home)
        await scene.swarm.run_for(20)
        await scene.discard()
        await scene.scale(1)
        assert (scene.mounted(), engine_name(scene.row)) == ({scene.other: {}}, "data")
        scene.mounted()[scene.other].update(NEW)
        await scene.scale(0)
        scene.swarm.restart(scene.home)
        await scene.swarm.run_for(20)
        assert len(scene.view.volumes) == 1
        await scene.scale(1)
        assert scene.mounted() == {scene.other: NEW}

    simulate(scenario)
