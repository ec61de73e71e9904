"""The fence of a Linux host: an nftables table in each guarded container, and a watchdog."""

import asyncio
import fcntl
import json
import os
import select
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import asdict
from pathlib import Path
from typing import Final

import structlog

from swarmpy.dataplane.fence import rules, watchdog_main
from swarmpy.dataplane.overlay.namespace import CURRENT
from swarmpy.errors import WrongState
from swarmpy.interfaces import Clock
from swarmpy.interfaces.fence import GuardedContainer
from swarmpy.system.linux import outside_unit, pidfd_open, pidfd_send_signal
from swarmpy.system.replaced_code import python_processes, replaced_files

log = structlog.get_logger()


FORMAT: Final = 1
PYTHON_OPTIONS: Final = ("-I", "-S")
START_TIMEOUT_S: Final = 10.0


class HostFence:
    """Implements `Fence`. `directory` must not outlast a reboot."""

    def __init__(self, directory: Path, clock: Clock) -> None:
        self._directory = directory
        self._clock = clock
        self._has_checked_watchdog = False
        self._thread = ThreadPoolExecutor(1, "fence")
        """Keeps the changes in order. Long copies can occupy all threads of the default pool."""

    async def guarded(self) -> list[GuardedContainer]:
        return await self._call(self._read_all)

    async def guard(self, container: GuardedContainer) -> None:
        await self._call(lambda: self._guard(container))

    async def release(self, container: GuardedContainer) -> None:
        await self._call(lambda: self._release(container))

    async def is_running(self, container_id: str) -> bool:
        return bool(await self._call(lambda: watchdog_main.processes_of([container_id])))

    async def _call[T](self, work: Callable[[], T]) -> T:
        try:
            return await asyncio.get_running_loop().run_in_executor(self._thread, work)
        except (OSError, subprocess.SubprocessError) as error:
            raise WrongState(f"cannot fence a container: {error}") from error

    def _read_all(self) -> list[GuardedContainer]:
        found = []
        for path in sorted(self._directory.glob("*")):
            with suppress(FileNotFoundError):
                if path.name.isalnum():
                    row = json.loads(path.read_bytes())
                    fields = (row["task_id"], tuple(row["volume_ids"]), row["until_s"], row["pid"])
                    found.append(GuardedContainer(path.name, *fields))
        return found

    def _guard(self, container: GuardedContainer) -> None:
        assert container.container_id.isalnum(), "the id is used as a file name"
        self._directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        # CLOCK_BOOTTIME also advances while the host is suspended.
        offset_s = time.clock_gettime(time.CLOCK_BOOTTIME) - self._clock.monotonic()
        row = {"format": FORMAT, "kill_at_s": container.until_s + offset_s, **asdict(container)}
        staged = self._directory / f"{container.container_id}.new"
        staged.write_text(json.dumps(row))
        staged.replace(self._directory / container.container_id)
        self._start_watchdog()
        with _network_namespace(container) as namespace:
            if namespace is not None and namespace.samefile(CURRENT):
                raise OSError("it uses the host's network")
            if namespace is not None:
                rules.allow_until(namespace, container.until_s, self._clock.monotonic)
        if not self._has_checked_watchdog:
            self._has_checked_watchdog = True
            self._replace_outdated_watchdog()

    def _release(self, container: GuardedContainer) -> None:
        (self._directory / container.container_id).unlink(missing_ok=True)
        with _network_namespace(container) as namespace:
            if namespace is not None and not namespace.samefile(CURRENT):
                rules.remove(namespace)

    def _start_watchdog(self) -> None:
        """Start it unless one holds the lock. It inherits the lock."""
        with self._open_lock() as lock, suppress(BlockingIOError):
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            self._spawn_watchdog(lock)

    def _replace_outdated_watchdog(self) -> None:
        for process, arguments in python_processes(*PYTHON_OPTIONS):
            if str(self._directory) in arguments and replaced_files(process.pid):
                try:
                    self._replace_watchdog(process.pid)
                except (OSError, subprocess.SubprocessError) as error:  # one of them still runs
                    log.warning("watchdog_not_replaced", pid=process.pid, error=str(error))

    def _replace_watchdog(self, pid: int) -> None:
        """The next one starts first, so that the deadlines are enforced at all times."""
        with self._open_lock() as lock, ExitStack() as stack:
            previous = pidfd_open(pid)
            stack.callback(os.close, previous)
            self._spawn_watchdog(lock)
            pidfd_send_signal(previous, signal.SIGKILL)
            exited = select.poll()
            exited.register(previous, select.POLLIN)
            exited.poll(START_TIMEOUT_S * 1000)
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)  # the next one shares this descriptor

    def _spawn_watchdog(self, lock: int) -> None:
        arguments = (watchdog_main.__file__, str(self._directory), str(lock))
        subprocess.run(
            outside_unit([sys.executable, *PYTHON_OPTIONS, *arguments]),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            cwd="/",
            pass_fds=[lock],
            start_new_session=True,
            timeout=START_TIMEOUT_S,
            check=True,
        )

    @contextmanager
    def _open_lock(self) -> Iterator[int]:
        lock = os.open(self._directory, os.O_RDONLY | os.O_DIRECTORY)
        try:
            yield lock
        finally:
            os.close(lock)


@contextmanager
def _network_namespace(container: GuardedContainer) -> Iterator[Path | None]:
    """Yield a path that stays valid if the container exits; None if it has exited already."""
    process = Path("/proc", str(container.pid))
    try:
        descriptor = os.open(process / "ns/net", os.O_RDONLY)
    except FileNotFoundError, ProcessLookupError:
        yield None
        return
    try:
        is_own = False
        with suppress(FileNotFoundError, ProcessLookupError):
            is_own = container.container_id in (process / "cgroup").read_text()
        yield Path(f"/proc/self/fd/{descriptor}") if is_own else None
    finally:
        os.close(descriptor)
