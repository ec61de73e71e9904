"""Reads and changes overlay interfaces, neighbour entries and FDB entries through netlink."""

from __future__ import annotations

import contextlib
import errno
import socket
from collections.abc import Iterator
from hashlib import sha256
from ipaddress import IPv4Address, IPv4Interface
from typing import Any, Self

from pyroute2 import IPRoute, NetlinkError
from pyroute2.netlink.rtnl import rt_scope

from swarmpy.dataplane.nftables.netlink import ROUTE, Netlink
from swarmpy.dataplane.nftables.routes import mtu_of, set_sysctl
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

FAMILIES = (socket.AF_INET, socket.AF_INET6)
NO_DAD = 0x02
"""IFA_F_NODAD: every node has the gateway address, so duplicate address detection is disabled."""
TTL = 64
STATIC_PORT_FLAGS = {
    "neigh_suppress": 1,
    "learning": 0,
    "unicast_flood": 0,
    "mcast_flood": 0,
    "bcast_flood": 0,
}
MISSING_ERRNOS = frozenset({errno.ENOENT, errno.ENODEV, errno.EADDRNOTAVAIL})


class OverlayKernel:
    """All calls block, and raise NetlinkError or OSError if the kernel rejects a request."""

    def __init__(self, node_id: str, tunnel: str, netns: str | None = None) -> None:
        """`netns` names the network namespace to use instead of this thread's.

        `tunnel` names the namespace from which encrypted networks send their frames.
        """
        self._node_id = node_id
        self._netns = netns
        self._tunnel = tunnel
        with inside(netns):
            self._route = IPRoute()
            self._raw = Netlink(ROUTE)
        self._pairs: dict[int, tuple[int, int]] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._route.close()
        self._raw.close()

    # Reading

    def mtu_of(self, address: str) -> int | None:
        """Return the MTU of the interface that has an address, or None if there is none."""
        return mtu_of(self._route, address)

    def overlapping_address(self, gateway: str) -> str:
        """Return the first host address that lies in this gateway's subnet, or "" if none."""
        subnet = IPv4Interface(gateway).network
        addresses = (
            entry.get_attr("IFA_LOCAL") for entry in self._route.get_addr(family=socket.AF_INET)
        )
        own = (entry for entry in addresses if entry != gateway.partition("/")[0])
        return next((port for port in own if IPv4Address(port) in subnet), "")

    def installed(self) -> dict[int, InstalledOverlay]:
        """Return the state of the interfaces with overlay names, by VXLAN id."""
        messages = list(self._route.get_links())
        names = {message["index"]: str(message.get_attr("IFLA_IFNAME")) for message in messages}
        links: dict[int, dict[str, tuple[int, Link]]] = {}
        for message in messages:
            name = names[message["index"]]
            number = name[3:]
            if name[:3] in {"swb", "swx"} and number.isdigit():
                pair = links.setdefault(int(number), {})
                pair[name[:3]] = message["index"], self._link(message, names)
        found = {
            index: Entries({}, set(), {})
            for by_kind in links.values()
            for index, _ in by_kind.values()
        }
        if found:
            entries.read(self._raw, found)
        return {vxlan_id: _installed(pair, found) for vxlan_id, pair in links.items()}

    def _link(self, message: Any, names: dict[int, str]) -> Link:
        info = message.get_attr("IFLA_LINKINFO")
        kind = str(info.get_attr("IFLA_INFO_KIND")) if info else ""
        data = info.get_attr("IFLA_INFO_DATA") if info else None
        port = info.get_attr("IFLA_INFO_SLAVE_DATA") if info else None
        vxlan = (0, "", 0, False)
        if kind == "vxlan" and data is not None:
            local = data.get_attr("IFLA_VXLAN_LOCAL") or data.get_attr("IFLA_VXLAN_LOCAL6")
            vxlan = (
                data.get_attr("IFLA_VXLAN_ID"),
                str(local),
                data.get_attr("IFLA_VXLAN_PORT"),
                message.get_attr("IFLA_LINK_NETNSID") is not None,
            )
        return Link(
            name=str(message.get_attr("IFLA_IFNAME")),
            kind=kind,
            owner=str(message.get_attr("IFLA_IFALIAS") or ""),
            mtu_bytes=int(message.get_attr("IFLA_MTU")),
            is_up=bool(message["flags"] & 1),
            is_internal=message.get_attr("IFLA_GROUP") == INTERNAL_GROUP,
            master=names.get(message.get_attr("IFLA_MASTER"), ""),
            addresses=frozenset(self._addresses(message["index"])),
            is_static_port=port is not None
            and all(
                port.get_attr(f"IFLA_BRPORT_{k.upper()}") == v for k, v in STATIC_PORT_FLAGS.items()
            ),
            vxlan=vxlan,
        )

    def _addresses(self, index: int) -> Iterator[str]:
        for family in FAMILIES:
            for entry in self._route.get_addr(family=family, index=index):
                if entry["scope"] != rt_scope["link"]:
                    yield f"{entry.get_attr('IFA_ADDRESS')}/{entry['prefixlen']}"

    # Changing

    def apply(self, action: Action) -> None:
        """Apply one step. Steps are idempotent."""
        if not isinstance(action, AddPeer | RemovePeer):
            self._pairs.clear()
        match action:
            case RemoveLink(name):
                index = self._index(name)
                if index:
                    with _ignore_missing():
                        self._route.link("del", index=index)
            case CreateBridge(desired):
                name, mac = bridge_name(desired.vxlan_id), self._mac(desired)
                self._route.link("add", ifname=name, kind="bridge", address=mac)
                self._configure_bridge(desired)
            case RepairBridge(desired):
                self._configure_bridge(desired)
            case CreateVxlan(desired):
                self._create_vxlan(desired)
                self._configure_vxlan(desired)
            case RepairVxlan(desired):
                self._configure_vxlan(desired)
            case AddPeer(vxlan_id):
                self._raw.execute(entries.additions(action, *self._pair(vxlan_id)))
            case RemovePeer(vxlan_id):
                self._raw.execute(entries.removals(action, *self._pair(vxlan_id)), missing_ok=True)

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
        self._route.link(
            "set",
            index=index,
            ifalias=owner_of(self._node_id, desired.network_id),
            group=INTERNAL_GROUP if desired.is_internal else 0,
            mtu=desired.mtu_bytes,
            state="up",
        )
        if desired.ipv6_subnet:
            with inside(self._netns):
                set_sysctl(f"ipv6/conf/{bridge_name(desired.vxlan_id)}/disable_ipv6", "0")
        for gateway in sorted(desired.gateways):
            address, _, bits = gateway.partition("/")
            family, flags = (
                (socket.AF_INET6, {"flags": NO_DAD}) if ":" in address else (socket.AF_INET, {})
            )
            self._route.addr(
                "replace", index=index, address=address, prefixlen=int(bits), family=family, **flags
            )

    def _create_vxlan(self, desired: DesiredOverlay) -> None:
        local = "vxlan_local6" if ":" in desired.local else "vxlan_local"
        request = {
            "ifname": vxlan_name(desired.vxlan_id),
            "kind": "vxlan",
            "vxlan_id": desired.vxlan_id,
            "vxlan_port": VXLAN_PORT,
            "vxlan_learning": False,
            "vxlan_ttl": TTL,
            local: desired.local,
        }
        if not desired.is_encrypted:
            self._route.link("add", **request)
            return
        # The device lives here, but sends and receives in the namespace where it is created.
        with (
            namespace_path(self._netns).open() as target_netns,
            inside(self._tunnel),
            IPRoute() as route,
        ):
            route.link("add", net_ns_fd=target_netns.fileno(), **request)

    def _configure_vxlan(self, desired: DesiredOverlay) -> None:
        index = self._index(vxlan_name(desired.vxlan_id))
        self._route.link(
            "set",
            index=index,
            ifalias=owner_of(self._node_id, desired.network_id),
            mtu=desired.mtu_bytes,
            master=self._index(bridge_name(desired.vxlan_id)),
        )
        # Disable flooding before the link is up, so that no frame is ever flooded.
        self._route.brport("set", index=index, **STATIC_PORT_FLAGS)
        self._route.link("set", index=index, state="up")

    def _index(self, name: str) -> int:
        """Return an interface's index, or 0 if it does not exist."""
        return next(iter(self._route.link_lookup(ifname=name)), 0)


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


@contextlib.contextmanager
def _ignore_missing() -> Iterator[None]:
    try:
        yield
    except NetlinkError as error:
        if error.code not in MISSING_ERRNOS:
            raise
