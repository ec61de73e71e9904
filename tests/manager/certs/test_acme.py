"""ACME certificates: issuance by a real server, renewal, and retries after failures."""

import asyncio
import socket
import ssl
import time
from pathlib import Path

import pytest
from acme.messages import OrderResource
from cryptography.hazmat.primitives.asymmetric import ec

from swarmpy.core.routes.table import IngressTable, ingress_table
from swarmpy.errors import Unavailable
from swarmpy.ingress.table_diff import diff_tables
from swarmpy.manager.certs.acme import AcmeAccount, Order, RenewalInfo
from swarmpy.manager.certs.acme_certificates import AcmeIssuer
from swarmpy.manager.dispatcher.certificates import server_certificates
from swarmpy.manager.queries.route_status import problems_of_route
from swarmpy.pb.http_pb2 import RouteTls, ServerCertificate
from swarmpy.pb.objects_pb2 import Certificate
from swarmpy.security.host_certificate import challenge_certificate, read_host_certificate
from swarmpy.security.keys import pem_of_key
from tests.ingress.support.harness import run_worker
from tests.manager.api.test_routes import deploy, shop
from tests.manager.one_manager import AUTHORITY, leader_context
from tests.manager.stopped_clock import StoppedClock
from tests.support.servers.pebble import WITH_PROFILES, is_installed, issuing_root, pebble

pytestmark = pytest.mark.slow

HOST = "shop.example"


class FakeAccount:
    """Signs with the test CA, or fails with `refusal` if that is set."""

    def __init__(self, clock: StoppedClock) -> None:
        self.refusal = ""
        self.orders = 0
        self.by_http = False
        self._clock = clock
        self._key = b""

    def order(self, host: str, key_pem: bytes, *, by_http: bool, replaces: bytes = b"") -> Order:
        self.orders += 1
        self.by_http = by_http
        self._key = key_pem
        return Order(host, OrderResource(), (), challenge_certificate(host, "token.print"))

    def renewal_info(self, chain_pem: bytes) -> RenewalInfo:
        return RenewalInfo()

    def finish(self, order: Order, now_s: float) -> bytes:
        if self.refusal:
            raise Unavailable(self.refusal)
        return AUTHORITY.sign_host(order.host, ttl_s=90 * 86400, now_s=now_s, key_pem=self._key)[0]


async def test_a_certificate_is_issued_renewed_and_kept_when_renewal_fails() -> None:
    clock = StoppedClock()
    ctx = await leader_context(clock)
    account = FakeAccount(clock)
    issuer = AcmeIssuer(ctx, lambda _settings, _key: account)
    await deploy(ctx, shop(RouteTls(acme=True)))
    challenges: list[ServerCertificate] = []

    async def run_once() -> Certificate:
        running = asyncio.create_task(issuer.run_once())
        while not running.done():
            await asyncio.wait([running], timeout=0.001)
            served = list(server_certificates(ctx.store.view))
            challenges.extend(certificate for certificate in served if certificate.tls_alpn_token)
            await clock.advance(0.1)
        await running
        (row,) = ctx.store.view.certificates
        return row

    first = await run_once()
    assert challenges[0].hosts == [HOST], "routers received the challenge"
    assert read_host_certificate(first.chain_pem, first.key_pem, clock.now()).covers(HOST)
    assert not first.HasField("challenge")
    assert await run_once() == first, "nothing is due"

    await clock.advance(70 * 86400)
    account.refusal = "too many certificates"
    refused = await run_once()
    assert (refused.chain_pem, refused.failures) == (first.chain_pem, 1)
    (route,) = ctx.store.view.routes
    assert problems_of_route(ctx.store.view, route, clock.now()) == [
        f"could not get a certificate for {HOST}: too many certificates"
    ]
    orders = account.orders
    await run_once()
    assert account.orders == orders, "the retry is delayed"
    await clock.advance(61)
    assert (await run_once()).failures == 2
    assert account.by_http, "the other challenge type is tried"
    account.refusal = ""
    await clock.advance(121)
    renewed = await run_once()
    assert (renewed.failures, renewed.error) == (0, "")
    assert renewed.expires_at_ms > first.expires_at_ms


@pytest.mark.parametrize("by_http", [False, True], ids=["TLS-ALPN-01", "HTTP-01"])
@pytest.mark.skipif(not is_installed(), reason="needs Debian's package pebble")
def test_a_real_acme_server_issues_a_certificate_when_the_router_serves_the_challenge(
    tmp_path: Path, by_http: bool
) -> None:
    key_pem = pem_of_key(ec.generate_private_key(ec.SECP256R1()))
    account_key = pem_of_key(ec.generate_private_key(ec.SECP256R1()))
    with (
        run_worker(IngressTable()) as router,
        pebble(tmp_path, router.tls_port, http_port=router.port) as settings,
    ):
        account = AcmeAccount(settings, account_key)
        order = account.order(HOST, key_pem, by_http=by_http)
        assert order.challenge is not None
        assert bool(order.challenge.http_proof) == by_http
        table = ingress_table([], [], [order.challenge])
        router.router.config.update(diff_tables(IngressTable(), table))
        router.certificates.update(table.certificates)
        chain_pem = account.finish(order, time.time())
        assert read_host_certificate(chain_pem, key_pem, time.time()).names == (HOST,)
        order = account.order("other.example", key_pem, by_http=by_http)
        with pytest.raises(Unavailable):
            account.finish(order, time.time())
    with pytest.raises(Unavailable):
        account.order(HOST, key_pem, by_http=by_http)


@pytest.mark.system
@pytest.mark.parametrize("by_http", [False, True], ids=["TLS-ALPN-01", "HTTP-01"])
@pytest.mark.parametrize("has_profiles", [True, False], ids=["profiles", "no profiles"])
@pytest.mark.skipif(not (is_installed() and WITH_PROFILES.exists()), reason="needs .tools/pebble")
def test_an_address_gets_a_certificate_that_a_browser_is_served(
    tmp_path: Path, by_http: bool, has_profiles: bool
) -> None:
    address, day_s = "127.0.0.1", 86400
    key_pem = pem_of_key(ec.generate_private_key(ec.SECP256R1()))
    account_key = pem_of_key(ec.generate_private_key(ec.SECP256R1()))
    profiles = {f"long{number}": 90 * day_s for number in range(50)} | {"shortlived": 6 * day_s}
    with (
        run_worker(IngressTable()) as router,
        pebble(
            tmp_path,
            router.tls_port,
            http_port=router.port,
            profiles=profiles if has_profiles else None,
        ) as settings,
    ):
        account, served, chain_pem = AcmeAccount(settings, account_key), IngressTable(), b""
        for _ in ("first order", "renewal"):
            order = account.order(address, key_pem, by_http=by_http, replaces=chain_pem)
            other = challenge_certificate(HOST, "token.print")
            table = ingress_table([], [], [other, *filter(None, [order.challenge])])
            router.router.config.update(diff_tables(served, table))
            router.certificates.update(table.certificates)
            served, chain_pem = table, account.finish(order, time.time())
            issued = read_host_certificate(chain_pem, key_pem, time.time())
            assert issued.names == (address,)
            assert (issued.expires_at_s < time.time() + 7 * day_s) == has_profiles

        chain, key = AUTHORITY.sign_host(HOST, ttl_s=day_s, now_s=time.time())
        browser = ssl.create_default_context(cadata=issuing_root(tmp_path, settings))
        browser.verify_flags &= ~ssl.VERIFY_X509_STRICT
        # The second case is a node behind NAT, whose own address has no certificate.
        for first_host, own_host in (("192.0.2.1", address), (HOST, "192.0.2.1")):
            first = ServerCertificate(hosts=[first_host], chain_pem=chain, key_pem=key)
            own = ServerCertificate(hosts=[own_host], chain_pem=chain_pem, key_pem=key_pem)
            router.certificates.update([first, own])
            with socket.create_connection((address, router.tls_port)) as plain:
                browser.wrap_socket(plain, server_hostname=address).close()
