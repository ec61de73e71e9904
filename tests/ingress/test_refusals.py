"""A refusal names its cause on the page, in the log and in the counters, and explain agrees."""

import contextlib
import ssl

import pytest
from h2.errors import ErrorCodes

from swarmpy.core.routes.refusals import HEAD_MAX_BYTES, REFUSALS
from swarmpy.core.routes.reports.explain import explain_url
from swarmpy.core.routes.reports.stats import merge_reports
from swarmpy.ingress.worker.access_log import REFUSAL_BURST
from swarmpy.ingress.worker.report import build_report
from swarmpy.pb.control_pb2 import ExplainUrlRequest
from tests.ingress.support.backend import backend, sends
from tests.ingress.support.certificates import certificate, insecure_context
from tests.ingress.support.harness import get, run_worker, status_of
from tests.ingress.support.http2 import Http2
from tests.ingress.support.stacks import routed, table_of
from tests.ingress.support.stepped import stepped

pytestmark = pytest.mark.slow

STACK = """
services:
  web:
    image: i
    x-swarmpy:
      ingress:
        - {host: x, path: /open}
        - {host: x, path: /small, max_body: 1}
        - {host: x, path: /office, allow: 192.0.2.1}
        - {host: x, path: /admin, basic_auth: 'me:$$apr1$$H6uskkkW$$IgXLP6ewTrSuBkTrqE8wj/'}
        - {host: bücher.example}
  gone: {image: i, x-swarmpy: {ingress: x/gone}}
"""
MARK = "<marker>"
POST = f"POST /open?{MARK} HTTP/1.1\r\nHost: x\r\n".encode()
REQUESTS = {
    "request_line": f"GET /open?{MARK}\r\nHost: x\r\n\r\n".encode(),
    "url_character": get(f"/open?{MARK} b"),
    "method": get(f"/open?{MARK}", method="TRACE"),
    "host": get("/open", f"Host: {MARK}"),
    "header": get("/open", f"{MARK}: 1"),
    "head_size": get("/open", f"Cookie: {MARK}" + "a" * HEAD_MAX_BYTES),
    "framing": POST + b"Content-Length: 1\r\nContent-Length: 2\r\n\r\n",
    "transfer_encoding": POST + b"Transfer-Encoding: gzip\r\n\r\n",
    "chunk": POST + b"Transfer-Encoding: chunked\r\n\r\nz\r\n",
    "tls_on_http_port": b"\x16\x03\x01\x00\x05hello",
    "no_route": get(f"/{MARK}"),
    "ambiguous_path": get(f"/open/..\\admin/{MARK}"),
    "address": get(f"/office?{MARK}"),
    "password": get(f"/admin?{MARK}"),
    "body_size": get(f"/small?{MARK}", "Content-Length: 2") + b"ab",
    "no_task": get(f"/gone?{MARK}"),
}


@contextlib.contextmanager
def site(*certificates):
    with backend() as web, run_worker(table_of(STACK, web=web.port), certificates) as worker:
        yield worker


def assert_recorded(worker, code):
    assert merge_reports([build_report(worker.router)]).refusals == {code: 1}
    [entry] = [one for one in worker.router.log.flush().requests if one.refusal]
    assert (entry.refusal, entry.cause, entry.client) == (code, REFUSALS[code].reason, "127.0.0.1")
    return entry


def assert_explained(response, worker, code):
    entry = assert_recorded(worker, code)
    assert status_of(response) == entry.status == REFUSALS[code].status
    assert response.endswith(f"request {entry.id}\n{entry.cause}\n".encode())
    assert MARK.encode() not in response


@pytest.mark.parametrize("code", REQUESTS)
def test_a_refused_request_is_explained_logged_and_counted(code):
    with site() as worker:
        response = worker.send(REQUESTS[code])
    assert_explained(response, worker, code)


@pytest.mark.parametrize(
    ("code", "sent"),
    [("head_timeout", POST), ("body_timeout", POST + b"Content-Length: 1\r\n\r\n")],
)
def test_a_client_has_a_minute_for_its_head_and_for_more_of_its_body(code, sent):
    with backend() as web, stepped(table_of(STACK, web=web.port)) as worker:
        client = worker.sockets.enter_context(worker.connect())
        client.sendall(sent)
        client.setblocking(False)
        for _ in range(20):
            worker.step()
        worker.step(45)
        assert not worker.router.refusals
        worker.step(16)
        assert_explained(worker.response(client), worker, code)


def test_a_full_route_says_so():
    with (
        backend({"/": sends()}) as web,
        stepped(routed("{max_in_flight: 1}", web=web.port)) as worker,
    ):
        _, queued = worker.request(), worker.request()
        worker.step(6)
        assert_explained(worker.response(queued), worker, "overload")


def test_plain_http_on_the_tls_port_gets_a_page():
    with site(certificate("x")) as worker:
        response = worker.send(get("/open"), port=worker.tls_port)
    assert_explained(response, worker, "http_on_tls_port")


@pytest.mark.parametrize(("code", "hosts"), [("no_certificate", ()), ("tls_handshake", ("x",))])
def test_a_failed_handshake_is_logged_and_counted(code, hosts):
    context = insecure_context()
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.set_ciphers("ECDHE-RSA-AES128-GCM-SHA256")  # the certificate has no RSA key
    with site(*map(certificate, hosts)) as worker, pytest.raises((ssl.SSLError, ConnectionError)):
        context.wrap_socket(worker.connect(worker.tls_port))
    assert_recorded(worker, code)


def test_a_large_http2_head_fails_only_its_own_request():
    cookies = [("cookie", f"c{number}=" + "a" * 1000) for number in range(150)]
    with site() as worker, worker.connect() as sock:
        client = Http2(sock)
        assert client.response(client.request("/open", *cookies)).headers[":status"] == "431"
        assert client.response(client.request("/open", *cookies[:120])).headers[":status"] == "200"
    assert_recorded(worker, "head_size")


@pytest.mark.parametrize("fields", [[("a", "~" * 70_000)], [("a", "b" * 3000)] * 100])
def test_a_head_that_ends_an_http2_connection_is_logged_and_counted(fields):
    with site() as worker, worker.connect() as sock:
        client = Http2(sock)
        client.request("/open", *fields)
        with contextlib.suppress(ConnectionResetError):
            assert client.goaway_code()
    assert_recorded(worker, "invalid_http2")


def test_a_header_that_http2_forbids_sends_the_client_to_http1():
    with site() as worker, worker.connect() as sock:
        client = Http2(sock)
        client.connection.config.normalize_outbound_headers = False
        client.connection.config.validate_outbound_headers = False
        response = client.response(client.request("/open", ("authorization", "Bearer ")))
        assert response.reset == ErrorCodes.HTTP_1_1_REQUIRED
        assert client.response(client.request("/open")).headers[":status"] == "200"
    assert_recorded(worker, "invalid_http2_header")


def test_a_flood_of_one_refusal_is_counted_but_hides_no_other_in_the_log():
    with site() as worker:
        for code in ["no_route"] * 100 + ["address"]:
            worker.send(REQUESTS[code])
    assert worker.router.refusals == {"no_route": 100, "address": 1}
    codes = [one.refusal for one in worker.router.log.flush().requests]
    assert REFUSAL_BURST <= codes.count("no_route") < 2 * REFUSAL_BURST
    assert codes[-1] == "address"


@pytest.mark.parametrize(
    ("target", "method", "headers", "code"),
    [
        ('/open?filter={"a":1}|^`\\', "GET", {}, ""),
        ("/open/a|b\\c;d", "GET", {}, ""),
        ("/open?a b", "GET", {}, "url_character"),
        ("/open/a\tb", "GET", {}, "url_character"),
        ("/open/..%2fadmin", "GET", {}, "ambiguous_path"),
        ("/open/..\\office", "GET", {}, "ambiguous_path"),
        ("/open", "TRACE", {}, "method"),
        ("/open", "GET", {"a b": "c"}, "header"),
        ("/open", "GET", {"a": "b" * HEAD_MAX_BYTES}, "head_size"),
    ],
)
def test_explain_refuses_what_a_router_refuses(target, method, headers, code):
    request = ExplainUrlRequest(url=f"http://x{target}", method=method, headers=headers)
    explanation = explain_url(request, table_of(STACK, web=1))
    assert (explanation.refusal, bool(explanation.routes)) == (code, not code)
    assert not code or explanation.summary.endswith(REFUSALS[code].reason)
    with site() as worker:
        worker.send(get(target, *map(": ".join, headers.items()), method=method))
    assert "".join(worker.router.refusals) == code


@pytest.mark.parametrize("url", ["Bücher.example", "https://ann@bücher.example:8443?a#b c"])
def test_explain_sends_the_host_that_a_browser_would(url):
    [route] = explain_url(ExplainUrlRequest(url=url), table_of(STACK)).routes
    assert route.matches[0].hosts == ["xn--bcher-kva.example"]


@pytest.mark.parametrize(
    ("path", "client", "end"),
    [
        ("/office", "", "clients outside 192.0.2.1 get status 403"),
        ("/office", "192.0.2.2", "192.0.2.2 is refused with status 403"),
        ("/office", "192.0.2.1", "1 task available"),
        ("/admin", "", "it requires a login"),
    ],
)
def test_explain_names_the_restrictions_of_the_matching_route(path, client, end):
    request = ExplainUrlRequest(url=f"x{path}", client=client)
    assert explain_url(request, table_of(STACK, web=1)).summary.endswith(end)
