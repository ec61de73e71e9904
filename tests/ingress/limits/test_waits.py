"""The router waits as long as other proxies do, and each wait ends."""

import contextlib
import socket

import pytest

from swarmpy.pb.http_pb2 import BackendPolicy
from tests.ingress.support.backend import RESPONSE, backend, sends
from tests.ingress.support.harness import get, run_worker, status_of, table
from tests.ingress.support.http2 import Http2
from tests.ingress.support.stepped import POST, peek, stepped

pytestmark = pytest.mark.slow

CONTINUE = b"HTTP/1.1 100 Continue\r\n\r\n"
EXPECTING = POST[:-4] + b"Expect: 100-continue\r\n\r\n"


def clients_of(worker):
    return [one for one in worker.loop.handlers() if type(one).__name__ == "Http1Downstream"]


@pytest.mark.parametrize(("timeout_s", "limit_s"), [(0, 600), (60, 60)])
def test_a_response_may_take_ten_minutes_unless_the_route_says_otherwise(timeout_s, limit_s):
    policy = BackendPolicy(timeout_s=timeout_s)
    with backend({"/": sends()}) as task, stepped(table(task.port, policy=policy)) as worker:
        client = worker.request()
        worker.until(lambda: task.requests)
        worker.step(limit_s - 20)
        assert not peek(client)
        worker.step(21)
        response = worker.response(client)
    assert status_of(response) == 504
    assert response.endswith(b"the task did not respond in time\n")


def test_a_download_may_pause_for_an_hour():
    size = 32 << 20
    with (
        backend({"/": sends(RESPONSE % (size, bytes(size)))}) as task,
        stepped(table(task.port)) as worker,
    ):
        worker.request(get("/"))
        [client] = clients_of(worker)
        worker.until(lambda: client.has_unsent)
        for _ in range(200):  # until the kernel's buffers have stopped growing
            worker.step()
        worker.step(3500)
        assert not client.is_closed
        worker.step(3601)
        assert client.is_closed


def test_the_router_says_continue_if_the_task_does_not():
    with backend() as task, stepped(table(task.port)) as worker:
        client = worker.request(EXPECTING)
        assert worker.response(client) == CONTINUE
        worker.step(30)
        client.sendall(b"hi")
        assert worker.response(client).endswith(b"\r\n\r\nhi")


def test_the_router_says_continue_over_http2():
    with backend() as task, run_worker(table(task.port)) as router, router.connect() as sock:
        client = Http2(sock)
        client.begin("/", ("expect", "100-continue"), has_body=True)
        client.flush()
        fields = []
        while not fields:
            events = client.connection.receive_data(sock.recv(65536))
            fields = [field for event in events for field in getattr(event, "headers", ())]
    assert fields == [(":status", "100")]


@pytest.mark.parametrize("early", [CONTINUE, b"HTTP/1.1 401 No\r\nContent-Length: 0\r\n\r\n"])
def test_a_task_that_answers_in_time_decides_about_the_body(early):
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        stepped(table(listener.getsockname()[1])) as worker,
    ):
        client = worker.request(EXPECTING)
        task = worker.sockets.enter_context(listener.accept()[0])
        task.sendall(early)
        assert status_of(worker.response(client)) == status_of(early)
        worker.step(2)
        assert not peek(client)


@contextlib.contextmanager
def full_backlog():
    """Yield a listening socket that drops further connection attempts."""
    with (
        socket.create_server(("127.0.0.1", 0), backlog=0) as listener,
        socket.create_connection(listener.getsockname()),
    ):
        yield listener


def test_a_request_waits_half_a_minute_for_its_only_task_to_accept():
    with full_backlog() as listener, stepped(table(listener.getsockname()[1])) as worker:
        client = worker.request()
        for _ in range(5):
            worker.step(4)
        assert not peek(client)
        worker.step(11)
        assert status_of(worker.response(client)) == 502


def test_a_request_soon_tries_another_task():
    with full_backlog() as listener, backend() as task:
        port = listener.getsockname()[1]
        with stepped(table(port)) as worker:
            client = worker.request()
            worker.install(table(port, task.port))
            worker.step(4)
            assert status_of(worker.response(client)) == 200
