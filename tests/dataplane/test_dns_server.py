"""The DNS server as containers see it."""

from __future__ import annotations

import asyncio
import socket
from pathlib import Path

import dns.asyncquery
import dns.flags
import dns.message
import dns.rcode
import pytest

from tests.dataplane.dns_bed import (
    CLIENT,
    GATEWAY,
    NETWORK,
    STRANGER,
    World,
    bed,
    book,
    fails,
    says,
    service,
    silent,
    texts,
)


@pytest.mark.parametrize("tcp", [False, True], ids=["udp", "tcp"])
async def test_cluster_names_are_answered(tmp_path: Path, tcp: bool) -> None:
    async with bed(tmp_path) as one:
        one.server.install(book(service()))
        said = await one.ask("WEB.default.svc.cluster.local", tcp=tcp)
        assert texts(said) == ["127.9.1.1"]
        assert said.flags & dns.flags.AA
        assert said.answer[0].ttl <= 5
        assert texts(await one.ask("1.1.9.127.in-addr.arpa", "PTR", tcp=tcp)) == [
            "web.default.svc.cluster.local."
        ]


async def test_missing_records_give_nodata_and_missing_names_give_nxdomain(tmp_path: Path) -> None:
    async with bed(tmp_path) as one:
        one.server.install(book(service()))
        nothing = await one.ask("web", "AAAA")
        assert (nothing.rcode(), texts(nothing)) == (dns.rcode.NOERROR, [])
        no_name = await one.ask("no.default.svc.cluster.local")
        assert no_name.rcode() == dns.rcode.NXDOMAIN


async def test_records_are_shuffled(tmp_path: Path) -> None:
    async with bed(tmp_path) as one:
        one.server.install(book(service(tasks=3)))
        heard = [await one.addresses("tasks.web") for _ in range(100)]
        assert {len(set(addresses)) for addresses in heard} == {3}
        assert len({addresses[0] for addresses in heard}) == 3


async def test_a_new_zone_takes_effect_immediately(tmp_path: Path) -> None:
    async with bed(tmp_path) as one:
        one.server.install(book(service(tasks=2)))
        assert len(await one.addresses("tasks.web")) == 2
        one.server.install(book(service(tasks=1)))
        assert len(await one.addresses("tasks.web")) == 1


async def test_clients_outside_the_network_are_refused(tmp_path: Path) -> None:
    world = World(says("192.0.2.1"))
    async with bed(tmp_path, [world]) as one:
        one.server.install(book(service()))
        for name in ("web", "example.com"):
            said = await one.ask(name, source=STRANGER)
            assert said.rcode() == dns.rcode.REFUSED
        assert not world.asked


async def test_only_external_names_resolve_before_the_first_zone(tmp_path: Path) -> None:
    async with bed(tmp_path, [World(says("192.0.2.1"))]) as one:
        assert (await one.ask("web")).rcode() == dns.rcode.SERVFAIL
        assert await one.addresses("example.com") == ["192.0.2.1"]


# --- sizes


@pytest.mark.parametrize(
    ("edns", "at_least", "at_most"), [(False, 20, 31), (True, 60, 76)], ids=["plain", "edns"]
)
async def test_large_responses_are_truncated_over_udp_and_complete_over_tcp(
    tmp_path: Path, edns: bool, at_least: int, at_most: int
) -> None:
    async with bed(tmp_path) as one:
        one.server.install(book(service(tasks=300)))
        cut = await one.ask("tasks.web", edns=edns)
        assert cut.flags & dns.flags.TC
        assert at_least <= len(texts(cut)) <= at_most
        whole = await one.ask("tasks.web", tcp=True)
        assert len(set(texts(whole))) == 300
        assert not whole.flags & dns.flags.TC


# --- forwarding


async def test_identical_external_queries_are_forwarded_once(tmp_path: Path) -> None:
    world = World(says("192.0.2.1"))
    async with bed(tmp_path, [world]) as one:
        one.server.install(book(service()))
        said = await asyncio.gather(*(one.ask("example.com") for _ in range(20)))
        assert {tuple(texts(message)) for message in said} == {("192.0.2.1",)}
        assert await one.addresses("EXAMPLE.com", tcp=True) == ["192.0.2.1"]
        assert len(world.asked) == 1
        assert not said[0].flags & dns.flags.AA
        assert said[0].flags & dns.flags.RA


async def test_an_upstream_nxdomain_is_relayed(tmp_path: Path) -> None:
    async with bed(tmp_path, [World(fails(dns.rcode.NXDOMAIN))]) as one:
        one.server.install(book())
        assert (await one.ask("web")).rcode() == dns.rcode.NXDOMAIN


@pytest.mark.parametrize(
    "first",
    [silent, fails(dns.rcode.SERVFAIL), fails(dns.rcode.REFUSED)],
    ids=["is silent", "fails", "refuses"],
)
async def test_the_next_resolver_is_tried_after_a_failure(
    tmp_path: Path, first: object, monkeypatch: pytest.MonkeyPatch
) -> None:
    bad, good = World(first), World(says("192.0.2.1"))  # type: ignore[arg-type]
    async with bed(tmp_path, [bad, good]) as one:
        one.server._forwarder._timeout_s = 0.1
        one.server.install(book())
        assert await one.addresses("a.example") == ["192.0.2.1"]
        assert await one.addresses("b.example") == ["192.0.2.1"]
        if first is silent:
            assert len(bad.asked) == 1, "it is avoided for a while"


async def test_servfail_is_returned_if_no_resolver_responds(tmp_path: Path) -> None:
    async with bed(tmp_path, [World(silent)]) as one:
        one.server._forwarder._timeout_s = 0.05
        one.server.install(book())
        assert (await one.ask("example.com")).rcode() == dns.rcode.SERVFAIL


async def test_mismatched_responses_are_ignored(tmp_path: Path) -> None:
    def forged(query: dns.message.Message) -> dns.message.Message:
        said = says("192.0.2.66")(query)
        said.id = query.id ^ 1
        return said

    liar, good = World(forged), World(says("192.0.2.1"))
    async with bed(tmp_path, [liar, good]) as one:
        one.server._forwarder._timeout_s = 0.1
        one.server.install(book())
        assert await one.addresses("example.com") == ["192.0.2.1"]


async def test_the_server_never_forwards_to_itself(tmp_path: Path) -> None:
    async with bed(tmp_path) as one:
        (tmp_path / "resolv.conf").write_text(f"nameserver {GATEWAY}\n")
        one.server.install(book())
        assert (await one.ask("example.com")).rcode() == dns.rcode.SERVFAIL


async def test_excess_forwarded_queries_fail_while_cluster_names_still_resolve(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("swarmpy.dataplane.dns.forward.IN_FLIGHT_MAX", 2)
    world = World(silent)
    async with bed(tmp_path, [world]) as one:
        one.server._forwarder._timeout_s = 1.0
        one.server.install(book(service()))
        asking = [asyncio.ensure_future(one.ask(f"{n}.example")) for n in range(2)]
        while len(world.asked) < 2:
            await asyncio.sleep(0.005)
        for tcp in (False, True):
            assert (await one.ask("3.example", tcp=tcp)).rcode() == dns.rcode.SERVFAIL
        assert await one.addresses("web") == ["127.9.1.1"]
        for answer in await asyncio.gather(*asking):
            assert answer.rcode() == dns.rcode.SERVFAIL


# --- ports


async def test_a_second_server_of_the_swarm_leaves_the_port_to_the_first(tmp_path: Path) -> None:
    async with bed(tmp_path) as one, bed(tmp_path, serves=False) as other:
        other.server._port = one.port
        assert await other.server.serve(NETWORK, GATEWAY) == ""
        await one.server.keep(())
        one.server.install(book())
        await asyncio.sleep(0)
        assert await other.server.serve(NETWORK, GATEWAY) == ""
        other.server.install(book(service()))
        said = await dns.asyncquery.udp(
            dns.message.make_query("web", "A"), GATEWAY, 5, one.port, CLIENT
        )
        assert texts(said) == ["127.9.1.1"]


async def test_a_port_of_another_swarm_is_in_use(tmp_path: Path) -> None:
    async with bed(tmp_path) as one, bed(tmp_path, swarm="other", serves=False) as other:
        other.server._port = one.port
        why = await other.server.serve(NETWORK, GATEWAY)
        assert f"port {one.port} on {GATEWAY} is in use by " in why


async def test_a_missing_address_is_reported(tmp_path: Path) -> None:
    async with bed(tmp_path, serves=False) as one:
        assert await one.server.serve(NETWORK, "192.0.2.1") == (
            "192.0.2.1 is not an address of this host"
        )


async def test_the_port_of_a_removed_network_is_released(tmp_path: Path) -> None:
    async with bed(tmp_path) as one:
        one.server.install(book(service()))
        await one.server.keep({NETWORK})
        assert await one.addresses("web")
        await one.server.keep(())
        await asyncio.sleep(0)
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as again:
            again.bind((GATEWAY, one.port))


async def test_an_external_name_returns_a_cname_with_its_addresses(tmp_path: Path) -> None:
    alias = service("db", own="", tasks=0)
    alias.balancer.SetInParent()
    alias.external_name = "db.example.com"
    world = World(says("192.0.2.1"))
    async with bed(tmp_path, [world]) as one:
        one.server.install(book(alias))
        for tcp in (False, True):
            assert await one.addresses("db", tcp=tcp) == ["db.example.com.", "192.0.2.1"]
        assert [query.question[0].name.to_text() for query in world.asked] == ["db.example.com."]
