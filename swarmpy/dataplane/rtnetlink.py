"""Reads and changes links, addresses, routes, routing rules and neighbour entries.

Every node repeats these reads to repair external changes, for which pyroute2 needs too much CPU
and memory. Source: rtnetlink(7), and if_link.h, fib_rules.h and neighbour.h of Linux.
"""

import errno
import socket
import struct
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from enum import IntEnum
from functools import lru_cache
from types import MappingProxyType
from typing import Final, NamedTuple, Self

from swarmpy.dataplane.netlink import (
    F_CREATE,
    F_EXCLUSIVE,
    F_REPLACE,
    NESTED,
    ROUTE,
    Message,
    Netlink,
    attribute,
    attributes,
)

RTM_NEWLINK, RTM_DELLINK, RTM_GETLINK, RTM_SETLINK = 16, 17, 18, 19
RTM_NEWADDR, RTM_DELADDR, RTM_GETADDR = 20, 21, 22
RTM_NEWROUTE, RTM_DELROUTE, RTM_GETROUTE = 24, 25, 26
RTM_NEWNEIGH, RTM_DELNEIGH, RTM_GETNEIGH = 28, 29, 30
RTM_NEWRULE, RTM_DELRULE, RTM_GETRULE = 32, 33, 34
RTM_GETNSID: Final = 90
SCOPE_UNIVERSE, SCOPE_LINK, _SCOPE_ANY = 0, 253, 255
TABLE_MAIN, RTPROT_KERNEL = 254, 2
NUD_NOARP, NUD_PERMANENT = 0x40, 0x80
NTF_SELF, NTF_MASTER = 0x02, 0x04
NDA_DST, NDA_LLADDR, NDA_MASTER = 1, 2, 9
NEIGHBOUR: Final = struct.Struct("=B3xiHBx")
"""ndmsg: family, interface index, state, flags."""

_LINK: Final = struct.Struct("=B3xiII")
"""ifinfomsg: family, index, flags, mask of the flags to change."""
_ADDRESS: Final = struct.Struct("=BBBBi")
"""ifaddrmsg: family, prefix length, flags, scope, interface index."""
_ROUTE: Final = struct.Struct("=BBxxBBBBI")
"""rtmsg: family, prefix length, table, protocol, scope, type, flags."""
_RULE: Final = struct.Struct("=B6xBI")
"""fib_rule_hdr: family, action, flags."""
_IFLA_ADDRESS, _IFLA_IFNAME, _IFLA_MTU, _IFLA_MASTER, _IFLA_PROTINFO = 1, 3, 4, 10, 12
_IFLA_LINKINFO, _IFLA_IFALIAS, _IFLA_GROUP, _IFLA_NET_NS_FD, _IFLA_LINK_NETNSID = 18, 20, 27, 28, 37
_INFO_KIND, _INFO_DATA, _INFO_SLAVE_KIND, _INFO_SLAVE_DATA = 1, 2, 4, 5
_VXLAN_ID, _VXLAN_LOCAL, _VXLAN_TTL, _VXLAN_LEARNING = 1, 4, 5, 7
_VXLAN_PORT, _VXLAN_LOCAL6, _VETH_PEER = 15, 17, 1
_BRIDGE_NF_CALLS: Final = (36, 37)
"""IFLA_BR_NF_CALL_IPTABLES and IFLA_BR_NF_CALL_IP6TABLES."""
_IFA_ADDRESS, _IFA_LOCAL = 1, 2
_RTA_DST, _RTA_OIF, _RTA_GATEWAY, _RTA_TABLE = 1, 4, 5, 15
_FRA_GOTO, _FRA_PRIORITY, _FRA_FWMARK, _FRA_TABLE, _FRA_FWMASK = 4, 6, 10, 15, 16
_FRA_PROTOCOL, _ACTION_LOOKUP, _ACTION_GOTO, _ACTION_NOP = 21, 1, 2, 3
_IFF_UP, _IFA_F_NODAD, _RTNH_F_ONLINK, _FIB_RULE_INVERT = 1, 2, 4, 2
_RTPROT_STATIC, _RTN_UNICAST = 4, 1
_ADD, _REPLACE = F_CREATE | F_EXCLUSIVE, F_CREATE | F_REPLACE
_IP_FAMILIES: Final = (socket.AF_INET, socket.AF_INET6)


class PortFlag(IntEnum):
    """A setting of a bridge port: IFLA_BRPORT_*."""

    HAIRPIN = 4
    LEARNING = 8
    UNICAST_FLOOD = 9
    MCAST_FLOOD = 27
    BCAST_FLOOD = 30
    NEIGH_SUPPRESS = 32


class Vxlan(NamedTuple):
    """The settings of a VXLAN device that are fixed at its creation."""

    vxlan_id: int
    local: str
    port: int


@dataclass(frozen=True, slots=True)
class Interface:
    index: int
    name: str
    kind: str
    """Such as "bridge" or "veth"; empty for hardware."""
    mac: str
    mtu_bytes: int
    is_up: bool
    alias: str
    group: int
    master: int
    """The index of its bridge, or 0."""
    port_flags: Mapping[PortFlag, bool]
    """Empty unless it is a bridge port."""
    vxlan: Vxlan | None
    has_foreign_link: bool
    """Whether its peer or its socket is in another network namespace."""
    skips_netfilter: bool = False
    """Whether it is a bridge whose own options for `br_netfilter` are off."""


class Address(NamedTuple):
    interface: int
    address: str
    prefix_bits: int
    scope: int

    @property
    def cidr(self) -> str:
        return f"{self.address}/{self.prefix_bits}"


class Rule(NamedTuple):
    """A routing rule. Without `table` and `goto` it does nothing."""

    priority: int
    mark: int = 0
    mask: int = 0
    table: int = 0
    goto: int = 0
    is_inverted: bool = False
    protocol: int = 0


class Rtnetlink(Netlink):
    """A socket in the thread's current network namespace. Every method may raise OSError."""

    def __init__(self) -> None:
        super().__init__(ROUTE)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _change(self, kind: int, flags: int, body: bytes) -> None:
        self.execute([Message(kind, flags, body)])

    # Links

    def links(self) -> list[Interface]:
        return list(map(_interface, self.snapshot(Message(RTM_GETLINK, 0, _link()))))

    def links_named(self, prefix: str) -> list[Interface]:
        """Return the interfaces whose names start with `prefix`. Few others are parsed."""
        bodies, text = self.snapshot(Message(RTM_GETLINK, 0, _link())), prefix.encode()
        candidates = (_interface(body) for body in bodies if text in body)
        return [link for link in candidates if link.name.startswith(prefix)]

    def link(self, key: int | str) -> Interface | None:
        """Return the interface with this index or name, if it exists."""
        body = _link(key) if isinstance(key, int) else _link() + _string(_IFLA_IFNAME, key)
        try:
            return _interface(self.request(Message(RTM_GETLINK, 0, body)))
        except OSError as error:
            if error.errno != errno.ENODEV:
                raise
            return None

    def existing_link(self, key: int | str) -> Interface:
        """Like `link`, but raises OSError if the interface does not exist."""
        if found := self.link(key):
            return found
        raise OSError(errno.ENODEV, f"interface {key} does not exist")

    def add_link(self, name: str, kind: str, options: bytes = b"", settings: bytes = b"") -> None:
        """`options` is from `vxlan_options` or `veth_options`; `settings` from `link_settings`."""
        info = _string(_INFO_KIND, kind) + (attribute(_INFO_DATA, options) if options else b"")
        body = _link() + _string(_IFLA_IFNAME, name) + settings + attribute(_IFLA_LINKINFO, info)
        self._change(RTM_NEWLINK, _ADD, body)

    def set_link(self, index: int, settings: bytes = b"", *, up: bool = False) -> None:
        """Apply `link_settings`. Without `up`, the link's state is unchanged."""
        self._change(RTM_SETLINK, 0, _link(index, flags=_IFF_UP if up else 0) + settings)

    def filter_bridge(self, bridge: Interface) -> None:
        """Make `br_netfilter` handle a bridge's frames, whatever its sysctls are."""
        if bridge.skips_netfilter:
            data = b"".join(attribute(option, b"\1") for option in _BRIDGE_NF_CALLS)
            info = _string(_INFO_KIND, "bridge") + attribute(_INFO_DATA, data)
            self._change(RTM_NEWLINK, 0, _link(bridge.index) + attribute(_IFLA_LINKINFO, info))

    def set_port_flags(self, index: int, flags: Mapping[PortFlag, bool]) -> None:
        info = b"".join(attribute(flag, bytes([value])) for flag, value in flags.items())
        body = _link(index, family=socket.AF_BRIDGE) + attribute(_IFLA_PROTINFO | NESTED, info)
        self._change(RTM_SETLINK, 0, body)

    def delete_link(self, name: str) -> None:
        """Delete an interface if it exists."""
        try:
            self._change(RTM_DELLINK, 0, _link() + _string(_IFLA_IFNAME, name))
        except OSError as error:
            if error.errno != errno.ENODEV:
                raise

    # Addresses

    def addresses(self, family: int = socket.AF_UNSPEC) -> list[Address]:
        found = []
        for body in self.snapshot(Message(RTM_GETADDR, 0, _ADDRESS.pack(family, 0, 0, 0, 0))):
            its_family, prefix_bits, _, scope, index = _ADDRESS.unpack_from(body)
            if its_family in _IP_FAMILIES and family in {socket.AF_UNSPEC, its_family}:
                attrs = attributes(body[_ADDRESS.size :])
                # On a point-to-point link, IFA_ADDRESS is the peer's address.
                local = attrs.get(_IFA_LOCAL) or attrs[_IFA_ADDRESS]
                found.append(Address(index, ip_text(local), prefix_bits, scope))
        return found

    def mtu_of(self, address: str) -> int | None:
        """Return the MTU of the interface that has an address, or None if there is none."""
        for entry in self.addresses(_family(address)):
            if entry.address == address and (link := self.link(entry.interface)):
                return link.mtu_bytes
        return None

    def set_address(
        self, index: int, cidr: str, scope: int = SCOPE_UNIVERSE, *, detect_duplicates: bool = True
    ) -> None:
        flags = 0 if detect_duplicates or ":" not in cidr else _IFA_F_NODAD
        self._change(RTM_NEWADDR, _REPLACE, _address(index, cidr, flags, scope))

    def delete_address(self, index: int, cidr: str) -> None:
        self._change(RTM_DELADDR, 0, _address(index, cidr, 0, SCOPE_UNIVERSE))

    # Routes and rules

    def main_routes(self) -> Iterator[tuple[int, str]]:
        """Yield the interface index and CIDR of the main table's unicast routes, except defaults.

        The index is 0 for a route with several next hops.
        """
        for body in self.dump(Message(RTM_GETROUTE, 0, bytes(_ROUTE.size))):
            family, prefix_bits, table, _, _, kind, _ = _ROUTE.unpack_from(body)
            if family in _IP_FAMILIES and (table, kind) == (TABLE_MAIN, _RTN_UNICAST):
                attrs = attributes(body[_ROUTE.size :])
                if destination := attrs.get(_RTA_DST):
                    yield _number(attrs, _RTA_OIF), f"{ip_text(destination)}/{prefix_bits}"

    def set_route(self, cidr: str, index: int, gateway: str = "", table: int = TABLE_MAIN) -> None:
        """Add or replace a route through an interface. A gateway is taken to be on the link."""
        destination, _, prefix_bits = cidr.partition("/")
        scope, flags = (SCOPE_UNIVERSE, _RTNH_F_ONLINK) if gateway else (SCOPE_LINK, 0)
        header = _ROUTE.pack(
            _family(cidr), int(prefix_bits), 0, _RTPROT_STATIC, scope, _RTN_UNICAST, flags
        )
        body = header + _u32(_RTA_TABLE, table) + _ip(_RTA_DST, destination) + _u32(_RTA_OIF, index)
        self._change(
            RTM_NEWROUTE, _REPLACE, body + (_ip(_RTA_GATEWAY, gateway) if gateway else b"")
        )

    def delete_default_route(self, table: int, family: int = socket.AF_INET) -> None:
        """Delete a table's default route if it has one."""
        body = _ROUTE.pack(family, 0, 0, 0, _SCOPE_ANY, 0, 0) + _u32(_RTA_TABLE, table)
        self.execute([Message(RTM_DELROUTE, 0, body)], missing_ok=True)

    def rules(self, family: int = socket.AF_INET) -> list[Rule]:
        found = []
        for body in self.snapshot(Message(RTM_GETRULE, 0, _RULE.pack(family, 0, 0))):
            attrs, (_, _, flags) = attributes(body[_RULE.size :]), _RULE.unpack_from(body)
            kinds = _FRA_PRIORITY, _FRA_FWMARK, _FRA_FWMASK, _FRA_TABLE, _FRA_GOTO
            priority, mark, mask, table, goto = (_number(attrs, kind) for kind in kinds)
            is_inverted, (protocol,) = bool(flags & _FIB_RULE_INVERT), attrs.get(_FRA_PROTOCOL, [0])
            found.append(Rule(priority, mark, mask, table, goto, is_inverted, protocol))
        return found

    def add_rule(self, rule: Rule, family: int = socket.AF_INET) -> None:
        self._change(RTM_NEWRULE, _ADD, _rule(rule, family))

    def delete_rule(self, rule: Rule, family: int = socket.AF_INET) -> None:
        """Delete a rule if it exists."""
        self.execute([Message(RTM_DELRULE, 0, _rule(rule, family))], missing_ok=True)

    # Neighbours

    def permanent_neighbours(self, index: int, family: int = socket.AF_INET) -> dict[str, str]:
        """Return IP address -> MAC address for an interface."""
        found = {}
        for body in self.dump(Message(RTM_GETNEIGH, 0, NEIGHBOUR.pack(family, 0, 0, 0))):
            _, its_index, state, _ = NEIGHBOUR.unpack_from(body)
            if its_index == index and state & NUD_PERMANENT:
                attrs = attributes(body[NEIGHBOUR.size :])
                found[ip_text(attrs[NDA_DST])] = attrs.get(NDA_LLADDR, b"").hex(":")
        return found


def link_settings(
    *,
    mac: str = "",
    mtu_bytes: int | None = None,
    alias: str = "",
    group: int | None = None,
    master: int | None = None,
    netns_fd: int | None = None,
) -> bytes:
    """Encode the settings that are given. `netns_fd` moves the link to that namespace."""
    numbers = {
        _IFLA_MTU: mtu_bytes,
        _IFLA_GROUP: group,
        _IFLA_MASTER: master,
        _IFLA_NET_NS_FD: netns_fd,
    }
    encoded = [_u32(kind, value) for kind, value in numbers.items() if value is not None]
    if mac:
        encoded.append(attribute(_IFLA_ADDRESS, _mac_bytes(mac)))
    if alias:
        encoded.append(_string(_IFLA_IFALIAS, alias))
    return b"".join(encoded)


def vxlan_options(vxlan: Vxlan, ttl: int = 0) -> bytes:
    """Encode a VXLAN device that does not learn addresses. A `ttl` of 0 is the host's default."""
    local = _VXLAN_LOCAL6 if ":" in vxlan.local else _VXLAN_LOCAL
    return (
        _u32(_VXLAN_ID, vxlan.vxlan_id)
        + attribute(_VXLAN_PORT, vxlan.port.to_bytes(2, "big"))
        + attribute(_VXLAN_LEARNING, b"\0")
        + attribute(_VXLAN_TTL, bytes([ttl]))
        + (_ip(local, vxlan.local) if vxlan.local else b"")
    )


def veth_options(peer_name: str, peer_settings: bytes) -> bytes:
    return attribute(_VETH_PEER, _link() + _string(_IFLA_IFNAME, peer_name) + peer_settings)


def neighbour_entry(index: int, address: str, mac: str = "") -> bytes:
    """Encode a permanent neighbour entry, for RTM_NEWNEIGH or RTM_DELNEIGH."""
    body = NEIGHBOUR.pack(_family(address), index, NUD_PERMANENT, 0) + _ip(NDA_DST, address)
    return body + attribute(NDA_LLADDR, _mac_bytes(mac)) if mac else body


def fdb_entry(index: int, mac: str, state: int, flags: int, remote: str = "") -> bytes:
    """Encode a forwarding entry, for RTM_NEWNEIGH or RTM_DELNEIGH. `remote` is a VXLAN peer."""
    header = NEIGHBOUR.pack(socket.AF_BRIDGE, index, state, flags)
    body = header + attribute(NDA_LLADDR, _mac_bytes(mac))
    return body + _ip(NDA_DST, remote) if remote else body


def ip_text(packed: bytes) -> str:
    return socket.inet_ntop(socket.AF_INET if len(packed) == 4 else socket.AF_INET6, packed)


def _interface(body: bytes) -> Interface:
    _, index, flags, _ = _LINK.unpack_from(body)
    attrs = attributes(body[_LINK.size :])
    info = attributes(attrs.get(_IFLA_LINKINFO, b""))
    kind, is_port = _text(info, _INFO_KIND), _text(info, _INFO_SLAVE_KIND) == "bridge"
    bridge = attributes(info.get(_INFO_DATA, b"")) if kind == "bridge" else {}
    return Interface(
        index=index,
        name=_text(attrs, _IFLA_IFNAME),
        kind=kind,
        mac=attrs.get(_IFLA_ADDRESS, b"").hex(":"),
        mtu_bytes=_number(attrs, _IFLA_MTU),
        is_up=bool(flags & _IFF_UP),
        alias=_text(attrs, _IFLA_IFALIAS),
        group=_number(attrs, _IFLA_GROUP),
        master=_number(attrs, _IFLA_MASTER),
        port_flags=_port_flags(info.get(_INFO_SLAVE_DATA, b"") if is_port else b""),
        vxlan=_vxlan(attributes(info[_INFO_DATA])) if kind == "vxlan" else None,
        has_foreign_link=_IFLA_LINK_NETNSID in attrs,
        skips_netfilter=b"\0" in map(bridge.get, _BRIDGE_NF_CALLS),
    )


@lru_cache(maxsize=512)
def _port_flags(data: bytes) -> Mapping[PortFlag, bool]:
    """The data of a port has no counters, so it rarely changes between two reads."""
    port = attributes(data)
    return MappingProxyType({flag: any(port[flag]) for flag in PortFlag if flag in port})


def _vxlan(data: Mapping[int, bytes]) -> Vxlan:
    local = data.get(_VXLAN_LOCAL) or data.get(_VXLAN_LOCAL6)
    port = int.from_bytes(data[_VXLAN_PORT], "big")
    return Vxlan(_number(data, _VXLAN_ID), ip_text(local) if local else "", port)


def _link(index: int = 0, *, flags: int = 0, family: int = socket.AF_UNSPEC) -> bytes:
    return _LINK.pack(family, index, flags, flags)


def _address(index: int, cidr: str, flags: int, scope: int) -> bytes:
    address, _, prefix_bits = cidr.partition("/")
    header = _ADDRESS.pack(_family(cidr), int(prefix_bits), flags, scope, index)
    return header + _ip(_IFA_LOCAL, address) + _ip(_IFA_ADDRESS, address)


def _rule(rule: Rule, family: int) -> bytes:
    action = _ACTION_LOOKUP if rule.table else _ACTION_GOTO if rule.goto else _ACTION_NOP
    header = _RULE.pack(family, action, _FIB_RULE_INVERT if rule.is_inverted else 0)
    header += attribute(_FRA_PROTOCOL, bytes([rule.protocol]))
    numbers = {
        _FRA_PRIORITY: rule.priority,
        _FRA_FWMARK: rule.mark,
        _FRA_FWMASK: rule.mask,
        _FRA_TABLE: rule.table,
        _FRA_GOTO: rule.goto,
    }
    return header + b"".join(_u32(kind, value) for kind, value in numbers.items() if value)


def _family(address: str) -> int:
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def _ip(kind: int, address: str) -> bytes:
    return attribute(kind, socket.inet_pton(_family(address), address))


def _u32(kind: int, value: int) -> bytes:
    return attribute(kind, struct.pack("=I", value))


def _string(kind: int, value: str) -> bytes:
    return attribute(kind, value.encode() + b"\0")


def _mac_bytes(text: str) -> bytes:
    return bytes.fromhex(text.replace(":", ""))


def _number(attrs: Mapping[int, bytes], kind: int) -> int:
    return int(struct.unpack("=I", attrs[kind])[0]) if kind in attrs else 0


def _text(attrs: Mapping[int, bytes], kind: int) -> str:
    return attrs.get(kind, b"").rstrip(b"\0").decode(errors="replace")
