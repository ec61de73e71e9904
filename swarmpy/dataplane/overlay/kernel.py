"""Reads and changes overlay interfaces, neighbour entries and FDB entries through netlink."""

import socket
from hashlib import sha256
from ipaddress import IPv4Address, IPv4Interface
from typing import Self

from swarmpy.dataplane.nftables.routes import set_sysctl
from swarmpy.dataplane.overlay import entries
from swarmpy.dataplane.overlay.diff import (
    INTERNAL_GROUP,
    VXLAN_PORT,
    Action,
    AddPeer,
    CreateBridge,
    CreateVxlan,
    DesiredOverlay,
    InstalledOverlay,
    Link,
    RemoveLink,
    RemovePeer,
    RepairBridge,
    RepairVxlan,
    bridge_name,
    owner_of,
    vxlan_name,
)
from swarmpy.dataplane.overlay.entries import Entries
from swarmpy.dataplane.overlay.namespace import inside, namespace_path
from swarmpy.dataplane.rtnetlink import (
    SCOPE_LINK,
    Address,
    Interface,
    PortFlag,
    Rtnetlink,
    Vxlan,
    link_settings,
    vxlan_options,
)

TTL = 64
STATIC_PORT_FLAGS = {
    PortFlag.NEIGH_SUPPRESS: True,
    PortFlag.LEARNING: False,
    PortFlag.UNICAST_FLOOD: False,
    PortFlag.MCAST_FLOOD: False,
    PortFlag.BCAST_FLOOD: False,
}


class OverlayKernel:
    """All calls block, and raise OSError if the kernel rejects a request."""

    def __init__(self, node_id: str, tunnel: str, netns: str | None = None) -> None:
        """`netns` names the network namespace to use instead of this thread's.

        `tunnel` names the namespace from which encrypted networks send their frames.
        """
        self._node_id = node_id
        self._netns = netns
        self._tunnel = tunnel
        with inside(netns):
            self._route = Rtnetlink()
        self._pairs: dict[int, tuple[int, int]] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._route.close()

    # Reading

    def mtu_of(self, address: str) -> int | None:
        """Return the MTU of the interface that has an address, or None if there is none."""
        return self._route.mtu_of(address)

    def overlapping_address(self, gateway: str) -> str:
        """Return the first host address that lies in this gateway's subnet, or "" if none."""
        subnet = IPv4Interface(gateway).network
        addresses = (entry.address for entry in self._route.addresses(socket.AF_INET))
        own = (entry for entry in addresses if entry != gateway.partition("/")[0])
        return next((port for port in own if IPv4Address(port) in subnet), "")

    def installed(self) -> dict[int, InstalledOverlay]:
        """Return the state of the interfaces with overlay names, by VXLAN id."""
        interfaces = self._route.links_named("sw")
        addresses = [one for one in self._route.addresses() if one.scope != SCOPE_LINK]
        names = {interface.index: interface.name for interface in interfaces}
        for index in {interface.master for interface in interfaces} - {0, *names}:
            if foreign_bridge := self._route.link(index):
                names[index] = foreign_bridge.name
        links: dict[int, dict[str, tuple[int, Link]]] = {}
        for interface in interfaces:
            prefix, number = interface.name[:3], interface.name[3:]
            if prefix in {"swb", "swx"} and number.isdigit():
                pair = links.setdefault(int(number), {})
                pair[prefix] = interface.index, _link(interface, names, addresses)
        found = {
            index: Entries({}, set(), {})
            for by_kind in links.values()
            for index, _ in by_kind.values()
        }
        if found:
            entries.read(self._route, found)
        return {vxlan_id: _installed(pair, found) for vxlan_id, pair in links.items()}

    # Changing

    def apply(self, action: Action) -> None:
        """Apply one step. Steps are idempotent."""
        if not isinstance(action, AddPeer | RemovePeer):
            self._pairs.clear()
        match action:
            case RemoveLink(name):
                self._route.delete_link(name)
            case CreateBridge(desired):
                name, mac = bridge_name(desired.vxlan_id), self._mac(desired)
                self._route.add_link(name, "bridge", settings=link_settings(mac=mac))
                self._configure_bridge(desired)
            case RepairBridge(desired):
                self._configure_bridge(desired)
            case CreateVxlan(desired):
                self._create_vxlan(desired)
                self._configure_vxlan(desired)
            case RepairVxlan(desired):
                self._configure_vxlan(desired)
            case AddPeer(vxlan_id):
                self._route.execute(entries.additions(action, *self._pair(vxlan_id)))
            case RemovePeer(vxlan_id):
                self._route.execute(
                    entries.removals(action, *self._pair(vxlan_id)), missing_ok=True
                )

    def _pair(self, vxlan_id: int) -> tuple[int, int]:
        """Return the interface indexes of an overlay's bridge and VXLAN device."""
        if vxlan_id not in self._pairs:
            bridge, vxlan = bridge_name(vxlan_id), vxlan_name(vxlan_id)
            self._pairs[vxlan_id] = self._index(bridge), self._index(vxlan)
        return self._pairs[vxlan_id]

    def _mac(self, desired: DesiredOverlay) -> str:
        """Return a MAC address that is unique to this node and that no container uses."""
        name = f"{self._node_id}/{desired.network_id}"
        return ":".join(f"{byte:02x}" for byte in (0x06, *sha256(name.encode()).digest()[:5]))

    def _configure_bridge(self, desired: DesiredOverlay) -> None:
        index = self._index(bridge_name(desired.vxlan_id))
        settings = link_settings(
            alias=owner_of(self._node_id, desired.network_id),
            group=INTERNAL_GROUP if desired.is_internal else 0,
            mtu_bytes=desired.mtu_bytes,
        )
        self._route.set_link(index, settings, up=True)
        if desired.ipv6_subnet:
            with inside(self._netns):
                set_sysctl(f"ipv6/conf/{bridge_name(desired.vxlan_id)}/disable_ipv6", "0")
        for gateway in sorted(desired.gateways):  # every node has these addresses
            self._route.set_address(index, gateway, detect_duplicates=False)

    def _create_vxlan(self, desired: DesiredOverlay) -> None:
        name = vxlan_name(desired.vxlan_id)
        options = vxlan_options(Vxlan(desired.vxlan_id, desired.local, VXLAN_PORT), TTL)
        if not desired.is_encrypted:
            self._route.add_link(name, "vxlan", options)
            return
        # The device lives here, but sends and receives in the namespace where it is created.
        with (
            namespace_path(self._netns).open() as target_netns,
            inside(self._tunnel),
            Rtnetlink() as route,
        ):
            route.add_link(name, "vxlan", options, link_settings(netns_fd=target_netns.fileno()))

    def _configure_vxlan(self, desired: DesiredOverlay) -> None:
        index = self._index(vxlan_name(desired.vxlan_id))
        settings = link_settings(
            alias=owner_of(self._node_id, desired.network_id),
            mtu_bytes=desired.mtu_bytes,
            master=self._index(bridge_name(desired.vxlan_id)),
        )
        self._route.set_link(index, settings)
        # Disable flooding before the link is up, so that no frame is ever flooded.
        self._route.set_port_flags(index, STATIC_PORT_FLAGS)
        self._route.set_link(index, up=True)

    def _index(self, name: str) -> int:
        """Return an interface's index, or 0 if it does not exist."""
        link = self._route.link(name)
        return link.index if link else 0


def _link(interface: Interface, names: dict[int, str], addresses: list[Address]) -> Link:
    vxlan = interface.vxlan
    return Link(
        name=interface.name,
        kind=interface.kind,
        owner=interface.alias,
        mtu_bytes=interface.mtu_bytes,
        is_up=interface.is_up,
        is_internal=interface.group == INTERNAL_GROUP,
        master=names.get(interface.master, ""),
        addresses=frozenset(
            address.cidr for address in addresses if address.interface == interface.index
        ),
        is_static_port=STATIC_PORT_FLAGS.items() <= interface.port_flags.items(),
        vxlan=(*vxlan, interface.has_foreign_link) if vxlan else (0, "", 0, False),
    )


def _installed(links: dict[str, tuple[int, Link]], found: dict[int, Entries]) -> InstalledOverlay:
    (bridge_index, bridge), (vxlan_index, vxlan) = (
        links.get(kind, (0, None)) for kind in ("swb", "swx")
    )
    return InstalledOverlay(
        bridge=bridge,
        vxlan=vxlan,
        neighbours=found[bridge_index].neighbours if bridge else {},
        forwarding=frozenset(found[vxlan_index].forwarding if vxlan else ()),
        tunnels=found[vxlan_index].tunnels if vxlan else {},
    )
