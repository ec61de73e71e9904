"""Accepts VXLAN, which has no authentication, only from the addresses of nodes.

Encrypted networks need no rule: their devices receive only in the tunnel's namespace.
"""

import re
import socket
from collections.abc import Callable, Collection
from contextlib import suppress
from ipaddress import ip_address
from typing import Final

from swarmpy.core.network.reserved_ports import VXLAN_PORT
from swarmpy.dataplane.netlink import Message, attributes
from swarmpy.dataplane.rtnetlink import NDA_DST, NEIGHBOUR, RTM_GETNEIGH, Rtnetlink, ip_text
from swarmpy.errors import Unavailable

TABLE: Final = "inet swarmpy-vxlan"
REMOVAL: Final = f"add table {TABLE}\ndelete table {TABLE}\n"
FIRST_ID: Final = 4094
"""SwarmPy uses no lower VXLAN id."""
KEEP_S: Final = 60.0
"""How long an address stays admitted after it was last seen. Restarted gossip needs that time."""


def commands(senders: Collection[str]) -> str:
    """Return the commands that replace the table. Pure."""
    by_version: dict[int, set[str]] = {4: set(), 6: set()}
    for text in senders:
        with suppress(ValueError):
            address = ip_address(ip_address(text.removeprefix("::ffff:")).packed)
            by_version[address.version].add(str(address))
    ours = f"udp dport {VXLAN_PORT} @th,96,24 >= {FIRST_ID}"
    lines = [f"add table {TABLE}"]
    lines += (
        f"add chain {TABLE} {hook} {{ type filter hook {hook} priority -10; }}"
        for hook in ("input", "forward")
    )
    lines.append(f'add rule {TABLE} input {ours} iifname "swb*" drop')
    for version, family in ((4, "ip"), (6, "ip6")):
        name = f"nodes{version}"
        lines.append(f"add set {TABLE} {name} {{ type ipv{version}_addr; }}")
        if listed := ", ".join(sorted(by_version[version])):
            lines.append(f"add element {TABLE} {name} {{ {listed} }}")
        foreign = f"{ours} {family} saddr != @{name}"
        lines.append(f'add rule {TABLE} input {foreign} iifname != "lo" drop')
        # Masquerading would give a container's packets the address of its node.
        for bridge, match in (("swb*", ours), ("docker0", foreign), ("br-*", foreign)):
            to_node = f'{family} daddr @{name} iifname "{bridge}"'
            lines.append(f"add rule {TABLE} forward {match} {to_node} drop")
    return REMOVAL + "".join(f"{line}\n" for line in lines)


def installed_senders(run: Callable[[str], str]) -> list[str] | None:
    """Return the addresses that an earlier daemon admitted, or None if it left no table."""
    try:
        sets = re.findall(r"elements = \{(.*?)\}", run(f"list table {TABLE}"), re.DOTALL)
    except Unavailable:
        return None
    return " ".join(sets).replace(",", " ").split()


def tunnel_remotes() -> set[str]:
    """Return where this host sends the VXLAN frames that the table filters. Raises OSError."""
    with Rtnetlink() as netlink:
        indexes = {
            link.index
            for link in netlink.links()
            if link.vxlan and link.vxlan.port == VXLAN_PORT and link.vxlan.vxlan_id >= FIRST_ID
        }
        request = Message(RTM_GETNEIGH, 0, NEIGHBOUR.pack(socket.AF_BRIDGE, 0, 0, 0))
        return {
            ip_text(remote)
            for body in (netlink.dump(request) if indexes else ())
            if NEIGHBOUR.unpack_from(body)[1] in indexes
            and (remote := attributes(body[NEIGHBOUR.size :]).get(NDA_DST))
        }


class Senders:
    """Decides which addresses are admitted, so that no traffic that flows is interrupted."""

    def __init__(self, inherited: Collection[str] | None, remotes: Callable[[], set[str]]) -> None:
        """`remotes` include the nodes whose daemon is down, of which gossip knows too little."""
        self._remotes = remotes
        self._is_upgrade = inherited is None and bool(remotes())
        self._seen_s = dict.fromkeys(inherited or (), 0.0)
        self._read_at_s = -KEEP_S

    def admitted(self, known: Collection[str], now_s: float) -> Collection[str] | None:
        """Return None to admit every host. `now_s` is how long gossip has been running."""
        self._seen_s |= dict.fromkeys(known, now_s)
        if now_s >= self._read_at_s + KEEP_S / 2:
            self._seen_s |= dict.fromkeys(self._remotes(), now_s)
            self._read_at_s = now_s
        self._seen_s = {one: at_s for one, at_s in self._seen_s.items() if now_s < at_s + KEEP_S}
        return None if self._is_upgrade and now_s < KEEP_S else frozenset(self._seen_s)
