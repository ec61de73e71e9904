"""Tracks every TCP connection of the mesh router, whether connecting or established."""

from collections.abc import Callable, Iterator
from typing import Final

from swarmpy.dataplane.mesh.attempt import AcceptedClient, ConnectAttempt, Upstream
from swarmpy.dataplane.mesh.balance import Balancer
from swarmpy.dataplane.mesh.reactor import Reactor
from swarmpy.dataplane.mesh.relay import Relay
from swarmpy.observe import mesh_counts

CONNECTIONS_MAX: Final = 8192
"""Concurrent connections, with two descriptors each. More wait in the kernel's backlog."""
SWEEP_INTERVAL_S: Final = 0.5
"""Interval of the periodic sweep, and so the precision of connect timeouts."""


class ConnectionTable:
    """Owns the connections, and releases a target's count when its connection closes."""

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._attempts: set[ConnectAttempt] = set()
        self._relays: dict[Relay, None] = {}
        """The oldest first."""
        self._sweep_scheduled = False
        """True from the first connection until a sweep finds none."""
        self._swept_s = 0.0
        """Time of the last sweep."""
        self._established = 0
        """Connections established since the last sweep."""
        self._open_at_sweep = 0
        """Connections open at the last sweep."""
        self._when_idle: Callable[[], None] | None = None

    def is_full(self) -> bool:
        return len(self._attempts) + len(self._relays) >= CONNECTIONS_MAX

    def add(self, accepted: AcceptedClient, balancer: Balancer) -> None:
        """Take ownership of an accepted client."""
        attempt = ConnectAttempt(self._reactor, balancer, accepted, self._on_connected)
        self._attempts.add(attempt)
        if not self._sweep_scheduled:
            self._schedule_sweep()
        attempt.try_next()

    def when_idle(self, callback: Callable[[], None]) -> None:
        """Call `callback` once no connections remain."""
        self._when_idle = callback
        self._notify_if_idle()

    def awaited(self) -> Iterator[Relay]:
        """Yield each connection whose client may be waiting for a response."""
        return (relay for relay in self._relays if relay.is_awaited)

    def abort(self) -> None:
        """Reset all connections on both sides."""
        for attempt in list(self._attempts):
            attempt.abort()
        for relay in list(self._relays):
            relay.abort()
        self._update_metrics()

    def _on_connected(self, attempt: ConnectAttempt, upstream: Upstream | None) -> None:
        self._attempts.discard(attempt)
        if upstream is None:
            mesh_counts.add(mesh_counts.REFUSED)
            self._notify_if_idle()
            return
        self._established += 1
        relay = Relay(self._reactor, attempt.client, *upstream, self._on_closed)
        self._relays[relay] = None
        relay.start()

    def _on_closed(self, relay: Relay) -> None:
        relay.target.open -= 1
        del self._relays[relay]
        self._notify_if_idle()

    def _notify_if_idle(self) -> None:
        if self._when_idle is not None and not self._attempts and not self._relays:
            self._when_idle()

    def _schedule_sweep(self) -> None:
        self._sweep_scheduled = True
        self._swept_s = self._reactor.now_s
        self._reactor.call_later(SWEEP_INTERVAL_S, self._sweep)

    def _sweep(self) -> None:
        """Do periodic work, which short connections therefore never pay for."""
        last_s, self._sweep_scheduled = self._swept_s, False
        if self._attempts or self._relays:
            self._schedule_sweep()
        self._update_metrics()
        for relay in reversed(self._relays):
            if relay.began_s < last_s:
                break  # the last sweep handled this connection and all older ones
            relay.keep_alive()
        for attempt in list(self._attempts):
            attempt.check_timeout()

    def _update_metrics(self) -> None:
        """Update the metrics."""
        mesh_counts.add(mesh_counts.CARRIED, self._established)
        mesh_counts.add(mesh_counts.OPEN, len(self._relays) - self._open_at_sweep)
        self._established, self._open_at_sweep = 0, len(self._relays)
