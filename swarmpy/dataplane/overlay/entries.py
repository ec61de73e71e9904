"""Reads and encodes an overlay's neighbour and FDB entries: three for each remote address."""

import socket
from collections.abc import Iterator, Mapping
from ipaddress import IPv6Address
from typing import NamedTuple

from swarmpy.core.network.overlay import mac_of
from swarmpy.dataplane.netlink import (
    F_CREATE,
    F_REPLACE,
    Message,
    Netlink,
    attributes,
)
from swarmpy.dataplane.overlay.diff import AddPeer, RemovePeer
from swarmpy.dataplane.rtnetlink import (
    NDA_DST,
    NDA_LLADDR,
    NDA_MASTER,
    NEIGHBOUR,
    NTF_MASTER,
    NTF_SELF,
    NUD_NOARP,
    NUD_PERMANENT,
    RTM_DELNEIGH,
    RTM_GETNEIGH,
    RTM_NEWNEIGH,
    fdb_entry,
    neighbour_entry,
)


class Entries(NamedTuple):
    """The entries of one interface, as in `InstalledOverlay`."""

    neighbours: dict[str, str]
    forwarding: set[str]
    tunnels: dict[str, str]


def read(netlink: Netlink, into: Mapping[int, Entries]) -> None:
    """Fill in the entries of the interfaces in `into`, keyed by index. Raises OSError."""
    for family in (socket.AF_UNSPEC, socket.AF_BRIDGE):
        for body in netlink.dump(Message(RTM_GETNEIGH, 0, NEIGHBOUR.pack(family, 0, 0, 0))):
            _, index, state, _ = NEIGHBOUR.unpack_from(body)
            if index not in into:
                continue
            attrs = attributes(body[NEIGHBOUR.size :])
            mac, destination = attrs.get(NDA_LLADDR, b"").hex(":"), attrs.get(NDA_DST)
            if destination and family == socket.AF_BRIDGE:
                into[index].tunnels[mac] = _text(destination)
            elif destination and state & NUD_PERMANENT:
                into[index].neighbours[_text(destination)] = mac
            elif NDA_MASTER in attrs and state == NUD_NOARP:
                into[index].forwarding.add(mac)


def additions(peer: AddPeer, bridge: int, vxlan: int) -> Iterator[Message]:
    """Yield the messages that add a peer's entries to the interfaces with these indexes.

    The bridge's FDB entry is not `PERMANENT`. That would mark the address as local, and the bridge
    would consume the frames.
    """
    mac = mac_of(peer.address)
    for body in (
        fdb_entry(vxlan, mac, NUD_PERMANENT | NUD_NOARP, NTF_SELF, peer.node),
        fdb_entry(vxlan, mac, NUD_NOARP, NTF_MASTER),
        *(neighbour_entry(bridge, ip, mac) for ip in (peer.address, peer.ipv6) if ip),
    ):
        yield Message(RTM_NEWNEIGH, F_CREATE | F_REPLACE, body)


def removals(peer: RemovePeer, bridge: int, vxlan: int) -> Iterator[Message]:
    """Yield the messages that remove a peer's entries."""
    if peer.address:
        yield Message(RTM_DELNEIGH, 0, neighbour_entry(bridge, peer.address))
    for flags in (NTF_SELF, NTF_MASTER):
        yield Message(RTM_DELNEIGH, 0, fdb_entry(vxlan, peer.mac, NUD_NOARP, flags))


def _text(address: bytes) -> str:
    return socket.inet_ntoa(address) if len(address) == 4 else str(IPv6Address(address))
