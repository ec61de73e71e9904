"""The transport protocols that a port can use, with their names and numbers."""

from collections.abc import Mapping
from typing import Final

from swarmpy.pb.types_pb2 import PROTOCOL_SCTP, PROTOCOL_TCP, PROTOCOL_UDP, Protocol

TCP: Final = "tcp"
UDP: Final = "udp"
SCTP: Final = "sctp"
PROTOCOLS: Final[Mapping[str, Protocol.ValueType]] = {
    TCP: PROTOCOL_TCP,
    UDP: PROTOCOL_UDP,
    SCTP: PROTOCOL_SCTP,
}
"""Keyed by the names that /etc/protocols, Compose and nft use."""
NUMBERS: Final[Mapping[str, int]] = {TCP: 6, UDP: 17, SCTP: 132}
"""IP protocol numbers. Source: IANA, Protocol Numbers."""
PROTOCOL_BY_NUMBER: Final[Mapping[int, str]] = {number: word for word, number in NUMBERS.items()}
SUPPORTED_PROTOCOLS_TEXT: Final = "tcp, udp or sctp"
"""The supported protocols, for error messages."""

_NAMES: Final[Mapping[int, str]] = {number: word for word, number in PROTOCOLS.items()}


def format_protocol(protocol: int) -> str:
    """Return a protocol's name, such as "tcp". Unknown values default to "tcp"."""
    return _NAMES.get(protocol, TCP)
