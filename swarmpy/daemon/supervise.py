"""Restarts a node's daemon when it crashes, on hosts without systemd.

It is a separate program that never imports gRPC: `python -m swarmpy.daemon.supervise STATE_DIR`. It
writes its pid to STATE_DIR/daemon.pid. It exits when the daemon exits with code 0 or 2 (invalid
settings), and on SIGTERM, which it forwards.

It also forwards SIGUSR2, after which the daemon exits for a planned restart. The traffic process
is ended only after SIGTERM or SIGINT.
"""

import contextlib
import os
import signal
import subprocess
import sys
import time
from pathlib import Path
from types import FrameType

from swarmpy.daemon.log_file import rotating

BACKOFF_MIN_S = 0.2
BACKOFF_MAX_S = 10.0
BACKOFF_RESET_S = 60.0
"""After the daemon has run this long, the restart backoff is reset."""
FINAL_CODES = (0, 2)
RESTART_SIGNAL = signal.SIGUSR2
SUPERVISOR_PID = "SWARMPY_SUPERVISOR_PID"
"""The environment variable that tells the daemon that its parent handles these signals."""
EXIT_MESSAGE = "the daemon exited with code"


def pid_file(state_dir: Path) -> Path:
    return state_dir / "daemon.pid"


def log_file(state_dir: Path) -> Path:
    return state_dir / "daemon.log"


class Supervisor:
    """Restarts one child process until it exits with a final code or a signal arrives."""

    def __init__(self, argv: list[str]) -> None:
        self._argv = argv
        self._child: subprocess.Popen[bytes] | None = None
        self._is_forking = False
        self._stopping = False
        self.ends_traffic = False

    def run(self) -> int:
        """Return the child's last exit code."""
        for signum in (signal.SIGTERM, signal.SIGINT, RESTART_SIGNAL):
            signal.signal(signum, self._stop)
        environment = {**os.environ, SUPERVISOR_PID: str(os.getpid())}
        delay_s = BACKOFF_MIN_S
        while True:
            started = time.monotonic()
            code = self._run_child(environment)
            if code and not self._stopping:
                with contextlib.suppress(OSError):  # the disk may be full
                    os.write(2, f"{EXIT_MESSAGE} {code}\n".encode())
            if self._stopping or code in FINAL_CODES:
                return code
            if time.monotonic() - started > BACKOFF_RESET_S:
                delay_s = BACKOFF_MIN_S
            time.sleep(delay_s)
            delay_s = min(delay_s * 2, BACKOFF_MAX_S)

    def _run_child(self, environment: dict[str, str]) -> int:
        self._is_forking = True
        self._child = subprocess.Popen(self._argv, env=environment)
        self._is_forking = False
        if self._stopping:  # the signal came during the fork, so the daemon has done nothing
            self._child.kill()
            self._child.wait()
            return 0
        return self._child.wait()

    def _stop(self, signum: int, _: FrameType | None) -> None:
        self._stopping = True
        self.ends_traffic |= signum != RESTART_SIGNAL
        if self._child is not None and self._child.poll() is None:
            self._child.send_signal(signum)
        elif not self._is_forking:
            sys.exit(0)


def main() -> int:
    state_dir = Path(sys.argv[1])
    with contextlib.suppress(OSError):  # the disk may be full
        pid_file(state_dir).write_text(str(os.getpid()))
    supervisor = Supervisor([sys.executable, "-m", "swarmpy.daemon", str(state_dir)])
    try:
        with rotating(log_file(state_dir)):
            return supervisor.run()
    finally:
        if supervisor.ends_traffic:  # a daemon that was not running could not do it
            from swarmpy.daemon.lifecycle import processes  # noqa: PLC0415  saves memory

            processes.stop_traffic(state_dir)
        pid_file(state_dir).unlink(missing_ok=True)


if __name__ == "__main__":
    sys.exit(main())
