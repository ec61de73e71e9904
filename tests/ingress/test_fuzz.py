"""For any client or upstream input, the worker survives and keeps requests separate.

This tries a few thousand inputs; `fuzz.py` tries millions.
"""

from collections.abc import Iterator

import h11
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from swarmpy.core.routes.errors import MalformedMessage
from swarmpy.ingress.http1.head import PartialHead
from swarmpy.ingress.http1.response_repair import repaired_head
from tests.ingress.support.backend import Backend, backend
from tests.ingress.support.harness import Harness, run_worker, table
from tests.ingress.support.parser_invariants import check
from tests.support.examples import examples

PIECES = st.sampled_from(
    [
        b"GET / HTTP/1.1", b"POST /a HTTP/1.1", b"PUT /a HTTP/1.0", b"Host: x", b"host:y",
        b"Content-Length: 5", b"Content-Length:0", b"Content-Length: 5, 5", b"hello",
        b"Transfer-Encoding: chunked", b"transfer-encoding:  Chunked", b"Transfer-Encoding: x",
        b"5\r\nhello\r\n", b"0\r\n\r\n", b"0", b"Connection: close", b"Connection: Upgrade, X",
        b"Transfer-Encoding : chunked", b" Content-Length: 5", b"GET http://y?a HTTP/1.2",
        b"Upgrade: h2c", b"Expect: 100-continue", b"X: 1", b":", b" ", b"\t", b"\r", b"\n",
        b"\r\n", b"\r\n\r\n", b"\0", b"\xff", b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    ]
)  # fmt: skip
LINES = st.lists(PIECES, max_size=12).map(b"\r\n".join)
BYTES = st.lists(PIECES | st.binary(max_size=9), max_size=20).map(b"".join)
TRAFFIC = st.lists(LINES | BYTES, min_size=1, max_size=4).map(b"\r\n\r\n".join)


@pytest.mark.slow
@settings(max_examples=examples(1000), deadline=None)
@given(TRAFFIC, st.lists(st.integers(0, 10_000), max_size=5))
def test_parsing_does_not_depend_on_how_input_is_split(data: bytes, cuts: list[int]) -> None:
    check(data, cuts)


@settings(deadline=None)
@given(
    lines=st.lists(PIECES | st.binary(max_size=9), max_size=12).map(b"\r\n".join),
    has_body=st.booleans(),
)
def test_response_is_repaired_or_rejected(lines: bytes, *, has_body: bool) -> None:
    found = PartialHead().add(b"HTTP/1.1 200 OK\r\n" + lines + b"\r\n\r\n")
    assert found is not None
    try:
        response, head = repaired_head(found[0], has_body=has_body)
    except MalformedMessage:
        return
    assert response.size == len(head)
    assert head.count(b"\r") == head.count(b"\n") == head.count(b"\r\n")
    assert head == found[0] or not response.keep_alive
    client = h11.Connection(h11.CLIENT)
    client.send(h11.Request(method="GET", target="/", headers=[("Host", "x")]))
    client.receive_data(head)
    names = [name for name, _ in client.next_event().headers]
    assert names.count(b"content-length") + names.count(b"transfer-encoding") <= 1


@pytest.fixture(scope="module")
def origin() -> Iterator[Backend]:
    with backend() as running:
        yield running


@pytest.fixture(scope="module")
def router(origin: Backend) -> Iterator[Harness]:
    with run_worker(table(origin.port)) as running:
        yield running


@settings(
    max_examples=examples(200),
    deadline=None,
    suppress_health_check=[HealthCheck.function_scoped_fixture],
)
@given(TRAFFIC)
def test_upstream_can_parse_every_forwarded_request(
    router: Harness, origin: Backend, data: bytes
) -> None:
    origin.errors.clear()
    with router.connect() as sock:
        sock.sendall(data)
    last = b"GET /last HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
    assert router.send(last).startswith(b"HTTP/1.1 200 OK")
    assert origin.errors == []
