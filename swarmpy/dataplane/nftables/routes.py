"""Manages the local routes for VIPs, and the bridge settings that VIPs need.

A VIP is only a local route. The host answers ARP and echo requests for it, but no interface has the
address and it is never chosen as a source address.
"""

import contextlib
import ipaddress
import socket
import struct
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path
from typing import Final

from swarmpy.dataplane.netlink import (
    F_CREATE,
    F_REPLACE,
    Message,
    attribute,
    attributes,
)
from swarmpy.dataplane.rtnetlink import (
    RTM_DELROUTE,
    RTM_GETROUTE,
    RTM_NEWROUTE,
    Interface,
    PortFlag,
    Rtnetlink,
)
from swarmpy.errors import Unavailable

PROTOCOL: Final = 83
"""The rtm_protocol that marks SwarmPy's routes. 0 to 4 and some values up to 196 are taken."""
TABLE_LOCAL: Final = 255
RTN_LOCAL: Final = 2
SCOPE_HOST: Final = 254
_HEADER_BYTES: Final = 12
_RTA_DESTINATION, _RTA_INTERFACE = 1, 4
PROC: Final = Path("/proc/sys/net")


class VipRoutes:
    """Used by one thread. Every method may raise Unavailable or OSError."""

    def __init__(self) -> None:
        self._netlink = Rtnetlink()
        self._loopback = socket.if_nametoindex("lo")

    def close(self) -> None:
        self._netlink.close()

    def installed(self) -> set[str]:
        """Return the VIPs for which a local route is installed."""
        request = Message(RTM_GETROUTE, 0, bytes([socket.AF_INET]).ljust(_HEADER_BYTES, b"\0"))
        return {
            socket.inet_ntoa(attributes(route[_HEADER_BYTES:])[_RTA_DESTINATION])
            for route in self._netlink.dump(request)
            if route[4:6] == bytes([TABLE_LOCAL, PROTOCOL])
        }

    def add(self, addresses: Iterable[str]) -> None:
        """Add local routes for these VIPs."""
        flags = F_CREATE | F_REPLACE
        self._netlink.execute(
            Message(RTM_NEWROUTE, flags, self._route(address)) for address in addresses
        )

    def delete(self, addresses: Iterable[str]) -> None:
        routes = (Message(RTM_DELROUTE, 0, self._route(address)) for address in addresses)
        self._netlink.execute(routes, missing_ok=True)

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
        if not networks:
            return set()
        with translate_netlink_errors():
            indexes = {
                address.interface
                for address in self._netlink.addresses(socket.AF_INET)
                if ipaddress.IPv4Interface(address.cidr).network in networks
            }
            links = self._netlink.links()
            bridges = [link for link in links if link.index in indexes and link.kind == "bridge"]
            if bridges:  # checking for ICMP redirects costs time on every packet
                set_sysctl("ipv4/conf/all/send_redirects", "0")
            for bridge in bridges:
                self._netlink.filter_bridge(bridge)
                self._prepare(bridge.name, [link for link in links if link.master == bridge.index])
        return {bridge.name for bridge in bridges}

    def _prepare(self, name: str, ports: Iterable[Interface]) -> None:
        set_sysctl(f"ipv4/conf/{name}/accept_local", "1")
        set_sysctl(f"ipv4/conf/{name}/send_redirects", "0")
        if _has_strict_rp_filter(name):
            set_sysctl(f"ipv4/conf/{name}/rp_filter", "2")
        for port in ports:
            if port.kind == "veth" and not port.port_flags.get(PortFlag.HAIRPIN):
                self._netlink.set_port_flags(port.index, {PortFlag.HAIRPIN: True})


@contextlib.contextmanager
def translate_netlink_errors() -> Iterator[None]:
    """Translate netlink errors to Unavailable."""
    try:
        yield
    except OSError as error:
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
