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
from swarmpy.dataplane.overlay.difference import (
    INTERNAL_GROUP,
    VXLAN_PORT,
    Action,
    AddPeer,
    Installed,
    Link,
    MakeBridge,
    MakeVxlan,
    MendBridge,
    MendVxlan,
    RemoveLink,
    RemovePeer,
    Wanted,
    bridge_name,
    owner_of,
    vxlan_name,
)
from swarmpy.dataplane.overlay.entries import Entries
from swarmpy.dataplane.overlay.namespace import inside, place_of

FAMILIES = (socket.AF_INET, socket.AF_INET6)
NO_DUPLICATES = 0x02
"""IFA_F_NODAD: every node has the gateway address, so duplicate address detection is disabled."""
TTL = 64
QUIET = {
    "neigh_suppress": 1,
    "learning": 0,
    "unicast_flood": 0,
    "mcast_flood": 0,
    "bcast_flood": 0,
}
GONE = frozenset({errno.ENOENT, errno.ENODEV, errno.EADDRNOTAVAIL})


class Kernel:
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
            self._quick = Netlink(ROUTE)
        self._pairs: dict[int, tuple[int, int]] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._route.close()
        self._quick.close()

    # Reading

    def mtu_of(self, address: str) -> int | None:
        """Return the MTU of the interface that has an address, or None if there is none."""
        return mtu_of(self._route, address)

    def hidden_by(self, gateway: str) -> str:
        """Return the first host address that lies in this gateway's subnet, or "" if none."""
        subnet = IPv4Interface(gateway).network
        held = (
            entry.get_attr("IFA_LOCAL") for entry in self._route.get_addr(family=socket.AF_INET)
        )
        own = (entry for entry in held if entry != gateway.partition("/")[0])
        return next((port for port in own if IPv4Address(port) in subnet), "")

    def installed(self) -> dict[int, Installed]:
        """Return the state of the interfaces with overlay names, by VXLAN id."""
        messages = list(self._route.get_links())
        names = {message["index"]: str(message.get_attr("IFLA_IFNAME")) for message in messages}
        links: dict[int, dict[str, tuple[int, Link]]] = {}
        for message in messages:
            name = names[message["index"]]
            number = name[3:]
            if name[:3] in {"swb", "swx"} and number.isdigit():
                of_id = links.setdefault(int(number), {})
                of_id[name[:3]] = message["index"], self._link(message, names)
        found = {index: Entries({}, set(), {}) for of in links.values() for index, _ in of.values()}
        if found:
            entries.read(self._quick, found)
        return {vxlan_id: _installed(of_id, found) for vxlan_id, of_id in links.items()}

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
            is_quiet=port is not None
            and all(port.get_attr(f"IFLA_BRPORT_{k.upper()}") == v for k, v in QUIET.items()),
            vxlan=vxlan,
        )

    def _addresses(self, index: int) -> Iterator[str]:
        for family in FAMILIES:
            for entry in self._route.get_addr(family=family, index=index):
                if entry["scope"] != rt_scope["link"]:
                    yield f"{entry.get_attr('IFA_ADDRESS')}/{entry['prefixlen']}"

    # Changing

    def do(self, action: Action) -> None:
        """Apply one step. Steps are idempotent."""
        if not isinstance(action, AddPeer | RemovePeer):
            self._pairs.clear()
        match action:
            case RemoveLink(name):
                index = self._index(name)
                if index:
                    with _unless_gone():
                        self._route.link("del", index=index)
            case MakeBridge(wanted):
                name, mac = bridge_name(wanted.vxlan_id), self._mac(wanted)
                self._route.link("add", ifname=name, kind="bridge", address=mac)
                self._mend_bridge(wanted)
            case MendBridge(wanted):
                self._mend_bridge(wanted)
            case MakeVxlan(wanted):
                self._make_vxlan(wanted)
                self._mend_vxlan(wanted)
            case MendVxlan(wanted):
                self._mend_vxlan(wanted)
            case AddPeer(vxlan_id):
                self._quick.do(entries.additions(action, *self._pair(vxlan_id)))
            case RemovePeer(vxlan_id):
                self._quick.do(entries.removals(action, *self._pair(vxlan_id)), may_be_gone=True)

    def _pair(self, vxlan_id: int) -> tuple[int, int]:
        """Return the interface indexes of an overlay's bridge and VXLAN device."""
        if vxlan_id not in self._pairs:
            bridge, vxlan = bridge_name(vxlan_id), vxlan_name(vxlan_id)
            self._pairs[vxlan_id] = self._index(bridge), self._index(vxlan)
        return self._pairs[vxlan_id]

    def _mac(self, wanted: Wanted) -> str:
        """Return a MAC address that is unique to this node and that no container uses."""
        name = f"{self._node_id}/{wanted.network_id}"
        return ":".join(f"{byte:02x}" for byte in (0x06, *sha256(name.encode()).digest()[:5]))

    def _mend_bridge(self, wanted: Wanted) -> None:
        index = self._index(bridge_name(wanted.vxlan_id))
        self._route.link(
            "set",
            index=index,
            ifalias=owner_of(self._node_id, wanted.network_id),
            group=INTERNAL_GROUP if wanted.is_internal else 0,
            mtu=wanted.mtu_bytes,
            state="up",
        )
        if wanted.ipv6_subnet:
            with inside(self._netns):
                set_sysctl(f"ipv6/conf/{bridge_name(wanted.vxlan_id)}/disable_ipv6", "0")
        for gateway in sorted(wanted.gateways):
            address, _, bits = gateway.partition("/")
            family, flags = (
                (socket.AF_INET6, {"flags": NO_DUPLICATES})
                if ":" in address
                else (socket.AF_INET, {})
            )
            self._route.addr(
                "replace", index=index, address=address, prefixlen=int(bits), family=family, **flags
            )

    def _make_vxlan(self, wanted: Wanted) -> None:
        local = "vxlan_local6" if ":" in wanted.local else "vxlan_local"
        request = {
            "ifname": vxlan_name(wanted.vxlan_id),
            "kind": "vxlan",
            "vxlan_id": wanted.vxlan_id,
            "vxlan_port": VXLAN_PORT,
            "vxlan_learning": False,
            "vxlan_ttl": TTL,
            local: wanted.local,
        }
        if not wanted.is_encrypted:
            self._route.link("add", **request)
            return
        # The device lives here, but sends and receives in the namespace where it is created.
        with place_of(self._netns).open() as here, inside(self._tunnel), IPRoute() as route:
            route.link("add", net_ns_fd=here.fileno(), **request)

    def _mend_vxlan(self, wanted: Wanted) -> None:
        index = self._index(vxlan_name(wanted.vxlan_id))
        self._route.link(
            "set",
            index=index,
            ifalias=owner_of(self._node_id, wanted.network_id),
            mtu=wanted.mtu_bytes,
            master=self._index(bridge_name(wanted.vxlan_id)),
        )
        # Disable flooding before the link is up, so that no frame is ever flooded.
        self._route.brport("set", index=index, **QUIET)
        self._route.link("set", index=index, state="up")

    def _index(self, name: str) -> int:
        """Return an interface's index, or 0 if it does not exist."""
        return next(iter(self._route.link_lookup(ifname=name)), 0)


def _installed(links: dict[str, tuple[int, Link]], found: dict[int, Entries]) -> Installed:
    (of_bridge, bridge), (of_vxlan, vxlan) = (links.get(kind, (0, None)) for kind in ("swb", "swx"))
    return Installed(
        bridge=bridge,
        vxlan=vxlan,
        neighbours=found[of_bridge].neighbours if bridge else {},
        forwarding=frozenset(found[of_vxlan].forwarding if vxlan else ()),
        tunnels=found[of_vxlan].tunnels if vxlan else {},
    )


@contextlib.contextmanager
def _unless_gone() -> Iterator[None]:
    try:
        yield
    except NetlinkError as error:
        if error.code not in GONE:
            raise
