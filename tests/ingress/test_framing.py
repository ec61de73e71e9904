"""Requests with ambiguous framing are rejected, which prevents request smuggling.

Each case is followed by a second request. Either the first is rejected and the second never
arrives, or both arrive intact and separate. This is checked against the parsers of h11, nginx,
HAProxy and Caddy.
"""

from collections.abc import Iterator

import pytest

from swarmpy.core.routes.refusals import FIELDS_MAX, HEAD_MAX_BYTES
from tests.ingress.support.backend import Backend, backend
from tests.ingress.support.harness import Harness, run_worker, table
from tests.ingress.support.proxies import PROXIES, is_installed, proxy

pytestmark = pytest.mark.slow

NEXT = b"GET /next HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"


@pytest.fixture(scope="module")
def origin() -> Iterator[Backend]:
    with backend() as running:
        yield running


@pytest.fixture(scope="module", params=["h11", *PROXIES])
def router(
    origin: Backend, request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Harness]:
    """Yield a router whose requests go to the upstream directly or through another proxy."""
    if request.param == "h11":
        with run_worker(table(origin.port)) as running:
            yield running
        return
    if not is_installed(request.param):
        pytest.skip(f"needs Debian's package {request.param}")
    at = tmp_path_factory.mktemp(request.param)
    with proxy(request.param, at, origin.port) as port, run_worker(table(port)) as running:
        yield running


@pytest.fixture(autouse=True)
def nothing_seen(origin: Backend) -> None:
    origin.requests.clear()
    origin.errors.clear()


def post(*headers: bytes, body: bytes = b"hello", first: bytes = b"POST /first HTTP/1.1") -> bytes:
    return b"\r\n".join([first, *headers, b"", b""]) + body


HOST = b"Host: x"
LENGTH = b"Content-Length: 5"
CHUNKED = b"Transfer-Encoding: chunked"

REFUSED = {
    "two lengths": post(HOST, LENGTH, b"Content-Length: 6"),
    "the same length twice": post(HOST, LENGTH, LENGTH),
    "a list of lengths": post(HOST, b"Content-Length: 5, 5"),
    "a negative length": post(HOST, b"Content-Length: -5"),
    "a length with a plus": post(HOST, b"Content-Length: +5"),
    "a hexadecimal length": post(HOST, b"Content-Length: 0x5"),
    "a length with an underscore": post(HOST, b"Content-Length: 1_0"),
    "an empty length": post(HOST, b"Content-Length:"),
    "an endless length": post(HOST, b"Content-Length: 99999999999999999999"),
    "a length in other digits": post(HOST, "Content-Length: \u0665".encode()),
    "length and chunks": post(HOST, LENGTH, CHUNKED),
    "chunks and length": post(HOST, CHUNKED, LENGTH),
    "chunks twice": post(HOST, CHUNKED, CHUNKED),
    "chunks that are none": post(HOST, b"Transfer-Encoding: xchunked"),
    "chunks in quotes": post(HOST, b'Transfer-Encoding: "chunked"'),
    "chunks, then something": post(HOST, b"Transfer-Encoding: chunked, identity"),
    "something, then chunks": post(HOST, b"Transfer-Encoding: gzip, chunked"),
    "identity": post(HOST, b"Transfer-Encoding: identity", LENGTH),
    "chunks with a parameter": post(HOST, b"Transfer-Encoding: chunked;q=1"),
    "chunks behind a space of another kind": post(HOST, b"Transfer-Encoding: \xa0chunked"),
    "chunks and a zero": post(HOST, b"Transfer-Encoding: chunked\0"),
    "chunks in an old protocol": post(HOST, CHUNKED, first=b"POST /first HTTP/1.0"),
    "an empty encoding": post(HOST, b"Transfer-Encoding:", LENGTH),
    "encoding with a vertical tab": post(HOST, b"Transfer-Encoding: \x0bchunked"),
    "a space before the colon": post(HOST, b"Content-Length : 5"),
    "a tab before the colon": post(HOST, b"Transfer-Encoding\t: chunked"),
    "a space before the name": post(HOST, b" Content-Length: 5"),
    "a folded line": post(HOST, b"X: 1", b" Content-Length: 5"),
    "a line feed alone": post(HOST, b"X: 1\nContent-Length: 5"),
    "a line feed after a length": post(HOST, b"Content-Length: 5\nX: 1"),
    "a folded length": post(HOST, b"Content-Length:", b" 5"),
    "a carriage return alone": post(HOST, b"X: 1\rContent-Length: 5"),
    "a zero": post(HOST, b"X: a\0b", LENGTH),
    "a vertical tab": post(HOST, b"X: \x0b", LENGTH),
    "no colon": post(HOST, b"nonsense", LENGTH),
    "no name": post(HOST, b": nameless", LENGTH),
    "a name with a control": post(HOST, b"Content\x01Length: 5"),
    "a name in other letters": post(HOST, "C\u00f6ntent: 5".encode()),
    "no headers at all": b"GET /first HTTP/1.1\r\n\r\n",
    "no host": post(LENGTH),
    "two hosts": post(HOST, b"Host: y", LENGTH),
    "a host with a path": post(b"Host: x/y", LENGTH),
    "a host with a user": post(b"Host: a@x", LENGTH),
    "a host with a space": post(b"Host: x y", LENGTH),
    "another protocol": post(HOST, LENGTH, first=b"POST /first HTTP/2.0"),
    "an old protocol": post(HOST, LENGTH, first=b"POST /first HTTP/0.9"),
    "no protocol": post(HOST, LENGTH, first=b"POST /first"),
    "a protocol in small letters": post(HOST, LENGTH, first=b"POST /first http/1.1"),
    "a space in the path": post(HOST, LENGTH, first=b"POST /fir st HTTP/1.1"),
    "a tab in the first line": post(HOST, LENGTH, first=b"POST\t/first HTTP/1.1"),
    "a path without a slash": post(HOST, LENGTH, first=b"POST first HTTP/1.1"),
    "a method with a colon": post(HOST, LENGTH, first=b"PO:ST /first HTTP/1.1"),
    "two spaces": post(HOST, LENGTH, first=b"POST  /first HTTP/1.1"),
    "a tunnel": post(b"Host: x:1", first=b"CONNECT x:1 HTTP/1.1"),
    "trace": post(HOST, LENGTH, first=b"TRACE /first HTTP/1.1"),
    "a size with 0x": post(HOST, CHUNKED, body=b"0x5\r\nhello\r\n0\r\n\r\n"),
    "a size with a sign": post(HOST, CHUNKED, body=b"+5\r\nhello\r\n0\r\n\r\n"),
    "an endless size": post(HOST, CHUNKED, body=b"5" * 20 + b"\r\nhello\r\n0\r\n\r\n"),
    "no size": post(HOST, CHUNKED, body=b"\r\nhello\r\n0\r\n\r\n"),
    "a size that wraps around": post(
        HOST, CHUNKED, body=b"10000000000000005\r\nhello\r\n0\r\n\r\n"
    ),
    "a chunk that ends in a line feed": post(HOST, CHUNKED, body=b"5\r\nhello\n0\r\n\r\n"),
    "an end in line feeds": post(HOST, CHUNKED, body=b"5\r\nhello\r\n0\n\n"),
    "a size that ends in a line feed": post(HOST, CHUNKED, body=b"5\nhello\r\n0\r\n\r\n"),
    "a line feed in an extension": post(HOST, CHUNKED, body=b"5;a\nhello\r\n0\r\n\r\n"),
    "a carriage return in an extension": post(HOST, CHUNKED, body=b"5;\ra\r\nhello\r\n0\r\n\r\n"),
    "a chunk that is too long": post(HOST, CHUNKED, body=b"4\r\nhello\r\n0\r\n\r\n"),
    "a chunk that is too short": post(HOST, CHUNKED, body=b"6\r\nhello\r\n0\r\n\r\n"),
    "an extension without an end": post(HOST, CHUNKED, body=b"5;" + b"a" * 70_000),
    "a length as a trailer": post(HOST, CHUNKED, body=b"0\r\nContent-Length: 9\r\n\r\n"),
    "an encoding as a trailer": post(
        HOST, CHUNKED, body=b"0\r\nTransfer-Encoding: chunked\r\n\r\n"
    ),
    "a trailer without a name": post(HOST, CHUNKED, body=b"0\r\nnonsense\r\n\r\n"),
    "too many fields": post(HOST, LENGTH, *(b"X-%d: 1" % n for n in range(FIELDS_MAX))),
    "too long a head": post(HOST, LENGTH, b"X: " + b"a" * HEAD_MAX_BYTES),
}


@pytest.mark.parametrize("request_", REFUSED.values(), ids=REFUSED.keys())
def test_ambiguous_request_is_rejected(request_: bytes, router: Harness, origin: Backend) -> None:
    answer = router.send(request_ + NEXT)
    assert answer[:10] == b"HTTP/1.1 4" or answer.startswith(b"HTTP/1.1 501"), answer
    assert answer.count(b"HTTP/1.1 ") == 1
    assert origin.requests == []
    assert b"Connection: close" in answer


ACCEPTED = {
    "a length": (post(HOST, LENGTH), b"hello"),
    "a length with spaces": (post(HOST, b"Content-Length:  5 "), b"hello"),
    "no body": (post(HOST, body=b""), b""),
    "an empty body": (post(HOST, b"Content-Length: 0", body=b""), b""),
    "one chunk": (post(HOST, CHUNKED, body=b"5\r\nhello\r\n0\r\n\r\n"), b"hello"),
    "chunks in capitals": (
        post(HOST, b"TRANSFER-ENCODING: Chunked", body=b"A\r\n0123456789\r\n0\r\n\r\n"),
        b"0123456789",
    ),
    "many chunks": (post(HOST, CHUNKED, body=b"1\r\na\r\n002\r\nbc\r\n000\r\n\r\n"), b"abc"),
    "an extension": (post(HOST, CHUNKED, body=b"5;a=b\r\nhello\r\n0;c\r\n\r\n"), b"hello"),
    "a trailer": (post(HOST, CHUNKED, body=b"5\r\nhello\r\n0\r\nX-Sum: 1\r\n\r\n"), b"hello"),
    "a chunk that looks like an end": (
        post(HOST, CHUNKED, body=b"9\r\n0\r\n\r\nGET \r\n0\r\n\r\n"),
        b"0\r\n\r\nGET ",
    ),
    "a body that looks like a request": (
        post(HOST, b"Content-Length: %d" % len(NEXT), body=NEXT),
        NEXT,
    ),
    "empty lines before it": (b"\r\n\r\n" + post(HOST, LENGTH), b"hello"),
    "a length that is no length": (post(HOST, LENGTH, b"Content_Length: 9"), b"hello"),
    "chunks that are no header": (
        post(HOST, LENGTH, b"Transfer_Encoding: chunked", b"X: Transfer-Encoding: chunked"),
        b"hello",
    ),
    "a length for this hop alone": (post(HOST, LENGTH, b"Connection: Content-Length"), b"hello"),
    "chunks for this hop alone": (
        post(HOST, CHUNKED, b"Connection: Transfer-Encoding", body=b"5\r\nhello\r\n0\r\n\r\n"),
        b"hello",
    ),
    "a host for this hop alone": (post(HOST, LENGTH, b"Connection: Host"), b"hello"),
    "a body that GET has": (post(HOST, LENGTH, first=b"GET /first HTTP/1.1"), b"hello"),
    "chunks that DELETE has": (
        post(HOST, CHUNKED, body=b"5\r\nhello\r\n0\r\n\r\n", first=b"DELETE /first HTTP/1.1"),
        b"hello",
    ),
    "a wish for HTTP/2": (
        post(
            HOST,
            LENGTH,
            b"Connection: Upgrade, HTTP2-Settings",
            b"Upgrade: h2c",
            b"HTTP2-Settings: AAMAAABkAAQAAP__",
        ),
        b"hello",
    ),
    "a body that is asked for": (post(HOST, LENGTH, b"Expect: 100-continue"), b"hello"),
    "another host in the first line": (
        post(HOST, LENGTH, first=b"POST http://y/first HTTP/1.1"),
        b"hello",
    ),
    "an empty host": (post(b"Host:", LENGTH), b"hello"),
    "a later version": (post(HOST, LENGTH, first=b"POST /first HTTP/1.2"), b"hello"),
    "an unsupported expectation": (post(HOST, LENGTH, b"Expect: the best"), b"hello"),
    "a size with a space": (post(HOST, CHUNKED, body=b"5 \r\nhello\r\n0\r\n\r\n"), b"hello"),
    "a vertical tab in a trailer": (post(HOST, CHUNKED, body=b"0\r\nX: \x0b\r\n\r\n"), b""),
    "a whole URL": (post(HOST, LENGTH, first=b"POST http://x/first HTTP/1.1"), b"hello"),
}


@pytest.mark.parametrize(("request_", "body"), ACCEPTED.values(), ids=ACCEPTED.keys())
def test_valid_request_arrives_intact(
    request_: bytes, body: bytes, router: Harness, origin: Backend
) -> None:
    answer = router.send(request_ + NEXT)
    assert answer.count(b"HTTP/1.1 200 OK") == 2, answer
    assert [(seen.target, seen.body) for seen in origin.requests] == [
        ("/first", body),
        ("/next", b""),
    ]
    assert origin.errors == []


UNTIDY = {
    "line feeds": b"POST /first HTTP/1.1\nHost: x\nContent-Length: 5\n\nhello",
    "one line feed": post(b"Host: x\nX: 1", LENGTH),
    "a folded header": post(HOST, b"X: 1;", b"\t2", LENGTH),
}


@pytest.mark.parametrize("request_", UNTIDY.values(), ids=UNTIDY.keys())
def test_untidy_request_is_repaired_and_is_the_last_of_its_connection(
    request_: bytes, router: Harness, origin: Backend
) -> None:
    answer = router.send(request_ + NEXT)
    assert answer.count(b"HTTP/1.1 ") == answer.count(b"HTTP/1.1 200 OK") == 1
    assert [(seen.target, seen.body) for seen in origin.requests] == [("/first", b"hello")]


@pytest.mark.parametrize("name", ["a length", "many chunks", "a trailer"])
@pytest.mark.sample(3)
def test_request_may_be_split_at_any_byte(name: str, router: Harness, origin: Backend) -> None:
    request_, body = ACCEPTED[name]
    whole = request_ + NEXT
    for cut in range(1, len(whole)):
        origin.requests.clear()
        answer = router.send(whole[:cut], whole[cut:])
        assert answer.count(b"HTTP/1.1 200 OK") == 2, (cut, answer)
        assert [seen.body for seen in origin.requests] == [body, b""], cut
