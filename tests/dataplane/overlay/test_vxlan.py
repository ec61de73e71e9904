"""VXLAN overlays in a real kernel, inside network namespaces."""

import asyncio
import gc
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

import pytest

from swarmpy.core.network.overlay import OverlayNetwork
from swarmpy.dataplane.overlay.namespace import DIRECTORY
from swarmpy.dataplane.overlay.probe import vxlan_error
from swarmpy.dataplane.overlay.vxlan import RESYNC_S
from swarmpy.interfaces import Bridge
from tests.manager.manual_clock import ManualClock
from tests.support.conformance.overlay import PEERS, network
from tests.support.netns_host import ip, vxlan_overlay

pytestmark = [pytest.mark.hosts, pytest.mark.slow]


class OverlayHost:
    """One node's overlay, with a way to change its kernel state externally."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.clock = ManualClock()
        self.overlay = vxlan_overlay(name, self.clock)

    def install(self, *networks: OverlayNetwork, later: bool = True) -> Mapping[str, Bridge | str]:
        if later:
            asyncio.run(self.clock.jump(RESYNC_S))
        return asyncio.run(self.overlay.install(networks))

    def ip(self, *argv: str) -> str:
        return ip("-n", self.name, *argv)


@pytest.fixture
def host(machine: str) -> OverlayHost:
    return OverlayHost(machine)


def test_the_vxlan_probe_succeeds_and_leaves_nothing(host: OverlayHost) -> None:
    before = host.ip("link")
    assert vxlan_error(host.name) == ""
    assert host.ip("link") == before


@pytest.mark.parametrize(
    "change",
    [
        ("link", "del", "swx5000"),
        ("link", "del", "swb5000"),
        ("link", "set", "swx5000", "nomaster"),
        ("link", "set", "swb5000", "down"),
        ("link", "set", "swx5000", "mtu", "1200"),
        ("neigh", "flush", "dev", "swb5000", "nud", "permanent"),
        ("addr", "flush", "dev", "swb5000"),
        ("link", "set", "swx5000", "type", "bridge_slave", "flood", "on"),
    ],
    ids=" ".join,
)
def test_external_changes_are_repaired(host: OverlayHost, change: tuple[str, ...]) -> None:
    host.install(network())
    host.ip(*change)
    assert host.install(network()) == {"net0": Bridge("swb5000", 1300)}
    assert list(asyncio.run(host.overlay.found())) == [network()]
    assert "flood on" not in host.ip("-d", "link", "show", "dev", "swx5000")
    assert "10.128.0.254/24" in host.ip("addr", "show", "dev", "swb5000")


def test_ipv6_addresses_are_installed_and_restored(host: OverlayHost) -> None:
    both = replace(network(), ipv6_subnet="fd00:5::/64")
    host.install(both)
    assert list(asyncio.run(host.overlay.found())) == [both]
    assert "fd00:5::7 lladdr 02:42:0a:80:00:07 PERMANENT" in host.ip(
        "-6", "neigh", "show", "dev", "swb5000"
    )
    host.ip("-6", "addr", "flush", "dev", "swb5000")
    host.install(both)
    assert list(asyncio.run(host.overlay.found())) == [both]
    host.install(network(peers={}))
    assert "fd00:5::7" not in host.ip("-6", "neigh", "show", "dev", "swb5000")


def test_a_new_peer_is_installed_without_a_resync(host: OverlayHost) -> None:
    host.install(network(peers={}))
    host.install(network(), later=False)
    assert list(asyncio.run(host.overlay.found())) == [network()]


def test_adding_a_peer_detects_and_repairs_a_removed_device(host: OverlayHost) -> None:
    host.install(network(peers={}))
    host.ip("link", "del", "swx5000")
    assert host.install(network(), later=False) == {"net0": Bridge("swb5000", 1300)}
    assert list(asyncio.run(host.overlay.found())) == [network()]


@pytest.mark.parametrize("turns", [11, pytest.param(100, marks=pytest.mark.long)])
def test_networks_that_come_and_go_leave_nothing(host: OverlayHost, turns: int) -> None:
    def left() -> tuple[str, str, int, set[str]]:
        mine = {path.name for path in DIRECTORY.glob(f"*{host.name}*")}
        return host.ip("link"), host.ip("route"), len(list(Path("/proc/self/fd").iterdir())), mine

    host.install(network(is_encrypted=True))
    host.install()
    gc.collect()  # descriptors left by other tests would otherwise close during the test
    before = left()
    for turn in range(turns):
        host.install(network(), network(1, is_encrypted=turn % 10 == 0))
        host.install()
    assert left() == before


def test_foreign_interfaces_are_left_alone(host: OverlayHost) -> None:
    host.ip("link", "add", "swb5000", "type", "bridge")
    host.ip("link", "add", "swx77", "type", "vxlan", "id", "77", "dstport", "7948")
    result = host.install(network(), network(1))
    assert "interface swb5000 is not owned by this node" in str(result["net0"])
    assert result["net1"] == Bridge("swb5001", 1300)
    host.install()
    assert "swb5000" in host.ip("link")
    assert "swx77" in host.ip("link")
    assert "swb5001" not in host.ip("link")


def test_a_vxlan_id_in_use_is_reported(host: OverlayHost) -> None:
    host.ip("link", "add", "mine", "type", "vxlan", "id", "5000", "dstport", "7948")
    assert "VXLAN id 5000 is in use" in str(host.install(network())["net0"])
    host.ip("link", "del", "mine")
    assert host.install(network()) == {"net0": Bridge("swb5000", 1300)}


@pytest.mark.parametrize(
    ("underlay", "requested", "expected"),
    [
        ("1500", 0, Bridge("swb5000", 1450)),
        ("9000", 0, Bridge("swb5000", 8950)),
        ("1500", 1450, Bridge("swb5000", 1450)),
        ("1500", 1451, "its MTU of 1451 bytes exceeds the 1450 that the path between nodes allows"),
        ("600", 0, "the MTU of the interface with 192.0.2.1 is too small (600 bytes)"),
    ],
    ids=["usual", "jumbo", "as-requested", "too-large", "too-small"],
)
def test_the_mtu_follows_the_underlay(
    host: OverlayHost, underlay: str, requested: int, expected: Bridge | str
) -> None:
    host.ip("link", "set", "eth0", "mtu", underlay)
    result = host.install(network(mtu_bytes=requested))["net0"]
    assert result == expected if isinstance(expected, Bridge) else expected in str(result)


def test_a_missing_data_address_is_reported(host: OverlayHost) -> None:
    host.ip("addr", "del", "192.0.2.1/24", "dev", "eth0")
    assert "no interface on this host has the node's data address" in str(
        host.install(network())["net0"]
    )


def test_a_network_that_contains_a_host_address_is_not_created(host: OverlayHost) -> None:
    host.install(network())
    host.ip("addr", "add", "10.128.0.9/32", "dev", "eth0")
    host.ip("addr", "add", "10.128.1.9/32", "dev", "eth0")
    result = host.install(network(), network(1))
    assert result["net0"] == Bridge("swb5000", 1300), "an existing network is kept"
    assert "its subnet contains this host's address 10.128.1.9" in str(result["net1"])


def test_host_subnets_exclude_overlays(host: OverlayHost) -> None:
    host.install(network())
    host.ip("route", "add", "10.7.0.0/16", "via", "192.0.2.9")
    host.ip("route", "add", "default", "via", "192.0.2.9")
    found = {route.subnet: route.interface for route in asyncio.run(host.overlay.subnets())}
    assert found == {"10.7.0.0/16": "eth0", "192.0.2.0/24": "eth0"}


def test_nodes_share_the_gateway_address_but_not_its_mac(host: OverlayHost, machine: str) -> None:
    host.install(network())
    mac = host.ip("-o", "link", "show", "dev", "swb5000").split("link/ether ")[1][:17]
    host.install()
    other = vxlan_overlay(machine, ManualClock(), "n2")
    asyncio.run(other.install([network()]))
    other_mac = host.ip("-o", "link", "show", "dev", "swb5000").split("link/ether ")[1][:17]
    assert mac != other_mac
    assert not {mac[:5], other_mac[:5]} & {"02:42"}, "no container has it"


def test_the_underlay_can_be_ipv6(host: OverlayHost, machine: str) -> None:
    host.ip("addr", "add", "2001:db8::1/64", "dev", "eth0", "nodad")
    overlay = vxlan_overlay(machine, host.clock, address="2001:db8::1")
    desired = network(peers={"10.128.0.7": "2001:db8::7"}, mtu_bytes=0)
    assert asyncio.run(overlay.install([desired])) == {"net0": Bridge("swb5000", 1430)}
    [found] = asyncio.run(overlay.found())
    assert found.peers == {"10.128.0.7": "2001:db8::7"}


def test_peers_on_the_same_node_need_no_entries(host: OverlayHost) -> None:
    host.install(network(peers={**PEERS, "10.128.0.9": "192.0.2.1"}))
    [found] = asyncio.run(host.overlay.found())
    assert found.peers == PEERS
