"""The DNS provider's process, with a real name server and the providers of dns-lexicon."""

import asyncio
import json
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import psutil
import pytest
import requests
from lexicon._private.discovery import find_missing_extras, find_providers

from swarmpy.core.routes.hosts.dns_providers import UNSAFE
from swarmpy.errors import InvalidInput, Unavailable
from swarmpy.manager.certs import dns_worker
from swarmpy.manager.certs.dns_provider import WORKER, check_provider, dns_provider
from swarmpy.manager.certs.dns_worker import Lookups
from swarmpy.pb.objects_pb2 import DnsChallengeRecord
from swarmpy.pb.specs_pb2 import AcmeDnsSettings
from tests.support.servers.knot import KNOTD, WRONG_SECRET, knot

pytestmark = pytest.mark.slow

# From their source in dns-lexicon 3.28.0.
SAFE = frozenset(
    """
    aliyun arvancloud aurora azure cloudflare cloudns cloudxns conoha desec devnomads digitalocean
    dinahosting directadmin dnsimple dnsmadeeasy dnspark dnspod dnsservices dreamhost dynu easydns
    easyname euserv exoscale gandi glesys googleclouddns gransy gratisdns henet hetzner hostingde
    hover httpnet infomaniak internetbs inwx ionos linode linode4 luadns memset misaka mythicbeasts
    namecom namesilo netcup nfsn njalla nsone oci onapp ovh plesk pointhq porkbun powerdns qcloud
    rackspace rage4 rcodezero regfish route53 safedns scaleway softlayer timeweb transip ultradns
    vercel vultr wedos yandex zeit zilore
    """.split()  # noqa: SIM905
)
"""They add or remove one value, or write back the other values of the same name."""
CORRECTED = frozenset(
    {"constellix", "duckdns", "gehirn", "godaddy", "infoblox", "namecheap", "yandexcloud"}
)
"""They are safe with the corrections in manager/certs/dns_corrections.py."""
RECORD = DnsChallengeRecord(zone="shop.test", name="_acme-challenge.shop.test", value="-a_B")
ZONES = {
    "shop.test": "*.apps CNAME lb.other.test.\n_acme-challenge.loop CNAME _acme-challenge.loop",
    "eu.shop.test": "",
    "other.test": "_acme-challenge CNAME hop\nhop CNAME other.acme.shop.test.",
}


@pytest.fixture(scope="module")
def server():
    if not KNOTD:
        pytest.skip("needs Debian's package knot")
    with knot(ZONES, read_only=("other.test",)) as running:
        yield running


def workers():
    found = []
    for one in psutil.Process().children():
        with suppress(psutil.NoSuchProcess):  # it has just ended, or is a zombie
            if WORKER in one.cmdline():
                found.append(one)
    return found


@pytest.mark.parametrize(
    ("host", "zone", "name"),
    [
        ("a.b.shop.test", "shop.test", "_acme-challenge.a.b.shop.test"),
        ("www.eu.shop.test", "eu.shop.test", "_acme-challenge.www.eu.shop.test"),
        ("other.test", "shop.test", "other.acme.shop.test"),
        ("apps.shop.test", "shop.test", "_acme-challenge.apps.shop.test"),
    ],
    ids=["plain", "subzone", "two CNAMEs", "wildcard CNAME"],
)
def test_the_record_belongs_at_the_end_of_its_cnames(server, host, zone, name):
    assert Lookups(server.address).locate(f"_acme-challenge.{host}") == (zone, name)


async def test_values_of_one_name_are_created_observed_and_deleted_separately(server):
    other = DnsChallengeRecord(zone=RECORD.zone, name=RECORD.name, value="second")
    async with dns_provider(server.settings()) as provider:
        assert await provider.lagging_servers(RECORD) == ["ns.shop.test"]
        await provider.create(RECORD)
        await provider.create(other)
        assert server.values(RECORD.name) == {"-a_B", "second"}
        assert await provider.lagging_servers(RECORD) == []
        for _ in range(2):
            await provider.delete(RECORD)
        assert server.values(RECORD.name) == {"second"}
        await provider.delete(other)

        elsewhere = DnsChallengeRecord(zone="other.test", name="x.other.test", value="v")
        with pytest.raises(Unavailable, match=r"x\.other\.test in zone other\.test: .* key"):
            await provider.create(elsewhere)
        with pytest.raises(Unavailable, match="form a loop"):
            await provider.locate("_acme-challenge.loop.shop.test", "v")
        with pytest.raises(Unavailable, match="could not find the DNS zone"):
            await provider.locate("_acme-challenge.unknown.test", "v")
        assert await provider.lagging_servers(DnsChallengeRecord(zone="unknown.test")) is None


async def test_wrong_credentials_fail_with_the_remedy_and_are_shown_nowhere(server, capfd):
    async with dns_provider(server.settings(secret=WRONG_SECRET)) as provider:
        with pytest.raises(Unavailable, match=r"could not create .*signature") as caught:
            await provider.create(RECORD)
        [worker] = workers()
        shown = f"{caught.value.message} {worker.cmdline()} {worker.environ()}"
    assert "--acme-dns-credentials-file" in caught.value.remedy
    assert WRONG_SECRET not in f"{shown} {capfd.readouterr()}"


async def test_a_provider_that_hangs_is_given_up_and_its_process_ends():
    accepted = []
    async with await asyncio.start_server(lambda _, w: accepted.append(w), "127.0.0.1") as silent:
        url = f"http://127.0.0.1:{silent.sockets[0].getsockname()[1]}"
        options = {"auth_token": "token", "pdns_server": url}
        async with dns_provider(AcmeDnsSettings(provider="powerdns", credentials=options)) as one:
            call = asyncio.create_task(one.create(RECORD))
            while not accepted and not call.done():
                await asyncio.sleep(0.01)
            call.cancel()
            await asyncio.wait([call])
            one._timeout_s = 0.05
            for _ in range(2):
                with pytest.raises(Unavailable, match="powerdns: no response within"):
                    await one.create(RECORD)
            async with asyncio.timeout(30):
                while workers():
                    await asyncio.sleep(0.01)
        accepted[0].close()


class FakeCloudflare(BaseHTTPRequestHandler):
    """The calls of Cloudflare's API that concern TXT records, for one zone and one token."""

    def respond(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        records, result = self.server.records, [{"name": "shop.test", "id": "z"}]
        status = 200 if self.headers["Authorization"] == "Bearer good" else 403
        if self.command == "POST":
            records.append({**body, "id": "r"})
        elif (self.command, self.path) == ("DELETE", "/zones/z/dns_records/r"):
            records.clear()
        elif "dns_records" in self.path:
            result = records
        self.send_response(status)
        self.end_headers()
        pages = {"page": 1, "total_pages": 1}
        self.wfile.write(
            json.dumps({"success": True, "result": result, "result_info": pages}).encode()
        )

    do_GET = do_POST = do_DELETE = respond  # noqa: N815


def test_cloudflare_needs_only_a_token(monkeypatch):
    def change(operation, token):
        request = {"provider": "cloudflare", "options": {"auth_token": token}}
        dns_worker.change_record({**request, "operation": operation}, RECORD.zone, RECORD.name, "v")

    with ThreadingHTTPServer(("127.0.0.1", 0), FakeCloudflare) as api:
        api.records, send = [], requests.request
        urls = "https://api.cloudflare.com/client/v4", f"http://127.0.0.1:{api.server_port}"

        def redirected(method, url, **options):
            assert url.startswith(urls[0])
            return send(method, url.replace(*urls), **options)

        monkeypatch.setattr(requests, "request", redirected)
        threading.Thread(target=api.serve_forever, args=(0.01,)).start()
        try:
            change("create", "good")
            [record] = api.records
            assert (record["name"], record["content"], record["ttl"]) == (RECORD.name, "v", 60)
            change("delete", "good")
            assert not api.records
            with pytest.raises(Unavailable, match="HTTP status 403"):
                change("create", "expired")
        finally:
            api.shutdown()


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (requests.ConnectionError("no route for /update?token=s3cr/t"), "ConnectionError"),
        (Exception("key s3cr/t or s3cr%2Ft\nis invalid"), "key [hidden] or [hidden] is invalid"),
        (Exception("GET https://dns.test/?session=abc failed"), "GET [URL] failed"),
    ],
)
def test_errors_are_described_without_credentials(error, expected):
    assert dns_worker.describe(error, {"auth_token": "name:s3cr/t"}) == expected


def test_every_provider_of_the_library_is_classified_once():
    classified = [*SAFE, *CORRECTED, *UNSAFE, *dns_worker.UNUSABLE]
    assert sorted(find_providers()) == sorted(classified), (
        "read how it creates a second value, and how it deletes a missing one"
    )


@pytest.mark.parametrize("name", UNSAFE)
def test_an_unsafe_provider_is_refused_before_any_request(name):
    for operation in ("create", "delete"):
        request = {"provider": name, "options": {}, "operation": operation}
        with pytest.raises(InvalidInput, match=f"{name} is refused") as caught:
            dns_worker.change_record(request, RECORD.zone, RECORD.name, "v")
        assert "CNAME" in caught.value.remedy


async def test_a_refused_provider_is_replaced_by_delegating_the_challenge(server):
    refused, name = server.settings(), "_acme-challenge.other.test"
    refused.provider = "joker"
    with pytest.raises(InvalidInput, match="rewrites the whole zone"):
        await check_provider(refused)
    async with dns_provider(refused) as provider:
        with pytest.raises(Unavailable, match="rewrites the whole zone"):
            await provider.locate(name, "v")
    async with dns_provider(server.settings()) as provider:  # it cannot edit other.test
        record = await provider.locate(name, "v")
        await provider.create(record)
        assert await provider.lagging_servers(record) == []
        assert server.values("other.acme.shop.test") == {"v"}
        await provider.delete(record)
        assert not server.values("other.acme.shop.test")


def test_every_installed_provider_has_options():
    names = {name for name in find_providers() if not find_missing_extras(name)}
    assert len(names) > 80
    for name in names & (SAFE | CORRECTED):
        assert dns_worker.provider_options(name, {"ttl": "300"})["ttl"] == 300


@pytest.mark.parametrize(
    ("provider", "options", "message"),
    [
        ("cloudflair", {}, "unknown DNS provider 'cloudflair'"),
        ("auto", {}, "unknown DNS provider 'auto'"),
        ("cloudflare", {"ttl": "s3cret"}, "invalid value for ttl"),
        ("rfc2136", {"ddns_server": "127.0.0.1", "auth_token": "s3cret"}, "malformed"),
        ("rfc2136", {"auth_token": "a:b:s3cret"}, "incomplete"),
    ],
)
def test_invalid_options_are_refused(provider, options, message):
    with pytest.raises(InvalidInput, match=message) as caught:
        dns_worker.provider_options(provider, options)
    assert "s3cret" not in f"{caught.value.message} {caught.value.remedy}"


async def test_an_unknown_option_is_refused_with_the_known_ones():
    with pytest.raises(InvalidInput) as caught:
        await check_provider(AcmeDnsSettings(provider="cloudflare", credentials={"s3cret": "x"}))
    assert "s3cret" not in caught.value.message
    assert caught.value.remedy == "its options are auth_username, auth_token, zone_id, ttl"
