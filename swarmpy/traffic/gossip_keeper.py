"""Keeps a node's gossip process running after its daemon has exited.

That process exits when the daemon's end of its socket is closed, so a copy of this end is enough.
"""

import os
import signal
from contextlib import suppress

from swarmpy.system.linux import pidfd_open, pidfd_send_signal
from swarmpy.traffic.channel import readable


class GossipKeeper:
    def __init__(self) -> None:
        self._kept: tuple[int, int, int] | None = None
        """The process id, a pidfd and the socket."""
        self._is_absent = False

    async def keep(self, pid: int, socket_fd: int) -> None:
        """Replace the kept process."""
        if self._kept is not None and self._kept[0] == pid:
            os.close(socket_fd)
            return
        await self.end()
        try:
            self._kept = pid, pidfd_open(pid), socket_fd
        except OSError:  # it has exited
            os.close(socket_fd)

    def report_daemon(self, *, is_absent: bool) -> None:
        """Have the process announce that the daemon is absent, or withdraw that."""
        if self._kept is not None and is_absent != self._is_absent:
            self._is_absent = is_absent
            with suppress(OSError):
                pidfd_send_signal(self._kept[1], signal.SIGUSR1 if is_absent else signal.SIGUSR2)

    async def end(self) -> None:
        """End the process without a leave message, and wait until its port is free."""
        if self._kept is not None:
            (_, pidfd, socket_fd), self._kept, self._is_absent = self._kept, None, False
            os.close(socket_fd)
            try:
                with suppress(OSError):
                    pidfd_send_signal(pidfd, signal.SIGKILL)
                    await readable(pidfd)
            finally:
                os.close(pidfd)
