"""Encrypts and decrypts WireGuard transport messages, with replay protection.

4 bytes   message type 4
4 bytes   session index, chosen by the receiver
8 bytes   packet counter, from 0; it is the nonce and never repeats under one key
...       the packet, encrypted with ChaCha20-Poly1305, followed by a 16-byte tag
"""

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
    """The keys from one handshake, valid until they expire."""

    __slots__ = (
        "_opener",
        "_remote_index",
        "_sealer",
        "_sent",
        "_window",
        "created_at",
        "index",
        "is_initiator",
    )

    def __init__(self, keys: Keys, created_at: float, *, is_initiator: bool) -> None:
        """`is_initiator`: this node initiated the handshake, and will initiate the next."""
        self.index = keys.local_index
        self.created_at = created_at
        self.is_initiator = is_initiator
        self._remote_index = keys.remote_index
        self._sealer, self._opener = ChaCha20Poly1305(keys.send), ChaCha20Poly1305(keys.receive)
        self._sent = 0
        self._window = ReplayWindow()

    def seal(self, packet: bytes) -> bytes:
        """Return the transport message for a packet."""
        counter = self._sent
        self._sent = counter + 1
        sealed = self._sealer.encrypt(NONCE.pack(counter), packet, None)
        return HEAD.pack(TRANSPORT, self._remote_index, counter) + sealed

    def open(self, datagram: bytes | memoryview) -> bytes | None:
        """Return the decrypted packet, or None if it was tampered with or replayed."""
        _, _, counter = HEAD.unpack_from(datagram)
        try:
            packet = self._opener.decrypt(NONCE.pack(counter), datagram[HEAD.size :], None)
        except InvalidTag:
            return None
        return packet if self._window.admit(counter) else None
