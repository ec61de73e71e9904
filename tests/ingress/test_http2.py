"""HTTP/2 clients get the same responses as HTTP/1.1 clients."""

import os
import shutil
import subprocess
from collections.abc import Iterator

import pytest
from h2.errors import ErrorCodes

from swarmpy.pb.http_pb2 import HttpMatch
from tests.ingress.support.backend import Backend, backend, sends
from tests.ingress.support.certificates import certificate
from tests.ingress.support.harness import Harness, run_worker, table
from tests.ingress.support.http2 import Http2
from tests.ingress.test_tls import connect

OK = b"HTTP/1.1 200 OK\r\n"
BIG = os.urandom(3_000_000)
RESPONSES = {
    "/chunked": sends(
        OK + b"Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n", b"0\r\nX-Sum: 1\r\n\r\n"
    ),
    "/until-closed": sends(OK + b"\r\nhello", b" you", close_after=True),
    "/none": sends(b"HTTP/1.1 204 No Content\r\nConnection: keep-alive\r\n\r\n"),
    "/early": sends(
        b"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n" + OK + b"Content-Length: 0\r\n\r\n"
    ),
    "/big": sends(OK + b"Content-Length: %d\r\n\r\n" % len(BIG) + BIG),
    "/cut": sends(OK + b"Content-Length: 9\r\n\r\nhal", close_after=True),
}


@pytest.fixture(scope="module")
def origin() -> Iterator[Backend]:
    with backend(RESPONSES) as running:
        yield running


@pytest.fixture(scope="module")
def router(origin: Backend) -> Iterator[Harness]:
    match = HttpMatch(hosts=["x"])
    with run_worker(table(origin.port, match=match), [certificate("x")]) as running:
        yield running


@pytest.fixture(params=["tls", "plain"])
def client(request: pytest.FixtureRequest, router: Harness) -> Iterator[Http2]:
    sock = connect(router, "x", "h2") if request.param == "tls" else router.connect()
    with sock:
        yield Http2(sock)


@pytest.mark.parametrize(
    ("path", "status", "body", "trailers"),
    [
        ("/chunked", "200", b"abc", {"x-sum": "1"}),
        ("/until-closed", "200", b"hello you", {}),
        ("/none", "204", b"", {}),
        ("/early", "200", b"", {}),
        ("/big", "200", BIG, {}),
    ],
)
def test_response_is_translated(
    path: str, status: str, body: bytes, trailers: dict[str, str], client: Http2
) -> None:
    answer = client.response(client.request(path))
    assert (answer.headers[":status"], answer.body, answer.trailers) == (status, body, trailers)
    assert not answer.headers.keys() & {"connection", "transfer-encoding"}


def test_a_body_arrives_with_and_without_a_length(client: Http2, origin: Backend) -> None:
    body = os.urandom(60_000)
    length = ("content-length", str(len(body)))
    trailer = (("x-sum", "1"),)
    streams = [
        client.request("/", length, body=body),
        client.request("/", body=body, trailers=trailer),
    ]
    assert [client.response(stream).body for stream in streams] == [body, body]
    assert [seen.body for seen in origin.requests[-2:]] == [body, body]


def test_streams_are_served_concurrently(client: Http2) -> None:
    streams = [client.request(path) for path in ["/chunked", "/none", "/", "/elsewhere"] * 25]
    statuses = [client.response(stream).headers[":status"] for stream in streams]
    assert statuses == ["200", "204", "200", "200"] * 25


def test_truncated_response_resets_the_stream(client: Http2) -> None:
    assert client.response(client.request("/cut")).reset is not None
    assert client.response(client.request("/none")).headers[":status"] == "204"


def test_upstream_gets_one_cookie_header_and_the_client_address(
    client: Http2, origin: Backend
) -> None:
    client.response(
        client.request("/", ("cookie", "a=b"), ("cookie", "c=d"), ("x-real-ip", "6.6.6.6"))
    )
    seen = origin.requests[-1]
    assert seen.header("cookie") == ["a=b; c=d"]
    assert seen.header("host") == ["x"]
    assert seen.header("x-real-ip") == ["127.0.0.1"]


def test_unmatched_request_gets_a_local_reply(client: Http2, router: Harness) -> None:
    answer = client.response(client.request("/", host="y"))
    assert answer.headers[":status"] in {"404", "421"}
    assert answer.headers["x-request-id"].encode() in answer.body
    refused = client.response(client.request("/", ("a", "b"), body=b"x" * 9, host="y"))
    assert refused.headers[":status"] in {"404", "421"}


def test_immediate_reset_does_not_affect_other_requests(client: Http2) -> None:
    for host in ("x", "y", "a b"):
        client.connection.reset_stream(client.begin("/", host=host))
        client.flush()
    assert client.response(client.request("/none")).headers[":status"] == "204"


@pytest.mark.system
@pytest.mark.parametrize(
    "words",
    [
        "curl --http2 --insecure --silent --fail -H Host:x --data-binary @-",
        "nghttp -H :authority:x --data=-",
        "nghttp -H :authority:x --data=- --no-content-length --trailer=a:b",
        "nghttp -H :authority:x --data=- --padding=255",
        "nghttp -H :authority:x --data=- --continuation",
        "nghttp -H :authority:x --data=- --window-bits=10 --connection-window-bits=16",
        "nghttp -H :authority:x --data=- --header-table-size=0 --encoder-header-table-size=0",
        "nghttp -H :authority:x --data=- --expect-continue",
    ],
)
def test_third_party_clients_work_with_any_framing(words: str, router: Harness) -> None:
    argv = [*words.split(), f"https://127.0.0.1:{router.tls_port}/"]
    if not shutil.which(argv[0]):
        pytest.skip(f"needs {argv[0]}, which scripts/test --ci installs")
    body = BIG[:300_000]
    assert subprocess.run(argv, input=body, capture_output=True, check=True).stdout == body


def frame(kind: int, stream: int, payload: bytes = b"", flags: int = 0) -> bytes:
    return len(payload).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + payload


FORBIDDEN = {
    "4.2 a frame above the agreed size": (frame(1, 1, bytes(16385)), "FRAME_SIZE"),
    "4.3 fields that cannot be unpacked": (frame(1, 1, b"\x80", 5), "COMPRESSION"),
    "5.1 data on an idle stream": (frame(0, 1, b"x"), "PROTOCOL"),
    "5.1.1 a stream with an even number": (frame(1, 2, b"\x82", 5), "PROTOCOL"),
    "6.1 data without a stream": (frame(0, 0, b"x"), "PROTOCOL"),
    "6.2 another frame within a head": (frame(1, 1) + frame(6, 0, bytes(8)), "PROTOCOL"),
    "6.4 a reset without a stream": (frame(3, 0, bytes(4)), "PROTOCOL"),
    "6.5 half a setting": (frame(4, 0, bytes(3)), "FRAME_SIZE"),
    "6.7 a short ping": (frame(6, 0, bytes(7)), "FRAME_SIZE"),
    "6.9 a window that grows by nothing": (frame(8, 0, bytes(4)), "PROTOCOL"),
    "6.9.1 a window that overflows": (frame(8, 0, b"\x7f\xff\xff\xff"), "FLOW_CONTROL"),
    "6.10 more of a head that has not begun": (frame(9, 1), "PROTOCOL"),
    "8.4 a push by the client": (frame(5, 1, bytes(4), 4), "PROTOCOL"),
}
"""Keyed by section of RFC 9113."""


@pytest.mark.parametrize(("sent", "error"), FORBIDDEN.values(), ids=FORBIDDEN.keys())
def test_protocol_violation_closes_the_connection_with_its_code(
    sent: bytes, error: str, client: Http2
) -> None:
    client.sock.sendall(sent)
    assert client.goaway_code() == ErrorCodes[f"{error}_ERROR"]
