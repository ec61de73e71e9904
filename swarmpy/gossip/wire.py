"""Encrypts and authenticates gossip packets, with replay protection and rate limits.

    1 byte    version (high 4 bits) and key id modulo 16 (low 4 bits)
    8 bytes   nonce prefix: random, chosen when the sender's process starts
    4 bytes   packet counter for that prefix, starting at 0
    ...       the AES-256-GCM ciphertext, ending in a 16-byte tag

The prefix and the counter form the nonce. All nodes share one key, so prefixes must be unique:
among 10,000 prefixes under one key, the probability of a collision is 3 in 10^12. The counter never
decreases, and a sender that exhausts it chooses a new prefix. The cluster id and the first byte are
authenticated as associated data; the cluster id is not sent.

Dropped packets are counted by reason. No memory is allocated for a sender until one of its packets
has been authenticated. Replay windows are kept for the last `MAX_REPLAY_WINDOWS` prefixes. An older
packet would be accepted again, which is harmless because all entries are versioned.
"""

from __future__ import annotations

import random
import struct
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final, TypeAlias, TypeVar

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from swarmpy.core.cluster.protocol_versions import GOSSIP, SUPPORTED
from swarmpy.core.network.replay import ReplayWindow
from swarmpy.errors import InvalidInput
from swarmpy.gossip.rate import A_PEER, STRANGERS, Bucket, Rate
from swarmpy.pb.types_pb2 import GossipKeyRing

K = TypeVar("K")
V = TypeVar("V")

VERSION: Final = SUPPORTED[GOSSIP].newest
KEYS_MAX: Final = 3
KEY_BYTES: Final = 32
LIFE_BYTES: Final = 8
NONCE_BYTES: Final = 12
OVERHEAD_BYTES: Final = 1 + NONCE_BYTES + 16
DATAGRAM_MAX_BYTES: Final = 1400 - 28
"""1,400 bytes with the IPv4 and UDP headers, which common tunnels carry without fragmenting."""
PLAIN_MAX_BYTES: Final = DATAGRAM_MAX_BYTES - OVERHEAD_BYTES
PEERS_MAX: Final = 32_768
LIVES_MAX: Final = 65_536
NUMBERS: Final = 1 << 32

Source: TypeAlias = tuple[str, int]
"""The unverified source host and port of a packet."""


class Refusal(StrEnum):
    """Why an incoming or outgoing packet was dropped."""

    SIZE = "size"
    """The packet is too short or too long."""
    FOREIGN = "foreign"
    """The version is unsupported or the key is unknown."""
    FORGED = "forged"
    """Authentication failed: a wrong key, another swarm, or a corrupted packet."""
    REPLAYED = "replayed"
    RATE = "rate"
    """The sender exceeded its rate limit."""
    MEANINGLESS = "meaningless"
    """The packet is authentic but cannot be parsed."""
    UNSENT = "unsent"
    """The packet could not be sent."""


@dataclass(frozen=True, slots=True)
class _Key:
    aead: AESGCM = field(repr=False)
    first: bytes
    bound: bytes


class Wire:
    """Encrypts and decrypts the packets of one process. `now` may come from any monotonic clock."""

    def __init__(
        self,
        cluster_id: str,
        rng: random.Random,
        now: float,
        *,
        a_peer: Rate = A_PEER,
        strangers: Rate = STRANGERS,
    ) -> None:
        """`rng` generates the nonce prefixes. In production it must be a `random.SystemRandom`."""
        self.dropped: dict[str, int] = {reason.value: 0 for reason in Refusal}
        self._cluster_id = cluster_id
        self._rng = rng
        self._a_peer = a_peer
        self._strangers = Bucket(strangers, now)
        self._keys: dict[int, _Key] = {}
        self._primary: _Key | None = None
        self._life = rng.randbytes(LIFE_BYTES)
        self._number = 0
        self._windows: dict[bytes, ReplayWindow] = {}
        self._peers: dict[Source, Bucket] = {}

    def set_keys(self, ring: GossipKeyRing) -> None:
        """Encrypt with the ring's primary key from now on, and decrypt with any of its keys.

        Raises:
            InvalidInput: the ring is invalid; the keys are unchanged.
        """
        check(ring)
        keys = {key.id % 16: self._key(key.id, key.key) for key in ring.keys}
        self._keys, self._primary = keys, keys.get(ring.primary_id % 16)

    def _key(self, key_id: int, key: bytes) -> _Key:
        first = bytes([VERSION << 4 | key_id % 16])
        bound = b"swarmpy gossip\0" + self._cluster_id.encode() + b"\0" + first
        return _Key(AESGCM(key), first, bound)

    @property
    def has_key(self) -> bool:
        return self._primary is not None

    def seal(self, plain: bytes) -> bytes | None:
        """Return the encrypted packet, or count a drop and return None if there is no key or the
        plaintext is too long.
        """
        key = self._primary
        if key is None or len(plain) > PLAIN_MAX_BYTES:
            self.refuse(Refusal.UNSENT if key is None else Refusal.SIZE)
            return None
        if self._number == NUMBERS:
            self._life, self._number = self._rng.randbytes(LIFE_BYTES), 0
        nonce = self._life + _NUMBER.pack(self._number)
        self._number += 1
        return key.first + nonce + key.aead.encrypt(nonce, plain, key.bound)

    def open(self, data: bytes, source: Source, now: float) -> bytes | None:
        """Return the plaintext, or count a drop and return None if the packet is rejected."""
        opened = self._open(data, source, now)
        if isinstance(opened, Refusal):
            self.refuse(opened)
            return None
        return opened

    def _open(self, data: bytes, source: Source, now: float) -> bytes | Refusal:
        if not OVERHEAD_BYTES <= len(data) <= DATAGRAM_MAX_BYTES:
            return Refusal.SIZE
        key = self._keys.get(data[0] & 15)
        if key is None or data[0] != key.first[0]:
            return Refusal.FOREIGN
        bucket = self._peers.get(source)
        if not (bucket or self._strangers).take(now):
            return Refusal.RATE
        nonce = data[1 : 1 + NONCE_BYTES]
        try:
            plain = key.aead.decrypt(nonce, data[1 + NONCE_BYTES :], key.bound)
        except InvalidTag:
            return Refusal.FORGED
        if not self._is_new(nonce):
            return Refusal.REPLAYED
        if bucket is None:
            _make_room(self._peers, PEERS_MAX)
            self._peers[source] = Bucket(self._a_peer, now)
        return plain

    def refuse(self, reason: Refusal) -> None:
        """Count a dropped packet."""
        self.dropped[reason.value] += 1

    def _is_new(self, nonce: bytes) -> bool:
        life = nonce[:LIFE_BYTES]
        if life == self._life:
            return False  # a reflected copy of one of our own packets
        window = self._windows.get(life)
        if window is None:
            _make_room(self._windows, LIVES_MAX)
            window = self._windows[life] = ReplayWindow()
        return window.admit(int.from_bytes(nonce[LIFE_BYTES:]))


_NUMBER: Final = struct.Struct(">I")


def check(ring: GossipKeyRing) -> None:
    """Validate a key ring. An empty ring is valid and disables sending and receiving.

    Raises:
        InvalidInput: the ring is invalid.
    """
    ids = [key.id for key in ring.keys]
    fits = len(ids) <= KEYS_MAX and len({one % 16 for one in ids}) == len(ids)
    if not fits or any(len(key.key) != KEY_BYTES for key in ring.keys):
        raise InvalidInput(
            f"invalid gossip key ring: expected up to {KEYS_MAX} keys of {KEY_BYTES} bytes each"
        )
    if ids and ring.primary_id not in ids:
        raise InvalidInput(f"primary key {ring.primary_id} is not in the gossip key ring")


def _make_room(table: dict[K, V], most: int) -> None:
    """Evict the oldest entry if the table is full."""
    if len(table) >= most:
        del table[next(iter(table))]
