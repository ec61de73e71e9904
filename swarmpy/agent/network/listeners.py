"""Keeps published ports away from the node's own listeners, and retries those that fail to bind."""

import asyncio
import errno
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import replace

import structlog

from swarmpy.core.model.diff import without
from swarmpy.core.model.protocol import PROTOCOLS, TCP
from swarmpy.core.network.port_remedies import reserved_reason
from swarmpy.core.network.reserved_ports import OTHER_CONFLICT, RESOLVED, SSH_PORT, SWARMPY
from swarmpy.core.network.routing import Listener, RoutingTable
from swarmpy.interfaces import Clock
from swarmpy.observe.port_holder import Program, port_holder
from swarmpy.pb.objects_pb2 import ClosedPort, NodeListener

log = structlog.get_logger()

type Closed = dict[tuple[str, int], str]
"""Why a published port is not open, by protocol and port."""

RETRY_S = 2.0
SSH = (TCP, SSH_PORT)
EVERY_ROLE = "every role"
"""The group of reservations that is part of the node's description."""


class NodeListeners:
    """The ports on which the daemon listens, whether or not they are bound at the moment.

    The daemon reserves them, and the agent leaves them out of the routing table.
    """

    def __init__(
        self,
        published_address: str = "",
        program_on: Callable[[int, str], Program | None] = lambda _port, _protocol: None,
    ) -> None:
        """`published_address` is where published ports listen; empty for all addresses."""
        self.published_address = published_address
        self._program_on = program_on
        self._withheld_for: dict[tuple[str, int], str] = {}
        """The purpose of each reservation that withholds a published port."""
        self._groups: dict[str, Mapping[Listener, str]] = {}
        self._failures: dict[int, ClosedPort] = {}
        self._installed: Collection[Listener] = ()
        self._has_installed = asyncio.Event()
        self._ssh_holder = ""
        """Why the SSH port could not be published, if a program of the host had it."""
        self.on_change: Callable[[], None] = lambda: None
        """Called when the reservations or the failures have changed."""

    def reserve(self, group: str, listeners: Mapping[Listener, str]) -> None:
        """Replace a group of reservations. Each has its purpose, as in `reserved_ports`."""
        if listeners != self._groups.get(group, {}):
            self._groups[group] = listeners
            self.on_change()

    def described(self) -> list[NodeListener]:
        return [
            NodeListener(protocol=PROTOCOLS[own.protocol], port=own.port, purpose=purpose)
            for own, purpose in sorted(self._groups.get(EVERY_ROLE, {}).items())
        ]

    async def wait_until_free(self) -> None:
        """Wait until the data plane has closed the published ports that are reserved now."""
        while any(self._conflicts(self._installed)):
            self._has_installed.clear()
            await self._has_installed.wait()

    async def bind[T](
        self, purpose: str, port: int, bind: Callable[[], T], clock: Clock, failure_event: str
    ) -> T:
        """Call `bind` until it raises no OSError. Meanwhile, the TCP port is among `failures`."""
        try:
            while True:
                try:
                    return bind()
                except OSError as error:
                    is_taken = error.errno == errno.EADDRINUSE
                    reason = f"in use by {port_holder(port)}" if is_taken else str(error)
                if self.report(purpose, port, reason):
                    log.warning(failure_event, port=port, error=reason, retry_s=RETRY_S)
                await clock.sleep(RETRY_S)
        finally:
            self.report(purpose, port, "")

    def report(self, purpose: str, port: int, reason: str) -> bool:
        """Record why a TCP port is not bound, or "" once it is. Return whether that is new."""
        before = self._failures.pop(port, None)
        if reason:
            self._failures[port] = ClosedPort(
                protocol=PROTOCOLS[TCP], port=port, reason=reason, listener=purpose
            )
        is_changed = before != self._failures.get(port)
        if is_changed:
            self.on_change()
        return is_changed

    def failures(self) -> list[ClosedPort]:
        return [self._failures[port] for port in sorted(self._failures)]

    def withhold(self, table: RoutingTable) -> tuple[RoutingTable, Closed]:
        """Return the table without the published ports that would displace a listener."""
        purposes = dict(self._conflicts(table.endpoints))
        self._withheld_for = {(one.protocol, one.port): purposes[one] for one in purposes}
        withheld = {one: reserved_reason(purpose) for one, purpose in purposes.items()}
        if self._ssh_holder:
            on_ssh = [one for one in table.endpoints if (one.protocol, one.port) == SSH]
            withheld |= dict.fromkeys(on_ssh, self._ssh_holder)
            self._ssh_holder = self._ssh_holder if on_ssh else ""
        if withheld:
            endpoints, held = without(table.endpoints, withheld), table.held.difference(withheld)
            table = replace(table, endpoints=endpoints, held=held)
        self._installed = {*self._installed, *table.endpoints}  # both are open during the change
        return table, {(one.protocol, one.port): reason for one, reason in withheld.items()}

    def installed(self, table: RoutingTable, closed: Mapping[tuple[str, int], str]) -> None:
        """Record the result of installing a table from `withhold`.

        An SSH port that is in use is not retried, because it would be taken when the SSH server
        restarts. A port of the container engine belongs to a task, which may be stopping.
        """
        if "in use" in (reason := closed.get(SSH, "")) and "docker" not in reason:
            self._ssh_holder = f"{reason}; once it is free for good, run swarmpy restart there"
        self._installed = table.endpoints
        self._has_installed.set()

    def conflict_on(self, protocol: str, port: int) -> str:
        """Return `ClosedPort.conflict` for a port that was withheld or could not be bound."""
        if purpose := self._withheld_for.get((protocol, port)):
            return purpose
        program = self._program_on(port, protocol)
        if program and program.name in {RESOLVED, SWARMPY}:
            return program.name
        return OTHER_CONFLICT

    def _conflicts(self, published: Collection[Listener]) -> Iterator[tuple[Listener, str]]:
        """Yield each published port that overlaps with a reservation, and the latter's purpose."""
        reserved = {
            (own.protocol, own.port): (own.address, purpose)
            for group in self._groups.values()
            for own, purpose in group.items()
        }
        for one in published:
            if found := reserved.get((one.protocol, one.port)):
                address = one.address or self.published_address
                if not address or found[0] in {"", address}:
                    yield one, found[1]
