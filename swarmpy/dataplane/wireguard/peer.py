"""One WireGuard peer: its sessions, and the timers for rekeying and keepalives.

The timer values are WireGuard's standard ones, because the peer may be a kernel.
"""

from __future__ import annotations

import secrets
import time
from collections import deque
from typing import Final, TypeAlias

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from swarmpy.dataplane.wireguard.handshake import NO_SHARED_KEY, Asked, Initiation, respond
from swarmpy.dataplane.wireguard.session import Session

Endpoint: TypeAlias = tuple[str, int]

REKEY_AFTER_S: Final = 120.0
"""The initiator of a session starts a new handshake when the session reaches this age."""
REJECT_AFTER_S: Final = 180.0
"""A session of this age is no longer used in either direction."""
REKEY_TIMEOUT_S: Final = 5.0
"""How long to wait for a response before retrying the handshake."""
GIVE_UP_S: Final = 90.0
"""Queued packets are dropped after this long without keys. The next packet starts over."""
KEEPALIVE_S: Final = 10.0
"""A keepalive is sent this long after receiving data, if nothing else was sent."""
SILENT_S: Final = KEEPALIVE_S + REKEY_TIMEOUT_S
"""A new handshake starts if sent data gets no reply for this long: the peer may have lost
its keys.
"""
ASKED_AGAIN_S: Final = 0.02
"""Initiations from one peer that arrive more often than this are ignored."""
WAITING_MAX: Final = 256
"""Maximum number of packets queued while waiting for keys. The oldest are dropped first."""
TAI_OFFSET: Final = (1 << 62) + 10


class Peer:
    """Outgoing datagrams are appended to `outbox`, which the caller drains."""

    def __init__(
        self, me: X25519PrivateKey, public: bytes, endpoint: Endpoint, sessions: dict[int, Peer]
    ) -> None:
        """`sessions` maps session indexes to peers. It is shared, and each peer adds its own."""
        self.public = public
        self.endpoint = endpoint
        self.address = b""
        """The peer's single allowed IP address, packed."""
        self.preshared = NO_SHARED_KEY
        """A handshake completes only if both sides have the same key."""
        self.outbox: list[bytes] = []
        self.received_bytes = 0
        self.sent_bytes = 0
        self.handshake_at_ns = 0
        self._me = me
        self._sessions = sessions
        self._current: Session | None = None
        self._previous: Session | None = None
        self._next: Session | None = None
        """A session that the peer initiated and has not yet confirmed by using it."""
        self._asking: Initiation | None = None
        self._asked_at = float("-inf")
        self._asking_since = 0.0
        self._was_asked_at = float("-inf")
        self._last_timestamp = bytes(12)
        self._waiting: deque[bytes] = deque(maxlen=WAITING_MAX)
        self._unanswered_since: float | None = None
        self._owes_since: float | None = None

    # Packets

    def send(self, packet: bytes, now: float) -> None:
        """Encrypt a packet, or queue it until there is a session."""
        session = self._current
        if session is None or now - session.created_at >= REJECT_AFTER_S:
            self._waiting.append(packet)
            self.ask(now)
            return
        self._put(session, packet)
        if self._unanswered_since is None:
            self._unanswered_since = now
        if session.is_initiator and now - session.created_at >= REKEY_AFTER_S:
            self.ask(now)

    def receive(self, number: int, datagram: bytes | memoryview, now: float) -> bytes | None:
        """Return the decrypted packet, or None for a keepalive or an invalid datagram."""
        session = self._session(number)
        if session is None or now - session.created_at >= REJECT_AFTER_S:
            return None
        packet = session.open(datagram)
        if packet is None:
            return None
        if session is self._next:
            self._next = None
            self._use(session)
        self._unanswered_since = None
        self.received_bytes += len(packet)
        if not packet:
            return None
        if self._owes_since is None:
            self._owes_since = now
        return packet

    # Handshakes

    def ask(self, now: float) -> None:
        """Start a handshake, unless one was started within `REKEY_TIMEOUT_S`."""
        if now - self._asked_at < REKEY_TIMEOUT_S:
            return
        if self._asking is None:
            self._asking_since = now
        else:
            del self._sessions[self._asking.ours]
        seconds, nanoseconds = divmod(time.time_ns(), 10**9)
        timestamp = (TAI_OFFSET + seconds).to_bytes(8) + nanoseconds.to_bytes(4)
        fresh = X25519PrivateKey.generate()
        self._asking = Initiation(self._me, self.public, self._number(), timestamp, fresh)
        self._asked_at = now
        self.outbox.append(self._asking.message)

    def answer(self, asked: Asked, now: float) -> bool:
        """Respond to an initiation, unless it is a replay or arrives too soon."""
        if asked.timestamp <= self._last_timestamp or now - self._was_asked_at < ASKED_AGAIN_S:
            return False
        self._last_timestamp, self._was_asked_at = asked.timestamp, now
        message, keys = respond(asked, self._number(), X25519PrivateKey.generate(), self.preshared)
        self._forget(self._next)
        self._next = Session(keys, now, is_initiator=False)
        self.outbox.append(message)
        return True

    def finish(self, number: int, response: bytes, now: float) -> bool:
        """Complete the pending handshake. Return False if the response does not match it."""
        if self._asking is None or self._asking.ours != number:
            return False
        keys = self._asking.finish(response, self.preshared)
        if keys is None:
            return False
        self._asking = None
        self._unanswered_since = None
        session = Session(keys, now, is_initiator=True)
        is_idle = not self._waiting
        self._use(session)
        if is_idle:
            self._put(session, b"")  # the responder waits for a first packet as confirmation
        return True

    def tick(self, now: float) -> None:
        """Run the timers. Must be called every second."""
        if self._asking is not None and now - self._asking_since >= GIVE_UP_S:
            del self._sessions[self._asking.ours]
            self._asking = None
            self._waiting.clear()
        elif self._asking is not None:
            self.ask(now)
        if self._unanswered_since is not None and now - self._unanswered_since >= SILENT_S:
            self._unanswered_since = None
            self.ask(now)
        if self._owes_since is not None and now - self._owes_since >= KEEPALIVE_S and self._current:
            self._put(self._current, b"")
        for session in (self._current, self._previous, self._next):
            if session is not None and now - session.created_at >= REJECT_AFTER_S:
                self._forget(session)

    def close(self) -> None:
        """Discard all sessions."""
        for number in [number for number, peer in self._sessions.items() if peer is self]:
            del self._sessions[number]

    def _put(self, session: Session, packet: bytes) -> None:
        self.outbox.append(session.seal(packet))
        self.sent_bytes += len(packet)
        self._owes_since = None

    def _use(self, session: Session) -> None:
        self._forget(self._previous)
        self._previous, self._current = self._current, session
        self.handshake_at_ns = time.time_ns()
        while self._waiting:
            self._put(session, self._waiting.popleft())

    def _session(self, number: int) -> Session | None:
        for session in (self._current, self._previous, self._next):
            if session is not None and session.index == number:
                return session
        return None

    def _forget(self, session: Session | None) -> None:
        if session is None:
            return
        self._sessions.pop(session.index, None)
        if session is self._current:
            self._current = None
        elif session is self._previous:
            self._previous = None
        elif session is self._next:
            self._next = None

    def _number(self) -> int:
        """Allocate a session index that is unique on this node."""
        while True:
            number = secrets.randbits(32)
            if number not in self._sessions:
                self._sessions[number] = self
                return number
