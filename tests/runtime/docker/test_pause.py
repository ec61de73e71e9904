"""Pauses of real containers: health checks, and a daemon that is killed or frozen meanwhile."""

import asyncio
import os
import signal
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing, closing, suppress
from dataclasses import dataclass
from pathlib import Path

import docker
import psutil
import pytest

from swarmpy.daemon.clock import SystemClock
from swarmpy.errors import WrongState
from swarmpy.interfaces import Dependencies, Runtime
from swarmpy.pb.objects_pb2 import Task, Volume
from swarmpy.pb.specs_pb2 import VolumeSpec
from swarmpy.runtime.docker.runtime import DockerRuntime
from tests.conformance.conftest import IMAGE, MakeRuntime
from tests.support.conformance.behaviour import Behaviour, as_shell

pytestmark = [pytest.mark.slow, pytest.mark.engine]

DAEMON = """
import asyncio, sys
from pathlib import Path
from swarmpy.errors import TimedOut
from swarmpy.runtime.pause.holder import Holder

async def main(directory, socket, container_id, limit_s):
    try:
        async with Holder(Path(directory), socket).holding([container_id], float(limit_s)):
            print("paused", flush=True)
            sys.stdin.readline()
    except TimedOut:
        print("timed out", flush=True)

asyncio.run(main(*sys.argv[1:]))
"""


@dataclass
class User:
    """A healthy task that mounts a volume."""

    runtime: Runtime
    volume: Volume
    task_id: str
    container_id: str
    engine: docker.APIClient

    def is_paused(self) -> bool:
        return bool(self.engine.inspect_container(self.container_id)["State"]["Paused"])

    async def until_resumed(self) -> None:
        async with asyncio.timeout(30):
            while self.is_paused():
                await asyncio.sleep(0.05)


@pytest.fixture
async def user(docker_runtime: MakeRuntime, docker_host: str, node_id: str) -> AsyncIterator[User]:
    runtime = docker_runtime(node_id)
    volume = Volume(id=f"{node_id}v", spec=VolumeSpec(name=f"{node_id}data"))
    task = Task(id=f"{node_id}t", service_name="db", slot=1, volumes={volume.spec.name: volume.id})
    task.spec.containers.append(as_shell(Behaviour(check="passes"), IMAGE))
    task.spec.containers[0].mounts.add(source=volume.spec.name, target="/data")
    await runtime.prepare(task, Dependencies({}, {}, {}, {volume.spec.name: volume}))
    container = await runtime.start(task.id)
    async with aclosing(runtime.health(task.id)) as changes:
        while not (await anext(changes)).healthy:
            pass
    with closing(docker.APIClient(docker_host)) as engine:
        yield User(runtime, volume, task.id, container.container_id, engine)
    await runtime.remove(task.id)
    await runtime.remove_volume(volume)


Daemon = Callable[[float], Awaitable[asyncio.subprocess.Process]]


@pytest.fixture
def daemon(user: User, docker_host: str, tmp_path: Path) -> Daemon:
    async def start(limit_s: float) -> asyncio.subprocess.Process:
        arguments = (tmp_path / "paused", docker_host.removeprefix("unix://"), user.container_id)
        pipe = asyncio.subprocess.PIPE
        process = await asyncio.create_subprocess_exec(
            sys.executable, "-c", DAEMON, *arguments, str(limit_s), stdin=pipe, stdout=pipe
        )
        assert process.stdout is not None
        assert await process.stdout.readline() == b"paused\n"
        return process

    return start


async def test_a_pause_is_not_a_failed_health_check(user: User) -> None:
    async with user.runtime.paused([user.volume], 30):
        assert user.is_paused()
        await asyncio.sleep(0.5)  # several intervals, and the check has one retry
        during = await user.runtime.inspect(user.task_id)
    assert not user.is_paused()
    for container in (during, await user.runtime.inspect(user.task_id)):
        assert container is not None
        assert (container.running, container.healthy, container.unhealthy) == (True, True, False)


async def test_a_container_that_is_resumed_from_outside_fails_the_pause(user: User) -> None:
    with pytest.raises(WrongState, match="from outside"):
        async with user.runtime.paused([user.volume], 30):
            user.engine.unpause(user.container_id)


async def test_a_pause_ends_when_the_daemon_is_killed_or_frozen(user: User, daemon: Daemon) -> None:
    killed = await daemon(3600)
    assert user.is_paused()
    killed.kill()
    await user.until_resumed()
    await killed.communicate()

    frozen = await daemon(1)
    frozen.send_signal(signal.SIGSTOP)
    await user.until_resumed()
    frozen.send_signal(signal.SIGCONT)
    assert (await frozen.communicate(b"\n"))[0] == b"timed out\n"


async def test_the_next_daemon_resumes_what_a_killed_holder_left_paused(
    user: User, daemon: Daemon, docker_host: str, tmp_path: Path
) -> None:
    process = await daemon(3600)
    (holder,) = psutil.Process(process.pid).children()
    os.kill(holder.pid, signal.SIGKILL)
    process.kill()
    await process.communicate()
    assert user.is_paused()
    runtime = DockerRuntime("next", "127.0.0.1", docker_host, tmp_path, SystemClock())
    await runtime.describe()
    await runtime.close()
    assert not user.is_paused()


async def test_a_command_that_starts_with_a_pause_does_not_prolong_it(user: User) -> None:
    def run_command() -> None:
        with suppress(docker.errors.APIError):  # refused if the pause came first
            user.engine.exec_start(user.engine.exec_create(user.container_id, ["true"]))

    async def run_command_after(delay_s: float) -> None:
        await asyncio.sleep(delay_s)
        await asyncio.to_thread(run_command)

    for delay_ms in range(0, 100, 5):
        command = asyncio.create_task(run_command_after(delay_ms / 1000))
        async with user.runtime.paused([user.volume], 10):
            assert user.is_paused()
        await command
        assert not user.is_paused()
