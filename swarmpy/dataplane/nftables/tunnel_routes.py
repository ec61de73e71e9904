"""The VXLAN tunnel that carries client traffic between nodes with client addresses preserved.

```
client ─▶ the entry node ══ VXLAN ══▶ the task's node ─▶ task
client ◀─ the entry node ◀══ VXLAN ══ the task's node ◀─ task
```

Each peer has its own routing table, selected by the packet mark (`node_marks.py`).
The tunnels for task ports (`overlay/task_ports.py`) are built the same way.
"""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any, Final

from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError
from pyroute2.netlink.rtnl import rt_scope
from pyroute2.netlink.rtnl.ndmsg import NTF_SELF, NUD_NOARP, NUD_PERMANENT

from swarmpy.core.network.overlay import mac_of
from swarmpy.dataplane.host import path_routes, sysctls
from swarmpy.dataplane.nftables.node_marks import mark_of
from swarmpy.dataplane.nftables.routes import mtu_of, translate_netlink_errors
from swarmpy.dataplane.nftables.skeleton import NODE_BITS, NODE_MARK, TUNNEL
from swarmpy.dataplane.overlay.diff import OVERHEAD_BYTES, VXLAN_PORT
from swarmpy.dataplane.overlay.echo import echo
from swarmpy.dataplane.overlay.namespace import inside, namespace_path

TUNNEL_ADDRESS: Final = "169.254.83.83"
"""The tunnel's address on every node. The kernel distrusts an interface without an address."""
MTU_BYTES: Final = 1500
"""Used if no interface has the node's address."""
INVERTED: Final = 0x2
"""FIB_RULE_INVERT of linux/fib_rules.h."""


@dataclass(frozen=True, slots=True)
class Device:
    """One VXLAN device between nodes, and the routing rules that select it."""

    interface: str
    vxlan_id: int
    """The VXLAN ids of networks start at 4097."""
    mark: int
    """The bit that is set in the marks of its packets."""
    priority: int
    """The first of three rule priorities. Packets without `mark` jump from the first to the last;
    the rules for nodes are in between."""


CLIENTS: Final = Device(TUNNEL, 4096, NODE_MARK, 8300)


class TunnelRoutes:
    """Manages one tunnel device and its routes. Used by one thread; methods may raise
    Unavailable.
    """

    def __init__(
        self,
        address: str,
        device: Device = CLIENTS,
        underlay: str | None = None,
        underlay_overhead_bytes: int = 0,
        bind_address: str = "",
    ) -> None:
        """`address` is where other nodes send frames. `underlay` is the network namespace that
        frames leave from, if it is not this thread's. `bind_address` is the host's own address, if
        NAT translates it to `address`.
        """
        self._address = address
        self._bind_address = bind_address or address
        self._source = address if underlay else self._bind_address
        self._device = device
        self._underlay = underlay
        self._overhead_bytes = OVERHEAD_BYTES + underlay_overhead_bytes
        self._skip_priority, self._node_priority, self._end_priority = range(
            device.priority, device.priority + 3
        )
        self._netlink = IPRoute()

    def close(self) -> None:
        """Close the netlink socket. The device and routes stay."""
        self._netlink.close()

    def open(self) -> int:
        """Create the tunnel device if necessary, and return its interface index.

        A device left by an earlier daemon is reused, unless the node's address has changed. Its
        MTU and sysctls are corrected.
        """
        with translate_netlink_errors():
            interface_bytes = mtu_of(self._netlink, self._bind_address) or MTU_BYTES
            mtu_bytes = path_routes.limited(interface_bytes) - self._overhead_bytes
            index = self._link_index()
            for link in self._netlink.get_links(index) if index else ():
                if self._has_own_addresses(link):
                    if link.get_attr("IFLA_MTU") != mtu_bytes:
                        self._netlink.link("set", index=index, mtu=mtu_bytes)
                    self.restore_sysctls()
                    return index
        self.remove()
        name = self._device.interface
        with translate_netlink_errors():
            # A VXLAN device sends and receives in the namespace where it was created.
            with (
                namespace_path(None).open() as current_netns,
                inside(self._underlay),
                IPRoute() as netlink,
            ):
                netlink.link(
                    "add",
                    ifname=name,
                    kind="vxlan",
                    address=mac_of(self._address),
                    mtu=mtu_bytes,
                    vxlan_id=self._device.vxlan_id,
                    vxlan_port=VXLAN_PORT,
                    vxlan_local=self._source,
                    vxlan_learning=False,
                    **({"net_ns_fd": current_netns.fileno()} if self._underlay else {}),
                )
            self.restore_sysctls()
            index = self._link_index()
            self._netlink.addr(
                "add", index=index, address=TUNNEL_ADDRESS, prefixlen=32, scope=rt_scope["link"]
            )
            self._netlink.link("set", index=index, state="up")
        return index

    def restore_sysctls(self) -> None:
        """Set the device's sysctls, which udev overwrites shortly after its creation."""
        sysctls.restore(sysctls.of_tunnel(self._device.interface))

    def set_nodes(
        self, nodes: Collection[str], data_addresses: Mapping[str, str] | None = None
    ) -> None:
        """Install routes to exactly these nodes, restoring any that were removed externally.

        Frames for a node go to its entry in `data_addresses`, by default to its own address.
        Without nodes, all routing rules are removed, because even one slows down every route
        lookup.
        """
        index = self.open()
        remotes = {node: (data_addresses or {}).get(node, node) for node in nodes}
        with translate_netlink_errors():
            installed = self._routed_nodes(index)
            for node in installed.keys() - remotes.keys():
                self._remove_node(index, node, installed[node])
            for node, remote in remotes.items():
                if installed.get(node) != mac_of(remote):
                    # Some of its entries may still exist.
                    self._remove_node(index, node, installed.get(node, mac_of(remote)))
                    self._add_node(index, node, remote)
            if nodes:
                self._add_skip_rules()
            else:
                self._remove_rules()

    def remove(self) -> None:
        """Remove the routing rules and the device."""
        with translate_netlink_errors():
            self._remove_rules()
            if index := self._link_index():
                self._netlink.link("del", index=index)

    def _link_index(self) -> int:
        """Return the device's interface index, or 0 if it does not exist."""
        return next(iter(self._netlink.link_lookup(ifname=self._device.interface)), 0)

    def _has_own_addresses(self, link: Any) -> bool:
        """Return whether a device was created for the node's current addresses."""
        source = link.get_nested("IFLA_LINKINFO", "IFLA_INFO_DATA", "IFLA_VXLAN_LOCAL")
        return (link.get_attr("IFLA_ADDRESS"), source) == (mac_of(self._address), self._source)

    def _add_skip_rules(self) -> None:
        """Add the rules that let unmarked packets skip the per-node rules."""
        installed = self._priorities()
        if self._end_priority not in installed:
            self._netlink.rule("add", priority=self._end_priority, action="FR_ACT_NOP")
        if self._skip_priority not in installed:
            self._netlink.rule(
                "add",
                priority=self._skip_priority,
                action="FR_ACT_GOTO",
                goto=self._end_priority,
                flags=INVERTED,
                fwmark=self._device.mark,
                fwmask=self._device.mark,
            )

    def _remove_rules(self) -> None:
        for priority in self._priorities():
            self._netlink.rule("del", priority=priority)

    def _priorities(self) -> list[int]:
        """Return the priorities of this tunnel's installed routing rules."""
        rules = self._netlink.get_rules(family=socket.AF_INET)
        priorities = [rule.get_attr("FRA_PRIORITY") for rule in rules]
        return [
            entry
            for entry in priorities
            if entry in {self._skip_priority, self._node_priority, self._end_priority}
        ]

    def _routed_nodes(self, index: int) -> dict[str, str]:
        """Return the MAC address of each node that has a route."""
        marks = {
            rule.get_attr("FRA_FWMARK")
            for rule in self._netlink.get_rules(family=socket.AF_INET)
            if rule.get_attr("FRA_PRIORITY") == self._node_priority
        }
        neighbours = {
            str(entry.get_attr("NDA_DST")): str(entry.get_attr("NDA_LLADDR"))
            for entry in self._netlink.get_neighbours(family=socket.AF_INET, ifindex=index)
            if entry["state"] & NUD_PERMANENT
        }
        return {node: mac for node, mac in neighbours.items() if self._mark_of(node) in marks}

    def _add_node(self, index: int, node: str, remote: str) -> None:
        mac, mark = mac_of(remote), self._mark_of(node)
        fixed = NUD_PERMANENT | NUD_NOARP
        self._netlink.fdb(
            "replace", ifindex=index, lladdr=mac, dst=remote, flags=NTF_SELF, state=fixed
        )
        self._netlink.neigh("replace", ifindex=index, dst=node, lladdr=mac, state=NUD_PERMANENT)
        self._netlink.route(
            "replace", dst="0.0.0.0/0", gateway=node, oif=index, table=mark, flags=["onlink"]
        )
        self._netlink.rule("add", **self._rule(mark))

    def _remove_node(self, index: int, node: str, mac: str) -> None:
        mark = self._mark_of(node)
        remote = socket.inet_ntoa(bytes.fromhex(mac.replace(":", ""))[2:])
        with contextlib.suppress(NetlinkError):
            self._netlink.rule("del", **self._rule(mark))
        with contextlib.suppress(NetlinkError):
            self._netlink.neigh("del", ifindex=index, dst=node)
        with contextlib.suppress(NetlinkError):
            self._netlink.fdb("del", ifindex=index, lladdr=mac, dst=remote, flags=NTF_SELF)
        self._netlink.flush_routes(table=mark)

    def _mark_of(self, node: str) -> int:
        return mark_of(node, self._device.mark)

    def _rule(self, mark: int) -> Mapping[str, int]:
        """Return the routing rule for a node. Deleting it requires the same attributes."""
        mask = self._device.mark | NODE_BITS
        return {"priority": self._node_priority, "table": mark, "fwmark": mark, "fwmask": mask}


def probe_nodes(nodes: Collection[str]) -> dict[str, float | None]:
    """Return each node's round-trip time in seconds for a full-size packet, or None.

    Raises Unavailable or OSError.
    """
    with translate_netlink_errors(), IPRoute() as netlink:
        mtu = next((link.get_attr("IFLA_MTU") for link in netlink.get_links(ifname=TUNNEL)), 0)
    mtu = path_routes.limited(mtu, OVERHEAD_BYTES)  # the device follows a few seconds later
    round_trips = echo({node: mark_of(node) for node in nodes}, mtu) if mtu else {}
    return {node: round_trips.get(node) for node in nodes}
