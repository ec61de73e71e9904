"""Reads and encodes an overlay's neighbour and FDB entries: three for each remote address.

There can be tens of thousands, which is too many for pyroute2.
Source: rtnetlink(7), linux/neighbour.h.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Iterator, Mapping
from ipaddress import IPv6Address
from typing import Final, NamedTuple

from pyroute2.netlink.rtnl import RTM_DELNEIGH, RTM_GETNEIGH, RTM_NEWNEIGH
from pyroute2.netlink.rtnl.ndmsg import NTF_MASTER, NTF_SELF, NUD_NOARP, NUD_PERMANENT

from swarmpy.core.network.overlay import mac_of
from swarmpy.dataplane.mesh.ports import family_of
from swarmpy.dataplane.nftables.netlink import (
    F_CREATE,
    F_REPLACE,
    Message,
    Netlink,
    attribute,
    attributes,
)
from swarmpy.dataplane.overlay.diff import AddPeer, RemovePeer

_HEADER: Final = struct.Struct("=B3xiHBx")
_DESTINATION, _MAC, _MASTER = 1, 2, 9


class Entries(NamedTuple):
    """The entries of one interface, as in `InstalledOverlay`."""

    neighbours: dict[str, str]
    forwarding: set[str]
    tunnels: dict[str, str]


def read(netlink: Netlink, into: Mapping[int, Entries]) -> None:
    """Fill in the entries of the interfaces in `into`, keyed by index. Raises OSError."""
    for family in (socket.AF_UNSPEC, socket.AF_BRIDGE):
        for body in netlink.dump(Message(RTM_GETNEIGH, 0, _HEADER.pack(family, 0, 0, 0))):
            _, index, state, _ = _HEADER.unpack_from(body)
            if index not in into:
                continue
            attrs = attributes(body[_HEADER.size :])
            mac, destination = attrs.get(_MAC, b"").hex(":"), attrs.get(_DESTINATION)
            if destination and family == socket.AF_BRIDGE:
                into[index].tunnels[mac] = _text(destination)
            elif destination and state & NUD_PERMANENT:
                into[index].neighbours[_text(destination)] = mac
            elif _MASTER in attrs and state == NUD_NOARP:
                into[index].forwarding.add(mac)


def additions(peer: AddPeer, bridge: int, vxlan: int) -> Iterator[Message]:
    """Yield the messages that add a peer's entries to the interfaces with these indexes.

    The bridge's FDB entry is not `PERMANENT`. That would mark the address as local, and the bridge
    would consume the frames.
    """
    mac = _mac(mac_of(peer.address))
    for body in (
        _fdb_entry(vxlan, NUD_PERMANENT | NUD_NOARP, NTF_SELF) + _destination(peer.node),
        _fdb_entry(vxlan, NUD_NOARP, NTF_MASTER),
        *(_neighbour(bridge, ip) for ip in (peer.address, peer.ipv6) if ip),
    ):
        yield Message(RTM_NEWNEIGH, F_CREATE | F_REPLACE, body + mac)


def removals(peer: RemovePeer, bridge: int, vxlan: int) -> Iterator[Message]:
    """Yield the messages that remove a peer's entries."""
    if peer.address:
        yield Message(RTM_DELNEIGH, 0, _neighbour(bridge, peer.address))
    for flags in (NTF_SELF, NTF_MASTER):
        yield Message(RTM_DELNEIGH, 0, _fdb_entry(vxlan, NUD_NOARP, flags) + _mac(peer.mac))


def _fdb_entry(index: int, state: int, flags: int) -> bytes:
    return _HEADER.pack(socket.AF_BRIDGE, index, state, flags)


def _neighbour(index: int, address: str) -> bytes:
    return _HEADER.pack(family_of(address), index, NUD_PERMANENT, 0) + _destination(address)


def _destination(address: str) -> bytes:
    return attribute(_DESTINATION, socket.inet_pton(family_of(address), address))


def _mac(text: str) -> bytes:
    return attribute(_MAC, bytes.fromhex(text.replace(":", "")))


def _text(address: bytes) -> str:
    return socket.inet_ntoa(address) if len(address) == 4 else str(IPv6Address(address))
