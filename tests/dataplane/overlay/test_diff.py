from collections.abc import Sequence
from dataclasses import replace

import pytest

from swarmpy.dataplane.overlay.diff import (
    VXLAN_PORT,
    Action,
    AddPeer,
    CreateBridge,
    CreateVxlan,
    DesiredOverlay,
    InstalledOverlay,
    Link,
    RemoveLink,
    RemovePeer,
    RepairBridge,
    RepairVxlan,
    conflicting_interface,
    diff_overlay,
    network_of,
    owner_of,
    stale_links,
)

DESIRED = DesiredOverlay(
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
    is_static_port=True,
    vxlan=(4097, "192.0.2.1", VXLAN_PORT, False),
)
COMPLETE = InstalledOverlay(
    BRIDGE, VXLAN, {"10.128.0.1": MAC}, frozenset({MAC}), {MAC: "192.0.2.2"}
)
PEER = AddPeer(4097, "10.128.0.1", "192.0.2.2")


def test_remote_ipv6_addresses_get_neighbour_entries() -> None:
    desired = replace(DESIRED, ipv6_subnet="fd00:5::/64")
    peer = AddPeer(4097, "10.128.0.1", "192.0.2.2", "fd00:5::1")
    assert list(diff_overlay(COMPLETE, desired, "n1")) == [RepairBridge(desired), peer]
    addresses = BRIDGE.addresses | {"fd00:5::fe/64"}
    both = replace(
        COMPLETE,
        bridge=replace(BRIDGE, addresses=addresses),
        neighbours={"10.128.0.1": MAC, "fd00:5::1": MAC},
    )
    assert list(diff_overlay(both, desired, "n1")) == []
    assert RemovePeer(4097, "fd00:5::1", MAC) in diff_overlay(
        both, replace(desired, peers={}), "n1"
    )


@pytest.mark.parametrize(
    ("installed", "expected"),
    [
        (InstalledOverlay(), [CreateBridge(DESIRED), CreateVxlan(DESIRED), PEER]),
        (COMPLETE, []),
        (replace(COMPLETE, bridge=None), [CreateBridge(DESIRED), RepairVxlan(DESIRED)]),
        (replace(COMPLETE, bridge=replace(BRIDGE, is_up=False)), [RepairBridge(DESIRED)]),
        (replace(COMPLETE, bridge=replace(BRIDGE, mtu_bytes=1500)), [RepairBridge(DESIRED)]),
        (replace(COMPLETE, bridge=replace(BRIDGE, addresses=frozenset())), [RepairBridge(DESIRED)]),
        (replace(COMPLETE, bridge=replace(BRIDGE, owner="")), [RepairBridge(DESIRED)]),
        (replace(COMPLETE, bridge=replace(BRIDGE, is_internal=True)), [RepairBridge(DESIRED)]),
        (replace(COMPLETE, vxlan=None), [CreateVxlan(DESIRED), PEER]),
        (replace(COMPLETE, vxlan=replace(VXLAN, master="")), [RepairVxlan(DESIRED)]),
        (replace(COMPLETE, vxlan=replace(VXLAN, is_static_port=False)), [RepairVxlan(DESIRED)]),
        (replace(COMPLETE, vxlan=replace(VXLAN, is_up=False)), [RepairVxlan(DESIRED)]),
        (
            replace(COMPLETE, vxlan=replace(VXLAN, vxlan=(4097, "192.0.2.9", VXLAN_PORT, False))),
            [RemoveLink("swx4097"), CreateVxlan(DESIRED), PEER],
        ),
        (
            replace(COMPLETE, vxlan=replace(VXLAN, vxlan=(4097, "192.0.2.1", VXLAN_PORT, True))),
            [RemoveLink("swx4097"), CreateVxlan(DESIRED), PEER],
        ),
        (replace(COMPLETE, neighbours={}), [PEER]),
        (replace(COMPLETE, forwarding=frozenset()), [PEER]),
        (replace(COMPLETE, tunnels={MAC: "192.0.2.3"}), [PEER]),
        (
            replace(COMPLETE, neighbours={"10.128.0.1": MAC, "10.128.0.9": "02:42:0a:80:00:09"}),
            [RemovePeer(4097, "10.128.0.9", "02:42:0a:80:00:09")],
        ),
        (
            replace(COMPLETE, tunnels={MAC: "192.0.2.2", "02:42:0a:80:00:09": "192.0.2.2"}),
            [RemovePeer(4097, mac="02:42:0a:80:00:09")],
        ),
    ],
    ids=[
        "nothing-there", "all-there", "no-bridge", "bridge-down", "bridge-mtu", "no-gateway",
        "made-by-engine", "open-to-others", "no-vxlan", "unplugged", "floods", "vxlan-down",
        "other-address", "encrypted", "no-neighbour", "not-forwarded", "moved", "gone", "half-gone",
    ],
)  # fmt: skip
def test_the_steps_to_the_desired_state(
    installed: InstalledOverlay, expected: Sequence[Action]
) -> None:
    assert list(diff_overlay(installed, DESIRED, "n1")) == expected


@pytest.mark.parametrize(
    ("installed", "expected"),
    [
        (InstalledOverlay(), ""),
        (COMPLETE, ""),
        (InstalledOverlay(bridge=replace(BRIDGE, owner="")), ""),
        (InstalledOverlay(bridge=replace(BRIDGE, owner="", addresses=frozenset())), "swb4097"),
        (InstalledOverlay(bridge=replace(BRIDGE, owner=owner_of("n2", "net"))), "swb4097"),
        (InstalledOverlay(bridge=BRIDGE, vxlan=replace(VXLAN, owner="mine")), "swx4097"),
    ],
    ids=["none", "ours", "made-by-engine", "foreign", "another-node's", "vxlan"],
)
def test_a_foreign_interface_is_detected(installed: InstalledOverlay, expected: str) -> None:
    assert conflicting_interface(installed, DESIRED, "n1") == expected


def test_only_this_nodes_interfaces_are_removed() -> None:
    installed = {
        4097: COMPLETE,
        4098: InstalledOverlay(replace(BRIDGE, name="swb4098"), replace(VXLAN, name="swx4098")),
        4099: InstalledOverlay(bridge=replace(BRIDGE, name="swb4099", owner=owner_of("n2", "net"))),
        4100: InstalledOverlay(bridge=replace(BRIDGE, name="swb4100", owner="")),
    }
    assert list(stale_links(installed, [DESIRED], "n1")) == [
        RemoveLink("swx4098"),
        RemoveLink("swb4098"),
    ]
    other = replace(DESIRED, network_id="other")
    assert list(stale_links({4097: COMPLETE}, [other], "n1")) == [
        RemoveLink("swx4097"),
        RemoveLink("swb4097"),
    ]


def test_the_owner_alias_identifies_the_network() -> None:
    assert network_of(owner_of("n1", "net"), "n1") == "net"
    assert network_of(owner_of("n1", "net"), "n2") == ""
    assert network_of("", "n1") == ""
