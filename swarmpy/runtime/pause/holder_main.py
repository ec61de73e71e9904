"""Holds one pause, and ends it even if the daemon cannot. Uses only the standard library.

    python -I -S holder_main.py LIMIT_S SOCKET TARGET...

The targets are container ids of the Docker Engine at SOCKET, or process groups if SOCKET is "-".
It prints "paused", or else an error. It resumes them when its input has data or ends, when it gets
SIGTERM, or after LIMIT_S. With a limit of 0 it only resumes.
"""

import os
import select
import signal
import socket
import sys
import time
from pathlib import Path

PAUSED = "paused"
FAILED, LIMIT_PASSED, NOT_RESUMED = 1, 3, 4
"""Exit codes."""
CALL_TIMEOUT_S = 30.0
RESUME_ATTEMPTS = 60
RESUME_RETRY_S = 1.0
DEADLOCK_AFTER_S = 0.5
FREEZE_POLL_S = 0.01
FREEZE_TIMEOUTS_S = (0.2, 0.2, 0.5, 1.0, 2.0, 4.0, 8.0)
THAWED_S = 0.1
CGROUP_ROOT = "/sys/fs/cgroup"
FREEZERS = {
    # control file: its values to thaw and to freeze, the status file, and its line when frozen
    "freezer.state": ("THAWED", "FROZEN", "freezer.state", "FROZEN\n"),
    "cgroup.freeze": ("0", "1", "cgroup.events", "frozen 1\n"),
}


def call(path: str, method: str, target: str, timeout_s: float = CALL_TIMEOUT_S) -> tuple[int, str]:
    """Return the status and body of the engine's response. Raises OSError."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(timeout_s)
        connection.connect(path)
        connection.sendall(f"{method} {target} HTTP/1.0\r\nContent-Length: 0\r\n\r\n".encode())
        with connection.makefile("rb") as stream:
            head, _, body = stream.read().partition(b"\r\n\r\n")
    if not head.startswith(b"HTTP/"):
        raise OSError("the engine closed the connection")
    return int(head.split()[1]), body.decode(errors="replace").strip()


def change(path: str, target: str, *, pause: bool) -> None:
    """Pause or resume a target, which may have exited. Raises OSError."""
    if path == "-":
        try:
            os.killpg(int(target), signal.SIGSTOP if pause else signal.SIGCONT)
        except ProcessLookupError:
            return
        return
    status, body = call(path, "POST", f"/containers/{target}/{'pause' if pause else 'unpause'}")
    if status in {204, 404}:
        return
    # The engine's versions use different statuses for a container that is in another state.
    status, state = call(path, "GET", f"/containers/{target}/json")
    if status != 404 and ('"Running":false' if pause else '"Paused":false') not in state:
        raise OSError(body)


class Freezer:
    """The freezer of a cgroup of either version. Its methods raise OSError."""

    def __init__(self, control: Path) -> None:
        self._control = control
        self._thawed, self._frozen, status, self._frozen_line = FREEZERS[control.name]
        self._status = control.with_name(status)

    def is_frozen(self) -> bool:
        return self._frozen_line in self._status.read_text()

    def is_thawed(self) -> bool:
        """A cgroup that is still freezing is neither thawed nor frozen."""
        return self._control.read_text().strip() == self._thawed

    def thaw(self) -> None:
        self._control.write_text(self._thawed)

    def freeze(self) -> None:
        """Leaves the cgroup thawed if it fails, because runc waits forever for a freezing one.

        In cgroup v1, a thread that waits for a frozen one, as in `execve`, cannot freeze.
        It can finish while the cgroup is thawed between two attempts.
        """
        for timeout_s in FREEZE_TIMEOUTS_S:
            deadline = time.monotonic() + timeout_s
            while time.monotonic() < deadline:
                self._control.write_text(self._frozen)
                time.sleep(FREEZE_POLL_S)  # noqa: TID251  this program has no Clock
                if self.is_frozen():
                    return
            self.thaw()
            time.sleep(THAWED_S)  # noqa: TID251
        raise TimeoutError("its processes did not freeze")


def frozen_cgroup(container_id: str) -> Freezer | None:
    files = Path(CGROUP_ROOT).glob(f"**/*{container_id}*/*")
    freezers = (Freezer(file) for file in files if file.name in FREEZERS)
    return next((one for one in freezers if not one.is_thawed()), None)


def finish_starting_execs(path: str, container_id: str) -> None:
    """Thaw a container that was just paused until the engine responds. Raises OSError.

    Docker Engine 20.10 holds a lock while it starts an exec or a health check. If the pause freezes
    that start, the next inspection waits for the lock, and `unpause` waits for the inspection.
    """
    inspection = f"/containers/{container_id}/json"
    try:
        call(path, "GET", inspection, DEADLOCK_AFTER_S)
    except TimeoutError:
        if not (freezer := frozen_cgroup(container_id)):
            return
        freezer.thaw()
        is_paused = True
        try:
            is_paused = '"Paused":true' in call(path, "GET", inspection)[1]
        finally:
            if is_paused:  # the engine can only unpause a frozen container
                freezer.freeze()


def resume(path: str, targets: list[str]) -> bool:
    """Return whether all were resumed. The engine may be restarting."""
    for _ in range(RESUME_ATTEMPTS):
        failed = []
        for target in targets:
            try:
                change(path, target, pause=False)
            except OSError:
                failed.append(target)
        if not failed:
            return True
        targets = failed
        time.sleep(RESUME_RETRY_S)  # noqa: TID251  this program has no Clock
    return False


def hold(path: str, targets: list[str], limit_s: float, signals: int) -> int:
    deadline = time.monotonic() + limit_s
    try:
        for target in targets:
            change(path, target, pause=True)
            if path != "-":
                finish_starting_execs(path, target)
        os.write(1, f"{PAUSED}\n".encode())
    except BrokenPipeError:
        return FAILED
    except OSError as error:
        os.write(1, f"{error}\n".encode())
        return FAILED
    ready, _, _ = select.select([0, signals], [], [], max(0.0, deadline - time.monotonic()))
    if signals in ready:
        return FAILED
    return 0 if ready else LIMIT_PASSED


def main() -> int:
    limit_s, path, targets = float(sys.argv[1]), sys.argv[2], sys.argv[3:]
    signals, wakeup = os.pipe2(os.O_NONBLOCK)
    signal.set_wakeup_fd(wakeup)
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, lambda _number, _frame: None)
    try:
        code = hold(path, targets, limit_s, signals) if limit_s else 0
    finally:
        is_resumed = resume(path, targets)
    return code if is_resumed else NOT_RESUMED


if __name__ == "__main__":
    sys.exit(main())
