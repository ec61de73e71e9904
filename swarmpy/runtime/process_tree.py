"""Kills the processes that a command has started, found through /proc. Source: proc_pid_stat(5).

Both runtimes start each command in a session of its own. Its processes stay in that session when
their parent exits, and the application's processes are never in it.
"""

import contextlib
import os
import signal
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

ROUNDS_MAX = 10
"""A process can fork between a scan and its signal, so the scan is repeated."""


def kill_session(leader_pid: int, cgroup: str = "") -> None:
    """Kill the processes in a session, and their descendants. Blocks while it reads /proc.

    The leader may have exited. A process is killed only if its cgroup's path contains `cgroup`,
    which protects others if the pid is one of another host or PID namespace.
    """
    assert leader_pid > 0, "kernel threads have session 0"
    killed: set[int] = set()
    for _ in range(ROUNDS_MAX):
        found = [pid for pid in _session_tree(leader_pid) if pid not in killed]
        if not found:
            return
        killed.update(found)
        for pid in found:
            with contextlib.suppress(OSError):  # it has exited, or belongs to another user
                if not cgroup or cgroup in Path(f"/proc/{pid}/cgroup").read_text():
                    os.kill(pid, signal.SIGKILL)


def _session_tree(leader_pid: int) -> list[int]:
    """Return the leader first, so that a script does not go on when its child is killed."""
    found: list[int] = []
    children: dict[int, list[int]] = defaultdict(list)
    for pid, parent, session in _processes():
        (found if session == leader_pid else children[parent]).append(pid)
    found.sort(key=lambda pid: pid != leader_pid)
    for pid in found:  # the list grows
        found.extend(children.pop(pid, ()))
    return found


def _processes() -> Iterator[tuple[int, int, int]]:
    """Yield the pid, parent and session of each process."""
    for path in Path("/proc").iterdir():
        if path.name.isdecimal():
            with contextlib.suppress(OSError, ValueError):  # it has exited
                _, parent, _, session = (path / "stat").read_bytes().rpartition(b")")[2].split()[:4]
                yield int(path.name), int(parent), int(session)
