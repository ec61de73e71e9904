"""Responses reach the client intact, and connections are reused on both sides."""

import os
import socket
from collections.abc import Iterator

import pytest

from swarmpy.pb.http_pb2 import HttpFilter, HttpMatch
from tests.ingress.support.backend import Backend, ReceivedRequest, backend, echo, sends
from tests.ingress.support.harness import LAST, Harness, read_all, run_worker, table

OK = b"HTTP/1.1 200 OK\r\n"
BIG = os.urandom(3_000_000)


def get(path: str, *headers: str, version: str = "1.1", method: str = "GET") -> bytes:
    return "\r\n".join([f"{method} {path} HTTP/{version}", "Host: x", *headers, "", ""]).encode()


def last(path: str, *headers: str) -> bytes:
    return get(path, "Connection: close", *headers)


def once(seen: ReceivedRequest, sock: socket.socket) -> bool:
    """Respond, then close the connection that the router keeps in its pool."""
    echo(seen, sock)
    return False


def reversed_echo(_seen: ReceivedRequest, sock: socket.socket) -> bool:
    sock.sendall(b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: x\r\n\r\nhi")
    while data := sock.recv(65536):
        sock.sendall(data[::-1])
    return False


RESPONSES = {
    "/chunked": sends(OK + b"Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n", b"0\r\nX: 1\r\n\r\n"),
    "/until-closed": sends(OK + b"\r\nhello", b" you", close_after=True),
    "/none": sends(b"HTTP/1.1 204 No Content\r\n\r\n"),
    "/unchanged": sends(b"HTTP/1.1 304 Not Modified\r\nContent-Length: 9\r\n\r\n"),
    "/early": sends(
        b"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n" + OK + b"Content-Length: 0\r\n\r\n"
    ),
    "/close": sends(OK + b"Connection: close\r\nContent-Length: 2\r\n\r\nok", close_after=True),
    "/hop": sends(
        OK + b"Connection: X-A\r\nX-A: 1\r\nKeep-Alive: 9\r\nX-B: 2\r\nContent-Length: 0\r\n\r\n"
    ),
    "/big": sends(OK + b"Content-Length: %d\r\n\r\n" % len(BIG) + BIG),
    "/cut": sends(OK + b"Content-Length: 9\r\n\r\nhal", close_after=True),
    "/garbage": sends(b"SSH-2.0-server\r\n\r\n", close_after=True),
    "/silent": sends(close_after=True),
    "/strange": sends(b"HTTP/1.1 999 No Such Thing\r\nContent-Length: 0\r\n\r\n"),
    "/impossible": sends(b"HTTP/1.1 099 Too Early\r\nContent-Length: 0\r\n\r\n"),
    "/two-lengths": sends(OK + b"Content-Length: 2\r\nContent-Length: 3\r\n\r\nok!"),
    "/too-much": sends(OK + b"Content-Length: 2\r\n\r\nok!HTTP/1.1 200 OK\r\n\r\n"),
    "/once": once,
    "/tunnel": reversed_echo,
}


@pytest.fixture(scope="module")
def origin() -> Iterator[Backend]:
    with backend(RESPONSES) as running:
        yield running


@pytest.fixture(scope="module")
def router(origin: Backend) -> Iterator[Harness]:
    with run_worker(table(origin.port, match=HttpMatch(hosts=["x"]))) as running:
        yield running


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        (
            "/chunked",
            b"Transfer-Encoding: chunked\r\nConnection: close\r\n\r\n3\r\nabc\r\n0\r\nX: 1\r\n\r\n",
        ),
        ("/until-closed", b"Connection: close\r\n\r\nhello you"),
        ("/none", b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n"),
        ("/unchanged", b"Content-Length: 9\r\nConnection: close\r\n\r\n"),
        ("/early", b"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\nHTTP/1.1 200 OK\r\n"),
        ("/hop", b"HTTP/1.1 200 OK\r\nX-B: 2\r\nContent-Length: 0\r\n"),
        ("/cut", b"Content-Length: 9\r\nConnection: close\r\n\r\nhal"),
        ("/garbage", b"HTTP/1.1 502 Bad Gateway\r\n"),
        ("/silent", b"HTTP/1.1 502 Bad Gateway\r\n"),
        ("/strange", b"HTTP/1.1 999 No Such Thing\r\n"),
        ("/impossible", b"HTTP/1.1 502 Bad Gateway\r\n"),
        ("/two-lengths", b"HTTP/1.1 502 Bad Gateway\r\n"),
        ("/too-much", b"\r\n\r\nok"),
    ],
)
def test_response_is_forwarded_unchanged(path: str, expected: bytes, router: Harness) -> None:
    output = router.send(last(path))
    assert expected in output
    assert path != "/too-much" or output.endswith(expected)


def test_pipelined_requests_get_responses_in_order(router: Harness) -> None:
    paths = ["/none", "/chunked", "/early", "/close", "/hop", "/unchanged", "/nowhere"] * 20
    output = router.send(*(get(path) for path in paths), last("/"))
    assert output.count(b"HTTP/1.1 204") == 20
    assert output.count(b"HTTP/1.1 304") == 20
    assert output.count(b"HTTP/1.1 200") == 20 * 5 + 1
    everything = b"".join(get(path) for path in paths) + last("/")
    assert router.send(everything) == output


def test_many_local_replies_do_not_recurse(router: Harness) -> None:
    request = b"GET / HTTP/1.1\r\nHost: y\r\n\r\n"
    output = router.send(
        request * 1000 + request.replace(b"\r\n\r\n", b"\r\nConnection: close\r\n\r\n")
    )
    assert output.count(b"HTTP/1.1 404 Not Found") == 1001


def test_large_response_waits_for_a_slow_client(router: Harness) -> None:
    with router.connect() as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
        sock.sendall(last("/big"))
        assert read_all(sock).endswith(b"\r\n\r\n" + BIG)


def test_large_request_arrives_intact(router: Harness) -> None:
    head = last("/", f"Content-Length: {len(BIG)}").replace(b"GET", b"POST")
    assert router.send(head + BIG).endswith(b"\r\n\r\n" + BIG)


def test_head_has_no_body(router: Harness) -> None:
    output = router.send(get("/chunked", method="HEAD"), last("/none"))
    assert output.startswith(OK + b"Transfer-Encoding: chunked\r\n\r\nHTTP/1.1 204")


def test_http10_client_gets_a_compatible_response(router: Harness) -> None:
    assert router.send(get("/chunked", version="1.0")).endswith(b"Connection: close\r\n\r\nabc")
    assert b"103" not in router.send(get("/early", version="1.0"))
    kept = router.send(
        get("/none", "Connection: keep-alive", version="1.0"), get("/", version="1.0")
    )
    assert kept.count(b"HTTP/1.1 20") == 2
    assert b"Connection: keep-alive" in kept


def test_stale_pooled_connection_is_retried(router: Harness) -> None:
    for _ in range(20):
        assert router.send(get("/once"), last("/none")).count(b"HTTP/1.1 20") == 2


def test_an_upgraded_connection_is_a_tunnel(router: Harness, origin: Backend) -> None:
    with router.connect() as sock:
        sock.sendall(get("/tunnel", "Connection: keep-alive, Upgrade", "Upgrade: x") + b"abc")
        received_bytes = b""
        while not received_bytes.endswith(b"cba"):
            received_bytes += sock.recv(65536)
        assert received_bytes.startswith(
            b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\n"
        )
        sock.sendall(b"12")
        assert sock.recv(2) == b"21"
    assert origin.requests[-1].header("upgrade") == ["x"]


def test_unrequested_upgrade_is_rejected(router: Harness) -> None:
    assert router.send(last("/tunnel")).startswith(b"HTTP/1.1 502 Bad Gateway")
    h2c = last("/", "Connection: Upgrade, HTTP2-Settings", "Upgrade: h2c", "HTTP2-Settings: AAMA")
    assert router.send(h2c).startswith(OK)


def test_forwarding_headers_are_set_and_cannot_be_forged(router: Harness, origin: Backend) -> None:
    forged = [
        "Forwarded: for=6.6.6.6",
        "X-Real-IP: 6.6.6.6",
        "X_Forwarded_For: 6.6.6.6",
        "Proxy: a",
    ]
    names = ["X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Port", "X-Forwarded-Prefix"]
    own = ["Connection: close, X-Hop", "X-Hop: 1", "Keep-Alive: 5", "TE: trailers", "Accept: a"]
    router.send(get("/", *forged, *(f"{name}: 6.6.6.6" for name in names), *own))
    seen = origin.requests[-1]
    assert dict(seen.headers) == {
        "host": "x",
        "accept": "a",
        "te": "trailers",
        "x-forwarded-for": "127.0.0.1",
        "x-forwarded-proto": "http",
        "x-forwarded-host": "x",
        "x-forwarded-port": str(router.port),
        "x-real-ip": "127.0.0.1",
        "forwarded": 'for=127.0.0.1;host="x";proto=http',
        "x-request-id": seen.header("x-request-id")[0],
    }


def test_a_clients_request_id_is_kept_unless_the_route_removes_it(
    router: Harness, origin: Backend
) -> None:
    router.send(last("/", "X-Request-Id: mine"))
    assert origin.requests[-1].header("x-request-id") == ["mine"]
    removal = HttpFilter(headers={"request": {"X-Request-Id": ""}})
    with run_worker(table(origin.port, filters=[removal])) as removing:
        removing.send(last("/", "X-Request-Id: mine"))
    assert origin.requests[-1].header("x-request-id") == ["test-1"]


def test_local_reply_includes_the_request_id(router: Harness) -> None:
    output = router.send(b"GET / HTTP/1.1\r\nHost: y\r\nConnection: close\r\n\r\n")
    assert output.startswith(b"HTTP/1.1 404 Not Found\r\n")
    name = output.partition(b"X-Request-Id: ")[2].partition(b"\r\n")[0]
    assert b"\r\n\r\n404 Not Found\nrequest " + name + b"\n" in output


def test_upstream_failure_between_head_and_small_body_is_retried() -> None:
    bodies = [b"whole", b""]

    def crashing(_seen: ReceivedRequest, sock: socket.socket) -> bool:
        sock.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n" + bodies.pop())
        return False

    with backend({"/": crashing}) as task, run_worker(table(task.port)) as router:
        received_bytes = router.send(LAST)
    assert received_bytes.count(b"200 OK") == 1
    assert received_bytes.endswith(b"\r\n\r\nwhole")
