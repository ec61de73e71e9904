"""A malicious client cannot crash the worker or make it buffer without limit."""

import base64
import contextlib
import socket
import ssl
import threading
from collections.abc import Callable, Iterator

import pytest
from h2.errors import ErrorCodes
from hyperframe.frame import ContinuationFrame, HeadersFrame

from swarmpy.pb.http_pb2 import (
    PATH_MATCH_REGEX,
    BackendPolicy,
    BasicAuth,
    HttpFilter,
    HttpMatch,
    Redirect,
)
from tests.core.validation.test_validate_route import HTPASSWD
from tests.ingress.support.backend import RESPONSE, ReceivedRequest, backend, echo, sends
from tests.ingress.support.certificates import certificate, insecure_context
from tests.ingress.support.harness import LAST, Harness, read_all, run_worker, table
from tests.ingress.support.http2 import Http2

pytestmark = pytest.mark.slow

INVALID_RECORD = b"\x17\x03\x03\x00\x20" + bytes(32)
"""Looks like a TLS record but cannot be decrypted."""
LONG_BYTES = 3_000_000


@pytest.fixture
def router() -> Iterator[Harness]:
    """A worker that must still respond after the test."""
    with (
        backend({"/long": sends(RESPONSE % (LONG_BYTES, bytes(LONG_BYTES)))}) as task,
        run_worker(table(task.port, match=HttpMatch(hosts=["x"])), [certificate("x")]) as running,
    ):
        yield running
        assert running.send(LAST).startswith(b"HTTP/1.1 200")


def send_close_notify(tls: ssl.SSLObject) -> None:
    with contextlib.suppress(ssl.SSLWantReadError):
        tls.unwrap()


def send_request_and_close_notify(tls: ssl.SSLObject) -> None:
    tls.write(LAST)
    send_close_notify(tls)


@pytest.mark.parametrize(
    "first", [lambda _: None, send_close_notify, send_request_and_close_notify]
)
def test_garbage_after_the_handshake_closes_only_that_connection(
    first: Callable[[ssl.SSLObject], None], router: Harness
) -> None:
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = insecure_context().wrap_bio(incoming, outgoing)
    with router.connect(router.tls_port) as sock:
        while tls.version() is None:
            try:
                tls.do_handshake()
            except ssl.SSLWantReadError:
                sock.sendall(outgoing.read())
                incoming.write(sock.recv(65536))
        first(tls)
        sock.sendall(outgoing.read() + INVALID_RECORD)
        read_all(sock)


@pytest.mark.parametrize("host", [b"x", b"nobody"])
def test_client_that_never_reads_gets_backpressure(host: bytes, router: Harness) -> None:
    many = b"GET / HTTP/1.1\r\nHost: %b\r\n\r\n" % host * 2_000_000
    with router.connect() as sock:
        sock.settimeout(3)
        with pytest.raises(TimeoutError):
            sock.sendall(many)
        [kept] = [one._parser.buffer for one in router.loop.handlers() if hasattr(one, "_parser")]
        assert len(kept) < 256 << 10


def test_reset_flood_gets_goaway(router: Harness) -> None:
    with router.connect() as sock:
        client = Http2(sock)
        for _ in range(1500):
            client.connection.reset_stream(client.begin("/", host="nobody"))
        client.flush()
        assert client.goaway_code() in {ErrorCodes.INTERNAL_ERROR, ErrorCodes.ENHANCE_YOUR_CALM}


def test_continuation_flood_gets_goaway(router: Harness) -> None:
    with router.connect() as sock:
        client = Http2(sock)
        sock.sendall(HeadersFrame(1).serialize() + ContinuationFrame(1).serialize() * 1000)
        assert client.goaway_code() == ErrorCodes.ENHANCE_YOUR_CALM


def test_stream_can_be_reset_while_its_response_is_blocked(router: Harness) -> None:
    with router.connect() as sock:
        client = Http2(sock)
        for _ in range(5):
            stream = client.request("/long")
            while len(client.responses[stream].body) < LONG_BYTES // 10:
                client.read()
            client.connection.reset_stream(stream)
        assert len(client.response(client.request("/long")).body) == LONG_BYTES


def test_queued_requests_can_receive_bodies_and_be_cancelled() -> None:
    may_end = threading.Event()

    def slow(seen: ReceivedRequest, sock: socket.socket) -> bool:
        may_end.wait()
        return echo(seen, sock)

    body = bytes(200_000)
    with (
        backend({"/slow": slow}) as task,
        run_worker(table(task.port, policy=BackendPolicy(max_in_flight=1))) as router,
        router.connect() as sock,
    ):
        client = Http2(sock)
        client.request("/slow")
        for _ in range(30):  # more than the connection's window
            client.connection.reset_stream(client.request("/", body=body))
        waiting = client.request("/", body=body)
        # ensures that all earlier frames were processed
        client.response(client.request("/", host="no host"))
        may_end.set()
        assert client.response(waiting).body == body


@pytest.mark.parametrize(
    "line", [b"no colon", b"a b: c", b"a: \0", b": a", b"te: gzip", b"a: " + b"b" * 60_000], ids=len
)
def test_response_that_is_invalid_in_http2_ends_its_stream(line: bytes) -> None:
    odd = sends(b"HTTP/1.1 200 OK\r\n%b\r\nContent-Length: 1\r\n\r\nx" % line)
    with (
        backend({"/": odd}) as task,
        run_worker(table(task.port)) as router,
        router.connect() as sock,
    ):
        client = Http2(sock)
        client.connection.config.validate_inbound_headers = False
        assert client.response(client.request("/")).is_complete
        assert client.response(client.request("/other")).headers[":status"] == "200"


@pytest.mark.parametrize("password", [b"\0", b"\xff\xfe", b"x" * 73, b"x" * 5000], ids=len)
def test_unhashable_password_is_rejected(password: bytes) -> None:
    guard = HttpFilter(basic_auth=BasicAuth(users=HTPASSWD))
    with backend() as task, run_worker(table(task.port, filters=[guard])) as router:
        line = b"Authorization: Basic %b\r\n\r\n" % base64.b64encode(b"ada:" + password)
        assert router.send(LAST[:-2] + line).startswith(b"HTTP/1.1 401")


def test_patterns_match_any_bytes_and_missing_groups_are_empty() -> None:
    match = HttpMatch(path="/admin.*", path_match=PATH_MATCH_REGEX)
    away = HttpFilter(redirect=Redirect(regex="^http://x/(.*)", replacement="/${1}0$5"))
    with run_worker(table(match=match, filters=[away])) as router:
        answer = router.send(LAST.replace(b"GET /", b"GET /admin\xff"))
    assert b"Location: /admin\xff0\r\n" in answer
