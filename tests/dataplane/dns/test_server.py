"""The DNS server as containers see it."""

import asyncio
import socket
from pathlib import Path

import dns.asyncquery
import dns.flags
import dns.message
import dns.rcode
import pytest

from tests.dataplane.dns.harness import (
    CLIENT,
    GATEWAY,
    NETWORK,
    OUTSIDER,
    FakeUpstream,
    dns_harness,
    fails,
    responds_with,
    service,
    silent,
    texts,
    zone_of,
)


@pytest.mark.parametrize("tcp", [False, True], ids=["udp", "tcp"])
async def test_cluster_names_are_answered(tmp_path: Path, tcp: bool) -> None:
    async with dns_harness(tmp_path) as harness:
        harness.server.install(zone_of(service()))
        response = await harness.query("WEB.default.svc.cluster.local", tcp=tcp)
        assert texts(response) == ["127.9.1.1"]
        assert response.flags & dns.flags.AA
        assert response.answer[0].ttl <= 5
        assert texts(await harness.query("1.1.9.127.in-addr.arpa", "PTR", tcp=tcp)) == [
            "web.default.svc.cluster.local."
        ]


async def test_missing_records_give_nodata_and_missing_names_give_nxdomain(tmp_path: Path) -> None:
    async with dns_harness(tmp_path) as harness:
        harness.server.install(zone_of(service()))
        nodata = await harness.query("web", "AAAA")
        assert (nodata.rcode(), texts(nodata)) == (dns.rcode.NOERROR, [])
        no_name = await harness.query("no.default.svc.cluster.local")
        assert no_name.rcode() == dns.rcode.NXDOMAIN


async def test_records_are_shuffled(tmp_path: Path) -> None:
    async with dns_harness(tmp_path) as harness:
        harness.server.install(zone_of(service(tasks=3)))
        responses = [await harness.addresses("tasks.web") for _ in range(100)]
        assert {len(set(addresses)) for addresses in responses} == {3}
        assert len({addresses[0] for addresses in responses}) == 3


async def test_a_new_zone_takes_effect_immediately(tmp_path: Path) -> None:
    async with dns_harness(tmp_path) as harness:
        harness.server.install(zone_of(service(tasks=2)))
        assert len(await harness.addresses("tasks.web")) == 2
        harness.server.install(zone_of(service(tasks=1)))
        assert len(await harness.addresses("tasks.web")) == 1


async def test_clients_outside_the_network_are_refused(tmp_path: Path) -> None:
    upstream = FakeUpstream(responds_with("192.0.2.1"))
    async with dns_harness(tmp_path, [upstream]) as harness:
        harness.server.install(zone_of(service()))
        for name in ("web", "example.com"):
            response = await harness.query(name, source=OUTSIDER)
            assert response.rcode() == dns.rcode.REFUSED
        assert not upstream.queries


async def test_only_external_names_resolve_before_the_first_zone(tmp_path: Path) -> None:
    async with dns_harness(tmp_path, [FakeUpstream(responds_with("192.0.2.1"))]) as harness:
        assert (await harness.query("web")).rcode() == dns.rcode.SERVFAIL
        assert await harness.addresses("example.com") == ["192.0.2.1"]


# --- sizes


@pytest.mark.parametrize(
    ("edns", "at_least", "at_most"), [(False, 20, 31), (True, 60, 76)], ids=["plain", "edns"]
)
async def test_large_responses_are_truncated_over_udp_and_complete_over_tcp(
    tmp_path: Path, edns: bool, at_least: int, at_most: int
) -> None:
    async with dns_harness(tmp_path) as harness:
        harness.server.install(zone_of(service(tasks=300)))
        truncated = await harness.query("tasks.web", edns=edns)
        assert truncated.flags & dns.flags.TC
        assert at_least <= len(texts(truncated)) <= at_most
        complete = await harness.query("tasks.web", tcp=True)
        assert len(set(texts(complete))) == 300
        assert not complete.flags & dns.flags.TC


# --- forwarding


async def test_identical_external_queries_are_forwarded_once(tmp_path: Path) -> None:
    upstream = FakeUpstream(responds_with("192.0.2.1"))
    async with dns_harness(tmp_path, [upstream]) as harness:
        harness.server.install(zone_of(service()))
        response = await asyncio.gather(*(harness.query("example.com") for _ in range(20)))
        assert {tuple(texts(message)) for message in response} == {("192.0.2.1",)}
        assert await harness.addresses("EXAMPLE.com", tcp=True) == ["192.0.2.1"]
        assert len(upstream.queries) == 1
        assert not response[0].flags & dns.flags.AA
        assert response[0].flags & dns.flags.RA


async def test_an_upstream_nxdomain_is_relayed(tmp_path: Path) -> None:
    async with dns_harness(tmp_path, [FakeUpstream(fails(dns.rcode.NXDOMAIN))]) as harness:
        harness.server.install(zone_of())
        assert (await harness.query("web")).rcode() == dns.rcode.NXDOMAIN


@pytest.mark.parametrize(
    "first",
    [silent, fails(dns.rcode.SERVFAIL), fails(dns.rcode.REFUSED)],
    ids=["is silent", "fails", "refuses"],
)
async def test_the_next_resolver_is_tried_after_a_failure(
    tmp_path: Path, first: object, monkeypatch: pytest.MonkeyPatch
) -> None:
    bad, good = FakeUpstream(first), FakeUpstream(responds_with("192.0.2.1"))  # type: ignore[arg-type]
    async with dns_harness(tmp_path, [bad, good]) as harness:
        harness.server._forwarder._timeout_s = 0.1
        harness.server.install(zone_of())
        assert await harness.addresses("a.example") == ["192.0.2.1"]
        assert await harness.addresses("b.example") == ["192.0.2.1"]
        if first is silent:
            assert len(bad.queries) == 1, "it is avoided for a while"


async def test_servfail_is_returned_if_no_resolver_responds(tmp_path: Path) -> None:
    async with dns_harness(tmp_path, [FakeUpstream(silent)]) as harness:
        harness.server._forwarder._timeout_s = 0.05
        harness.server.install(zone_of())
        assert (await harness.query("example.com")).rcode() == dns.rcode.SERVFAIL


async def test_mismatched_responses_are_ignored(tmp_path: Path) -> None:
    def forged(query: dns.message.Message) -> dns.message.Message:
        response = responds_with("192.0.2.66")(query)
        response.id = query.id ^ 1
        return response

    forger, good = FakeUpstream(forged), FakeUpstream(responds_with("192.0.2.1"))
    async with dns_harness(tmp_path, [forger, good]) as harness:
        harness.server._forwarder._timeout_s = 0.1
        harness.server.install(zone_of())
        assert await harness.addresses("example.com") == ["192.0.2.1"]


async def test_the_server_never_forwards_to_itself(tmp_path: Path) -> None:
    async with dns_harness(tmp_path) as harness:
        (tmp_path / "resolv.conf").write_text(f"nameserver {GATEWAY}\n")
        harness.server.install(zone_of())
        assert (await harness.query("example.com")).rcode() == dns.rcode.SERVFAIL


@pytest.mark.slow
async def test_excess_forwarded_queries_fail_while_cluster_names_still_resolve(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("swarmpy.dataplane.dns.forward.IN_FLIGHT_MAX", 2)
    upstream = FakeUpstream(silent)
    async with dns_harness(tmp_path, [upstream]) as harness:
        harness.server._forwarder._timeout_s = 1.0
        harness.server.install(zone_of(service()))
        pending = [asyncio.ensure_future(harness.query(f"{n}.example")) for n in range(2)]
        while len(upstream.queries) < 2:
            await asyncio.sleep(0.005)
        for tcp in (False, True):
            assert (await harness.query("3.example", tcp=tcp)).rcode() == dns.rcode.SERVFAIL
        assert await harness.addresses("web") == ["127.9.1.1"]
        for answer in await asyncio.gather(*pending):
            assert answer.rcode() == dns.rcode.SERVFAIL


# --- ports


async def test_a_second_server_of_the_swarm_leaves_the_port_to_the_first(tmp_path: Path) -> None:
    async with dns_harness(tmp_path) as harness, dns_harness(tmp_path, serves=False) as other:
        other.server._port = harness.port
        assert await other.server.serve(NETWORK, GATEWAY) == ""
        await harness.server.keep(())
        harness.server.install(zone_of())
        await asyncio.sleep(0)
        assert await other.server.serve(NETWORK, GATEWAY) == ""
        other.server.install(zone_of(service()))
        response = await dns.asyncquery.udp(
            dns.message.make_query("web", "A"), GATEWAY, 5, harness.port, CLIENT
        )
        assert texts(response) == ["127.9.1.1"]


async def test_a_port_of_another_swarm_is_in_use(tmp_path: Path) -> None:
    async with (
        dns_harness(tmp_path) as harness,
        dns_harness(tmp_path, swarm="other", serves=False) as other,
    ):
        other.server._port = harness.port
        error = await other.server.serve(NETWORK, GATEWAY)
        assert f"port {harness.port} on {GATEWAY} is in use by " in error


async def test_a_port_that_its_holder_closes_without_replying_is_taken(tmp_path: Path) -> None:
    async with dns_harness(tmp_path, serves=False) as harness:
        with socket.socket(type=socket.SOCK_DGRAM) as holder:
            holder.bind((GATEWAY, harness.port))
            holder.setblocking(False)
            serving = asyncio.create_task(harness.server.serve(NETWORK, GATEWAY))
            await asyncio.get_running_loop().sock_recv(holder, 512)
        assert await serving == ""
        assert harness.server.serves(NETWORK, GATEWAY)


async def test_a_wrong_guess_of_the_gateway_leaves_the_listener_open(tmp_path: Path) -> None:
    async with dns_harness(tmp_path) as harness:
        harness.server.install(zone_of(service()))
        error = await harness.server.serve(NETWORK, "192.0.2.1")
        response = await harness.query("web")
    assert (error, texts(response)) == ("", ["127.9.1.1"])


async def test_a_missing_address_is_reported(tmp_path: Path) -> None:
    async with dns_harness(tmp_path, serves=False) as harness:
        assert await harness.server.serve(NETWORK, "192.0.2.1") == (
            "192.0.2.1 is not an address of this host"
        )


async def test_the_port_of_a_removed_network_is_released(tmp_path: Path) -> None:
    async with dns_harness(tmp_path) as harness:
        harness.server.install(zone_of(service()))
        await harness.server.keep({NETWORK})
        assert await harness.addresses("web")
        await harness.server.keep(())
        await asyncio.sleep(0)
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as again:
            again.bind((GATEWAY, harness.port))


async def test_an_external_name_returns_a_cname_with_its_addresses(tmp_path: Path) -> None:
    alias = service("db", own="", tasks=0)
    alias.balancer.SetInParent()
    alias.external_name = "db.example.com"
    upstream = FakeUpstream(responds_with("192.0.2.1"))
    async with dns_harness(tmp_path, [upstream]) as harness:
        harness.server.install(zone_of(alias))
        for tcp in (False, True):
            assert await harness.addresses("db", tcp=tcp) == ["db.example.com.", "192.0.2.1"]
        assert [query.question[0].name.to_text() for query in upstream.queries] == [
            "db.example.com."
        ]
