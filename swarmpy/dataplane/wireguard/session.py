"""The keys that two nodes share for two minutes, and each packet once.

1 byte    which cipher, and three of nothing
4 bytes   number of the keys, as the receiver has said
8 bytes   number of the packet, from 0; it is the nonce, and never comes again under one key
...       the packet, sealed; 16 bytes of tag at the end

WireGuard's cipher is ChaCha20-Poly1305, and a kernel knows no other. AES-256-GCM is faster, so each
session begins with an empty packet of that, under keys of its own: who opens one seals so, too.
"""

from __future__ import annotations

import struct
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM, ChaCha20Poly1305

from swarmpy.core.replay import ReplayWindow
from swarmpy.dataplane.wireguard.handshake import TRANSPORT, TRANSPORT_GCM, Keys, derive

HEAD: Final = struct.Struct("<IIQ")
NONCE: Final = struct.Struct("<4xQ")
OVERHEAD_BYTES: Final = HEAD.size + 16


class Session:
    """Good from a handshake until it is too old."""

    __slots__ = (
        "_kind",
        "_openers",
        "_sealers",
        "_sent",
        "_theirs",
        "_window",
        "born",
        "is_ours",
        "number",
    )

    def __init__(self, keys: Keys, born: float, *, is_ours: bool) -> None:
        """`is_ours`: this node began the handshake, and begins the next."""
        self.number = keys.ours
        self.born = born
        self.is_ours = is_ours
        self._theirs = keys.theirs
        self._sealers, self._openers = _ciphers(keys.send), _ciphers(keys.receive)
        self._kind = TRANSPORT
        self._sent = 0
        self._window = ReplayWindow()

    def offer(self) -> bytes:
        """Return the datagram which says that AES-GCM is understood here."""
        return self.seal(b"", TRANSPORT_GCM)

    def seal(self, packet: bytes, kind: int = 0) -> bytes:
        """Return a datagram; unless told, of the best kind that the other end is known to open."""
        kind, number = kind or self._kind, self._sent
        self._sent = number + 1
        sealed = self._sealers[kind].encrypt(NONCE.pack(number), packet, None)
        return HEAD.pack(kind, self._theirs, number) + sealed

    def open(self, datagram: bytes | memoryview) -> bytes | None:
        """Return the packet; None: it was tampered with, or came before."""
        kind, _, number = HEAD.unpack_from(datagram)
        try:
            packet = self._openers[kind].decrypt(NONCE.pack(number), datagram[HEAD.size :], None)
        except InvalidTag:
            return None
        if kind == TRANSPORT_GCM:
            self._kind = kind
        return packet if self._window.admit(number) else None


def _ciphers(key: bytes) -> dict[int, ChaCha20Poly1305 | AESGCM]:
    (for_gcm,) = derive(key, b"swarmpy aes-256-gcm", 1)
    return {TRANSPORT: ChaCha20Poly1305(key), TRANSPORT_GCM: AESGCM(for_gcm)}
