"""The daemon's link to what started it: supervise.py, or systemd and unit_main.sh."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
from collections.abc import MutableMapping

from swarmpy import linux
from swarmpy.daemon.supervise import RELEASE_SIGNAL, SUPERVISOR_PID


class SupervisorLink:
    def __init__(self, environment: MutableMapping[str, str]) -> None:
        """Read and remove the supervisor's variables, which child processes must not inherit."""
        self._notify_socket = environment.pop("NOTIFY_SOCKET", "")
        parent = os.getppid()
        self._pid = parent if environment.pop(SUPERVISOR_PID, "") == str(parent) else None
        if self._pid is not None and self._notify_socket:
            # systemd kills only the main process, and could not start a daemon beside this one.
            linux.set_parent_death_signal(signal.SIGKILL)
            signal.signal(signal.SIGQUIT, signal.SIG_DFL)  # a shell ignores it in background jobs

    @property
    def supports_handover(self) -> bool:
        return self._pid is not None

    def notify_ready(self) -> None:
        """Report to systemd that startup has finished. Source: sd_notify(3)."""
        address = self._notify_socket
        if address:
            with (
                socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock,
                contextlib.suppress(OSError),
            ):
                sock.sendto(b"READY=1", "\0" + address[1:] if address[0] == "@" else address)

    def release(self) -> None:
        """Make the supervisor exit as if the daemon had, so that the next one can be started."""
        linux.set_parent_death_signal(0)
        if self._pid == os.getppid():
            os.kill(self._pid, RELEASE_SIGNAL)
