"""A task that inherits data has the hostname under which that data was written."""

import pytest

from swarmpy.core.network.task_names import default_hostname
from swarmpy.core.storage.hostnames import restored_hostnames
from swarmpy.manager.storage.hostnames import Hostnames
from swarmpy.pb import backups_pb2 as backups
from swarmpy.pb import types_pb2 as t
from swarmpy.pb.specs_pb2 import (
    DATA_POLICY_DISPOSABLE,
)
from tests.simulation.test_backups import BackupSite
from tests.simulation.test_data import ANONYMOUS, PATH, ROW, for_each, simulated, user

pytestmark = pytest.mark.slow


def hostnames(scene, name="db"):
    return {task.slot: default_hostname(task) for task in scene.tasks(name)}


async def start_with_engine_hostnames(scene, spec):
    """Deploy as release 0.5 does, which gives a task no hostname."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Hostnames, "of_task", lambda _self, _task: "")
        await scene.apply(spec)
    assert {task.hostname for task in scene.tasks()} == {""}
    return hostnames(scene)


@pytest.mark.sample(1)
@for_each("s_data", ANONYMOUS, PATH)
async def test_a_hostname_outlasts_updates_and_the_removal_of_the_stack(scene, source):
    first = await start_with_engine_hostnames(scene, user(source))
    scene.fill()
    [task] = scene.tasks()
    await scene.apply(user(source))
    assert [one.id for one in scene.tasks()] == [task.id]
    await scene.apply(user(source, version=2))
    assert hostnames(scene) == first
    await scene.remove_stack()
    await scene.apply(user(source))
    assert (hostnames(scene), scene.files()) == (first, ROW)


@pytest.mark.sample(1)
@for_each("s_data", PATH)
async def test_a_renamed_service_keeps_the_hostnames_of_its_data(scene, source):
    first = await start_with_engine_hostnames(scene, user(source, replicas=2))
    for name, version in (("broker", 1), ("broker", 2), ("queue", 2)):
        await scene.apply(user(source, name, replicas=2, version=version), wait_s=60)
        assert hostnames(scene, name) == first


@simulated
async def test_two_services_that_replace_one_have_distinct_hostnames(scene):
    await scene.apply(user("s_data"))
    await scene.apply(user("s_data", "left"), user("s_data", "right"), wait_s=60)
    assert hostnames(scene, "left")[1] != hostnames(scene, "right")[1]


@simulated
async def test_a_hostname_moves_with_its_volume(scene):
    await start_with_engine_hostnames(scene, user("s_data"))
    [old] = scene.tasks()
    await scene.set_node(old.node_id, t.AVAILABILITY_DRAIN)
    await scene.swarm.run_for(30)
    [new] = scene.tasks()
    assert new.node_id != old.node_id
    assert new.hostname == old.status.container_id[:12] != ""


@pytest.mark.accepts("StartsEmpty")
@simulated
async def test_replicas_keep_distinct_names_even_on_a_new_volume(scene):
    await scene.apply(user("s_data", replicas=3))
    first = hostnames(scene)
    assert len(set(first.values())) == 3
    await scene.remove_stack()
    await scene.apply(user("s_other", replicas=3))
    assert hostnames(scene) == first


@pytest.mark.accepts("StartsEmpty")
@simulated
async def test_a_snapshot_brings_its_hostname_to_another_volume(scene):
    first = await start_with_engine_hostnames(scene, user("s_data"))
    scene.fill()
    await BackupSite(scene.swarm).add()
    request = backups.SnapshotVolumeRequest(volume="s_data")
    assert [progress async for progress in scene.swarm.client().SnapshotVolume(request)]
    await scene.remove_stack()
    await scene.apply(user("s_other"))
    assert hostnames(scene) != first
    restore = backups.RestoreSnapshotRequest(volume="s_data", into="s_other", force=True)
    await scene.call("RestoreSnapshot", restore, 30)
    assert hostnames(scene) == first


def test_a_snapshot_of_another_stack_names_the_same_services_and_only_valid_hostnames():
    tags = {
        "namespace": "prod",
        "hostname.v1.prod_mq.1": "0123456789ab",
        "hostname.v1.prod_db.1": "{{",
    }
    assert restored_hostnames(tags, "test") == {"test_mq.1": "0123456789ab"}


@simulated
async def test_tasks_without_data_or_with_the_docker_socket_keep_the_engines_default(scene):
    tool = user("s_data", "tool")
    socket = "/var/run/docker.sock"
    tool.task.containers[0].mounts.add(type=t.MOUNT_TYPE_BIND, source=socket, target=socket)
    reader = user("s_data", "reader", read_only=True)
    await scene.apply(tool, reader, user("s_other", "cache", policy=DATA_POLICY_DISPOSABLE))
    assert {(task.service_name, task.hostname) for task in scene.view.tasks if task.node_id} == {
        ("s_tool", ""),
        ("s_reader", ""),
        ("s_cache", ""),
    }
