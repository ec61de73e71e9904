"""A check that times out is killed with its children, and other processes keep running."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing
from pathlib import Path
from uuid import uuid4

import pytest

from swarmpy.agent.tasks.prober import Target, attempt
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.daemon.clock import SystemClock
from swarmpy.interfaces import Dependencies, Runtime
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import Probe
from swarmpy.runtime.process.runtime import ProcessRuntime
from tests.conformance.conftest import IMAGE, docker_host, docker_runtime  # noqa: F401  fixtures

pytestmark = pytest.mark.slow


@pytest.fixture(params=["process", pytest.param("docker", marks=pytest.mark.engine)])
def runtime(request: pytest.FixtureRequest) -> Runtime:
    if request.param == "docker":
        return request.getfixturevalue("docker_runtime")(f"n{uuid4().hex[:12]}")
    return request.getfixturevalue("process_runtime")


@pytest.fixture
async def process_runtime(tmp_path: Path) -> AsyncIterator[Runtime]:
    created = ProcessRuntime("n1", "127.0.0.1", tmp_path, SystemClock())
    yield created
    await created.remove_all()
    await created.close()


class Sleepers:
    """Commands whose processes are recognized by how long they sleep."""

    def __init__(self, tmp_path: Path, runtime: Runtime) -> None:
        self._base = uuid4().int % 10**7 * 10 + 10**8
        once = tmp_path / "once" if isinstance(runtime, ProcessRuntime) else "/tmp/once"
        self.application = f"(setsid sleep {self._base} &); exec sleep {self._base}"
        child = f"sleep {self._base + 1}"
        self.check = f"mkdir {once} || exit 1; ({child} &); (setsid {child}; :) & {child}; true"

    def count(self, offset: int) -> int:
        found = 0
        for path in Path("/proc").glob("[0-9]*/cmdline"):
            try:
                found += path.read_bytes() == f"sleep\0{self._base + offset}\0".encode()
            except OSError:
                continue
        return found

    async def until_children(self, count: int) -> None:
        async with asyncio.timeout(30):
            while self.count(1) != count:
                await asyncio.sleep(0.05)


async def start(runtime: Runtime, sleepers: Sleepers, **fields: object) -> Target:
    task = Task(id=uuid4().hex, service_name="web", slot=1)
    task.spec.containers.add(image=IMAGE, command=["/bin/sh", "-c", sleepers.application], **fields)
    await runtime.prepare(task, Dependencies({}, {}, {}))
    return Target(task.id, await runtime.start(task.id), (), "127.0.0.1")


async def test_a_health_check_that_times_out(runtime: Runtime, tmp_path: Path) -> None:
    sleepers = Sleepers(tmp_path, runtime)
    check = {
        "test": ["CMD-SHELL", sleepers.check],
        "interval_s": 0.3,
        "timeout_s": 2,
        "retries": 99,
    }
    target = await start(runtime, sleepers, health_check=check)

    async def watch() -> None:
        async with aclosing(runtime.health(target.task_id)) as changes:
            async for _ in changes:
                pass

    async with TaskGroup() as group:
        watching = group.create_task(watch())
        await sleepers.until_children(3)
        await sleepers.until_children(0)
        watching.cancel()
    assert sleepers.count(0) == 2


async def test_a_probe_that_is_abandoned(runtime: Runtime, tmp_path: Path) -> None:
    sleepers = Sleepers(tmp_path, runtime)
    target = await start(runtime, sleepers)
    probe = Probe(exec={"command": ["/bin/sh", "-c", sleepers.check]})
    async with TaskGroup() as group:
        probing = group.create_task(attempt(runtime, target, probe, 60))
        await sleepers.until_children(3)
        probing.cancel()  # as its timeout does
    await sleepers.until_children(0)
    assert sleepers.count(0) == 2
