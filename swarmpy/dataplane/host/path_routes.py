"""Host routes that limit the packet size to nodes with a reduced path MTU. Everything blocks.

The kernel treats such a route like an ICMP "fragmentation needed" message, which may never arrive:
the host's TCP connections send smaller segments, and VXLAN devices report the limit to containers.
The routes have their own table, which probes bypass. Without reduced paths, nothing is installed.
Source: rtnetlink(7).
"""

import errno
import fcntl
import socket
import struct
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Final

from swarmpy.dataplane.host.routing_rules import replace_rules
from swarmpy.dataplane.netlink import F_CREATE, F_REPLACE, Message, Netlink, attribute, attributes
from swarmpy.dataplane.nftables.skeleton import NODE_BITS
from swarmpy.dataplane.rtnetlink import Rtnetlink, Rule

TABLE: Final = 0x53500
PROBE_MARK: Final = 0x10000000
"""The packet mark with which a probe ignores these routes."""
RULE: Final = Rule(9, mask=PROBE_MARK | NODE_BITS, table=TABLE)
"""After those of the tunnels. It also ignores a VPN's own packets, which have low mark bits."""

_PROTOCOL: Final = 83
_NEW_ROUTE, _DELETE_ROUTE, _GET_ROUTE = 24, 25, 26
_DST, _OIF, _GATEWAY, _PREFSRC, _METRICS, _TABLE, _MARK, _VIA = 1, 4, 5, 7, 8, 15, 16, 18
_MTU, _ADVMSS = 2, 8
_UNICAST, _ONLINK, _SIOCGIFMTU = 1, 0x4, 0x8921
_HEADER: Final = struct.Struct("=BBBBBBBBI")
_U32: Final = struct.Struct("=I")
_FAMILIES: Final = {4: socket.AF_INET, 6: socket.AF_INET6}


@dataclass(frozen=True, slots=True)
class _Route:
    next_hop: tuple[tuple[int, bytes], ...]
    """The netlink attributes that select the interface, the gateway and the source address."""
    mtu_bytes: int


def reduced_paths() -> dict[str, int]:
    """Return the installed limits by address. Raises OSError."""
    with _netlink() as netlink:
        return {address: route.mtu_bytes for address, route in _installed(netlink).items()}


def limited(mtu_bytes: int, overhead_bytes: int = 0) -> int:
    """Return `mtu_bytes`, or less if such a packet and its overhead do not fit a path to a node."""
    with suppress(OSError):
        return min([mtu_bytes, *(path - overhead_bytes for path in reduced_paths().values())])
    return mtu_bytes


def interface_mtu(address: str) -> int:
    """Return the MTU of the interface that leads to an address. Raises OSError."""
    with _netlink() as netlink:
        return _normal_route(netlink, address).mtu_bytes


def set_reduced_paths(limits: Mapping[str, int]) -> None:
    """Install exactly these limits, following the host's current routes. Raises OSError."""
    with _netlink() as netlink:
        installed = _installed(netlink)
        removed = set(installed)
        for address, mtu_bytes in limits.items():
            try:
                normal = _normal_route(netlink, address)
            except OSError:  # the host has no route to it at the moment
                continue
            removed.discard(address)
            if installed.get(address) != _Route(normal.next_hop, mtu_bytes):
                netlink.execute([_addition(address, normal, mtu_bytes)])
        netlink.execute((Message(_DELETE_ROUTE, 0, _route(a)) for a in removed), missing_ok=True)
        needed = _families(limits)
        for family in needed | _families(installed):
            rules = [RULE] if family in needed else []
            replace_rules(netlink, lambda rule: rule.table == TABLE, rules, family)


@contextmanager
def _netlink() -> Iterator[Rtnetlink]:
    with Rtnetlink() as netlink:
        netlink.filter_dumps()
        yield netlink


def _families(addresses: Iterable[str]) -> set[int]:
    return {_FAMILIES[ip_address(address).version] for address in addresses}


def _installed(netlink: Netlink) -> dict[str, _Route]:
    found, table = {}, _U32.pack(TABLE)
    try:
        request = Message(_GET_ROUTE, 0, bytes(_HEADER.size) + attribute(_TABLE, table))
        bodies = list(netlink.dump(request))
    except OSError as error:
        if error.errno != errno.ENOENT:  # the table does not exist
            raise
        return {}
    for body in bodies:
        route = attributes(body[_HEADER.size :])
        mtu = attributes(route.get(_METRICS, b"")).get(_MTU)
        if route.get(_TABLE) == table and _DST in route and mtu:
            found[str(ip_address(route[_DST]))] = _Route(_next_hop(route), *_U32.unpack(mtu))
    return found


def marked_route_interface(netlink: Netlink, address: str, mark: int) -> int:
    """Return the index of the interface that a packet with this mark leaves by. Raises OSError."""
    return int(*_U32.unpack(_look_up(netlink, address, mark)[_OIF]))


def _look_up(netlink: Netlink, address: str, mark: int) -> Mapping[int, bytes]:
    parsed = ip_address(address)
    request = _HEADER.pack(_FAMILIES[parsed.version], parsed.max_prefixlen, *bytes(7))
    request += attribute(_DST, parsed.packed) + attribute(_MARK, _U32.pack(mark))
    return attributes(netlink.request(Message(_GET_ROUTE, 0, request))[_HEADER.size :])


def _normal_route(netlink: Netlink, address: str) -> _Route:
    """Return the route that applies without ours, with the MTU of its interface."""
    route = _look_up(netlink, address, PROBE_MARK)
    name = socket.if_indextoname(*_U32.unpack(route[_OIF]))
    with socket.socket(type=socket.SOCK_DGRAM) as sock:
        reply = fcntl.ioctl(sock, _SIOCGIFMTU, struct.pack("40s", name.encode()))
    return _Route(_next_hop(route), *_U32.unpack_from(reply, 16))


def _next_hop(route: Mapping[int, bytes]) -> tuple[tuple[int, bytes], ...]:
    return tuple((kind, route[kind]) for kind in (_OIF, _GATEWAY, _VIA, _PREFSRC) if kind in route)


def _addition(address: str, normal: _Route, mtu_bytes: int) -> Message:
    # The advertised MSS stays as it was, so that the other node can measure its own direction.
    mss = normal.mtu_bytes - (60 if ":" in address else 40)
    metrics = attribute(_MTU, _U32.pack(mtu_bytes)) + attribute(_ADVMSS, _U32.pack(mss))
    is_onlink = ":" not in address and _GATEWAY in dict(normal.next_hop)
    body = _route(address, _ONLINK if is_onlink else 0) + attribute(_METRICS, metrics)
    body += b"".join(attribute(*item) for item in normal.next_hop)
    return Message(_NEW_ROUTE, F_CREATE | F_REPLACE, body)


def _route(address: str, flags: int = 0) -> bytes:
    parsed = ip_address(address)
    family, bits = _FAMILIES[parsed.version], parsed.max_prefixlen
    header = _HEADER.pack(family, bits, 0, 0, 0, _PROTOCOL, 0, _UNICAST, flags)
    return header + attribute(_TABLE, _U32.pack(TABLE)) + attribute(_DST, parsed.packed)
