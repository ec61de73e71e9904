"""What `Rtnetlink` writes is read back with iproute2, and the other way around."""

import errno
import json
import socket
from collections.abc import Iterator
from typing import Any

import pytest

from swarmpy.dataplane.rtnetlink import (
    SCOPE_LINK,
    PortFlag,
    Rtnetlink,
    Rule,
    Vxlan,
    link_settings,
    veth_options,
    vxlan_options,
)
from tests.dataplane.namespaces import NetnsHost, require_namespaces


@pytest.fixture
def host() -> Iterator[NetnsHost]:
    require_namespaces()
    found = NetnsHost("rt")
    found.add_bridge("br0", "192.0.2.1/24")
    yield found
    found.remove()


@pytest.fixture
def netlink(host: NetnsHost) -> Iterator[Rtnetlink]:
    with host.inside(Rtnetlink) as found:
        yield found


def shown(host: NetnsHost, command: str) -> Any:
    return json.loads(host.ip("-json", "-details", *command.split()))


@pytest.mark.parametrize("local", ["192.0.2.1", "2001:db8::1"])
@pytest.mark.system
def test_a_vxlan_port_has_the_requested_settings(host, netlink, local) -> None:
    bridge, vxlan = netlink.existing_link("br0").index, Vxlan(70_000, local, 4789)
    netlink.add_link("vx", "vxlan", vxlan_options(vxlan, ttl=64))
    index = netlink.existing_link("vx").index
    mac = "06:01:02:03:04:05"
    settings = link_settings(mac=mac, mtu_bytes=1300, alias="ours", group=7, master=bridge)
    netlink.set_link(index, settings, up=True)
    flags = {flag: flag in {PortFlag.HAIRPIN, PortFlag.NEIGH_SUPPRESS} for flag in PortFlag}
    netlink.set_port_flags(index, flags)

    [link] = shown(host, "link show vx")
    expected = {"address": mac, "mtu": 1300, "ifalias": "ours", "group": "7", "master": "br0"}
    assert expected.items() <= link.items()
    assert "UP" in link["flags"]
    expected = {"id": 70_000, "port": 4789, "ttl": 64, "learning": False}
    expected["local6" if ":" in local else "local"] = local
    assert expected.items() <= link["linkinfo"]["info_data"].items()
    expected = dict.fromkeys(["learning", "flood", "mcast_flood", "bcast_flood"], False)
    expected |= {"hairpin": True, "neigh_suppress": True}
    assert expected.items() <= link["linkinfo"]["info_slave_data"].items()

    read = netlink.existing_link(index)
    assert (read.mac, read.mtu_bytes, read.alias, read.group) == (mac, 1300, "ours", 7)
    assert (read.master, read.is_up, read.vxlan, read.port_flags) == (bridge, True, vxlan, flags)


@pytest.mark.system
def test_links_are_listed_beyond_one_datagram(host, netlink) -> None:
    for number in range(40):
        netlink.add_link(f"a{number}", "veth", veth_options(f"b{number}", b""))
    expected = {link["ifindex"]: link["ifname"] for link in shown(host, "link")}
    assert len(expected) > 80
    assert {link.index: link.name for link in netlink.links()} == expected


@pytest.mark.system
def test_missing_and_duplicate_links(netlink) -> None:
    assert netlink.link("none") is None
    netlink.delete_link("none")
    with pytest.raises(OSError, match="interface none does not exist"):
        netlink.existing_link("none")
    with pytest.raises(OSError, match="exists") as raised:
        netlink.add_link("br0", "bridge")
    assert raised.value.errno == errno.EEXIST
    netlink.delete_link("br0")
    assert netlink.link("br0") is None


@pytest.mark.system
def test_addresses(host, netlink) -> None:
    index = netlink.existing_link("br0").index
    host.ip("addr", "add", "198.51.100.1", "peer", "198.51.100.2", "dev", "br0")
    netlink.set_address(index, "2001:db8::1/64", detect_duplicates=False)
    netlink.set_address(index, "169.254.1.1/32", SCOPE_LINK)
    netlink.delete_address(index, "192.0.2.1/24")

    [link] = shown(host, "addr show br0")
    found = {entry["local"]: entry for entry in link["addr_info"]}
    assert found["2001:db8::1"]["nodad"]
    assert found["169.254.1.1"]["scope"] == "link"
    assert "192.0.2.1" not in found
    ipv4 = {own.cidr for own in netlink.addresses(socket.AF_INET) if own.interface == index}
    assert ipv4 == {"198.51.100.1/32", "169.254.1.1/32"}
    assert (netlink.mtu_of("2001:db8::1"), netlink.mtu_of("198.51.100.2")) == (1500, None)


@pytest.mark.system
def test_only_unicast_routes_of_the_main_table_are_listed(host, netlink) -> None:
    index = netlink.existing_link("br0").index
    host.ip("route", "add", "default", "via", "192.0.2.2")
    host.ip("route", "add", "blackhole", "10.1.0.0/16")
    host.ip("route", "add", "10.2.0.0/16", "dev", "br0", "table", "1000")
    netlink.set_route("10.3.0.0/16", index)
    netlink.set_route("2001:db8::/64", index)
    routes = {route for route in netlink.main_routes() if not route[1].startswith("fe80")}
    assert routes == {(index, cidr) for cidr in ("192.0.2.0/24", "10.3.0.0/16", "2001:db8::/64")}


@pytest.mark.system
def test_a_rule_selects_a_table_with_a_gateway_outside_the_subnet(host, netlink) -> None:
    table = 0x1000_0001
    rules = [
        Rule(100, mark=0x10, mask=0x10, goto=102, is_inverted=True),
        Rule(101, mark=0x11, mask=0xFF, table=table),
        Rule(102),
    ]
    for rule in rules:
        netlink.add_rule(rule)
    netlink.set_route("0.0.0.0/0", netlink.existing_link("br0").index, "203.0.113.9", table)
    assert shown(host, "route get 198.51.100.1 mark 0x11")[0]["gateway"] == "203.0.113.9"
    assert netlink.rules()[1:4] == rules

    for _ in range(2):
        netlink.delete_default_route(table)
        for rule in rules:
            netlink.delete_rule(rule)
    assert shown(host, f"route show table {table}") == []
    assert [rule["priority"] for rule in shown(host, "rule")] == [0, 32766, 32767]


@pytest.mark.system
def test_only_permanent_neighbours_are_listed(host, netlink) -> None:
    mac = "06:00:00:00:00:01"
    for address, state in (("192.0.2.7", "permanent"), ("192.0.2.8", "stale")):
        host.ip("neigh", "add", address, "lladdr", mac, "dev", "br0", "nud", state)
    assert netlink.permanent_neighbours(netlink.existing_link("br0").index) == {"192.0.2.7": mac}


@pytest.mark.system
def test_links_are_selected_by_the_start_of_their_name(host: NetnsHost, netlink: Rtnetlink) -> None:
    for name in ("swb1", "swb2", "not-swb"):
        netlink.add_link(name, "bridge")
    host.ip("link", "set", "br0", "alias", "swb3")
    assert [link.name for link in netlink.links_named("swb")] == ["swb1", "swb2"]
