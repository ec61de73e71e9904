"""The WireGuard handshake, in which two peers derive session keys for the next two minutes.

Source: Donenfeld, WireGuard: Next Generation Kernel Network Tunnel, 5.4 (Noise IKpsk2).

    initiator                                           responder
    ephemeral key, encrypted static key and time  ──▶   authenticates it, rejects replays
    derives both transport keys                   ◀──   ephemeral key, encrypted empty payload

Ephemeral keys are discarded after the handshake, which gives forward secrecy. This module does not
read the clock, and the caller supplies the private keys.
"""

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


INITIAL_CHAINING_KEY: Final = _hash(b"Noise_IKpsk2_25519_ChaChaPoly_BLAKE2s")
INITIAL_HASH: Final = _hash(INITIAL_CHAINING_KEY, b"WireGuard v1 zx2c4 Jason@zx2c4.com")


@dataclass(frozen=True, slots=True)
class Keys:
    """The result of a handshake, with one key for each direction."""

    local_index: int
    """The index by which the peer refers to this session."""
    remote_index: int
    send: bytes
    receive: bytes


class Transcript:
    """The Noise symmetric state of one handshake: the chaining key and the handshake hash."""

    def __init__(self, responder: bytes) -> None:
        """`responder` is the responder's public key."""
        self._chaining_key = INITIAL_CHAINING_KEY
        self._handshake_hash = _hash(INITIAL_HASH, responder)

    def mix_hash(self, part: bytes) -> None:
        self._handshake_hash = _hash(self._handshake_hash, part)

    def mix_key(self, secret: bytes) -> bytes:
        """Mix a secret into the chaining key. Returns the key for the next encryption."""
        self._chaining_key, key = derive(self._chaining_key, secret, 2)
        return key

    def mix_ephemeral(self, public: bytes) -> None:
        (self._chaining_key,) = derive(self._chaining_key, public, 1)
        self.mix_hash(public)

    def mix_preshared(self, shared: bytes) -> bytes:
        self._chaining_key, temp_hash, key = derive(self._chaining_key, shared, 3)
        self.mix_hash(temp_hash)
        return key

    def seal(self, key: bytes, plain: bytes) -> bytes:
        sealed = ChaCha20Poly1305(key).encrypt(FIRST_NONCE, plain, self._handshake_hash)
        self.mix_hash(sealed)
        return sealed

    def open(self, key: bytes, sealed: bytes) -> bytes:
        """Raises InvalidTag."""
        plain = ChaCha20Poly1305(key).decrypt(FIRST_NONCE, sealed, self._handshake_hash)
        self.mix_hash(sealed)
        return plain

    def split(self) -> tuple[bytes, bytes]:
        """Return the transport keys of the initiator and the responder."""
        first, second = derive(self._chaining_key, b"", 2)
        return first, second


class Initiation:
    """A handshake initiated by this node."""

    def __init__(
        self, private: X25519PrivateKey, peer: bytes, local_index: int, timestamp: bytes,
        ephemeral: X25519PrivateKey,
    ) -> None:  # fmt: skip
        """`timestamp` is 12 bytes of TAI64N, greater than any sent to this peer before."""
        self.local_index = local_index
        self._private, self._ephemeral = private, ephemeral
        self._transcript = transcript = Transcript(peer)
        public = public_of(ephemeral)
        transcript.mix_ephemeral(public)
        sealed_static = transcript.seal(
            transcript.mix_key(_dh(ephemeral, peer)), public_of(private)
        )
        sealed_timestamp = transcript.seal(transcript.mix_key(_dh(private, peer)), timestamp)
        self.message: Final = _with_macs(
            struct.pack("<II", INITIATION, local_index) + public + sealed_static + sealed_timestamp,
            peer,
        )

    def finish(self, response: bytes, preshared: bytes) -> Keys | None:
        """Return the keys, or None if this is not the peer's valid response."""
        if len(response) != RESPONSE_BYTES or not has_valid_mac1(
            public_of(self._private), response
        ):
            return None
        remote_index, public, sealed_empty = struct.unpack_from("<4xI4x32s16s", response)
        transcript = copy(self._transcript)  # a forged response must not corrupt the state
        transcript.mix_ephemeral(public)
        try:
            transcript.mix_key(_dh(self._ephemeral, public))
            transcript.mix_key(_dh(self._private, public))
            transcript.open(transcript.mix_preshared(preshared), sealed_empty)
        except InvalidTag, ValueError:
            return None
        send, receive = transcript.split()
        return Keys(self.local_index, remote_index, send, receive)


@dataclass(frozen=True, slots=True)
class ReceivedInitiation:
    """A received initiation that was decrypted successfully."""

    peer: bytes
    timestamp: bytes
    remote_index: int
    ephemeral: bytes
    transcript: Transcript


def read_initiation(private: X25519PrivateKey, message: bytes) -> ReceivedInitiation | None:
    """Decrypt an initiation. Return None if it is for another node or was tampered with."""
    own_public = public_of(private)
    if len(message) != INITIATION_BYTES or not has_valid_mac1(own_public, message):
        return None
    remote_index, public, sealed_static, sealed_timestamp = struct.unpack_from(
        "<4xI32s48s28s", message
    )
    transcript = Transcript(own_public)
    transcript.mix_ephemeral(public)
    try:
        peer_public = transcript.open(transcript.mix_key(_dh(private, public)), sealed_static)
        timestamp = transcript.open(transcript.mix_key(_dh(private, peer_public)), sealed_timestamp)
    except InvalidTag, ValueError:
        return None
    return ReceivedInitiation(peer_public, timestamp, remote_index, public, transcript)


def respond(
    received: ReceivedInitiation, local_index: int, ephemeral: X25519PrivateKey, preshared: bytes
) -> tuple[bytes, Keys]:
    """Return the response message and the keys. Call it once per initiation."""
    public, transcript = public_of(ephemeral), received.transcript
    transcript.mix_ephemeral(public)
    transcript.mix_key(_dh(ephemeral, received.ephemeral))
    transcript.mix_key(_dh(ephemeral, received.peer))
    sealed_empty = transcript.seal(transcript.mix_preshared(preshared), b"")
    head = struct.pack("<III", RESPONSE, local_index, received.remote_index)
    receive, send = transcript.split()
    return _with_macs(head + public + sealed_empty, received.peer), Keys(
        local_index, received.remote_index, send, receive
    )


def load_backends() -> None:
    """Run one handshake, so that `cryptography` imports everything it loads on first use."""
    key = X25519PrivateKey.from_private_bytes(X25519PrivateKey.generate().private_bytes_raw())
    initiation = Initiation(key, public_of(key), 0, bytes(12), key)
    received = read_initiation(key, initiation.message)
    assert received is not None
    initiation.finish(respond(received, 1, key, NO_SHARED_KEY)[0], NO_SHARED_KEY)


def derive(key: bytes, secret: bytes, count: int) -> tuple[bytes, ...]:
    """Derive `count` keys, using HKDF (RFC 5869) with BLAKE2s."""
    root = hmac.digest(key, secret, "blake2s")
    keys = [b""]
    for number in range(1, count + 1):
        keys.append(hmac.digest(root, keys[-1] + bytes([number]), "blake2s"))
    return tuple(keys[1:])


def public_of(private: X25519PrivateKey) -> bytes:
    return private.public_key().public_bytes_raw()


def has_valid_mac1(public: bytes, message: bytes) -> bool:
    """Verify mac1, which proves that the sender knows this public key."""
    return hmac.compare_digest(_mac1(public, message[:-32]), message[-32:-16])


def _with_macs(message: bytes, receiver: bytes) -> bytes:
    return message + _mac1(receiver, message) + NO_COOKIE


def _mac1(receiver: bytes, message: bytes) -> bytes:
    return blake2s(message, digest_size=16, key=_hash(b"mac1----", receiver)).digest()


def _dh(private: X25519PrivateKey, public: bytes) -> bytes:
    """Compute the X25519 shared secret. Raises ValueError for an invalid public key."""
    return private.exchange(X25519PublicKey.from_public_bytes(public))
