"""A worker serves TLS and checks passwords after it has dropped its privileges."""

import asyncio
import base64
import os
import tempfile
from dataclasses import replace

import pytest
from passlib.hash import apr_md5_crypt, bcrypt, sha256_crypt, sha512_crypt

from swarmpy.daemon.clock import SystemClock
from swarmpy.ingress.http_router import HttpRouter
from swarmpy.ingress.ports import Port
from swarmpy.pb.http_pb2 import BasicAuth, ForwardAuth, HttpFilter
from tests.ingress.support import harness
from tests.ingress.support.backend import backend
from tests.ingress.support.certificates import certificate, insecure_context
from tests.ingress.support.environments import workers
from tests.ingress.support.tasks import free_port
from tests.support.privileges import assert_unprivileged, forbid_late_imports

pytestmark = pytest.mark.system

SCHEMES = {
    "bcrypt": bcrypt.using(rounds=4),
    "sha256": sha256_crypt.using(rounds=1000),
    "sha512": sha512_crypt.using(rounds=1000),
    "apr1": apr_md5_crypt,
}


async def status(port, credentials):
    reader, writer = await asyncio.open_connection(
        "127.0.0.1", port, ssl=insecure_context(), server_hostname="shop.example"
    )
    header = b"Authorization: Basic %b\r\n" % base64.b64encode(credentials.encode())
    writer.write(b"GET / HTTP/1.1\r\nHost: shop.example\r\n%b\r\n" % header)
    line = await reader.readline()
    writer.transport.abort()
    return int(line.split()[1])


@pytest.mark.timeout(60)
async def test_a_worker_needs_no_privileges_and_no_files(monkeypatch, tmp_path, capfd):
    forbid_late_imports(monkeypatch, tmp_path)
    users = [f"{name}:{scheme.hash('secret')}" for name, scheme in SCHEMES.items()]
    port = free_port()
    router = HttpRouter([Port(port, is_tls=True, host="127.0.0.1")], SystemClock())
    await router.start()
    try:
        with backend() as task:
            table = harness.table(
                task.port, filters=[HttpFilter(basic_auth=BasicAuth(users=users))]
            )
            await router.install(replace(table, certificates=[certificate("shop.example")]))
            for name in SCHEMES:
                assert await status(port, f"{name}:secret") == 200
                assert await status(port, f"{name}:wrong") == 401
        (worker,) = workers()
        assert_unprivileged(worker.pid)
        await router.report()
    finally:
        await router.close()
    assert "was imported after" not in capfd.readouterr().err


@pytest.mark.timeout(60)
async def test_a_worker_without_privileges_asks_an_outside_service(monkeypatch, tmp_path, capfd):
    forbid_late_imports(monkeypatch, tmp_path)
    port, served = free_port(), certificate("localhost")
    router = HttpRouter([Port(port, is_tls=True, host="127.0.0.1")], SystemClock())
    with (
        tempfile.NamedTemporaryFile(buffering=0) as trusted,
        backend() as task,
        backend(None, served) as auth,
    ):
        trusted.write(served.chain_pem)
        os.fchmod(trusted.fileno(), 0o644)
        monkeypatch.setenv("SSL_CERT_FILE", trusted.name)
        spec = ForwardAuth(address=f"https://localhost:{auth.port}/", response_headers_regex="^X")
        table = harness.table(task.port, filters=[HttpFilter(forward_auth=spec)])
        await router.start()
        try:
            await router.install(replace(table, certificates=[certificate("shop.example")]))
            assert await status(port, "ann:secret") == 200
        finally:
            await router.close()
    assert len(auth.requests) == 1
    assert "was imported after" not in capfd.readouterr().err
