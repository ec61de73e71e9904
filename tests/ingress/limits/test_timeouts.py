"""Timeouts release the resources of slow peers without affecting other clients."""

import socket
import threading
import time
from contextlib import ExitStack

import pytest

from swarmpy.ingress.http1 import downstream as http1_downstream
from swarmpy.ingress.http1 import upstream as http1_upstream
from swarmpy.ingress.http2 import downstream
from swarmpy.pb.http_pb2 import BackendPolicy
from tests.ingress.support.backend import ReceivedRequest, backend, echo
from tests.ingress.support.harness import LAST, TIMEOUT_S, read_all, run_worker, table
from tests.ingress.support.http2 import Http2

pytestmark = pytest.mark.slow

DROPS = 20
shortened = pytest.mark.interpreted
"""Compiled modules inline the timeouts, so tests cannot shorten them."""


def begin_requests(router, open_: ExitStack) -> list[socket.socket]:
    slow = []
    for _ in range(500):
        slow.append(open_.enter_context(router.connect()))
        slow[-1].sendall(b"GET / HTTP/1.1\r\nHost: x\r\nX-")
    return slow


@shortened
def test_slow_requests_do_not_block_others(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http1_downstream, "HEAD_TIMEOUT_S", 3600)
    with backend() as task, run_worker(table(task.port)) as router, ExitStack() as open_:
        begin_requests(router, open_)
        for _ in range(50):
            assert router.send(LAST).startswith(b"HTTP/1.1 200")


@shortened
def test_slow_requests_time_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http1_downstream, "HEAD_TIMEOUT_S", 0.5)
    with backend() as task, run_worker(table(task.port)) as router, ExitStack() as open_:
        slow = begin_requests(router, open_)
        status_lines = {read_all(sock)[:12] for sock in slow}
        assert status_lines <= {b"HTTP/1.1 408", b""}, "an idle client gets no response"


def test_route_timeout_limits_the_wait_for_a_response() -> None:
    def silent(_seen: ReceivedRequest, sock: socket.socket) -> bool:
        sock.recv(1)
        return False

    policy = BackendPolicy(timeout_s=0.2)
    with backend({"/": silent}) as task, run_worker(table(task.port, policy=policy)) as router:
        assert router.send(LAST).startswith(b"HTTP/1.1 504")
        assert len(task.requests) == 1


@shortened
def test_idle_connection_is_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http1_downstream, "IDLE_TIMEOUT_S", 0.2)
    monkeypatch.setattr(http1_upstream, "IDLE_TIMEOUT_S", 0.2)
    with backend() as task, run_worker(table(task.port)) as router:
        assert router.send(LAST.replace(b"Connection: close\r\n", b"")).startswith(b"HTTP/1.1 200")
        deadline = time.monotonic() + 5
        idle = router.router.config.upstreams[str(task.port)].idle
        while idle and time.monotonic() < deadline:
            time.sleep(0.05)
        assert not idle


@shortened
def test_queue_timeout_ends_once_the_request_is_sent(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http1_downstream, "QUEUE_TIMEOUT_S", 1.0)
    started, may_finish = threading.Semaphore(0), threading.Semaphore(0)

    def slow(seen: ReceivedRequest, sock: socket.socket) -> bool:
        started.release()
        may_finish.acquire()
        return echo(seen, sock)

    policy = BackendPolicy(max_in_flight=1)
    with backend({"/": slow}) as task, run_worker(table(task.port, policy=policy)) as router:
        first, second, third = (router.connect() for _ in range(3))
        with first, second, third:
            for sock in (first, second, third):
                sock.sendall(LAST)
                time.sleep(0.05)
            started.acquire()
            may_finish.release()
            assert read_all(first).startswith(b"HTTP/1.1 200")
            started.acquire()
            assert read_all(third).startswith(b"HTTP/1.1 503"), "it waited for long enough"
            time.sleep(1.0)
            may_finish.release()
            assert read_all(second).startswith(b"HTTP/1.1 200")


def drip(sock: socket.socket) -> None:
    """Send for longer than any shortened timeout, with pauses shorter than the timeout."""
    for _ in range(DROPS):
        time.sleep(0.1)
        sock.sendall(b"x")


def test_upload_may_take_longer_than_the_response_timeout() -> None:
    with (
        backend() as task,
        run_worker(table(task.port, policy=BackendPolicy(timeout_s=1))) as router,
        router.connect() as sock,
    ):
        sock.sendall(LAST[:-2] + b"Content-Length: %d\r\n\r\n" % DROPS)
        drip(sock)
        assert read_all(sock).endswith(b"x" * DROPS)


def test_stalled_client_is_not_an_upstream_failure() -> None:
    with (
        backend() as task,
        run_worker(table(task.port, policy=BackendPolicy(timeout_s=0.2))) as router,
    ):
        assert router.send(LAST[:-2] + b"Content-Length: 9\r\n\r\nx").startswith(b"HTTP/1.1 408")
        assert not router.router.config.upstreams[str(task.port)].failures


@shortened
@pytest.mark.parametrize("status", [b"200 OK", b"101 Switching Protocols"])
def test_event_streams_and_tunnels_stay_open_while_active(
    status: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(http1_upstream, "STREAM_IDLE_TIMEOUT_S", 1.0)

    def drips(_seen: ReceivedRequest, sock: socket.socket) -> bool:
        sock.sendall(b"HTTP/1.1 %b\r\n\r\n" % status)
        drip(sock)
        return bool(sock.recv(1))

    with backend({"/": drips}) as task, run_worker(table(task.port)) as router:
        request = LAST.replace(b"close", b"Upgrade\r\nUpgrade: websocket")
        assert router.send(request).endswith(b"x" * DROPS)


@shortened
def test_stalled_stream_releases_its_upstream(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(downstream, "DOWNLOAD_TIMEOUT_S", 0.2)
    monkeypatch.setattr(downstream, "QUEUE_TIMEOUT_S", 0.2)
    is_free = threading.Event()

    def endless(_seen: ReceivedRequest, sock: socket.socket) -> bool:
        with pytest.raises(ConnectionError):
            sock.sendall(b"HTTP/1.1 200 OK\r\n\r\n" + bytes(100 << 20))
        is_free.set()
        return False

    with (
        backend({"/": endless}) as task,
        run_worker(table(task.port)) as router,
        router.connect() as sock,
    ):
        client = Http2(sock)
        stream = client.request("/")
        assert is_free.wait(TIMEOUT_S)
        assert client.response(stream).reset is not None
