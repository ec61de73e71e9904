"""Encrypted networks with the kernel's WireGuard."""

import subprocess
import time
from socket import inet_ntoa

import pytest

from swarmpy.dataplane.overlay.tunnel import NAT_KEEPALIVE_S
from swarmpy.dataplane.overlay.wireguard import (
    WIREGUARD_BACKENDS,
    KernelWireGuard,
    UserspaceWireGuard,
)
from swarmpy.interfaces import Bridge
from tests.dataplane.wireguard.hosts import two_hosts

CANARY = b"secret canary payload."
PUBLIC = "192.0.2.9"
KEEPALIVE_FRAME_BYTES = 14 + 20 + 8 + 32
REPLY_S = 12
"""By then, either end has answered the last data with a keepalive."""


@pytest.mark.long
def test_traffic_flows_and_cannot_be_read_or_injected() -> None:
    with two_hosts(WIREGUARD_BACKENDS, WIREGUARD_BACKENDS) as (one, other):
        assert one.install(other) == other.install(one) == Bridge("swb5000", 1390)
        assert one.overlay.tunnel.description == KernelWireGuard.description
        one.start_container(1390)
        other.start_container(1390)
        with one.listening() as frames:
            assert any(one.receives_from(other, CANARY) for _ in range(20))
            assert any(other.receives_from(one, CANARY * 50) for _ in range(20))
        assert frames
        assert not [frame for frame in frames if CANARY in frame]
        assert other.inject(one, 1000) == 0
        assert one.overlay.tunnel.refresh() == {other.address: other.overlay.public_key}
        one.install(one)  # the other one was removed
        assert not one.receives_from(other, CANARY)


@pytest.mark.long
def test_kernel_and_userspace_interoperate_with_either_initiator() -> None:
    subprocess.run(["modprobe", "tun"], check=True)
    with two_hosts(WIREGUARD_BACKENDS, (UserspaceWireGuard(),)) as ends:
        for host, peer in (ends, ends[::-1]):
            assert host.install(peer) == Bridge("swb5000", 1390)
            host.start_container(1390)
        for first, second in (ends, ends[::-1]):
            for host, peer in (ends, ends[::-1]):
                host.install(host)  # discards their sessions
                host.install(peer)
            assert any(second.receives_from(first, CANARY) for _ in range(20))
            first.install(second, preshared=b"n" * 32)  # existing sessions survive a new key
            assert any(first.receives_from(second, CANARY) for _ in range(20))


@pytest.mark.long
@pytest.mark.timeout(400)
def test_an_idle_node_behind_nat_sends_keepalives() -> None:
    with two_hosts(WIREGUARD_BACKENDS, WIREGUARD_BACKENDS, public=PUBLIC) as (one, hidden):
        for host, peer in ((one, hidden), (hidden, one)):
            assert host.install(peer) == Bridge("swb5000", 1390)
            host.start_container(1390)
        assert hidden.overlay.tunnel.description == KernelWireGuard.description
        assert any(one.receives_from(hidden, CANARY) for _ in range(20))
        time.sleep(REPLY_S)
        with one.listening() as frames:
            time.sleep(NAT_KEEPALIVE_S + 3)
        senders = {inet_ntoa(x[26:30]) for x in frames if len(x) == KEEPALIVE_FRAME_BYTES}
        assert senders == {PUBLIC}
        assert any(hidden.receives_from(one, CANARY) for _ in range(3))
