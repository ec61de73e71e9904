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

import random
import struct
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from swarmpy.core.cluster.protocol_versions import GOSSIP, SUPPORTED
from swarmpy.core.network.replay import ReplayWindow
from swarmpy.errors import InvalidInput
from swarmpy.gossip.rate_limit import PEER_RATE, UNAUTHENTICATED_RATE, Rate, TokenBucket
from swarmpy.pb.types_pb2 import GossipKeyRing

VERSION: Final = SUPPORTED[GOSSIP].newest
KEYS_MAX: Final = 3
KEY_BYTES: Final = 32
NONCE_PREFIX_BYTES: Final = 8
NONCE_BYTES: Final = 12
OVERHEAD_BYTES: Final = 1 + NONCE_BYTES + 16
DATAGRAM_MAX_BYTES: Final = 1400 - 28
"""1,400 bytes with the IPv4 and UDP headers, which common tunnels carry without fragmenting."""
PLAIN_MAX_BYTES: Final = DATAGRAM_MAX_BYTES - OVERHEAD_BYTES
PEERS_MAX: Final = 32_768
MAX_REPLAY_WINDOWS: Final = 65_536
COUNTER_LIMIT: Final = 1 << 32

type Source = tuple[str, int]
"""The unverified source host and port of a packet."""


class DropReason(StrEnum):
    """Why an incoming or outgoing packet was dropped."""

    SIZE = "size"
    """The packet is too short or too long."""
    FOREIGN = "foreign"
    """The version is unsupported, the key is unknown, or the sender is a clone."""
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
    header: bytes
    associated_data: bytes


class PacketCodec:
    """Encrypts and decrypts the packets of one process. `now` may come from any monotonic clock."""

    def __init__(
        self,
        cluster_id: str,
        rng: random.Random,
        now: float,
        *,
        peer_rate: Rate = PEER_RATE,
        unauthenticated_rate: Rate = UNAUTHENTICATED_RATE,
    ) -> None:
        """`rng` generates the nonce prefixes. In production it must be a `random.SystemRandom`."""
        self.dropped: dict[str, int] = {reason.value: 0 for reason in DropReason}
        self._cluster_id = cluster_id
        self._rng = rng
        self._peer_rate = peer_rate
        self._unauthenticated = TokenBucket(unauthenticated_rate, now)
        self._keys: dict[int, _Key] = {}
        self._primary: _Key | None = None
        self._nonce_prefix = rng.randbytes(NONCE_PREFIX_BYTES)
        self._counter = 0
        self._windows: dict[bytes, ReplayWindow] = {}
        self._peers: dict[Source, TokenBucket] = {}

    def set_keys(self, ring: GossipKeyRing) -> None:
        """Encrypt with the ring's primary key from now on, and decrypt with any of its keys.

        Raises:
            InvalidInput: the ring is invalid; the keys are unchanged.
        """
        validate_key_ring(ring)
        keys = {key.id % 16: self._key(key.id, key.key) for key in ring.keys}
        self._keys, self._primary = keys, keys.get(ring.primary_id % 16)

    def _key(self, key_id: int, key: bytes) -> _Key:
        header = bytes([VERSION << 4 | key_id % 16])
        associated_data = b"swarmpy gossip\0" + self._cluster_id.encode() + b"\0" + header
        return _Key(AESGCM(key), header, associated_data)

    @property
    def has_key(self) -> bool:
        return self._primary is not None

    def encrypt(self, plain: bytes) -> bytes | None:
        """Return the encrypted packet, or count a drop and return None if there is no key or the
        plaintext is too long.
        """
        key = self._primary
        if key is None or len(plain) > PLAIN_MAX_BYTES:
            self.count_drop(DropReason.UNSENT if key is None else DropReason.SIZE)
            return None
        if self._counter == COUNTER_LIMIT:
            self._nonce_prefix, self._counter = self._rng.randbytes(NONCE_PREFIX_BYTES), 0
        nonce = self._nonce_prefix + _COUNTER.pack(self._counter)
        self._counter += 1
        return key.header + nonce + key.aead.encrypt(nonce, plain, key.associated_data)

    def decrypt(self, data: bytes, source: Source, now: float) -> bytes | None:
        """Return the plaintext, or count a drop and return None if the packet is rejected."""
        result = self._decrypt(data, source, now)
        if isinstance(result, DropReason):
            self.count_drop(result)
            return None
        return result

    def _decrypt(self, data: bytes, source: Source, now: float) -> bytes | DropReason:
        if not OVERHEAD_BYTES <= len(data) <= DATAGRAM_MAX_BYTES:
            return DropReason.SIZE
        key = self._keys.get(data[0] & 15)
        if key is None or data[0] != key.header[0]:
            return DropReason.FOREIGN
        bucket = self._peers.get(source)
        if not (bucket or self._unauthenticated).take(now):
            return DropReason.RATE
        nonce = data[1 : 1 + NONCE_BYTES]
        try:
            plain = key.aead.decrypt(nonce, data[1 + NONCE_BYTES :], key.associated_data)
        except InvalidTag:
            return DropReason.FORGED
        if not self._is_new(nonce):
            return DropReason.REPLAYED
        if bucket is None:
            _evict_if_full(self._peers, PEERS_MAX)
            self._peers[source] = TokenBucket(self._peer_rate, now)
        return plain

    def count_drop(self, reason: DropReason) -> None:
        """Count a dropped packet."""
        self.dropped[reason.value] += 1

    def _is_new(self, nonce: bytes) -> bool:
        prefix = nonce[:NONCE_PREFIX_BYTES]
        if prefix == self._nonce_prefix:
            return False  # a reflected copy of one of our own packets
        window = self._windows.get(prefix)
        if window is None:
            _evict_if_full(self._windows, MAX_REPLAY_WINDOWS)
            window = self._windows[prefix] = ReplayWindow()
        return window.admit(int.from_bytes(nonce[NONCE_PREFIX_BYTES:]))


_COUNTER: Final = struct.Struct(">I")


def validate_key_ring(ring: GossipKeyRing) -> None:
    """Validate a key ring. An empty ring is valid and disables sending and receiving.

    Raises:
        InvalidInput: the ring is invalid.
    """
    ids = [key.id for key in ring.keys]
    fits = len(ids) <= KEYS_MAX and len({key_id % 16 for key_id in ids}) == len(ids)
    if not fits or any(len(key.key) != KEY_BYTES for key in ring.keys):
        raise InvalidInput(
            f"invalid gossip key ring: expected up to {KEYS_MAX} keys of {KEY_BYTES} bytes each"
        )
    if ids and ring.primary_id not in ids:
        raise InvalidInput(f"primary key {ring.primary_id} is not in the gossip key ring")


def _evict_if_full[K, V](table: dict[K, V], limit: int) -> None:
    """Evict the oldest entry if the table is full."""
    if len(table) >= limit:
        del table[next(iter(table))]
