"""The listening sockets that a traffic process passes to its successor."""

import ipaddress
import socket
import threading
import weakref
from collections.abc import Iterable


class ListeningSockets:
    """Tracks the sockets that this process serves, and holds those that it inherited.

    A component calls `take` before it binds a port, and `track` for every socket that it uses. Both
    processes then accept from the same kernel queue, so no connection is refused. Thread-safe.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._tracked: weakref.WeakSet[socket.socket] = weakref.WeakSet()
        self._inherited: dict[tuple[int, str, int], list[socket.socket]] = {}

    def track(self, sock: socket.socket) -> socket.socket:
        """Offer a bound socket to the next process for as long as it is open. Returns it."""
        with self._lock:
            self._tracked.add(sock)
        return sock

    def descriptors(self) -> list[int]:
        """Return the descriptors of the tracked sockets that are still open."""
        with self._lock:
            return sorted(fd for sock in self._tracked if (fd := sock.fileno()) >= 0)

    def inherit(self, sockets: Iterable[socket.socket]) -> None:
        """Hold the previous process's sockets until they are taken or `close_unused` is called."""
        with self._lock:
            for sock in sockets:
                self._inherited.setdefault(_key(sock.type, *sock.getsockname()[:2]), []).append(
                    sock
                )

    def is_inherited(self, kind: int, host: str, port: int) -> bool:
        """Return whether `take` would return a socket."""
        with self._lock:
            return bool(self._inherited.get(_key(kind, host, port)))

    def take(self, kind: int, host: str, port: int) -> socket.socket | None:
        """Return an inherited non-blocking socket of this type and address, if one is left."""
        with self._lock:
            found = self._inherited.get(_key(kind, host, port))
            if not found:
                return None
            sock = found.pop()
        sock.setblocking(False)
        return self.track(sock)

    def close_unused(self) -> None:
        """Close the inherited sockets that no component has taken."""
        with self._lock:
            inherited, self._inherited = self._inherited, {}
        for sockets in inherited.values():
            for sock in sockets:
                sock.close()


def _key(kind: int, host: str, port: int) -> tuple[int, str, int]:
    return int(kind), str(ipaddress.ip_address(host)), port
