"""An in-memory connection that delivers messages reliably and in order until it breaks."""

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Any, Protocol

WAITING_LIMIT = 10_000
"""Maximum number of messages in flight per direction. Beyond it, `send` returns False."""


class Route(Protocol):
    """The network operations that a connection needs."""

    def passes(self, source: str, target: str) -> bool: ...

    def delay_s(self, source: str, target: str) -> float: ...

    def forget(self, connection: Connection) -> None: ...


class Socket:
    """One end of a connection."""

    def __init__(self, connection: Connection, local: str, remote: str) -> None:
        self.local = local
        self.remote = remote
        self.on_message: Callable[[Any], None] = lambda _message: None
        self.on_close: Callable[[], None] = lambda: None
        """Called once when the peer closes or the connection breaks, but not on a local close."""
        self._connection = connection

    def send(self, message: Any) -> bool:
        """Send a message. Return False if closed or WAITING_LIMIT messages are in flight."""
        return self._connection.send(self, message)

    def close(self) -> None:
        """Close this end. The peer is notified after all earlier messages are delivered."""
        self._connection.close(self)


class Connection:
    """A pair of sockets and the messages in flight between them."""

    def __init__(self, route: Route, local: str, remote: str) -> None:
        self.hosts = (local, remote)
        self.sockets = (Socket(self, local, remote), Socket(self, remote, local))
        self._route = route
        self._open = dict.fromkeys(self.sockets)
        """Sockets that have neither closed nor been notified of a close."""
        self._pipes = {
            self.sockets[0]: _Pipe(route, self.hosts),
            self.sockets[1]: _Pipe(route, self.hosts[::-1]),
        }

    def send(self, sender: Socket, message: Any) -> bool:
        pipe = self._pipes[sender]
        if sender not in self._open or len(pipe) >= WAITING_LIMIT:
            return False
        pipe.put(lambda: self._receive(self._other(sender), message))
        return True

    def close(self, closer: Socket) -> None:
        if closer in self._open:
            del self._open[closer]
            self._pipes[closer].put(lambda: self._notify_closed(self._other(closer)))

    def break_off(self) -> None:
        """Reset the connection: drop the messages in flight and notify both ends."""
        for pipe in self._pipes.values():
            pipe.stop()
        for socket in list(self._open):
            self._notify_closed(socket)
        self._route.forget(self)

    def lose(self, host: str) -> None:
        """Drop the socket on `host` without notifying either end."""
        for socket in self.sockets:
            if socket.local == host:
                self._open.pop(socket, None)

    def flush(self) -> None:
        """Resume delivery of the messages that a partition held back."""
        for pipe in self._pipes.values():
            pipe.flush()

    def _other(self, socket: Socket) -> Socket:
        return self.sockets[1] if socket is self.sockets[0] else self.sockets[0]

    def _receive(self, socket: Socket, message: Any) -> None:
        if socket in self._open:
            socket.on_message(message)

    def _notify_closed(self, socket: Socket) -> None:
        if socket in self._open:
            del self._open[socket]
            socket.on_close()
        if not self._open:
            self._route.forget(self)


class _Pipe:
    """One direction of a connection.

    Each timer delivers the message at the head of the queue, so messages stay in order whatever
    their delays.
    """

    def __init__(self, route: Route, hosts: tuple[str, str]) -> None:
        self._route = route
        self._hosts = hosts
        self._queue: deque[Callable[[], None]] = deque()
        self._timers = 0
        self._last_at_s = 0.0
        self._stopped = False

    def __len__(self) -> int:
        return len(self._queue)

    def put(self, deliver: Callable[[], None]) -> None:
        if not self._stopped:
            self._queue.append(deliver)
            self.flush()

    def stop(self) -> None:
        self._stopped = True
        self._queue.clear()

    def flush(self) -> None:
        """Schedule delivery of every unscheduled message, unless the link is cut."""
        if not self._route.passes(*self._hosts):
            return
        loop = asyncio.get_running_loop()
        while self._timers < len(self._queue):
            self._timers += 1
            arrives_s = loop.time() + self._route.delay_s(*self._hosts)
            self._last_at_s = max(self._last_at_s, arrives_s)
            loop.call_at(self._last_at_s, self._arrive)

    def _arrive(self) -> None:
        self._timers -= 1
        if self._queue and self._route.passes(*self._hosts):
            self._queue.popleft()()
