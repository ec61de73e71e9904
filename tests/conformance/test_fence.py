"""Conformance suite for `Fence`: the host's fence around Docker containers, and the fake."""

import asyncio
import os
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace

import pytest

from swarmpy.daemon.clock import SystemClock
from swarmpy.dataplane.fence.host import HostFence
from swarmpy.dataplane.fence.support import fence_error
from swarmpy.errors import TaskRefused, WrongState
from swarmpy.interfaces import Clock
from swarmpy.interfaces.fence import Fence, GuardedContainer
from tests.conformance.conftest import IMAGE
from tests.support.conformance.behaviour import Behaviour, as_labels, as_shell
from tests.support.conformance.runtime import KILLED, Bench
from tests.support.fakes.clock import VirtualClock
from tests.support.fakes.runtime.runtime import FakeRuntime
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.volumes.fence import FakeFence

LEASE_S = 3.0
"""Long enough for two calls of the real fence on a busy machine."""
NOTICED_S = 0.75
"""A fence has looked at its deadlines several times."""
KILL_TIMEOUT_S = 20.0
FAR_S = 1000.0
STUBBORN = Behaviour(stubborn=True)


@dataclass
class Host:
    fence: Fence
    containers: Bench
    clock: Clock
    after_restart: Callable[[], Fence]
    """Returns the fence that the next daemon gets."""
    break_nft: Callable[[bool], None]

    async def container(self, for_s: float, *, start: bool = True) -> GuardedContainer:
        create = self.containers.running if start else self.containers.prepared
        seen = await self.containers.seen(await create(STUBBORN))
        until_s = self.clock.monotonic() + for_s
        return GuardedContainer(seen.container_id, seen.task_id, ("v1", "v2"), until_s, seen.pid)

    def renewed(self, container: GuardedContainer, for_s: float) -> GuardedContainer:
        return replace(container, until_s=self.clock.monotonic() + for_s)

    async def is_killed(self, container: GuardedContainer) -> bool:
        async with asyncio.timeout(KILL_TIMEOUT_S):
            return (await self.containers.runtime.wait(container.task_id)).code == KILLED

    async def outlives(self, container: GuardedContainer) -> bool:
        await self.clock.sleep(max(0, container.until_s - self.clock.monotonic()) + NOTICED_S)
        return (await self.containers.seen(container.task_id)).running


async def only_the_overdue_container_is_killed_and_not_before_its_deadline(host: Host):
    unguarded, later = await host.container(0), await host.container(FAR_S)
    await host.fence.guard(later)
    overdue = await host.container(1)
    await host.fence.guard(overdue)
    assert await host.is_killed(overdue)
    assert host.clock.monotonic() >= overdue.until_s
    running = [await host.fence.is_running(one.container_id) for one in (overdue, later, unguarded)]
    assert running == [False, True, True]
    assert set(await host.fence.guarded()) == {overdue, later}


async def the_last_deadline_applies_whether_it_is_later_or_earlier(host: Host):
    first = await host.container(LEASE_S)
    await host.fence.guard(first)
    await host.fence.guard(extended := host.renewed(first, FAR_S))
    assert await host.fence.guarded() == [extended]
    assert await host.outlives(first)
    await host.fence.guard(host.renewed(first, -1))
    assert await host.is_killed(first)


async def a_container_that_starts_after_its_deadline_is_killed_unless_it_was_released(host: Host):
    late, released = [await host.container(-1, start=False) for _ in range(2)]
    for container in (late, released):
        await host.fence.guard(container)
        assert not await host.fence.is_running(container.container_id)
    await host.clock.sleep(NOTICED_S)
    for _ in range(2):
        await host.fence.release(released)
    assert await host.fence.guarded() == [late]
    runtime = host.containers.runtime
    await runtime.start(released.task_id)
    with suppress(TaskRefused):  # the fence may kill it while the engine still starts it
        await runtime.start(late.task_id)
    async with asyncio.timeout(KILL_TIMEOUT_S):
        while (await host.containers.seen(late.task_id)).running:
            await host.clock.sleep(0.1)
    assert await host.outlives(released)


async def the_next_daemon_finds_and_releases_a_guarded_container(host: Host):
    assert await host.fence.guarded() == []
    container = await host.container(LEASE_S)
    await host.fence.guard(container)
    fence = host.after_restart()
    assert await fence.guarded() == [container]
    await fence.release(container)
    assert await fence.guarded() == []
    assert await host.outlives(container)


async def a_container_that_is_gone_can_be_guarded_and_released(host: Host):
    container = await host.container(FAR_S)
    await host.containers.runtime.stop(container.task_id, 0)
    await host.containers.runtime.remove(container.task_id)
    await host.fence.guard(container)
    assert not await host.fence.is_running(container.container_id)
    await host.fence.release(container)
    assert await host.fence.guarded() == []


async def a_failure_of_nft_is_an_error_but_the_deadline_changes(host: Host):
    container = await host.container(FAR_S)
    await host.fence.guard(container)
    host.break_nft(True)
    with pytest.raises(WrongState, match="nft failed"):
        await host.fence.release(container)
    assert await host.fence.guarded() == []
    with pytest.raises(WrongState, match="nft failed"):
        await host.fence.guard(overdue := host.renewed(container, 0))
    assert await host.fence.guarded() == [overdue]
    assert await host.is_killed(container)
    host.break_nft(False)
    await host.fence.release(container)


each_promise = pytest.mark.parametrize(
    "promise",
    [
        only_the_overdue_container_is_killed_and_not_before_its_deadline,
        the_last_deadline_applies_whether_it_is_later_or_earlier,
        a_container_that_starts_after_its_deadline_is_killed_unless_it_was_released,
        the_next_daemon_finds_and_releases_a_guarded_container,
        a_container_that_is_gone_can_be_guarded_and_released,
        a_failure_of_nft_is_an_error_but_the_deadline_changes,
    ],
    ids=lambda promise: promise.__name__,
)


@each_promise
def test_fake_fence(promise):
    async def main(_rng):
        clock = VirtualClock(asyncio.get_running_loop())
        runtime = FakeRuntime("n1", clock)
        fence, containers = FakeFence(runtime, clock), Bench(runtime, runtime, "n1", as_labels)

        def break_nft(is_broken):
            fence.failure = "nft failed" if is_broken else ""

        await promise(Host(fence, containers, clock, lambda: fence, break_nft))

    run(main, seed=1)


@pytest.mark.engine
@each_promise
async def test_host_fence(promise, docker_runtime, node_id, tmp_path, monkeypatch):
    if reason := fence_error():
        pytest.skip(f"this host cannot fence containers: {reason}")
    clock, runtime, directory = SystemClock(), docker_runtime(node_id), tmp_path / "fence"
    containers = Bench(runtime, runtime, node_id, lambda behaviour: as_shell(behaviour, IMAGE))
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)

    def break_nft(is_broken):
        if is_broken:
            (tmp_path / "nft").symlink_to("/bin/false")
        else:
            (tmp_path / "nft").unlink()

    def new_fence():
        return HostFence(directory, clock)

    try:
        await promise(Host(new_fence(), containers, clock, new_fence, break_nft))
    finally:
        for path in directory.glob("*"):  # the watchdog exits when there are none
            path.unlink()
