"""The WireGuard handshake, in which two peers derive session keys for the next two minutes.

Source: Donenfeld, WireGuard: Next Generation Kernel Network Tunnel, 5.4 (Noise IKpsk2).

    initiator                                           responder
    ephemeral key, encrypted static key and time  ──▶   authenticates it, rejects replays
    derives both transport keys                   ◀──   ephemeral key, encrypted empty payload

Ephemeral keys are discarded after the handshake, which gives forward secrecy. This module does not
read the clock, and the caller supplies the private keys.
"""

from __future__ import annotations

import hmac
import struct
from copy import copy
from dataclasses import dataclass
from hashlib import blake2s
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305

INITIATION, RESPONSE, TRANSPORT = 1, 2, 4
"""Message types. Type 3, the cookie reply, is only sent by a peer under load."""
INITIATION_BYTES: Final = 148
RESPONSE_BYTES: Final = 92
NO_COOKIE: Final = bytes(16)
NO_SHARED_KEY: Final = bytes(32)
FIRST_NONCE: Final = bytes(12)


def _hash(*parts: bytes) -> bytes:
    return blake2s(b"".join(parts)).digest()


CHAIN: Final = _hash(b"Noise_IKpsk2_25519_ChaChaPoly_BLAKE2s")
SAID: Final = _hash(CHAIN, b"WireGuard v1 zx2c4 Jason@zx2c4.com")


@dataclass(frozen=True, slots=True)
class Keys:
    """The result of a handshake, with one key for each direction."""

    ours: int
    """The index by which the peer refers to this session."""
    theirs: int
    send: bytes
    receive: bytes


class Transcript:
    """The Noise symmetric state of one handshake: the chaining key and the handshake hash."""

    def __init__(self, responder: bytes) -> None:
        """`responder` is the responder's public key."""
        self._chain = CHAIN
        self._said = _hash(SAID, responder)

    def say(self, part: bytes) -> None:
        self._said = _hash(self._said, part)

    def mix(self, secret: bytes) -> bytes:
        """Mix a secret into the chaining key. Returns the key for the next encryption."""
        self._chain, key = derive(self._chain, secret, 2)
        return key

    def mix_ephemeral(self, public: bytes) -> None:
        (self._chain,) = derive(self._chain, public, 1)
        self.say(public)

    def mix_shared(self, shared: bytes) -> bytes:
        self._chain, said, key = derive(self._chain, shared, 3)
        self.say(said)
        return key

    def seal(self, key: bytes, plain: bytes) -> bytes:
        sealed = ChaCha20Poly1305(key).encrypt(FIRST_NONCE, plain, self._said)
        self.say(sealed)
        return sealed

    def open(self, key: bytes, sealed: bytes) -> bytes:
        """Raises InvalidTag."""
        plain = ChaCha20Poly1305(key).decrypt(FIRST_NONCE, sealed, self._said)
        self.say(sealed)
        return plain

    def end(self) -> tuple[bytes, bytes]:
        """Return the transport keys of the initiator and the responder."""
        first, second = derive(self._chain, b"", 2)
        return first, second


class Initiation:
    """A handshake initiated by this node."""

    def __init__(
        self, private: X25519PrivateKey, peer: bytes, ours: int, timestamp: bytes,
        ephemeral: X25519PrivateKey,
    ) -> None:  # fmt: skip
        """`timestamp` is 12 bytes of TAI64N, greater than any sent to this peer before."""
        self.ours = ours
        self._private, self._ephemeral = private, ephemeral
        self._transcript = talk = Transcript(peer)
        public = public_of(ephemeral)
        talk.mix_ephemeral(public)
        me = talk.seal(talk.mix(_agree(ephemeral, peer)), public_of(private))
        when = talk.seal(talk.mix(_agree(private, peer)), timestamp)
        self.message: Final = _signed(
            struct.pack("<II", INITIATION, ours) + public + me + when, peer
        )

    def finish(self, response: bytes, preshared: bytes) -> Keys | None:
        """Return the keys, or None if this is not the peer's valid response."""
        if len(response) != RESPONSE_BYTES or not is_meant_for(public_of(self._private), response):
            return None
        theirs, public, nothing = struct.unpack_from("<4xI4x32s16s", response)
        talk = copy(self._transcript)  # a forged response must not corrupt the state
        talk.mix_ephemeral(public)
        try:
            talk.mix(_agree(self._ephemeral, public))
            talk.mix(_agree(self._private, public))
            talk.open(talk.mix_shared(preshared), nothing)
        except (InvalidTag, ValueError):
            return None
        send, receive = talk.end()
        return Keys(self.ours, theirs, send, receive)


@dataclass(frozen=True, slots=True)
class Asked:
    """A received initiation that was decrypted successfully."""

    peer: bytes
    timestamp: bytes
    theirs: int
    ephemeral: bytes
    transcript: Transcript


def read_initiation(private: X25519PrivateKey, message: bytes) -> Asked | None:
    """Decrypt an initiation. Return None if it is for another node or was tampered with."""
    me = public_of(private)
    if len(message) != INITIATION_BYTES or not is_meant_for(me, message):
        return None
    theirs, public, peer, when = struct.unpack_from("<4xI32s48s28s", message)
    talk = Transcript(me)
    talk.mix_ephemeral(public)
    try:
        who = talk.open(talk.mix(_agree(private, public)), peer)
        timestamp = talk.open(talk.mix(_agree(private, who)), when)
    except (InvalidTag, ValueError):
        return None
    return Asked(who, timestamp, theirs, public, talk)


def respond(
    asked: Asked, ours: int, ephemeral: X25519PrivateKey, preshared: bytes
) -> tuple[bytes, Keys]:
    """Return the response message and the keys. Call it once per initiation."""
    public, talk = public_of(ephemeral), asked.transcript
    talk.mix_ephemeral(public)
    talk.mix(_agree(ephemeral, asked.ephemeral))
    talk.mix(_agree(ephemeral, asked.peer))
    nothing = talk.seal(talk.mix_shared(preshared), b"")
    head = struct.pack("<III", RESPONSE, ours, asked.theirs)
    receive, send = talk.end()
    return _signed(head + public + nothing, asked.peer), Keys(ours, asked.theirs, send, receive)


def load_backends() -> None:
    """Run one handshake, so that `cryptography` imports everything it loads on first use."""
    key = X25519PrivateKey.from_private_bytes(X25519PrivateKey.generate().private_bytes_raw())
    initiation = Initiation(key, public_of(key), 0, bytes(12), key)
    asked = read_initiation(key, initiation.message)
    assert asked is not None
    initiation.finish(respond(asked, 1, key, NO_SHARED_KEY)[0], NO_SHARED_KEY)


def derive(key: bytes, secret: bytes, count: int) -> tuple[bytes, ...]:
    """Derive `count` keys, using HKDF (RFC 5869) with BLAKE2s."""
    root = hmac.digest(key, secret, "blake2s")
    keys = [b""]
    for number in range(1, count + 1):
        keys.append(hmac.digest(root, keys[-1] + bytes([number]), "blake2s"))
    return tuple(keys[1:])


def public_of(private: X25519PrivateKey) -> bytes:
    return private.public_key().public_bytes_raw()


def is_meant_for(public: bytes, message: bytes) -> bool:
    """Verify mac1, which proves that the sender knows this public key."""
    return hmac.compare_digest(_signature(public, message[:-32]), message[-32:-16])


def _signed(message: bytes, receiver: bytes) -> bytes:
    return message + _signature(receiver, message) + NO_COOKIE


def _signature(receiver: bytes, message: bytes) -> bytes:
    return blake2s(message, digest_size=16, key=_hash(b"mac1----", receiver)).digest()


def _agree(private: X25519PrivateKey, public: bytes) -> bytes:
    """Compute the X25519 shared secret. Raises ValueError for an invalid public key."""
    return private.exchange(X25519PublicKey.from_public_bytes(public))
