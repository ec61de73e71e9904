"""The HTTP client of probes, as the ingress's health check uses it."""

import asyncio
import ssl
from contextlib import closing

import pytest

from swarmpy.core.routes.table import IngressTable
from swarmpy.ingress.health import HealthChecker
from swarmpy.pb.http_pb2 import BackendPolicy, BackendTls, Upstream, UpstreamPool
from swarmpy.pb.types_pb2 import HttpAction
from swarmpy.rpc.http_get import http_get
from tests.ingress.support.certificates import certificate


@pytest.fixture
async def https_server(tmp_path):
    """Yield the port of a self-signed server, and the SNI names that it receives."""
    pair = certificate("unifi.test")
    (tmp_path / "server.pem").write_bytes(pair.chain_pem + pair.key_pem)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "server.pem")
    names = []
    context.sni_callback = lambda _socket, name, _context: names.append(name)

    async def respond(reader, writer):
        with closing(writer):
            await reader.readuntil(b"\r\n\r\n")
            writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")

    async with await asyncio.start_server(respond, "127.0.0.1", 0, ssl=context) as server:
        yield server.sockets[0].getsockname()[1], names


@pytest.mark.parametrize("name", ["", "unifi.test"])
async def test_a_request_with_tls_sends_the_server_name(https_server, name):
    port, names = https_server
    assert await http_get("127.0.0.1", port, HttpAction(), BackendTls(server_name=name)) == ""
    assert names == [name or None]


class ImpatientClock:
    async def sleep(self, _seconds):
        await asyncio.sleep(0)


async def test_the_health_check_uses_tls_only_for_an_upstream_that_has_it(https_server):
    port, _ = https_server
    upstreams = [
        Upstream(id="plain", host="127.0.0.1", port=port),
        Upstream(id="tls", host="127.0.0.1", port=port, tls=BackendTls()),
    ]
    pool = UpstreamPool(policy=BackendPolicy(health_check=HttpAction()), upstreams=upstreams)
    changed = asyncio.Queue()
    checker = HealthChecker(ImpatientClock(), lambda: changed.put(checker.unhealthy_ids))
    checker.update(IngressTable(pools={"web": pool}))
    async with asyncio.TaskGroup() as tasks:
        running = tasks.create_task(checker.run())
        unhealthy_ids = await changed.get()
        running.cancel()
    assert unhealthy_ids == {"plain"}
