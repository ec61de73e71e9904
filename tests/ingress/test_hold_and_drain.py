"""A worker holds requests while a pool awaits a task, and reports traffic to removed tasks."""

import socket

import pytest

from swarmpy.core.routes.table import IngressTable
from swarmpy.ingress.worker.control import ControlConnection
from swarmpy.ingress.worker.loop import IN
from swarmpy.ingress.worker.pool import QUEUE_TIMEOUT_S, RELEASE_FIRST
from swarmpy.ingress.worker.report import draining_traffic
from swarmpy.pb.http_pb2 import BackendPolicy, PoolShare, UpstreamPool
from tests.ingress.support.backend import backend, sends
from tests.ingress.support.harness import table
from tests.ingress.support.stepped import POST, peek, stepped

pytestmark = pytest.mark.slow


def held(policy: BackendPolicy | None = None) -> IngressTable:
    result = table(policy=policy)
    result.pools["p"].hold = True
    return result


@pytest.mark.parametrize("max_in_flight", [0, 1])
def test_held_requests_outlast_the_queue_timeout_and_are_forwarded(max_in_flight: int) -> None:
    policy = BackendPolicy(max_in_flight=max_in_flight)
    with backend() as task, stepped(held(policy)) as worker:
        clients = [worker.request() for _ in range(20)]
        for _ in range(4):
            worker.step(QUEUE_TIMEOUT_S + 1)
        assert not any(map(peek, clients))
        worker.install(table(task.port, policy=policy))
        assert {worker.response(one)[9:12] for one in clients} == {b"200"}
        assert [one.body for one in task.requests] == [b"hi"] * 20


def test_a_request_that_is_released_in_the_sweep_of_its_timeout_is_answered() -> None:
    with backend() as task, stepped(held()) as worker:
        own, _daemon = map(worker.sockets.enter_context, socket.socketpair())
        worker.loop.add(ControlConnection(worker.router, own), IN)  # each sweep releases some
        clients = [worker.request() for _ in range(4 * RELEASE_FIRST)]
        worker.install(table(task.port))
        worker.step(QUEUE_TIMEOUT_S + 1)
        assert {worker.response(one)[9:12] for one in clients} == {b"200"}


def test_a_body_that_arrives_during_the_hold_is_forwarded() -> None:
    with backend() as task, stepped(held()) as worker:
        client = worker.request(POST[:-1])
        client.sendall(POST[-1:])
        worker.step()
        worker.install(table(task.port))
        assert worker.response(client).endswith(b"\r\n\r\nhi")


@pytest.mark.interpreted
def test_the_number_is_bounded_and_all_get_503_when_the_hold_ends(monkeypatch) -> None:
    monkeypatch.setattr("swarmpy.ingress.worker.pool.HELD_MAX", 300)
    with stepped(held()) as worker:
        clients = [worker.request() for _ in range(300)]
        assert worker.response(worker.request())[9:12] == b"503"
        assert not any(map(peek, clients))
        worker.install(table())
        assert {worker.response(one)[9:12] for one in clients} == {b"503"}
        assert worker.response(worker.request())[9:12] == b"503"


@pytest.mark.parametrize(("is_same_route", "status"), [(True, b"200"), (False, b"503")])
def test_held_requests_follow_their_route_to_another_service(is_same_route, status) -> None:
    with backend() as task, stepped(held()) as worker:
        clients = [worker.request() for _ in range(20)]
        moved = table(task.port)
        moved.pools["q"] = UpstreamPool(id="q", upstreams=moved.pools.pop("p").upstreams)
        moved.routes[0].shares[0].pool_id = "q"
        moved.routes[0].id += "" if is_same_route else "-other"
        worker.install(moved)
        worker.router.config.release_held()
        assert {worker.response(one)[9:12] for one in clients} == {status}
        assert [one.body for one in task.requests] == [b"hi"] * 20 * is_same_route


def test_a_route_with_several_backends_holds_if_one_of_them_does() -> None:
    both = held()
    both.pools["q"] = UpstreamPool(id="q")
    both.routes[0].shares.insert(0, PoolShare(pool_id="q"))
    with backend() as task, stepped(both) as worker:
        client = worker.request()
        worker.install(table(task.port))
        assert worker.response(client)[9:12] == b"200"


def test_a_slow_task_gets_the_held_requests_in_growing_batches() -> None:
    with backend({"/": sends()}) as task, stepped(held()) as worker:
        for _ in range(30):
            worker.request()
        worker.install(table(task.port))
        [upstream], counts = worker.router.config.upstreams.values(), []
        for _ in range(4):
            counts.append(upstream.in_flight)
            worker.router.config.release_held()
        assert counts == [RELEASE_FIRST, 3 * RELEASE_FIRST, 7 * RELEASE_FIRST, 30]


OK = b"HTTP/1.1 200 OK\r\n"
CHUNKED = b"Transfer-Encoding: chunked\r\n\r\n1\r\nx\r\n"
UPGRADE = b"Connection: upgrade\r\nUpgrade: websocket\r\n\r\n"
RESPONSES = {
    "none yet": (b"", "request"),
    "a part of a download": (OK + b"Content-Length: 99999\r\n\r\nx", "request"),
    "a part of a page": (OK + b"Content-Type: text/html\r\n" + CHUNKED, "request"),
    "events": (OK + b"content-type: text/event-stream\r\n" + CHUNKED, "stream"),
    "a WebSocket": (b"HTTP/1.1 101 Switching Protocols\r\n" + UPGRADE, "stream"),
    "complete": (OK + b"Content-Length: 0\r\n\r\n", None),
}


@pytest.mark.parametrize(("response", "expected"), RESPONSES.values(), ids=RESPONSES)
def test_a_removed_task_is_reported_by_what_it_still_serves(response: bytes, expected: str) -> None:
    with backend({"/": sends(response)}) as task, stepped(table(task.port)) as worker:
        client = worker.request(b"GET / HTTP/1.1\r\nHost: x\r\n" + UPGRADE)
        worker.until(lambda: peek(client) if response else task.requests)
        assert draining_traffic(worker.loop) == []
        worker.install(table())
        found = [(one.has_requests, len(one.stream_ports)) for one in draining_traffic(worker.loop)]
        assert found == {"request": [(True, 0)], "stream": [(False, 1)], None: []}[expected]


def test_a_held_request_does_not_bypass_a_new_restriction() -> None:
    restricted = held()
    restricted.routes[0].filters.add().ip_allow_list.ranges.append("127.0.0.0/8")
    with stepped(held()) as worker:
        unchecked = worker.request()
        worker.install(restricted)
        assert worker.response(unchecked).startswith(b"HTTP/1.1 503")
        checked = worker.request()
        worker.install(held())
        worker.step()
        assert not peek(checked)
