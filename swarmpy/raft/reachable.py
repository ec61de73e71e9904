"""Tracks which peers are reachable. All members ping, as followers exchange no other frames."""

from collections.abc import Iterable

from swarmpy.raft.replication import Send
from swarmpy.raft.transport.frames import ping

PINGS_PER_TIMEOUT = 3
"""Pings per reachability timeout. A higher value gives fewer false alarms on a slow network, at one
more small frame per peer per second.
"""


class Reachability:
    def __init__(self, send: Send, timeout_s: float) -> None:
        self._send = send
        self._timeout_s = timeout_s
        self._last_contact: dict[str, float] = {}
        self._pinged_at = float("-inf")

    def record_contact(self, peer: str, now: float) -> None:
        self._last_contact[peer] = now

    def among(self, peers: Iterable[str], now: float) -> frozenset[str]:
        """Return the peers from which a frame arrived within the timeout."""
        since = now - self._timeout_s
        return frozenset(p for p in peers if self._last_contact.get(p, float("-inf")) > since)

    def ping_if_due(self, peers: Iterable[str], term: int, now: float) -> None:
        if now - self._pinged_at >= self._timeout_s / PINGS_PER_TIMEOUT:
            self._pinged_at = now
            for peer in peers:
                self._send(peer, ping(term))
