"""The servers of the traffic process. Each is imported and started when it is first needed."""

import asyncio
import os
import random
import socket
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import replace
from typing import TYPE_CHECKING, Final

import structlog

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.dns.zone import Zone
from swarmpy.core.network.routing import RoutingTable
from swarmpy.core.routes.table import IngressTable
from swarmpy.errors import Unavailable
from swarmpy.ingress.request_buffer import RequestBuffer
from swarmpy.interfaces import Clock, PidLookup
from swarmpy.pb.http_pb2 import IngressReport, TaskTraffic
from swarmpy.pb.ingress_local_pb2 import IngressTrace
from swarmpy.system.listening_sockets import ListeningSockets
from swarmpy.traffic import tables
from swarmpy.traffic.protocol import Hello, ProxyKind

if TYPE_CHECKING:
    from swarmpy.dataplane.api_relay import TcpApiRelay
    from swarmpy.dataplane.dns import DnsServer
    from swarmpy.dataplane.mesh import MeshRouter
    from swarmpy.ingress.http_router import HttpRouter

log = structlog.get_logger()

PROXY_DRAIN_S: Final = 5.0
"""How long open connections may continue after a proxy is closed."""
HANDOVER_DRAIN_S: Final = 600.0
"""The same once another process has its ports. A proxy cannot ask a client to reconnect."""


class Server:
    """Runs its jobs in order, in one task. Call the asynchronous methods only from a job."""

    def __init__(self, hello: Hello, clock: Clock, sockets: ListeningSockets) -> None:
        self.jobs: asyncio.Queue[Callable[[], Awaitable[object]] | None] = asyncio.Queue()
        """None closes the server permanently."""
        self._hello = hello
        self._clock = clock
        self._sockets = sockets
        self._running = AsyncExitStack()
        self._tasks = TaskGroup()

    async def run(self) -> None:
        async with self._tasks, self._running:
            while job := await self.jobs.get():
                await job()
            await self.close()

    async def close(self) -> None:
        """Close the ports and drain the connections. A later table starts the server again."""
        await self._running.aclose()


class Dns(Server):
    _server: DnsServer | None = None

    def _started(self) -> DnsServer:
        if self._server is None:
            from swarmpy.dataplane.dns import DnsServer  # noqa: PLC0415

            swarm, rng = self._hello.cluster_id, random.SystemRandom()
            self._server = DnsServer(swarm, self._clock, rng, sockets=self._sockets)
            self._running.callback(self._tasks.create_task(self._server.run()).cancel)
        return self._server

    def install(self, zone: Zone, pid_of: PidLookup) -> None:
        self._started().install(zone, pid_of)

    async def serve(self, network_id: str, address: str) -> tuple[str, bool]:
        server = self._started()
        await asyncio.sleep(0)  # lets its task begin
        return await server.serve(network_id, address), server.serves(network_id, address)

    async def keep(self, network_ids: frozenset[str]) -> None:
        if self._server is not None:
            await self._server.keep(network_ids)


class Ingress(Server):
    router: HttpRouter | None = None
    _table = IngressTable()
    _excluded: frozenset[int] = frozenset()
    _is_failing = False
    _has_errors = False

    def __init__(self, hello: Hello, clock: Clock, sockets: ListeningSockets) -> None:
        super().__init__(hello, clock, sockets)
        self.requests = RequestBuffer()
        """The access log entries that no daemon has received yet."""

    async def install(self, table: IngressTable, excluded: frozenset[int]) -> Mapping[str, str]:
        table = tables.with_keys(table, self._table.certificates)
        if excluded != self._excluded:
            await self.close()
        if self.router is None:
            from swarmpy.ingress.http_router import HttpRouter  # noqa: PLC0415

            workers = max(1, (os.cpu_count() or 1) // 2)  # leaves half of the cores to the tasks
            ports, self._excluded = self._hello.ingress_ports, excluded
            self.router = HttpRouter(
                ports, self._clock, workers=workers, sockets=self._sockets, requests=self.requests
            )
            await self.router.start(excluded)
            self._running.push_async_callback(self.router.close)
        # Each daemon numbers its tables from 1.
        self._table = table = replace(table, version=self._table.version + 1)
        served = tables.with_failing_health(table) if self._is_failing else table
        errors = dict(await self.router.install(served))
        self._has_errors = bool(errors)
        return errors

    async def end_holds(self) -> None:
        if any(pool.hold for pool in self._table.pools.values()):
            await self.install(tables.without_holds(self._table), self._excluded)

    async def set_failing(self, *, is_failing: bool) -> None:
        """Set whether the health path responds with 503."""
        self._is_failing = is_failing
        if self.router is not None:
            await self.install(self._table, self._excluded)

    async def retry_ports(self) -> None:
        if self._has_errors:
            await self.install(self._table, self._excluded)

    async def trace(self, order: IngressTrace) -> None:
        if self.router is not None:
            await self.router.trace(order)

    async def report(self) -> IngressReport:
        return IngressReport() if self.router is None else await self.router.report()

    async def close(self) -> None:
        await super().close()
        self.router, self._table, self._has_errors = None, IngressTable(), False


class Proxy(Server):
    table = RoutingTable()
    _kind: ProxyKind = "mesh"
    _router: MeshRouter | None = None
    _has_errors = False

    async def install(self, kind: ProxyKind, table: RoutingTable) -> Mapping[tuple[str, int], str]:
        if kind != self._kind and "mesh with VIPs" in {kind, self._kind}:
            await self.close()
        self._kind, self.table = kind, table
        if self._router is None:
            address = self._hello.published_address
            self._router = create_proxy(kind, address, self._clock, self._sockets)
            await self._router.start()
            self._running.push_async_callback(self._router.close)
            self._running.callback(self._tasks.create_task(self._router.keep()).cancel)
        errors = dict(await self._router.install(table))
        self._has_errors = bool(errors)
        return errors

    async def end_holds(self) -> None:
        if not self.table.held:
            return
        await self.install(self._kind, replace(self.table, held=frozenset()))
        if self._kind in {"nftables", "ipvs"}:
            try:
                from swarmpy.dataplane.kernel_holds import end_kernel_holds  # noqa: PLC0415

                await asyncio.to_thread(end_kernel_holds, self._kind)
            except (Unavailable, OSError, ImportError) as error:  # the installation may be gone
                log.warning("kernel_holds_not_ended", error=str(error))

    async def retry_ports(self) -> None:
        if self._has_errors:
            await self.install(self._kind, self.table)

    async def extend_drain(self) -> None:
        if self._router is not None:
            self._router.drain_s = HANDOVER_DRAIN_S

    async def draining(self) -> Sequence[TaskTraffic]:
        return () if self._router is None else tuple(await self._router.draining())

    async def close(self) -> None:
        await super().close()
        self._router, self.table, self._has_errors = None, RoutingTable(), False


class ApiRelay(Server):
    _relay: TcpApiRelay | None = None

    async def install(self, subnet: str, port: int, managers: Sequence[str] | None) -> int | str:
        """Return the port, or why it cannot be opened."""
        if self._relay is None:
            from swarmpy.dataplane.api_relay import TcpApiRelay  # noqa: PLC0415

            self._relay = TcpApiRelay()
        if managers is not None:
            self._relay.set_managers(managers)
        try:
            return await self._relay.listen(subnet, port)
        except OSError as error:
            return str(error)

    async def close(self) -> None:
        if self._relay is not None:
            self._relay.close()


def create_proxy(
    kind: ProxyKind, address: str, clock: Clock, sockets: ListeningSockets
) -> MeshRouter:
    """Return a router that is not started yet. An empty `address` means all addresses."""
    from swarmpy.dataplane.mesh import MeshRouter  # noqa: PLC0415
    from swarmpy.dataplane.mesh.socket_factory import SocketFactory  # noqa: PLC0415

    rng, drain_s = random.SystemRandom(), PROXY_DRAIN_S
    if kind == "loopback":  # every listener has its own address
        factory = SocketFactory("127.0.0.1", sockets, shares_ports=False)
        return MeshRouter(factory.host, clock, rng, drain_s=drain_s, factory_for=lambda _: factory)
    host = address or ("::" if socket.has_dualstack_ipv6() else "0.0.0.0")  # noqa: S104  public ports
    if kind == "mesh with VIPs":
        from swarmpy.dataplane.mesh.vip_router import VipMeshRouter  # noqa: PLC0415

        return VipMeshRouter(host, clock, rng, drain_s=drain_s, sockets=sockets)
    return MeshRouter(host, clock, rng, drain_s=drain_s, sockets=sockets)
