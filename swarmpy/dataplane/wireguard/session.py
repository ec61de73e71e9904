"""The keys that two nodes share for two minutes, and each packet once.

4 bytes   message type 4
4 bytes   number of the keys, as the receiver has said
8 bytes   number of the packet, from 0; it is the nonce, and never comes again under one key
...       the packet, sealed with ChaCha20-Poly1305; 16 bytes of tag at the end
"""

from __future__ import annotations

import struct
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305

from swarmpy.core.network.replay import ReplayWindow
from swarmpy.dataplane.wireguard.handshake import TRANSPORT, Keys

HEAD: Final = struct.Struct("<IIQ")
NONCE: Final = struct.Struct("<4xQ")
OVERHEAD_BYTES: Final = HEAD.size + 16


class Session:
    """Good from a handshake until it is too old."""

    __slots__ = ("_opener", "_sealer", "_sent", "_theirs", "_window", "born", "is_ours", "number")

    def __init__(self, keys: Keys, born: float, *, is_ours: bool) -> None:
        """`is_ours`: this node began the handshake, and begins the next."""
        self.number = keys.ours
        self.born = born
        self.is_ours = is_ours
        self._theirs = keys.theirs
        self._sealer, self._opener = ChaCha20Poly1305(keys.send), ChaCha20Poly1305(keys.receive)
        self._sent = 0
        self._window = ReplayWindow()

    def seal(self, packet: bytes) -> bytes:
        """Return the transport message for a packet."""
        number = self._sent
        self._sent = number + 1
        sealed = self._sealer.encrypt(NONCE.pack(number), packet, None)
        return HEAD.pack(TRANSPORT, self._theirs, number) + sealed

    def open(self, datagram: bytes | memoryview) -> bytes | None:
        """Return the packet; None: it was tampered with, or came before."""
        _, _, number = HEAD.unpack_from(datagram)
        try:
            packet = self._opener.decrypt(NONCE.pack(number), datagram[HEAD.size :], None)
        except InvalidTag:
            return None
        return packet if self._window.admit(number) else None
