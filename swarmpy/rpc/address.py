"""Parses and formats "host:port" addresses, and finds the local address towards a host."""

import ipaddress
import socket
from contextlib import suppress
from functools import lru_cache

from swarmpy.errors import InvalidInput

SOCKET_PATH_MAX_BYTES = 107
"""The longest Unix socket path that fits into sockaddr_un."""
IPV6_ADDR_PREFERENCES, IPV6_PREFER_SRC_PUBLIC = 72, 2
"""Linux's socket option that avoids temporary addresses, which expire (RFC 5014)."""


def split_address(address: str) -> tuple[str, int]:
    """Return the host and port. An IPv6 host must be in brackets: "[::1]:4242".

    Raises:
        InvalidInput: the address is malformed.
    """
    host, colon, port = address.rpartition(":")
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    elif ":" in host:
        host = ""
    if not colon or not host or not port.isdecimal() or int(port) > 65535:
        raise InvalidInput(
            f"invalid address {address!r}", remedy='use "host:port" or "[ipv6]:port"'
        )
    return host, int(port)


def join_address(host: str, port: int) -> str:
    """Return "host:port", with brackets where `host` is an IPv6 address."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def source_address(*hosts: str, to_advertise: bool = True) -> str:
    """Return the local address towards the first of these IP addresses that has a route, or "".

    One to advertise is not temporary, loopback or link-local. Nothing is sent.
    """
    for host in hosts:
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
            with suppress(OSError):  # IPv4, or not Linux
                preferred = IPV6_PREFER_SRC_PUBLIC if to_advertise else 0
                probe.setsockopt(socket.IPPROTO_IPV6, IPV6_ADDR_PREFERENCES, preferred)
            probe.connect((host, 9))
            local = ipaddress.ip_address(probe.getsockname()[0])
            is_local = local.is_loopback or local.is_link_local or local.is_unspecified
            if not (to_advertise and is_local):
                return str(local)
    return ""


@lru_cache(maxsize=16_384)
def is_ip_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True
