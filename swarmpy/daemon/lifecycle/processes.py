"""Finds and stops the processes of a node's daemon."""

import contextlib
import fcntl
import os
import signal
import socket
import struct
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from swarmpy.errors import PermissionDenied, TimedOut

STOP_TIMEOUT_S: Final = 90.0
"""A stop can include the handover of volumes (agent/storage/leases/planned_stop.py)."""
TRAFFIC_STOP_TIMEOUT_S: Final = 12.0
"""How long a traffic process may finish its connections when the node is stopped."""
POLL_S: Final = 0.05
_CREDENTIALS: Final = struct.Struct("iII")


def is_alive(pid: int) -> bool:
    try:
        status = Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return False
    return status.rpartition(")")[2].split()[0] != "Z"


def is_daemon(pid: int) -> bool:
    """Return whether a process is a daemon or its supervisor. A stored pid may have been reused."""
    try:
        return b"\0swarmpy.daemon" in Path(f"/proc/{pid}/cmdline").read_bytes()
    except OSError:
        return False


def find_supervisor(state_dir: Path) -> int | None:
    """Return the supervisor of a state directory, without its pid file."""
    ending = b"\0-m\0swarmpy.daemon.supervise\0" + os.fsencode(state_dir) + b"\0"
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            command = (process / "cmdline").read_bytes()
            if command == command.partition(b"\0")[0] + ending and state_dir.samefile(
                f"{process}/root{state_dir}"  # a container may use the same path
            ):
                return int(process.name)
    return None


def handles(pid: int, signum: int) -> bool:
    """Return whether a process has a handler for a signal."""
    with contextlib.suppress(OSError):
        for line in Path(f"/proc/{pid}/status").read_text().splitlines():
            if line.startswith("SigCgt:"):
                return bool(int(line.split()[1], 16) >> (signum - 1) & 1)
    return False


def environment_of(pid: int) -> dict[str, str]:
    """Return the environment that a process was started with; empty if it cannot be read."""
    try:
        entries = os.fsdecode(Path(f"/proc/{pid}/environ").read_bytes()).split("\0")
    except OSError:
        return {}
    return dict(entry.split("=", 1) for entry in entries if "=" in entry)


def listening_pid(socket_path: Path) -> int | None:
    """Return the daemon process that listens on a local socket, if there is one."""
    with socket.socket(socket.AF_UNIX) as probe:
        try:
            probe.connect(os.fspath(socket_path))
        except OSError:
            return None
        peer = probe.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    pid: int = _CREDENTIALS.unpack(peer)[0]
    return pid if is_daemon(pid) else None


def send_signal(pid: int, signum: int) -> None:
    """Signal a process, which may have exited. Raises PermissionDenied."""
    try:
        os.kill(pid, signum)
    except ProcessLookupError:
        return
    except PermissionError:
        raise PermissionDenied(
            f"the daemon (process {pid}) belongs to another user", remedy="run this command as root"
        ) from None


def wait_for_exit(pid: int, timeout_s: float = STOP_TIMEOUT_S) -> None:
    """Raise TimedOut if the process does not exit in time."""
    deadline_s = time.monotonic() + timeout_s
    while is_alive(pid):
        if time.monotonic() > deadline_s:
            raise TimedOut(
                f"the daemon (process {pid}) did not stop", remedy=f"kill -9 {pid}, then try again"
            )
        time.sleep(POLL_S)


@contextlib.contextmanager
def registered_for_traffic(state_dir: Path) -> Iterator[None]:
    """Let `stop_traffic` find this process. The file is valid only while it is locked."""
    path = state_dir / f"previous-{os.getpid()}.lock"
    with path.open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        try:
            yield
        finally:
            path.unlink(missing_ok=True)


def traffic_pids(state_dir: Path) -> list[int]:
    """Return the traffic processes of a node, including replaced ones that still drain."""
    pids = []
    for path in state_dir.glob("previous-[0-9]*.lock"):
        with contextlib.suppress(FileNotFoundError), path.open() as file:
            try:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                pids.append(int(path.stem.removeprefix("previous-")))
            else:
                path.unlink()
    return [pid for pid in pids if pid != os.getpid()]


def stop_traffic(state_dir: Path) -> None:
    """End the traffic processes of a node, and with them their children. Raises TimedOut."""
    pids = traffic_pids(state_dir)
    for pid in pids:
        send_signal(pid, signal.SIGTERM)
        send_signal(pid, signal.SIGCONT)
    for pid in pids:
        try:
            wait_for_exit(pid, TRAFFIC_STOP_TIMEOUT_S)
        except TimedOut:  # it has only connections left, and no state to save
            send_signal(pid, signal.SIGKILL)
            wait_for_exit(pid)
