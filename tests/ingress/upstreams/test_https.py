"""Routes reach tasks that speak only HTTPS, and check their certificate if asked to."""

import contextlib
import os
import socket
import ssl
import threading

import pytest

from swarmpy.pb.http_pb2 import HTTP_VERSION_2, BackendPolicy, BackendTls
from swarmpy.security.tls_context import load_certificate
from tests.ingress.support.backend import RESPONSE, backend, sends
from tests.ingress.support.certificates import certificate
from tests.ingress.support.harness import LAST, get, run_worker, status_of, table
from tests.ingress.support.stacks import routed

OWN, OTHER = certificate("unifi"), certificate("other")
BIG = os.urandom(3_000_000)
UPLOAD = get("/", f"Content-Length: {len(BIG)}", method="POST") + BIG


def with_tls(first, **settings):
    for upstream in first.pools["p"].upstreams:
        upstream.tls.CopyFrom(BackendTls(**settings))
    return first


def test_a_compose_route_reaches_a_self_signed_task_and_reuses_the_connection():
    peers = set()

    def respond(_seen, sock):
        peers.add(sock.getpeername())
        sock.sendall(RESPONSE % (2, b"ok"))
        return True

    with (
        backend({"/": respond}, OWN) as task,
        run_worker(routed("{protocol: https}", web=task.port)) as router,
    ):
        assert all(router.send(LAST).endswith(b"ok") for _ in range(3))
    assert len(peers) == 1


def test_large_bodies_pass_in_both_directions():
    with backend({}, OWN) as task, run_worker(with_tls(table(task.port))) as router:
        assert router.send(UPLOAD).endswith(b"\r\n\r\n" + BIG)


def test_http2_is_negotiated_for_grpc():
    policy = BackendPolicy(version=HTTP_VERSION_2)
    with backend() as task, run_worker(table(task.port), [OWN]) as bridge:
        first = with_tls(table(bridge.tls_port, policy=policy), ca_pem=OWN.chain_pem)
        with run_worker(first) as router:
            assert router.send(UPLOAD).endswith(b"\r\n\r\n" + BIG)


@pytest.mark.parametrize(
    ("settings", "status"),
    [
        ({"server_name": "other"}, 200),
        ({"ca_pem": OWN.chain_pem}, 200),
        ({"ca_pem": OTHER.chain_pem + OWN.chain_pem, "server_name": "unifi"}, 200),
        ({"ca_pem": OWN.chain_pem, "server_name": "other"}, 502),
        ({"ca_pem": OTHER.chain_pem}, 502),
    ],
)
def test_a_ca_decides_which_task_gets_the_request(settings, status):
    with backend({}, OWN) as task, run_worker(with_tls(table(task.port), **settings)) as router:
        assert status_of(router.send(get("/", method="POST"))) == status
    assert len(task.requests) == (status == 200)
    [entry] = router.router.log.flush().requests
    assert (": its certificate is not valid" in entry.cause) == (status == 502)


def test_an_unusable_ca_admits_no_task():
    with backend({}, OWN) as task, run_worker(with_tls(table(task.port), ca_pem="x")) as router:
        assert router.send(LAST).endswith(b"certificate check failed\n")
    assert not task.requests


def test_the_log_says_that_a_task_does_not_expect_tls():
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def answer():
            with contextlib.suppress(OSError):
                while True:
                    with listener.accept()[0] as sock:
                        sock.recv(65536)
                        sock.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n")

        threading.Thread(target=answer, daemon=True).start()
        with run_worker(with_tls(table(listener.getsockname()[1]))) as router:
            assert status_of(router.send(LAST)) == 502
        listener.shutdown(socket.SHUT_RDWR)
    assert "check that the port expects TLS" in router.router.log.flush().requests[0].cause


def test_a_websocket_is_tunnelled():
    def reverse(_seen, sock):
        sock.sendall(b"HTTP/1.1 101 OK\r\n\r\n")
        sock.sendall(sock.recv(99)[::-1])
        return False

    with backend({"/": reverse}, OWN) as task, run_worker(with_tls(table(task.port))) as router:
        upgrade = LAST.replace(b"close", b"Upgrade\r\nUpgrade: websocket")
        assert router.send(upgrade + b"abc").endswith(b"cba")


def test_a_body_ends_at_close_notify_although_the_task_waits_for_an_answer():
    def respond(seen, sock):
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
        sends(b"HTTP/1.0 200 OK\r\n\r\nwhole")(seen, sock)
        sock.unwrap()
        return False

    with backend({"/": respond}, OWN) as task, run_worker(with_tls(table(task.port))) as router:
        assert router.send(LAST).endswith(b"\r\n\r\nwhole")


def test_the_proxy_header_precedes_the_handshake():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    load_certificate(context, OWN.key_pem, OWN.chain_pem)
    policy = BackendPolicy(send_proxy_protocol=True)
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        run_worker(with_tls(table(listener.getsockname()[1], policy=policy))) as router,
        router.connect() as client,
    ):
        client.sendall(LAST)
        with listener.accept()[0] as plain:
            assert plain.recv(28).startswith(b"\r\n\r\n\0\r\nQUIT\n")
            with context.wrap_socket(plain, server_side=True) as task:
                assert task.recv(65536).startswith(b"GET / HTTP/1.1\r\n")
