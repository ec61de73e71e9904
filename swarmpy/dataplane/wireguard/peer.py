"""One WireGuard peer: its sessions, and the timers for rekeying and keepalives.

The timer values are WireGuard's standard ones, because the peer may be a kernel.
"""

import secrets
import time
from collections import deque
from typing import Final

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from swarmpy.dataplane.wireguard.handshake import (
    NO_SHARED_KEY,
    Initiation,
    ReceivedInitiation,
    respond,
)
from swarmpy.dataplane.wireguard.session import Session

type Endpoint = tuple[str, int]

REKEY_AFTER_S: Final = 120.0
"""The initiator of a session starts a new handshake when the session reaches this age."""
REJECT_AFTER_S: Final = 180.0
"""A session of this age is no longer used in either direction."""
REKEY_TIMEOUT_S: Final = 5.0
"""How long to wait for a response before retrying the handshake."""
REKEY_ATTEMPT_S: Final = 90.0
"""Queued packets are dropped after this long without keys. The next packet starts over."""
KEEPALIVE_S: Final = 10.0
"""A keepalive is sent this long after receiving data, if nothing else was sent."""
NO_REPLY_S: Final = KEEPALIVE_S + REKEY_TIMEOUT_S
"""A new handshake starts if sent data gets no reply for this long: the peer may have lost
its keys.
"""
INITIATION_INTERVAL_MIN_S: Final = 0.02
"""Initiations from one peer that arrive more often than this are ignored."""
QUEUED_MAX: Final = 256
"""Maximum number of packets queued while waiting for keys. The oldest are dropped first."""
TAI_OFFSET: Final = (1 << 62) + 10


class Peer:
    """Outgoing datagrams are appended to `outbox`, which the caller drains."""

    def __init__(
        self,
        private: X25519PrivateKey,
        public: bytes,
        endpoint: Endpoint,
        sessions: dict[int, Peer],
    ) -> None:
        """`sessions` maps session indexes to peers. It is shared, and each peer adds its own."""
        self.public = public
        self.endpoint = endpoint
        self.address = b""
        """The peer's single allowed IP address, packed."""
        self.preshared = NO_SHARED_KEY
        """A handshake completes only if both sides have the same key."""
        self.persistent_keepalive_s = 0
        """The interval of keepalives that hold a NAT mapping open; 0 for none."""
        self._persistent_keepalive_at = float("-inf")
        self.outbox: list[bytes] = []
        self.received_bytes = 0
        self.sent_bytes = 0
        self.handshake_at_ns = 0
        self._private = private
        self._sessions = sessions
        self._current: Session | None = None
        self._previous: Session | None = None
        self._next: Session | None = None
        """A session that the peer initiated and has not yet confirmed by using it."""
        self._initiation: Initiation | None = None
        self._initiated_at = float("-inf")
        self._first_initiated_at = 0.0
        self._responded_at = float("-inf")
        self._last_timestamp = bytes(12)
        self._queued: deque[bytes] = deque(maxlen=QUEUED_MAX)
        self._unanswered_since: float | None = None
        self._keepalive_due_since: float | None = None

    # Packets

    def send(self, packet: bytes, now: float) -> None:
        """Encrypt a packet, or queue it until there is a session."""
        session = self._current
        if session is None or now - session.created_at >= REJECT_AFTER_S:
            self._queued.append(packet)
            self.initiate(now)
            return
        self._transmit(session, packet)
        if packet and self._unanswered_since is None:
            self._unanswered_since = now
        if session.is_initiator and now - session.created_at >= REKEY_AFTER_S:
            self.initiate(now)

    def receive(self, index: int, datagram: bytes | memoryview, now: float) -> bytes | None:
        """Return the decrypted packet, or None for a keepalive or an invalid datagram."""
        session = self._session(index)
        if session is None or now - session.created_at >= REJECT_AFTER_S:
            return None
        packet = session.open(datagram)
        if packet is None:
            return None
        if session is self._next:
            self._next = None
            self._activate(session)
        self._unanswered_since = None
        self.received_bytes += len(packet)
        if not packet:
            return None
        if self._keepalive_due_since is None:
            self._keepalive_due_since = now
        return packet

    # Handshakes

    def initiate(self, now: float) -> None:
        """Start a handshake, unless one was started within `REKEY_TIMEOUT_S`."""
        if now - self._initiated_at < REKEY_TIMEOUT_S:
            return
        if self._initiation is None:
            self._first_initiated_at = now
        else:
            del self._sessions[self._initiation.local_index]
        seconds, nanoseconds = divmod(time.time_ns(), 10**9)
        timestamp = (TAI_OFFSET + seconds).to_bytes(8) + nanoseconds.to_bytes(4)
        ephemeral = X25519PrivateKey.generate()
        self._initiation = Initiation(
            self._private, self.public, self._allocate_index(), timestamp, ephemeral
        )
        self._initiated_at = now
        self.outbox.append(self._initiation.message)

    def respond_to(self, received: ReceivedInitiation, now: float) -> bool:
        """Respond to an initiation, unless it is a replay or arrives too soon."""
        if (
            received.timestamp <= self._last_timestamp
            or now - self._responded_at < INITIATION_INTERVAL_MIN_S
        ):
            return False
        self._last_timestamp, self._responded_at = received.timestamp, now
        message, keys = respond(
            received, self._allocate_index(), X25519PrivateKey.generate(), self.preshared
        )
        self._discard(self._next)
        self._next = Session(keys, now, is_initiator=False)
        self.outbox.append(message)
        return True

    def finish(self, index: int, response: bytes, now: float) -> bool:
        """Complete the pending handshake. Return False if the response does not match it."""
        if self._initiation is None or self._initiation.local_index != index:
            return False
        keys = self._initiation.finish(response, self.preshared)
        if keys is None:
            return False
        self._initiation = None
        self._unanswered_since = None
        session = Session(keys, now, is_initiator=True)
        is_idle = not self._queued
        self._activate(session)
        if is_idle:
            self._transmit(session, b"")  # the responder waits for a first packet as confirmation
        return True

    def tick(self, now: float) -> None:
        """Run the timers. Must be called every second."""
        if self._initiation is not None and now - self._first_initiated_at >= REKEY_ATTEMPT_S:
            del self._sessions[self._initiation.local_index]
            self._initiation = None
            self._queued.clear()
        elif self._initiation is not None:
            self.initiate(now)
        if self._unanswered_since is not None and now - self._unanswered_since >= NO_REPLY_S:
            self._unanswered_since = None
            self.initiate(now)
        if (
            self._keepalive_due_since is not None
            and now - self._keepalive_due_since >= KEEPALIVE_S
            and self._current
        ):
            self._transmit(self._current, b"")
        if 0 < self.persistent_keepalive_s <= now - self._persistent_keepalive_at:
            self._persistent_keepalive_at = now
            self.send(b"", now)
        for session in (self._current, self._previous, self._next):
            if session is not None and now - session.created_at >= REJECT_AFTER_S:
                self._discard(session)

    def close(self) -> None:
        """Discard all sessions."""
        for index in [index for index, peer in self._sessions.items() if peer is self]:
            del self._sessions[index]

    def _transmit(self, session: Session, packet: bytes) -> None:
        self.outbox.append(session.seal(packet))
        self.sent_bytes += len(packet)
        self._keepalive_due_since = None

    def _activate(self, session: Session) -> None:
        self._discard(self._previous)
        self._previous, self._current = self._current, session
        self.handshake_at_ns = time.time_ns()
        while self._queued:
            self._transmit(session, self._queued.popleft())

    def _session(self, index: int) -> Session | None:
        for session in (self._current, self._previous, self._next):
            if session is not None and session.index == index:
                return session
        return None

    def _discard(self, session: Session | None) -> None:
        if session is None:
            return
        self._sessions.pop(session.index, None)
        if session is self._current:
            self._current = None
        elif session is self._previous:
            self._previous = None
        elif session is self._next:
            self._next = None

    def _allocate_index(self) -> int:
        """Allocate a session index that is unique on this node."""
        while True:
            index = secrets.randbits(32)
            if index not in self._sessions:
                self._sessions[index] = self
                return index
