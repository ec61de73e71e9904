"""The DNS server answers or drops any input, and keeps running."""

import asyncio
import struct
from ipaddress import ip_interface
from pathlib import Path

import dns.message
import dns.opcode
import dns.rcode
import dns.rdataclass
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from swarmpy.core.dns.zone import Zone
from swarmpy.dataplane.dns.listener import IDLE_TIMEOUT_S
from swarmpy.dataplane.dns.responder import Responder
from swarmpy.dataplane.dns.wire import SIZE_MAX_BYTES, Question, parse_query
from tests.dataplane.dns.harness import CLIENT, GATEWAY, NETWORK, dns_harness, service, zone_of
from tests.support.examples import examples

pytestmark = pytest.mark.slow

QUERY = dns.message.make_query("tasks.web", "A", use_edns=0).to_wire()


def responder() -> Responder:
    subject = Responder("swarm")
    subject.zone = zone_of(service(tasks=200))
    return subject


def rcode(query: bytes) -> dns.rcode.Rcode:
    response = responder().respond(query, NETWORK, CLIENT)
    assert isinstance(response, bytes)
    return dns.message.from_wire(response).rcode()


@given(st.binary(max_size=2000))
@settings(max_examples=examples(300))
def test_arbitrary_bytes_never_raise(data: bytes) -> None:
    response = responder().respond(data, NETWORK, CLIENT)
    assert response is None or isinstance(response, Question) or len(response) <= SIZE_MAX_BYTES


@given(
    st.lists(st.tuples(st.integers(0, len(QUERY) - 1), st.integers(0, 255)), max_size=6),
    st.integers(0, len(QUERY)),
)
@settings(max_examples=examples(500))
def test_corrupted_queries_never_raise(damage: list[tuple[int, int]], length: int) -> None:
    data = bytearray(QUERY)
    for index, value in damage:
        data[index] = value
    for part in (bytes(data), bytes(data[:length]), bytes(data) + QUERY):
        response = responder().respond(part, NETWORK, CLIENT)
        if isinstance(response, bytes):
            assert response[:2] == part[:2], "a response has its query's id"
            assert response[2] & 0x80


@given(st.text(max_size=80), st.integers(0, 65535))
def test_any_name_and_type_can_be_queried(name: str, kind: int) -> None:
    labels = [label.encode()[:63] for label in name.split(".") if label][:4]
    wire_name = b"".join(bytes([len(label)]) + label for label in labels) + b"\0"
    data = struct.pack("!HHHHHH", 7, 0x0100, 1, 0, 0, 0) + wire_name + struct.pack("!HH", kind, 1)
    responder().respond(data, NETWORK, CLIENT)


def _with(*, opcode: dns.opcode.Opcode = dns.opcode.QUERY, **changes: int) -> bytes:
    query = dns.message.make_query("web", "A", use_edns=changes.pop("edns", None))
    query.set_opcode(opcode)
    return query.to_wire()


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        pytest.param(_with(opcode=dns.opcode.STATUS), dns.rcode.NOTIMP, id="unsupported opcode"),
        pytest.param(_with(edns=1), dns.rcode.BADVERS, id="unknown EDNS version"),
        pytest.param(
            dns.message.make_query("web", "AXFR").to_wire(), dns.rcode.REFUSED, id="zone transfer"
        ),
        pytest.param(
            dns.message.make_query("web", "A", dns.rdataclass.HS).to_wire(),
            dns.rcode.REFUSED,
            id="another class",
        ),
        pytest.param(
            dns.message.make_query("version.bind", "TXT", dns.rdataclass.CH).to_wire(),
            dns.rcode.REFUSED,
            id="server version",
        ),
        pytest.param(QUERY[:20], dns.rcode.FORMERR, id="truncated query"),
        pytest.param(b"\0\7\1\0" + b"\0" * 8, dns.rcode.FORMERR, id="no question"),
        pytest.param(dns.message.make_query("web", "ANY").to_wire(), dns.rcode.NOERROR, id="any"),
    ],
)
def test_unsupported_queries_are_rejected(query: bytes, expected: dns.rcode.Rcode) -> None:
    assert rcode(query) == expected


def test_responses_are_dropped() -> None:
    """Otherwise two servers could respond to each other forever."""
    answer = bytes([*QUERY[:2], QUERY[2] | 0x80, *QUERY[3:]])
    assert parse_query(answer) is None


def test_an_empty_zone_refuses_all_clients() -> None:
    subject = Responder("swarm")
    subject.zone = Zone()
    response = subject.respond(QUERY, NETWORK, CLIENT)
    assert isinstance(response, bytes)
    assert dns.message.from_wire(response).rcode() == dns.rcode.REFUSED


async def test_the_server_survives_garbage(tmp_path: Path) -> None:
    async with dns_harness(tmp_path) as harness:
        harness.server.install(zone_of(service()))
        rubbish = [b"", b"\0", b"\xff" * 12, b"\xff" * 65000, QUERY[:-3], bytes(100)]
        (await harness.send(*rubbish)).close()
        for data in (b"\0", b"\0\0", b"\0\5abc", (65535).to_bytes(2, "big") + b"\xff" * 65535):
            _, writer = await asyncio.open_connection(GATEWAY, harness.port, local_addr=(CLIENT, 0))
            writer.write(data)
            writer.close()
            await writer.wait_closed()
        assert await harness.addresses("web") == ["127.9.1.1"]
        assert await harness.addresses("web", tcp=True) == ["127.9.1.1"]


async def test_a_connection_carries_several_queries(tmp_path: Path) -> None:
    async with dns_harness(tmp_path) as harness:
        harness.server.install(zone_of(service(tasks=2)))
        reader, writer = await asyncio.open_connection(
            GATEWAY, harness.port, local_addr=(CLIENT, 0)
        )
        for _ in range(3):
            writer.write(len(QUERY).to_bytes(2, "big") + QUERY)
        for _ in range(3):
            length = int.from_bytes(await reader.readexactly(2), "big")
            assert len(dns.message.from_wire(await reader.readexactly(length)).answer[0]) == 2
        writer.close()
        await writer.wait_closed()
        assert IDLE_TIMEOUT_S > 1


def test_a_service_name_that_is_longer_than_a_label_is_cut_in_reverse_lookups() -> None:
    long, subject = service(tasks=1), Responder("swarm")
    long.name = "x" * 64
    subject.zone = zone_of(long)
    reverse = ip_interface(long.members[0].addresses[0].address).ip.reverse_pointer
    response = subject.respond(dns.message.make_query(reverse, "PTR").to_wire(), NETWORK, CLIENT)
    assert dns.message.from_wire(response).answer[0][0].target.labels[1] == b"x" * 63


@pytest.mark.parametrize(
    ("field", "name"),
    [("name", "two..dots"), ("external_name", "two..dots"), ("external_name", "x" * 64)],
)
def test_an_unencodable_name_fails_only_its_own_query(field: str, name: str) -> None:
    odd, subject = service(tasks=1), Responder("swarm")
    setattr(odd, field, name)
    subject.zone = zone_of(odd)
    reverse = ip_interface(odd.members[0].addresses[0].address).ip.reverse_pointer
    query = dns.message.make_query(reverse if field == "name" else "web", "PTR")
    response = subject.respond(query.to_wire(), NETWORK, CLIENT)
    assert isinstance(response, bytes)
    assert dns.message.from_wire(response).rcode() == dns.rcode.SERVFAIL
