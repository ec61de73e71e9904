"""What all connections of one worker share."""

from __future__ import annotations

from swarmpy.ingress.worker.access_log import AccessLog
from swarmpy.ingress.worker.loop import Loop
from swarmpy.ingress.worker.state import Site
from swarmpy.ingress.worker.thread import Thread


class Router:
    """The loop, the table, and the names of requests."""

    __slots__ = ("_count", "_prefix", "is_draining", "log", "loop", "malformed", "site", "thread")

    def __init__(self, loop: Loop, site: Site, log: AccessLog, prefix: bytes) -> None:
        """`prefix` is no other worker's, now or before."""
        self.loop = loop
        self.thread = Thread(loop)
        self.site = site
        self.log = log
        self._prefix = prefix
        self._count: int = 0
        self.malformed: int = 0
        """Requests that were none."""
        self.is_draining: bool = False
        """No client gets a second request."""

    def next_id(self) -> bytes:
        """Return a name that no other request has."""
        self._count += 1
        return b"%b-%x" % (self._prefix, self._count)
