"""Certificates by DNS-01: batches, propagation, clean-up, changes of leader and of settings."""

import asyncio
import contextlib
import time

import pytest

from swarmpy.errors import InvalidInput, Unavailable, WrongState
from swarmpy.manager.api.cluster import Clusters
from swarmpy.manager.certs import dns_certificates
from swarmpy.manager.certs.acme import Order, RenewalInfo
from swarmpy.manager.certs.acme_certificates import AcmeIssuer
from swarmpy.manager.certs.dns_certificates import DnsIssuer
from swarmpy.manager.certs.host_certificates import HostCertificateIssuer
from swarmpy.manager.health.certificates import dns_problems
from swarmpy.manager.queries.route_status import problems_of_route
from swarmpy.pb.control_pb2 import GetBackupRequest, GetClusterRequest, UpdateClusterRequest
from swarmpy.pb.http_pb2 import RouteTls
from swarmpy.pb.objects_pb2 import Account, DnsChallengeRecord
from swarmpy.pb.specs_pb2 import AcmeDnsSettings, ClusterSpec
from swarmpy.security.host_certificate import read_host_certificate
from tests.manager.api.test_routes import deploy, shop
from tests.manager.one_manager import AUTHORITY, Sent, leader_context, put
from tests.manager.stopped_clock import StoppedClock
from tests.support.servers.knot import KNOTD, knot
from tests.support.servers.pebble import is_installed, pebble

APEX, WILDCARD, OUTSIDE = "shop.test", "*.shop.test", "myshop.test"
DAY_S = 86400


class Swarm:
    """A leader. It is also the ACME account and the DNS provider that the leader uses."""

    def __init__(self, ctx, clock):
        self.ctx, self.clock = ctx, clock
        self.issuer = self.new_issuer()
        self.challenges, self.keys, self.validated = {}, {}, {}
        self.zone, self.sessions, self.serial = set(), 0, 0
        self.lagging, self.hangs, self.deletes = [], False, True

    def new_issuer(self):
        return DnsIssuer(self.ctx, lambda *_: self, self.session)

    def order(self, host, key_pem, **_):
        self.challenges[host], self.keys[host] = "router", key_pem
        return Order(host, None, (), None)

    def order_by_dns(self, host, key_pem, **_):
        self.challenges[host], self.keys[host] = "dns", key_pem
        self.serial += 1
        return Order(host, None, (), None, f"value-{self.serial}")

    def finish(self, order, now_s):
        self.validated[order.host] = set(self.zone)
        key = self.keys[order.host]
        return AUTHORITY.sign_host(order.host, ttl_s=90 * DAY_S, now_s=now_s, key_pem=key)[0]

    def renewal_info(self, chain_pem):
        return RenewalInfo()

    @contextlib.asynccontextmanager
    async def session(self, settings):
        self.sessions += 1
        self.token = settings.credentials["auth_token"]
        yield self

    async def locate(self, name, value):
        return DnsChallengeRecord(zone=APEX, name=name, value=value)

    async def create(self, record):
        if self.token == "wrong":
            raise Unavailable("HTTP status 403", remedy="replace the credentials")
        self.zone.add(record.value)
        while self.hangs:
            await self.clock.sleep(1)

    async def delete(self, record):
        if not self.deletes:
            raise Unavailable("HTTP status 500")
        self.zone.discard(record.value)

    async def lagging_servers(self, record):
        return self.lagging

    async def configure(self, *domains, token="right", provider="cloudflare", **request):
        """Store settings without the check of the options, which starts a process."""
        async with self.ctx.store.update() as tx:
            with tx.clusters.edit("c1") as cluster:
                cluster.acme_dns.provider = provider
                cluster.acme_dns.credentials["auth_token"] = token
        return await self.update(AcmeDnsSettings(provider=provider, domains=domains), **request)

    async def update(self, dns, **request):
        request = UpdateClusterRequest(acme_dns=dns, **request)
        return await Clusters(self.ctx).update_cluster(request)

    async def route(self, *hosts):
        spec = shop(RouteTls(acme=True))
        spec.routes[0].matches[0].hosts[:] = hosts
        await deploy(self.ctx, spec)

    async def advance_until(self, condition, step_s=5):
        async with asyncio.timeout(60):
            while not condition():
                await asyncio.sleep(0.001)
                await self.clock.advance(step_s)

    async def run(self, step_s=5):
        """Run one batch, and return how long it took."""
        started_s, task = self.clock.now(), asyncio.create_task(self.issuer.run_once())
        await self.advance_until(task.done, step_s)
        await task
        return self.clock.now() - started_s

    async def start_and_hang(self):
        self.hangs = True
        task = asyncio.create_task(self.issuer.run_once())
        await self.advance_until(lambda: self.zone, 0)
        return task

    @property
    def rows(self):
        return {row.host: row for row in self.ctx.store.view.certificates}

    @property
    def issued(self):
        return {host for host, row in self.rows.items() if row.chain_pem}

    @property
    def problems(self):
        [route] = self.ctx.store.view.routes
        return "\n".join(problems_of_route(self.ctx.store.view, route, self.clock.now()))


@pytest.fixture
async def swarm():
    clock = StoppedClock()
    return Swarm(await leader_context(clock), clock)


async def test_a_wildcard_and_its_apex_are_issued_together_and_renewed(swarm):
    await swarm.configure(APEX)
    await swarm.route(APEX, WILDCARD, OUTSIDE)
    await swarm.run()
    assert swarm.validated == {host: {"value-1", "value-2"} for host in (APEX, WILDCARD)}
    assert not swarm.zone
    assert not any(row.dns_records for row in swarm.rows.values())
    sessions, first = swarm.sessions, swarm.rows[WILDCARD].chain_pem
    await swarm.run()
    assert swarm.sessions == sessions, "no process is started while nothing is due"
    await swarm.clock.advance(70 * DAY_S)
    await swarm.run()
    assert swarm.rows[WILDCARD].chain_pem != first


async def test_a_provider_with_one_value_gets_one_challenge_at_a_time(swarm):
    await swarm.configure(APEX, provider="duckdns")
    await swarm.route(APEX, WILDCARD)
    await swarm.run()
    await swarm.run()
    assert sorted(map(sorted, swarm.validated.values())) == [["value-1"], ["value-2"]]
    assert (swarm.issued, swarm.zone) == ({APEX, WILDCARD}, set())


async def test_a_stored_provider_that_is_refused_is_a_problem_and_gets_no_new_domain(swarm):
    await swarm.configure(APEX, OUTSIDE)
    assert not [*dns_problems(swarm.ctx.store.view.cluster)]
    await swarm.configure(APEX, provider="joker")
    [problem] = dns_problems(swarm.ctx.store.view.cluster)
    assert problem.reason == "DnsProviderRefused"
    assert "CNAME" in problem.remedy
    with pytest.raises(InvalidInput, match="joker is refused"):
        await swarm.configure(APEX, OUTSIDE, provider="joker")
    await swarm.update(AcmeDnsSettings())
    assert not [*dns_problems(swarm.ctx.store.view.cluster)]


async def test_a_host_outside_the_domains_is_not_delayed_by_a_hanging_provider(swarm):
    await swarm.configure(APEX)
    await swarm.route(APEX, WILDCARD, OUTSIDE)
    hanging = await swarm.start_and_hang()
    await AcmeIssuer(swarm.ctx, lambda *_: swarm).run_once()
    assert swarm.issued == {OUTSIDE}
    assert swarm.challenges == {APEX: "dns", OUTSIDE: "router"}

    await swarm.configure(APEX, token="new")
    await asyncio.wait_for(hanging, 30)
    swarm.hangs = False
    await swarm.run()
    assert (swarm.token, swarm.issued, swarm.zone) == ("new", {APEX, WILDCARD, OUTSIDE}, set())


async def test_a_new_leader_deletes_the_records_of_the_old_one_even_without_their_route(swarm):
    await swarm.configure(APEX)
    await swarm.route(WILDCARD)
    old_leader = await swarm.start_and_hang()
    old_leader.cancel()
    await asyncio.wait([old_leader])
    await swarm.route(OUTSIDE)
    await HostCertificateIssuer(swarm.ctx).run_once()
    swarm.issuer = swarm.new_issuer()
    await swarm.run()
    await HostCertificateIssuer(swarm.ctx).run_once()
    assert (swarm.zone, [row for row in swarm.rows.values() if row.acme]) == (set(), [])


async def test_the_ca_is_not_asked_before_every_name_server_has_the_record(swarm):
    await swarm.configure(APEX)
    await swarm.route(WILDCARD)
    swarm.lagging = ["ns2.shop.test"]
    assert await swarm.run(step_s=60) >= dns_certificates.PROPAGATION_TIMEOUT_S
    assert "_acme-challenge.shop.test did not appear on ns2.shop.test" in swarm.problems
    assert (swarm.validated, swarm.zone) == ({}, set())

    swarm.lagging = None  # no name server can be reached
    await swarm.clock.advance(61)
    assert await swarm.run() >= dns_certificates.UNOBSERVED_PROPAGATION_S
    assert (swarm.issued, swarm.problems) == ({WILDCARD}, "")


@pytest.mark.parametrize("recovers", [True, False])
async def test_a_failed_deletion_is_retried_for_a_day(swarm, recovers):
    await swarm.configure(APEX)
    await swarm.route(WILDCARD)
    swarm.deletes = False
    await swarm.run()
    sessions = swarm.sessions
    await swarm.run()
    assert (swarm.sessions, swarm.issued) == (sessions, {WILDCARD})
    assert swarm.rows[WILDCARD].dns_records
    swarm.deletes = recovers
    await swarm.clock.advance(3601 if recovers else DAY_S)
    await swarm.run()
    assert not swarm.rows[WILDCARD].dns_records
    assert bool(swarm.zone) != recovers


async def test_each_missing_step_is_a_problem_with_its_remedy(swarm):
    await swarm.route(WILDCARD)
    await AcmeIssuer(swarm.ctx, lambda *_: swarm).run_once()
    assert not swarm.challenges
    assert "needs a DNS provider: swarmpy cluster update --acme-dns-provider" in swarm.problems
    await swarm.configure(OUTSIDE, token="wrong")
    assert swarm.problems.endswith("swarmpy cluster update --acme-dns-domain shop.test")
    await swarm.configure(APEX, token="wrong")
    await swarm.run()
    assert swarm.problems.endswith("HTTP status 403; replace the credentials")

    credentials = {"auth_token": "right"}
    await swarm.update(
        AcmeDnsSettings(provider="cloudflare", domains=[APEX], credentials=credentials)
    )
    await swarm.run()
    assert (swarm.issued, swarm.problems) == ({WILDCARD}, ""), "the retry is not delayed"


async def test_credentials_are_in_backups_but_are_not_returned_or_given_to_another_provider(swarm):
    api, backup = Clusters(swarm.ctx), Sent()
    returned = (
        await swarm.configure(APEX, token="s3cret"),
        await api.get_cluster(GetClusterRequest()),
    )
    assert [one.acme_dns for one in returned] == [
        AcmeDnsSettings(provider="cloudflare", domains=[APEX])
    ] * 2
    await api.get_backup(GetBackupRequest(), backup)
    assert b"s3cret" in backup.messages[0].data
    with pytest.raises(InvalidInput, match=r"acme_dns\.credentials"):
        await swarm.update(AcmeDnsSettings(provider="hetzner", domains=[APEX]))
    await swarm.update(AcmeDnsSettings())
    assert not swarm.ctx.store.view.cluster.HasField("acme_dns")


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"domains": []}, "domains: has 0 entries"),
        ({"domains": [WILDCARD]}, r"domains\[0\]"),
        ({"resolver": "dns.test"}, "resolver: is 'dns.test'"),
        ({"resolver": "192.0.2.1:0"}, "resolver"),
        ({"provider": ""}, "provider: is invalid"),
        ({"credentials": {"auth_token": "x" * 20000}}, "credentials: has 20010 bytes"),
    ],
)
async def test_invalid_settings_change_nothing(swarm, fields, message):
    valid = {"provider": "cloudflare", "domains": [APEX], "credentials": {"auth_token": "t"}}
    with pytest.raises(InvalidInput, match=message):
        await swarm.update(AcmeDnsSettings(**valid | fields), settings=ClusterSpec(task_history=9))
    assert swarm.ctx.store.view.cluster.spec.task_history != 9


async def test_a_route_that_predates_its_domain_needs_a_certificate_or_approval(swarm):
    await swarm.route("www.shop.test")
    await AcmeIssuer(swarm.ctx, lambda *_: swarm).run_once()
    await swarm.route("www.shop.test", "mail.shop.test", OUTSIDE)
    await put(swarm.ctx.store, accounts=[Account(id="a1", spec={"name": "ann"})])
    with pytest.raises(WrongState, match=r"swarm: mail\.shop\.test \(route shop_web\)($|\W+rem)"):
        await swarm.configure(APEX)
    await swarm.configure(APEX, acme_dns_approve_routes=True)
    await swarm.configure(APEX, "eu.shop.test")


@pytest.mark.slow
@pytest.mark.skipif(not (KNOTD and is_installed()), reason="needs Debian's pebble and knot")
async def test_pebble_validates_the_records_in_knot(swarm, tmp_path):
    hosts = {APEX, WILDCARD, "private.shop.test"}
    zones = {APEX: "_acme-challenge.private CNAME private.acme"}
    await swarm.clock.jump(time.time() - swarm.clock.now())
    with (
        knot(zones) as server,
        pebble(tmp_path, 1, resolver=server.address) as acme,
    ):
        await swarm.update(server.settings(APEX), settings=ClusterSpec(acme=acme))
        await swarm.route(*hosts)
        swarm.issuer = DnsIssuer(swarm.ctx)
        await swarm.run(step_s=0.01)
        assert (swarm.problems, swarm.issued) == ("", hosts)
        for name in ("_acme-challenge.shop.test", "private.acme.shop.test"):
            assert not server.values(name)
    for host, row in swarm.rows.items():
        assert read_host_certificate(row.chain_pem, row.key_pem, time.time()).names == (host,)
