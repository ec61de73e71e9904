"""Finds out whether a stopping task's own connections have requests in flight."""

from collections.abc import Collection
from typing import NamedTuple

import structlog

from swarmpy.core.container.requests import TcpConnection, has_requests
from swarmpy.core.container.state import Container
from swarmpy.core.container.step import ObservedState, drain_timeout_s
from swarmpy.core.dns.zone import bare_address
from swarmpy.core.model.pod import SANDBOX
from swarmpy.interfaces.dataplane import ConnectionReader
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import PROTOCOL_TCP

log = structlog.get_logger()


class Traffic(NamedTuple):
    """The fields of `ObservedState` that a check determines. The defaults mean unknown."""

    has_open_requests: bool = False
    has_no_clients: bool = False


class RequestCheck:
    """Checks one task. If its connections cannot be read, only the routers' reports count."""

    __slots__ = ("_read", "stream_ports")

    def __init__(self, read: ConnectionReader | None) -> None:
        self._read = read
        self.stream_ports: Collection[int] = ()
        """The client ports of connections that a router knows to be streams."""

    def end(self) -> None:
        """Ignore all further requests, because the task has begun to stop."""
        self._read = None

    async def traffic(self, task: Task, observed: ObservedState, now_ms: int) -> Traffic:
        """Read the task's sockets, and return what they show."""
        container = observed.container or observed.pod.containers.get(SANDBOX)
        if self._read is None or container is None or not container.running:
            return Traffic()
        try:
            found = await self._read(container.pid if container.address else 0)
        except OSError as error:
            log.info("connections_not_read", task=task.id, error=str(error))
            self.end()
            return Traffic()
        elapsed_s = (now_ms - (observed.stop_since_ms or now_ms)) / 1000 - task.drain_s
        own = _from_clients(found.connections, task, observed, container)
        is_idle = bool(container.address) and all(
            port.protocol == PROTOCOL_TCP and port.target in found.idle_ports for port in task.ports
        )
        return Traffic(
            has_open_requests=has_requests(
                own, self.stream_ports, elapsed_s, drain_timeout_s(task)
            ),
            has_no_clients=is_idle and observed.unrouted_at_ms is not None,
        )


def _from_clients(
    found: Collection[TcpConnection], task: Task, observed: ObservedState, container: Container
) -> list[TcpConnection]:
    """Omit connections within the task, and those of other programs in the host's namespace."""
    if not container.address:
        ports = {one.host_port for one in (*observed.status.ports, *container.loopback_targets)}
        return [one for one in found if one.port in ports]
    addresses = {container.address, *(bare_address(one.address) for one in task.addresses)}
    return [
        one for one in found if one.address in addresses or ":" in one.address.removeprefix("::1")
    ]
