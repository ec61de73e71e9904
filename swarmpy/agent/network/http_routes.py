"""Builds the ingress table from the assigned HTTP routes and installs it in the router."""

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

import structlog

from swarmpy.core.cluster.dashboard import ROUTE_ID as DASHBOARD
from swarmpy.core.model.protocol import TCP
from swarmpy.core.routes.other_proxies.takeover import host_ports, mesh_ports
from swarmpy.core.routes.table import IngressTable, TableBuilder
from swarmpy.interfaces import Ingress
from swarmpy.interfaces.ingress import DashboardRelay
from swarmpy.pb.access_log_pb2 import NodeAccessLog, NodeAccessLogRequest
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from swarmpy.pb.http_pb2 import IngressReport, IngressSettings, ServerCertificate, TaskTraffic
from swarmpy.pb.objects_pb2 import Route, Task

log = structlog.get_logger()

RETRY_S = 5.0
"""The delay before retrying a port that is in use."""
Closed = Mapping[tuple[str, int], str]
"""Why a port could not be opened, by protocol and port."""


class HttpRoutes:
    """Runs the router while routes exist. Routes stay in effect without managers."""

    def __init__(
        self, ingress: Ingress | None, node_id: str, dashboard: DashboardRelay | None = None
    ) -> None:
        """If `ingress` is None, the node receives no routes and this object does nothing."""
        self._ingress = ingress
        self._dashboard = dashboard
        self._tables = TableBuilder(node_id)
        self.routes: dict[str, Route] = {}
        """The worker updates this and the next two; `set_services` is called afterwards."""
        self.certificates: dict[str, ServerCertificate] = {}
        self.settings: dict[str, IngressSettings] = {}
        """Has at most one entry."""
        self.closed: Closed = {}
        self.on_closed: Callable[[], None] = lambda: None
        """Called when `closed` has changed, or the router has released its ports."""
        self.serving = asyncio.Event()
        """Set once the first table is installed, or at once without a router."""
        if ingress is None:
            self.serving.set()
        self._services: Collection[ServiceEndpoints] = ()
        self._host_ports: set[int] = set()
        self._taken: set[int] = set()
        """The ports that the router leaves to services."""
        self._has_leader = False
        self._assigned_index = 0
        self._index = 0
        """The store index of the installed table."""
        self._index_changed = asyncio.Condition()
        self._installed: IngressTable | None = None
        """None while the router is not running."""
        self._changed = asyncio.Event()

    @property
    def wanted_ports(self) -> Collection[int]:
        """The router's ports if it has routes, whether or not they are open."""
        return self._ingress.port_numbers if self._ingress is not None and self.routes else ()

    def set_services(self, services: Collection[ServiceEndpoints], index: int) -> None:
        """Route to the tasks of these services, which reflect the store at `index`."""
        self._services, self._assigned_index = services, index
        self._changed.set()

    def set_tasks(self, tasks: Iterable[Task]) -> None:
        """Set the local tasks, which may publish a port of the router in host mode."""
        ports = host_ports(tasks) if self._ingress is not None else set()
        if ports != self._host_ports:
            self._host_ports = ports
            if self.routes:
                self._changed.set()

    def set_connected(self, *, has_leader: bool) -> None:
        """Without a leader, the router checks whether it still reaches any task."""
        if has_leader != self._has_leader:
            self._has_leader = has_leader
            if self._installed is not None:
                self._changed.set()

    async def wait_for_index(self, index: int) -> None:
        """Wait until new requests are routed by the state at `index` or later."""
        if self._ingress is not None:
            async with self._index_changed:
                await self._index_changed.wait_for(lambda: self._index >= index)

    def draining(self) -> Sequence[TaskTraffic]:
        """Return the traffic to tasks that were removed from the routes."""
        return () if self._ingress is None or self._installed is None else self._ingress.draining()

    async def report(self) -> IngressReport:
        """Return the router's report, which is empty if it is not running."""
        if self._ingress is None or self._installed is None:
            return IngressReport()
        return await self._ingress.report()

    async def read_log(self, request: NodeAccessLogRequest) -> NodeAccessLog:
        return NodeAccessLog() if self._ingress is None else await self._ingress.read_log(request)

    async def run(self) -> None:
        """Install every change and retry failed ports, until cancelled."""
        if self._ingress is None:
            return
        try:
            while True:
                try:
                    async with asyncio.timeout(RETRY_S if self.closed else None):
                        await self._changed.wait()
                except TimeoutError:
                    pass
                self._changed.clear()
                index = self._assigned_index
                self._set_closed(await self._install(self._ingress))
                self.serving.set()
                async with self._index_changed:
                    self._index = index
                    self._index_changed.notify_all()
        finally:
            if self._dashboard is not None:
                self._dashboard.close()
            if self._installed is not None:
                await self._ingress.close()

    async def _install(self, ingress: Ingress) -> Closed:
        """Install the current table and return the ports that could not be opened."""
        dashboard = await self._dashboard_endpoints()
        ports = set(ingress.port_numbers)
        taken = ports & (mesh_ports(self._services) | self._host_ports) if self.routes else ports
        if self._installed is not None and taken != self._taken:
            self._installed = None
            await ingress.close()
            self.on_closed()  # the data plane may be waiting for a port
        self._taken = taken
        if taken == ports:
            return {}
        if self._installed is None:
            await ingress.start(taken)
            self._installed = IngressTable()
        services = [*self._services, *dashboard] if dashboard else self._services
        settings = IngressSettings(has_no_leader=not self._has_leader)
        for assigned in self.settings.values():
            settings.MergeFrom(assigned)
        table = self._tables.build(self.routes, services, self.certificates.values(), settings)
        if table is self._installed and not self.closed:
            return {}
        closed = await ingress.install(table)
        self._installed = table
        return {
            (TCP, int(address.rpartition(":")[2])): f"for HTTP: {reason}"
            for address, reason in closed.items()
        }

    async def _dashboard_endpoints(self) -> list[ServiceEndpoints]:
        """Run the relay while the dashboard has a route, and return it as that route's backend."""
        if self._dashboard is None:
            return []
        if (route := self.routes.get(DASHBOARD)) is None:
            self._dashboard.close()
            return []
        target = route.spec.backends[0].port
        try:
            host, port = await self._dashboard.listen(target)
        except OSError as error:
            log.warning("dashboard_relay_not_opened", error=str(error))
            return []
        endpoints = ServiceEndpoints(id=DASHBOARD, name=DASHBOARD)
        frontend = endpoints.frontends.add()
        frontend.port.target = target
        frontend.backends.add(task_id=DASHBOARD, host=host, port=port)
        return [endpoints]

    def _set_closed(self, closed: Closed) -> None:
        if closed != self.closed:
            self.closed = closed
            self.on_closed()
