"""Replacing a container or network that still holds a subnet or a mount, on a real engine."""

import asyncio

import pytest
from docker import APIClient

from swarmpy.daemon.clock import SystemClock
from swarmpy.errors import TaskRefused
from swarmpy.interfaces import Dependencies
from swarmpy.pb.objects_pb2 import Network, Task
from swarmpy.pb.specs_pb2 import ContainerSpec, NetworkSpec, TaskSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_BIND
from swarmpy.runtime.docker.runtime import DockerRuntime
from tests.conformance.conftest import IMAGE
from tests.support.conformance.runtime import options

pytestmark = pytest.mark.engine

NOTHING = Dependencies({}, {}, {})
SUBNET = "10.199.79.0/24"


def task(task_id, line="exec sleep 600"):
    container = ContainerSpec(image=IMAGE, command=["sh", "-c", line])
    return Task(id=task_id, service_name="db", slot=1, spec=TaskSpec(containers=[container]))


def on_network(network_id):
    network = Network(id=network_id, spec=NetworkSpec(name="default"), subnet=SUBNET)
    return Dependencies({}, {}, {network_id: network})


class ScriptedClock(SystemClock):
    """Does not sleep; runs `action` in place of the pause with the given number."""

    def __init__(self, number, action):
        self._left, self._action = number, action

    async def sleep(self, _seconds):
        self._left -= 1
        if self._left == 0:
            await self._action()


@pytest.mark.parametrize("pauses", [10, 90], ids=["after 2 s", "after 18 s"])
async def test_a_new_network_waits_for_containers_that_hold_its_subnet(
    docker_runtime, docker_host, node_id, tmp_path, pauses
):
    before, old, new = docker_runtime(node_id), task(f"{node_id}a"), task(f"{node_id}b")
    await before.prepare(old, on_network(f"{node_id}old"))
    await before.start(old.id)
    progress = []

    async def remove_old():
        progress.append(runtime.progress(new.id))
        await before.remove(old.id)

    clock = ScriptedClock(pauses, remove_old)
    runtime = DockerRuntime(node_id, "127.0.0.1", docker_host, tmp_path, clock)
    try:
        await runtime.prepare(new, on_network(f"{node_id}new"))
        assert (await runtime.start(new.id)).running
        assert progress == [f"waiting for the previous network on {SUBNET} to be unused"]
    finally:
        await runtime.close()


async def test_containers_of_ended_tasks_do_not_hold_a_subnet(docker_runtime, node_id):
    runtime = docker_runtime(node_id)
    exited, unstarted, new = task(f"{node_id}a", "echo kept"), task(f"{node_id}b"), task(node_id)
    for old in (exited, unstarted):
        await runtime.prepare(old, on_network(f"{node_id}old"))
    await runtime.start(exited.id)
    await runtime.wait(exited.id)
    await runtime.prepare(new, on_network(f"{node_id}new"))
    assert (await runtime.start(new.id)).running
    assert [line.data async for line in runtime.logs(exited.id, options())] == [b"kept"]


async def test_a_network_of_the_user_keeps_its_subnet(docker_runtime, docker_host, node_id):
    with APIClient(docker_host) as engine:
        engine.create_network(node_id, ipam={"Config": [{"Subnet": SUBNET}]})
        try:
            with pytest.raises(TaskRefused, match=f"another Docker network uses {SUBNET}"):
                await docker_runtime(node_id).prepare(task(node_id), on_network(node_id))
        finally:
            engine.remove_network(node_id)


async def test_a_container_of_a_previous_node_id_conflicts(docker_runtime, node_id, tmp_path):
    previous, runtime = docker_runtime(f"{node_id}x"), docker_runtime(node_id)
    old, new = task(f"{node_id}a"), task(f"{node_id}b")
    for one, owner, create in ((old, previous, True), (new, runtime, False)):
        mounts = one.spec.containers[0].mounts
        mounts.add(type=MOUNT_TYPE_BIND, source=str(tmp_path), target="/data", create=create)
        await owner.prepare(one, NOTHING)
    await previous.start(old.id)
    [found] = await runtime.mount_conflicts(new.id)
    assert (found.task_id, found.node_id, found.source) == (old.id, f"{node_id}x", str(tmp_path))


async def test_docker_stop_is_an_interruption_and_finishing_is_not(
    docker_runtime, docker_host, node_id
):
    runtime = docker_runtime(node_id)
    finishes = task(f"{node_id}a", "true")
    stopped = task(f"{node_id}b", "trap 'exit 0' TERM; echo up; while :; do sleep 1 & wait; done")
    for one in (finishes, stopped):
        await runtime.prepare(one, NOTHING)
        container = await runtime.start(one.id)
    while not [line async for line in runtime.logs(stopped.id, options())]:
        await asyncio.sleep(0.05)
    with APIClient(docker_host) as engine:
        engine.stop(container.container_id)
    ended = await runtime.wait(stopped.id)
    assert ended.code == 0
    assert "docker stop" in ended.interrupted
    assert not (await runtime.wait(finishes.id)).interrupted
