"""Devices, log drivers and exit messages, on a real engine."""

import asyncio
from collections.abc import Callable
from typing import Any

import pytest
from docker import APIClient

from swarmpy.core.container.messages import describe_exit
from swarmpy.errors import SwarmPyError, TaskRefused
from swarmpy.interfaces import Dependencies
from swarmpy.pb.dispatcher_pb2 import LogOptions
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import ContainerSpec, DeviceRequest, TaskSpec
from swarmpy.pb.types_pb2 import Resources
from swarmpy.runtime.docker.runtime import DockerRuntime
from tests.conformance.conftest import IMAGE, MakeRuntime

pytestmark = pytest.mark.engine

NOTHING = Dependencies({}, {}, {})


@pytest.fixture
def runtime(docker_runtime: MakeRuntime, node_id: str) -> DockerRuntime:
    return docker_runtime(node_id)


@pytest.fixture
def task(node_id: str) -> Callable[..., Task]:
    def make(*command: str, memory_bytes: int = 0, **fields: Any) -> Task:
        container = ContainerSpec(image=IMAGE, command=command, **fields)
        spec = TaskSpec(containers=[container], limits=Resources(memory_bytes=memory_bytes))
        return Task(id=f"{node_id}t", service_name="web", slot=1, node_id=node_id, spec=spec)

    return make


async def run_to_exit(runtime: DockerRuntime, wanted: Task) -> str:
    """Run a task and return its exit message, or its start error."""
    try:
        await runtime.prepare(wanted, NOTHING)
        await runtime.start(wanted.id)
    except SwarmPyError as error:
        return f"{error.message}; {error.remedy}"
    return describe_exit(await runtime.wait(wanted.id))


async def lines(runtime: DockerRuntime, task_id: str) -> list[bytes]:
    options = LogOptions(follow=False, tail=-1, stdout=True, stderr=True)
    return [line.data async for line in runtime.logs(task_id, options)]


async def test_a_host_device_is_available(
    runtime: DockerRuntime, task: Callable[..., Task]
) -> None:
    wanted = task("sh", "-c", "test -c /dev/zero2 && echo yes", devices=["/dev/zero:/dev/zero2:r"])
    await run_to_exit(runtime, wanted)
    assert await lines(runtime, wanted.id) == [b"yes"]


async def test_a_gpu_that_the_engine_has_no_driver_for_is_refused(
    runtime: DockerRuntime, task: Callable[..., Task]
) -> None:
    gpu = DeviceRequest(count=-1, capabilities=["gpu"])
    message = await run_to_exit(runtime, task("true", device_requests=[gpu]))
    assert "the node's engine has no driver" in message


async def test_each_container_has_gpus_of_its_own(
    runtime: DockerRuntime, docker_host: str, node_id: str
) -> None:
    """An engine without GPUs cannot start the containers, but it records their requests."""

    def gpu_task(task_id: str, *numbers: int) -> Task:
        containers = [
            ContainerSpec(
                name=f"c{i}",
                image=IMAGE,
                device_requests=[DeviceRequest(count=number, capabilities=["gpu"])],
            )
            for i, number in enumerate(numbers)
        ]
        return Task(id=f"{node_id}{task_id}", node_id=node_id, spec=TaskSpec(containers=containers))

    tasks = [gpu_task("a", 2), gpu_task("b", 1), gpu_task("pod", 1, 1)]
    await asyncio.gather(*(runtime.prepare(assigned, NOTHING) for assigned in tasks))
    await runtime.remove(tasks[0].id)
    await runtime.prepare(gpu_task("d", 3), NOTHING)

    client = APIClient(docker_host)
    filters = {"label": [f"swarmpy.node={node_id}", "swarmpy.gpus"]}
    found = [
        client.inspect_container(one["Id"]) for one in client.containers(all=True, filters=filters)
    ]
    client.close()
    requests = [request for one in found for request in one["HostConfig"]["DeviceRequests"]]
    assert all(one["Capabilities"] == [["gpu"]] and not one["Count"] for one in requests)
    indexes = [number for one in requests for number in one["DeviceIDs"]]
    assert sorted(indexes) == ["0", "1", "2", "3", "4", "5"], "none twice, and none left out"


async def test_reading_from_a_write_only_log_driver_fails(
    runtime: DockerRuntime, task: Callable[..., Task]
) -> None:
    wanted = task("echo", "hello", log_driver="none")
    await run_to_exit(runtime, wanted)
    with pytest.raises(TaskRefused, match="its log driver does not support reading"):
        await lines(runtime, wanted.id)


async def test_log_driver_options_are_applied(
    runtime: DockerRuntime, task: Callable[..., Task]
) -> None:
    wanted = task("echo", "hello", log_driver="json-file", log_options={"max-size": "1m"})
    await run_to_exit(runtime, wanted)
    assert await lines(runtime, wanted.id) == [b"hello"]
    await runtime.remove(wanted.id)
    with pytest.raises(TaskRefused, match="no-such-option"):
        await runtime.prepare(task("true", log_options={"no-such-option": "1"}), NOTHING)


HOG = "x=x; while :; do x=$x$x$x$x; done"


@pytest.mark.parametrize(
    ("command", "fields", "message"),
    [
        (["no-such-command"], {}, "command not found in the image: no-such-command"),
        (["/no/such/command"], {}, "command not found in the image: /no/such/command"),
        (["/etc"], {}, "command is not executable: /etc"),
        (["true"], {"user": "no-such-user"}, "user no-such-user not found in the image"),
        (["true"], {"working_dir": "/etc/passwd"}, "invalid working directory"),
        (["sh", "-c", "exit 127"], {}, "exit code 127: command not found in the image"),
        (["sh", "-c", HOG], {"memory_bytes": 16 << 20}, "exceeding its memory limit"),
    ],
    ids=["no command", "no path", "no program", "user", "directory", "127", "memory"],
)
async def test_exit_messages(
    runtime: DockerRuntime,
    task: Callable[..., Task],
    command: list[str],
    fields: dict[str, Any],
    message: str,
) -> None:
    assert message in await run_to_exit(runtime, task(*command, **fields))


async def test_a_killed_task_reports_sigkill(
    runtime: DockerRuntime, task: Callable[..., Task]
) -> None:
    wanted = task("sleep", "600")
    await runtime.prepare(wanted, NOTHING)
    await runtime.start(wanted.id)
    await runtime.stop(wanted.id, 0)
    assert "(SIGKILL): killed by another process" in describe_exit(await runtime.wait(wanted.id))
