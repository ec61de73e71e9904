"""The same labels have the same effect in the ingress and in Traefik."""

import gzip
import http.client
import json
import time
from contextlib import closing

import pytest

from tests.e2e.kubernetes.real_clients import tool
from tests.ingress.support.backend import backend
from tests.ingress.support.harness import TIMEOUT_S, run_worker
from tests.ingress.support.proxies import listening
from tests.ingress.support.stacks import table_of
from tests.ingress.support.tasks import free_port

pytestmark = pytest.mark.system

ADDRESS = "http://AUTH/verify?realm=a"
MIDDLEWARES = {
    "auth": {
        "forwardAuth": {
            "address": ADDRESS,
            "authResponseHeaders": ["Remote-User", "Remote-Groups"],
            "authResponseHeadersRegex": "^X-Auth-",
            "addAuthCookiesToResponse": ["session"],
        }
    },
    "few": {"forwardAuth": {"address": ADDRESS, "authRequestHeaders": ["Accept", "X-Status"]}},
    "strip": {"stripPrefix": {"prefixes": ["/before", "/after"]}},
    "gzip": {"compress": {"excludedContentTypes": ["text/csv"], "minResponseBodyBytes": 500}},
    "only": {"compress": {"includedContentTypes": ["application/pdf"]}},
}
ROUTERS = {
    "auth": ["auth"], "few": ["few"], "before": ["strip", "auth"], "after": ["auth", "strip"],
    "gzip": ["gzip"], "only": ["only"], "both": ["auth", "gzip"],
}  # fmt: skip
FORGED = {"Remote-User": "root", "Remote-Groups": "root", "X-Auth-Role": "root"}
GZIP = {"Accept-Encoding": "gzip"}
CASES = [
    ("GET", "/auth/a%20b?c=d&e", {"Cookie": "a=b", "Authorization": "Bearer x"}),
    ("POST", "/auth", {}),
    ("HEAD", "/auth", {}),
    ("GET", "/auth", FORGED),
    ("GET", "/auth", {"Connection": "Remote-User"}),
    ("GET", "/auth", {"X-Forwarded-For": "192.0.2.1", "X-Forwarded-Uri": "/open"}),
    ("GET", "/auth", {"X-Forwarded-Host": "other", "X-Forwarded-Method": "PUT"}),
    *(("GET", "/auth", {"X-Status": str(code)}) for code in (202, 302, 401, 403, 500)),
    ("POST", "/auth", {"X-Status": "401"}),
    ("GET", "/few", {"Accept": "text/html", "Cookie": "a=b"}),
    ("GET", "/before/a", {}),
    ("GET", "/after/a", {}),
    ("GET", "/both", GZIP),
    ("GET", "/gzip", GZIP),
    ("GET", "/gzip", {}),
    ("HEAD", "/gzip", GZIP),
    ("GET", "/gzip", {"Accept-Encoding": "gzip;q=0"}),
    ("GET", "/gzip", {**GZIP, "X-Size": "499"}),
    ("GET", "/gzip", {**GZIP, "X-Size": "500"}),
    ("GET", "/gzip", {**GZIP, "X-Extra": "Content-Encoding: br"}),
    ("GET", "/only", GZIP),
    ("GET", "/only", {**GZIP, "X-Type": "application/pdf"}),
    *(
        ("GET", "/gzip", {**GZIP, "X-Type": one})
        for one in ("text/csv", "application/json", "application/grpc")
    ),
]
COMPARED = (
    "accept", "authorization", "cookie", "remote-user", "remote-groups", "x-auth-email",
    "x-auth-role", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-private",
)  # fmt: skip


def verify(seen, sock):
    status = "".join(seen.header("x-status")) or "200"
    sock.sendall(
        f"HTTP/1.1 {status} X\r\nRemote-User: ann\r\nX-Auth-Email: ann@example.com\r\n"
        "X-Private: 1\r\nSet-Cookie: session=1\r\nSet-Cookie: other=2\r\n"
        "Location: https://login.example/?rd=x\r\nContent-Length: 4\r\n\r\nauth".encode()
    )
    return True


def page(seen, sock):
    body = b"x" * int("".join(seen.header("x-size")) or 2000)
    lines = [
        f"Content-Type: {''.join(seen.header('x-type')) or 'text/html'}",
        *seen.header("x-extra"),
    ]
    head = "\r\n".join(["HTTP/1.1 200 OK", f"Content-Length: {len(body)}", *lines, "", ""])
    sock.sendall(head.encode() + (b"" if seen.method == "HEAD" else body))
    return True


def labels_of(prefix, value):
    if isinstance(value, dict):
        return [one for key in value for one in labels_of(f"{prefix}.{key}", value[key])]
    return [f"{prefix}={','.join(value) if isinstance(value, list) else value}"]


@pytest.fixture(scope="module")
def proxies(tmp_path_factory):
    """Traefik gets the labels as a file, because it has no Docker to read them from."""
    program, port = tool("SWARMPY_TEST_TRAEFIK"), free_port()
    folder = tmp_path_factory.mktemp("traefik")
    routers = {
        name: {"rule": f"PathPrefix(`/{name}`)", "middlewares": used, "service": "web"}
        for name, used in ROUTERS.items()
    }
    config = {"routers": routers, "middlewares": MIDDLEWARES}
    labels = labels_of("traefik.http", config)
    labels.append("traefik.http.services.web.loadbalancer.server.port=80")
    compose = {"services": {"web": {"image": "i", "labels": labels}, "auth": {"image": "i"}}}
    pages = dict.fromkeys(("/gzip", "/only", "/both"), page)
    with backend(pages) as web, backend({"/verify": verify}) as auth:
        servers = [{"url": f"http://127.0.0.1:{web.port}"}]
        config["services"] = {"web": {"loadBalancer": {"servers": servers}}}
        text = json.dumps({"http": config}).replace("AUTH", f"127.0.0.1:{auth.port}")
        (folder / "routes.yaml").write_text(text)
        argv = [
            program,
            "--global.checkNewVersion=false",
            "--global.sendAnonymousUsage=false",
            f"--entryPoints.web.address=127.0.0.1:{port}",
            f"--providers.file.filename={folder / 'routes.yaml'}",
        ]
        table = table_of(json.dumps(compose).replace("AUTH", "auth"), web=web.port, auth=auth.port)
        with listening(argv, port, folder / "log"), run_worker(table) as worker:
            deadline = time.monotonic() + TIMEOUT_S
            while observe(port, web, auth, "GET", "/gzip", {})["status"] != 200:
                assert time.monotonic() < deadline, (folder / "log").read_text()
                time.sleep(0.05)
            yield worker.port, port, web, auth


def observe(port, web, auth, method, path, headers):
    """Return what the client, the service and the authentication service see of one request."""
    web.requests.clear()
    auth.requests.clear()
    with closing(http.client.HTTPConnection("127.0.0.1", port, TIMEOUT_S)) as client:
        body = b"upload" if method == "POST" else None
        client.request(method, path, body, {"Host": "shop.example", **headers})
        response = client.getresponse()
        body = response.read()
    shown = ("Content-Encoding", "Location", "Set-Cookie", "X-Private")
    asked = (*COMPARED, "x-forwarded-method", "x-forwarded-uri")
    return {
        "status": response.status,
        "headers": {name: response.headers.get_all(name) for name in shown},
        "body": gzip.decompress(body) if body[:2] == b"\x1f\x8b" else body,
        "web": [summary(one, COMPARED) for one in web.requests],
        "auth": [summary(one, asked) for one in auth.requests],
    }


def summary(seen, names):
    return seen.method, seen.target, seen.body, {name: seen.header(name) for name in names}


@pytest.mark.parametrize(("method", "path", "headers"), CASES)
def test_a_request_is_handled_as_by_traefik(proxies, method, path, headers):
    ours, theirs = (observe(port, *proxies[2:], method, path, headers) for port in proxies[:2])
    assert ours == theirs
    assert ours["web"] or ours["auth"]
