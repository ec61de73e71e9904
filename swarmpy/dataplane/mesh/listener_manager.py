"""Opens, updates and closes the mesh router's listeners. Runs in the reactor's thread."""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping
from typing import Final, TypeAlias

from swarmpy.core.model.diff import without
from swarmpy.core.model.protocol import TCP, UDP
from swarmpy.core.network.routing import Endpoint, Listener, RoutingTable
from swarmpy.dataplane.mesh.balance import Balancer
from swarmpy.dataplane.mesh.place import Place
from swarmpy.dataplane.mesh.ports import served_by_others, why_not
from swarmpy.dataplane.mesh.reactor import Reactor
from swarmpy.dataplane.mesh.tcp_listener import TcpListener
from swarmpy.dataplane.mesh.traffic import Traffic
from swarmpy.dataplane.mesh.udp_listener import UdpListener
from swarmpy.dataplane.sync import difference

CARRIED: Final = frozenset({TCP, UDP})
Unopened: TypeAlias = dict[tuple[str, int], str]
"""(protocol, port) -> the reason why it could not be opened."""


class Switchboard:
    """Applies successive routing tables.

    It is called between reactor events, never during one, so it can close ports immediately.
    """

    def __init__(
        self, reactor: Reactor, host: str, rng: random.Random, place: Callable[[Listener], Place]
    ) -> None:
        self._reactor = reactor
        self._host = host
        self._rng = rng
        self._place = place
        self._traffic = Traffic(reactor)
        self._ports: dict[Listener, TcpListener | UdpListener] = {}
        self._true: Mapping[Listener, tuple[Endpoint, ...]] = {}
        """The applied state. Ports that failed to open are omitted, so they are retried."""
        self._table = RoutingTable()

    def install(self, table: RoutingTable) -> Unopened:
        """Apply a table whose hosts are IP addresses.

        Returns: the error for each port that is not open.
        """
        before, self._table = self._table, table
        wanted = without(
            dict(table.endpoints), served_by_others(table.endpoints.keys(), self._host)
        )
        steps = difference(self._true, wanted)
        for listener in steps.closed:
            self._close(listener)
        unopened: Unopened = {}
        for listener, endpoints in steps.due.items():
            if listener.protocol not in CARRIED:
                unopened[listener.protocol, listener.port] = (
                    f"port {listener.port}/{listener.protocol} requires kernel rules, which this "
                    "node does not use; run swarmpy doctor for the reason"
                )
                continue
            try:
                self._offer(listener, endpoints)
            except OSError as error:
                unopened[listener.protocol, listener.port] = why_not(listener, self._host, error)
        turned = (before.by_client ^ table.by_client) | (
            before.proxy_protocol ^ table.proxy_protocol
        )
        for listener in (*steps.due, *turned):
            if (port := self._ports.get(listener)) is not None:
                port.balancer.by_client = listener in table.by_client
                port.balancer.tells_client = listener in table.proxy_protocol
        self._true = without(
            wanted, [listener for listener in steps.due if listener not in self._ports]
        )
        return unopened

    def owes_answers(self) -> bool:
        """Return whether a client is waiting for a response from a removed endpoint."""
        awaited = set(self._traffic.awaited())
        return bool(awaited and awaited.difference(*self._true.values()))

    def drain(self, when_idle: Callable[[], None]) -> None:
        """Close every port, and call `when_idle` after the last connection has closed."""
        for listener in list(self._ports):
            self._close(listener)
        self._true = {}
        self._traffic.when_idle(when_idle)

    def abort(self) -> None:
        """Reset all remaining connections."""
        self._traffic.abort()

    def _offer(self, listener: Listener, offered: tuple[Endpoint, ...]) -> None:
        """Set a listener's endpoints, opening the port if necessary. Raises OSError."""
        port = self._ports.get(listener)
        if port is None:
            port = self._ports[listener] = self._open(listener)
        port.balancer.set_endpoints(offered)
        try:
            port.refresh()
        except OSError:
            self._close(listener)
            raise

    def _open(self, listener: Listener) -> TcpListener | UdpListener:
        balancer, place = Balancer(self._rng), self._place(listener)
        if listener.protocol == UDP:
            return UdpListener(self._reactor, balancer, place, listener)
        return TcpListener(self._reactor, balancer, place, listener, self._traffic)

    def _close(self, listener: Listener) -> None:
        self._ports.pop(listener).close()
