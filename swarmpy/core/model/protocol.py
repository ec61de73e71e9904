"""The transport protocols that a port can be of, and what people call them."""

from __future__ import annotations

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
"""By their words, which are the field's own: of /etc/protocols, Compose and nft."""
NUMBERS: Final[Mapping[str, int]] = {TCP: 6, UDP: 17, SCTP: 132}
"""Of packets and sockets. Source: IANA, Protocol Numbers."""
OF_NUMBER: Final[Mapping[int, str]] = {number: word for word, number in NUMBERS.items()}
KNOWN: Final = "tcp, udp or sctp"
"""For messages about others."""

_WORDS: Final[Mapping[int, str]] = {number: word for word, number in PROTOCOLS.items()}


def protocol_word(protocol: int) -> str:
    """Return what people call a protocol: "tcp". One that nobody has checked is that, too."""
    return _WORDS.get(protocol, TCP)
