"""The certificate of the dashboard's ingress host: from a secret, and through ACME."""

import json
import ssl
import time
from collections.abc import Iterator

import pytest
from playwright.sync_api import expect

from swarmpy.security.certificates import Authority
from tests.e2e.cluster import until
from tests.e2e.dashboard.driver import chromium, go, open_tab
from tests.e2e.dashboard.https_client import HttpsClient, code_of
from tests.e2e.loopback import LoopbackSwarm, loopback_swarm
from tests.support.servers import pebble

pytestmark = pytest.mark.timeout(300)

HOST = "swarm.example.com"


@pytest.fixture(scope="module")
def swarm() -> Iterator[LoopbackSwarm]:
    with loopback_swarm() as swarm:
        swarm.init(1)
        swarm.join(2, "worker")
        swarm.until_ready(1, managers=1, nodes=2)
        yield swarm


def store_certificate(swarm: LoopbackSwarm, verb: str, host: str = HOST) -> ssl.SSLContext:
    """Create or update the secret `site` with a certificate from a new CA, and trust only that."""
    authority = Authority.create("site", time.time())
    pair = authority.sign_host(host, ttl_s=90 * 86400, now_s=time.time())
    for name, pem in zip(("tls.crt", "tls.key"), pair, strict=True):
        (swarm.root / name).write_bytes(pem)
    files = (f"--from-file={swarm.root}/tls.{suffix}" for suffix in ("crt", "key"))
    swarm.swarmpy(1, "secret", verb, "site", *files)
    return ssl.create_default_context(cadata=authority.ca_certificate_pem.decode())


def until_served(swarm: LoopbackSwarm, tls: ssl.SSLContext) -> HttpsClient:
    clients = [HttpsClient(tls, swarm.address(number), 443, HOST) for number in (1, 2)]
    until(lambda: all(one.status("/") == 200 for one in clients), 90, "both nodes serve it")
    return clients[1]


def log_in(swarm: LoopbackSwarm, client: HttpsClient) -> HttpsClient:
    return client.log_in(code=code_of(swarm.swarmpy(1, "dashboard", "login").stdout))


def problems(swarm: LoopbackSwarm) -> str:
    return " ".join(swarm.json(1, "dashboard", "status")["problems"])


def test_a_secret_is_served_and_can_be_replaced_without_ending_sessions(swarm) -> None:
    first = store_certificate(swarm, "create")
    swarm.swarmpy(1, "dashboard", "enable", "--host", HOST, "--tls-secret", "site")
    session = log_in(swarm, until_served(swarm, first))
    with session.websocket() as live:
        second = store_certificate(swarm, "update")
        until_served(swarm, second)
        live.send(json.dumps({"id": 1, "view": "nodes"}))
        assert any("n2" in live.recv(60) for _ in range(30))
    assert session.status("/") == 0, "the first certificate is no longer served"
    session.tls = second
    assert session.user() == "system:admin"
    status = swarm.swarmpy(1, "dashboard", "status").stdout
    assert ("secret site" in status, "Problem" in status) == (True, False)

    store_certificate(swarm, "update", "other.example.com")
    for command in (["dashboard", "status"], ["status"]):
        printed = swarm.swarmpy(1, *command, code=None).stdout
        assert f"for other.example.com, not for {HOST}" in printed


@pytest.mark.skipif(not pebble.is_installed(), reason="pebble is not installed")
def test_an_acme_failure_is_reported_and_a_working_server_issues_it(swarm, tmp_path) -> None:
    swarm.swarmpy(1, "ingress", "acme", "--directory", "https://127.0.0.1:1/dir")
    swarm.swarmpy(1, "dashboard", "enable", "--host", HOST, "--acme")
    until(lambda: "could not get a certificate" in problems(swarm), 60, "the failure is shown")

    with pebble.pebble(tmp_path, 443, swarm.address(2)) as server:
        (tmp_path / "ca.pem").write_bytes(server.ca_certificates_pem)
        flags = ("--directory", server.directory, "--ca-file", str(tmp_path / "ca.pem"))
        swarm.swarmpy(1, "ingress", "acme", *flags)
        tls = ssl.create_default_context(cadata=pebble.issuing_root(tmp_path, server))
        assert log_in(swarm, until_served(swarm, tls)).user() == "system:admin"
    assert problems(swarm) == ""


def test_chromium_logs_in_and_acts_through_the_ingress_over_http_2(swarm) -> None:
    swarm.swarmpy(1, "dashboard", "enable", "--host", HOST)
    authority = swarm.swarmpy(1, "swarm", "ca").stdout
    until_served(swarm, ssl.create_default_context(cadata=authority))
    link = swarm.swarmpy(1, "dashboard", "login").stdout.strip()
    with (
        chromium(f"--host-resolver-rules=MAP {HOST} {swarm.address(2)}") as browser,
        open_tab(browser, link, ignore_https_errors=True) as page,
    ):
        expect(page.get_by_text("Everything is healthy")).to_be_visible()
        assert page.evaluate("performance.getEntries()[0].nextHopProtocol") == "h2"
        go(page, "nodes/n1")
        page.get_by_role("button", name="Drain").click()
        page.get_by_role("dialog").get_by_role("button", name="Drain").click()
        page.get_by_role("button", name="Activate").click()
        expect(page.locator(".title .badge")).to_have_text("ready")
        page.get_by_role("button", name="Log out").click()
        expect(page.get_by_label("Account token")).to_be_visible()
