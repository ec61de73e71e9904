"""The HEAD request for a tag, against a registry that issues tokens as Docker Hub does."""

import base64
from http.server import BaseHTTPRequestHandler

import pytest

from swarmpy.runtime.docker.images.head import head_digest, origin_of
from tests.support.servers.http_server import serve_http

DIGEST = "sha256:" + "a" * 64
LOGIN = {"username": "me", "password": "hush"}
TOKENS = {
    "public": b'{"token": "granted"}',
    "private": b'{"token": "granted"}',
    "oauth": b'{"access_token": "granted"}',
    "plain-realm": b'{"token": "granted"}',
    "not-json": b"<html>",
    "list": b"[]",
    "newline": b'{"token": "a\\nb"}',
    "large": b'{"token": "granted"}' + b" " * 70_000,
}


class Hub(BaseHTTPRequestHandler):
    def do_HEAD(self):
        name, host = self.path.split("/")[2], self.headers["Host"]
        if self.headers["Authorization"] == "Bearer granted":
            exists = self.path.endswith("/latest") and "oci.image.index" in self.headers["Accept"]
            self.reply(200 if exists else 404, "Docker-Content-Digest", DIGEST)
        else:
            host = host.replace("127.0.0.1", "localhost") if name == "plain-realm" else host
            self.reply(401, "WWW-Authenticate", f'Bearer realm="http://{host}/t",service="hub"')

    def do_GET(self):
        name = self.path.removeprefix("/t?service=hub&scope=repository%3A").removesuffix("%3Apull")
        is_owner = self.headers["Authorization"] == f"Basic {base64.b64encode(b'me:hush').decode()}"
        if name == "redirect":
            self.reply(302, "Location", self.path.replace(name, "public"))
            return
        self.reply(200, "Content-Type", "application/json")
        self.wfile.write(TOKENS[name] if is_owner or name != "private" else b'{"token": "none"}')

    def reply(self, status, *header):
        self.send_response_only(status)
        self.send_header(*header)
        self.end_headers()


@pytest.fixture(scope="module")
def hub():
    with serve_http(Hub) as address:
        yield address


@pytest.mark.parametrize(
    ("name", "login"), [("public", {}), ("oauth:latest", {}), ("private", LOGIN)]
)
def test_a_token_gives_access_to_the_digest(hub, name, login):
    assert head_digest(f"{hub}/{name}", login) == DIGEST


@pytest.mark.parametrize(
    "name",
    ["public:2", "private", "plain-realm", "redirect", "not-json", "list", "newline", "large"],
)
def test_any_failure_gives_no_digest(hub, name):
    assert head_digest(f"{hub}/{name}", {}) == ""


def test_only_a_registry_on_this_host_is_used_without_tls():
    assert origin_of("docker.io") == "https://registry-1.docker.io"
    assert origin_of("localhost:5000") == "http://localhost:5000"
    assert origin_of("127.0.0.1.example") == "https://127.0.0.1.example"
