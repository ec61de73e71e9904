"""The kubelet's rules that need a real engine: restarts from the image, logs and exit messages."""

import pytest
from docker import APIClient

from swarmpy.pb.dispatcher_pb2 import LogOptions
from swarmpy.pb.types_pb2 import MOUNT_TYPE_VOLUME, Mount
from swarmpy.runtime.docker.config import TASK_LABEL
from tests.runtime.docker.test_pods import container, pod, scratch, start_pod

pytestmark = [pytest.mark.engine, pytest.mark.long]

COUNT = """
for place in /scratch /anonymous /tmp; do echo -n x >>$place/runs; done
echo $(cat /scratch/runs) $(cat /anonymous/runs) $(cat /tmp/runs)
echo -n $(cat /scratch/runs) >>/dev/termination-log
"""


def kubernetes_pod(node_id, *containers):
    task = pod(node_id, *containers)
    task.spec.pod.SetInParent()
    return task


@pytest.fixture
def engine(docker_host):
    with APIClient(docker_host) as client:
        yield client


async def log(runtime, task, tail=-1):
    lines = runtime.logs(task.id, LogOptions(container="c", tail=tail))
    return [line.data.decode() async for line in lines]


@pytest.mark.parametrize("in_memory", [False, True])
async def test_a_restart_keeps_only_the_volumes(docker_runtime, node_id, engine, in_memory):
    anonymous = Mount(type=MOUNT_TYPE_VOLUME, target="/anonymous")
    task = kubernetes_pod(node_id, container("c", COUNT, scratch(in_memory=in_memory), anonymous))
    filters = {"label": f"{TASK_LABEL}={task.id}"}
    runtime = docker_runtime(node_id)
    await start_pod(runtime, task)
    for runs in ("x", "xx", "xxx"):
        assert (await runtime.wait(task.id, "c")).message == runs.encode()
        runtime = docker_runtime(node_id)  # as after a restart of the daemon
        old = (await runtime.inspect_pod(task.id))["c"]
        assert [await runtime.recreate(old), await runtime.recreate(old)] == [True, True]
        assert not await runtime.recreate((await runtime.inspect_pod(task.id))["c"])
        await runtime.restart(task.id, "c")
    await runtime.wait(task.id, "c")
    assert await log(runtime, task) == ["xxx xxx x", "xxxx xxxx x"]
    tails = [await log(runtime, task, tail) for tail in (0, 1, 2)]
    assert tails == [[], ["xxxx xxxx x"], ["xxx xxx x", "xxxx xxxx x"]]
    listed = engine.containers(all=True, filters=filters)
    assert len(listed) == 3, "the sandbox, the last run and the one before it"
    volumes = {mount["Name"] for one in listed for mount in one["Mounts"] if mount.get("Name")}
    await runtime.remove(task.id)
    assert engine.containers(all=True, filters=filters) == []
    assert volumes.isdisjoint(one["Name"] for one in engine.volumes()["Volumes"] or ())


MESSAGES = [
    ("echo -n done >/dev/termination-log", {"user": "1001", "read_only": True}, b"done"),
    ("echo -n done >/tmp/why", {"termination_message_path": "/tmp/why"}, b"done"),
    ("yes | head -c 9000 >/dev/termination-log", {}, b"y\n" * 2048),
    ("echo broken; exit 1", {}, b""),
    ("echo fine", {"termination_message_from_log": True}, b""),
    ("yes | head -n 99; exit 1", {"termination_message_from_log": True}, b"y\n" * 80),
]


async def test_termination_messages(docker_runtime, node_id):
    runtime, specs = docker_runtime(node_id), []
    for index, (line, fields, _) in enumerate(MESSAGES):
        specs.append(spec := container(f"c{index}", line))
        spec.MergeFrom(type(spec)(**fields))
    task = kubernetes_pod(node_id, *specs)
    await start_pod(runtime, task)
    found = [(await runtime.wait(task.id, spec.name)).message for spec in specs]
    assert found == [message for *_, message in MESSAGES]
