"""Volumes without a scope in a simulated swarm: a task starts on its predecessor's data."""

import asyncio

import pytest

from swarmpy.core.model.task import is_serving
from swarmpy.core.storage.volumes.relocation import RETRY_MS
from swarmpy.errors import StateConflict
from swarmpy.manager.health.snapshot import Snapshot
from swarmpy.manager.health.summary import health_of
from swarmpy.pb import control_pb2 as api
from swarmpy.pb import objects_pb2 as o
from swarmpy.pb import types_pb2 as t
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL
from swarmpy.pb.specs_pb2 import (
    VOLUME_RETENTION_DELETE,
    VOLUME_SCOPE_PINNED,
    VOLUME_SCOPE_SLOT,
    ClusterSpec,
    StackSpec,
    VolumeSpec,
)
from swarmpy.pb.volume_move_pb2 import MOVE_PHASE_FAILED
from swarmpy.rpc import call_warnings
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from tests.support.builders import service_spec, stateful_spec, task_spec
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.settled import unfinished_work
from tests.support.simulator.swarm.simulation import Swarm

pytestmark = pytest.mark.slow

WORKERS = ("w1", "w2")  # w3 is tainted
BOUND, PER_NODE = o.VOLUME_BINDING_BOUND, o.VOLUME_BINDING_PER_NODE


def user(name="db", *constraints, replicas=1, image="demo:1", read_only=False, cpus=0):
    task = task_spec(image, constraints=["node.role == worker", *constraints], cpus=cpus)
    task.containers[0].mounts.add(source="s_data", target="/data", read_only=read_only)
    return service_spec(f"s_{name}", replicas=replicas, task=task)


def on(node):
    return f"node.id == {node}"


def other(node):
    return WORKERS[1 - WORKERS.index(node)]


class Scene:
    def __init__(self, swarm):
        self.swarm = swarm

    @property
    def view(self):
        return self.swarm.stores()["m1"].view

    @property
    def volume(self):
        return self.view.volumes.resolve("s_data")

    async def call(self, method, request, wait_s=10):
        with convert_grpc_errors():
            response = await getattr(self.swarm.client(), method)(request, timeout=15)
        await self.swarm.run_for(wait_s)
        return response

    async def deploy(self, *services, dry_run=False, **volume):
        spec = StackSpec(name="s", services=services, volumes=[VolumeSpec(name="s_data", **volume)])
        return await self.call("DeployStack", api.DeployStackRequest(spec=spec, dry_run=dry_run))

    async def set_node(self, node, availability):
        await self.call("UpdateNode", api.UpdateNodeRequest(node=node, availability=availability))

    async def set_per_node_volumes(self, value):
        settings = ClusterSpec(per_node_volumes=value)
        await self.call("UpdateCluster", api.UpdateClusterRequest(settings=settings))

    def tasks(self, name="db"):
        return [
            row for row in self.view.tasks if row.service_name == f"s_{name}" and is_serving(row)
        ]

    def nodes(self, name="db"):
        return sorted(task.node_id for task in self.tasks(name))

    def write(self):
        """Have the task write a row. Return its node and its id."""
        [task] = self.tasks()
        assert self.swarm.hosts[task.node_id].runtime.volume_data.append(task.id, "table", b"row")
        return task.node_id, task.id

    def read(self):
        """Return the file as the running task sees it."""
        [task] = self.tasks()
        data = self.swarm.hosts[task.node_id].runtime.volume_data
        return data.files(self.volume.id).get("table")

    def problems(self):
        now_ms = int(self.swarm.hosts["m1"].clock.now() * 1000)
        health = health_of(Snapshot(self.view, frozenset(), frozenset(), now_ms))
        return {problem.reason: problem for problem in health.problems}

    def events(self, reason):
        return [event.message for event in self.view.events if event.reason == reason]


def simulated(scenario):
    def test():
        async def main(_rng):
            async with Swarm(1, managers=1, workers=3) as swarm:
                await scenario(Scene(swarm))
                assert not list(unfinished_work(swarm.stores()["m1"], swarm.hosts["m1"].clock))

        run(main, 1)

    return test


@simulated
async def test_an_external_volume_is_reported_until_the_swarm_knows_it(scene):
    async def warnings(**options):
        request = api.DeployStackRequest(
            spec=StackSpec(name="s", services=[user()]), reads_outcome=True, **options
        )
        found = []
        with call_warnings.handled_by(found.append):
            await call_warnings.received(scene.swarm.client().DeployStack(request, timeout=15))
        await scene.swarm.run_for(10)
        return found

    [planned] = await warnings(dry_run=True)
    assert "external volume s_data" in planned
    assert await warnings(accept=["StartsEmpty:s_data"]) == [planned]
    assert await warnings() == []


@pytest.mark.accepts("ConcurrentWriters")
@simulated
async def test_redeployments_and_scaling_stay_on_the_node_with_the_data(scene):
    plan = await scene.deploy(user(), user("web"), dry_run=True)
    assert plan.volume_notes[:-1] == [
        "volume s_data is bound to the node of its first task; s_db, s_web will run there"
    ]
    assert len({node for forecast in plan.forecasts for node in forecast.nodes}) == 1
    await scene.deploy(user(), user("web"))
    node, _ = scene.write()
    crowd = service_spec("s_crowd", replicas=3, task=task_spec(constraints=[on(node)]))
    await scene.deploy(user(image="demo:2"), user("web", replicas=3), crowd)
    assert (scene.nodes(), scene.nodes("web"), scene.read()) == ([node], [node] * 3, b"row")
    assert (scene.volume.binding, scene.volume.spec.scope, scene.problems()) == (BOUND, 0, {})


@simulated
async def test_the_first_task_respects_the_constraints_of_the_other_services(scene):
    later = user("web", on("w2"))
    later.depends_on.add(service="s_db", condition=1)
    await scene.deploy(user(), later)
    assert (scene.nodes(), scene.nodes("web"), scene.volume.move.id) == (["w2"], ["w2"], "")


@simulated
async def test_a_drain_moves_the_volume_with_its_services(scene):
    await scene.deploy(user(), user("web"))
    node, _ = scene.write()
    await scene.set_node(node, t.AVAILABILITY_DRAIN)
    assert (scene.nodes(), scene.nodes("web")) == ([other(node)], [other(node)])
    assert (scene.read(), scene.problems(), list(scene.volume.copies)) == (b"row", {}, [])


@simulated
async def test_a_drain_moves_the_volume_of_a_service_without_tasks(scene):
    await scene.deploy(user())
    node, _ = scene.write()
    await scene.deploy(user(replicas=0))
    await scene.set_node(node, t.AVAILABILITY_DRAIN)
    await scene.swarm.crash(node)
    await scene.deploy(user())
    assert (scene.nodes(), scene.read()) == ([other(node)], b"row")


@simulated
async def test_a_volume_that_is_only_mounted_is_bound_too_and_can_be_declared_later(scene):
    await scene.call("CreateService", api.CreateServiceRequest(spec=user()), wait_s=20)
    node, _ = scene.write()
    assert (scene.volume.implicit, scene.volume.node_ids) == (True, [node])
    await scene.set_node(node, t.AVAILABILITY_DRAIN)
    await scene.call("CreateVolume", api.CreateVolumeRequest(spec=VolumeSpec(name="s_data")))
    assert (scene.nodes(), scene.read(), scene.volume.implicit) == ([other(node)], b"row", False)


@simulated
async def test_a_mounted_name_with_external_storage_is_not_bound(scene):
    for node in WORKERS:
        data = scene.swarm.hosts[node].runtime.volume_data
        data.create_external("s_data", options={"type": "nfs"})
    await scene.call("CreateService", api.CreateServiceRequest(spec=user(replicas=2)))
    assert (scene.nodes(), scene.volume.binding) == (["w1", "w2"], o.VOLUME_BINDING_SHARED)
    assert [dict(task.volumes) for task in scene.tasks()] == [{}, {}]


@simulated
async def test_a_changed_constraint_moves_the_volume_before_the_update(scene):
    await scene.deploy(user("db", on("w1")))
    scene.write()
    plan = await scene.deploy(user("db", on("w2")), dry_run=True)
    assert plan.volume_notes[:-1] == ["volume s_data moves away from w1, with s_db"]
    assert [dict(forecast.nodes) for forecast in plan.forecasts] == [{"w2": 1}]
    await scene.deploy(user("db", on("w2")))
    assert (scene.nodes(), scene.read(), scene.problems()) == (["w2"], b"row", {})


@simulated
async def test_a_task_that_no_longer_fits_takes_the_volume_to_a_node_with_room(scene):
    await scene.deploy(user())
    node, _ = scene.write()
    crowd = service_spec("s_crowd", task=task_spec(constraints=[on(node)], cpus=3))
    await scene.deploy(user(), crowd)
    await scene.deploy(user(cpus=2), crowd)
    assert (scene.nodes(), scene.read(), scene.problems()) == ([other(node)], b"row", {})


@simulated
async def test_an_impossible_move_leaves_the_task_running_and_is_reported(scene):
    await scene.deploy(user("db", on("w1")))
    _, task_id = scene.write()
    await scene.set_node("w1", t.AVAILABILITY_DRAIN)
    assert "w1 is drained, but no other node" in scene.problems()["VolumeMoveFailed"].cause
    await scene.set_node("w1", t.AVAILABILITY_ACTIVE)
    assert scene.problems() == {}
    await scene.deploy(user("db", "node.labels.fast == yes"))
    assert "needs node.role == worker and node.labels" in scene.problems()["RolloutPaused"].cause
    assert [task.id for task in scene.tasks()] == [task_id]
    await scene.call("UpdateNode", api.UpdateNodeRequest(node="w2", labels_add={"fast": "yes"}))
    await scene.call("ResumeService", api.ResumeServiceRequest(service="s_db"))
    assert (scene.nodes(), scene.read(), scene.problems()) == (["w2"], b"row", {})


@simulated
async def test_a_failed_move_leaves_a_task_running_and_is_tried_again(scene):
    await scene.deploy(user())
    node, _ = scene.write()
    drain = api.UpdateNodeRequest(node=node, availability=t.AVAILABILITY_DRAIN)
    await scene.call("UpdateNode", drain, wait_s=0)
    await scene.swarm.until(lambda: scene.volume.HasField("hold"), 10, "the task is stopping")
    await scene.swarm.crash(other(node))
    await scene.swarm.until(lambda: scene.volume.move.phase == MOVE_PHASE_FAILED, 60, "it fails")
    await scene.swarm.run_for(5)
    assert (scene.nodes(), scene.read()) == ([node], b"row")
    assert "tried again" in scene.problems()["VolumeMoveFailed"].cause
    scene.swarm.restart(other(node))
    await scene.swarm.run_for(RETRY_MS / 1000 + 10)
    assert (scene.nodes(), scene.read(), scene.problems()) == ([other(node)], b"row", {})


@pytest.mark.parametrize("scope", [0, VOLUME_SCOPE_PINNED])
def test_an_outage_neither_replaces_nor_restarts_the_task(scope):
    async def scenario(scene):
        await scene.deploy(user(), scope=scope)
        node, task_id = scene.write()
        scene.swarm.partition(node, "m1")
        await scene.swarm.run_for(40)
        problem = scene.problems()["VolumeUnreachable"]
        assert problem.severity == SEVERITY_CRITICAL
        assert all(text in problem.remedy for text in (f"start {node}", f"node what-if {node}"))
        scene.swarm.heal()
        await scene.swarm.run_for(20)
        assert ([task.id for task in scene.view.tasks], scene.problems()) == ([task_id], {})

    simulated(scenario)()


@simulated
async def test_the_user_can_start_empty_while_the_node_is_down(scene):
    await scene.deploy(user())
    node, _ = scene.write()
    await scene.swarm.crash(node)
    await scene.swarm.run_for(70)
    await scene.call("RemoveVolume", api.RemoveVolumeRequest(volume="s_data", force=True))
    assert scene.nodes() == [other(node)]


def mounting(name, volumes, *constraints):
    spec = user(name, *constraints)
    del spec.task.containers[0].mounts[:]
    for volume in volumes:
        spec.task.containers[0].mounts.add(source=f"s_{volume}", target=f"/{volume}")
    return spec


async def deploy_with_files(scene, *services, dry_run=False):
    volumes = [VolumeSpec(name="s_data"), VolumeSpec(name="s_files")]
    spec = StackSpec(name="s", services=services, volumes=volumes)
    return await scene.call("DeployStack", api.DeployStackRequest(spec=spec, dry_run=dry_run))


@simulated
async def test_volumes_that_one_service_mounts_together_start_on_one_node(scene):
    web = mounting("web", ["data", "files"])
    web.depends_on.add(service="s_db", condition=1)
    services = (user(), mounting("uploads", ["files"]), web)
    plan = await deploy_with_files(scene, *services, dry_run=True)
    assert [len(forecast.nodes) for forecast in plan.forecasts] == [1, 1, 1]
    await deploy_with_files(scene, *services)
    [node] = scene.nodes()
    assert (scene.nodes("uploads"), scene.nodes("web")) == ([node], [node])
    assert [volume.move.id for volume in scene.view.volumes] == ["", ""]


@simulated
async def test_a_task_that_cannot_be_placed_does_not_delay_the_other_volume(scene):
    services = (user(cpus=99), mounting("uploads", ["files"]), mounting("web", ["data", "files"]))
    await deploy_with_files(scene, *services)
    assert (scene.nodes(), len(scene.nodes("uploads"))) == ([], 1)


@pytest.mark.accepts("ConcurrentWriters")
@pytest.mark.parametrize("constraints", [(), (on("w2"),)], ids=["free", "constrained"])
def test_a_new_service_brings_its_volumes_to_one_node(constraints):
    async def scenario(scene):
        await deploy_with_files(
            scene, user("db", on("w1")), mounting("uploads", ["files"], on("w2"))
        )
        scene.write()
        services = (user(), mounting("uploads", ["files"], *constraints))
        await deploy_with_files(scene, *services, mounting("web", ["data", "files"]))
        await scene.swarm.run_for(10)
        [node] = scene.nodes()
        assert (scene.nodes("uploads"), scene.nodes("web")) == ([node], [node])
        assert (scene.read(), scene.problems()) == (b"row", {})
        assert sum(bool(volume.move.id) for volume in scene.view.volumes) == 1

    simulated(scenario)()


@pytest.mark.accepts("ConcurrentWriters")
@simulated
async def test_a_service_waits_if_its_volumes_cannot_share_a_node(scene):
    services = (user("db", on("w1")), mounting("uploads", ["files"], on("w2")))
    await deploy_with_files(scene, *services)
    await deploy_with_files(scene, *services, mounting("web", ["data", "files"]))
    assert (scene.nodes(), scene.nodes("uploads"), scene.nodes("web")) == (["w1"], ["w2"], [])
    assert "swarmpy volume move" in scene.problems()["TasksPending"].cause


def through_docker_api():
    spec = user(replicas=2)
    spec.docker.format, spec.docker.json = 1, "{}"
    return spec


def spread():
    spec = user(replicas=2)
    spec.task.placement.max_replicas_per_node = 1
    return spec


NOT_BOUND = {
    "an explicit scope": ([user()], {"per_node": True}, 0),
    "NFS": ([user()], {"options": {"type": "nfs", "device": ":/x"}}, 0),
    "replicas of the Docker API": ([through_docker_api()], {}, 0),
    "one replica for each node": ([spread()], {}, PER_NODE),
    "a global service": ([user(), user("agent", replicas=None)], {}, PER_NODE),
    "conflicting constraints": ([user("db", on("w1")), user("web", on("w2"))], {}, PER_NODE),
}


@pytest.mark.parametrize(("services", "volume", "binding"), NOT_BOUND.values(), ids=NOT_BOUND)
def test_these_volumes_are_not_bound(services, volume, binding):
    async def scenario(scene):
        notes = (await scene.deploy(*services, dry_run=True, **volume)).volume_notes
        notes = [note for note in notes if not note.startswith("no backup of ")]
        assert ["separate copy" in note for note in notes] == (
            [] if "options" in volume else [True]
        )
        await scene.deploy(*services, **volume)
        assert (scene.volume.binding, scene.problems()) == (binding, {})

    simulated(scenario)()


@simulated
async def test_a_task_prefers_its_copy_and_an_empty_one_is_reported(scene):
    await scene.deploy(user(), per_node=True)
    node, _ = scene.write()
    crowd = service_spec("s_crowd", replicas=3, task=task_spec(constraints=[on(node)]))
    for service in (user(), user(image="demo:2"), user(replicas=0), user()):
        await scene.deploy(service, crowd, per_node=True)
    assert (scene.nodes(), scene.read(), scene.events("EmptyVolume")) == ([node], b"row", [])
    await scene.set_node(node, t.AVAILABILITY_DRAIN)
    [warning] = scene.events("EmptyVolume")
    assert warning.endswith(f"empty copy of volume s_data; the existing data is on {node}")


@simulated
async def test_an_existing_volume_is_bound_where_its_task_runs(scene):
    await scene.set_per_node_volumes(True)
    await scene.deploy(user("db", on("w1")))
    await scene.deploy(user("db", on("w2")))
    _, task_id = scene.write()
    assert (scene.volume.binding, scene.volume.node_ids) == (0, ["w1", "w2"])
    await scene.set_per_node_volumes(False)
    volume = scene.volume
    assert (volume.binding, volume.node_ids, volume.candidate_node_ids) == (BOUND, ["w2"], ["w1"])
    assert [task.id for task in scene.tasks()] == [task_id]
    await scene.set_per_node_volumes(True)
    assert (scene.volume.binding, sorted(scene.volume.node_ids)) == (0, ["w1", "w2"])


@simulated
async def test_an_existing_volume_is_not_bound_where_its_task_never_started(scene):
    await scene.set_per_node_volumes(True)
    await scene.deploy(user("db", on("w1")))
    scene.write()
    broken = user("db", on("w2"))
    broken.task.containers[0].labels["fake.image"] = "missing"
    await scene.deploy(broken)
    await scene.set_per_node_volumes(False)
    await scene.deploy(user())
    assert scene.read() == b"row"


@simulated
async def test_copies_that_cannot_be_told_apart_need_a_decision(scene):
    await scene.set_per_node_volumes(True)
    await scene.deploy(user(replicas=2))
    await scene.deploy(user(replicas=0))
    await scene.set_per_node_volumes(False)
    await scene.deploy(user())
    assert scene.nodes() == []
    assert "volume reattach s_data" in scene.problems()["VolumeUnreachable"].remedy
    await scene.call("ReattachVolume", api.ReattachVolumeRequest(volume="s_data", node="w2"))
    assert scene.nodes() == ["w2"]


@pytest.mark.sample(1)
@pytest.mark.parametrize("first", [{}, {"scope": VOLUME_SCOPE_PINNED}], ids=["plain", "pinned"])
def test_the_scope_changes_in_place(first):
    async def scenario(scene):
        await scene.deploy(user(), **first)
        node, _ = scene.write()
        pinned, per_node = {"scope": VOLUME_SCOPE_PINNED}, {"per_node": True}
        for number, volume in enumerate((pinned, {}, per_node, pinned, per_node, {})):
            await scene.deploy(user(image=f"next:{number}"), **volume)
            assert (scene.nodes(), scene.read()) == ([node], b"row")
        expected = f"s_data.{scene.volume.id}" if first else "s_data"
        assert (scene.volume.binding, scene.volume.engine_name) == (BOUND, expected)
        stateful = stateful_spec("s_other", replicas=1, task=user().task)
        with pytest.raises(StateConflict, match="to or from slot"):
            await scene.deploy(stateful, scope=VOLUME_SCOPE_SLOT)

    simulated(scenario)()


@simulated
async def test_a_volume_in_use_on_several_nodes_cannot_be_pinned(scene):
    await scene.deploy(spread())
    with pytest.raises(StateConflict, match="separate copies of it on 2 nodes"):
        await scene.deploy(user(replicas=2), scope=VOLUME_SCOPE_PINNED)


@simulated
async def test_a_changed_retention_protects_the_existing_volumes_of_a_template(scene):
    def stateful(replicas):
        return stateful_spec("s_db", replicas=replicas, task=user().task)

    await scene.deploy(stateful(1), scope=VOLUME_SCOPE_SLOT, when_scaled=VOLUME_RETENTION_DELETE)
    await scene.deploy(stateful(0), scope=VOLUME_SCOPE_SLOT)
    assert [row.spec.name for row in scene.view.volumes] == ["s_data", "s_data-s_db-0"]


def delay(runtime, method, *, before_s=0.0, after_s=0.0):
    original = getattr(runtime, method)

    async def delayed(*arguments, **keywords):
        await asyncio.sleep(before_s)
        result = await original(*arguments, **keywords)
        await asyncio.sleep(after_s)
        return result

    setattr(runtime, method, delayed)


@pytest.mark.sample(3)
@pytest.mark.parametrize("is_adopted", [False, True], ids=["created", "adopted"])
@pytest.mark.parametrize(("slow", "delay_s"), [("survey", 2), ("prepare", 12)])
@pytest.mark.parametrize("removal_s", [2.5, 6])
def test_a_new_volume_does_not_adopt_data_that_is_being_deleted(
    removal_s, slow, delay_s, is_adopted
):
    """The nodes report the old data before it is deleted, and the leader reads that afterwards."""

    async def scenario(scene):
        runtimes = {name: scene.swarm.hosts[name].runtime for name in WORKERS}
        runtimes["w2"].volume_data.share_engine(runtimes["w1"].volume_data)
        if is_adopted:
            earlier = o.Volume(id="earlier", spec=VolumeSpec(name="s_data"))
            runtimes["w1"].volume_data.create_declared(earlier, "task")
        await scene.deploy(user())
        home, _ = scene.write()
        for runtime in runtimes.values():
            delay(runtime, "remove_volume", before_s=removal_s)
            delay(runtime, slow, after_s=delay_s)
        await scene.call("RemoveStack", api.RemoveStackRequest(stack="s", volumes=True), 0)
        await scene.swarm.leader().daemon.manager._ctx.store.until(lambda view: not view.stacks)
        await scene.deploy(user("db", on(other(home))))
        await scene.swarm.run_for(30)
        assert scene.events("VolumeMissing") == []
        assert scene.read() is None

    simulated(scenario)()
