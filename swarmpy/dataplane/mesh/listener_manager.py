"""Opens, updates and closes the mesh router's listeners. Runs in the reactor's thread."""

import random
from collections.abc import Callable, Mapping
from typing import Final

from swarmpy.core.container.requests import AMBIGUOUS_SHARE, DRAIN_TIMEOUT_S
from swarmpy.core.model.diff import without
from swarmpy.core.model.protocol import TCP, UDP
from swarmpy.core.network.routing import Endpoint, Listener, RoutingTable
from swarmpy.dataplane.listener_diff import diff_listeners
from swarmpy.dataplane.mesh.balance import Balancer
from swarmpy.dataplane.mesh.connection_table import ConnectionTable
from swarmpy.dataplane.mesh.ports import covered_by_wildcard, describe_bind_error
from swarmpy.dataplane.mesh.reactor import Reactor
from swarmpy.dataplane.mesh.relay import Relay
from swarmpy.dataplane.mesh.socket_factory import SocketFactory
from swarmpy.dataplane.mesh.tcp_listener import TcpListener
from swarmpy.dataplane.mesh.udp_listener import UdpListener

SUPPORTED_PROTOCOLS: Final = frozenset({TCP, UDP})
REUSED_WAIT_S: Final = DRAIN_TIMEOUT_S * AMBIGUOUS_SHARE
type PortErrors = dict[tuple[str, int], str]
"""(protocol, port) -> the reason why it could not be opened."""


class ListenerManager:
    """Applies successive routing tables.

    It is called between reactor events, never during one, so it can close ports immediately.
    """

    def __init__(
        self,
        reactor: Reactor,
        host: str,
        rng: random.Random,
        factory_for: Callable[[Listener], SocketFactory],
    ) -> None:
        self._reactor = reactor
        self._host = host
        self._rng = rng
        self._factory_for = factory_for
        self._connections = ConnectionTable(reactor)
        self._ports: dict[Listener, TcpListener | UdpListener] = {}
        self._applied: Mapping[Listener, tuple[Endpoint, ...]] = {}
        """The applied state. Ports that failed to open are omitted, so they are retried."""
        self._table = RoutingTable()
        self._removed_at_s: dict[Relay, float] = {}
        """When each connection was first found to wait for a removed endpoint."""

    def install(self, table: RoutingTable) -> PortErrors:
        """Apply a table whose hosts are IP addresses.

        Returns: the error for each port that is not open.
        """
        before, self._table = self._table, table
        desired = without(
            dict(table.endpoints), covered_by_wildcard(table.endpoints.keys(), self._host)
        )
        steps = diff_listeners(self._applied, desired)
        for listener in steps.closed:
            self._close(listener)
        errors: PortErrors = {}
        updated = dict(steps.updated)
        for key in before.held ^ table.held:
            if isinstance(key, Listener) and key in desired:
                updated[key] = desired[key]
        for listener, endpoints in updated.items():
            if listener.protocol not in SUPPORTED_PROTOCOLS:
                errors[listener.protocol, listener.port] = (
                    f"port {listener.port}/{listener.protocol} requires kernel rules, which this "
                    "node does not use; run swarmpy doctor on it for the reason"
                )
                continue
            try:
                self._set_endpoints(listener, endpoints)
            except OSError as error:
                errors[listener.protocol, listener.port] = describe_bind_error(
                    listener, self._host, error
                )
        toggled = (before.by_client ^ table.by_client) | (
            before.proxy_protocol ^ table.proxy_protocol
        )
        for listener in (*updated, *toggled):
            if (port := self._ports.get(listener)) is not None:
                port.balancer.by_client = listener in table.by_client
                port.balancer.proxy_protocol = listener in table.proxy_protocol
        self._applied = without(
            desired, [listener for listener in updated if listener not in self._ports]
        )
        return errors

    def awaited_responses(self) -> list[tuple[str, int]]:
        """Return the task id and source port of each request that waits for a removed task.

        On a connection that was used before, the client's data may need no response, so it counts
        for a limited time. See core/container/requests.py.
        """
        relays, now_s = list(self._connections.awaited()), self._reactor.now_s
        removed = {relay.target.endpoint for relay in relays}
        if removed:
            removed = removed.difference(*self._applied.values())
        # A request stays in the result if its task returns to the table.
        self._removed_at_s = {
            relay: self._removed_at_s.get(relay, now_s)
            for relay in relays
            if relay.target.endpoint in removed or relay in self._removed_at_s
        }
        return [
            (relay.target.endpoint.task_id, relay.source_port)
            for relay, removed_at_s in self._removed_at_s.items()
            if not relay.has_responded or now_s - removed_at_s < REUSED_WAIT_S
        ]

    def drain(self, when_idle: Callable[[], None]) -> None:
        """Close every port, and call `when_idle` after the last connection has closed."""
        for listener in list(self._ports):
            self._close(listener)
        self._applied = {}
        self._connections.when_idle(when_idle)

    def abort(self) -> None:
        """Reset all remaining connections."""
        self._connections.abort()

    def _set_endpoints(self, listener: Listener, endpoints: tuple[Endpoint, ...]) -> None:
        """Set a listener's endpoints, opening the port if necessary. Raises OSError."""
        port = self._ports.get(listener)
        if port is None:
            port = self._ports[listener] = self._open(listener)
        port.balancer.set_endpoints(endpoints)
        if isinstance(port, TcpListener):
            port.is_held = listener in self._table.held
        try:
            port.refresh()
        except OSError:
            self._close(listener)
            raise

    def _open(self, listener: Listener) -> TcpListener | UdpListener:
        balancer, factory = Balancer(self._rng), self._factory_for(listener)
        if listener.protocol == UDP:
            return UdpListener(self._reactor, balancer, factory, listener)
        return TcpListener(self._reactor, balancer, factory, listener, self._connections)

    def _close(self, listener: Listener) -> None:
        self._ports.pop(listener).close()
