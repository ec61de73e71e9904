"""Upstream selection, retries, mirroring, queueing and body limits."""

import socket
import threading
from collections import Counter

from swarmpy.core.network.proxy_protocol import encode_proxy_header
from swarmpy.core.routes.table import IngressTable
from swarmpy.pb.http_pb2 import (
    BackendPolicy,
    HttpMatch,
    HttpRoute,
    PoolShare,
    UpstreamPool,
)
from tests.ingress.support.backend import ReceivedRequest, Responder, backend, echo, sends
from tests.ingress.support.harness import CLOSED_PORT, LAST, TIMEOUT_S, run_worker, table


def responds_with(name: bytes) -> dict[str, Responder]:
    return {"/": sends(b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n" + name)}


def test_refused_connection_is_retried_on_another_upstream() -> None:
    with backend() as good, run_worker(table(CLOSED_PORT, good.port)) as router:
        responses = [router.send(LAST.replace(b"GET", b"POST"))[:15] for _ in range(20)]
        assert set(responses) == {b"HTTP/1.1 200 OK"}
        refused = router.router.config.upstreams[str(CLOSED_PORT)]
        assert 1 <= refused.failures <= 3, "then it is left alone"


def test_delivered_request_is_retried_only_if_idempotent() -> None:
    def disconnects(_seen: ReceivedRequest, _sock: socket.socket) -> bool:
        return False

    with backend({"/": disconnects}) as bad, run_worker(table(bad.port)) as router:
        assert router.send(LAST).startswith(b"HTTP/1.1 502")
        assert len(bad.requests) == 3
        assert router.send(LAST.replace(b"GET", b"POST")).startswith(b"HTTP/1.1 502")
        assert len(bad.requests) == 4


def test_sticky_cookie_keeps_the_upstream() -> None:
    policy = BackendPolicy(sticky_cookie="at")
    with (
        backend(responds_with(b"a")) as a,
        backend(responds_with(b"b")) as b,
        run_worker(table(a.port, b.port, policy=policy)) as router,
    ):
        responses = [router.send(LAST) for _ in range(10)]
        assert {response[-1:] for response in responses} == {b"a", b"b"}
        for response in responses:
            cookie = response.partition(b"Set-Cookie: ")[2].partition(b";")[0]
            again = router.send(LAST[:-2] + b"Cookie: x=y; " + cookie + b"\r\n\r\n")
            assert again[-1:] == response[-1:]
            assert b"Set-Cookie" not in again


def test_a_canary_gets_its_weight_and_no_more() -> None:
    with backend(responds_with(b"a")) as a, backend(responds_with(b"b")) as b:
        pools = {"p": table(a.port).pools["p"], "q": table(b.port).pools["p"]}
        pools["q"].id = "q"
        shares = [PoolShare(pool_id="p", weight=90), PoolShare(pool_id="q", weight=10)]
        route = HttpRoute(id="r", matches=[HttpMatch()], shares=shares)
        with run_worker(IngressTable(version=1, routes=[route], pools=pools)) as router:
            request = LAST.replace(b"Connection: close\r\n", b"")
            shown = router.send(request * 199 + LAST)
        counts = Counter(response[-1:] for response in shown.split(b"HTTP/1.1 200")[1:])
        assert counts == {b"a": 180, b"b": 20}


def test_mirror_gets_its_share_without_delaying_responses() -> None:
    copies = threading.Semaphore(0)

    def never(_seen: ReceivedRequest, sock: socket.socket) -> bool:
        copies.release()
        return bool(sock.recv(1))

    with (
        backend() as task,
        backend({"/": never}) as shadow,
        run_worker(table(task.port, mirror=(shadow.port, 25))) as router,
    ):
        for number in range(8):
            response = router.send(LAST[:-2] + b"Content-Length: 1\r\n\r\n", b"%d" % number)
            assert response.endswith(b"\r\n%d" % number)
        assert all(copies.acquire(timeout=TIMEOUT_S) for _ in range(2))
    assert sorted(shadow.requests, key=lambda one: one.body) == task.requests[3::4]


def test_request_is_queued_while_all_upstreams_are_full() -> None:
    started, may_finish = threading.Semaphore(0), threading.Semaphore(0)

    def slow(seen: ReceivedRequest, sock: socket.socket) -> bool:
        started.release()
        may_finish.acquire()
        return echo(seen, sock)

    with (
        backend({"/": slow}) as task,
        run_worker(table(task.port, policy=BackendPolicy(max_in_flight=1))) as router,
    ):
        first, second = router.connect(), router.connect()
        with first, second:
            first.sendall(LAST)
            started.acquire()
            second.sendall(LAST)
            may_finish.release()
            assert first.recv(65536).startswith(b"HTTP/1.1 200")
            started.acquire()
            may_finish.release()
            assert second.recv(65536).startswith(b"HTTP/1.1 200")
        assert len(task.requests) == 2


def test_body_limit_applies_with_and_without_content_length() -> None:
    head = b"POST / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n"
    with (
        backend() as task,
        run_worker(table(task.port, policy=BackendPolicy(max_body_bytes=99))) as router,
    ):
        long = router.send(head + b"Content-Length: 100\r\n\r\n" + b"a" * 100)
        assert long.startswith(b"HTTP/1.1 413")
        chunks = [b"32\r\n" + b"a" * 50 + b"\r\n"] * 4
        long = router.send(head + b"Transfer-Encoding: chunked\r\n\r\n", *chunks)
        assert long.startswith(b"HTTP/1.1 413")
        assert router.send(head + b"Content-Length: 99\r\n\r\n" + b"a" * 99).startswith(
            b"HTTP/1.1 200"
        )


def test_route_without_upstreams_sends_retry_after() -> None:
    pool = UpstreamPool(id="p")
    with run_worker(
        IngressTable(version=1, routes=table().routes, pools={pool.id: pool})
    ) as router:
        response = router.send(LAST)
    assert response.startswith(b"HTTP/1.1 503")
    assert b"Retry-After: 1\r\n" in response


def test_proxy_protocol_is_accepted_and_sent() -> None:
    received_data: list[bytes] = []

    def listen(sock: socket.socket) -> None:
        accepted, _ = sock.accept()
        with accepted:
            received_data.append(accepted.recv(65536))
            accepted.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")

    policy = BackendPolicy(send_proxy_protocol=True)
    with socket.create_server(("127.0.0.1", 0)) as task:
        thread = threading.Thread(target=listen, args=[task])
        thread.start()
        with run_worker(table(task.getsockname()[1], policy=policy)) as router:
            header = b"PROXY TCP4 192.0.2.9 192.0.2.1 5000 80\r\n"
            response = router.send(header[:9], header[9:] + LAST, port=router.proxied_port)
            assert response.startswith(b"HTTP/1.1 200 OK")
            header = encode_proxy_header("192.0.2.9", 5000, router.proxied_port)
        thread.join()
    assert received_data[0].startswith(header + b"GET / HTTP/1.1\r\n")
    assert b"X-Real-IP: 192.0.2.9\r\n" in received_data[0]
