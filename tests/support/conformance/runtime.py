"""Conformance suite for `interfaces.Runtime`."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import aclosing
from dataclasses import dataclass, field
from itertools import count

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.container.state import Container
from swarmpy.core.network.loopback import loopback_targets
from swarmpy.errors import EngineUnavailable, SwarmPyError, TaskRefused, WrongState
from swarmpy.interfaces import Dependencies, Runtime, Usage
from swarmpy.pb.dispatcher_pb2 import ExecInput, LogOptions
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import ContainerSpec, TaskSpec
from swarmpy.pb.standby_pb2 import VOLUME_STORAGE_DIRECTORY, VolumeStorage
from swarmpy.pb.types_pb2 import PUBLISH_MODE_HOST, PortConfig
from tests.support.conformance.behaviour import UP, Behaviour

NOTHING = Dependencies({}, {}, {})
GRACE_S = 20.0
SOON_S = 0.3
KILLED = 137


@dataclass(slots=True)
class Bench:
    """Test fixture: the runtimes of two nodes, which may share a container engine."""

    runtime: Runtime
    other: Runtime
    node_id: str
    container: Callable[[Behaviour], ContainerSpec]
    numbers: Iterator[int] = field(default_factory=lambda: count(1))
    storage: VolumeStorage.ValueType = VOLUME_STORAGE_DIRECTORY
    """Of the volumes that the suites create."""

    def task(self, behaviour: Behaviour) -> Task:
        return Task(
            id=f"{self.node_id}t{next(self.numbers)}",
            service_name="web",
            slot=1,
            node_id=self.node_id,
            spec=TaskSpec(containers=[self.container(behaviour)]),
            ports=[PortConfig(target=8080)],
        )

    async def prepared(self, behaviour: Behaviour) -> str:
        task = self.task(behaviour)
        await self.runtime.prepare(task, NOTHING)
        return task.id

    async def running(self, behaviour: Behaviour) -> str:
        """Start a task, wait for its first log line, and return its id."""
        task_id = await self.prepared(behaviour)
        await self.runtime.start(task_id)
        async with aclosing(self.runtime.logs(task_id, options(follow=True))) as lines:
            assert (await anext(lines)).data == UP.encode()
        return task_id

    async def seen(self, task_id: str) -> Container:
        container = await self.runtime.inspect(task_id)
        assert container is not None
        return container

    async def lines(self, task_id: str, wanted: LogOptions) -> list[tuple[bool, str]]:
        return [(one.stderr, one.data.decode()) async for one in self.runtime.logs(task_id, wanted)]

    async def run(self, task_id: str, *argv: str, stdin: bytes | None = None) -> tuple[bytes, int]:
        """Execute argv in the container and return its stdout and exit code."""
        input_stream = None if stdin is None else typed(stdin)
        outputs = [one async for one in self.runtime.exec(task_id, argv, input_stream, tty=False)]
        assert [one.exited for one in outputs].index(True) == len(outputs) - 1
        return b"".join(one.stdout for one in outputs), outputs[-1].exit_code


type Promise = Callable[[Bench], Awaitable[None]]


def options(*, follow: bool = False, tail: int = -1, only: str = "") -> LogOptions:
    return LogOptions(follow=follow, tail=tail, stdout=only != "stderr", stderr=only != "stdout")


async def typed(data: bytes) -> AsyncIterator[ExecInput]:
    yield ExecInput(stdin=data)
    yield ExecInput(end=True)


async def refuses(error: type[SwarmPyError], work: Awaitable[object]) -> None:
    try:
        await work
    except error as raised:
        message = raised.message
    else:
        raise AssertionError(f"{error.__name__} was not raised")
    assert message, "the error must have a message"


async def it_says_what_it_is(bench: Bench) -> None:
    await bench.runtime.check()
    description = await bench.runtime.describe()
    assert description.platform.os == "linux"
    assert description.platform.architecture in {"amd64", "arm64", "arm", "386", "riscv64"}
    assert description.resources.nano_cpus >= 1_000_000_000
    assert description.resources.memory_bytes > 0
    assert description.hostname
    assert description.engine


async def a_container_is_made_first_and_started_later(bench: Bench) -> None:
    task_id = await bench.prepared(Behaviour())
    created = await bench.seen(task_id)
    assert (created.task_id, created.running, created.exit, created.pid) == (
        task_id,
        False,
        None,
        0,
    )
    started = await bench.runtime.start(task_id)
    assert started.running
    assert started.pid
    assert started.exit is None
    assert started.healthy is None
    assert [port.target for port in started.ports] == [8080]
    assert all(port.host_port for port in started.ports)
    assert started == await bench.seen(task_id)
    assert await bench.runtime.containers() == [started]


async def a_loopback_port_gets_no_task_port(bench: Bench) -> None:
    task = bench.task(Behaviour())
    del task.ports[:]
    for address in ("127.0.0.1", "::1"):
        port = PortConfig(target=8080, published=8081, mode=PUBLISH_MODE_HOST, address=address)
        task.loopback_ports.add(port=port)
    await bench.runtime.prepare(task, NOTHING)
    started = await bench.runtime.start(task.id)
    assert started.ports == ()
    targets = loopback_targets(task, started)
    assert [(one.target, bool(one.address)) for one in targets] == [(8080, True)]


async def nodes_do_not_see_each_other_s_containers(bench: Bench) -> None:
    task_id = await bench.running(Behaviour())
    assert await bench.other.containers() == []
    assert await bench.other.inspect(task_id) is None
    await bench.other.stop(task_id, 0)
    await bench.other.remove(task_id)
    assert (await bench.seen(task_id)).running


async def every_call_may_be_repeated(bench: Bench) -> None:
    task = bench.task(Behaviour())
    for _ in range(2):
        await bench.runtime.prepare(task, NOTHING)
    first = await bench.runtime.start(task.id)
    await bench.runtime.prepare(task, NOTHING)
    assert await bench.runtime.start(task.id) == first
    for _ in range(2):
        await bench.runtime.stop(task.id, 0)
    assert not (await bench.seen(task.id)).running
    for _ in range(2):
        await bench.runtime.remove(task.id)
    assert await bench.runtime.inspect(task.id) is None
    assert await bench.runtime.containers() == []


async def a_task_that_is_not_here_is_no_surprise(bench: Bench) -> None:
    assert await bench.runtime.inspect("missing") is None
    await bench.runtime.stop("missing", 1)
    await bench.runtime.remove("missing")
    assert (await bench.runtime.wait("missing")).code == KILLED
    assert [one async for one in bench.runtime.health("missing")] == []
    await refuses(EngineUnavailable, bench.runtime.start("missing"))
    await refuses(EngineUnavailable, bench.runtime.usage("missing"))
    await refuses(EngineUnavailable, bench.lines("missing", options()))
    await refuses(WrongState, bench.run("missing", "echo", "hi"))


async def an_exit_code_is_told_and_the_container_stays(bench: Bench) -> None:
    task_id = await bench.prepared(Behaviour(exit_code=3))
    await bench.runtime.start(task_id)
    assert (await bench.runtime.wait(task_id)).code == 3
    exited = await bench.seen(task_id)
    assert not exited.running
    assert exited.exit is not None
    assert exited.exit.code == 3
    assert exited.ports == ()
    assert await bench.runtime.start(task_id) == exited, "must not restart after an exit"
    assert await bench.runtime.usage(task_id) == Usage(0.0, 0, 0)


async def who_waits_learns_of_the_end_at_once(bench: Bench) -> None:
    task_id = await bench.running(Behaviour())
    async with TaskGroup() as group:
        waiting = [group.create_task(bench.runtime.wait(task_id)) for _ in range(2)]
        await asyncio.sleep(0.1)
        assert not any(one.done() for one in waiting)
        await bench.runtime.stop(task_id, GRACE_S)
        async with asyncio.timeout(GRACE_S / 2):
            assert [(await one).code for one in waiting] == [143, 143]


async def who_waits_for_what_is_removed_is_told(bench: Bench) -> None:
    task_id = await bench.running(Behaviour())
    async with TaskGroup() as group:
        waiting = group.create_task(bench.runtime.wait(task_id))
        await asyncio.sleep(0.1)
        await bench.runtime.remove(task_id)
        async with asyncio.timeout(GRACE_S / 2):
            assert (await waiting).code == KILLED


async def the_stop_signal_comes_before_force(bench: Bench) -> None:
    graceful = await bench.running(Behaviour())
    await bench.runtime.stop(graceful, GRACE_S)
    assert (await bench.runtime.wait(graceful)).code == 143
    stubborn = await bench.running(Behaviour(stubborn=True))
    await bench.runtime.stop(stubborn, SOON_S)
    assert (await bench.runtime.wait(stubborn)).code == KILLED


async def a_container_records_its_grace_period(bench: Bench) -> None:
    task = bench.task(Behaviour())
    task.spec.containers[0].stop_grace_s = 45
    await bench.runtime.prepare(task, NOTHING)
    assert (await bench.seen(task.id)).stop_grace_s == 45


async def health_is_told_as_it_changes(bench: Bench) -> None:
    for check, healthy in (("passes", True), ("fails", False)):
        task_id = await bench.prepared(Behaviour(check=check))  # type: ignore[arg-type]
        await bench.runtime.start(task_id)
        updates: list[tuple[bool | None, bool]] = []
        async with aclosing(bench.runtime.health(task_id)) as changes:
            async for container in changes:
                updates.append((container.healthy, container.unhealthy))
                if updates[-1] != (False, False):
                    break
        assert updates == [(False, False), (healthy, not healthy)]
        await bench.runtime.remove(task_id)


async def health_ends_with_the_container(bench: Bench) -> None:
    task_id = await bench.running(Behaviour(check="passes"))
    updates = bench.runtime.health(task_id)
    while not (await anext(updates)).healthy:
        pass
    await bench.runtime.stop(task_id, GRACE_S)
    assert [container async for container in updates] == []
    exited = await bench.seen(task_id)
    assert (exited.healthy, exited.unhealthy) == (False, False), "stopped is not unhealthy"


async def logs_can_be_chosen_and_followed(bench: Bench) -> None:
    task_id = await bench.prepared(Behaviour(exit_code=0, out=("a", "b"), err=("x", "y")))
    await bench.runtime.start(task_id)
    followed = await bench.lines(task_id, options(follow=True))
    assert [text for is_stderr, text in followed if not is_stderr] == [UP, "a", "b"]
    assert [text for is_stderr, text in followed if is_stderr] == ["x", "y"]
    assert await bench.lines(task_id, options(only="stderr")) == [(True, "x"), (True, "y")]
    assert len(await bench.lines(task_id, options(tail=2))) == 2
    assert await bench.lines(task_id, options(tail=0)) == []
    async for line in bench.runtime.logs(task_id, options()):
        assert (line.task_id, line.node_id) == (task_id, bench.node_id)
        assert line.at_ms > 0


async def programs_run_in_a_container(bench: Bench) -> None:
    task_id = await bench.running(Behaviour())
    assert await bench.run(task_id, "echo", "a", "b") == (b"a b\n", 0)
    assert await bench.run(task_id, "sh", "-c", "exit 7") == (b"", 7)
    assert await bench.run(task_id, "cat", stdin=b"typed\n" * 1000) == (b"typed\n" * 1000, 0)
    await refuses(TaskRefused, bench.run(task_id, "no-such-program"))
    await bench.runtime.stop(task_id, GRACE_S)
    await refuses(WrongState, bench.run(task_id, "echo", "too late"))


async def a_program_may_be_left_early(bench: Bench) -> None:
    task_id = await bench.running(Behaviour())
    started = asyncio.Event()

    async def endless() -> AsyncIterator[ExecInput]:
        yield ExecInput(stdin=b"first\n")
        started.set()
        await asyncio.Event().wait()

    async with aclosing(bench.runtime.exec(task_id, ["cat"], endless(), tty=False)) as outputs:
        assert (await anext(outputs)).stdout == b"first\n"
    assert (await bench.seen(task_id)).running


async def what_a_container_uses_is_measured(bench: Bench) -> None:
    task_id = await bench.running(Behaviour())
    usage = await bench.runtime.usage(task_id)
    assert usage.memory_bytes > 0
    assert usage.pids >= 1
    assert usage.cpu_seconds >= 0
    sampled = await bench.runtime.sample_usage([task_id, "missing"])
    assert list(sampled) == [task_id]
    assert sampled[task_id].memory_bytes > 0
    assert sampled[task_id].cpu_seconds >= usage.cpu_seconds
    await bench.runtime.stop(task_id, GRACE_S)
    assert await bench.runtime.sample_usage([task_id]) == {}


PROMISES: tuple[Promise, ...] = (
    it_says_what_it_is,
    a_container_is_made_first_and_started_later,
    a_loopback_port_gets_no_task_port,
    nodes_do_not_see_each_other_s_containers,
    every_call_may_be_repeated,
    a_task_that_is_not_here_is_no_surprise,
    an_exit_code_is_told_and_the_container_stays,
    who_waits_learns_of_the_end_at_once,
    who_waits_for_what_is_removed_is_told,
    the_stop_signal_comes_before_force,
    a_container_records_its_grace_period,
    health_is_told_as_it_changes,
    health_ends_with_the_container,
    logs_can_be_chosen_and_followed,
    programs_run_in_a_container,
    a_program_may_be_left_early,
    what_a_container_uses_is_measured,
)
