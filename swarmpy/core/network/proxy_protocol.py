"""Encodes and parses PROXY protocol headers, which pass the client's address to a backend.

Source: https://www.haproxy.org/download/3.0/doc/proxy-protocol.txt
"""

import struct
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final

from swarmpy.core.routes.errors import MalformedMessage

SIGNATURE: Final = b"\r\n\r\n\0\r\nQUIT\n"
_HEAD: Final = struct.Struct(">12sBBH")
_PORTS: Final = struct.Struct(">HH")
_VERSION_2: Final = 0x20
_PROXY: Final = 1
_TCP4: Final = 0x11
_TCP6: Final = 0x21
_TEXT_MAX_BYTES: Final = 107
"""Maximum length of a version 1 header, including its line break."""
_REST_MAX_BYTES: Final = 4096


def encode_proxy_header(client: str, client_port: int, port: int) -> bytes:
    """Return a version 2 header for a client that connected to a port of this node.

    The destination address is left unspecified: it is the node's, which is of no use to a task.
    """
    address = ip_address(client)
    family, unspecified = (_TCP4, bytes(4)) if address.version == 4 else (_TCP6, bytes(16))
    rest = address.packed + unspecified + _PORTS.pack(client_port, port)
    return _HEAD.pack(SIGNATURE, _VERSION_2 | _PROXY, family, len(rest)) + rest


def parse_proxy_header(data: bytes) -> tuple[str, int, int] | None:
    """Return the client's address and port and the header's length, or None if incomplete.

    The address is empty for a connection made by the proxy itself. Raises Malformed.
    """
    if data[: len(SIGNATURE)] == SIGNATURE[: len(data)]:
        return _parse_version_2(data) if len(data) >= _HEAD.size else None
    if data[:6] != b"PROXY "[: len(data)]:
        raise MalformedMessage("missing PROXY header")
    end = data.find(b"\r\n")
    if end < 0:
        if len(data) >= _TEXT_MAX_BYTES:
            raise MalformedMessage("the PROXY header is too long")
        return None
    fields = data[:end].decode("latin-1").split(" ")
    if fields[1] == "UNKNOWN":
        return "", 0, end + 2
    try:
        _, _, client, _, port, _ = fields
        _PORTS.pack(int(port), 0)  # raises if the port is out of range
        return str(ip_address(client.partition("%")[0])), int(port), end + 2
    except ValueError, struct.error:
        raise MalformedMessage("invalid address in the PROXY header") from None


def _parse_version_2(data: bytes) -> tuple[str, int, int] | None:
    _, command, family, size = _HEAD.unpack_from(data)
    end = _HEAD.size + size
    if command & 0xF0 != _VERSION_2 or size > _REST_MAX_BYTES:
        raise MalformedMessage("unsupported PROXY header version or length")
    if len(data) < end:
        return None
    rest = data[_HEAD.size : end]
    if not command & 0x0F:
        return "", 0, end
    if family == _TCP4 and size >= 12:
        return str(IPv4Address(rest[:4])), _PORTS.unpack_from(rest, 8)[0], end
    if family == _TCP6 and size >= 36:
        return str(IPv6Address(rest[:16])), _PORTS.unpack_from(rest, 32)[0], end
    return "", 0, end
