"""Responses are compressed without being buffered, and only if that is safe."""

import gzip
import http.client
import random
import threading
import zlib
from contextlib import closing

import pytest

from tests.ingress.support.backend import backend, sends
from tests.ingress.support.harness import TIMEOUT_S, get, run_worker
from tests.ingress.support.http2 import Http2
from tests.ingress.support.stacks import routed

TEXT = b"All work and no play. " * 100
LARGE = random.Random(1).randbytes(1 << 20).hex().encode()
HTML = "Content-Type: text/html; charset=utf-8"
CHUNKED = b"HTTP/1.1 200 OK\r\nContent-Type: %b\r\nTransfer-Encoding: chunked\r\n\r\n"
GZIP = {"Accept-Encoding": "br, GZIP;q=0.5"}


def fixed(*lines, body=TEXT, status=200):
    head = "\r\n".join([f"HTTP/1.1 {status} X", f"Content-Length: {len(body)}", *lines, "", ""])

    def respond(seen, sock):
        sock.sendall(head.encode() + (b"" if seen.method == "HEAD" else body))
        return True

    return respond


COMPRESSED = {
    "/": fixed(HTML, 'ETag: "v1"', "Accept-Ranges: bytes", "Vary: Cookie"),
    "/large": fixed("Content-Type: application/ld+json", body=LARGE),
    "/closed": sends(b"HTTP/1.0 200 OK\r\nContent-Type: text/css\r\n\r\n", TEXT, close_after=True),
    "/chunked": sends(
        CHUNKED % b"text/plain", b"%x\r\n%b\r\n" % (len(TEXT), TEXT), b"0\r\nSum: 1\r\n\r\n"
    ),
}
UNCHANGED = {
    "/small": fixed(HTML, body=TEXT[:1023]),
    "/image": fixed("Content-Type: image/png"),
    "/untyped": fixed(),
    "/encoded": fixed(HTML, "Content-Encoding: br"),
    "/fixed": fixed(HTML, "Cache-Control: public, No-Transform"),
    "/digest": fixed(HTML, "Content-Digest: sha-256=:x:"),
    "/range": fixed(HTML, "Content-Range: bytes 0-2199/9000", status=206),
    "/events": fixed("Content-Type: text/event-stream"),
    "/grpc": fixed("Content-Type: application/grpc+json"),
}


@pytest.fixture(scope="module")
def site():
    with (
        backend(COMPRESSED | UNCHANGED) as web,
        run_worker(routed("{compress: true}", web=web.port)) as worker,
    ):
        yield worker, web


@pytest.fixture
def client(site):
    with closing(http.client.HTTPConnection("127.0.0.1", site[0].port, TIMEOUT_S)) as connection:
        yield connection


def fetch(client, path, headers=GZIP, method="GET"):
    client.request(method, path, headers=headers)
    response = client.getresponse()
    return response.headers, response.read()


@pytest.mark.parametrize("path", COMPRESSED)
def test_every_framing_is_compressed_for_every_protocol(site, client, path):
    expected = LARGE if path == "/large" else TEXT
    for _ in range(2):
        headers, body = fetch(client, path)
        assert headers["Content-Encoding"] == "gzip"
        assert gzip.decompress(body) == expected
        assert len(body) < 0.6 * len(expected)
    old = get(path, "Accept-Encoding: gzip").replace(b"HTTP/1.1", b"HTTP/1.0")
    assert gzip.decompress(site[0].send(old).partition(b"\r\n\r\n")[2]) == expected
    http2 = Http2(site[0].connect())
    with http2.sock:
        response = http2.response(http2.request(path, ("accept-encoding", "gzip")))
    assert gzip.decompress(response.body) == expected
    assert response.trailers == ({"sum": "1"} if path == "/chunked" else {})


def test_caches_can_tell_the_two_forms_apart(client):
    headers, _ = fetch(client, "/")
    assert (headers["ETag"], headers["Accept-Ranges"]) == ('W/"v1"', None)
    assert headers.get_all("Vary") == ["Cookie", "Accept-Encoding"]
    for method, request in (
        ("HEAD", GZIP),
        ("GET", {"Accept-Encoding": "identity"}),
        ("GET", {"Accept-Encoding": "*, gzip; q=0.0"}),
        ("GET", {**GZIP, "Cache-Control": "no-transform"}),
    ):
        headers, body = fetch(client, "/", request, method)
        assert body == (b"" if method == "HEAD" else TEXT)
        assert (headers["ETag"], headers["Content-Length"]) == ('"v1"', str(len(TEXT)))
        assert headers.get_all("Vary") == ["Cookie", "Accept-Encoding"]


@pytest.mark.parametrize("path", UNCHANGED)
def test_other_responses_stay_as_they_are(client, path):
    headers, body = fetch(client, path)
    assert headers["Content-Encoding"] != "gzip"
    assert body in {TEXT, TEXT[:1023]}


def test_each_piece_arrives_at_once_and_a_truncation_is_not_hidden(site, client):
    is_read = threading.Event()

    def stream(_seen, sock):
        sock.sendall(CHUNKED % b"application/x-ndjson" + b"5\r\nfirst\r\n")
        is_read.wait(TIMEOUT_S)
        return False

    site[1].responders["/stream"] = stream
    client.request("GET", "/stream", headers=GZIP)
    response = client.getresponse()
    assert zlib.decompressobj(31).decompress(response.read1()) == b"first"
    is_read.set()
    with pytest.raises(http.client.IncompleteRead):
        response.read()
