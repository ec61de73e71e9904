"""Measures the CPU time and memory of processes."""

import os
import subprocess
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import median

import psutil

TICKS_PER_S = os.sysconf("SC_CLK_TCK")


def cpu_s(pid: int) -> float:
    """Return the CPU time a process has used so far."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / TICKS_PER_S


def rss_mb(pid: int) -> float:
    status = Path(f"/proc/{pid}/status").read_text()
    line = next(line for line in status.splitlines() if line.startswith("VmRSS"))
    return int(line.split()[1]) / 1024


def children(pid: int | None = None) -> list[int]:
    """Return the child pids of `pid` (default: this process), oldest first."""
    pid = pid or os.getpid()
    return [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def pss_mb(pid: int) -> float:
    """Return a process's memory, with shared pages divided among the processes that map them."""
    rollup = Path(f"/proc/{pid}/smaps_rollup").read_text()
    line = next(line for line in rollup.splitlines() if line.startswith("Pss:"))
    return int(line.split()[1]) / 1024


def descendants(pid: int) -> list[int]:
    """Return `pid` and the pids of all processes below it."""
    return [pid, *(child.pid for child in psutil.Process(pid).children(recursive=True))]


@dataclass(frozen=True)
class Cost:
    """What one run of a command took."""

    wall_s: float
    cpu_s: float

    def __str__(self) -> str:
        return f"{self.wall_s * 1000:,.0f} ms, CPU {self.cpu_s * 1000:,.0f} ms"

    @classmethod
    def median(cls, costs: Sequence[Cost]) -> Cost:
        return cls(median(c.wall_s for c in costs), median(c.cpu_s for c in costs))


def timed(argv: Sequence[str | Path], environment: Mapping[str, str] | None = None) -> Cost:
    """Run a command, discarding its output. The CPU time includes the children it waited for."""
    began_s = time.monotonic()
    process = subprocess.Popen(argv, env=environment, stdout=subprocess.DEVNULL)
    _, status, usage = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    if process.returncode:
        raise subprocess.CalledProcessError(process.returncode, argv)
    return Cost(time.monotonic() - began_s, usage.ru_utime + usage.ru_stime)
