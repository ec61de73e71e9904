"""Implements the agent's network interfaces with the traffic process.

A client changes nothing before its first table, and closes nothing when the agent ends.
"""

import asyncio
import sys
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import fields
from typing import Final

from swarmpy.core.dns.zone import Zone
from swarmpy.core.network.endpoints import member_of
from swarmpy.core.network.overlay import default_gateway
from swarmpy.core.network.routing import RoutingTable
from swarmpy.core.routes.table import IngressTable
from swarmpy.ingress.node_log import NodeLog
from swarmpy.ingress.table_diff import diff_tables
from swarmpy.interfaces import Clock, PidLookup
from swarmpy.pb.access_log_pb2 import NodeAccessLog, NodeAccessLogRequest
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from swarmpy.pb.http_pb2 import IngressReport, TaskTraffic
from swarmpy.pb.ingress_local_pb2 import IngressTrace
from swarmpy.pb.objects_pb2 import Task
from swarmpy.traffic import protocol
from swarmpy.traffic.link import TrafficLink
from swarmpy.traffic.protocol import ProxyKind, changes

PID_POLL_S: Final = 0.1
"""Must be shorter than the time for which the DNS forwarder waits for a task's process."""


class _LastSent[T]:
    def __init__(self, link: TrafficLink, empty: T) -> None:
        self._link, self._empty = link, empty
        self._generation, self._value = 0, empty

    def swap(self, value: T) -> T:
        """Record the value that is being sent, and return the previous one of this connection."""
        before = self._value if self._generation == self._link.generation else self._empty
        self._generation, self._value = self._link.generation, value
        return before


class DnsClient:
    """Implements `NameServer`. Call `run` in the parent's TaskGroup."""

    def __init__(self, link: TrafficLink, domain: str, clock: Clock) -> None:
        self.domain = domain
        self._link = link
        self._clock = clock
        self._zone: Zone | None = None
        self._services = _LastSent[Mapping[str, ServiceEndpoints]](link, {})
        self._tasks = _LastSent[Mapping[str, Task]](link, {})
        self._pid_of: PidLookup | None = None
        self._pids: dict[str, int | None] = {}
        """Of the tasks that have DNS servers of their own."""
        self._zone_sent = asyncio.Event()
        self._listening: dict[str, str] = {}
        self._kept: frozenset[str] | None = None
        self._changing = asyncio.Lock()
        """Keeps `serve` from recording a listener that `keep` has closed before the reply came."""
        link.restorers.append(self._restore)

    def install(self, book: Zone, pid_of: PidLookup | None = None) -> None:
        self._zone, self._pid_of = book, pid_of
        self._send_zone()

    async def serve(self, network_id: str, address: str) -> str:
        if self._listening.get(network_id) == address:
            return ""
        async with self._changing:
            error, is_own = await self._link.call(lambda: protocol.ServeDns(network_id, address))
            if is_own:
                self._listening[network_id], self._kept = address, None
        return str(error)

    async def keep(self, network_ids: Collection[str]) -> None:
        if (kept := frozenset(network_ids)) != self._kept:
            async with self._changing:
                self._listening = {key: at for key, at in self._listening.items() if key in kept}
                self._kept = kept
                await self._link.call(lambda: protocol.KeepDns(kept))

    async def run(self) -> None:
        """Follow the processes of tasks with their own DNS servers, until cancelled."""
        while True:
            self._zone_sent.clear()
            await (self._clock.sleep(PID_POLL_S) if self._pids else self._zone_sent.wait())
            if self._pids != self._look_up(self._pids):
                self._send_zone()

    def _look_up(self, task_ids: Collection[str]) -> dict[str, int | None]:
        return {key: self._pid_of(key) for key in task_ids} if self._pid_of else {}

    def _send_zone(self) -> None:
        if (zone := self._zone) is not None:
            self._link.notify(lambda: self._order(zone))
            self._zone_sent.set()

    def _order(self, zone: Zone) -> protocol.SetZone:
        services, tasks = {s.id: s for s in zone.services}, {t.id: t for t in zone.tasks}
        changed = changes(self._tasks.swap(tasks), tasks)
        added = {key for key, task in changed.items() if task and member_of(task).dns_servers}
        self._pids = self._look_up(self._pids.keys() & tasks.keys() | added)
        endpoints = changes(self._services.swap(services), services)
        return protocol.SetZone(endpoints, changed, zone.domain, zone.dual_stack, self._pids)

    async def _restore(self) -> None:
        self._send_zone()
        listening, self._listening = self._listening, {}
        for network_id, address in listening.items():
            await self.serve(network_id, address)


class IngressClient:
    """Implements `Ingress`."""

    def __init__(self, link: TrafficLink, access_log: NodeLog) -> None:
        self._access_log = access_log
        link.on_ingress_requests = access_log.add
        self.port_numbers: Sequence[int] = [port.number for port in link.hello.ingress_ports]
        self._link = link
        self._excluded: frozenset[int] = frozenset()
        self._table: IngressTable | None = None
        self._sent = _LastSent(link, IngressTable())
        link.restorers.append(self._send)

    async def start(self, excluded: Collection[int] = ()) -> None:
        self._excluded = frozenset(excluded)

    async def install(self, table: IngressTable) -> Mapping[str, str]:
        self._table = table
        return await self._send()

    def draining(self) -> Sequence[TaskTraffic]:
        if self._link.ingress_draining:
            self._link.send_heartbeat()  # its reply updates the value for the next call
        return self._link.ingress_draining

    async def report(self) -> IngressReport:
        report: IngressReport = await self._link.call(protocol.GetIngressReport)
        report.table_version = self._table.version if self._table else 0
        return report

    async def read_log(self, request: NodeAccessLogRequest) -> NodeAccessLog:
        query = request.query
        trace = IngressTrace(
            route_ids=request.route_ids, follow=query.follow, count_clients=query.count_clients
        )
        await self._link.call(lambda: protocol.TraceIngress(trace))  # it brings the newest entries
        return await self._access_log.read(request)

    async def close(self) -> None:
        if not _is_agent_ending():
            self._table = None
            await self._link.call(self._order)

    async def _send(self) -> Mapping[str, str]:
        return {} if self._table is None else await self._link.call(self._order)

    def _order(self) -> protocol.SetIngress:
        before = self._sent.swap(self._table or IngressTable())
        change = None if self._table is None else diff_tables(before, self._table)
        return protocol.SetIngress(change, self._excluded)


class ProxyClient:
    """Implements `DataPlane` with a mesh router."""

    carries_virtual_addresses = keeps_clients = False
    policy_error = ""

    def __init__(self, link: TrafficLink, kind: ProxyKind) -> None:
        self.carries_virtual_ports = kind == "mesh with VIPs"
        self._link = link
        self._kind: ProxyKind = kind
        self._table: RoutingTable | None = None
        self._sent = _LastSent(link, RoutingTable())
        link.restorers.append(self._send)

    async def start(self) -> None:
        """The router starts with its first table."""

    async def try_nodes(self) -> Mapping[str, float | None]:
        return {}

    async def install(self, table: RoutingTable) -> Mapping[tuple[str, int], str]:
        self._table = table
        return await self._send()

    async def draining(self) -> Sequence[TaskTraffic]:
        return tuple(await self._link.call(lambda: protocol.GetDraining(self._kind)))

    async def keep(self) -> None:
        """The traffic process maintains the router."""

    async def close(self) -> None:
        """The ports stay open for as long as the traffic process runs."""

    async def _send(self) -> Mapping[tuple[str, int], str]:
        return {} if self._table is None else await self._link.call(self._order)

    def _order(self) -> protocol.SetProxy:
        assert self._table is not None
        before, changed = self._sent.swap(self._table), {}
        for field in fields(RoutingTable):
            if field.name in {"virtual", "ports", "own"} and self._kind in {"nftables", "ipvs"}:
                continue  # the kernel serves the VIPs
            old, new = getattr(before, field.name), getattr(self._table, field.name)
            if old is not new and old != new:
                changed[field.name] = changes(old, new) if isinstance(new, Mapping) else new
        return protocol.SetProxy(self._kind, changed)


class ApiRelayClient:
    """Implements `ApiRelay`."""

    def __init__(self, link: TrafficLink, on_listen: Callable[[str, int], None]) -> None:
        """`on_listen` is called with the address and port of each new listener."""
        self._link = link
        self._on_listen = on_listen
        self._managers: tuple[str, ...] | None = None
        self._subnet: str | None = None
        self._port = 0
        link.restorers.append(self._restore)

    def set_managers(self, addresses: Sequence[str]) -> None:
        self._managers = tuple(addresses)
        self._resend()

    async def listen(self, subnet: str) -> int:
        if subnet != self._subnet or not self._port:
            self._subnet, self._port = subnet, 0
            result = await self._link.call(self._order)
            if isinstance(result, str):
                raise OSError(result)
            self._port = result
            self._on_listen(default_gateway(subnet), self._port)
        return self._port

    def close(self) -> None:
        if self._subnet != "" and not _is_agent_ending():
            self._subnet = ""
            self._link.notify(self._order)

    def _order(self) -> protocol.SetApiRelay:
        return protocol.SetApiRelay(self._subnet or "", self._port, self._managers)

    def _resend(self) -> None:
        if self._subnet:
            self._link.notify(self._order)

    async def _restore(self) -> None:
        self._resend()


def _is_agent_ending() -> bool:
    """Return whether the caller is cleaning up after a cancellation or an error."""
    return sys.exception() is not None
