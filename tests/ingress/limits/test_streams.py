"""Streams and slow visitors take nothing away from other visitors."""

import contextlib
import resource
import socket
import threading

import pytest

from swarmpy.ingress.http2.connection import STREAMS_MAX
from swarmpy.pb.http_pb2 import HTTP_VERSION_2, BackendPolicy
from tests.ingress.support.backend import RESPONSE, backend, sends
from tests.ingress.support.harness import LAST, get, run_worker, status_of, table
from tests.ingress.support.stepped import stepped

pytestmark = pytest.mark.slow

UPGRADE = b"GET /stream HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
SWITCH = b"HTTP/1.1 101 Switching Protocols\r\n\r\n"
EVENTS = b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n"
HTTP2 = BackendPolicy(version=HTTP_VERSION_2)


@pytest.mark.parametrize("head", [SWITCH, EVENTS], ids=["WebSocket", "events"])
def test_streams_leave_the_places_of_requests_free(head):
    policy = BackendPolicy(max_in_flight=1)
    with backend({"/stream": sends(head)}) as task, stepped(table(task.port, policy=policy)) as one:
        streams = [one.request(UPGRADE) for _ in range(5)]
        assert {one.response(sock) for sock in streams} == {head}
        assert status_of(one.response(one.request())) == 200
        [upstream] = one.router.config.upstreams.values()
        assert upstream.in_flight == upstream.streams == 5
        for sock in streams:
            sock.close()
        one.until(lambda: not upstream.in_flight)
        assert not upstream.streams


def test_more_than_a_thousand_long_polls_reach_a_task():
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, 4096)), hard))
    with (
        socket.create_server(("127.0.0.1", 0), backlog=2000) as silent,
        stepped(table(silent.getsockname()[1])) as worker,
    ):
        for _ in range(1100):
            worker.request()
        [upstream] = worker.router.config.upstreams.values()
        assert upstream.in_flight == 1100


@contextlib.contextmanager
def http2_route(responders):
    """Yield a router whose upstream speaks HTTP/2. That upstream is a second router."""
    with (
        backend(responders) as task,
        run_worker(table(task.port)) as bridge,
        run_worker(table(bridge.port, policy=HTTP2)) as router,
    ):
        yield router


def test_paused_downloads_stall_nobody_on_an_http2_route():
    size = 16 << 20
    with (
        http2_route({"/video": sends(RESPONSE % (size, bytes(size)))}) as router,
        contextlib.ExitStack() as open_,
    ):
        for _ in range(40):
            sock = open_.enter_context(router.connect())
            sock.sendall(get("/video"))
            assert status_of(sock.recv(99)) == 200
        response = b""
        with contextlib.suppress(TimeoutError):
            response = router.send(get("/video"))
        assert len(response.partition(b"\r\n\r\n")[2]) == size


@pytest.mark.interpreted
@pytest.mark.parametrize("announced", [3, STREAMS_MAX])
def test_no_request_waits_behind_the_streams_of_an_http2_upstream(announced, monkeypatch):
    monkeypatch.setattr("swarmpy.ingress.http2.connection.STREAMS_MAX", announced)
    with http2_route({"/stream": sends(EVENTS)}) as router, contextlib.ExitStack() as open_:
        for _ in range(announced + 1):
            sock = open_.enter_context(router.connect())
            sock.sendall(get("/stream"))
            assert status_of(sock.recv(999)) == 200
        assert status_of(router.send(LAST)) == 200


def test_a_websocket_reaches_an_http2_upstream_over_http1():
    is_done = threading.Event()

    def switch(_seen, sock):
        sock.sendall(SWITCH)
        return is_done.wait()

    with http2_route({"/stream": switch}) as router, router.connect() as sock:
        sock.sendall(UPGRADE)
        assert sock.recv(999) == SWITCH
        is_done.set()
