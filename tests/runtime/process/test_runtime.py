"""Behavior specific to the process runtime. Shared behavior is tested in tests/conformance."""

import asyncio
import os
import signal
import socket
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from swarmpy.core.container.state import Container
from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.lifecycle.processes import environment_of
from swarmpy.errors import TaskRefused
from swarmpy.interfaces import Dependencies
from swarmpy.interfaces.runtime import ExecOptions
from swarmpy.pb.dispatcher_pb2 import ExecInput, LogOptions, TerminalSize
from swarmpy.pb.objects_pb2 import Config, Secret, Task
from swarmpy.pb.specs_pb2 import ConfigSpec, ContainerSpec, SecretSpec, TaskSpec
from swarmpy.pb.types_pb2 import (
    PROTOCOL_SCTP,
    PUBLISH_MODE_HOST,
    FileReference,
    HealthCheck,
    PortConfig,
    Resources,
)
from swarmpy.runtime.process import cgroup
from swarmpy.runtime.process.runtime import ProcessRuntime
from swarmpy.runtime.process.state import NO_CGROUPS, is_alive
from swarmpy.runtime.process.task_directory import TaskDirectory
from swarmpy.runtime.process.task_supervisor import RELOAD_SIGNAL, RELOAD_STATE
from tests.dataplane.backends import free_port

NOTHING = Dependencies({}, {}, {})


@pytest.fixture
async def runtime(tmp_path: Path) -> AsyncIterator[ProcessRuntime]:
    created = ProcessRuntime("n1", "127.0.0.1", tmp_path, SystemClock())
    yield created
    await created.remove_all()


def task(*argv: str, task_id: str = "t1", **fields: Any) -> Task:
    container = ContainerSpec(name="main", image="process", command=list(argv), **fields)
    return Task(id=task_id, service_name="web", slot=1, spec=TaskSpec(containers=[container]))


def shell(line: str, **fields: Any) -> Task:
    return task("sh", "-c", line, **fields)


async def started(runtime: ProcessRuntime, wanted: Task) -> Container:
    await runtime.prepare(wanted, NOTHING)
    return await runtime.start(wanted.id)


async def lines(runtime: ProcessRuntime, task_id: str, **options: int) -> list[str]:
    wanted = LogOptions(tail=options.get("tail", -1), follow=bool(options.get("follow", 0)))
    return [line.data.decode() async for line in runtime.logs(task_id, wanted)]


async def test_a_reloaded_supervisor_keeps_the_task_its_output_and_its_exit_code(
    runtime: ProcessRuntime, tmp_path: Path
) -> None:
    wait = f"until [ -e {tmp_path}/go ]; do sleep 0.05; done"
    await started(runtime, shell(f"printf 'one '; {wait}; echo line; exit 7"))
    supervisor = TaskDirectory(tmp_path / "tasks/t1").started().supervisor
    os.kill(supervisor, RELOAD_SIGNAL)
    while RELOAD_STATE not in environment_of(supervisor):
        assert [one.running for one in await runtime.containers()] == [True]
    (tmp_path / "go").touch()
    assert (await runtime.wait("t1")).code == 7
    assert [line.strip() for line in await lines(runtime, "t1")] == ["one line"]


async def test_a_task_under_a_pod_security_standard_is_refused(runtime: ProcessRuntime) -> None:
    confined = task("true")
    confined.pod_security = "restricted"
    with pytest.raises(TaskRefused, match="forbids running as a host process"):
        await runtime.prepare(confined, NOTHING)
    assert await runtime.containers() == []


async def test_a_terminal_starts_with_the_given_size(runtime: ProcessRuntime) -> None:
    async def no_keys() -> AsyncIterator[ExecInput]:
        await asyncio.Event().wait()
        yield ExecInput()

    await started(runtime, task("sleep", "60"))
    size = TerminalSize(columns=200, rows=50)
    outputs = runtime.exec("t1", ["stty", "size"], no_keys(), tty=True, size=size)
    assert b"".join([output.stdout async for output in outputs]) == b"50 200\r\n"


async def test_each_option_of_a_command_is_applied_or_refused(runtime: ProcessRuntime) -> None:
    async def run(**options: Any) -> bytes:
        argv = ["sh", "-c", "echo $A $B $(pwd)"]
        outputs = runtime.exec("t1", argv, None, tty=False, options=ExecOptions(**options))
        return b"".join([output.stdout async for output in outputs])

    await started(runtime, task("sleep", "60", environment={"A": "1", "B": "2"}))
    assert await run(environment={"B": "3"}, working_dir="/dev") == b"1 3 /dev\n"
    with pytest.raises(TaskRefused, match="'/nowhere' does not exist"):
        await run(working_dir="/nowhere")
    with pytest.raises(TaskRefused, match="as another user"):
        await run(user="0")


async def test_ports_are_passed_in_the_environment(runtime: ProcessRuntime) -> None:
    wanted = shell("echo $PORT $PORT_80 $PORT_90 $SWARMPY_ADDRESS; sleep 60")
    wanted.ports.extend([PortConfig(target=80), PortConfig(target=90)])
    container = await started(runtime, wanted)
    ports = {port.target: str(port.host_port) for port in container.ports}
    assert len(set(ports.values())) == 2
    while not (output := await lines(runtime, "t1")):
        await asyncio.sleep(0.01)
    assert output == [f"{ports[80]} {ports[80]} {ports[90]} 127.0.0.1"]


async def test_the_spec_overrides_task_level_variables(
    runtime: ProcessRuntime,
) -> None:
    wanted = shell("echo $JOB_COMPLETION_INDEX $MINE; sleep 60")
    wanted.environment.update({"JOB_COMPLETION_INDEX": "3", "MINE": "no"})
    wanted.spec.containers[0].environment["MINE"] = "yes"
    await started(runtime, wanted)
    while not (output := await lines(runtime, "t1")):
        await asyncio.sleep(0.01)
    assert output == ["3 yes"]


async def test_a_new_runtime_finds_what_the_old_one_started(
    runtime: ProcessRuntime, tmp_path: Path
) -> None:
    before = await started(runtime, shell("sleep 0.3; exit 7"))
    again = ProcessRuntime("n1", "127.0.0.1", tmp_path, SystemClock())
    assert await again.containers() == [before]
    assert (await again.wait("t1")).code == 7
    assert (await again.start("t1")).exit is not None, "an ended task is not started again"


async def test_a_task_whose_supervisor_is_killed_is_ended(
    runtime: ProcessRuntime, tmp_path: Path
) -> None:
    await started(runtime, shell("sleep 60"))
    found = TaskDirectory(tmp_path / "tasks" / "t1").started()
    assert found is not None
    os.kill(found.supervisor, signal.SIGKILL)
    end = await runtime.wait("t1")
    assert (end.code, end.error) == (137, "its supervisor was killed")
    while is_alive(found.pid):
        await asyncio.sleep(0.01)


async def test_child_processes_are_killed_when_the_task_exits(runtime: ProcessRuntime) -> None:
    await started(runtime, shell("sleep 61 & echo $!; exit 0"))
    assert (await runtime.wait("t1")).code == 0
    (child,) = await lines(runtime, "t1")
    assert not Path(f"/proc/{child}/cmdline").exists() or not (
        Path(f"/proc/{child}/cmdline").read_bytes()
    )


async def test_files_are_linked_below_one_directory(
    runtime: ProcessRuntime, tmp_path: Path
) -> None:
    wanted = shell(
        'cat "$SWARMPY_FILES/etc/page" "$SWARMPY_FILES/run/secrets/key"',
        configs=[FileReference(id="c", name="page", target="/etc/page")],
        secrets=[FileReference(id="s", name="key", target="/run/secrets/key", mode=0o400)],
    )
    dependencies = Dependencies(
        {"c": Config(id="c", spec=ConfigSpec(data=b"config\n"))},
        {"s": Secret(id="s", spec=SecretSpec(data=b"s3cret\n"))},
        {},
    )
    await runtime.prepare(wanted, dependencies)
    await runtime.start("t1")
    await runtime.wait("t1")
    assert await lines(runtime, "t1") == ["config", "s3cret"]
    kept = [path for path in tmp_path.rglob("*") if path.is_file() and not path.is_symlink()]
    if Path("/dev/shm").is_dir():
        assert not [
            path for path in kept if b"s3cret\n" in path.read_bytes() and path.name == "key"
        ]


@pytest.mark.parametrize("target", ["../../etc/passwd", "/a/../../../b"])
async def test_a_file_target_cannot_escape_the_task_directory(
    runtime: ProcessRuntime, target: str
) -> None:
    wanted = shell("true", configs=[FileReference(id="c", name="page", target=target)])
    dependencies = Dependencies({"c": Config(id="c", spec=ConfigSpec(data=b"x"))}, {}, {})
    with pytest.raises(TaskRefused, match="is outside the task's directory"):
        await runtime.prepare(wanted, dependencies)


@pytest.mark.parametrize(
    ("wanted", "message"),
    [
        (task(), "the process runtime needs a command"),
        (task("no-such-program"), "program 'no-such-program' not found"),
        (task("true", user="no-such-user"), "user 'no-such-user' does not exist"),
        (task("true", working_dir="/no/such/place"), "does not exist on this node"),
    ],
)
async def test_an_invalid_task_is_rejected_with_the_reason(
    runtime: ProcessRuntime, wanted: Task, message: str
) -> None:
    await runtime.prepare(wanted, NOTHING)
    with pytest.raises(TaskRefused, match=message):
        await runtime.start("t1")


async def test_health_changes_are_reported(runtime: ProcessRuntime, tmp_path: Path) -> None:
    flag = tmp_path / "well"
    check = HealthCheck(test=["CMD", "test", "-e", str(flag)], interval_s=0.05, retries=2)
    await started(runtime, shell("sleep 60", health_check=check))
    changes = runtime.health("t1")
    first = await anext(changes)
    assert (first.healthy, first.unhealthy) == (False, False)
    assert (await anext(changes)).unhealthy
    flag.touch()
    assert (await anext(changes)).healthy
    await runtime.stop("t1", 0)
    assert [container async for container in changes] == []


async def test_memory_is_limited(runtime: ProcessRuntime) -> None:
    wanted = task(sys.executable, "-c", "x = bytearray(200 << 20); print(len(x))")
    wanted.spec.limits.CopyFrom(Resources(memory_bytes=64 << 20))
    await started(runtime, wanted)
    assert (await runtime.wait("t1")).code != 0


async def test_usage_is_that_of_the_whole_session(runtime: ProcessRuntime) -> None:
    await started(runtime, shell("sleep 60 & sleep 60"))
    usage = await runtime.usage("t1")
    while usage.pids < 3:
        await asyncio.sleep(0.01)
        usage = await runtime.usage("t1")
    assert usage.memory_bytes > 0


async def test_logs_can_be_followed_to_the_end(runtime: ProcessRuntime) -> None:
    await started(runtime, shell("for i in 1 2 3; do echo $i; sleep 0.1; done; echo end >&2"))
    assert await lines(runtime, "t1", follow=1) == ["1", "2", "3", "end"]
    assert await lines(runtime, "t1", tail=2) == ["3", "end"]


async def test_a_host_mode_port_keeps_its_number_or_the_task_is_rejected(
    runtime: ProcessRuntime,
) -> None:
    number = free_port()
    wanted = task("sleep", "60")
    wanted.ports.add(target=80, published=number, mode=PUBLISH_MODE_HOST)
    await runtime.prepare(wanted, NOTHING)
    taken = f"cannot bind port {number} on 127.0.0.1: Address already"
    with socket.create_server(("127.0.0.1", number)), pytest.raises(TaskRefused, match=taken):
        await runtime.start(wanted.id)
    started = await runtime.start(wanted.id)
    assert [port.host_port for port in started.ports] == [number]


async def test_an_sctp_port_needs_kernel_support(
    runtime: ProcessRuntime, monkeypatch: pytest.MonkeyPatch
) -> None:
    wanted = task("sleep", "60")
    wanted.ports.add(target=132, protocol=PROTOCOL_SCTP)
    await runtime.prepare(wanted, NOTHING)
    monkeypatch.setattr(socket, "IPPROTO_SCTP", 253)  # which no kernel has
    with pytest.raises(TaskRefused, match="port 132/sctp: the kernel does not support SCTP"):
        await runtime.start(wanted.id)
    monkeypatch.setattr(socket, "IPPROTO_SCTP", socket.IPPROTO_TCP)  # and one that each has
    [port] = (await runtime.start(wanted.id)).ports
    assert (port.protocol, port.target) == (PROTOCOL_SCTP, 132)


async def test_a_host_shutdown_is_not_a_completion(runtime, tmp_path):
    await started(runtime, shell("trap 'exit 0' TERM; echo up; while :; do sleep 1 & wait; done"))
    while not await lines(runtime, "t1", tail=-1):
        await asyncio.sleep(0.05)
    run = TaskDirectory(tmp_path / "tasks" / "t1").started()
    for pid in (run.supervisor, run.pid):
        os.kill(pid, signal.SIGTERM)
    ended = await runtime.wait("t1")
    assert ended.code == 0
    assert "host shutdown" in ended.interrupted


async def test_a_started_task_reports_the_fields_that_are_ignored(runtime: ProcessRuntime) -> None:
    container = await started(runtime, task("sleep", "60", read_only=True, cap_drop=["ALL"]))
    assert container.warnings == ("the process runtime ignores cap_drop, read_only",)


async def test_limits_that_need_cgroups_are_reported_without_them(
    runtime: ProcessRuntime, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cgroup, "ROOT", Path(os.devnull))
    container = await started(runtime, task("sleep", "60", limits=Resources(pids=10)))
    assert container.warnings == (NO_CGROUPS,)


async def test_a_real_time_signal_can_be_the_stop_signal(runtime: ProcessRuntime) -> None:
    await started(runtime, task("sleep", "60", stop_signal="37"))
    await runtime.stop("t1", 30)
    assert (await runtime.wait("t1")).code == 128 + 37
