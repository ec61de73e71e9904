"""A stopped service keeps its data, whatever happens to its nodes meanwhile."""

import pytest

from swarmpy.core.status.backup import volume_backup_problems
from swarmpy.errors import InUse, WrongState
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.types_pb2 import AVAILABILITY_DRAIN
from swarmpy.pb.what_if_pb2 import NodeWhatIfRequest
from swarmpy.rpc import call_warnings
from tests.simulation import test_backups
from tests.simulation.test_data import ANONYMOUS, KINDS, ROW, crowd, for_each, simulated, user

pytestmark = pytest.mark.slow


async def set_stopped(scene, *, stopped):
    await scene.call("SetStopped", api.SetStoppedRequest(services=["s_db"], stopped=stopped))


@pytest.mark.sample(1)
@for_each(*KINDS)
async def test_the_data_outlasts_a_stop(scene, source):
    await scene.apply(user(source))
    node = scene.fill()
    await set_stopped(scene, stopped=True)
    await scene.call("CreateService", api.CreateServiceRequest(spec=crowd(node)), 200)
    assert (scene.nodes(), scene.problems()) == ([], {})
    await set_stopped(scene, stopped=False)
    assert (scene.nodes(), scene.files(), scene.problems()) == ([node], ROW, {})


@simulated
async def test_each_replica_returns_to_its_anonymous_volume(scene):
    def contents():
        found = ((x, scene.runtime(x.node_id).files_at(x.id, "/data")) for x in scene.tasks())
        return {task.slot: (task.node_id, files) for task, files in found}

    await scene.apply(user(ANONYMOUS, replicas=3))
    for slot, (_, files) in contents().items():
        files[str(slot)] = b""
    before = contents()
    await set_stopped(scene, stopped=True)
    await scene.call("CreateService", api.CreateServiceRequest(spec=crowd(before[1][0])))
    await set_stopped(scene, stopped=False)
    assert contents() == before


@for_each("s_data", ANONYMOUS)
async def test_a_drain_moves_the_data_and_starts_nothing(scene, source):
    await scene.apply(user(source))
    node = scene.view.nodes.get(scene.fill())
    await set_stopped(scene, stopped=True)
    request = api.UpdateNodeRequest(node=node.id, availability=AVAILABILITY_DRAIN)
    await scene.call("UpdateNode", request, 200)
    assert (scene.nodes(), scene.problems()) == ([], {})
    assert all(node.id not in row.node_ids for row in scene.view.volumes)
    await set_stopped(scene, stopped=False)
    assert scene.files() == ROW


@simulated
async def test_the_docker_api_cannot_update_a_stopped_service(scene):
    await scene.apply(user("s_data"))
    await set_stopped(scene, stopped=True)
    spec = user("s_data", version=2)
    request = api.UpdateServiceRequest(service="s_db", spec=spec, always_keep_previous=True)
    with pytest.raises(WrongState, match="is stopped"):
        await scene.call("UpdateService", request)


@pytest.mark.parametrize("policy", [{}, {"command": {"args": ["echo", "dump"]}}])
def test_backups_go_on_unless_they_need_a_container(policy):
    async def saved_while(site, *, stopped):
        names, before = [row.spec.name for row in site.view.services], len(site.saved())
        request = api.SetStoppedRequest(services=names, stopped=stopped)
        await call_warnings.received(site.client.SetStopped(request, timeout=60))
        await site.swarm.run_for(50)
        return len(site.saved()) > before

    async def scenario(site):
        await site.start(**policy)
        warnings = []
        with call_warnings.handled_by(warnings.append):
            assert await saved_while(site, stopped=True) == (not policy)
        assert ("is not backed up until the start" in "".join(warnings)) == bool(policy)
        later_ms = site.volume.updated_at_ms + 86_400_000 * bool(policy)
        assert not list(volume_backup_problems(site.volume, later_ms, is_mounted=True))
        assert await saved_while(site, stopped=False)

    test_backups.simulate(scenario)


@simulated
async def test_the_anonymous_volumes_of_stopped_replicas_count_as_data(scene):
    await scene.apply(user(ANONYMOUS, replicas=2))
    for task in scene.tasks():
        scene.runtime(task.node_id).files_at(task.id, "/data").update(ROW)
    await set_stopped(scene, stopped=True)
    [row] = (row for row in scene.anonymous() if row.anonymous.slot == 2)
    name, [node] = row.spec.name, row.node_ids
    loss = await scene.call("NodeWhatIf", NodeWhatIfRequest(node=node))
    assert [(one.name, one.services) for one in loss.data] == [(name, ["s_db"])]
    await scene.set_node(node, AVAILABILITY_DRAIN)
    assert scene.events("DataStays") == [
        f"s_db would start with an empty volume {name} on another node"
    ]
    with pytest.raises(InUse, match="s_db"):
        await scene.call("RemoveVolume", api.RemoveVolumeRequest(volume=name))
