"""Changes to a stack whose data already exists: what is refused, announced and kept."""

import pytest

from swarmpy.errors import WrongState
from swarmpy.pb import control_pb2 as api
from swarmpy.pb import specs_pb2 as s
from swarmpy.rpc import call_warnings
from tests.simulation.test_data import PATH, ROW, for_each, leave, simulate, simulated, user
from tests.simulation.test_plain_volumes import on
from tests.support.fakes.runtime.runtime import FakeRuntime

pytestmark = pytest.mark.slow

LATER = {"later": b""}


@pytest.mark.accepts("StartsEmpty")
@simulated
async def test_a_new_stack_uses_the_copy_of_a_path_that_was_used_last(scene):
    await scene.apply(user(PATH, "db", on("w1")))
    scene.fill()
    leave(scene, "w2", PATH, ROW)
    await scene.apply(user(PATH, "db", on("w2")))
    scene.files().update(LATER)
    await scene.remove_stack()
    await scene.apply(user(PATH))
    assert scene.files() == ROW | LATER


@simulated
async def test_a_new_stack_does_not_guess_between_two_recorded_copies(scene):
    await scene.apply(user(PATH, "db", on("w1")), user(PATH, "web", on("w2")))
    scene.fill()
    scene.fill("web")
    await scene.remove_stack()
    with pytest.raises(WrongState, match="different data on w1, w2"):
        await scene.apply(user(PATH))


@simulated
async def test_a_path_that_only_one_node_had_is_reattached_to_its_copy(scene):
    for node in ("m1", "w2", "w3"):
        del scene.runtime(node).directories[PATH]
    await scene.apply(user(PATH))
    assert scene.fill() == "w1"
    await scene.call("ScaleService", api.ScaleServiceRequest(service="s_db", replicas=0))
    scene.runtime("w2").directories[PATH] = ROW | LATER
    await scene.reattach(PATH, "w2")
    await scene.call("ScaleService", api.ScaleServiceRequest(service="s_db", replicas=1))
    assert (scene.nodes(), scene.files()) == (["w2"], ROW | LATER)
    await scene.apply(user(PATH, version=2))
    assert (scene.nodes(), scene.warnings) == (["w2"], [])


@simulated
async def test_an_update_does_not_take_a_running_service_away_from_its_path(scene):
    await scene.apply(user(PATH, "db", on("w1")))
    scene.fill()
    request = api.UpdateServiceRequest(service="s_db", spec=user(PATH, "db", on("w2")))
    with pytest.raises(WrongState, match="is on w1, where the new constraints"):
        await scene.call("UpdateService", request)
    await scene.call("ScaleService", api.ScaleServiceRequest(service="s_db", replicas=0))
    leave(scene, "w2", PATH, ROW)
    await scene.call("UpdateService", request)
    assert (scene.nodes(), scene.files()) == (["w2"], ROW)


@simulated
async def test_a_service_keeps_its_path_after_an_update_through_the_docker_api(scene):
    await scene.apply(user(PATH))
    spec = user(PATH, version=2)
    spec.docker.SetInParent()
    await scene.call("UpdateService", api.UpdateServiceRequest(service="s_db", spec=spec))
    assert [task.bound_by for task in scene.tasks()] == [PATH]


@simulated
async def test_a_volume_that_the_file_now_calls_external_outlasts_the_stack(scene):
    await scene.apply(user("s_data"))
    scene.fill()
    spec = s.StackSpec(name="s", services=[user("s_data")])
    await scene.call("DeployStack", api.DeployStackRequest(spec=spec))
    await scene.remove_stack(volumes=True)
    await scene.apply(user("s_data"))
    assert scene.files() == ROW


@pytest.mark.accepts("ConcurrentWriters")
@pytest.mark.parametrize("source", ["s_data", PATH])
def test_a_container_outside_the_swarm_that_writes_to_new_data(source, monkeypatch):
    survey, writers = FakeRuntime.survey, {"s-db-1": "s"}

    async def with_writers(runtime, keys):
        found = await survey(runtime, keys)
        found[source].writers.update(writers if runtime._node_id == "w2" else {})
        found[source].compose_volumes.add(project="s", container="s-web-1", target="/up", name="3f")
        return found

    async def scenario(scene):
        leave(scene, "w2", source, ROW)
        with pytest.raises(
            WrongState, match=f"s-db-1 on w2, which is not a task, .* to {source}"
        ) as error:
            await scene.apply(user(source))
        assert "is not carried over: s-web-1:/up (3f); to keep one" in error.value.remedy
        writers["s-db-1"] = "other"
        assert "both will write at once" in await scene.apply(user(source))

    monkeypatch.setattr(FakeRuntime, "survey", with_writers)
    simulate(scenario)


@pytest.mark.accepts("StartsEmpty")
@simulated
async def test_a_new_mount_inside_another_one_is_announced(scene):
    await scene.apply(user("s_data"))
    node = scene.fill()
    nested = user("s_data")
    nested.task.containers[0].mounts.add(source="s_other", target="/data/uploads")
    assert f"that path stay in volume s_data on {node}" in await scene.apply(nested)
    assert "starts on other data, or empty: volume s_data" in await scene.apply(user("s_data"))


@for_each("s_other", PATH)
async def test_renamed_services_that_keep_their_mounts_get_no_warning_about_their_data(
    scene, source
):
    await scene.apply(user("s_data", "a"), user(source, "b"))
    scene.fill("b")
    await scene.apply(user("s_data", "a2"), user(source, "b2"))
    assert [text.partition(",")[0] for text in scene.warnings] == [
        f"s_{name} stops before s_{name}2 starts" for name in "ab"
    ]
    assert scene.files("b2") == ROW


@pytest.mark.accepts("StartsEmpty")
@simulated
async def test_the_rollback_of_a_service_to_another_volume_is_announced(scene):
    await scene.apply(user("s_data"))
    await scene.apply(user("s_other"))
    warnings = []
    with call_warnings.handled_by(warnings.append):
        request = api.RollbackServiceRequest(service="s_db")
        await call_warnings.received(scene.swarm.client().RollbackService(request, timeout=15))
    await scene.swarm.run_for(10)
    assert ["its earlier data stays in volume s_other" in text for text in warnings] == [True]


@pytest.mark.accepts("StartsEmpty")
@simulated
async def test_a_task_warns_if_its_anonymous_volume_is_no_longer_mounted(scene):
    await scene.apply(user(""))
    scene.fill()
    spec = user("", version=2)
    del spec.task.containers[0].mounts[:]
    await scene.apply(spec)
    assert "/data starts empty, because it is no longer" in scene.tasks()[0].status.warnings[0]
    await scene.apply(user("", version=3))
    assert scene.files() == ROW


@simulated
async def test_a_renamed_service_that_cannot_reach_its_path_is_told_where_the_data_is(scene):
    await scene.apply(user(PATH, "db", on("w1")))
    scene.fill()
    plan = await scene.apply(user(PATH, "postgres", on("w2")), dry_run=True)
    assert "s_postgres gets a separate copy of /srv/db" in plan
    assert "stays on w1" in plan
