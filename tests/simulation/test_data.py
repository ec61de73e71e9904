"""Promise 1 for every kind of mount: a task finds what its predecessor wrote, or it waits."""

import pytest

from swarmpy.core.model.task import has_node, is_live
from swarmpy.errors import InUse, StateConflict, WrongState
from swarmpy.pb import control_pb2 as api
from swarmpy.pb import objects_pb2 as o
from swarmpy.pb import specs_pb2 as s
from swarmpy.pb import types_pb2 as t
from swarmpy.pb.http_pb2 import RouteSpec
from swarmpy.rpc import call_warnings
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from tests.ingress.counting import CountingIngress
from tests.simulation.test_plain_volumes import WORKERS, Scene, on, other
from tests.support.builders import cron_job_spec, service_spec, stateful_spec, task_spec
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.settled import unfinished_work
from tests.support.simulator.swarm.simulation import Swarm

pytestmark = pytest.mark.slow

ROW = {"row": b"1"}
PATH, ANONYMOUS = "/srv/db", ""
VOLUMES = [
    s.VolumeSpec(name="s_data"),
    s.VolumeSpec(name="s_other"),
    s.VolumeSpec(name="s_pinned", scope=s.VOLUME_SCOPE_PINNED),
    s.VolumeSpec(name="s_disk", options={"type": "none", "o": "bind", "device": PATH}),
    s.VolumeSpec(name="s_sized", options={"size": "1g"}),
]
KINDS = ["s_data", "s_pinned", "s_sized", "s_disk", PATH, ANONYMOUS]
ON_HOST = ["s_disk", PATH]


def user(source, name="db", *constraints, replicas=1, version=1, read_only=False, policy=0):
    task = task_spec(f"demo:{version}", constraints=["node.role == worker", *constraints])
    kind = t.MOUNT_TYPE_BIND if source.startswith("/") else t.MOUNT_TYPE_VOLUME
    container = task.containers[0]
    container.mounts.add(type=kind, source=source, target="/data", read_only=read_only)
    if policy:
        container.data["/data"] = policy
    return service_spec(f"s_{name}", replicas=replicas, task=task)


def crowd(node):
    return service_spec("s_crowd", replicas=4, task=task_spec(constraints=[on(node)]))


class DataScene(Scene):
    def runtime(self, node):
        return self.swarm.hosts[node].runtime

    async def apply(self, *services, cron_jobs=(), routes=(), dry_run=False, wait_s=10):
        """Deploy the stack, and return its notes and warnings as one text."""
        sources = {mount.source for one in services for mount in one.task.containers[0].mounts}
        volumes = [volume for volume in VOLUMES if volume.name in sources]
        spec = s.StackSpec(name="s", services=services, volumes=volumes, cron_jobs=cron_jobs)
        spec.routes.extend(routes)
        self.warnings = []
        with convert_grpc_errors(), call_warnings.handled_by(self.warnings.append):
            call = self.swarm.client().DeployStack(
                api.DeployStackRequest(spec=spec, dry_run=dry_run, reads_outcome=True), timeout=30
            )
            self.response = await call_warnings.received(call)
        await self.swarm.run_for(0 if dry_run else wait_s)
        return "\n".join((*self.warnings, *self.response.volume_notes))

    def files(self, name="db"):
        [task] = self.tasks(name)
        return self.runtime(task.node_id).files_at(task.id, "/data")

    def fill(self, name="db"):
        self.files(name).update(ROW)
        return self.nodes(name)[0]

    def anonymous(self):
        return self.view.volumes.by("kind", "anonymous")

    async def reattach(self, volume, node):
        await self.call("ReattachVolume", api.ReattachVolumeRequest(volume=volume, node=node))

    async def remove_stack(self, **options):
        return await self.call("RemoveStack", api.RemoveStackRequest(stack="s", **options), 25)


def simulate(scenario):
    async def main(_rng):
        swarm = Swarm(1, managers=1, workers=3)
        swarm.hosts["m1"].ingress = CountingIngress()
        async with swarm:
            for host in swarm.hosts.values():
                host.runtime.has_other_paths = False
                host.runtime.directories[PATH] = {}
            await scenario(DataScene(swarm))
            assert not list(unfinished_work(swarm.stores()["m1"], swarm.hosts["m1"].clock))

    run(main, 1)


def simulated(scenario):
    def test():
        simulate(scenario)

    return test


def for_each(*values):
    def decorate(scenario):
        @pytest.mark.parametrize("value", values)
        def test(value):
            simulate(lambda scene: scenario(scene, value))

        return test

    return decorate


@pytest.mark.accepts("RemovedWithData")
@pytest.mark.sample(1)
@for_each(*KINDS)
async def test_the_data_outlasts_updates_a_stop_and_the_removal_of_the_stack(scene, source):
    await scene.apply(user(source))
    node = scene.fill()
    for spec in (user(source, version=2), user(source, replicas=0), user(source, version=3)):
        await scene.apply(spec, crowd(node))
    assert (scene.nodes(), scene.files()) == ([node], ROW)
    await scene.apply(crowd(node), wait_s=90)
    await scene.remove_stack()
    await scene.apply(crowd(node))
    await scene.apply(user(source), crowd(node), dry_run=True)
    assert [dict(one.nodes) for one in scene.response.forecasts] == [{node: 1}]
    await scene.apply(user(source), crowd(node))
    assert (scene.nodes(), scene.files(), scene.problems()) == ([node], ROW, {})


@for_each(*KINDS[:-1])
async def test_a_task_waits_while_the_node_of_its_data_is_down(scene, source):
    await scene.apply(user(source))
    node = scene.fill()
    await scene.swarm.stop(node)
    await scene.swarm.run_for(90)
    assert {task.node_id for task in scene.view.tasks if is_live(task)} == {node}
    assert node in scene.problems()["VolumeUnreachable"].cause
    scene.swarm.restart(node)
    await scene.swarm.run_for(20)
    assert (scene.files(), scene.problems()) == (ROW, {})


@for_each("s_data", *ON_HOST)
async def test_replicas_and_a_reader_share_one_copy(scene, source):
    services = user(source, replicas=3), user(source, "proxy", read_only=True)
    plan = await scene.apply(*services, dry_run=True)
    assert "s_db, s_proxy will run there" in plan
    assert ("scope: node" in plan) == (source == "s_data")
    await scene.apply(*services)
    assert scene.nodes() == scene.nodes("proxy") * 3


@simulated
async def test_a_reader_below_a_written_path_runs_with_the_writer(scene):
    for node in WORKERS:
        scene.runtime(node).directories[f"{PATH}/public"] = {}
    await scene.apply(user(PATH), user(f"{PATH}/public", "proxy", replicas=2, read_only=True))
    assert scene.nodes("proxy") == scene.nodes() * 2


def leave(scene, node, source, files):
    runtime = scene.runtime(node)
    is_path = source in ON_HOST
    (runtime.directories[PATH] if is_path else runtime.volume_data.create_external(source)).update(
        files
    )


@simulated
async def test_an_external_volume_is_missing_only_if_no_node_has_even_an_empty_one(scene):
    missing = "no node has the external volume s_external"
    assert missing in await scene.apply(user("s_external"), dry_run=True)
    leave(scene, "w2", "s_external", {})
    assert missing not in await scene.apply(user("s_external"), dry_run=True)


@for_each("s_data", "s_pinned", "s_external", *ON_HOST)
async def test_the_first_task_goes_to_the_data_that_a_node_already_has(scene, source):
    await scene.apply(crowd("w2"))
    leave(scene, "w2", source, ROW)
    leave(scene, "w1", source, {})
    assert "w2" in await scene.apply(user(source), crowd("w2"), dry_run=True)
    await scene.apply(user(source), crowd("w2"))
    assert (scene.nodes(), scene.files(), scene.problems()) == (["w2"], ROW, {})


@for_each("s_data", "s_pinned", PATH)
async def test_several_copies_stop_the_deployment_until_one_is_chosen(scene, source):
    leave(scene, "w1", source, {"old": b""})
    leave(scene, "w2", source, ROW)
    with pytest.raises(WrongState, match="different data on w1, w2") as raised:
        await scene.apply(user(source))
    assert f"swarmpy volume reattach {source} NODE" in raised.value.remedy
    assert not scene.view.stacks
    await scene.reattach(source, "w2")
    await scene.apply(user(source))
    assert (scene.nodes(), scene.files()) == (["w2"], ROW)


@for_each("s_data", PATH)
async def test_a_created_service_waits_for_the_choice(scene, source):
    leave(scene, "w1", source, {"old": b""})
    leave(scene, "w2", source, ROW)
    await scene.call("CreateService", api.CreateServiceRequest(spec=user(source)))
    assert not any(map(has_node, scene.view.tasks))
    assert "volume reattach" in scene.problems()["VolumeUnreachable"].remedy
    await scene.reattach(source, "w2")
    assert (scene.nodes(), scene.files()) == (["w2"], ROW)


@for_each("network", "shared", "disposable", "system")
async def test_these_paths_tie_no_task_to_a_node(scene, kind):
    policy = {"shared": s.DATA_POLICY_SHARED, "disposable": s.DATA_POLICY_DISPOSABLE}.get(kind, 0)
    path = "/var/log" if kind == "system" else PATH
    for node in scene.swarm.hosts:
        scene.runtime(node).directories[path] = dict(ROW)
        scene.runtime(node)._mounts.host_paths.network_paths |= (
            {"/srv"} if kind == "network" else set()
        )
    await scene.apply(user(path, replicas=2, policy=policy))
    assert (scene.nodes(), scene.warnings) == (["w1", "w2"], [])


@simulated
async def test_the_file_can_say_that_a_network_path_is_local(scene):
    for node in scene.swarm.hosts:
        scene.runtime(node)._mounts.host_paths.network_paths.add("/srv")
    await scene.apply(user(PATH, replicas=2, policy=s.DATA_POLICY_LOCAL))
    assert len(set(scene.nodes())) == 1


@simulated
async def test_a_policy_on_a_volume_unbinds_it_and_its_removal_binds_it_again(scene):
    await scene.apply(user("s_data"))
    node = scene.fill()
    await scene.apply(user("s_data", policy=s.DATA_POLICY_DISPOSABLE))
    assert (scene.volume.binding, scene.warnings) == (o.VOLUME_BINDING_DISPOSABLE, [])
    await scene.apply(user("s_data"))
    assert (scene.volume.binding, scene.nodes(), scene.files()) == (
        o.VOLUME_BINDING_BOUND,
        [node],
        ROW,
    )


@pytest.mark.accepts("StartsEmpty")
@simulated
async def test_users_of_a_path_that_cannot_share_a_node_each_keep_their_copy(scene):
    await scene.apply(user(PATH, "db", on("w1")), user(PATH, "web", on("w2")))
    assert any("separate copy of /srv/db" in text for text in scene.warnings)
    scene.fill("web")
    await scene.apply(user(PATH, "db"), user(PATH, "web"), crowd("w2"))
    assert (scene.nodes(), scene.nodes("web"), scene.files("web")) == (["w1"], ["w2"], ROW)


@pytest.mark.accepts("StartsEmpty")
@simulated
async def test_a_constraint_leads_away_from_a_path_only_to_a_copy_of_it(scene):
    await scene.apply(user(PATH, "db", on("w1")))
    scene.fill()
    with pytest.raises(WrongState, match="/srv/db is on w1, where the constraints of s_db"):
        await scene.apply(user(PATH, "db", on("w2")))
    leave(scene, "w2", PATH, ROW)
    assert "its earlier data stays in /srv/db on w1" in await scene.apply(
        user(PATH, "db", on("w2"))
    )
    assert (scene.nodes(), scene.files()) == (["w2"], ROW)


@simulated
async def test_a_path_is_reattached_only_while_nothing_writes_to_it(scene):
    await scene.apply(user(PATH))
    node = scene.fill()
    with pytest.raises(InUse):
        await scene.reattach(PATH, other(node))
    await scene.set_node(node, t.AVAILABILITY_DRAIN)
    assert scene.nodes() == []
    leave(scene, other(node), PATH, ROW)
    await scene.reattach(PATH, other(node))
    assert (scene.nodes(), scene.files()) == ([other(node)], ROW)


@simulated
async def test_running_users_of_a_path_are_recorded_where_they_run(scene):
    await scene.set_per_node_volumes(True)
    await scene.apply(user(PATH), user(PATH, "web"))
    before = {task.id: task.node_id for task in scene.view.tasks}
    assert set(before.values()) == set(WORKERS)
    await scene.set_per_node_volumes(False)
    assert {task.id: task.node_id for task in scene.view.tasks} == before
    node = scene.fill()
    await scene.apply(user(PATH, version=2), user(PATH, "web"), crowd(node))
    assert (scene.nodes(), scene.nodes("web"), scene.files()) == ([node], [other(node)], ROW)


@simulated
async def test_a_volume_joins_the_node_of_a_path_that_a_service_adds(scene):
    await scene.apply(user("s_data"))
    node = scene.fill()
    leave(scene, other(node), PATH, ROW)
    both = user("s_data")
    both.task.containers[0].mounts.add(type=t.MOUNT_TYPE_BIND, source=PATH, target="/media")
    await scene.apply(both, wait_s=30)
    assert (scene.nodes(), scene.files()) == ([other(node)], ROW)


# --- anonymous volumes


@simulated
async def test_a_single_replica_takes_its_anonymous_volume_along_on_a_drain(scene):
    await scene.apply(user(ANONYMOUS))
    node = scene.fill()
    await scene.set_node(node, t.AVAILABILITY_DRAIN)
    await scene.swarm.run_for(30)
    assert (scene.nodes(), scene.files(), scene.problems()) == ([other(node)], ROW, {})
    assert not scene.runtime(node).volumes
    await scene.apply(user(ANONYMOUS, version=2))
    assert scene.files() == ROW


@simulated
async def test_an_outage_leaves_an_anonymous_volume_behind_and_says_so(scene):
    several = await scene.apply(user(ANONYMOUS, replicas=2), dry_run=True)
    assert "it starts on another node without that data" in several
    await scene.apply(user(ANONYMOUS))
    node = scene.fill()  # after the node's last report
    await scene.swarm.stop(node)
    await scene.swarm.run_for(120)
    assert (scene.nodes(), scene.files()) == ([other(node)], {})
    scene.files()["later"] = b""
    scene.swarm.restart(node)
    await scene.swarm.run_for(20)
    [old] = (row for row in scene.anonymous() if row.anonymous.superseded)
    assert f"reattach {old.spec.name} {node}" in scene.problems()["DataLeftBehind"].remedy

    await scene.apply(user(ANONYMOUS, "db", on(node)), wait_s=30)
    assert (scene.nodes(), scene.files()) == ([node], {"later": b""})
    with pytest.raises(InUse):
        await scene.reattach(old.spec.name, node)
    await scene.apply(user(ANONYMOUS, replicas=0))
    await scene.reattach(old.spec.name, node)
    await scene.apply(user(ANONYMOUS))
    assert (scene.files(), scene.problems()) == (ROW, {})


@for_each("anonymous", "docker-anonymous", "docker-s_data", f"docker-{PATH}")
async def test_a_single_replica_waits_for_its_node_whoever_created_it(scene, kind):
    spec = user(kind.removeprefix("docker-").removesuffix("anonymous"))
    if kind.startswith("docker"):
        spec.docker.SetInParent()
    await scene.call("CreateService", api.CreateServiceRequest(spec=spec), 10)
    node = scene.fill()
    await scene.swarm.run_for(15)
    await scene.swarm.crash(node)
    await scene.swarm.run_for(600)
    assert not scene.runtime(other(node)).running()
    assert "s_db" in scene.problems()["VolumeUnreachable"].cause
    scene.swarm.restart(node)
    await scene.swarm.run_for(30)
    assert (scene.nodes(), scene.files(), scene.problems()) == ([node], ROW, {})


@for_each("s_data", PATH)
async def test_unbound_data_of_the_docker_api_is_bound_without_a_restart(scene, source):
    spec = user(source, replicas=2)
    spec.docker.SetInParent()
    await scene.call("CreateService", api.CreateServiceRequest(spec=spec), 10)
    before = {task.id: task.node_id for task in scene.tasks("db")}
    await scene.call("ScaleService", api.ScaleServiceRequest(service="s_db", replicas=1), 30)
    [task], [row] = scene.tasks("db"), scene.view.volumes
    assert (row.binding, row.node_ids) == (o.VOLUME_BINDING_BOUND, [before[task.id]])
    copies = (scene.runtime(node).volume_data.key_of(source) for node in before.values())
    assert source == PATH or all(copies)


@for_each(*ON_HOST)
async def test_a_task_waits_for_a_disk_that_is_not_mounted(scene, kind):
    for host in scene.swarm.hosts.values():
        host.runtime.mount(PATH)
    await scene.apply(user(kind))
    node = scene.fill()
    runtime = scene.runtime(node)

    async def boot_without_disk():
        await scene.swarm.crash(node)
        runtime.unmount(PATH)
        scene.swarm.restart(node)
        await scene.swarm.run_for(60)
        assert not runtime.running()
        assert scene.problems()["DiskNotMounted"].remedy.endswith(f"reattach {PATH} {node}")

    await boot_without_disk()
    runtime.mount(PATH)
    await scene.swarm.run_for(5)
    assert (scene.files(), scene.problems()) == (ROW, {})
    await boot_without_disk()
    await scene.reattach(PATH, node)
    await scene.swarm.run_for(5)
    assert (scene.files(), scene.problems()) == ({}, {})


@simulated
async def test_a_volume_with_other_options_is_refused_at_first_and_reported_in_use(scene):
    node = WORKERS[0]
    data, spec = scene.runtime(node).volume_data, user("s_sized", "db", on(node))
    data.create_external("s_sized")
    with pytest.raises(WrongState, match=f"s_sized on {node} exists with no driver_opts"):
        await scene.apply(spec)

    data.delete("s_sized")
    data.create_external("s_sized", options={"size": "1g"}).update(ROW)
    await scene.apply(spec)
    data.stored()["s_sized"].options.options["size"] = "2g"  # as if 0.7 had ignored that
    await scene.swarm.run_for(15)
    assert "another option size" in scene.problems()["VolumeOptionsIgnored"].cause
    await scene.apply(user("s_sized", "db", on(node), version=2), wait_s=30)
    assert scene.files() == ROW

    async def deploy_with(size):
        volumes = [s.VolumeSpec(name="s_sized", options={"size": size})]
        stack = s.StackSpec(name="s", services=[spec], volumes=volumes)
        await scene.call("DeployStack", api.DeployStackRequest(spec=stack), 30)

    with pytest.raises(WrongState, match="another option size"):
        await deploy_with("3g")
    await deploy_with("2g")
    assert (scene.files(), scene.problems()) == (ROW, {})


@simulated
async def test_a_new_password_of_a_share_restarts_its_services_once(scene):
    async def deploy_with(password, device="//nas/docs"):
        options = {"type": "cifs", "device": device, "o": f"username=ann,password={password}"}
        volumes = [s.VolumeSpec(name="s_docs", options=options)]
        stack = s.StackSpec(name="s", services=[user("s_docs")], volumes=volumes)
        await scene.call("DeployStack", api.DeployStackRequest(spec=stack), 30)
        [task] = filter(is_live, scene.view.tasks)
        return task.id

    first, second = await deploy_with("first"), await deploy_with("second")
    assert first != second == await deploy_with("second")
    assert scene.problems() == {}
    with pytest.raises(StateConflict, match="cannot change its options"):
        await deploy_with("second", device="//nas/other")


@simulated
async def test_cron_runs_do_not_overlap_on_the_volume_of_their_image(scene):
    spec = cron_job_spec("s_report", "@every 60s")
    spec.job.task.containers[0].labels["fake.volumes"] = "/data"
    spec.may_wait_for_data = True
    await scene.apply(cron_jobs=[spec], wait_s=200)
    assert len(list(filter(is_live, scene.view.tasks))) == 1


@for_each("written", "empty", "forbid")
async def test_overlapping_cron_runs_are_announced_and_no_data_is_deleted(scene, kind):
    spec = cron_job_spec("s_report", "@every 60s")
    spec.job.task.CopyFrom(user(ANONYMOUS).task)
    spec.concurrency_policy = s.CONCURRENCY_POLICY_FORBID
    assert "overlaps" not in await scene.apply(cron_jobs=[spec], wait_s=0)
    if kind != "forbid":
        spec.concurrency_policy = s.CONCURRENCY_POLICY_ALLOW
        assert "/data of s_report starts empty in a run" in await scene.apply(
            cron_jobs=[spec], wait_s=0
        )
    await scene.swarm.run_for(65)
    [first] = filter(is_live, scene.view.tasks)
    runtime = scene.runtime(first.node_id)
    written = {} if kind == "empty" else ROW
    runtime.files_at(first.id, "/data").update(written)
    await scene.swarm.run_for(60)
    await scene.call("RemoveService", api.RemoveServiceRequest(service=first.service_id), 30)

    [second] = filter(is_live, scene.view.tasks)
    found = scene.runtime(second.node_id).files_at(second.id, "/data")
    is_left = kind == "written"
    assert found == ({} if is_left else written)
    assert len(scene.events("DataLeftBehind")) == is_left
    assert sum(row.anonymous.superseded for row in scene.anonymous()) == is_left


@for_each("written", "empty")
async def test_a_volume_that_was_last_reported_empty_is_left_behind_until_its_node_tells(
    scene, kind
):
    await scene.apply(user(ANONYMOUS))
    node = scene.fill() if kind == "written" else scene.nodes()[0]
    assert [row.anonymous.empty for row in scene.anonymous()] == [True]
    await scene.swarm.stop(node)
    await scene.swarm.run_for(120)
    assert "DataLeftBehind" in scene.problems()
    scene.swarm.restart(node)
    await scene.swarm.run_for(40)
    assert list(scene.problems()) == ["DataLeftBehind"] * (kind == "written")


@simulated
async def test_the_return_to_an_anonymous_volume_works_while_the_later_task_still_stops(scene):
    def slow(replicas):
        spec = user(ANONYMOUS, replicas=replicas)
        spec.task.containers[0].labels["fake.stop_s"] = "100"
        spec.task.containers[0].stop_grace_s = 20
        return spec

    await scene.apply(slow(1))
    node = scene.fill()
    await scene.swarm.stop(node)
    await scene.swarm.run_for(120)
    scene.swarm.restart(node)
    await scene.swarm.run_for(40)
    [old] = (row for row in scene.anonymous() if row.anonymous.superseded)
    [later] = scene.tasks()
    scene.files()["later"] = b""

    await scene.apply(slow(0), wait_s=0)
    await scene.reattach(old.spec.name, node)
    assert later.id in scene.runtime(later.node_id).running()
    await scene.apply(slow(1), wait_s=60)
    assert (scene.nodes(), scene.files(), scene.problems()) == ([node], ROW, {})
    assert len(scene.anonymous()) == 2


@simulated
async def test_each_replica_finds_its_anonymous_volume_after_scaling(scene):
    def contents():
        tasks = scene.tasks()
        return {one.slot: scene.runtime(one.node_id).files_at(one.id, "/data") for one in tasks}

    await scene.apply(user(ANONYMOUS, replicas=3))
    for slot, files in contents().items():
        files[str(slot)] = b""
    await scene.apply(user(ANONYMOUS), wait_s=90)
    assert contents() == {1: {"1": b""}}
    await scene.apply(user(ANONYMOUS, replicas=3))
    assert contents() == {slot: {str(slot): b""} for slot in (1, 2, 3)}


@for_each("empty", "disposable", "--volumes", "volume rm")
async def test_when_an_anonymous_volume_is_deleted(scene, why):
    policy = s.DATA_POLICY_DISPOSABLE if why == "disposable" else 0
    await scene.apply(user(ANONYMOUS, policy=policy))
    node = scene.nodes()[0] if why == "empty" else scene.fill()
    response = await scene.remove_stack(volumes=why == "--volumes")
    if why == "volume rm":
        [row] = scene.anonymous()
        assert f"{row.spec.name} stays on {node}" in response.volume_notes[0]
        await scene.call("RemoveVolume", api.RemoveVolumeRequest(volume=row.spec.name))
    await scene.swarm.run_for(20)
    assert (list(scene.view.volumes), scene.runtime(node).volumes) == ([], {})


@for_each(
    {}, {"max_surge": {"ratio": 1}}, {"max_unavailable": {"count": 0}, "max_surge": {"count": 1}}
)
async def test_start_first_stops_first_for_files_in_an_anonymous_volume(scene, budgets):
    await scene.apply(user(ANONYMOUS))
    scene.fill()
    await scene.swarm.run_for(30)
    update = user(ANONYMOUS, version=2)
    update.update.MergeFrom(t.UpdateConfig(order=t.UPDATE_ORDER_START_FIRST, **budgets))
    assert "s_db stops first despite start-first" in await scene.apply(update, wait_s=30)
    assert [task.spec_version for task in scene.tasks()] == [2]
    assert (scene.files(), scene.problems(), len(scene.anonymous())) == (ROW, {}, 1)


@for_each(0, 0.5, 30)
async def test_a_first_file_that_the_node_has_not_reported_survives_start_first(scene, age_s):
    await scene.apply(user(ANONYMOUS), wait_s=0)
    while not scene.tasks():
        await scene.swarm.run_for(0.01)
    await scene.swarm.run_for(age_s)
    files = scene.files()
    update = user(ANONYMOUS, version=2)
    update.update.order = t.UPDATE_ORDER_START_FIRST
    await scene.apply(update, wait_s=0)
    files.update(ROW)
    await scene.swarm.run_for(30)
    assert [task.spec_version for task in scene.tasks()] == [2]
    assert (scene.files(), len(scene.anonymous())) == (ROW, 1)


@pytest.mark.accepts("StartsEmpty")
@for_each("1 1 2 1", "12", "1 12", "canary 1 1", "canary pause 1")
async def test_overlapping_versions_each_restart_on_their_own_anonymous_volume(scene, case):
    """Versions overlap only in a canary, which ends if it crashes, or with disposable data."""
    is_canary = "canary" in case
    policy = 0 if is_canary else s.DATA_POLICY_DISPOSABLE

    def task_of(version):
        [task] = (one for one in scene.tasks() if one.spec_version == int(version))
        return task

    def files(version):
        task = task_of(version)
        return scene.runtime(task.node_id).files_at(task.id, "/data")

    async def deploy(service):
        service.endpoint.ports.add(target=80, mode=t.PUBLISH_MODE_ROUTED)
        await scene.apply(service, routes=[route])

    route = RouteSpec(name="s_db", backends=[{"service": "s_db", "port": 80}])
    await deploy(user(ANONYMOUS, policy=policy))
    update = user(ANONYMOUS, version=2, policy=policy)
    if is_canary:
        update.update.canary.percent, update.update.canary.duration_s = 10, 40
    else:
        update.update.order, update.update.monitor_s = t.UPDATE_ORDER_START_FIRST, 40
    update.update.failure_action = t.FAILURE_ACTION_CONTINUE
    await deploy(update)
    for version in "12":
        files(version)[version] = b"row"
    if "pause" in case:
        await scene.set_node(task_of("1").node_id, t.AVAILABILITY_PAUSE)
    for together in filter(str.isdigit, case.split()):
        for task in map(task_of, together):
            scene.runtime(task.node_id).kill(task.id)
        await scene.swarm.run_for(5)
        assert [list(files(version)) for version in "12"] == [["1"], ["2"]]
    await scene.swarm.run_for(50)
    await deploy(user(ANONYMOUS, version=3))
    assert list(scene.files()) == ["2"]


@pytest.mark.accepts("StartsEmpty")
@for_each("new 7", "new 20", "both 7", "both 12", "both 20", "both 33")
async def test_a_failed_start_first_update_leaves_the_older_anonymous_volume_in_use(scene, case):
    crashing, wait_s = case.split()
    await scene.apply(user(ANONYMOUS, policy=s.DATA_POLICY_DISPOSABLE))
    runtime, files = scene.runtime(scene.nodes("db")[0]), scene.files()
    images = {"new": {"demo:2"}, "both": {"demo:1", "demo:2"}}[crashing]
    crash = {"exit_after_s": 0.5, "exit_code": 1}
    runtime.settings_of = lambda spec: crash if spec.image in images else {}
    if crashing == "both":
        runtime.kill(scene.tasks()[0].id)
        await scene.swarm.run_for(10)
    update = user(ANONYMOUS, version=2, policy=s.DATA_POLICY_DISPOSABLE)
    update.update.order = t.UPDATE_ORDER_START_FIRST
    update.update.failure_action = t.FAILURE_ACTION_PAUSE
    files.update(ROW)
    await scene.apply(update, wait_s=int(wait_s))
    assert len(scene.anonymous()) == 2
    await scene.apply(user(ANONYMOUS, version=3), wait_s=30)
    assert scene.files() == ROW


@pytest.mark.accepts("StartsEmpty")
@for_each("stack", "service")
async def test_a_risk_is_repeated_for_replicas_that_an_update_has_not_reached(scene, command):
    await scene.apply(user("s_data", replicas=2))
    slow = user("s_other", replicas=2)
    slow.update.delay_s = 30
    await scene.apply(slow)
    for version, count in ((2, 1), (3, 0)):
        spec, found = user("s_other", replicas=2, version=version), []
        if command == "stack":
            found.append(await scene.apply(spec))
        else:
            request = api.UpdateServiceRequest(service="s_db", spec=spec)
            with call_warnings.handled_by(found.append):
                await call_warnings.received(scene.swarm.client().UpdateService(request))
        await scene.swarm.run_for(50)
        assert "".join(found).count("stays in volume s_data") == count


@simulated
async def test_a_renamed_service_can_mount_the_anonymous_volume_that_the_warning_names(scene):
    await scene.apply(user(ANONYMOUS))
    scene.fill()
    [row] = scene.anonymous()
    plan = await scene.apply(user(ANONYMOUS, "postgres"), dry_run=True)
    assert (
        f"/data starts empty; the data of its anonymous volume stays in volume {row.spec.name}"
        in plan
    )
    await scene.apply(user(row.spec.name, "postgres"))
    [warning] = scene.warnings
    assert warning.startswith("s_db stops before s_postgres starts")
    assert (scene.files("postgres"), scene.anonymous()) == (ROW, [])


@simulated
async def test_the_heir_of_an_anonymous_volume_waits_for_its_writer(scene):
    slow = user(ANONYMOUS)
    slow.task.containers[0].labels["fake.stop_s"] = "100"
    slow.task.containers[0].stop_grace_s = 20
    await scene.apply(slow)
    scene.fill()
    [old], [row] = scene.tasks(), scene.anonymous()
    await scene.apply(user(row.spec.name, "postgres"))
    assert list(scene.runtime(old.node_id).running()) == [old.id]
    await scene.swarm.run_for(30)
    assert scene.files("postgres") == ROW


@pytest.mark.sample(1)
@for_each(("postgres", 1), ("db", 1), ("db", 20))
async def test_a_failed_heir_returns_the_anonymous_volume(scene, case):
    name, crashes_after_s = case
    await scene.apply(user(ANONYMOUS))
    node = scene.fill()
    [row] = scene.anonymous()
    heir = user(row.spec.name, name, version=2)
    heir.update.failure_action = t.FAILURE_ACTION_ROLLBACK
    heir.task.containers[0].labels["fake.exit_after_s"] = str(crashes_after_s)
    heir.task.containers[0].labels["fake.exit_code"] = "1"
    await scene.apply(heir, wait_s=150)
    await scene.set_node(node, t.AVAILABILITY_DRAIN)
    await scene.swarm.run_for(60)
    assert scene.nodes() == [other(node)]
    assert [task.spec.containers[0].image for task in scene.tasks()] == ["demo:1"]
    assert scene.files() == ROW


@simulated
async def test_an_anonymous_volume_that_its_service_names_becomes_an_ordinary_one(scene):
    await scene.apply(user(ANONYMOUS))
    scene.fill()
    [row] = scene.anonymous()
    await scene.apply(user(row.spec.name), wait_s=20)
    assert (scene.files(), scene.anonymous()) == (ROW, [])


@pytest.mark.accepts("StartsEmpty")
@simulated
async def test_undoing_a_rename_does_not_mount_the_heirs_data_a_second_time(scene):
    await scene.apply(user(ANONYMOUS))
    node = scene.fill()
    [row] = scene.anonymous()
    await scene.apply(user(row.spec.name, "postgres"), wait_s=30)
    assert "starts empty" in await scene.apply(user(ANONYMOUS, "db", on(node)))
    assert scene.files() == {}


@simulated
async def test_a_service_keeps_its_anonymous_volume_while_another_one_mounts_it(scene):
    await scene.apply(user(ANONYMOUS))
    node = scene.fill()
    [row] = scene.anonymous()
    reader = user(row.spec.name, "reader", read_only=True)
    await scene.apply(user(ANONYMOUS), reader)
    await scene.apply(user(ANONYMOUS, version=2), reader)
    await scene.set_node(node, t.AVAILABILITY_DRAIN)
    await scene.swarm.run_for(60)
    assert scene.nodes() == [other(node)]
    assert (scene.files(), scene.files("reader")) == (ROW, ROW)
    await scene.call("RemoveService", api.RemoveServiceRequest(service="s_db", volumes=True), 25)
    assert (scene.files("reader"), scene.anonymous()) == (ROW, [])


@simulated
async def test_removing_a_stack_keeps_an_anonymous_volume_that_its_file_calls_external(scene):
    await scene.apply(user(ANONYMOUS))
    scene.fill()
    [row] = scene.anonymous()
    reader = user(row.spec.name, "reader", read_only=True)
    await scene.apply(user(ANONYMOUS), reader)
    await scene.remove_stack(volumes=True)
    await scene.apply(reader)
    assert scene.files("reader") == ROW


@pytest.mark.accepts("RemovedWithData", "StartsEmpty")
@simulated
async def test_a_service_that_gets_its_name_back_does_not_start_empty(scene):
    await scene.apply(user(ANONYMOUS))
    scene.fill()
    await scene.apply(user(ANONYMOUS, "postgres"))
    scene.fill("postgres")
    plan = await scene.apply(user(ANONYMOUS), dry_run=True)
    assert "starts empty" not in plan
    assert "s_postgres is removed; its data at /data stays" in plan
    await scene.apply(user(ANONYMOUS))
    assert scene.files() == ROW


# --- other data than before, and departing writers


@pytest.mark.accepts("StartsEmpty")
@pytest.mark.sample(1)
@for_each(
    *((old, "s_other") for old in ("s_data", PATH, ANONYMOUS)),
    ("s_data", PATH),
    ("s_data", ANONYMOUS),
)
async def test_a_changed_source_is_announced_with_the_place_of_the_old_data(scene, sources):
    old, new = sources
    await scene.apply(user(old))
    node = scene.fill()
    await scene.swarm.run_for(90)  # until the node has reported the files
    for dry_run in (True, False):
        await scene.apply(user(new), dry_run=dry_run)
        [text] = (one for one in scene.warnings if one.startswith("/data of s_db starts"))
        assert f"{old} on {node}; to keep using that" in text


@simulated
async def test_the_same_path_behind_a_volume_is_no_change(scene):
    await scene.apply(user(PATH))
    node = scene.fill()
    await scene.apply(user("s_disk"), crowd(node))
    assert (scene.warnings, scene.files()) == ([], ROW)


@pytest.mark.accepts("StartsEmpty")
@simulated
async def test_a_new_volume_beside_the_data_of_a_removed_stack_is_announced(scene):
    await scene.apply(user("s_data"))
    node = scene.fill()
    await scene.remove_stack()
    assert f"stays in volume s_data on {node}" in await scene.apply(user("s_other"))


@pytest.mark.accepts("StartsEmpty")
@for_each("s_data", PATH, "network", "handover")
async def test_a_new_service_starts_only_after_the_departing_writer_has_stopped(scene, kind):
    source = kind if kind in KINDS else PATH
    for node in scene.swarm.hosts if kind == "network" else ():
        scene.runtime(node)._mounts.host_paths.network_paths.add("/srv")
    slow = user(source)
    slow.task.containers[0].labels["fake.stop_s"] = "100"
    slow.task.containers[0].stop_grace_s = 20
    await scene.apply(slow)
    [old] = scene.tasks()
    stays = service_spec("s_db", task=task_spec("demo:2"))
    stays.depends_on.add(service="s_postgres")
    await scene.apply(user(source, "postgres"), *[stays] * (kind == "handover"), wait_s=10)
    assert old.id in scene.runtime(old.node_id).running()
    [waiting] = (task for task in scene.view.tasks if task.service_name == "s_postgres")
    assert f"{'s_db.1' if kind == 'handover' else 's_db'} to stop" in waiting.pending_reason
    await scene.swarm.run_for(30)
    assert len(scene.tasks("postgres")) == 1


@pytest.mark.accepts("ConcurrentWriters")
@simulated
async def test_a_service_that_shares_the_data_does_not_wait_for_another_ones_update(scene):
    slow = user("s_data")
    slow.task.containers[0].labels["fake.stop_s"] = "100"
    slow.task.containers[0].stop_grace_s = 60
    await scene.apply(slow)
    await scene.apply(user("s_data", version=2), user("s_data", "web"))
    assert (len(scene.tasks()), len(scene.tasks("web"))) == (0, 1)
    await scene.swarm.run_for(70)


@for_each(PATH, "s_other")
async def test_a_standby_that_a_second_mount_makes_useless_is_not_promised(scene, source):
    spec = s.StackSpec(name="s", services=[user(source)], volumes=[VOLUMES[1]])
    spec.services[0].task.containers[0].mounts.add(source="s_data", target="/records")
    spec.volumes.add(name="s_data").standby.SetInParent()
    warnings = []
    with call_warnings.handled_by(warnings.append):
        call = scene.swarm.client().DeployStack(api.DeployStackRequest(spec=spec, dry_run=True))
        response = await call_warnings.received(call)
    assert not any("fails over" in note for note in response.volume_notes)
    assert any("cannot fail over" in text and source in text for text in warnings)


@simulated
async def test_a_rollback_does_not_return_to_deleting_slot_volumes(scene):
    async def deploy(replicas, when_scaled, **request):
        service = stateful_spec("s_db", replicas=replicas, task=user("s_data").task)
        volume = s.VolumeSpec(name="s_data", scope=s.VOLUME_SCOPE_SLOT, when_scaled=when_scaled)
        spec = s.StackSpec(name="s", services=[service], volumes=[volume])
        await scene.call("DeployStack", api.DeployStackRequest(spec=spec, **request), 30)

    await deploy(1, s.VOLUME_RETENTION_DELETE)
    await deploy(2, s.VOLUME_RETENTION_RETAIN)
    await deploy(0, 0, revision=1)
    assert len(scene.tasks()) == 1
    assert scene.view.volumes.by("name", "s_data-s_db-1")


@simulated
async def test_the_anonymous_volume_of_a_stopped_service_moves_once_to_a_suitable_node(scene):
    await scene.apply(user(ANONYMOUS, replicas=2))
    [first] = (task for task in scene.tasks() if task.slot == 1)
    scene.runtime(first.node_id).files_at(first.id, "/data").update(ROW)
    await scene.apply(user(ANONYMOUS, replicas=0))
    await scene.set_node(first.node_id, t.AVAILABILITY_DRAIN)
    await scene.apply(user(ANONYMOUS), wait_s=60)
    assert (scene.nodes(), scene.files()) == ([other(first.node_id)], ROW)
    assert len(scene.events("VolumeMoveStarted")) == 1


@pytest.mark.sample(1)
@for_each("pause", "taint")
async def test_a_cron_run_waits_while_the_node_of_its_volume_accepts_no_new_tasks(scene, how):
    await scene.apply(user("s_data"))
    node, [task] = scene.fill(), scene.tasks()
    request = api.UpdateNodeRequest(node=node)
    if how == "pause":
        request.availability = t.AVAILABILITY_PAUSE
    else:
        request.taints_add.add(key="closed", effect=t.TAINT_EFFECT_NO_SCHEDULE)
    await scene.call("UpdateNode", request)
    spec = cron_job_spec("s_report", "@every 10s")
    spec.concurrency_policy = s.CONCURRENCY_POLICY_FORBID
    spec.job.task.CopyFrom(user("s_data").task)
    await scene.call("CreateCronJob", api.CreateCronJobRequest(spec=spec), 400)
    assert ([one.id for one in scene.tasks()], scene.events("VolumeMoveStarted")) == ([task.id], [])
    assert how in scene.problems()["TasksPending"].cause
    request = api.UpdateNodeRequest(
        node=node, availability=t.AVAILABILITY_ACTIVE, taints_remove=["closed"] * (how == "taint")
    )
    await scene.call("UpdateNode", request)
    assert [one.node_id for one in scene.view.tasks if is_live(one)] == [node, node]
    await scene.call("RemoveCronJob", api.RemoveCronJobRequest(cron_job="s_report"), 30)


@simulated
async def test_start_first_keeps_one_replica_on_each_node(scene):
    def web(version):
        spec = service_spec("s_web", replicas=3, task=task_spec(f"demo:{version}"))
        spec.update.order = t.UPDATE_ORDER_START_FIRST
        return spec

    def places():
        return {task.slot: task.node_id for task in scene.tasks("web")}

    await scene.apply(crowd("w1"), web(1))
    before = places()
    await scene.apply(crowd("w1"), web(2), wait_s=40)
    assert {task.spec_version for task in scene.tasks("web")} == {2}
    assert places() == before
    assert len(set(before.values())) == 3
