"""The way between nodes for what clients send, with the clients' own addresses.

```
client ─▶ the node that was asked ══ VXLAN ══▶ the task's node ─▶ task
client ◀─ the node that was asked ◀══ VXLAN ══ the task's node ◀─ task
```

To each other node leads a table of routes of its own, for packets with its mark (`node_marks.py`).
"""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Collection, Mapping
from typing import Final

from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError
from pyroute2.netlink.rtnl import rt_scope
from pyroute2.netlink.rtnl.ndmsg import NTF_SELF, NUD_NOARP, NUD_PERMANENT

from swarmpy.core.overlay import mac_of
from swarmpy.dataplane.nftables.node_marks import mark_of
from swarmpy.dataplane.nftables.routes import mtu_of, refusals, set_sysctl
from swarmpy.dataplane.nftables.skeleton import NODE_BITS, NODE_MARK, TUNNEL
from swarmpy.dataplane.overlay.difference import OVERHEAD_BYTES, VXLAN_PORT
from swarmpy.dataplane.overlay.echo import echo

VXLAN_ID: Final = 4096
"""Those of networks come after it."""
END: Final = "169.254.83.83"
"""The tunnel's, on every node: the kernel trusts no interface without an address."""
MTU_BYTES: Final = 1500
"""Where no interface says another one."""
SPARING, LEADING, BEYOND = 8300, 8301, 8302
"""Priorities of rules: packets without a mark of ours go from the first straight to the last."""
INVERTED: Final = 0x2
"""FIB_RULE_INVERT of linux/fib_rules.h."""


class Ways:
    """Used by one thread. Every method may raise Unavailable."""

    def __init__(self, address: str) -> None:
        """`address` is what other nodes know this one by."""
        self._address = address
        self._netlink = IPRoute()

    def close(self) -> None:
        """Leave everything as it is."""
        self._netlink.close()

    def open(self) -> int:
        """Have this end of the tunnel; return the number of its interface. What an earlier daemon
        made of it stays, unless the node had another address then.
        """
        if (index := self._tunnel()) and self._has_own_address(index):
            return index
        self.remove()
        with refusals():
            self._netlink.link(
                "add",
                ifname=TUNNEL,
                kind="vxlan",
                address=mac_of(self._address),
                mtu=(mtu_of(self._netlink, self._address) or MTU_BYTES) - OVERHEAD_BYTES,
                vxlan_id=VXLAN_ID,
                vxlan_port=VXLAN_PORT,
                vxlan_local=self._address,
                vxlan_learning=False,
            )
            set_sysctl(f"ipv6/conf/{TUNNEL}/disable_ipv6", "1")
            set_sysctl(f"ipv4/conf/{TUNNEL}/rp_filter", "2")
            index = self._tunnel()
            self._netlink.addr(
                "add", index=index, address=END, prefixlen=32, scope=rt_scope["link"]
            )
            self._netlink.link("set", index=index, state="up")
        return index

    def lead_to(self, nodes: Collection[str]) -> None:
        """Have a way to exactly these, whatever others removed.

        Without any there are no rules: the first one makes each packet's way longer to find.
        """
        index = self.open()
        with refusals():
            there = self._reached(index)
            for node in there - set(nodes):
                self._forget(index, node)
            for node in set(nodes) - there:
                self._forget(index, node)  # half of it may be there
                self._lead_to(index, node)
            if nodes:
                self._spare_others()
            else:
                self._remove_rules()

    def remove(self) -> None:
        """Leave nothing."""
        with refusals():
            self._remove_rules()
            if index := self._tunnel():
                self._netlink.link("del", index=index)

    def _tunnel(self) -> int:
        """Return the number of its interface; 0 without."""
        return next(iter(self._netlink.link_lookup(ifname=TUNNEL)), 0)

    def _has_own_address(self, index: int) -> bool:
        """Return whether the interface was made for this address, which its MAC is derived from."""
        with refusals():
            links = self._netlink.get_links(index)
        return any(link.get_attr("IFLA_ADDRESS") == mac_of(self._address) for link in links)

    def _spare_others(self) -> None:
        """Let packets without a mark of ours pass the rules at once."""
        there = self._priorities()
        if BEYOND not in there:
            self._netlink.rule("add", priority=BEYOND, action="FR_ACT_NOP")
        if SPARING not in there:
            self._netlink.rule(
                "add",
                priority=SPARING,
                action="FR_ACT_GOTO",
                goto=BEYOND,
                flags=INVERTED,
                fwmark=NODE_MARK,
                fwmask=NODE_MARK,
            )

    def _remove_rules(self) -> None:
        for priority in self._priorities():
            self._netlink.rule("del", priority=priority)

    def _priorities(self) -> list[int]:
        """Return those of our rules that are there."""
        rules = self._netlink.get_rules(family=socket.AF_INET)
        held = [rule.get_attr("FRA_PRIORITY") for rule in rules]
        return [priority for priority in held if priority in {SPARING, LEADING, BEYOND}]

    def _reached(self, index: int) -> set[str]:
        marks = {
            rule.get_attr("FRA_FWMARK")
            for rule in self._netlink.get_rules(family=socket.AF_INET)
            if rule.get_attr("FRA_PRIORITY") == LEADING
        }
        neighbours = self._netlink.get_neighbours(family=socket.AF_INET, ifindex=index)
        known = {str(one.get_attr("NDA_DST")) for one in neighbours if one["state"] & NUD_PERMANENT}
        return {node for node in known if mark_of(node) in marks}

    def _lead_to(self, index: int, node: str) -> None:
        mac, mark = mac_of(node), mark_of(node)
        fixed = NUD_PERMANENT | NUD_NOARP
        self._netlink.fdb(
            "replace", ifindex=index, lladdr=mac, dst=node, flags=NTF_SELF, state=fixed
        )
        self._netlink.neigh("replace", ifindex=index, dst=node, lladdr=mac, state=NUD_PERMANENT)
        self._netlink.route(
            "replace", dst="0.0.0.0/0", gateway=node, oif=index, table=mark, flags=["onlink"]
        )
        self._netlink.rule("add", **_leading(mark))

    def _forget(self, index: int, node: str) -> None:
        mac, mark = mac_of(node), mark_of(node)
        with contextlib.suppress(NetlinkError):
            self._netlink.rule("del", **_leading(mark))
        with contextlib.suppress(NetlinkError):
            self._netlink.neigh("del", ifindex=index, dst=node)
        with contextlib.suppress(NetlinkError):
            self._netlink.fdb("del", ifindex=index, lladdr=mac, dst=node, flags=NTF_SELF)
        self._netlink.flush_routes(table=mark)


def _leading(mark: int) -> Mapping[str, int]:
    """Return the rule for a node: the kernel removes one that is described as it was added."""
    return {
        "priority": LEADING, "table": mark, "fwmark": mark, "fwmask": NODE_MARK | NODE_BITS,
    }  # fmt: skip


def try_nodes(nodes: Collection[str]) -> dict[str, float | None]:
    """Return how long each takes to answer a packet of full size, in seconds. Raises as `Ways`."""
    with refusals(), IPRoute() as netlink:
        mtu = next((link.get_attr("IFLA_MTU") for link in netlink.get_links(ifname=TUNNEL)), 0)
    took = echo({node: mark_of(node) for node in nodes}, mtu) if mtu else {}
    return {node: took.get(node) for node in nodes}
