"""Forward authentication admits only what its service has approved, and fails closed."""

import contextlib
import http.client
import socket
import threading
from dataclasses import replace

import pytest

from swarmpy.ingress.worker import auth_request
from swarmpy.ingress.worker.tls import _client_context
from swarmpy.pb.http_pb2 import IngressSettings
from tests.ingress.support.backend import backend, sends
from tests.ingress.support.certificates import certificate
from tests.ingress.support.harness import CLOSED_PORT, TIMEOUT_S, get, run_worker, status_of
from tests.ingress.support.http2 import Http2
from tests.ingress.support.stacks import routed

ROUTE = """{forward_auth: {
    address: 'http://auth:9091/verify?a=b', response_headers: [Remote-User, Remote-Groups],
    response_cookies: session}}"""
ADMIT = (
    b"HTTP/1.1 200 OK\r\nRemote-User: ann\r\nX-Other: 1\r\nSet-Cookie: session=new\r\n"
    b"Set-Cookie: other=1\r\nContent-Length: 2\r\n\r\nok"
)
DENY = (
    b"HTTP/1.1 401 No\r\nSet-Cookie: state=1\r\nLocation: /login\r\n"
    b"Transfer-Encoding: chunked\r\n\r\n7\r\nsign in\r\n0\r\n\r\n"
)
UPGRADE = b"HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
COOKIE = "Cookie: session=good"


def verify(seen, sock):
    sock.sendall(ADMIT if seen.header("cookie") == ["session=good"] else DENY)
    return True


def tunnel(_seen, sock):
    sock.sendall(UPGRADE)
    sock.sendall(sock.recv(100))
    return False


@contextlib.contextmanager
def protected(responder=verify, route=ROUTE):
    with backend({"/ws": tunnel}) as web, backend({"/verify": responder}) as auth:
        first = routed(route.replace("PORT", str(auth.port)), web=web.port, auth=auth.port)
        with run_worker(first) as worker:
            yield worker, web, auth
    assert not web.errors
    assert not auth.errors


@pytest.fixture(scope="module")
def site():
    with protected() as running:
        yield running


def test_the_service_learns_what_was_requested_from_the_router_alone(site):
    worker, _, auth = site
    forged = ("X-Forwarded-Uri: /open", "X_Original_URL: /open", "X-Original-Method: GET")
    lines = (COOKIE, "Content-Length: 4", "Expect: 100-continue", *forged)
    worker.send(get("/a/../b?c=d", *lines, method="POST") + b"body")
    seen = auth.requests[-1]
    assert (seen.method, seen.target, seen.body) == ("GET", "/verify?a=b", b"")
    assert dict(seen.headers).items() >= {
        ("host", "auth:9091"), ("x-forwarded-host", "x"), ("x-forwarded-method", "POST"),
        ("x-forwarded-uri", "/b?c=d"), ("x-forwarded-for", "127.0.0.1"),
        ("x-original-url", "http://x/b?c=d"), ("x-original-method", "POST"),
    }  # fmt: skip
    assert len(dict(seen.headers)) == len(seen.headers)
    assert not {"/open", "100-continue"} & set(dict(seen.headers).values())


def test_identity_headers_come_only_from_the_service(site):
    worker, web, _ = site
    forged = (
        "remote-user: root",
        "Remote_User: root",
        "Remote.Groups: root",
        "REMOTE-GROUPS: root",
    )
    response = worker.send(get("/", COOKIE, *forged))
    assert b"Set-Cookie: session=new" in response
    assert b"other=1" not in response
    worker.send(get("/", COOKIE, "Connection: Remote-User"))
    for seen in web.requests[-2:]:
        assert [one for one in seen.headers if "remote" in one[0]] == [("remote-user", "ann")]
        assert not seen.header("x-other")


def test_a_denial_goes_to_the_client_and_the_connection_stays_usable(site):
    worker, web, _ = site
    count = len(web.requests)
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", worker.port, TIMEOUT_S)) as one:
        for method, body in (("GET", b"sign in"), ("HEAD", b""), ("GET", b"sign in")):
            one.request(method, "/")
            response = one.getresponse()
            assert (response.status, response.read()) == (401, body)
            assert response.headers["Set-Cookie"] == "state=1"
            assert response.headers["Location"] == "/login"
        assert len(web.requests) == count
        upload = bytes(range(256)) * 8000
        one.request("POST", "/", upload, {"Cookie": "session=good"})
        assert one.getresponse().read() == upload


def test_each_http2_stream_is_decided_separately(site):
    client = Http2(site[0].connect())
    upload = b"x" * 300_000
    with client.sock:
        cookies = [("cookie", f"session={one}") for one in ["good", "bad"] * 20]
        streams = [client.request("/", cookie, body=b"hello") for cookie in cookies]
        assert [client.response(one).body for one in streams] == [b"hello", b"sign in"] * 20
        assert client.response(client.request("/", cookies[0], body=upload)).body == upload


def test_a_websocket_is_authenticated_before_the_upgrade(site):
    worker, _, auth = site
    upgrade = ("Connection: Upgrade", "Upgrade: websocket")
    assert status_of(worker.send(get("/ws", *upgrade))) == 401
    assert worker.send(get("/ws", COOKIE, *upgrade) + b"frame") == UPGRADE + b"frame"
    assert not auth.requests[-1].header("upgrade")


OK = b"HTTP/1.1 200 OK\r\n"
FAULTS = {
    "closes": sends(close_after=True),
    "not HTTP": sends(b"welcome\r\n\r\n"),
    "upgrades": sends(UPGRADE),
    "truncated": sends(OK + b"Content-Length: 99999\r\n\r\nok", close_after=True),
    "bare CR": sends(OK + b"Remote-User: a\rAdmin: 1\r\nContent-Length: 0\r\n\r\n"),
    "large body": sends(OK + b"Content-Length: 5000000\r\n\r\n" + b"x" * 5_000_000),
    "large head": sends(OK + b"A: " + b"x" * 11_000_000),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_a_faulty_service_admits_nothing(fault):
    with protected(FAULTS[fault]) as (worker, web, _):
        response = worker.send(get("/", COOKIE))
        assert status_of(response) == 502
        assert b"the authentication service" in response
        assert not web.requests
        assert not any(one.in_flight for one in worker.router.config.upstreams.values())


@pytest.mark.slow
def test_a_missing_service_admits_nothing():
    with backend() as web:
        for first, status in (
            (routed(ROUTE, web=web.port, auth=CLOSED_PORT), 502),
            (routed(ROUTE, web=web.port), 503),
            (routed("{forward_auth: 'http://other_stack/'}", web=web.port), 503),
        ):
            with run_worker(first) as worker:
                assert status_of(worker.send(get("/", COOKIE))) == status
    assert not web.requests


@pytest.mark.interpreted
@pytest.mark.parametrize(
    "sent", [b"", pytest.param(OK + b"Content-Length: 99999\r\n\r\n", marks=pytest.mark.long)]
)
def test_a_slow_service_admits_nothing(monkeypatch, sent):
    monkeypatch.setattr(auth_request, "TIMEOUT_S", 0.1)
    with protected(sends(sent)) as (worker, web, _):
        assert status_of(worker.send(get("/", COOKIE))) == 504
        assert not web.requests


def test_a_client_that_leaves_cancels_its_request_to_the_service():
    is_asked, is_cancelled = threading.Event(), threading.Event()

    def wait(_seen, sock):
        is_asked.set()
        if not sock.recv(1):
            is_cancelled.set()
        return False

    with protected(wait) as (worker, _, _):
        with worker.connect() as sock:
            sock.sendall(get("/"))
            assert is_asked.wait(TIMEOUT_S)
        assert is_cancelled.wait(TIMEOUT_S)


@pytest.mark.parametrize(
    ("url", "location"),
    [
        ("/start", b"/start?rd=https%3A%2F%2Fx%2Fa%3Fb%3Dc%26d"),
        ("$$scheme://$$host/s?rd=$$escaped_request_uri", b"https://x/s?rd=%2Fa%3Fb%3Dc%26d"),
    ],
)
def test_status_401_becomes_a_redirect_to_the_sign_in_page(url, location):
    route = f"""{{forward_auth: {{
        address: 'http://auth/verify', sign_in_url: '{url}', request_headers: Cookie}}}}"""
    with backend({"/verify": verify}) as auth:
        settings = IngressSettings(trusted_proxies=["127.0.0.1"])
        with run_worker(replace(routed(route, auth=auth.port), settings=settings)) as worker:
            response = worker.send(get("/a?b=c&d", "X-Forwarded-Proto: https", "Accept: */*"))
    assert status_of(response) == 302
    assert b"\r\nLocation: %b\r\nSet-Cookie: state=1\r\n" % location in response
    assert not auth.requests[0].header("accept")


@pytest.mark.parametrize("name", ["localhost", "other.example"])
def test_an_outside_service_is_resolved_and_its_certificate_verified(monkeypatch, tmp_path, name):
    (tmp_path / "ca.pem").write_bytes(certificate(name).chain_pem)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    _client_context.cache_clear()
    with backend() as web, backend({"/verify": verify}, certificate(name)) as auth:
        origin = f"https://localhost:{auth.port}"
        with run_worker(routed(f"{{forward_auth: '{origin}/verify'}}", web=web.port)) as worker:
            admitted, denied = worker.send(get("/", COOKIE)), worker.send(get("/"))
    _client_context.cache_clear()
    if name == "localhost":
        assert (status_of(admitted), status_of(denied)) == (200, 401)
        assert f"Location: {origin}/login\r\n".encode() in denied
    else:
        assert status_of(admitted) == 502
        assert b"certificate" in admitted
        assert not auth.requests


def test_a_slow_lookup_delays_no_other_route_and_a_failed_one_admits_nothing(monkeypatch):
    may_fail, real = threading.Event(), socket.getaddrinfo

    def resolve(host, *args, **options):
        if host == b"sso.invalid":
            may_fail.wait(TIMEOUT_S)
            raise socket.gaierror
        return real(host, *args, **options)

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    routes = "[{path: /open}, {forward_auth: 'http://sso.invalid/'}]"
    with protected(route=routes) as (worker, web, _), worker.connect() as waiting:
        waiting.sendall(get("/"))
        assert status_of(worker.send(get("/open"))) == 200
        may_fail.set()
        assert status_of(waiting.recv(1000)) == 503
        assert len(web.requests) == 1


@pytest.mark.parametrize(
    "identity",
    [
        "forward_auth: {address: 'http://auth/', response_headers: [Remote-User, Authorization]}",
        "trusted_headers: [Remote-User, Authorization]",
    ],
    ids=["login", "proxy"],
)
def test_the_other_routes_of_a_service_remove_its_identity_headers(identity):
    with protected(route=f"[{{path: /admin, {identity}}}, {{path: /}}]") as (worker, web, _):
        sent = ("Remote-User: boss", "remote_user: boss", "Authorization: own", COOKIE)
        assert status_of(worker.send(get("/open", *sent))) == 200
        seen = web.requests[-1]
        assert "boss" not in dict(seen.headers).values()
        assert (seen.header("authorization"), seen.header("cookie")) == (["own"], ["session=good"])
