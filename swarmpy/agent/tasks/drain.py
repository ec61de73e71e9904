"""Finds out which requests a stopping task has in flight."""

from collections.abc import Collection
from typing import NamedTuple

import structlog

from swarmpy.core.container.requests import (
    OpenRequests,
    ServerSockets,
    TcpConnection,
    open_requests,
)
from swarmpy.core.container.state import Container
from swarmpy.core.container.step import ObservedState, drain_timeout_s
from swarmpy.core.dns.zone import bare_address
from swarmpy.core.model.pod import SANDBOX
from swarmpy.interfaces.dataplane import ConnectionReader
from swarmpy.pb.http_pb2 import TaskTraffic
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import PROTOCOL_TCP

log = structlog.get_logger()

NO_TRAFFIC = TaskTraffic()


class Traffic(NamedTuple):
    """The fields of `ObservedState` that a check determines."""

    requests: OpenRequests
    has_no_clients: bool


class RequestCheck:
    """Checks one task. If its connections cannot be read, only the routers' reports count."""

    __slots__ = ("_read", "cut_requests", "reported")

    def __init__(self, read: ConnectionReader | None) -> None:
        self._read = read
        self.reported = NO_TRAFFIC
        """What the routers last had open to the task."""
        self.cut_requests: int | None = None
        """How many requests were open when the task began to stop; None before that."""

    def end(self, requests: OpenRequests) -> None:
        """Ignore all further requests, because the task has begun to stop."""
        if self.cut_requests is None:
            self.cut_requests = requests.count

    async def traffic(self, task: Task, observed: ObservedState, now_ms: int) -> Traffic:
        """Read the task's sockets, and return what they and the routers show."""
        if self.cut_requests is not None:
            return Traffic(OpenRequests(early=observed.requests.early), observed.has_no_clients)
        own: list[TcpConnection] = []
        is_idle = False
        container = observed.container or observed.pod.containers.get(SANDBOX)
        if container is not None and (found := await self._sockets(task, container)):
            own = _from_clients(found.connections, task, observed, container)
            is_idle = bool(container.address) and all(
                port.protocol == PROTOCOL_TCP and port.target in found.idle_ports
                for port in task.ports
            )
        elapsed_s = (now_ms - (observed.stop_since_ms or now_ms)) / 1000 - task.drain_s
        return Traffic(
            open_requests(observed.requests, own, self.reported, elapsed_s, drain_timeout_s(task)),
            has_no_clients=is_idle and observed.unrouted_at_ms is not None,
        )

    async def _sockets(self, task: Task, container: Container) -> ServerSockets | None:
        if self._read is None or not container.running:
            return None
        try:
            return await self._read(container.pid if container.address else 0)
        except OSError as error:
            log.info("connections_not_read", task=task.id, error=str(error))
            self._read = None
            return None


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
