"""Conformance suite for `interfaces.Overlay`."""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from hashlib import sha256

from swarmpy.core.network.overlay import OverlayNetwork
from swarmpy.interfaces import Bridge, Overlay

type MakeOverlay = Callable[[], Overlay]
"""Creates the overlay for the same node each time, as a restarted daemon does."""
type Promise = Callable[[MakeOverlay], Awaitable[None]]

PEERS = {"10.128.0.7": "192.0.2.7", "10.128.0.8": "192.0.2.8"}


def network(
    number: int = 0,
    peers: dict[str, str] | None = None,
    mtu_bytes: int = 1300,
    *,
    is_encrypted: bool = False,
) -> OverlayNetwork:
    known = PEERS if peers is None else peers
    return OverlayNetwork(
        network_id=f"net{number}",
        vxlan_id=5000 + number,
        gateway=f"10.128.{number}.254/24",
        mtu_bytes=mtu_bytes,
        peers=known,
        is_encrypted=is_encrypted,
        keys={node: key_of(node) for node in known.values()} if is_encrypted else {},
    )


def key_of(node: str) -> bytes:
    """Return a dummy public key for a node."""
    return sha256(node.encode()).digest()


async def a_network_gets_a_bridge(make: MakeOverlay) -> None:
    bridges = await make().install([network()])
    assert bridges == {"net0": Bridge("swb5000", 1300)}


async def what_was_installed_is_found_by_the_next_life(make: MakeOverlay) -> None:
    internal = replace(network(1, {}), is_internal=True)
    await make().install([network(), internal])
    found = {one.network_id: one for one in await make().found()}
    assert found == {"net0": network(), "net1": internal}


async def to_install_the_same_again_changes_nothing(make: MakeOverlay) -> None:
    overlay = make()
    first = await overlay.install([network()])
    assert await overlay.install([network()]) == first
    assert list(await overlay.found()) == [network()]


async def peers_come_move_and_go(make: MakeOverlay) -> None:
    overlay = make()
    await overlay.install([network()])
    for peers in ({"10.128.0.7": "192.0.2.9"}, {"10.128.0.9": "192.0.2.9"}, {}, PEERS):
        await overlay.install([network(peers=peers)])
        assert list(await make().found()) == [network(peers=peers)]


async def what_is_not_wanted_goes(make: MakeOverlay) -> None:
    overlay = make()
    await overlay.install([network(), network(1)])
    await overlay.install([network(1)])
    assert list(await overlay.found()) == [network(1)]
    await overlay.install([])
    assert list(await overlay.found()) == []


async def a_network_may_be_encrypted(make: MakeOverlay) -> None:
    overlay = make()
    both = [network(is_encrypted=True), network(1)]
    assert await overlay.install(both) == {
        "net0": Bridge("swb5000", 1300),
        "net1": Bridge("swb5001", 1300),
    }
    assert len(overlay.public_key) == 32
    restarted = make()
    assert restarted.public_key == overlay.public_key
    assert sorted(await restarted.found(), key=lambda one: one.network_id) == both


async def an_encrypted_network_may_become_an_open_one_and_back(make: MakeOverlay) -> None:
    overlay = make()
    for is_encrypted in (True, False, True):
        await overlay.install([network(is_encrypted=is_encrypted)])
        assert list(await make().found()) == [network(is_encrypted=is_encrypted)]


async def a_node_that_has_another_key_is_known_by_it(make: MakeOverlay) -> None:
    overlay = make()
    await overlay.install([network(is_encrypted=True)])
    changed = replace(network(is_encrypted=True), keys={"192.0.2.7": key_of("another")})
    await overlay.install([changed])
    assert list(await make().found()) == [changed]


async def others_stay_when_they_are_to_be_kept(make: MakeOverlay) -> None:
    await make().install([network()])
    overlay = make()
    await overlay.install([network(1)], keep_others=True)
    assert {one.network_id for one in await overlay.found()} == {"net0", "net1"}


PROMISES: list[Promise] = [
    a_network_gets_a_bridge,
    what_was_installed_is_found_by_the_next_life,
    to_install_the_same_again_changes_nothing,
    peers_come_move_and_go,
    what_is_not_wanted_goes,
    a_network_may_be_encrypted,
    an_encrypted_network_may_become_an_open_one_and_back,
    a_node_that_has_another_key_is_known_by_it,
    others_stay_when_they_are_to_be_kept,
]
