"""Request filters: the changes that they make and their local replies."""

import base64

import pytest

from swarmpy.core.routes.filter import LocalReply
from swarmpy.core.routes.filters import build_filter
from swarmpy.core.routes.headers import Forwarded, Headers
from swarmpy.core.routes.passwords import Deferred
from swarmpy.core.routes.request import Request
from swarmpy.errors import InvalidInput
from swarmpy.pb.http_pb2 import (
    BasicAuth,
    HeaderChange,
    HttpFilter,
    IpAllowList,
    PathRewrite,
    RateLimit,
    Redirect,
)


def make_request(
    target: str = "/a/b?c=d", *headers: str, method: str = "GET", matched: str = "/a"
) -> Request:
    lines = "\r\n".join(["Host: x.example:8080", *headers]).encode()
    forwarded = Forwarded("192.0.2.9", 5000, 80, is_tls=False)
    request = Request(f"{method} {target}".encode(), Headers(lines), forwarded)
    request.matched = matched.encode()
    return request


def apply_filter(spec: HttpFilter, request: Request, now: float = 0.0) -> LocalReply | None:
    return build_filter(spec).apply(request, now)


@pytest.mark.parametrize(
    ("spec", "path", "prefix"),
    [
        (HttpFilter(strip_prefix="/a"), "/b", "/a"),
        (HttpFilter(strip_prefix="/a/"), "/b", "/a"),
        (HttpFilter(strip_prefix="/a/b"), "/", "/a/b"),
        (HttpFilter(strip_prefix="/c"), "/a/b", ""),
        (HttpFilter(add_prefix="/v1"), "/v1/a/b", ""),
        (HttpFilter(replace_prefix="/z"), "/z/b", "/a"),
        (HttpFilter(replace_prefix="/"), "/b", "/a"),
    ],
    ids=str,
)
def test_path_prefix_is_replaced(spec: HttpFilter, path: str, prefix: str) -> None:
    request = make_request()
    assert apply_filter(spec, request) is None
    assert (request.path, request.query) == (path.encode(), b"?c=d")
    line = f"X-Forwarded-Prefix: {prefix}\r\n".encode()
    assert (line in request.head(b"1")) == bool(prefix)


@pytest.mark.parametrize(
    ("spec", "method", "status", "to"),
    [
        (Redirect(scheme="https"), "GET", 302, "https://x.example/a/b?c=d"),
        (Redirect(scheme="https", permanent=True), "GET", 301, "https://x.example/a/b?c=d"),
        (Redirect(scheme="https", port=8443), "POST", 307, "https://x.example:8443/a/b?c=d"),
        (
            Redirect(regex="^http://([^/]+)/a/(.*)", replacement="http://www.$1/${2}"),
            "GET",
            302,
            "http://www.x.example:8080/b?c=d",
        ),
    ],
    ids=str,
)
def test_redirect(spec: Redirect, method: str, status: int, to: str) -> None:
    reply = apply_filter(HttpFilter(redirect=spec), make_request(method=method))
    assert reply is not None
    assert (reply.status, reply.lines) == (status, f"Location: {to}\r\n".encode())


def test_no_redirect_to_the_same_url() -> None:
    assert apply_filter(HttpFilter(redirect=Redirect(scheme="http")), make_request()) is None
    other = Redirect(regex="^http://y", replacement="http://z")
    assert apply_filter(HttpFilter(redirect=other), make_request()) is None


def test_headers_are_set_and_removed_both_ways() -> None:
    change = HeaderChange(
        request={"X-New": "1", "Accept": "", "Host": "y"}, response={"Server": "", "X-Frame": "no"}
    )
    request = make_request("/", "accept: a", "X-Old: 2")
    assert apply_filter(HttpFilter(headers=change), request) is None
    assert request.lines.split(b"\r\n") == [b"X-Old: 2", b"Host: y", b"X-New: 1"]
    assert request.response_lines == b"X-Frame: no\r\n"
    assert b"server" in request.response_removed


def test_rate_limit_rejects_and_refills() -> None:
    limit = build_filter(HttpFilter(rate_limit=RateLimit(average=60, period_s=60, burst=3)))
    assert [limit.apply(make_request(), now=0.0) for _ in range(3)] == [None] * 3
    refusal = limit.apply(make_request(), now=0.5)
    assert refusal is not None
    assert (refusal.status, refusal.lines) == (429, b"Retry-After: 1\r\n")
    assert limit.apply(make_request(), now=1.5) is None


def test_ip_allow_list() -> None:
    assert (
        apply_filter(HttpFilter(ip_allow_list=IpAllowList(ranges=["192.0.2.0/24"])), make_request())
        is None
    )
    refusal = apply_filter(
        HttpFilter(ip_allow_list=IpAllowList(ranges=["10.0.0.0/8"])), make_request()
    )
    assert refusal is not None
    assert refusal.status == 403


@pytest.mark.parametrize(
    ("sent", "is_let_in"),
    [("ann:secret", True), ("ann:wrong", False), ("bob:secret", False), ("ann", False)],
)
def test_basic_auth(sent: str, *, is_let_in: bool) -> None:
    users = ["ann:$apr1$k426dK8M$5o13dzzl5OtxWXKlWyKC5/"]
    step = build_filter(HttpFilter(basic_auth=BasicAuth(users=users, realm="here")))
    line = "Authorization: Basic " + base64.b64encode(sent.encode()).decode()
    later = step.apply(make_request("/", line), now=0.0)
    assert isinstance(later, Deferred)
    later.work()
    request = make_request("/", line)
    reply = step.apply(request, now=0.0)
    if is_let_in:
        assert reply is None
        assert b"Authorization" not in request.head(b"1")
    else:
        assert reply is not None
        assert reply.status == 401
        assert b'Basic realm="here"' in reply.lines


@pytest.mark.parametrize(
    "spec",
    [
        HttpFilter(),
        HttpFilter(redirect=Redirect(regex="(")),
        HttpFilter(headers=HeaderChange(request={"X": "a\r\nHost: y"})),
        HttpFilter(ip_allow_list=IpAllowList(ranges=["here"])),
        HttpFilter(basic_auth=BasicAuth(users=["ann:{SHA}abc"])),
    ],
    ids=str,
)
def test_invalid_filter_is_rejected(spec: HttpFilter) -> None:
    with pytest.raises(InvalidInput):
        build_filter(spec)


@pytest.mark.parametrize(
    ("regex", "replacement", "path"),
    [
        ("^/a/(.*)", "/z/$1", b"/z/b"),
        ("(.*)", "/z${1}", b"/z/a/b"),
        ("^/a(/x)?/", "$1", b"/b"),
        ("[ab]", "c", b"/c/c"),
    ],
)
def test_path_is_rewritten(regex: str, replacement: str, path: bytes) -> None:
    request = make_request("/a/b?c=d", "X-Replaced-Path: /forged")
    spec = HttpFilter(rewrite_path=PathRewrite(regex=regex, replacement=replacement))
    assert apply_filter(spec, request) is None
    assert (request.path, request.query) == (path, b"?c=d")
    assert request.lines == b"Host: x.example:8080\r\nX-Replaced-Path: /a/b"


def test_rewrite_skips_other_paths_and_rejects_new_dot_segments() -> None:
    spec = HttpFilter(rewrite_path=PathRewrite(regex="^/api(.*)", replacement="/v1/$1"))
    request = make_request("/other")
    assert apply_filter(spec, request) is None
    assert request.path == b"/other"
    reply = apply_filter(spec, make_request("/api../admin"))
    assert reply is not None
    assert reply.status == 400
