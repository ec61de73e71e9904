"""The watchdog kills a frozen daemon, and spares one that is only slow."""

import asyncio
import contextlib
import signal
import subprocess
import sys

import pytest

from swarmpy.core.model.standby import DEFAULT_FAILOVER_AFTER_S, MIN_FAILOVER_AFTER_S
from swarmpy.core.storage.leases.terms import duration_s
from swarmpy.pb.standby_pb2 import LeaseTerms
from swarmpy.system import watchdog
from swarmpy.system.watchdog import Sample, Stall, Watchdog, after_sample, freeze_cause


def first_kill(states, cpu_s=0.0, growth_mb=0, *, is_starting=False, kills=0):
    """Return the cause and the interval of the kill, if one comes within 150 equal intervals."""
    stall = Stall()
    for n in range(1, 151):
        stall = after_sample(stall, Sample(states, n * cpu_s, n * growth_mb << 20))
        if cause := freeze_cause(stall, is_starting=is_starting, recent_kills=kills):
            return cause, n
    return None


DECISIONS = {
    "SIGSTOP": ({"states": "TT"}, ("stopped", 6)),
    "SIGSTOP with a hung mount": ({"states": "TD"}, ("stopped", 6)),
    "SIGSTOP has no backoff": ({"states": "T", "is_starting": True, "kills": 3}, ("stopped", 6)),
    "deadlock": ({"states": "SS", "cpu_s": 0.01}, ("blocked", 6)),
    "deadlock at start": ({"states": "S", "is_starting": True}, ("blocked", 60)),
    "endless loop": ({"states": "RS", "cpu_s": 1}, ("spinning", 21)),
    "another thread keeps the GIL": ({"states": "SR", "cpu_s": 1}, ("spinning", 21)),
    "pauses accounted as CPU time": ({"states": "R", "cpu_s": 600}, ("spinning", 21)),
    "backoff": ({"states": "R", "cpu_s": 1, "kills": 2}, ("spinning", 81)),
    "stalled disk": ({"states": "DS"}, None),
    "lock holder waits for the disk": ({"states": "SD"}, None),
    "high load": ({"states": "RS", "cpu_s": 0.02}, None),
    "debugger": ({"states": "tS"}, None),
    "loading a snapshot": ({"states": "R", "cpu_s": 1, "growth_mb": 20}, None),
    "replaying the log at start": ({"states": "R", "cpu_s": 1, "is_starting": True}, None),
}


@pytest.mark.parametrize(("behavior", "expected"), DECISIONS.values(), ids=DECISIONS)
def test_decision(behavior, expected):
    assert first_kill(**behavior) == expected


def test_the_limits_leave_half_of_a_lease_for_the_restart():
    for limit_s, after_s in (
        (watchdog.BLOCKED_LIMIT_S, MIN_FAILOVER_AFTER_S),
        (watchdog.CPU_LIMIT_S, DEFAULT_FAILOVER_AFTER_S),
    ):
        assert limit_s < duration_s(LeaseTerms(failover_after_s=after_s)) / 2


DAEMON = """
import asyncio, os, re, signal, threading
from swarmpy.system import watchdog

def frozen_here():
    os.write(1, b".")
    {}

watchdog.enable_stack_dump()
asyncio.run(watchdog.send_heartbeats(frozen_here))
"""
DEADLOCK = "threading.Event().wait()"


@contextlib.contextmanager
def daemon(statement):
    argv = [sys.executable, "-c", DAEMON.format(statement)]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as child:
        try:
            assert child.stdout.read(1) == b"."
            yield child
        finally:
            child.kill()


class FastWatch:
    """Runs a watchdog with short intervals, and delivers a heartbeat in those of `beats`."""

    def __init__(self, beats=(1,), limit=None, *, waits_for_dump=True):
        self.beats, self.limit, self.waits_for_dump = beats, limit, waits_for_dump
        self.watchdog = Watchdog(self.sleep)

    async def sleep(self, _):
        self.intervals += 1
        if self.intervals in self.beats:
            self.watchdog.beat()
        if self.intervals == self.limit:
            self.child.kill()
        if self.intervals == self.limit or (self.causes and self.waits_for_dump):
            self.child.wait()
        await asyncio.sleep(0.002)

    async def run(self, child):
        self.child, self.intervals, self.causes = child, 0, []
        await self.watchdog.watch(child.pid, self.causes.append)
        return self.causes


@pytest.mark.parametrize(
    ("statement", "cause"),
    [
        ("os.kill(os.getpid(), signal.SIGSTOP)", "stopped"),
        (DEADLOCK, "blocked"),
        ("while True: pass", "spinning"),
        ("re.match('(a+)+b', 'a' * 99)", "spinning"),
    ],
)
async def test_a_frozen_process_logs_its_stacks_and_dies(statement, cause, monkeypatch):
    monkeypatch.setattr(watchdog, "CPU_LIMIT_S", 0.1)
    with daemon(statement) as child:
        assert await FastWatch().run(child) == [cause]
        assert child.wait() == -watchdog.DUMP_SIGNAL
        assert b"in frozen_here" in child.stderr.read()


async def test_a_process_that_cannot_dump_its_stacks_is_killed():
    with daemon(f"signal.signal(watchdog.DUMP_SIGNAL, signal.SIG_IGN); {DEADLOCK}") as child:
        assert await FastWatch(waits_for_dump=False).run(child) == ["blocked"]
        assert child.wait() == -signal.SIGKILL


async def test_the_next_daemon_gets_more_time():
    watch = FastWatch()
    with daemon(DEADLOCK) as child:
        assert await watch.run(child) == ["blocked"]
    watch.limit = 12
    with daemon(DEADLOCK) as child:
        assert await watch.run(child) == []


async def test_a_late_heartbeat_resets_the_count():
    with daemon("pass") as child:
        assert await FastWatch(beats=range(1, 40, 5), limit=40).run(child) == []


@pytest.mark.system
async def test_a_process_that_waits_for_its_log_reader_is_spared():
    with daemon("os.write(2, bytes(1 << 22))") as child:
        assert await FastWatch(limit=40).run(child) == []
