"""Parses and formats "host:port" addresses."""

from __future__ import annotations

from swarmpy.errors import InvalidInput

SOCKET_PATH_MAX_BYTES = 107
"""The longest Unix socket path that fits into sockaddr_un."""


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
