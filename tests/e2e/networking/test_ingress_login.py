"""A site behind an HTTP proxy, whose login is a real oauth2-proxy in another stack."""

import gzip
import http.client
import json
import sys
from contextlib import closing
from urllib.parse import urlencode

import bcrypt

from swarmpy.client.sync import SyncClient
from tests.e2e.cluster import until
from tests.e2e.kubernetes.real_clients import tool
from tests.e2e.loopback import loopback_swarm

HTTP, HEALTH = 8000, "/.well-known/swarmpy/health"
MIDDLEWARE = "traefik.http.middlewares.sso.forwardauth."
APP = """
import json, os
from http.server import BaseHTTPRequestHandler, HTTPServer
class Page(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps({"path": self.path, **self.headers}).encode())
HTTPServer((os.environ.get("SWARMPY_ADDRESS", ""), int(os.environ["PORT"])), Page).serve_forever()
"""


def stacks(root):
    """oauth2-proxy checks a password file, so it never contacts its provider."""
    users = root / "users"
    users.write_bytes(b"ann:" + bcrypt.hashpw(b"secret", bcrypt.gensalt(4)))
    options = (
        f"--htpasswd-file={users} --provider=github --client-id=x --client-secret=x "
        f"--cookie-secret={'x' * 32} --email-domain=* --set-xauthrequest --reverse-proxy "
        "--upstream=static://202 --http-address=$$SWARMPY_ADDRESS:$$PORT"
    )
    login = {
        "image": "process",
        "entrypoint": ["sh", "-fc", f"exec {tool('SWARMPY_TEST_OAUTH2_PROXY')} {options}"],
        "labels": {
            MIDDLEWARE + "address": "http://login:4180/",
            MIDDLEWARE + "authResponseHeaders": "X-Auth-Request-User",
        },
        "x-swarmpy": {"ingress": {"path": "/oauth2", "port": 4180, "priority": 100}},
    }
    auth = {
        "address": "http://sso_login:4180/oauth2/auth",
        "response_headers": "X-Auth-Request-User",
        "sign_in_url": "/oauth2/sign_in",
    }
    route = {"host": "wiki.example", "tls": "cluster", "forward_auth": auth}
    wiki = {
        "image": "process",
        "entrypoint": [sys.executable, "-c", APP],
        "labels": {
            "traefik.http.routers.old.rule": "Host(`old.example`)",
            "traefik.http.routers.old.middlewares": "sso@swarm",
        },
        "x-swarmpy": {"ingress": {**route, "compress": True, "preserve_path": True}},
    }
    return {"sso": {"login": login}, "tools": {"wiki": wiki}}


def test_a_visitor_behind_a_proxy_signs_in(tmp_path):
    def fetch(path, headers=(), form=None, host="wiki.example"):
        proxied = {"Host": host, "X-Forwarded-For": "192.0.2.7", "X-Forwarded-Proto": "https"}
        if form:
            proxied["Content-Type"] = "application/x-www-form-urlencoded"
        with closing(http.client.HTTPConnection(swarm.address(2), HTTP, timeout=20)) as client:
            client.request("POST" if form else "GET", path, form, proxied | dict(headers))
            response = client.getresponse()
            return response.status, response.headers, response.read()

    def status(path, *args, **options):
        try:
            return fetch(path, *args, **options)[0]
        except OSError:
            return 0

    files = stacks(tmp_path)
    with loopback_swarm() as swarm:
        ports = ("--http-port", str(HTTP), "--https-port", "8443")
        swarm.init(1, *ports)
        swarm.join(2, "worker", *ports)
        swarm.until_ready(1, managers=1, nodes=2)
        for name, services in files.items():
            file = tmp_path / f"{name}.yaml"
            file.write_text(json.dumps({"services": services}))
            swarm.swarmpy(1, "stack", "deploy", "-c", str(file), name, timeout_s=100)
        until(lambda: status("/") == 301, 30, "the proxy is not trusted yet")
        assert status(HEALTH) == 200

        swarm.swarmpy(1, "cluster", "update", "--trusted-proxy", "127.0.0.0/8")
        until(lambda: status("/") == 302, 30, "the visitor is sent to the sign-in page")
        forged = {"X-Auth-Request-User": "root"}
        location = fetch("/a", forged)[1]["Location"]
        assert location == "/oauth2/sign_in?rd=https%3A%2F%2Fwiki.example%2Fa"
        code, _, page = fetch("/", host="old.example")
        assert (code, b"<form" in page) == (403, True)
        form = urlencode({"username": "ann", "password": "secret"})
        cookie = {"Cookie": fetch(location, form=form)[1]["Set-Cookie"].partition(";")[0]}

        headers = {**cookie, **forged, "Accept-Encoding": "gzip", "X-Filler": "x" * 2000}
        until(lambda: status("/", cookie) == 200, 30, "the wiki listens")
        seen = json.loads(gzip.decompress(fetch("/img/https://a//b", headers)[2]))
        assert (seen["path"], seen["X-Auth-Request-User"]) == ("/img/https://a//b", "ann")
        assert (seen["X-Real-IP"], seen["X-Forwarded-Proto"]) == ("192.0.2.7", "https")
        seen = json.loads(fetch("/", headers, host="old.example")[2])
        assert seen["X-Auth-Request-User"] == "ann"

        swarm.swarmpy(1, "service", "rm", "sso_login")
        until(lambda: status("/", cookie) == 503, 30, "the route fails closed")
        with SyncClient.connect(swarm.host(1)) as client:
            (problem,) = client.route("tools_wiki").troubles
            (worker,) = (one for one in client.nodes().nodes if not one.HasField("manager"))
        assert "sso_login, which does not exist" in problem

        swarm.swarmpy(1, "node", "update", worker.id, "--availability", "drain")
        until(lambda: status(HEALTH) == 503, 30, "the drained node is not healthy")
        swarm.swarmpy(1, "cluster", "update", "--trusted-proxy-rm", "127.0.0.0/8")
        until(lambda: status("/") == 301, 30, "the proxy is no longer trusted")
