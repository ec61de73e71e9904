"""Detects a frozen daemon from another process, and kills it so that its supervisor restarts it.

The daemon's event loop sends a heartbeat every second. While heartbeats are missing, the watchdog
samples the daemon's threads in /proc. It counts samples and CPU time instead of elapsed time, so a
paused machine, a stalled disk and a long run queue do not count against the daemon.

Source: proc_pid_stat(5), proc_pid_syscall(5)
"""

import asyncio
import faulthandler
import io
import os
import signal
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Final, Literal, NamedTuple

from swarmpy.system.linux import pidfd_open, pidfd_send_signal

INTERVAL_S: Final = 1.0
BLOCKED_LIMIT_S: Final = 6.0
"""Leaves time for a restart within the shortest volume lease, which lasts 15 s."""
CPU_LIMIT_S: Final = 20.0
"""Leaves time for a restart within the default volume lease, which lasts 51 s."""
LOADING_FACTOR: Final = 10
"""The limits are this much longer for a daemon that is starting, or whose memory grows."""
GROWTH_BYTES_PER_CPU_S: Final = 1 << 20
BACKOFF_RESET_BEATS: Final = 600
DUMP_SIGNAL: Final = signal.SIGVTALRM
"""Otherwise unused. It terminates a process without a core file, which would contain secrets."""
STACKS_SIGNAL: Final = signal.SIGUSR1
STDERR: Final = 2

type Cause = Literal["stopped", "blocked", "spinning"]
type Sleep = Callable[[float], Awaitable[None]]


class Sample(NamedTuple):
    states: str
    """The state letter of each thread."""
    cpu_s: float
    resident_bytes: int


class Stall(NamedTuple):
    """How the daemon has spent the time since its last heartbeat."""

    stopped_s: float = 0.0
    blocked_s: float = 0.0
    cpu_s: float = 0.0
    last: Sample | None = None


def after_sample(stall: Stall, sample: Sample) -> Stall:
    """Add one interval without a heartbeat, at whose end `sample` was taken."""
    last = stall.last or sample
    used_s = sample.cpu_s - last.cpu_s
    is_loading = sample.resident_bytes - last.resident_bytes > used_s * GROWTH_BYTES_PER_CPU_S
    stall = stall._replace(last=sample)
    if "T" in sample.states:
        return stall._replace(stopped_s=stall.stopped_s + INTERVAL_S)
    if "D" in sample.states or "t" in sample.states:  # waiting for I/O, or held by a debugger
        return stall
    if "R" in sample.states or used_s > INTERVAL_S / 2:
        # A hypervisor's pause can be accounted as CPU time.
        counted_s = min(used_s, INTERVAL_S) / (LOADING_FACTOR if is_loading else 1)
        return stall._replace(cpu_s=stall.cpu_s + counted_s)
    return stall._replace(blocked_s=stall.blocked_s + INTERVAL_S)


def freeze_cause(stall: Stall, *, is_starting: bool, recent_kills: int) -> Cause | None:
    """Return why the daemon must be killed, if it must.

    A long computation can look like an endless loop. Each kill therefore doubles the limits, so
    that any finite work eventually completes.
    """
    factor = (LOADING_FACTOR if is_starting else 1) << recent_kills
    if stall.stopped_s >= BLOCKED_LIMIT_S:
        return "stopped"
    if stall.blocked_s >= BLOCKED_LIMIT_S * factor:
        return "blocked"
    return "spinning" if stall.cpu_s >= CPU_LIMIT_S * factor else None


def read_sample(pid: int) -> Sample:
    """Raises OSError if the process is gone."""
    process = Path(f"/proc/{pid}")
    states = ""
    for thread in (process / "task").iterdir():
        with suppress(OSError):  # the thread has exited
            state = _stat(thread)[0].decode()
            states += "D" if state == "S" and _waits_for_log(thread) else state
    fields = _stat(process)
    cpu_s = (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
    return Sample(states, cpu_s, int(fields[21]) * os.sysconf("SC_PAGE_SIZE"))


def _stat(directory: Path) -> list[bytes]:
    """Return the fields after the command name."""
    return (directory / "stat").read_bytes().rpartition(b")")[2].split()


def _waits_for_log(thread: Path) -> bool:
    """A stalled disk also blocks the reader of stderr, such as journald."""
    try:
        return (thread / "syscall").read_text().split()[1:2] == [hex(STDERR)]
    except OSError:  # reading it needs the permission to trace the process
        return False


class Watchdog:
    """Watches the successive daemons of one node. It must run as their user."""

    def __init__(self, sleep: Sleep = asyncio.sleep) -> None:
        self._sleep = sleep
        self._beats = 0
        self._recent_kills = 0

    def beat(self) -> None:
        """Record a heartbeat of the watched daemon."""
        self._beats += 1
        if self._beats >= BACKOFF_RESET_BEATS:
            self._recent_kills = 0

    async def watch(self, pid: int, on_frozen: Callable[[Cause], object]) -> None:
        """Return when the daemon is gone or has been killed. Cancel this when it disconnects."""
        self._beats = 0
        with suppress(ProcessLookupError), io.FileIO(pidfd_open(pid)) as process:
            pidfd = process.fileno()
            cause = await self._until_frozen(pid, pidfd)
            self._beats = 0
            self._recent_kills += cause != "stopped"
            try:
                pidfd_send_signal(pidfd, DUMP_SIGNAL)
                on_frozen(cause)
                pidfd_send_signal(pidfd, signal.SIGCONT)
                await self._sleep(INTERVAL_S)
            finally:
                with suppress(ProcessLookupError):  # must not replace a cancellation
                    pidfd_send_signal(pidfd, signal.SIGKILL)

    async def _until_frozen(self, pid: int, pidfd: int) -> Cause:
        stall = Stall()
        while True:
            beats = self._beats
            await self._sleep(INTERVAL_S)
            if self._beats != beats:
                stall = Stall()
                continue
            pidfd_send_signal(pidfd, 0)
            with suppress(OSError):  # for example, no file descriptor is free
                stall = after_sample(stall, read_sample(pid))
            if cause := freeze_cause(stall, is_starting=not beats, recent_kills=self._recent_kills):
                return cause


def enable_stack_dump() -> None:
    """Make the daemon write the stacks of all threads to stderr on request, and when killed."""
    # A Python handler holds the GIL, without which reading the stacks could crash the daemon.
    signal.signal(STACKS_SIGNAL, lambda *_: faulthandler.dump_traceback(STDERR))
    faulthandler.register(DUMP_SIGNAL, STDERR, all_threads=True, chain=True)


async def send_heartbeats(send: Callable[[], object], sleep: Sleep = asyncio.sleep) -> None:
    """Run on the daemon's event loop, from the end of its start-up until it disconnects."""
    while True:
        send()
        await sleep(INTERVAL_S)
