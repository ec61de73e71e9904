"""Keeps a missing address of the node usable within its host, on a placeholder interface.

Task ports, tunnels and the manager are bound to the node's address, and a container's bindings
cannot change. With the address on a bridge without ports, they all start as usual, and need no
restart when the real interface gets it back. All calls block, and raise OSError.
"""

import socket
from collections.abc import Callable, Collection
from contextlib import suppress
from functools import cache
from hashlib import sha256
from ipaddress import ip_address, ip_interface, ip_network
from typing import Final

from swarmpy.core.network.reserved_ports import VXLAN_PORT
from swarmpy.dataplane.nftables.libnftables import Libnftables
from swarmpy.dataplane.nftables.routes import PROC, set_sysctl
from swarmpy.dataplane.rtnetlink import Address, Interface, Rtnetlink, link_settings
from swarmpy.errors import Unavailable

PREFIX: Final = "swh"
SCOPE_HOST: Final = 254
ARP_IGNORE_HOST_SCOPE: Final = "3"

_nftables = cache(Libnftables)  # a context is never freed


def interface_name(address: str) -> str:
    return PREFIX + sha256(ip_address(address).packed).hexdigest()[:10]


def exists(address: str) -> bool:
    with suppress(OSError):
        return bool(socket.if_nametoindex(interface_name(address)))
    return False


def real_mtu(address: str) -> int:
    """Return the MTU of the real interface that has an address, or 0 if there is none."""
    text = str(ip_address(address))
    return next((link.mtu_bytes for link in _real_links(lambda own: own.address == text)), 0)


def is_attached(address: str) -> bool:
    """Return whether a real interface is in the subnet of an address."""
    parsed = ip_address(address)
    return bool(_real_links(lambda own: parsed in ip_network(own.cidr, strict=False)))


def _real_links(matches: Callable[[Address], bool]) -> list[Interface]:
    with Rtnetlink() as netlink:
        return [
            link
            for own in filter(matches, netlink.addresses())
            if (link := netlink.link(own.interface)) and link.name != interface_name(own.address)
        ]


def install(owner: str, addresses: Collection[str], mtu_bytes: int = 0) -> None:
    """Make these the only placeholders of `owner`, which identifies the node."""
    wanted = {interface_name(address): address for address in addresses}
    with Rtnetlink() as netlink:
        links = {link.name: link for link in netlink.links()}
        for name, link in links.items():
            if name.startswith(PREFIX) and link.alias == owner and name not in wanted:
                _set_firewall(name, "")
                netlink.delete_link(name)
        if wanted:
            configured = {own.interface for own in netlink.addresses(socket.AF_INET)}
            _ignore_arp([name for name, link in links.items() if link.index not in configured])
        for name, address in wanted.items():
            if name not in links:
                netlink.add_link(name, "bridge")
            index = netlink.existing_link(name).index
            netlink.set_link(index, link_settings(alias=owner, mtu_bytes=mtu_bytes), up=True)
            _set_firewall(name, address)
            cidr = str(ip_interface(address))
            if not any((own.interface, own.cidr) == (index, cidr) for own in netlink.addresses()):
                netlink.set_address(index, cidr, SCOPE_HOST, detect_duplicates=False)


def _ignore_arp(interfaces: Collection[str]) -> None:
    """An unconfigured interface may be on the network in which another host has the address."""
    for name in (f"ipv4/conf/{interface}/arp_ignore" for interface in interfaces):
        with suppress(FileNotFoundError):
            if (PROC / name).read_text().strip() == "0":
                set_sysctl(name, ARP_IGNORE_HOST_SCOPE)


def _set_firewall(name: str, address: str) -> None:
    """Close the task ports, and keep unencrypted frames for the VPN off the default route.

    Other traffic passes, so that rules left by a stopped daemon do not block SSH through the VPN.
    """
    table, family = f"inet swarmpy-{name}", "ip6" if ":" in address else "ip"
    ports = "-".join((PROC / "ipv4/ip_local_port_range").read_text().split())
    rules = {
        "prerouting": f'{family} daddr {address} iifname != "lo" ct state new '
        f"meta l4proto {{ tcp, udp, sctp }} th dport {ports} drop",
        "output": f"{family} saddr {address} udp dport {VXLAN_PORT} drop",
    }
    lines = [f"add table {table}", f"delete table {table}"]
    for hook, rule in rules.items() if address else ():
        lines += [
            f"add table {table}",
            f"add chain {table} {hook} {{ type filter hook {hook} priority -150; }}",
            f"add rule {table} {hook} {rule}",
        ]
    with suppress(Unavailable):  # a host without nftables
        _nftables().run("\n".join(lines))
