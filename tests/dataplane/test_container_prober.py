"""Connectivity checks sent from a container's network namespace."""

import asyncio
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from swarmpy.core.network.ports import NO_ANSWER, REFUSED
from swarmpy.dataplane import container_prober as module
from swarmpy.dataplane.container_prober import ContainerProber
from swarmpy.dataplane.overlay.namespace import inside
from swarmpy.errors import NotFound, TimedOut, Unavailable
from swarmpy.interfaces import ProbeOrigin
from tests.dataplane.dns.harness import CLIENT, GATEWAY, OUTSIDER, dns_harness, service, zone_of

ADDRESS = "192.0.2.1"
PROBER = ContainerProber()


@pytest.fixture
def container(machine: str) -> Iterator[ProbeOrigin]:
    """A process in its own network namespace."""
    argv = ["nsenter", f"--net=/run/netns/{machine}", "sh", "-c", "echo there; exec cat"]
    pipe = subprocess.PIPE
    with subprocess.Popen(argv, stdin=pipe, stdout=pipe) as process:
        assert process.stdout is not None
        process.stdout.readline()
        yield ProbeOrigin(ADDRESS, process.pid)
        process.kill()


@pytest.mark.system
async def test_a_tcp_check_sees_the_containers_network(
    machine: str, container: ProbeOrigin, monkeypatch: pytest.MonkeyPatch
) -> None:
    with inside(machine):
        listener = socket.create_server((ADDRESS, 0))
    port = listener.getsockname()[1]
    with listener:
        assert await PROBER.call(container, ADDRESS, port) == ""
    assert await PROBER.call(container, ADDRESS, port) == REFUSED
    assert await PROBER.call(container, "198.51.100.1", port) == "Network is unreachable"
    monkeypatch.setattr(module, "TIMEOUT_S", 0.1)
    assert await PROBER.call(container, "192.0.2.99", port) == NO_ANSWER


async def test_an_immediate_close_counts_as_refused() -> None:
    server = await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1")
    async with server:
        port = server.sockets[0].getsockname()[1]
        assert await PROBER.call(ProbeOrigin("127.0.0.1"), "127.0.0.1", port) == REFUSED


@pytest.mark.system
async def test_a_check_from_a_missing_container_fails(container: ProbeOrigin) -> None:
    for place in (ProbeOrigin(ADDRESS), ProbeOrigin("192.0.2.2", container.pid)):
        with pytest.raises(Unavailable, match="not an address of this host"):
            await PROBER.call(place, ADDRESS, 80)
    with pytest.raises(Unavailable, match="not on this host"):
        await PROBER.call(ProbeOrigin(ADDRESS, 2**22 + 1), ADDRESS, 80)


async def test_a_name_is_resolved_from_the_containers_address(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "RETRANSMIT_S", 0.1)
    async with dns_harness(tmp_path) as harness:
        harness.server.install(zone_of(service()))

        async def resolve(source: str, name: str) -> frozenset[str]:
            return await PROBER.look_up(ProbeOrigin(source), GATEWAY, harness.port, name)

        assert await resolve(CLIENT, "web.default.svc.cluster.local") == {"127.9.1.1"}
        assert await resolve(CLIENT, "cluster.local") == frozenset()
        with pytest.raises(NotFound, match="NXDOMAIN"):
            await resolve(CLIENT, "no.default.svc.cluster.local")
        with pytest.raises(NotFound, match="REFUSED"):
            await resolve(OUTSIDER, "web")
    with pytest.raises(NotFound, match=REFUSED):
        await resolve(CLIENT, "web")
    monkeypatch.setattr(module, "TIMEOUT_S", 0.3)
    with socket.socket(type=socket.SOCK_DGRAM) as silent:
        silent.bind((GATEWAY, harness.port))
        with pytest.raises(TimedOut, match=NO_ANSWER):
            await resolve(CLIENT, "web")


async def test_a_syn_probe_leaves_the_server_nothing_to_accept() -> None:
    origin = ProbeOrigin("127.0.0.1")
    with socket.create_server((origin.address, 0)) as listener:
        listener.setblocking(False)
        address = listener.getsockname()
        for _ in range(3):  # the handshake completes if this process stalls for 200 ms
            assert await PROBER.send_syn(origin, *address) == ""
            try:
                listener.accept()[0].close()
            except BlockingIOError:
                break
        else:
            pytest.fail("the server accepted every probe")
    assert await PROBER.send_syn(origin, *address) == REFUSED
