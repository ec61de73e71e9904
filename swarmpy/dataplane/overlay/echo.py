"""Sends full-size ICMP echo requests, to check that a path carries packets of its MTU."""

import os
import select
import socket
import struct
import time
from collections.abc import Mapping
from typing import Final

TIMEOUT_S: Final = 1.0
HEAD: Final = struct.Struct(">BBHHH")
ECHO_REQUEST, ECHO_REPLY = 8, 0
ECHO_REQUEST_6, ECHO_REPLY_6 = 128, 129
HEAD_BYTES, HEAD_BYTES_6 = 20, 40
"""IP header sizes. A raw socket returns the IPv4 header with each packet, but not the IPv6 one."""


def echo(addresses: Mapping[str, int], mtu_bytes: int) -> dict[str, float]:
    """Return the round-trip time in seconds of each address that replies within a second.

    `addresses` maps addresses of one family to their packet mark, or to 0 for none. Blocks.

    Raises:
        OSError: permission is denied.
    """
    is_ipv6 = any(":" in address for address in addresses)
    family = socket.AF_INET6 if is_ipv6 else socket.AF_INET
    protocol = socket.IPPROTO_ICMPV6 if is_ipv6 else socket.IPPROTO_ICMP
    identifier = int.from_bytes(os.urandom(2))
    request = _request(is_ipv6, identifier, mtu_bytes)
    round_trips: dict[str, float] = {}
    with socket.socket(family, socket.SOCK_RAW, protocol) as sock:
        started_s = time.monotonic()
        for address, mark in addresses.items():
            if mark:
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, mark)
            sock.sendto(request, (address, 0))
        while len(round_trips) < len(addresses):
            left_s = started_s + TIMEOUT_S - time.monotonic()
            if left_s <= 0 or not select.select([sock], [], [], left_s)[0]:
                break
            reply, source = sock.recvfrom(1 << 16)
            if not is_ipv6:
                reply = reply[HEAD_BYTES:]
            if _is_reply(reply, is_ipv6, identifier) and source[0] in addresses:
                round_trips.setdefault(source[0], time.monotonic() - started_s)
    return round_trips


def _request(is_ipv6: bool, identifier: int, mtu_bytes: int) -> bytes:
    padding = bytes(mtu_bytes - HEAD.size - (HEAD_BYTES_6 if is_ipv6 else HEAD_BYTES))
    kind = ECHO_REQUEST_6 if is_ipv6 else ECHO_REQUEST
    total = (kind << 8) + identifier  # all other fields are 0
    checksum = ~((total & 0xFFFF) + (total >> 16)) & 0xFFFF
    return HEAD.pack(kind, 0, checksum, identifier, 0) + padding


def _is_reply(reply: bytes, is_ipv6: bool, identifier: int) -> bool:
    if len(reply) < HEAD.size:
        return False
    kind, _, _, reply_id, _ = HEAD.unpack_from(reply)
    return (kind, reply_id) == (ECHO_REPLY_6 if is_ipv6 else ECHO_REPLY, identifier)
