"""External names go to the DNS servers of the asking task first, and then to the node's."""

import os
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import dns.rcode
import pytest

from swarmpy.core.dns.zone import Zone
from swarmpy.pb.objects_pb2 import Task
from tests.dataplane.dns.harness import (
    CLIENT,
    GATEWAY,
    NETWORK,
    DnsHarness,
    FakeUpstream,
    dns_harness,
    fails,
    responds_with,
    service,
    silent,
    texts,
)

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0, reason="entering a namespace needs root"),
    pytest.mark.system,
]

NEIGHBOR = "127.9.0.12"
NODE, OWN, SECOND, CLOSED = (f"127.10.0.{number}" for number in (1, 2, 3, 9))


@asynccontextmanager
async def serving(
    tmp_path: Path,
    servers: list[str],
    *upstreams: FakeUpstream,
    pid_of: Callable[[str], int | None] = lambda _: os.getpid(),
    addresses: tuple[str, ...] = (CLIENT,),
) -> AsyncIterator[DnsHarness]:
    """CLIENT has `servers` and NEIGHBOR has none. The node's resolver responds with 192.0.2.1."""
    node = FakeUpstream(responds_with("192.0.2.1"))
    async with dns_harness(tmp_path, [node, *upstreams]) as harness:
        (tmp_path / "resolv.conf").write_text(f"nameserver {NODE}\n")
        task, neighbor = Task(id="t"), Task(id="n")
        task.spec.containers.add().dns.servers.extend(servers)
        for address in addresses:
            task.addresses.add(network_id=NETWORK, address=f"{address}/16")
        neighbor.addresses.add(network_id=NETWORK, address=f"{NEIGHBOR}/16")
        harness.server.install(Zone([service()], [task, neighbor]), pid_of)
        yield harness


async def test_only_the_client_gets_the_responses_of_its_servers(tmp_path: Path) -> None:
    own = FakeUpstream(responds_with("192.0.2.2"))
    async with serving(tmp_path, [OWN], own) as harness:
        for tcp in (False, True):
            assert await harness.addresses("corp.test", tcp=tcp) == ["192.0.2.2"]
            assert await harness.addresses("corp.test", source=NEIGHBOR, tcp=tcp) == ["192.0.2.1"]
        assert await harness.addresses("web") == ["127.9.1.1"]
    assert [query.question[0].name.to_text() for query in own.queries] == ["corp.test."] * 2


async def test_a_name_that_the_client_server_denies_does_not_exist(tmp_path: Path) -> None:
    async with serving(tmp_path, [OWN], FakeUpstream(fails(dns.rcode.NXDOMAIN))) as harness:
        assert (await harness.query("blocked.test")).rcode() == dns.rcode.NXDOMAIN


@pytest.mark.parametrize(
    ("servers", "handler", "expected"),
    [
        ([OWN, SECOND], fails(dns.rcode.SERVFAIL), "192.0.2.3"),
        ([OWN], fails(dns.rcode.REFUSED), "192.0.2.1"),
        ([OWN], silent, "192.0.2.1"),
        ([CLOSED], silent, "192.0.2.1"),
        ([GATEWAY, "127.0.0.11", SECOND], silent, "192.0.2.3"),
    ],
)
async def test_a_failed_server_is_followed_by_the_next_and_then_by_the_node(
    tmp_path: Path, servers: list[str], handler, expected: str
) -> None:
    upstreams = FakeUpstream(handler), FakeUpstream(responds_with("192.0.2.3"))
    async with serving(tmp_path, servers, *upstreams) as harness:
        assert await harness.addresses("corp.test") == [expected]


async def test_a_query_waits_until_the_agent_has_seen_the_container_start(tmp_path: Path) -> None:
    pids = iter([0, 0, os.getpid()])
    own = FakeUpstream(responds_with("192.0.2.2"))
    async with serving(tmp_path, [OWN], own, pid_of=lambda _: next(pids)) as harness:
        assert await harness.addresses("corp.test") == ["192.0.2.2"]


@pytest.mark.parametrize(
    ("pid", "addresses", "rcode", "expected"),
    [
        (None, (CLIENT,), dns.rcode.REFUSED, []),
        (os.getpid(), ("198.51.100.7", CLIENT), dns.rcode.REFUSED, []),
        (None, (CLIENT, "127.9.0.21", "127.9.0.22"), dns.rcode.NOERROR, ["192.0.2.1"]),
    ],
    ids=["task of another node", "pid of another namespace", "no room in the engine's list"],
)
async def test_the_servers_are_never_asked_from_outside_the_client_namespace(
    tmp_path: Path, pid: int | None, addresses: tuple[str, ...], rcode: int, expected: list[str]
) -> None:
    own = FakeUpstream(responds_with("192.0.2.2"))
    async with serving(tmp_path, [OWN], own, pid_of=lambda _: pid, addresses=addresses) as harness:
        response = await harness.query("corp.test")
    assert (response.rcode(), texts(response), own.queries) == (rcode, expected, [])
