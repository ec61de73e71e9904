"""What containers on two machines say to each other is read by nobody on the cable, and nobody
there can say anything to them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

import pytest

from swarmpy.dataplane.overlay.wireguard import WireGuardProgram
from swarmpy.interfaces import Bridge
from tests.dataplane.wireguard.machines import End, two_machines
from tests.machine import ip

pytestmark = pytest.mark.hosts
CANARY = b"nobody else reads this"


@pytest.fixture
def ends() -> Iterator[tuple[End, End]]:
    """Two machines with a container each, on one encrypted network, by the program."""
    with two_machines((WireGuardProgram(),), (WireGuardProgram(),)) as (one, other):
        assert one.install(other) == other.install(one) == Bridge("swb5000", 1390)
        one.start_container(1390)
        other.start_container(1390)
        yield one, other


def test_nobody_on_the_cable_reads_or_injects(ends: tuple[End, End]) -> None:
    one, other = ends
    with one.listening() as frames:
        assert one.hears(other, CANARY)
        assert other.hears(one, CANARY * 50), "as large as the network allows"
    assert frames
    assert not [frame for frame in frames if CANARY in frame]
    assert max(len(frame) for frame in frames) <= 1514, "nothing had to be cut in pieces"
    assert other.inject(one, 1000) == 0


def test_without_encryption_they_would(ends: tuple[End, End]) -> None:
    one, other = ends
    for here, there in (ends, ends[::-1]):
        here.install(there, is_encrypted=False)
    with one.listening() as frames:
        assert one.hears(other, CANARY)
    assert [frame for frame in frames if CANARY in frame]
    assert other.inject(one, 1000) > 900, "so what is tried above can be done"


def test_without_its_tunnel_nothing_leaves_and_all_is_mended(ends: tuple[End, End]) -> None:
    one, other = ends
    ip("-n", one.overlay.tunnel.netns, "link", "del", one.overlay.tunnel.interface)
    with one.listening() as frames:
        assert not other.hears(one, CANARY)
    assert not [frame for frame in frames if CANARY in frame]
    one.install(other, preshared=b"")  # it is remembered
    assert any(other.hears(one, CANARY) for _ in range(20))


def test_the_way_is_tried_with_packets_of_full_size(ends: tuple[End, End]) -> None:
    one, other = ends
    assert asyncio.run(one.overlay.try_tunnel())[other.address] is not None
    ip("-n", other.machine, "link", "set", "eth0", "down")
    assert asyncio.run(one.overlay.try_tunnel()) == {other.address: None}


def test_a_removed_node_is_not_heard_and_does_not_hear(ends: tuple[End, End]) -> None:
    one, other = ends
    assert one.hears(other, CANARY)
    one.install(one)  # it knows itself alone
    assert not one.hears(other, CANARY)
    assert not other.hears(one, CANARY)


def test_a_node_without_the_key_of_the_swarm_is_not_heard(ends: tuple[End, End]) -> None:
    one, other = ends
    other.install(one, preshared=b"x" * 32)
    assert not one.hears(other, CANARY)
    one.install(other, preshared=b"x" * 32)
    assert other.hears(one, CANARY)
