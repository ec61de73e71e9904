"""Runs a worker step by step, so that tests can skip time instead of waiting."""

import contextlib
import socket
import time
from collections.abc import Callable, Iterator

from swarmpy.core.routes.table import IngressTable
from swarmpy.ingress.table_diff import diff_tables
from tests.ingress.support.harness import TIMEOUT_S, Harness

POST = b"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\nhi"


class SteppedWorker(Harness):
    """A worker that runs in the test's thread, on a clock that the test can advance."""

    def __init__(self, first: IngressTable) -> None:
        super().__init__(first)
        self.sockets = contextlib.ExitStack()
        self._table = first
        self._skipped_s = 0.0

    def install(self, new: IngressTable) -> None:
        self.router.config.update(diff_tables(self._table, new))
        self._table = new

    def step(self, skip_s: float = 0.0) -> None:
        self._skipped_s += skip_s
        self.loop.run_once(0.001, lambda: time.monotonic() + self._skipped_s)

    def until(self, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + TIMEOUT_S
        while not condition():
            assert time.monotonic() < deadline
            self.step()

    def request(self, data: bytes = POST) -> socket.socket:
        """Send a request, and wait until the worker has read its head."""
        sock, before = self.sockets.enter_context(self.connect()), self.router.next_id()
        sock.sendall(data)
        sock.setblocking(False)
        count = int(before.rpartition(b"-")[2], 16)
        self.until(lambda: self.router._count > count)
        return sock

    def response(self, sock: socket.socket) -> bytes:
        self.until(lambda: peek(sock))
        return sock.recv(65536)


def peek(sock: socket.socket) -> bytes:
    with contextlib.suppress(BlockingIOError):
        return sock.recv(100, socket.MSG_PEEK)
    return b""


@contextlib.contextmanager
def stepped(first: IngressTable) -> Iterator[SteppedWorker]:
    worker = SteppedWorker(first)
    with contextlib.closing(worker.loop), worker.sockets:
        yield worker
