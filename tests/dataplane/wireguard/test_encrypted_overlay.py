"""Traffic between containers on two hosts cannot be read or injected on the underlay."""

import asyncio
from collections.abc import Iterator

import psutil
import pytest

from swarmpy.dataplane.overlay.wireguard import UserspaceWireGuard
from swarmpy.interfaces import Bridge
from tests.dataplane.wireguard.hosts import OverlayHost, two_hosts
from tests.support.netns_host import ip

pytestmark = [pytest.mark.hosts, pytest.mark.slow]
CANARY = b"secret canary payload."


@pytest.fixture
def ends() -> Iterator[tuple[OverlayHost, OverlayHost]]:
    """Two hosts with a container each, on one network encrypted by userspace WireGuard."""
    with two_hosts((UserspaceWireGuard(),), (UserspaceWireGuard(),)) as (one, other):
        assert one.install(other) == other.install(one) == Bridge("swb5000", 1390)
        one.start_container(1390)
        other.start_container(1390)
        yield one, other


def test_traffic_cannot_be_read_or_injected(ends: tuple[OverlayHost, OverlayHost]) -> None:
    one, other = ends
    with one.listening() as frames:
        assert one.receives_from(other, CANARY)
        assert other.receives_from(one, CANARY * 50), "as large as the network allows"
    assert frames
    assert not [frame for frame in frames if CANARY in frame]
    assert max(len(frame) for frame in frames) <= 1514, "no packet was fragmented"
    assert other.inject(one, 1000) == 0


def test_unencrypted_traffic_can_be_read_and_injected(
    ends: tuple[OverlayHost, OverlayHost],
) -> None:
    one, other = ends
    for host, peer in (ends, ends[::-1]):
        host.install(peer, is_encrypted=False)
    with one.listening() as frames:
        assert one.receives_from(other, CANARY)
    assert [frame for frame in frames if CANARY in frame]
    assert other.inject(one, 1000) > 900, "the injection itself works"


def test_a_deleted_tunnel_fails_closed_and_is_repaired(
    ends: tuple[OverlayHost, OverlayHost],
) -> None:
    one, other = ends
    ip("-n", one.overlay.tunnel.netns, "link", "del", one.overlay.tunnel.interface)
    with one.listening() as frames:
        assert not other.receives_from(one, CANARY)
    assert not [frame for frame in frames if CANARY in frame]
    one.install(other, preshared=b"")  # it is remembered
    assert any(other.receives_from(one, CANARY) for _ in range(20))


@pytest.mark.long
def test_a_frozen_process_is_replaced(ends: tuple[OverlayHost, OverlayHost]) -> None:
    one, other = ends
    name, processes = one.overlay.tunnel.interface, psutil.process_iter(["cmdline"])
    [frozen] = (process for process in processes if name in (process.info["cmdline"] or ()))
    frozen.suspend()
    assert not other.receives_from(one, CANARY)
    one.install(other)
    assert any(other.receives_from(one, CANARY) for _ in range(20))


def test_the_tunnel_is_probed_with_full_size_packets(ends: tuple[OverlayHost, OverlayHost]) -> None:
    one, other = ends
    assert asyncio.run(one.overlay.try_tunnel())[other.address] is not None
    ip("-n", other.machine, "link", "set", "eth0", "down")
    assert asyncio.run(one.overlay.try_tunnel()) == {other.address: None}


def test_a_removed_node_can_neither_send_nor_receive(ends: tuple[OverlayHost, OverlayHost]) -> None:
    one, other = ends
    assert one.receives_from(other, CANARY)
    one.install(one)  # it is now its only peer
    assert not one.receives_from(other, CANARY)
    assert not other.receives_from(one, CANARY)


def test_a_node_without_the_preshared_key_is_rejected(
    ends: tuple[OverlayHost, OverlayHost],
) -> None:
    one, other = ends
    other.install(one, preshared=b"x" * 32)
    assert not one.receives_from(other, CANARY)
    one.install(other, preshared=b"x" * 32)
    assert other.receives_from(one, CANARY)
