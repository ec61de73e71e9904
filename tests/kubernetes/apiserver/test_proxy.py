"""The proxy paths, from the Kubernetes API through a leader to a server on loopback."""

import asyncio
import ssl
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from urllib.parse import unquote

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from swarmpy.client.client import Client
from swarmpy.client.transport.connection import Connection
from swarmpy.kubernetes.apiserver.proxy import path_on_host
from swarmpy.kubernetes.apiserver.server import ApiServer
from swarmpy.pb.objects_pb2 import LoadBalancer, Role
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from tests.cli.kubectl.test_port_forward import insecure_channel
from tests.manager.one_manager import put
from tests.manager.tenants import tenants
from tests.support import builders

ROOT = "/api/v1/namespaces/b"
POD = f"{ROOT}/pods/web/proxy"


class Site:
    """A pod that records its requests, and an account's view of the API."""

    def __init__(self):
        self.heads, self.is_endless, self.closed = [], False, asyncio.Event()
        self.reply = b"HTTP/1.0 200 OK\r\nSet-Cookie: a=b\r\nX-App: 1\r\n\r\nhello"

    async def serve(self, reader, writer):
        self.heads.append(await reader.readuntil(b"\r\n\r\n"))
        writer.write(self.reply)
        if self.is_endless:
            await reader.read()
            self.closed.set()
        writer.close()

    async def __call__(self, url, method="GET", headers=(), root_path=""):
        path, _, query = (root_path + url).partition("?")
        fields = {"host": "localhost", **dict(headers)}
        scope = {
            "type": "http",
            "method": method,
            "root_path": root_path,
            "path": unquote(path),
            "raw_path": path.encode(),
            "query_string": query.encode(),
            "headers": [(name.encode(), value.encode()) for name, value in fields.items()],
        }
        incoming, sent = asyncio.Queue(), []
        incoming.put_nowait({"type": "http.request"})

        async def send(message):
            sent.append(message)
            if self.is_endless and message.get("body"):
                incoming.put_nowait({"type": "http.disconnect"})

        await self.app(scope, incoming.get, send)
        self.headers = dict(sent[0]["headers"])
        self.body = b"".join(one["body"] for one in sent[1:])
        return sent[0]["status"]


@asynccontextmanager
async def site_for(role, *, host_network=False, tls=None):
    site = Site()
    async with (
        tenants() as swarm,
        await asyncio.start_server(site.serve, "127.0.0.1", 0, ssl=tls) as server,
    ):
        node, service = builders.node("w9"), swarm.service("b_web")
        node.status.address = "127.0.0.1"
        task = builders.task("t1", of=service, on="w9", state=TASK_STATE_RUNNING)
        task.pod.name = "web"
        task.ports.add(name="http", target=80)
        task.status.ports.add(target=80, host_port=server.sockets[0].getsockname()[1])
        if not host_network:
            task.addresses.add(address="10.0.0.2")
        rule = {"verbs": ["get"], "groups": [""], "resources": ["pods/proxy"], "names": ["web"]}
        reader = Role(id="r1", spec={"name": "reader", "rules": [rule]})
        spec = {"name": "b_alias", "external_name": "localhost", "ports": [{"port": 80}]}
        alias = LoadBalancer(id="l1", stack_id=service.stack_id, spec=spec)
        await put(swarm.store, nodes=[node], tasks=[task], roles=[reader], load_balancers=[alias])
        await swarm.bind(role, "b")
        [account] = swarm.store.view.accounts
        addresses, metadata = [swarm.managers.addresses["m1"]], [("who", f"account:{account.id}")]
        async with Client(Connection(addresses, insecure_channel, metadata=metadata)) as client:
            site.app = ApiServer(client, lambda: 0).app()
            yield site


async def test_the_pod_gets_the_request_without_credentials():
    names = "authorization proxy-authorization cookie referer x-remote-user sec-websocket-protocol"
    headers = dict.fromkeys(names.split(), "secret") | {"accept": "text/x"}
    async with site_for("reader") as site:
        assert await site(f"{POD}/a%2Fb/?c=d", headers=headers) == 200
        [head] = site.heads
        assert head.startswith(b"GET /a%2Fb/?c=d HTTP/1.1\r\n")
        assert b"text/x" in head
        assert b"secret" not in head
        assert site.body == b"hello"
        assert site.headers.keys() == {b"x-app", b"content-security-policy"}
        assert await site(f"{POD}/", headers={"origin": "null"}) == 403
        assert await site(f"{POD}/", root_path="/secret") == 405


async def test_a_rule_allows_only_its_verb_name_and_declared_ports():
    async with site_for("reader") as site:
        for target in ("web:80", "web:http", "http:web:", "http:web:80"):
            assert await site(f"{ROOT}/pods/{target}/proxy/") == 200
        for method in ("POST", "PUT", "PATCH", "DELETE"):
            assert await site(f"{POD}/", method) == 403
        for target in ("pods/other", "services/web", "pods/web:81"):
            assert await site(f"{ROOT}/{target}/proxy/") == 403
        assert len(site.heads) == 4


async def test_nothing_but_the_pod_is_reached():
    async with site_for("edit", host_network=True) as site:
        for port in ("81", "0", "99999", "none"):
            assert await site(f"{ROOT}/pods/web:{port}/proxy/") == 400
        assert await site(f"{ROOT}/services/alias/proxy/") == 503
        assert b"no endpoints" in site.body
        assert b"applied" not in site.body
        assert await site("/api/v1/namespaces/a/pods/web/proxy/") == 404
        assert await site(f"{POD}/", headers={"upgrade": "SPDY/3.1"}) == 405
        assert await site(f"{POD}/a b") == 400
        assert site.heads == []


async def test_redirects_stay_below_the_proxy_path():
    async with site_for("edit") as site:
        assert (await site(f"{POD}?a"), site.headers[b"location"].decode()) == (301, f"{POD}/?a")
        site.reply = b"HTTP/1.0 302 Found\r\nLocation: /in\r\n\r\n"
        assert (await site(f"{POD}/"), site.headers[b"location"].decode()) == (302, f"{POD}/in")
        for site.reply in (
            b"HTTP/1.0 302 Found\r\nLocation: //x.test/\r\n\r\n",
            b"",
            b"no\r\n\r\n",
        ):
            assert await site(f"{POD}/") == 503


async def test_a_response_is_streamed_until_the_client_disconnects():
    async with site_for("edit") as site:
        site.is_endless = True
        assert (await site(f"{POD}/"), site.body) == (200, b"hello")
        await asyncio.wait_for(site.closed.wait(), 30)


async def test_https_accepts_any_certificate(tmp_path):
    key, name = Ed25519PrivateKey.generate(), x509.Name.from_rfc4514_string("CN=other")
    day = datetime(2020, 1, 1, tzinfo=UTC)
    signed = x509.CertificateBuilder(name, name, key.public_key(), 1, day, day).sign(key, None)
    pem = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    (tmp_path / "pem").write_bytes(pem + signed.public_bytes(Encoding.PEM))
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "pem")
    async with site_for("edit", tls=tls) as site:
        assert (await site(f"{ROOT}/pods/https:web:/proxy/"), site.body) == (200, b"hello")


@pytest.mark.parametrize(
    ("location", "path"),
    [
        (b"c?d", "/a/c?d"),
        (b"../../../c", "/c"),
        (b"https://web:8443", "/"),
        (b"http://web/../c", ""),
        (b"/%2e%2e/c", ""),
        (b"/..\\c", ""),
        (b"http://web@x.test/", ""),
        (b"http://[", ""),
    ],
)
def test_a_location_is_resolved_on_the_pod(location, path):
    assert path_on_host("web", b"a/b", location) == path
