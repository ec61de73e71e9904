"""Builds this node's routing table from the assigned load balancers and installs it."""

import asyncio
import contextlib
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial

import structlog

from swarmpy.agent.network.dns import DnsSync
from swarmpy.agent.network.endpoint_merger import EndpointMerger
from swarmpy.agent.network.http_routes import HttpRoutes
from swarmpy.agent.network.listeners import Closed, NodeListeners
from swarmpy.agent.network.loopback import LoopbackPorts
from swarmpy.agent.network.task_ports import TaskPortRoutes
from swarmpy.core.container.step import DRAIN_POLL_S
from swarmpy.core.model.diff import DerivedMapping, without
from swarmpy.core.model.protocol import PROTOCOLS, TCP, UDP
from swarmpy.core.network.dual_stack import DualStack
from swarmpy.core.network.hold import HoldTimer
from swarmpy.core.network.kubernetes_service import pod_network, relay_endpoints
from swarmpy.core.network.loopback import INGRESS, publishers
from swarmpy.core.network.manual_endpoints import with_external_endpoints
from swarmpy.core.network.ports import CLIENTS, tunnel_probe_result
from swarmpy.core.network.reserved_ports import CONTAINER_DNS, DNS_PORT
from swarmpy.core.network.routing import (
    Endpoint,
    Listener,
    LocalNode,
    RoutingTable,
    RoutingTableBuilder,
)
from swarmpy.core.routes.reports.traffic import merge_traffic
from swarmpy.interfaces import ApiRelay, DataPlane
from swarmpy.pb.dispatcher_pb2 import ClosedPorts, Guard, PortProbe, ServiceEndpoints
from swarmpy.pb.http_pb2 import TaskTraffic
from swarmpy.pb.objects_pb2 import ClosedPort, Network, NodeFault, Task

log = structlog.get_logger()

RETRY_S = 5.0
"""The delay before retrying a port that is in use."""


@dataclass(frozen=True, slots=True)
class RouteReport:
    """What the leader needs to know before a task may stop."""

    index: int = 0
    """The store index of the installed routes."""
    draining: tuple[TaskTraffic, ...] = ()
    """The traffic to tasks that are no longer in them."""


class RouteSync:
    """The desired state of the data plane. It stays in effect without managers."""

    def __init__(  # noqa: PLR0913, PLR0915
        self,
        data_plane: DataPlane,
        node_id: str = "",
        networks: Mapping[str, Network] | None = None,
        dns: DnsSync | None = None,
        http: HttpRoutes | None = None,
        *,
        supports_overlays: bool = True,
        listeners: NodeListeners | None = None,
    ) -> None:
        """`networks` are those of the node's tasks, by id, kept up to date by the worker."""
        self._node_id = node_id
        self._supports_overlays = supports_overlays
        self._networks: Mapping[str, Network] = {} if networks is None else networks
        self.balancers: dict[str, ServiceEndpoints] = {}
        """Changed by the worker, which then calls `refresh`."""
        self.guards: dict[str, Guard] = {}
        """Network policies. Also changed by the worker."""
        self._installed_guards: Mapping[str, Guard] = {}
        self.merger = EndpointMerger()
        """Updated from gossip; `refresh` is called afterwards."""
        self.nodes: frozenset[str] = frozenset()
        """As in `RoutingTable`. Also updated from gossip."""
        self.is_synced = False
        """There is a full assignment set. Until then, the previous daemon's rules stay."""
        self.assigned_index = 0
        """The store index of the latest assignments. Set by the worker."""
        self._index = 0
        """The store index of the installed table."""
        self._data_plane = data_plane
        self._dns = dns
        self.task_ports: TaskPortRoutes | None = None
        """Set by the agent before `run`."""
        self.api_relay: ApiRelay | None = None
        """Also set by the agent."""
        self.loopback: LoopbackPorts | None = None
        """Also set by the agent."""
        self.on_installed: Callable[[Mapping[str, ServiceEndpoints]], None] = lambda _services: None
        """Also set by the agent."""
        self.http = http or HttpRoutes(None, node_id)
        self._tables = RoutingTableBuilder()
        self._holds = HoldTimer()
        self._external = DerivedMapping[str, ServiceEndpoints, ServiceEndpoints](
            with_external_endpoints
        )
        self._changed = asyncio.Event()
        self._installed = asyncio.Condition()
        self._closed_ports: Mapping[tuple[str, int], str] | None = None
        """None before anything was installed."""
        self._endpoints: Mapping[Listener, Sequence[Endpoint]] = {}
        if dns is not None:
            dns.on_errors_changed = self.refresh
        self.http.on_closed = self.refresh
        self._listeners = listeners or NodeListeners()
        self._conflicts: dict[tuple[str, int], str] = {}
        """`ClosedPort.conflict` of each closed port."""
        self._listeners.on_change = self.refresh

    def refresh(self) -> None:
        """Schedule an update of the routing table."""
        self._changed.set()

    def serve(self, *, is_stored: bool) -> None:
        """Install a full assignment set. A stored one may list nodes that have failed since."""
        listed: set[str] = set()
        for service in self.balancers.values() if is_stored else ():
            listed.update(member.node_id for member in service.members)
            listed.update(one.node_id for port in service.frontends for one in port.backends)
        self.merger.presume_down(listed - {self._node_id, ""})
        self.is_synced = True
        self.refresh()

    def set_connected(self, *, has_leader: bool) -> None:
        """Record that a session has begun or ended."""
        self.http.set_connected(has_leader=has_leader)
        self.merger.set_connected(has_leader=has_leader)
        self.refresh()

    def set_tasks(self, tasks: Sequence[Task]) -> None:
        """Set the tasks of this node."""
        self.http.set_tasks(tasks)
        if self.loopback is not None and self.loopback.set_tasks(tasks):
            self.refresh()

    @property
    def open_ports(self) -> Mapping[Listener, Sequence[Endpoint]]:
        """The open listeners of this node, with their backends."""
        closed = self._closed_ports or {}
        return {
            listener: backends
            for listener, backends in self._endpoints.items()
            if (listener.protocol, listener.port) not in closed
        }

    async def probe_nodes(self) -> dict[str, PortProbe]:
        """Ping the nodes that client traffic is forwarded to; return results by node id."""
        round_trips = await self._data_plane.try_nodes()
        return {
            node_id: tunnel_probe_result(CLIENTS, address, round_trips[address])
            for node_id, address in self.merger.hosts.items()
            if address in round_trips
        }

    async def closed_ports(self, last_sent: ClosedPorts | None) -> ClosedPorts:
        """Return the ports that could not be opened, once they differ from `last_sent`."""
        async with self._installed:
            await self._installed.wait_for(
                lambda: self._closed_ports_report() not in (None, last_sent)
            )
        now = self._closed_ports_report()
        assert now is not None
        return now

    async def wait_until_serving(self) -> None:
        """Wait until the first table has reached the data plane, the ingress and the DNS server."""
        async with self._installed:
            await self._installed.wait_for(lambda: self._closed_ports is not None)
        await self.http.serving.wait()
        if self._dns is not None:
            await self._dns.serving.wait()

    async def installed_index(self, last_sent: int) -> int:
        """Return the store index of the installed routes, once it exceeds `last_sent`."""
        async with self._installed:
            await self._installed.wait_for(lambda: self._index > last_sent)
        index = self._index
        await self.http.wait_for_index(index)
        return index

    async def next_report(self, last_sent: RouteReport) -> RouteReport:
        """Return the state of the routes, once it differs from `last_sent`."""
        while True:
            index = last_sent.index
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(DRAIN_POLL_S if last_sent.draining else None):
                    index = await self.installed_index(index)
            draining = [*await self._data_plane.draining(), *self.http.draining()]
            if self.loopback is not None:
                draining += await self.loopback.draining()
            report = RouteReport(index, tuple(merge_traffic(draining)))
            if report != last_sent:
                return report

    def is_held(self, service_id: str) -> bool:
        """Return whether traffic to a service waits for its next ready task."""
        return service_id in self._holds

    def hold_left_s(self, service_id: str) -> float:
        """Return the time until a service's hold expires, as `HoldTimer.left_s` does."""
        return self._holds.left_s(service_id, asyncio.get_running_loop().time())

    def policy_wait_reason(self, task: Task) -> str:
        """Return why the rules of a task's network policies may not exist yet, or ""."""
        addresses = {assigned.address.partition("/")[0] for assigned in task.addresses}
        for key, guard in self.guards.items():
            selected = addresses.intersection(guard.addresses)
            if selected and (error := self._data_plane.policy_error):
                return f"waiting for its network policy rules, which cannot be written: {error}"
            if not selected.issubset(self._installed_guards.get(key, Guard()).addresses):
                return "waiting for its network policy rules"
        return ""

    def policy_faults(self, fault: NodeFault | None) -> list[NodeFault]:
        """Return the fault for `status`, if a policy selects one of this node's tasks."""
        if fault is None and (error := self._data_plane.policy_error):
            cause = f"it cannot write the rules of its network policies: {error}"
            fault = NodeFault(cause=cause, remedy="run swarmpy doctor on that host")
        if fault is None or not self.guards:
            return []
        return [NodeFault(reason="PoliciesNotEnforced", cause=fault.cause, remedy=fault.remedy)]

    async def run(self) -> None:
        """Install every change and retry failed ports, until cancelled."""
        now_s = asyncio.get_running_loop().time
        while True:
            has_closed = self._closed_ports or (self.loopback and self.loopback.closed)
            due_s = (self._holds.next_expiry_s, now_s() + RETRY_S if has_closed else None)
            try:
                async with asyncio.timeout_at(min(filter(None, due_s), default=None)):
                    await self._changed.wait()
            except TimeoutError:
                pass
            self._changed.clear()
            if not self.is_synced:
                continue
            balancers, index = self.merger.merge(self.balancers), self.assigned_index
            balancers = self._holds.apply(balancers, now_s())
            if (api := await self._kubernetes_service()) is not None:
                balancers = {**balancers, api.id: api}
            of_tasks, balancers = balancers, self._external.update(balancers)
            local = LocalNode(self._node_id, dict(self._networks), self._supports_overlays)
            if self._dns is not None:
                self._dns.set_services(balancers, self.merger.hosts)
            if self.task_ports is not None:
                await self.task_ports.set_services(of_tasks)  # before anything connects to them
            self.http.set_services(balancers.values(), index)
            dual_stack = DualStack.of(self._networks.values())
            guards = tuple(dual_stack.extend_guard(self.guards[key]) for key in sorted(self.guards))
            table = replace(self._tables.next(balancers, local), guards=guards, nodes=self.nodes)
            table = replace(table, hold_expiry_s=self._holds.next_expiry_s)
            table, closed = await self._install(table, balancers.values())
            self._installed_guards = {guard.id: guard for guard in guards}
            closed = {**self.http.closed, **closed}
            self._log(closed, self._closed_ports or {})
            self._conflicts = {key: self._listeners.conflict_on(*key) for key in closed}
            self._closed_ports, self._index = closed, index
            self._endpoints = table.endpoints
            self.on_installed(of_tasks)
            async with self._installed:
                self._installed.notify_all()

    async def _install(
        self, table: RoutingTable, services: Iterable[ServiceEndpoints]
    ) -> tuple[RoutingTable, Closed]:
        """Install a table and the loopback ports. Return what is left of it, and its errors."""
        loopback = self.loopback
        if loopback is None or loopback.is_idle:
            table, withheld = self._listeners.withhold(table)
            closed = await self._data_plane.install(table)
            self._listeners.installed(table, closed)
            return table, {**closed, **withheld}
        wanted = await self._loopback_table(loopback, services)
        local = wanted.endpoints
        both, withheld = self._listeners.withhold(
            replace(table, endpoints={**table.endpoints, **local})
        )
        table = replace(both, endpoints=without(both.endpoints, local))
        allowed = replace(wanted, endpoints=without(local, local.keys() - both.endpoints.keys()))
        install_loopback = partial(loopback.install, allowed, withheld, self._listeners.conflict_on)
        errors = await install_loopback()  # first: it may release a port
        closed = await self._data_plane.install(table)
        if errors:
            errors = await install_loopback()
        self._listeners.installed(both, {**errors, **closed})
        return table, {**closed, **without(withheld, {(key.protocol, key.port) for key in local})}

    async def _loopback_table(
        self, loopback: LoopbackPorts, services: Iterable[ServiceEndpoints]
    ) -> RoutingTable:
        """Return the loopback ports that neither the ingress nor the routing mesh rules out."""
        address = self._listeners.published_address
        ingress = {Listener(TCP, port, address): INGRESS for port in self.http.wanted_ports}
        ports = ((one.name, frontend.port) for one in services for frontend in one.frontends)
        return await loopback.table(ingress, publishers(ports, address), self.is_held)

    async def _kubernetes_service(self) -> ServiceEndpoints | None:
        """Run the relay to the Kubernetes API while this node has pods, and return its service."""
        if self.api_relay is None:
            return None
        network = pod_network(self._networks.values())
        if network is None or not network.subnet:
            self.api_relay.close()
            return None
        try:
            port = await self.api_relay.listen(network.subnet)
        except OSError as error:
            log.warning("kubernetes_relay_not_opened", error=str(error))
            return None
        return relay_endpoints(network, self._node_id, port)

    def _dns_failures(self) -> list[ClosedPort]:
        """Return DNS listener errors as a closed port 53."""
        errors = {} if self._dns is None else self._dns.errors
        if not errors:
            return []
        reason = "; ".join(dict.fromkeys(errors.values()))
        reason += ": containers on that network resolve service names through the engine's DNS"
        return [
            ClosedPort(
                protocol=PROTOCOLS[UDP], port=DNS_PORT, reason=reason, listener=CONTAINER_DNS
            )
        ]

    def _closed_ports_report(self) -> ClosedPorts | None:
        if self._closed_ports is None:
            return None
        published = [
            ClosedPort(
                protocol=PROTOCOLS[protocol],
                port=port,
                reason=reason,
                conflict=self._conflicts[protocol, port],
            )
            for (protocol, port), reason in sorted(self._closed_ports.items())
        ]
        loopback = () if self.loopback is None else self.loopback.closed
        own = [*self._listeners.failures(), *self._dns_failures()]
        return ClosedPorts(ports=[*own, *published, *loopback])

    @staticmethod
    def _log(closed: Mapping[tuple[str, int], str], before: Mapping[tuple[str, int], str]) -> None:
        """Log only changes, because port conflicts tend to persist."""
        for (protocol, port), reason in closed.items():
            if before.get((protocol, port)) != reason:
                log.error("port_not_opened", protocol=protocol, port=port, error=reason)
        for protocol, port in sorted(before.keys() - closed.keys()):
            log.info("port_opened_on_retry", protocol=protocol, port=port)
