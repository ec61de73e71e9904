"""Determines the state and usage of a process task from its directory and /proc (proc(5))."""

import asyncio
import contextlib
import os
import signal
from collections.abc import Iterable, Iterator
from pathlib import Path

from swarmpy.core.container.messages import SHUT_DOWN
from swarmpy.core.container.state import Container, Exit
from swarmpy.core.container.step import stop_grace_period_s
from swarmpy.core.container.unsupported import PROCESS
from swarmpy.core.health.check import Health, schedule_of
from swarmpy.core.model.requests import limits_of
from swarmpy.interfaces import Usage
from swarmpy.pb.specs_pb2 import ContainerSpec, TaskSpec
from swarmpy.runtime.process import cgroup
from swarmpy.runtime.process.task_directory import (
    Started,
    TaskDirectory,
    directories_of,
    task_directories,
)
from swarmpy.runtime.process.task_supervisor import RELOAD_SIGNAL
from swarmpy.system.linux import pidfd_open
from swarmpy.system.replaced_code import replaced_files

_TICKS_PER_S = os.sysconf("SC_CLK_TCK")
_PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")


def is_alive(pid: int) -> bool:
    """Return whether a process exists and is not a zombie."""
    fields = _stat(pid)
    return bool(fields) and fields[0] not in {"Z", "X"}


def session_usage(session: int) -> Usage:
    """Return the total resource usage of the processes in a session."""
    return _usage_of([fields for fields in _all() if int(fields[3]) == session])


def task_usages(root: Path, task_ids: Iterable[str]) -> dict[str, Usage]:
    """Return the usage of those tasks that have processes, from one pass over /proc."""
    owners = {
        started.pid: task_id
        for task_id in task_ids
        for directory in directories_of(root, task_id)
        if (started := directory.started()) is not None
    }
    members: dict[str, list[list[str]]] = {}
    for fields in _all():
        if (task_id := owners.get(int(fields[3]), "")) and fields[0] not in {"Z", "X"}:
            members.setdefault(task_id, []).append(fields)
    return {task_id: _usage_of(processes) for task_id, processes in members.items()}


def _usage_of(members: list[list[str]]) -> Usage:
    return Usage(
        cpu_seconds=sum(int(member[11]) + int(member[12]) for member in members) / _TICKS_PER_S,
        memory_bytes=sum(int(member[21]) for member in members) * _PAGE_BYTES,
        pids=len(members),
    )


def is_supervisor_of(pid: int, directory: Path, *, may_be_reloading: bool = False) -> bool:
    """Return whether `pid` is this task's supervisor. Process ids can be reused."""
    try:
        argv = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
    except OSError:
        return False
    if may_be_reloading and argv == [b""]:  # briefly empty during execve
        with contextlib.suppress(OSError):  # a zombie or a kernel thread has no executable
            return bool(Path(f"/proc/{pid}/exe").readlink().name)
    return os.fsencode(directory) in argv and is_alive(pid)


def reload_outdated_supervisors(root: Path) -> None:
    """Signal the supervisors that map a replaced library or interpreter."""
    for directory in task_directories(root):
        if (started := directory.started()) is None:
            continue
        pid = started.supervisor
        if is_supervisor_of(pid, directory.path) and replaced_files(pid):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, RELOAD_SIGNAL)


def recover_pids(root: Path, now_ms: int) -> None:
    """Rebuild each lost `started.json` of a running task, which would otherwise run twice."""
    for directory in task_directories(root):
        if directory.started() is None and (directory.path / "launch.json").exists():
            for fields in _all():
                parent, session = int(fields[1]), int(fields[3])
                if is_supervisor_of(parent, directory.path) and not is_supervisor_of(
                    session, directory.path
                ):
                    with contextlib.suppress(OSError):
                        directory.set_started(Started(session, parent, now_ms))


def _all() -> Iterator[list[str]]:
    for path in Path("/proc").iterdir():
        if path.name.isdecimal() and (fields := _stat(int(path.name))):
            yield fields


def _stat(pid: int) -> list[str]:
    """Return the fields of /proc/PID/stat from the state on; [] when the process is gone."""
    try:
        text = Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return []
    return text.rpartition(")")[2].split()


SIGKILL_CODE = 128 + signal.SIGKILL

NO_CGROUPS = "CPU and process limits are not enforced: the daemon cannot create cgroups"


def container_of(directory: TaskDirectory, health: Health) -> Container:
    """Return a task's state from its directory and the process table."""
    ended = exit_of(directory)
    started = directory.started()
    running = started is not None and ended is None
    task = directory.task().spec
    spec = task.containers[0]
    schedule = schedule_of(spec.health_check)
    bindings = directory.ports() if running else ()
    return Container(
        task_id=directory.task_id,
        container_id=f"process-{started.pid}" if started else "",
        running=running,
        exit=ended,
        healthy=(health.healthy and running) if schedule else None,
        health_probe=schedule.probe() if schedule and not health.healthy else None,
        health_schedule=schedule,
        unhealthy=health.unhealthy,
        ports=tuple(one for one in bindings if not one.address),
        loopback_targets=tuple(one for one in bindings if one.address),
        name=directory.container,
        run_id=f"{started.pid}-{started.at_ms}" if started else "",
        pid=started.pid if started and running else 0,
        warnings=warnings_of(task, directory) if started else (),
        stop_grace_s=stop_grace_period_s(spec),
    )


def warnings_of(spec: TaskSpec, directory: TaskDirectory) -> tuple[str, ...]:
    """Return the warnings about a container whose launch parameters have been written."""
    limits = limits_of(spec, spec.containers[0])
    if (limits.nano_cpus or limits.pids) and not directory.launch().cgroups:
        return (*PROCESS.task_warnings(spec), NO_CGROUPS)
    return PROCESS.task_warnings(spec)


def exit_of(directory: TaskDirectory) -> Exit | None:
    """Return how a task exited, or None. If its supervisor was killed, kill the task too."""
    found = directory.ended()
    started = directory.started()
    if (
        not found
        and started
        and not is_supervisor_of(started.supervisor, directory.path, may_be_reloading=True)
    ):
        found = directory.ended()  # it may have written exit.json meanwhile
        if not found:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(started.pid, signal.SIGKILL)
            directory.set_ended(SIGKILL_CODE, "its supervisor was killed")
            found = directory.ended()
    if not found:
        return None
    code = int(found["code"])
    oom_killed = code == SIGKILL_CODE and cgroup.had_oom_kill(cgroup.find(directory.path.name))
    error = str(found.get("refused") or found.get("error") or "")
    interrupted = SHUT_DOWN if found.get("signaled") and not code else ""
    return Exit(code, oom_killed=oom_killed, error=error, interrupted=interrupted)


def stop_signal_of(spec: ContainerSpec) -> int:
    return signal_of(spec.stop_signal or "SIGTERM")


def signal_of(name: str) -> int:
    """Return the number of the signal "SIGTERM", "TERM" or "15"."""
    if name.isdecimal():
        return int(name)  # `signal.Signals` lacks most real-time signals
    return signal.Signals["SIG" + name.upper().removeprefix("SIG")]


async def wait_for_exit(pid: int) -> None:
    """Wait until a process, which need not be a child, has exited."""
    try:
        descriptor = pidfd_open(pid)
    except ProcessLookupError:
        return
    loop = asyncio.get_running_loop()
    ended = asyncio.Event()
    loop.add_reader(descriptor, ended.set)
    try:
        await ended.wait()
    finally:
        loop.remove_reader(descriptor)
        os.close(descriptor)
