from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import pytest

from swarmpy.dataplane.overlay.difference import (
    VXLAN_PORT,
    Action,
    AddPeer,
    Installed,
    Link,
    MakeBridge,
    MakeVxlan,
    MendBridge,
    MendVxlan,
    RemoveLink,
    RemovePeer,
    Wanted,
    difference,
    foreign,
    leftovers,
    network_of,
    owner_of,
)

WANTED = Wanted(
    network_id="net",
    vxlan_id=4097,
    gateway="10.128.0.254/24",
    mtu_bytes=1450,
    local="192.0.2.1",
    peers={"10.128.0.1": "192.0.2.2"},
)
MAC = "02:42:0a:80:00:01"
BRIDGE = Link(
    name="swb4097",
    kind="bridge",
    owner=owner_of("n1", "net"),
    mtu_bytes=1450,
    is_up=True,
    addresses=frozenset({"10.128.0.254/24"}),
)
VXLAN = Link(
    name="swx4097",
    kind="vxlan",
    owner=owner_of("n1", "net"),
    mtu_bytes=1450,
    is_up=True,
    master="swb4097",
    is_quiet=True,
    vxlan=(4097, "192.0.2.1", VXLAN_PORT, False),
)
WHOLE = Installed(BRIDGE, VXLAN, {"10.128.0.1": MAC}, frozenset({MAC}), {MAC: "192.0.2.2"})
PEER = AddPeer(4097, "10.128.0.1", "192.0.2.2")


def test_remote_ipv6_addresses_get_neighbour_entries() -> None:
    wanted = replace(WANTED, ipv6_subnet="fd00:5::/64")
    peer = AddPeer(4097, "10.128.0.1", "192.0.2.2", "fd00:5::1")
    assert list(difference(WHOLE, wanted, "n1")) == [MendBridge(wanted), peer]
    addresses = BRIDGE.addresses | {"fd00:5::fe/64"}
    both = replace(
        WHOLE,
        bridge=replace(BRIDGE, addresses=addresses),
        neighbours={"10.128.0.1": MAC, "fd00:5::1": MAC},
    )
    assert list(difference(both, wanted, "n1")) == []
    assert RemovePeer(4097, "fd00:5::1", MAC) in difference(both, replace(wanted, peers={}), "n1")


@pytest.mark.parametrize(
    ("installed", "expected"),
    [
        (Installed(), [MakeBridge(WANTED), MakeVxlan(WANTED), PEER]),
        (WHOLE, []),
        (replace(WHOLE, bridge=None), [MakeBridge(WANTED), MendVxlan(WANTED)]),
        (replace(WHOLE, bridge=replace(BRIDGE, is_up=False)), [MendBridge(WANTED)]),
        (replace(WHOLE, bridge=replace(BRIDGE, mtu_bytes=1500)), [MendBridge(WANTED)]),
        (replace(WHOLE, bridge=replace(BRIDGE, addresses=frozenset())), [MendBridge(WANTED)]),
        (replace(WHOLE, bridge=replace(BRIDGE, owner="")), [MendBridge(WANTED)]),
        (replace(WHOLE, bridge=replace(BRIDGE, is_internal=True)), [MendBridge(WANTED)]),
        (replace(WHOLE, vxlan=None), [MakeVxlan(WANTED), PEER]),
        (replace(WHOLE, vxlan=replace(VXLAN, master="")), [MendVxlan(WANTED)]),
        (replace(WHOLE, vxlan=replace(VXLAN, is_quiet=False)), [MendVxlan(WANTED)]),
        (replace(WHOLE, vxlan=replace(VXLAN, is_up=False)), [MendVxlan(WANTED)]),
        (
            replace(WHOLE, vxlan=replace(VXLAN, vxlan=(4097, "192.0.2.9", VXLAN_PORT, False))),
            [RemoveLink("swx4097"), MakeVxlan(WANTED), PEER],
        ),
        (
            replace(WHOLE, vxlan=replace(VXLAN, vxlan=(4097, "192.0.2.1", VXLAN_PORT, True))),
            [RemoveLink("swx4097"), MakeVxlan(WANTED), PEER],
        ),
        (replace(WHOLE, neighbours={}), [PEER]),
        (replace(WHOLE, forwarding=frozenset()), [PEER]),
        (replace(WHOLE, tunnels={MAC: "192.0.2.3"}), [PEER]),
        (
            replace(WHOLE, neighbours={"10.128.0.1": MAC, "10.128.0.9": "02:42:0a:80:00:09"}),
            [RemovePeer(4097, "10.128.0.9", "02:42:0a:80:00:09")],
        ),
        (
            replace(WHOLE, tunnels={MAC: "192.0.2.2", "02:42:0a:80:00:09": "192.0.2.2"}),
            [RemovePeer(4097, mac="02:42:0a:80:00:09")],
        ),
    ],
    ids=[
        "nothing-there", "all-there", "no-bridge", "bridge-down", "bridge-mtu", "no-gateway",
        "made-by-engine", "open-to-others", "no-vxlan", "unplugged", "floods", "vxlan-down",
        "other-address", "encrypted", "no-neighbour", "not-forwarded", "moved", "gone", "half-gone",
    ],
)  # fmt: skip
def test_the_steps_to_the_desired_state(installed: Installed, expected: Sequence[Action]) -> None:
    assert list(difference(installed, WANTED, "n1")) == expected


@pytest.mark.parametrize(
    ("installed", "expected"),
    [
        (Installed(), ""),
        (WHOLE, ""),
        (Installed(bridge=replace(BRIDGE, owner="")), ""),
        (Installed(bridge=replace(BRIDGE, owner="", addresses=frozenset())), "swb4097"),
        (Installed(bridge=replace(BRIDGE, owner=owner_of("n2", "net"))), "swb4097"),
        (Installed(bridge=BRIDGE, vxlan=replace(VXLAN, owner="mine")), "swx4097"),
    ],
    ids=["none", "ours", "made-by-engine", "foreign", "another-node's", "vxlan"],
)
def test_a_foreign_interface_is_detected(installed: Installed, expected: str) -> None:
    assert foreign(installed, WANTED, "n1") == expected


def test_only_this_nodes_interfaces_are_removed() -> None:
    there = {
        4097: WHOLE,
        4098: Installed(replace(BRIDGE, name="swb4098"), replace(VXLAN, name="swx4098")),
        4099: Installed(bridge=replace(BRIDGE, name="swb4099", owner=owner_of("n2", "net"))),
        4100: Installed(bridge=replace(BRIDGE, name="swb4100", owner="")),
    }
    assert list(leftovers(there, [WANTED], "n1")) == [RemoveLink("swx4098"), RemoveLink("swb4098")]
    other = replace(WANTED, network_id="other")
    assert list(leftovers({4097: WHOLE}, [other], "n1")) == [
        RemoveLink("swx4097"),
        RemoveLink("swb4097"),
    ]


def test_the_owner_alias_identifies_the_network() -> None:
    assert network_of(owner_of("n1", "net"), "n1") == "net"
    assert network_of(owner_of("n1", "net"), "n2") == ""
    assert network_of("", "n1") == ""
