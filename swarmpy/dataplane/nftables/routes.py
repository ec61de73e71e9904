"""Manages the local routes for VIPs, and the bridge settings that VIPs need.

A VIP is only a local route. The host answers ARP and echo requests for it, but no interface has the
address and it is never chosen as a source address.
"""

from __future__ import annotations

import contextlib
import ipaddress
import socket
import struct
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path
from typing import Any, Final

from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError

from swarmpy.dataplane.nftables.netlink import (
    F_CREATE,
    F_REPLACE,
    ROUTE,
    Message,
    Netlink,
    attribute,
    attributes,
)
from swarmpy.errors import Unavailable

PROTOCOL: Final = 83
"""The rtm_protocol that marks SwarmPy's routes. 0 to 4 and some values up to 196 are taken."""
TABLE_LOCAL: Final = 255
RTN_LOCAL: Final = 2
SCOPE_HOST: Final = 254
_NEW_ROUTE, _DELETE_ROUTE, _GET_ROUTE = 24, 25, 26
_HEADER_BYTES: Final = 12
_RTA_DESTINATION, _RTA_INTERFACE = 1, 4
PROC: Final = Path("/proc/sys/net")


class VipRoutes:
    """Used by one thread. Every method may raise Unavailable or OSError."""

    def __init__(self) -> None:
        self._netlink = IPRoute()
        self._raw = Netlink(ROUTE)
        self._loopback = socket.if_nametoindex("lo")

    def close(self) -> None:
        self._netlink.close()
        self._raw.close()

    def installed(self) -> set[str]:
        """Return the VIPs for which a local route is installed."""
        request = Message(_GET_ROUTE, 0, bytes([socket.AF_INET]).ljust(_HEADER_BYTES, b"\0"))
        return {
            socket.inet_ntoa(attributes(route[_HEADER_BYTES:])[_RTA_DESTINATION])
            for route in self._raw.dump(request)
            if route[4:6] == bytes([TABLE_LOCAL, PROTOCOL])
        }

    def add(self, addresses: Iterable[str]) -> None:
        """Add local routes for these VIPs."""
        flags = F_CREATE | F_REPLACE
        self._raw.execute(Message(_NEW_ROUTE, flags, self._route(address)) for address in addresses)

    def delete(self, addresses: Iterable[str]) -> None:
        routes = (Message(_DELETE_ROUTE, 0, self._route(address)) for address in addresses)
        self._raw.execute(routes, missing_ok=True)

    def _route(self, address: str) -> bytes:
        header = struct.pack(
            "=BBBBBBBBI",
            socket.AF_INET, 32, 0, 0, TABLE_LOCAL, PROTOCOL, SCOPE_HOST, RTN_LOCAL, 0,
        )  # fmt: skip
        destination = attribute(_RTA_DESTINATION, socket.inet_aton(address))
        return header + destination + attribute(_RTA_INTERFACE, struct.pack("=I", self._loopback))

    def prepare_bridges(self, subnets: Collection[str]) -> set[str]:
        """Let tasks on these networks reach themselves through a VIP.

        A bridge sends a frame back out of its ingress port only in hairpin mode. The kernel drops a
        reply whose source is a local address unless `accept_local` is set.

        Returns: the names of the bridges.
        """
        networks = {ipaddress.IPv4Network(subnet) for subnet in subnets}
        found: set[str] = set()
        with translate_netlink_errors():
            for address in self._netlink.get_addr(family=socket.AF_INET) if networks else ():
                cidr = f"{address.get_attr('IFA_ADDRESS')}/{address['prefixlen']}"
                if ipaddress.IPv4Interface(cidr).network in networks:
                    found.update(self._prepare(int(address["index"])))
        return found

    def _prepare(self, index: int) -> Iterator[str]:
        (bridge,) = self._netlink.get_links(index)
        if _kind(bridge) != "bridge":
            return
        name = str(bridge.get_attr("IFLA_IFNAME"))
        set_sysctl(f"ipv4/conf/{name}/accept_local", "1")
        for scope in ("all", name):  # checking for ICMP redirects costs time on every packet
            set_sysctl(f"ipv4/conf/{scope}/send_redirects", "0")
        if _has_strict_rp_filter(name):
            set_sysctl(f"ipv4/conf/{name}/rp_filter", "2")
        for port in self._netlink.get_links(master=index):
            if _kind(port) == "veth":
                self._netlink.brport("set", index=port["index"], IFLA_BRPORT_MODE=1)
        yield name


def mtu_of(netlink: IPRoute, address: str) -> int | None:
    """Return the MTU of the interface that has an address, or None if there is none."""
    for message in netlink.get_addr(family=socket.AF_INET6 if ":" in address else socket.AF_INET):
        if message.get_attr("IFA_ADDRESS") == address:
            (link,) = netlink.get_links(message["index"])
            return int(link.get_attr("IFLA_MTU"))
    return None


@contextlib.contextmanager
def translate_netlink_errors() -> Iterator[None]:
    """Translate netlink errors to Unavailable."""
    try:
        yield
    except NetlinkError as error:
        raise Unavailable(f"the kernel rejected a route or bridge setting: {error}") from error


def set_sysctl(name: str, value: str) -> bool:
    """Set a sysctl in this network namespace. Return False if that fails or it does not exist."""
    path = PROC / name
    try:
        if path.read_text().strip() != value:
            path.write_text(value)
    except OSError:
        return False
    return True


def _has_strict_rp_filter(interface: str) -> bool:
    """Return whether strict reverse path filtering is in effect on an interface."""
    values = [(PROC / f"ipv4/conf/{name}/rp_filter").read_text() for name in ("all", interface)]
    return max(int(value) for value in values) == 1


def _kind(link: Any) -> str:
    info = link.get_attr("IFLA_LINKINFO")
    return "" if info is None else str(info.get_attr("IFLA_INFO_KIND"))
