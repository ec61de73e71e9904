"""The VXLAN tunnel that carries client traffic between nodes with client addresses preserved.

```
client ─▶ the entry node ══ VXLAN ══▶ the task's node ─▶ task
client ◀─ the entry node ◀══ VXLAN ══ the task's node ◀─ task
```

Each peer has its own routing table, selected by the packet mark (`node_marks.py`).
The tunnels for task ports (`overlay/task_ports.py`) are built the same way.
"""

import contextlib
import socket
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Final

from swarmpy.core.network.dual_stack import MTU_MIN_BYTES as IPV6_MTU_MIN_BYTES
from swarmpy.core.network.overlay import mac_of
from swarmpy.dataplane.host import path_routes, sysctls
from swarmpy.dataplane.host.routing_rules import replace_rules
from swarmpy.dataplane.netlink import F_CREATE, F_REPLACE, Message
from swarmpy.dataplane.nftables.node_marks import mark_of
from swarmpy.dataplane.nftables.routes import translate_netlink_errors
from swarmpy.dataplane.nftables.skeleton import NODE_BITS, NODE_MARK, TUNNEL
from swarmpy.dataplane.overlay.diff import OVERHEAD_BYTES, OVERHEAD_IPV6_BYTES, VXLAN_PORT
from swarmpy.dataplane.overlay.echo import echo
from swarmpy.dataplane.overlay.namespace import inside, namespace_path
from swarmpy.dataplane.rtnetlink import (
    NTF_SELF,
    NUD_NOARP,
    NUD_PERMANENT,
    RTM_DELNEIGH,
    RTM_NEWNEIGH,
    RTPROT_KERNEL,
    SCOPE_LINK,
    Interface,
    Rtnetlink,
    Rule,
    Vxlan,
    fdb_entry,
    link_settings,
    neighbour_entry,
    vxlan_options,
)

TUNNEL_ADDRESS: Final = "169.254.83.83"
"""The tunnel's address on every node. The kernel distrusts an interface without an address."""
MTU_BYTES: Final = 1500
"""Used if no interface has the node's address."""


@dataclass(frozen=True, slots=True)
class Device:
    """One VXLAN device between nodes, and the routing rules that select it."""

    interface: str
    vxlan_id: int
    """The VXLAN ids of networks start at 4097."""
    mark: int
    """The bit that is set in the marks of its packets."""
    priority: int
    """The first of three priorities within the block of `routing_rules`. Packets without `mark`
    jump from the first to the last; the rules for nodes are in between."""


CLIENTS: Final = Device(TUNNEL, 4096, NODE_MARK, 0)
LEGACY_START: Final = 8300
"""Where the block was in release 0.3. Its jump targets had no mark."""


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
        family: int = socket.AF_INET,
    ) -> None:
        """`address` is where other nodes send frames. `underlay` is the network namespace that
        frames leave from, if it is not this thread's. `bind_address` is the host's own address, if
        NAT translates it to `address`. `family` is that of the packets inside the frames.
        """
        self._address = address
        self._bind_address = bind_address or address
        self._source = address if underlay else self._bind_address
        self._device = device
        self._underlay = underlay
        own_overhead_bytes = OVERHEAD_IPV6_BYTES if ":" in address else OVERHEAD_BYTES
        self._overhead_bytes = own_overhead_bytes + underlay_overhead_bytes
        self._family = family
        self._netlink = Rtnetlink()

    def close(self) -> None:
        """Close the netlink socket. The device and routes stay."""
        self._netlink.close()

    def open(self) -> int:
        """Create the tunnel device if necessary, and return its interface index.

        A device left by an earlier daemon is reused, unless the node's address has changed. Its
        MTU and sysctls are corrected.
        """
        name = self._device.interface
        with translate_netlink_errors():
            interface_bytes = self._netlink.mtu_of(self._bind_address) or MTU_BYTES
            mtu_bytes = path_routes.limited(interface_bytes) - self._overhead_bytes
            if self._family == socket.AF_INET6:  # with less, the device would carry no IPv6
                mtu_bytes = max(mtu_bytes, IPV6_MTU_MIN_BYTES)
            link = self._netlink.link(name)
            if link is not None and self._has_own_addresses(link):
                if link.mtu_bytes != mtu_bytes:
                    self._netlink.set_link(link.index, link_settings(mtu_bytes=mtu_bytes))
                self.restore_sysctls()
                return link.index
        self.remove()
        with translate_netlink_errors():
            # A VXLAN device sends and receives in the namespace where it was created.
            with (
                namespace_path(None).open() as current_netns,
                inside(self._underlay),
                Rtnetlink() as netlink,
            ):
                options = vxlan_options(Vxlan(self._device.vxlan_id, self._source, VXLAN_PORT))
                settings = link_settings(
                    mac=mac_of(self._address),
                    mtu_bytes=mtu_bytes,
                    netns_fd=current_netns.fileno() if self._underlay else None,
                )
                netlink.add_link(name, "vxlan", options, settings)
            self.restore_sysctls()
            index = self._netlink.existing_link(name).index
            self._netlink.set_address(index, f"{TUNNEL_ADDRESS}/32", SCOPE_LINK)
            self._netlink.set_link(index, up=True)
        return index

    def restore_sysctls(self) -> None:
        """Set the device's sysctls, which udev overwrites shortly after its creation."""
        is_ipv6 = self._family == socket.AF_INET6
        sysctls.restore(sysctls.of_tunnel(self._device.interface, carries_ipv6=is_ipv6))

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
            self._set_rules(nodes)

    def remove(self) -> None:
        """Remove the routing rules and the device."""
        with translate_netlink_errors():
            self._set_rules(())
            self._netlink.delete_link(self._device.interface)

    def _has_own_addresses(self, link: Interface) -> bool:
        """Return whether a device was created for the node's current addresses."""
        source = link.vxlan.local if link.vxlan else ""
        return (link.mac, source) == (mac_of(self._address), self._source)

    def _set_rules(self, nodes: Collection[str]) -> None:
        first, bit = self._device.priority, self._device.mark
        marks = map(self._mark_of, nodes)
        rules = [Rule(first + 1, mark, bit | NODE_BITS, table=mark) for mark in marks]
        skip = [Rule(first, bit, bit, goto=first + 2, is_inverted=True), Rule(first + 2, bit, bit)]
        replace_rules(self._netlink, self._is_own, rules + skip if nodes else (), self._family)

    def _is_own(self, rule: Rule) -> bool:
        bit, first = self._device.mark, self._device.priority
        if rule.table:
            return (rule.table, rule.mask) == (rule.mark, bit | NODE_BITS)
        is_ours = rule.protocol == RTPROT_KERNEL or rule.priority == LEGACY_START + first
        return (is_ours and rule.mask == bit) or rule == Rule(LEGACY_START + first + 2)

    def _routed_nodes(self, index: int) -> dict[str, str]:
        """Return the MAC address of each node that has a route."""
        marks = {rule.table for rule in self._netlink.rules(self._family)}
        neighbours = self._netlink.permanent_neighbours(index, self._family)
        return {node: mac for node, mac in neighbours.items() if self._mark_of(node) in marks}

    def _add_node(self, index: int, node: str, remote: str) -> None:
        mac, mark = mac_of(remote), self._mark_of(node)
        entries = _entries(index, node, mac, remote)
        self._netlink.set_route(
            "::/0" if ":" in node else "0.0.0.0/0", index, gateway=node, table=mark
        )
        self._netlink.execute(Message(RTM_NEWNEIGH, F_CREATE | F_REPLACE, e) for e in entries)

    def _remove_node(self, index: int, node: str, mac: str) -> None:
        mark = self._mark_of(node)
        with contextlib.suppress(OSError):
            entries = _entries(index, node, mac, "")  # the whole forwarding entry
            self._netlink.execute(Message(RTM_DELNEIGH, 0, entry) for entry in entries)
        self._netlink.delete_default_route(mark, self._family)

    def _mark_of(self, node: str) -> int:
        return mark_of(node, self._device.mark)


def _entries(index: int, node: str, mac: str, remote: str) -> tuple[bytes, bytes]:
    """Return a node's forwarding entry and neighbour entry."""
    forwarding = fdb_entry(index, mac, NUD_PERMANENT | NUD_NOARP, NTF_SELF, remote)
    return forwarding, neighbour_entry(index, node, mac)


def probe_nodes(nodes: Collection[str]) -> dict[str, float | None]:
    """Return each node's round-trip time in seconds for a full-size packet, or None.

    Raises Unavailable or OSError.
    """
    with translate_netlink_errors(), Rtnetlink() as netlink:
        link = netlink.link(TUNNEL)
    mtu = link.mtu_bytes if link else 0
    mtu = path_routes.limited(mtu, OVERHEAD_BYTES)  # the device follows a few seconds later
    round_trips = echo({node: mark_of(node) for node in nodes}, mtu) if mtu else {}
    return {node: round_trips.get(node) for node in nodes}
