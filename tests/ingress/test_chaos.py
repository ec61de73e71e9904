"""Under random client and upstream behaviour, the worker survives and leaks nothing.

The test is single-threaded and seeded. The clock jumps forward so that timeouts expire.
"""

import contextlib
import itertools
import os
import random
import socket
from collections.abc import Callable

import pytest
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.exceptions import H2Error

from swarmpy.ingress.table_diff import diff_tables
from swarmpy.pb.http_pb2 import HTTP_VERSION_1, HTTP_VERSION_2, BackendPolicy
from tests.ingress.support.harness import CLOSED_PORT, LAST, Harness, table

pytestmark = pytest.mark.slow

SEEDS = int(os.environ.get("SWARMPY_CHAOS_SEEDS", "40"))
STEPS = 1500
POST = b"POST / HTTP/1.1\r\nHost: x\r\n"
OK = b"HTTP/1.1 200 OK\r\n"
CHUNKED = b"Transfer-Encoding: chunked\r\n\r\n"
BODIES = (b"x", bytes(300_000), b"1\r\nx\r\n", b"0\r\n\r\n", b"0\r\nA: b\r\n\r\n")
REQUESTS = (
    LAST,
    b"GET / HTTP/1.1\r\nHost: x\r\n\r\n" * 3,
    b"HEAD / HTTP/1.0\r\nHost: x\r\nConnection: keep-alive\r\n\r\n",
    POST + b"Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n",
    POST + b"Content-Length: 1\r\n\r\n",
    POST + b"Content-Length: 300000\r\n\r\n",
    POST + CHUNKED,
)
RESPONSES = (
    OK + b"Content-Length: 1\r\n\r\nx",
    OK + b"Content-Length: 600000\r\n\r\n",
    OK + CHUNKED,
    OK + b"\r\n",
    b"HTTP/1.1 503 No\r\nContent-Length: 0\r\n\r\n",
    b"HTTP/1.1 103 Soon\r\n\r\n" * 2000,
    b"HTTP/1.1 101 So be it\r\n\r\n",
)


class Http1Peer:
    """One end of an HTTP/1.1 connection."""

    def __init__(self, sock: socket.socket, rng: random.Random, *, is_client: bool) -> None:
        sock.setblocking(False)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.sock, self.rng, self.is_client = sock, rng, is_client

    def receive(self) -> bytes:
        if data := self.sock.recv(1 << 20):
            return data
        raise ConnectionError

    def transmit(self) -> None:
        self.sock.send(self.rng.choice((REQUESTS if self.is_client else RESPONSES) + BODIES))


class Http2Peer(Http1Peer):
    """One end of an HTTP/2 connection."""

    def __init__(self, sock: socket.socket, rng: random.Random, *, is_client: bool) -> None:
        super().__init__(sock, rng, is_client=is_client)
        self.h2 = H2Connection(H2Configuration(client_side=is_client))
        self.h2.initiate_connection()

    def receive(self) -> bytes:
        self.h2.receive_data(data := super().receive())
        return data

    def transmit(self) -> None:
        h2, rng = self.h2, self.rng
        stream, ends = rng.choice([*h2.streams] or [1]), rng.random() < 0.4
        actions: dict[Callable[[], object], float] = {
            lambda: self._begin(stream, ends=ends): 6,
            lambda: h2.send_data(stream, bytes(rng.choice([0, 1, 16_000])), ends): 4,
            lambda: h2.send_headers(stream, [("a", "b")], end_stream=True): 1,
            lambda: h2.reset_stream(stream, rng.choice([0, 7, 8])): 1,
            lambda: h2.increment_flow_control_window(1 << 18, rng.choice([stream, None])): 1,
            h2.close_connection: 0.1,
            lambda: self.sock.send(rng.randbytes(20)): 0.1,
        }
        with contextlib.suppress(H2Error, KeyError):  # invalid in the stream's current state
            rng.choices([*actions], [*actions.values()])[0]()
        self.sock.send(h2.data_to_send())

    def _begin(self, stream: int, *, ends: bool) -> None:
        fields = [(":status", self.rng.choice(["200", "204", "103", "503"]))]
        if self.is_client:
            stream = self.h2.get_next_available_stream_id()
            method = self.rng.choice(["GET", "HEAD", "POST"])
            fields = [(":method", method), (":scheme", "http"), (":authority", "x"), (":path", "/")]
        fields += self.rng.choice([[], [], [("content-length", "0")], [("content-length", "1")]])
        self.h2.send_headers(stream, fields, end_stream=ends)


class Chaos:
    """A worker, two upstreams and their connections."""

    def __init__(self, seed: int) -> None:
        self.rng = rng = random.Random(seed)
        self.tasks = [socket.create_server(("127.0.0.1", 0)) for _ in range(2)]
        self.ports = [task.getsockname()[1] for task in self.tasks]
        self.policy = BackendPolicy(
            version=rng.choice([HTTP_VERSION_1, HTTP_VERSION_2]),
            max_in_flight=rng.choice([1, 3, 0]),
            max_body_bytes=rng.choice([0, 10_000]),
        )
        self.table = table(*self.ports, policy=self.policy, mirror=(self.ports[0], 100))
        self.harness = Harness(self.table)
        self.ends: list[Http1Peer] = []
        self.now_s = self.harness.loop.now

    def step(self) -> None:
        actions = {self._act: 30, self.turn: 10, self._connect: 2, self._move_tasks: 0.2}
        self.rng.choices([*actions], [*actions.values()])[0]()

    def turn(self, advance_s: float = 0.0) -> None:
        self.now_s += advance_s or self.rng.choices([0.0, 6.0, 70.0], [100, 3, 1])[0]
        self.harness.loop.run_once(0, lambda: self.now_s)
        kind = Http2Peer if self.policy.version == HTTP_VERSION_2 else Http1Peer
        for task in self.tasks:
            task.setblocking(False)
            with contextlib.suppress(BlockingIOError):
                self.ends.append(kind(task.accept()[0], self.rng, is_client=False))

    def _connect(self) -> None:
        if len(self.ends) < 12:
            kind = self.rng.choice([Http1Peer, Http2Peer])
            self.ends.append(kind(self.harness.connect(), self.rng, is_client=True))

    def _act(self) -> None:
        for end in self.rng.sample(self.ends, min(1, len(self.ends))):
            try:
                self.rng.choices([end.transmit, end.receive, end.sock.close], [20, 20, 1])[0]()
            except BlockingIOError:
                pass
            except OSError, H2Error:
                end.sock.close()
                self.ends.remove(end)

    def _move_tasks(self) -> None:
        ports = self.rng.sample([*self.ports, CLOSED_PORT], self.rng.randrange(4))
        before, self.table = self.table, table(*ports, policy=self.policy)
        self.harness.router.config.update(diff_tables(before, self.table))

    def close(self) -> None:
        for sock in itertools.chain(self.tasks, (end.sock for end in self.ends)):
            sock.close()
        self.harness.loop.close()


@pytest.mark.parametrize("seed", range(SEEDS))
@pytest.mark.sample(8)
def test_nothing_leaks_once_all_peers_are_idle(seed: int) -> None:
    with contextlib.closing(Chaos(seed)) as chaos:
        before = chaos.harness.loop.handlers()
        for _ in range(STEPS):
            chaos.step()
        for _ in range(100):
            chaos.turn(advance_s=1000)
        assert chaos.harness.loop.handlers() == before
        assert not any(one.in_flight for one in chaos.harness.router.config.upstreams.values())
