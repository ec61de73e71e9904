"""The daemon's link to what started it: supervise.py, or systemd and unit_main.sh."""

import contextlib
import os
import signal
import socket
from collections.abc import MutableMapping

from swarmpy.daemon.supervise import SUPERVISOR_PID
from swarmpy.system import linux


class SupervisorLink:
    def __init__(self, environment: MutableMapping[str, str]) -> None:
        """Read and remove the supervisor's variables, which child processes must not inherit."""
        self._notify_socket = environment.pop("NOTIFY_SOCKET", "")
        self.supports_restart = environment.pop(SUPERVISOR_PID, "") == str(os.getppid())
        self.is_systemd = self.supports_restart and bool(self._notify_socket)
        linux.is_systemd_service = self.is_systemd
        if self.is_systemd:
            # systemd kills only the main process, and could not start a daemon beside this one.
            linux.set_parent_death_signal(signal.SIGKILL)
            signal.signal(signal.SIGQUIT, signal.SIG_DFL)  # a shell ignores it in background jobs

    def notify(self, state: str) -> None:
        """Report a state such as READY=1 to systemd. Source: sd_notify(3)."""
        address = self._notify_socket
        if address:
            with (
                socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock,
                contextlib.suppress(OSError),
            ):
                sock.sendto(state.encode(), "\0" + address[1:] if address[0] == "@" else address)
