"""An in-memory network with injectable latency, packet loss, partitions and host crashes.

Hosts communicate over a `Connection`, which is reliable and ordered like TCP. Packet loss therefore
appears as retransmission delay, and a partition holds messages until it heals. A connection that is
silent for `detection_s` breaks at both ends, as with keepalive.

                 partition heals in time
    sent ──> held ─────────────────────────> delivered, in order
              └────────────────────────────> on_close at both ends
                 silent for detection_s
"""

import asyncio
import errno
import random
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from swarmpy.rpc.address import split_address
from tests.support.fakes.network.connection import Connection, Socket

DETECTION_S = 15.0
"""Time until a silent connection is considered dead. Matches the gRPC keepalive settings."""

CONNECT_TIMEOUT_S = 5.0
"""Default timeout for connecting to an unresponsive host."""

RETRANSMIT_S = 0.2
"""Delay caused by the first loss of a packet. It doubles with each further loss."""

RETRANSMISSIONS = 5
"""Maximum number of consecutive losses of one packet."""


class ConnectFailed(ConnectionError):
    """The connection was refused or timed out."""


@dataclass(slots=True)
class Link:
    """One direction between two hosts."""

    latency_s: tuple[float, float] = (0.0005, 0.003)
    extra_s: float = 0.0
    loss: float = 0.0
    cut: bool = False
    cut_count: int = 0
    """Number of times the link was cut. Lets a timer detect that it healed in between."""


@dataclass(slots=True)
class Host:
    name: str
    up: bool = True
    listeners: dict[int, Callable[[Socket], None]] = field(default_factory=dict)


class MemoryNetwork:
    """All hosts of a test. One RNG determines every delay and loss."""

    def __init__(self, rng: random.Random, detection_s: float = DETECTION_S) -> None:
        self.detection_s = detection_s
        self._rng = rng
        self._hosts: dict[str, Host] = {}
        self._links: dict[tuple[str, str], Link] = {}
        self._connections: dict[Connection, None] = {}

    # --- setup and fault injection

    def add_host(self, name: str) -> None:
        assert name not in self._hosts, f"host {name} already exists"
        self._hosts[name] = Host(name)

    def partition(self, a: str, b: str, *, one_way: bool = False) -> None:
        """Block traffic from `a` to `b`, and also from `b` to `a` unless `one_way` is set."""
        for pair in self._pairs(a, b, one_way=one_way):
            link = self._link(*pair)
            if not link.cut:
                link.cut = True
                link.cut_count += 1
                self._start_keepalive_timer(pair, link.cut_count)

    def heal(self) -> None:
        """Clear the faults on all links and deliver the messages that were held back."""
        self._restore_links(list(self._links))

    def mend(self, a: str, b: str) -> None:
        """Clear the faults on the link between two hosts."""
        self._restore_links(self._pairs(a, b, one_way=False))

    def slow(self, a: str, b: str, extra_s: float) -> None:
        """Add to the latency of every message between two hosts."""
        for pair in self._pairs(a, b, one_way=False):
            self._link(*pair).extra_s = extra_s

    def lose(self, a: str, b: str, probability: float) -> None:
        """Drop packets between two hosts with this probability. They are retransmitted."""
        assert 0.0 <= probability < 1.0, probability
        for pair in self._pairs(a, b, one_way=False):
            self._link(*pair).loss = probability

    def crash(self, name: str) -> None:
        """Power off a host. Its peers only notice after `detection_s`."""
        host = self._hosts[name]
        host.up = False
        host.listeners.clear()
        for connection in list(self._connections):
            if name in connection.hosts:
                connection.lose(name)
                asyncio.get_running_loop().call_later(self.detection_s, connection.break_off)

    def hang_up(self, name: str) -> None:
        """Simulate a process exit. The host stays up, so peers see a reset immediately."""
        self._hosts[name].listeners.clear()
        for connection in list(self._connections):
            if name in connection.hosts:
                connection.lose(name)
                delay_s = self.delay_s(*connection.hosts)
                asyncio.get_running_loop().call_later(delay_s, connection.break_off)

    def restart(self, name: str) -> None:
        """Power on a host and reset the connections from before its crash."""
        self._hosts[name].up = True
        for connection in list(self._connections):
            if name in connection.hosts:
                delay_s = self.delay_s(*connection.hosts)
                asyncio.get_running_loop().call_later(delay_s, connection.break_off)

    # --- socket API

    async def connect(
        self, local: str, address: str, timeout_s: float = CONNECT_TIMEOUT_S
    ) -> Socket:
        """Open a connection to "host:port".

        Raises:
            ConnectFailed: immediately if nothing is listening, or after `timeout_s` if the host is
                unreachable.
        """
        remote, port = split_address(address)
        round_trip_s = self.delay_s(local, remote) + self.delay_s(remote, local)
        if not self.passes(local, remote) or not self.passes(remote, local):
            await asyncio.sleep(timeout_s)
            raise ConnectFailed(f"connection to {address} timed out")
        await asyncio.sleep(round_trip_s)
        accept = self._hosts[remote].listeners.get(port) if remote in self._hosts else None
        if accept is None or not self.passes(local, remote):
            raise ConnectFailed(f"connection to {address} refused")
        connection = Connection(self, local, remote)
        self._connections[connection] = None
        accept(connection.sockets[1])
        return connection.sockets[0]

    def listen(self, address: str, accept: Callable[[Socket], None]) -> Callable[[], None]:
        """Call `accept` for each new connection. Return a function that stops listening.

        Raises:
            OSError: EADDRINUSE.
        """
        name, port = split_address(address)
        listeners = self._hosts[name].listeners
        if port in listeners:
            raise OSError(errno.EADDRINUSE, "address in use", address)
        listeners[port] = accept

        def close() -> None:
            if listeners.get(port) is accept:
                del listeners[port]

        return close

    def passes(self, source: str, target: str) -> bool:
        """Return whether a packet sent now would arrive."""
        ends = (self._hosts.get(source), self._hosts.get(target))
        if not all(host is not None and host.up for host in ends):
            return False
        return source == target or not self._link(source, target).cut

    def delay_s(self, source: str, target: str) -> float:
        """Return a random delay for the next message, including retransmissions."""
        if source == target:
            return 0.0
        link = self._link(source, target)
        delay_s = self._rng.uniform(*link.latency_s) + link.extra_s
        for attempt in range(RETRANSMISSIONS):
            if self._rng.random() >= link.loss:
                break
            delay_s += RETRANSMIT_S * 2**attempt
        return delay_s

    def forget(self, connection: Connection) -> None:
        self._connections.pop(connection, None)

    # --- internals

    def _restore_links(self, pairs: Iterable[tuple[str, str]]) -> None:
        for pair in pairs:
            self._links[pair] = Link(cut_count=self._link(*pair).cut_count)
        for connection in list(self._connections):
            connection.flush()

    def _link(self, source: str, target: str) -> Link:
        return self._links.setdefault((source, target), Link())

    @staticmethod
    def _pairs(a: str, b: str, *, one_way: bool) -> list[tuple[str, str]]:
        return [(a, b)] if one_way else [(a, b), (b, a)]

    def _start_keepalive_timer(self, pair: tuple[str, str], cut_count: int) -> None:
        def check() -> None:
            link = self._link(*pair)
            if link.cut and link.cut_count == cut_count:
                for connection in list(self._connections):
                    if pair in (connection.hosts, connection.hosts[::-1]):
                        connection.break_off()

        asyncio.get_running_loop().call_later(self.detection_s, check)
