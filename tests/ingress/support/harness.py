"""Runs a worker in a thread of the test process, with real sockets."""

import contextlib
import socket
import threading
import time
from collections.abc import Iterator, Sequence

from swarmpy.core.routes.table import IngressTable
from swarmpy.ingress.table_diff import diff_tables
from swarmpy.ingress.worker.access_log import AccessLog
from swarmpy.ingress.worker.listener import Listener, ProtocolChain
from swarmpy.ingress.worker.loop import IN, Loop
from swarmpy.ingress.worker.state import RouteConfig, WorkerState
from swarmpy.ingress.worker.tls import Certificates
from swarmpy.pb.http_pb2 import (
    BackendPolicy,
    HttpFilter,
    HttpMatch,
    HttpRoute,
    PoolShare,
    ServerCertificate,
    Upstream,
    UpstreamPool,
)

TIMEOUT_S = 10.0
CLOSED_PORT = 9  # the discard port, where nothing listens
LAST = b"GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"


def table(
    *ports: int,
    filters: Sequence[HttpFilter] = (),
    policy: BackendPolicy | None = None,
    match: HttpMatch | None = None,
    version: int = 1,
    mirror: tuple[int, int] | None = None,
) -> IngressTable:
    """Return a table with one route to these local ports. `mirror` is a port and a percentage."""
    upstreams = [Upstream(id=str(port), host="127.0.0.1", port=port) for port in ports]
    route = HttpRoute(
        id="r", name="r", matches=[match or HttpMatch()], filters=filters,
        shares=[PoolShare(pool_id="p")],
    )  # fmt: skip
    pools = {"p": UpstreamPool(id="p", policy=policy, upstreams=upstreams)}
    if mirror is not None:
        other = Upstream(id="mirror", host="127.0.0.1", port=mirror[0])
        pools["m"] = UpstreamPool(id="m", policy=policy, upstreams=[other])
        route.mirrors.add(pool_id="m", weight=mirror[1])
    return IngressTable(version=version, routes=[route], pools=pools)


class InjectedBug(Exception):
    """An injected bug, the only exception that a worker under test may survive."""


class Harness:
    """A worker and helpers to connect to it."""

    def __init__(self, first: IngressTable, certificates: Sequence[ServerCertificate] = ()) -> None:
        self.injected_bugs = 0
        self.loop = Loop(self._on_bug)
        self.router = WorkerState(self.loop, RouteConfig(seed=1), AccessLog(time.time), b"test")
        self.router.config.update(diff_tables(IngressTable(), first))
        self.certificates = Certificates()
        self.certificates.update(certificates)
        self.port = self._listen(None)
        self.tls_port = self._listen(self.certificates)
        self.proxied_port = self._listen(None, "127.0.0.1")

    def _on_bug(self, error: Exception) -> None:
        if not isinstance(error, InjectedBug):
            raise error
        self.injected_bugs += 1

    def _listen(self, certificates: Certificates | None, *proxies: str) -> int:
        sock = socket.create_server(("127.0.0.1", 0))
        sock.setblocking(False)
        port: int = sock.getsockname()[1]
        chain = ProtocolChain(self.router, port, certificates, proxies)
        self.loop.add(Listener(chain, sock), IN)
        return port

    def connect(self, port: int | None = None) -> socket.socket:
        sock = socket.create_connection(("127.0.0.1", port or self.port), TIMEOUT_S)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return sock

    def send(self, *pieces: bytes, port: int | None = None) -> bytes:
        """Send each piece in its own packet. Return all output until the router closes."""
        with self.connect(port) as sock:
            for piece in pieces:
                sock.sendall(piece)
                if len(pieces) > 1:
                    time.sleep(0.001)
            return read_all(sock)


def get(target: str, *lines: str, method: str = "GET") -> bytes:
    """Return the head of a request after which the router closes the connection."""
    first = f"{method} {target} HTTP/1.1"
    return "\r\n".join([first, "Host: x", "Connection: close", *lines, "", ""]).encode()


def status_of(response: bytes) -> int:
    return int(response[9:12])


def read_all(sock: socket.socket) -> bytes:
    """Read until the peer closes."""
    received = b""
    with contextlib.suppress(ConnectionResetError):
        while data := sock.recv(65536):
            received += data
    return received


@contextlib.contextmanager
def run_worker(
    first: IngressTable, certificates: Sequence[ServerCertificate] = ()
) -> Iterator[Harness]:
    """Run a worker for the duration of the block."""
    running = Harness(first, certificates)
    thread = threading.Thread(target=running.loop.run, daemon=True)
    thread.start()
    try:
        yield running
    finally:
        running.loop.is_stopped = True
        running.connect().close()  # wakes the loop, which would otherwise wait for its next sweep
        thread.join(TIMEOUT_S)
        assert not thread.is_alive()
        running.loop.close()
