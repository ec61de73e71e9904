"""Installs and repairs the host's tables and its `INPUT` rule. Everything here blocks."""

import socket
from collections.abc import Collection
from contextlib import nullcontext
from typing import Final

from swarmpy.dataplane.host import dns_redirect, rules, vxlan_filter
from swarmpy.dataplane.netlink import NETFILTER, ROUTE, Message, Netlink, attributes
from swarmpy.dataplane.nftables import firewall
from swarmpy.dataplane.nftables.libnftables import Libnftables
from swarmpy.dataplane.nftables.managed_table import ManagedTable
from swarmpy.dataplane.overlay.lan import is_swarm_bridge
from swarmpy.system import linux

_GET_ADDRESS, _LOCAL, _LABEL, _HEADER_BYTES = 22, 2, 3, 8
_IPV4_ADDRESS_EVENTS: Final = 0x10


def claim_host() -> socket.socket | None:
    """Return the lock on the host's rules and routes, or None if another node holds it."""
    try:
        return linux.claim("host")
    except OSError:
        return None


class HostKernel:
    """For one thread at a time. Every method may raise Unavailable or OSError."""

    def __init__(self) -> None:
        self._nft = Libnftables()
        self._netfilter = Netlink(NETFILTER)
        self._table = ManagedTable(rules.TABLE, lambda: nullcontext(self._netfilter), self._nft.run)
        self._input_rule = firewall.RepeatedCheck(firewall.ensure_input_rule, self._netfilter)
        self._written: rules.HostRules | None = None
        self._vxlan = ManagedTable(
            vxlan_filter.TABLE, lambda: nullcontext(self._netfilter), self._nft.run
        )
        inherited = vxlan_filter.installed_senders(self._nft.run)
        self._senders = vxlan_filter.Senders(inherited, vxlan_filter.tunnel_remotes)
        self._admitted: Collection[str] | None = None

    def filter_vxlan(self, known: Collection[str], now_s: float) -> None:
        """Install or repair the VXLAN filter. The arguments are those of `Senders.admitted`."""
        before, self._admitted = self._admitted, None
        admitted = self._senders.admitted(known, now_s)
        if admitted is not None and admitted != before:
            self._vxlan.write(vxlan_filter.commands(admitted))
        self._vxlan.repair()
        self._admitted = admitted

    def apply(self, desired: rules.HostRules) -> None:
        """Install these rules, and undo external changes."""
        before, self._written = self._written, None
        if desired != before:
            self._table.write(rules.commands(desired))
        self._table.repair()
        self._written = desired
        self._input_rule.run()

    def remove(self) -> None:
        """Remove the tables and the rule."""
        self._nft.run(rules.REMOVAL + vxlan_filter.REMOVAL)
        firewall.remove_input_rule()
        dns_redirect.remove_abandoned_tables(self._nft.run)

    def close(self) -> None:
        """Close the socket. The kernel's state stays."""
        self._netfilter.close()


def engine_bridges() -> dict[str, str]:
    """Return the gateway of each swarm network that is not an overlay, by bridge name."""
    netlink, found = Netlink(ROUTE), {}
    try:
        request = Message(_GET_ADDRESS, 0, bytes([socket.AF_INET]).ljust(_HEADER_BYTES, b"\0"))
        for body in netlink.dump(request):
            entry = attributes(body[_HEADER_BYTES:])
            name = entry.get(_LABEL, b"").rstrip(b"\0").decode(errors="replace")
            if name.startswith("br-") and _LOCAL in entry:
                address = socket.inet_ntoa(entry[_LOCAL])
                if is_swarm_bridge(name, f"{address}/{body[1]}"):
                    found[name] = address
    finally:
        netlink.close()
    return found


def address_events() -> socket.socket:
    """Return a non-blocking socket that is readable after the host's IPv4 addresses change."""
    events = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, ROUTE)
    events.bind((0, _IPV4_ADDRESS_EVENTS))
    return events
