"""Encrypted networks with the kernel's WireGuard."""

from __future__ import annotations

import subprocess

from swarmpy.dataplane.overlay.wireguard import CARRIERS, KernelWireGuard, WireGuardProgram
from swarmpy.interfaces import Bridge
from tests.dataplane.wireguard.machines import two_machines

CANARY = b"secret canary payload."


def test_traffic_flows_and_cannot_be_read_or_injected() -> None:
    with two_machines(CARRIERS, CARRIERS) as (one, other):
        assert one.install(other) == other.install(one) == Bridge("swb5000", 1390)
        assert one.overlay.tunnel.words == KernelWireGuard.words
        one.start_container(1390)
        other.start_container(1390)
        with one.listening() as frames:
            assert any(one.hears(other, CANARY) for _ in range(20))
            assert any(other.hears(one, CANARY * 50) for _ in range(20))
        assert frames
        assert not [frame for frame in frames if CANARY in frame]
        assert other.inject(one, 1000) == 0
        assert one.overlay.tunnel.look() == {other.address: other.overlay.public_key}
        one.install(one)  # the other one was removed
        assert not one.hears(other, CANARY)


def test_kernel_and_userspace_interoperate_with_either_initiator() -> None:
    subprocess.run(["modprobe", "tun"], check=True)
    with two_machines(CARRIERS, (WireGuardProgram(),)) as ends:
        for here, there in (ends, ends[::-1]):
            assert here.install(there) == Bridge("swb5000", 1390)
            here.start_container(1390)
        for first, second in (ends, ends[::-1]):
            for here, there in (ends, ends[::-1]):
                here.install(here)  # discards their sessions
                here.install(there)
            assert any(second.hears(first, CANARY) for _ in range(20))
            first.install(second, preshared=b"n" * 32)  # existing sessions survive a new key
            assert any(first.hears(second, CANARY) for _ in range(20))
