"""Sends full-size ICMP echo requests, to check that a path carries packets of its MTU."""

from __future__ import annotations

import os
import select
import socket
import struct
import time
from collections.abc import Mapping
from typing import Final

ANSWER_S: Final = 1.0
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
    number = int.from_bytes(os.urandom(2))
    request = _request(is_ipv6, number, mtu_bytes)
    took: dict[str, float] = {}
    with socket.socket(family, socket.SOCK_RAW, protocol) as asking:
        began = time.monotonic()
        for address, mark in addresses.items():
            if mark:
                asking.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, mark)
            asking.sendto(request, (address, 0))
        while len(took) < len(addresses):
            left_s = began + ANSWER_S - time.monotonic()
            if left_s <= 0 or not select.select([asking], [], [], left_s)[0]:
                break
            answer, source = asking.recvfrom(1 << 16)
            if not is_ipv6:
                answer = answer[HEAD_BYTES:]
            if _is_reply(answer, is_ipv6, number) and source[0] in addresses:
                took.setdefault(source[0], time.monotonic() - began)
    return took


def _request(is_ipv6: bool, number: int, mtu_bytes: int) -> bytes:
    filled = bytes(mtu_bytes - HEAD.size - (HEAD_BYTES_6 if is_ipv6 else HEAD_BYTES))
    kind = ECHO_REQUEST_6 if is_ipv6 else ECHO_REQUEST
    total = (kind << 8) + number  # all other fields are 0
    checksum = ~((total & 0xFFFF) + (total >> 16)) & 0xFFFF
    return HEAD.pack(kind, 0, checksum, number, 0) + filled


def _is_reply(answer: bytes, is_ipv6: bool, number: int) -> bool:
    if len(answer) < HEAD.size:
        return False
    kind, _, _, told, _ = HEAD.unpack_from(answer)
    return (kind, told) == (ECHO_REPLY_6 if is_ipv6 else ECHO_REPLY, number)
