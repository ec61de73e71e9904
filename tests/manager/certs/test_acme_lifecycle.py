"""When ACME certificates are ordered, kept and deleted, and what a change of settings does."""

import pytest

from swarmpy.core.routes.hosts.host_certificates import LETS_ENCRYPT, OrderFailed
from swarmpy.errors import InvalidInput
from swarmpy.manager.api.cluster import Clusters
from swarmpy.manager.certs.acme import Order, RenewalInfo
from swarmpy.manager.certs.acme_certificates import AcmeIssuer
from swarmpy.manager.certs.host_certificates import HostCertificateIssuer
from swarmpy.manager.dispatcher.certificates import server_certificates
from swarmpy.pb.control_pb2 import GetClusterRequest, UpdateClusterRequest
from swarmpy.pb.http_pb2 import RouteTls, ServerCertificate
from swarmpy.pb.objects_pb2 import Certificate
from swarmpy.pb.specs_pb2 import AcmeExternalAccount, AcmeSettings, ClusterSpec
from tests.manager.api.test_routes import deploy, shop
from tests.manager.one_manager import AUTHORITY, leader_context
from tests.manager.stopped_clock import StoppedClock

HOUR_S, DAY_S = 3600, 86400
STAGING = "https://staging.example/directory"
ACME, CLUSTER = RouteTls(acme=True), RouteTls(cluster=True)
EXTERNAL = AcmeExternalAccount(key_id="kid-1", hmac_key="c2VjcmV0LWhtYWMta2V5")


class Swarm:
    """A leader with both issuers. It is also the ACME account that they use."""

    def __init__(self, ctx, clock):
        self.ctx, self.clock = ctx, clock
        self.orders = []
        """The account's configuration and the replaced chain of each order."""
        self.error, self.info, self.info_requests = None, RenewalInfo(), 0

    def _account(self, config, _key):
        self._config = config
        return self

    def order(self, host, key_pem, *, by_http, replaces=b""):
        self.orders.append((self._config, replaces))
        self._key = key_pem
        if self.error:
            raise self.error
        return Order(host, None, (), None)

    def finish(self, order, now_s):
        return AUTHORITY.sign_host(order.host, ttl_s=90 * DAY_S, now_s=now_s, key_pem=self._key)[0]

    def renewal_info(self, chain_pem):
        self.info_requests += 1
        return self.info

    async def run(self, after_s=0):
        await self.clock.advance(after_s)
        for _ in range(2):
            await HostCertificateIssuer(self.ctx).run_once()
            await AcmeIssuer(self.ctx, self._account).run_once()

    async def route(self, tls):
        await deploy(self.ctx, shop(tls))
        await self.run()

    async def configure(self, external=None, **settings):
        spec = ClusterSpec(acme=AcmeSettings(**settings))
        request = UpdateClusterRequest(settings=spec, acme_external_account=external)
        return await Clusters(self.ctx).update_cluster(request)

    def refuse(self, retry_after_s=None):
        self.error = OrderFailed("too many certificates")
        self.error.retry_after_s = retry_after_s

    @property
    def served(self):
        return [certificate.chain_pem for certificate in server_certificates(self.ctx.store.view)]

    @property
    def rows(self):
        return list(self.ctx.store.view.certificates)


@pytest.fixture
async def swarm():
    clock = StoppedClock()
    return Swarm(await leader_context(clock), clock)


@pytest.mark.accepts("RouteExposed")
@pytest.mark.parametrize("meanwhile", [None, CLUSTER], ids=["no TLS", "cluster CA"])
async def test_redeployments_use_the_same_certificate(swarm, meanwhile):
    await swarm.route(ACME)
    [chain] = swarm.served
    for _ in range(6):
        await swarm.route(meanwhile)
        assert chain not in swarm.served
        assert len(swarm.served) == (meanwhile is not None)
        await swarm.route(ACME)
        assert swarm.served == [chain]
    assert len(swarm.orders) == 1


@pytest.mark.accepts("RouteExposed")
async def test_an_unused_certificate_is_not_renewed_and_is_deleted_when_it_expires(swarm):
    await swarm.route(ACME)
    await swarm.route(None)
    await swarm.run(89 * DAY_S)
    assert (len(swarm.rows), len(swarm.orders), swarm.info_requests) == (1, 1, 0)
    await swarm.run(2 * DAY_S)
    assert not swarm.rows


@pytest.mark.parametrize("is_recorded", [True, False], ids=["new", "from the first release"])
async def test_a_new_directory_replaces_certificates_and_the_old_ones_serve_until_then(
    swarm, is_recorded
):
    await swarm.configure(directory=STAGING)
    await swarm.route(ACME)
    staging = swarm.served
    if not is_recorded:
        async with swarm.ctx.store.update() as tx:
            with tx.certificates.edit(swarm.rows[0].id) as row:
                row.directory = ""
        await swarm.run()
    await swarm.configure(directory=STAGING, email="ann@example.com")
    await swarm.run()
    assert len(swarm.orders) == 1
    swarm.refuse()
    await swarm.configure()
    await swarm.run()
    assert (len(swarm.orders), swarm.served) == (2, staging)
    swarm.error = None
    await swarm.run(61)
    config, replaces = swarm.orders[-1]
    assert (config.directory, replaces, len(swarm.orders)) == (LETS_ENCRYPT, b"", 3)
    assert swarm.served != staging


@pytest.mark.accepts("RouteExposed")
async def test_retry_after_outlasts_a_redeployment_but_not_a_change_of_settings(swarm):
    swarm.refuse(retry_after_s=2 * DAY_S)
    await swarm.route(ACME)
    await swarm.route(None)
    await swarm.route(ACME)
    await swarm.configure()  # the same settings
    await swarm.run(2 * DAY_S - 1)
    assert len(swarm.orders) == 1
    await swarm.run(2)
    assert len(swarm.orders) == 2
    await swarm.configure(directory=STAGING)
    await swarm.run()
    assert len(swarm.orders) == 3


async def test_the_renewal_follows_the_window_that_the_ca_suggests(swarm):
    await swarm.route(ACME)
    [chain], start_ms = swarm.served, swarm.ctx.now_ms
    window = (start_ms + 80 * DAY_S * 1000, start_ms + 82 * DAY_S * 1000)
    swarm.info = RenewalInfo(window, retry_after_s=2 * HOUR_S)
    await swarm.run(HOUR_S)
    assert window[0] <= swarm.rows[0].renew_at_ms < window[1]
    await swarm.run(2 * HOUR_S - 1)
    assert swarm.info_requests == 1
    swarm.info = RenewalInfo(error="unavailable")
    await swarm.run(70 * DAY_S)
    assert (swarm.info_requests, len(swarm.orders)) == (2, 1)
    swarm.info = RenewalInfo((start_ms, start_ms + 1000))  # the certificate will be revoked
    await swarm.run(6 * HOUR_S)
    await swarm.run(60)
    assert [replaces for _, replaces in swarm.orders] == [b"", chain]


async def test_a_window_after_the_expiry_is_ignored(swarm):
    await swarm.route(ACME)
    [before] = swarm.rows
    swarm.info = RenewalInfo((before.expires_at_ms + 1, before.expires_at_ms + 2))
    await swarm.run(HOUR_S)
    assert (swarm.info_requests, swarm.rows[0].renew_at_ms) == (1, before.renew_at_ms)


async def test_the_hmac_key_is_used_but_never_returned_and_ends_with_its_directory(swarm):
    updated = await swarm.configure(EXTERNAL, directory=STAGING)
    await swarm.configure(directory=STAGING, email="ann@example.com")
    for cluster in (updated, await Clusters(swarm.ctx).get_cluster(GetClusterRequest())):
        assert cluster.acme_external_account.key_id == EXTERNAL.key_id
        assert EXTERNAL.hmac_key.encode() not in cluster.SerializeToString()
    await swarm.route(ACME)
    assert swarm.orders[0][0].external == EXTERNAL
    assert not (await swarm.configure()).HasField("acme_external_account")


@pytest.mark.parametrize(
    ("key_id", "key", "directory", "field"),
    [
        ("kid", "not base64!", STAGING, "hmac_key"),
        ("kid", "abcde", STAGING, "hmac_key"),
        ("", "c2VjcmV0", STAGING, "key_id"),
        ("kid", "c2VjcmV0", "", "directory"),
    ],
)
async def test_an_invalid_external_account_is_rejected_without_showing_the_key(
    swarm, key_id, key, directory, field
):
    with pytest.raises(InvalidInput, match=field) as raised:
        await swarm.configure(AcmeExternalAccount(key_id=key_id, hmac_key=key), directory=directory)
    assert key not in f"{raised.value} {raised.value.remedy}"


async def test_the_cluster_ca_serves_a_host_until_its_first_order_is_done(swarm):
    swarm.refuse()
    await swarm.route(ACME)
    [temporary] = [row.chain_pem for row in swarm.rows if not row.acme]
    assert swarm.served == [temporary]
    for proof in ({"tls_alpn_token": "token"}, {"http_proof": "token.key"}):
        async with swarm.ctx.store.update() as tx:
            with tx.certificates.edit(next(row.id for row in swarm.rows if row.acme)) as row:
                row.challenge.CopyFrom(ServerCertificate(hosts=[row.host], **proof))
        assert temporary in swarm.served
    swarm.error = None
    await swarm.run(61)
    [issued] = swarm.rows
    assert issued.acme
    assert swarm.served == [issued.chain_pem]


async def route_hosts(swarm, *hosts):
    spec = shop(ACME)
    spec.routes[0].matches[0].hosts[:] = hosts
    swarm.refuse()
    await deploy(swarm.ctx, spec)
    await swarm.run()


async def test_a_temporary_certificate_does_not_hide_a_wildcard(swarm):
    wildcard = Certificate(id="w", host="*.a.example", acme=True, chain_pem=b"trusted")
    async with swarm.ctx.store.update() as tx:
        tx.certificates.create(wildcard)
    await route_hosts(swarm, "*.a.example", "www.a.example")
    assert swarm.served == [b"trusted"]


async def test_a_reserved_host_gets_no_certificate_and_does_not_block_others(swarm):
    await route_hosts(swarm, "manager.swarmpy", "shop.example")
    assert [row.host for row in swarm.rows if row.chain_pem] == ["shop.example"]
