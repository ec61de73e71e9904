"""Computes the steps from an overlay's installed state to its desired state. Pure.

Each network has two interfaces: a bridge, and a VXLAN device attached to it. Each remote address
has three entries: a neighbour entry from which the bridge answers ARP, a bridge FDB entry that
selects the VXLAN device (`forwarding`), and a VXLAN FDB entry that selects the node (`tunnels`).
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from ipaddress import IPv4Interface, IPv6Interface

from swarmpy.core.model.diff import changed_keys
from swarmpy.core.network import reserved_ports
from swarmpy.core.network.dual_stack import ipv6_counterpart
from swarmpy.core.network.overlay import OverlayNetwork, mac_of

VXLAN_PORT = reserved_ports.VXLAN_PORT
"""UDP, between all nodes. The standard port 4789 is used by Docker Swarm."""
OVERHEAD_IPV6_BYTES = 70
OVERHEAD_BYTES = 50
"""VXLAN over IPv4: IP 20, UDP 8, VXLAN 8, and the inner Ethernet header 14 (RFC 7348)."""

OWNER_PREFIX = "swarmpy:"
"""Prefix of the interface alias that records which node owns an interface."""
INTERNAL_GROUP = 0x5350
"""The interface group of internal networks' bridges, which `isolation` matches on."""


def bridge_name(vxlan_id: int) -> str:
    """Return the name of an overlay's bridge, which is the same on every node."""
    return f"swb{vxlan_id}"


def vxlan_name(vxlan_id: int) -> str:
    return f"swx{vxlan_id}"


@dataclass(frozen=True, slots=True)
class DesiredOverlay:
    """The desired state of one overlay, with the host-specific values filled in."""

    network_id: str
    vxlan_id: int
    gateway: str
    mtu_bytes: int
    local: str
    """This node's source address for VXLAN packets."""
    peers: Mapping[str, str] = field(default_factory=dict)
    is_encrypted: bool = False
    ipv6_subnet: str = ""
    is_internal: bool = False

    @property
    def gateways(self) -> frozenset[str]:
        """The addresses of the bridge, in CIDR form."""
        address = self.gateway.partition("/")[0]
        if not self.ipv6_subnet:
            return frozenset({self.gateway})
        bits = self.ipv6_subnet.partition("/")[2]
        return frozenset({self.gateway, f"{self.ipv6_of(address)}/{bits}"})

    def ipv6_of(self, address: str) -> str:
        """Return a task's IPv6 address, or "" if the network has no IPv6."""
        if not self.ipv6_subnet:
            return ""
        return ipv6_counterpart(address, str(IPv4Interface(self.gateway).network), self.ipv6_subnet)


@dataclass(frozen=True, slots=True)
class Link:
    """The observed state of one interface."""

    name: str
    kind: str
    owner: str
    """The alias that records its owner, or empty."""
    mtu_bytes: int
    is_up: bool
    is_internal: bool = False
    master: str = ""
    addresses: frozenset[str] = frozenset()
    is_static_port: bool = False
    """A bridge port with flooding and learning disabled, and neighbour suppression enabled."""
    vxlan: tuple[int, str, int, bool] = (0, "", 0, False)
    """VXLAN id, local address, port, and whether it sends through the encrypted tunnel."""


@dataclass(frozen=True, slots=True)
class InstalledOverlay:
    """The observed interfaces and entries for one VXLAN id."""

    bridge: Link | None = None
    vxlan: Link | None = None
    neighbours: Mapping[str, str] = field(default_factory=dict)
    """IPv4 or IPv6 address -> MAC address."""
    forwarding: frozenset[str] = frozenset()
    tunnels: Mapping[str, str] = field(default_factory=dict)
    """MAC address -> address of the node."""


@dataclass(frozen=True, slots=True)
class RemoveLink:
    name: str


@dataclass(frozen=True, slots=True)
class CreateBridge:
    desired: DesiredOverlay


@dataclass(frozen=True, slots=True)
class RepairBridge:
    desired: DesiredOverlay


@dataclass(frozen=True, slots=True)
class CreateVxlan:
    desired: DesiredOverlay


@dataclass(frozen=True, slots=True)
class RepairVxlan:
    desired: DesiredOverlay


@dataclass(frozen=True, slots=True)
class AddPeer:
    vxlan_id: int
    address: str
    node: str
    ipv6: str = ""


@dataclass(frozen=True, slots=True)
class RemovePeer:
    vxlan_id: int
    address: str = ""
    mac: str = ""
    """Identifies the FDB entries, even if their IP address is no longer known."""


type Action = (
    RemoveLink | CreateBridge | RepairBridge | CreateVxlan | RepairVxlan | AddPeer | RemovePeer
)


def owner_of(node_id: str, network_id: str) -> str:
    """Return the alias of this node's interfaces for a network."""
    return f"{OWNER_PREFIX}{node_id}:{network_id}"


def network_of(owner: str, node_id: str) -> str:
    """Return the network id in an interface alias, or "" if this node does not own it."""
    prefix = owner_of(node_id, "")
    return owner.removeprefix(prefix) if owner.startswith(prefix) else ""


def bridges_of(observed: Iterable[InstalledOverlay]) -> list[str]:
    """Return the overlay bridges of all nodes on this host."""
    bridges = [overlay.bridge for overlay in observed if overlay.bridge is not None]
    return sorted(bridge.name for bridge in bridges if bridge.owner.startswith(OWNER_PREFIX))


def network_from_installed(
    vxlan_id: int, network_id: str, observed: InstalledOverlay, keys: Mapping[str, bytes]
) -> OverlayNetwork:
    """Reconstruct a network from its installed state."""
    assert observed.bridge is not None
    is_encrypted = observed.vxlan is not None and observed.vxlan.vxlan[-1]
    peers = {
        address: observed.tunnels[mac]
        for address, mac in observed.neighbours.items()
        if mac in observed.tunnels and ":" not in address
    }
    addresses = sorted(observed.bridge.addresses, key=lambda cidr: ":" in cidr)
    ipv6 = next((address for address in addresses if ":" in address), "")
    return OverlayNetwork(
        network_id=network_id,
        vxlan_id=vxlan_id,
        gateway=next((address for address in addresses if ":" not in address), ""),
        ipv6_subnet=str(IPv6Interface(ipv6).network) if ipv6 else "",
        is_internal=observed.bridge.is_internal,
        mtu_bytes=observed.bridge.mtu_bytes,
        peers=peers,
        is_encrypted=is_encrypted,
        keys={node: keys[node] for node in peers.values() if is_encrypted and node in keys},
    )


def stale_links(
    observed: Mapping[int, InstalledOverlay], desired: Iterable[DesiredOverlay], node_id: str
) -> Iterator[RemoveLink]:
    """Yield the steps that remove this node's interfaces for networks that it no longer needs."""
    kept = {overlay.vxlan_id: owner_of(node_id, overlay.network_id) for overlay in desired}
    for vxlan_id, installed in observed.items():
        for link in (installed.vxlan, installed.bridge):
            if (
                link is not None
                and network_of(link.owner, node_id)
                and kept.get(vxlan_id) != link.owner
            ):
                yield RemoveLink(link.name)


def conflicting_interface(
    installed: InstalledOverlay, desired: DesiredOverlay, node_id: str
) -> str:
    """Return the name of a foreign interface that conflicts with this network, or "" if none.

    A bridge that the engine recreated after a reboot is not foreign.
    """
    for link in (installed.bridge, installed.vxlan):
        if link is None or network_of(link.owner, node_id):
            continue
        is_engine_bridge = (
            link.kind == "bridge" and not link.owner and desired.gateway in link.addresses
        )
        if not is_engine_bridge:
            return link.name
    return ""


def diff_overlay(
    installed: InstalledOverlay, desired: DesiredOverlay, node_id: str
) -> Iterator[Action]:
    """Yield, in order, the steps that bring one network to its desired state."""
    yield from _bridge_steps(installed, desired, node_id)
    is_new = False
    for step in _vxlan_steps(installed, desired, node_id):
        is_new = is_new or isinstance(step, CreateVxlan)
        yield step
    yield from _peer_steps(InstalledOverlay() if is_new else installed, desired)


def diff_peers(before: Mapping[str, str], desired: DesiredOverlay) -> Iterator[Action]:
    """Yield the steps for a network that differs from its desired state only in its peers."""
    for address in changed_keys(before, desired.peers):
        ipv6 = desired.ipv6_of(address)
        if address in desired.peers:
            yield AddPeer(desired.vxlan_id, address, desired.peers[address], ipv6)
        else:
            for ip in filter(None, (address, ipv6)):
                yield RemovePeer(desired.vxlan_id, ip, mac_of(address))


def _bridge_steps(
    installed: InstalledOverlay, desired: DesiredOverlay, node_id: str
) -> Iterator[Action]:
    bridge = installed.bridge
    if bridge is None:
        yield CreateBridge(desired)
    elif (
        bridge.owner != owner_of(node_id, desired.network_id)
        or bridge.mtu_bytes != desired.mtu_bytes
        or bridge.is_internal != desired.is_internal
        or not bridge.is_up
        or not desired.gateways <= bridge.addresses
    ):
        yield RepairBridge(desired)


def _vxlan_steps(
    installed: InstalledOverlay, desired: DesiredOverlay, node_id: str
) -> Iterator[Action]:
    vxlan = installed.vxlan
    settings = (desired.vxlan_id, desired.local, VXLAN_PORT, desired.is_encrypted)
    if vxlan is not None and vxlan.vxlan != settings:
        yield RemoveLink(vxlan.name)
        vxlan = None
    if vxlan is None:
        yield CreateVxlan(desired)
    elif (
        vxlan.owner != owner_of(node_id, desired.network_id)
        or vxlan.mtu_bytes != desired.mtu_bytes
        or not (vxlan.is_up and vxlan.is_static_port)
        or vxlan.master != bridge_name(desired.vxlan_id)
        or installed.bridge is None
    ):
        yield RepairVxlan(desired)


def _peer_steps(installed: InstalledOverlay, desired: DesiredOverlay) -> Iterator[Action]:
    macs = {mac_of(address): address for address in desired.peers}
    ipv6_of = {address: desired.ipv6_of(address) for address in desired.peers}
    known = {*ipv6_of, *ipv6_of.values()}
    for address, mac in installed.neighbours.items():
        if address not in known:
            yield RemovePeer(desired.vxlan_id, address, mac)
    for mac in sorted((installed.forwarding | installed.tunnels.keys()) - macs.keys()):
        if mac not in installed.neighbours.values():
            yield RemovePeer(desired.vxlan_id, mac=mac)
    for mac, address in macs.items():
        node, ipv6 = desired.peers[address], ipv6_of[address]
        if (
            installed.neighbours.get(address) != mac
            or (ipv6 and installed.neighbours.get(ipv6) != mac)
            or mac not in installed.forwarding
            or installed.tunnels.get(mac) != node
        ):
            yield AddPeer(desired.vxlan_id, address, node, ipv6)
