"""Cryptokey routing: maps outgoing packets to peers, and validates the source of incoming ones."""

import struct
from typing import Final

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from swarmpy.dataplane.wireguard.handshake import (
    INITIATION,
    RESPONSE,
    RESPONSE_BYTES,
    TRANSPORT,
    has_valid_mac1,
    public_of,
    read_initiation,
)
from swarmpy.dataplane.wireguard.peer import Endpoint, Peer
from swarmpy.dataplane.wireguard.session import OVERHEAD_BYTES

HANDSHAKES_PER_SECOND: Final = 200
"""Further initiations are dropped unread. They are costly, and must not starve traffic."""


class Tunnel:
    """One node's end of the tunnel. Each peer has exactly one allowed IP address."""

    def __init__(self) -> None:
        self.peers: dict[bytes, Peer] = {}
        """By public key."""
        self._private: X25519PrivateKey | None = None
        self._by_address: dict[bytes, Peer] = {}
        self._sessions: dict[int, Peer] = {}
        self._handshakes_left = HANDSHAKES_PER_SECOND

    # Configuration

    @property
    def private_key(self) -> bytes:
        return self._private.private_bytes_raw() if self._private is not None else b""

    def set_private_key(self, key: bytes) -> None:
        """Set the private key. Changing it removes all peers."""
        if key != self.private_key:
            self._private = X25519PrivateKey.from_private_bytes(key)
            for public in list(self.peers):
                self.remove_peer(public)

    def put_peer(self, public: bytes, endpoint: Endpoint, address: bytes) -> None:
        """Add or update a peer with its UDP endpoint and allowed IP address."""
        if self._private is None or public == public_of(self._private):
            return
        peer = self.peers.get(public)
        if peer is None:
            peer = self.peers[public] = Peer(self._private, public, endpoint, self._sessions)
        peer.endpoint = endpoint
        self._by_address.pop(peer.address, None)
        peer.address = address
        self._by_address[address] = peer

    def remove_peer(self, public: bytes) -> None:
        """Remove a peer and its keys, which stops traffic in both directions."""
        peer = self.peers.pop(public, None)
        if peer is not None:
            peer.close()
            if self._by_address.get(peer.address) is peer:
                del self._by_address[peer.address]

    # Traffic

    def send(self, packet: bytes, now: float) -> Peer | None:
        """Pass a packet to the peer for its destination, and return that peer, if there is one."""
        receiver = packet[16:20] if packet[0] >> 4 == 4 else packet[24:40]
        peer = self._by_address.get(receiver)
        if peer is not None:
            peer.send(packet, now)
        return peer

    def receive(
        self, datagram: memoryview, source: Endpoint, now: float
    ) -> tuple[Peer | None, bytes | None]:
        """Return the peer that sent a datagram, and the packet in it if that is authentic."""
        if len(datagram) < OVERHEAD_BYTES:
            return None, None
        kind, index = struct.unpack_from("<II", datagram)
        if kind == TRANSPORT:
            peer = self._sessions.get(index)
            packet = peer.receive(index, datagram, now) if peer is not None else None
            if peer is None or not packet:
                return peer, None
            sender = packet[12:16] if packet[0] >> 4 == 4 else packet[8:24]
            return peer, packet if sender == peer.address else None
        peer = self._handle_handshake(kind, bytes(datagram), now)
        if peer is not None:
            peer.endpoint = source
        return peer, None

    def _handle_handshake(self, kind: int, message: bytes, now: float) -> Peer | None:
        """Process a handshake message, and return its peer if it was accepted."""
        if self._private is None or not self._handshakes_left:
            return None
        if kind == INITIATION and has_valid_mac1(public_of(self._private), message):
            self._handshakes_left -= 1
            received = read_initiation(self._private, message)
            peer = self.peers.get(received.peer) if received is not None else None
            if peer is not None and received is not None and peer.respond_to(received, now):
                return peer
        elif kind == RESPONSE and len(message) == RESPONSE_BYTES:
            (index,) = struct.unpack_from("<8xI", message)
            peer = self._sessions.get(index)
            if peer is not None and peer.finish(index, message, now):
                return peer
        return None

    def tick(self, now: float) -> None:
        """Run the timers. Must be called every second."""
        self._handshakes_left = HANDSHAKES_PER_SECOND
        for peer in self.peers.values():
            peer.tick(now)
