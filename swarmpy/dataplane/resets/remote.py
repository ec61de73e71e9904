"""Resets the connections that this host forwards for clients on other machines. All calls block.

A client accepts a reset only with the sequence number that it expects next, which conntrack does
not report. The client states it in its response to an unexpected SYN (RFC 5961, 4.2):

    node ── SYN-ACK ──▶ client ── ACK n ──▶ node ── RST n ──▶ client

Conntrack creates no entry for a SYN-ACK or a reset, so both leave the host untranslated.
"""

import socket
import struct
import time
from collections.abc import Collection, Iterable
from contextlib import suppress
from typing import Final

from swarmpy.dataplane.nftables.conntrack import Translated

ATTEMPTS: Final = 3
RESPONSE_S: Final = 0.6
"""Linux sends at most one such response in 0.5 s on a connection."""

_SYN, _RST, _ACK = 0x02, 0x04, 0x10
_ETH_P_ALL, _ETH_P_IP, _SO_RCVBUFFORCE = 3, 0x0800, 33
_BUFFER_BYTES: Final = 16 << 20
_HEADERS_BYTES: Final = 80
_IP: Final = struct.Struct("!B7xBB2x8s")
"""The version and header length, TTL, protocol and both addresses. The kernel adds the rest."""
_TCP: Final = struct.Struct("!HHIIBB2xH2x")
"""Both ports, the sequence and acknowledgement numbers, the header length, flags and checksum."""


def reset_clients(dead: Collection[Translated], doubtful: Iterable[Translated]) -> int:
    """Reset the `dead` connections, and return how many clients responded. Raises OSError.

    The `doubtful` ones only get the first segment. The client's response then reaches the present
    owner of the backend address, which resets the connection unless it is its own.
    """
    waiting = {_key(one): one for one in dead}
    with (
        socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW) as sender,
        socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(_ETH_P_ALL)) as receiver,
    ):
        with suppress(PermissionError):  # in a user namespace
            receiver.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _BUFFER_BYTES)
        for connection in doubtful:
            _send(sender, connection, _SYN | _ACK)
        for _ in range(ATTEMPTS):
            for connection in waiting.values():
                _send(sender, connection, _SYN | _ACK)
            deadline_s = time.monotonic() + RESPONSE_S
            while waiting and (left_s := deadline_s - time.monotonic()) > 0:
                key, expected = _receive(receiver, left_s)
                if key in waiting:
                    _send(sender, waiting.pop(key), _RST, expected)
    return len(dead) - len(waiting)


def _key(connection: Translated) -> bytes:
    """Return the addresses and ports as they are in the client's packets."""
    client, frontend = connection.client, connection.frontend
    addresses = socket.inet_aton(client.address) + socket.inet_aton(frontend.address)
    return addresses + struct.pack("!HH", client.port, frontend.port)


def _receive(receiver: socket.socket, timeout_s: float) -> tuple[bytes, int]:
    """Return the next packet's key and acknowledgement number. The key is empty if it has none."""
    receiver.settimeout(timeout_s)
    with suppress(TimeoutError, struct.error):
        packet, (_, ethertype, *_) = receiver.recvfrom(_HEADERS_BYTES)
        first, _, protocol, addresses = _IP.unpack_from(packet)
        segment = packet[(first & 0xF) * 4 :]
        _, _, _, acknowledged, _, flags, _ = _TCP.unpack_from(segment)
        if (ethertype, protocol) == (_ETH_P_IP, socket.IPPROTO_TCP) and flags & _ACK:
            return addresses + segment[:4], acknowledged
    return b"", 0


def _send(sender: socket.socket, connection: Translated, flags: int, sequence: int = 0) -> None:
    """Send an empty segment to the client, from the address and port that it connected to."""
    client, frontend = connection.client, connection.frontend
    addresses = socket.inet_aton(frontend.address) + socket.inet_aton(client.address)
    fields = (frontend.port, client.port, sequence, 0, _TCP.size // 4 << 4, flags)
    summed = addresses + struct.pack("!HH", socket.IPPROTO_TCP, _TCP.size) + _TCP.pack(*fields, 0)
    checksum = -int.from_bytes(summed) % 0xFFFF  # the complement of the one's complement sum
    packet = _IP.pack(0x45, 64, socket.IPPROTO_TCP, addresses) + _TCP.pack(*fields, checksum)
    with suppress(OSError):  # there is no route to this client, or a firewall drops the packet
        sender.sendto(packet, socket.MSG_DONTWAIT, (client.address, 0))
