"""The traffic process: executes a daemon's orders, and keeps serving while there is no daemon."""

import asyncio
import contextlib
import socket
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Final

import structlog

from swarmpy.concurrency.task_group import TaskGroup, cancel_and_wait
from swarmpy.concurrency.ticks import next_tick
from swarmpy.core.dns.zone import ServiceEntry, Zone
from swarmpy.core.model.diff import patched
from swarmpy.core.network.routing import RoutingTable
from swarmpy.core.routes.table import IngressTable
from swarmpy.interfaces import Clock
from swarmpy.observe.mesh_counts import COUNTS
from swarmpy.pb.objects_pb2 import Task
from swarmpy.system.listening_sockets import ListeningSockets
from swarmpy.system.watchdog import Watchdog
from swarmpy.traffic import handover, protocol, servers, tables, unit_watch
from swarmpy.traffic.channel import Channel, listen, peer_pid
from swarmpy.traffic.gossip_keeper import GossipKeeper

log = structlog.get_logger()

TICK_S: Final = 1.0
ABSENT_TICKS: Final = 3
"""Ticks without a heartbeat after which the daemon is absent. A paused machine adds none."""
UNATTENDED_TICKS: Final = 30
"""Ticks without an agent after which holds end, and the health path fails if there are peers."""
RETRY_PORTS_S: Final = 5.0


class _Session:
    """What one daemon has sent."""

    def __init__(self, channel: Channel) -> None:
        self.channel = channel
        self.is_serving = False
        self.services: Mapping[str, ServiceEntry] = {}
        self.tasks: Mapping[str, Task] = {}
        self.networks: frozenset[str] = frozenset()
        self.ingress: IngressTable | None = None
        self.proxies = defaultdict[servers.Proxy, RoutingTable](RoutingTable)


class TrafficProcess:
    """It is established once it serves everything. Until then, it ends with its first daemon, and
    the sockets in the state directory remain those of its predecessor.
    """

    def __init__(
        self,
        state_dir: Path,
        hello: protocol.Hello,
        clock: Clock,
        sockets: ListeningSockets,
        predecessor: handover.Predecessor | None,
    ) -> None:
        self.stop_requested = asyncio.Event()
        self._state_dir = state_dir
        self._hello = hello
        self._clock = clock
        self._sockets = sockets
        self._predecessor = predecessor
        parts = hello, clock, sockets
        self._dns, self._ingress = servers.Dns(*parts), servers.Ingress(*parts)
        self._published, self._loopback = servers.Proxy(*parts), servers.Proxy(*parts)
        self._routers: tuple[servers.Ingress | servers.Proxy, ...]
        self._routers = self._ingress, self._published, self._loopback
        self._gossip, self._gossip_orders = GossipKeeper(), servers.Server(*parts)
        self._relay = servers.ApiRelay(*parts)
        self._watchdog = Watchdog()
        self._session: _Session | None = None
        self._established = asyncio.Event()
        self._awaits_keys = self._has_peers = self._has_successor = False
        self._ticks_without_daemon = self._ticks_without_agent = 0
        self._attach_lock = asyncio.Lock()

    async def run(self, channel: Channel, pid: int) -> None:
        """Serve until stopped or replaced. The first daemon's `Hello` has been read already."""
        every = self._dns, self._relay, self._gossip_orders, *self._routers
        async with TaskGroup() as group:
            for server in every:
                group.create_task(server.run())
            work = (
                self._serve_first(channel, pid),
                self._listen(protocol.SOCKET_NAME, socket.SOCK_STREAM, self._attach),
                self._listen(handover.SOCKET_NAME, socket.SOCK_SEQPACKET, self._hand_over),
                self._watch_agent(),
                self._watch_unit(),
                self._retry_ports(),
            )
            tasks = list(map(group.create_task, work))
            await self.stop_requested.wait()
            await cancel_and_wait(tasks)
            log.info("traffic_process_stopping", has_successor=self._has_successor)
            if self._predecessor is not None:
                self._predecessor.close()
            elif not self._has_successor:
                self._published.jobs.put_nowait(self._published.end_holds)  # kernel rules stay
                for name in (protocol.SOCKET_NAME, handover.SOCKET_NAME):
                    with contextlib.suppress(OSError):
                        (self._state_dir / name).unlink()
            if self._ingress.router is not None:
                self._ingress.router.has_successor = self._has_successor or bool(self._predecessor)
            for server in every:
                server.jobs.put_nowait(None)
            await self._gossip.end()

    # --- connections

    async def _listen(
        self, name: str, kind: int, serve: Callable[[socket.socket, int], Awaitable[None]]
    ) -> None:
        """Accept connections, and create the socket again whenever its file is missing."""
        path = self._state_dir / name

        async def handle(sock: socket.socket) -> None:
            with sock, contextlib.suppress(OSError, ValueError):
                await serve(sock, peer_pid(sock))

        async def accept(listener: socket.socket) -> None:
            while True:
                try:
                    sock, _ = await asyncio.get_running_loop().sock_accept(listener)
                except OSError:  # no descriptor is free
                    await self._clock.sleep(TICK_S)
                else:
                    group.create_task(handle(sock))

        await self._established.wait()
        async with TaskGroup() as group:
            while True:
                try:
                    with listen(path, kind) as listener:
                        accepting = group.create_task(accept(listener))
                        try:
                            while path.is_socket():
                                await next_tick(self._clock, TICK_S)
                        finally:
                            await cancel_and_wait([accepting])
                except OSError as error:
                    if self._session is None:  # no daemon could ever attach
                        log.warning("traffic_socket_not_created", path=str(path), error=str(error))
                        self.stop_requested.set()
                await self._clock.sleep(TICK_S)

    async def _hand_over(self, sock: socket.socket, _pid: int) -> None:
        if await handover.serve_successor(sock, self._sockets, self._gossip.end):
            self._has_successor = True
            for proxy in (self._published, self._loopback):
                proxy.jobs.put_nowait(proxy.extend_drain)
            self.stop_requested.set()

    async def _serve_first(self, channel: Channel, pid: int) -> None:
        with contextlib.closing(channel):
            await self._serve(channel, pid)
        if not self._established.is_set():
            self.stop_requested.set()

    async def _attach(self, sock: socket.socket, pid: int) -> None:
        with contextlib.closing(Channel(sock)) as channel:
            if await channel.receive() == (0, self._hello):
                await self._serve(channel, pid)

    async def _serve(self, channel: Channel, pid: int) -> None:
        def on_frozen(cause: str) -> None:
            log.error("daemon_frozen", pid=pid, cause=cause)

        async with self._attach_lock, TaskGroup() as group:
            self._session = session = _Session(channel)
            watching = group.create_task(self._watchdog.watch(pid, on_frozen))
            self._reply(session, 0, self._predecessor is not None)
            with contextlib.suppress(OSError, ValueError):
                while True:
                    self._execute(session, *await channel.receive())
            watching.cancel()
            self._session, self._ticks_without_daemon = None, ABSENT_TICKS

    # --- orders

    def _reply(self, session: _Session, number: int, result: object) -> None:
        router = self._ingress.router
        draining = () if router is None else tuple(router.draining())
        is_received = session.is_serving and session is self._session
        requests = self._ingress.requests.take() if is_received else None
        session.channel.send(protocol.Reply(number, result, draining, COUNTS, requests))

    def _execute(self, session: _Session, number: int, order: protocol.Order) -> None:
        if isinstance(order, protocol.Heartbeat):
            self._watchdog.beat()
            self._ticks_without_daemon = 0
            if session.is_serving:
                self._ticks_without_agent, self._has_peers = 0, order.has_peers
            self._reply(session, number, None)
        elif isinstance(order, protocol.SetZone):
            entries = ((k, ServiceEntry(s) if s else None) for k, s in order.services.items())
            session.services = patched(session.services, entries)
            session.tasks = patched(session.tasks, order.tasks.items())
            content = session.services.values(), session.tasks.values()
            zone = Zone(*content, domain=order.domain, dual_stack=order.dual_stack)
            self._dns.install(zone, order.pids.get)
        else:
            server, job = self._job_for(session, order)

            async def run() -> None:
                self._reply(session, number, await job())

            server.jobs.put_nowait(run)

    def _job_for(  # noqa: C901, PLR0911  one for each order
        self, session: _Session, order: protocol.Order
    ) -> tuple[servers.Server, Callable[[], Awaitable[object]]]:
        match order:
            case protocol.Serving():
                session.is_serving, self._ticks_without_agent = True, 0
                self._dns.jobs.put_nowait(partial(self._keep_dns, session))
                for proxy in {self._published, self._loopback} - session.proxies.keys():
                    proxy.jobs.put_nowait(proxy.close)
                return self._ingress, partial(self._establish, session)
            case protocol.KeepGossip(pid):
                socket_fd = session.channel.descriptors.popleft() if pid else -1
                return self._gossip_orders, partial(self._keep_gossip, pid, socket_fd)
            case protocol.ServeDns(network_id, address):
                session.networks |= {network_id}
                return self._dns, partial(self._dns.serve, network_id, address)
            case protocol.KeepDns(network_ids):
                session.networks = network_ids
                return self._dns, partial(self._keep_dns, session)
            case protocol.SetIngress():
                return self._ingress, partial(self._set_ingress, session, order)
            case protocol.GetIngressReport():
                return self._ingress, self._ingress.report
            case protocol.TraceIngress(trace):
                return self._ingress, partial(self._ingress.trace, trace)
            case protocol.SetProxy(kind, changed):
                proxy = self._proxy(kind)
                session.proxies[proxy] = tables.next_routing_table(session.proxies[proxy], changed)
                return proxy, partial(proxy.install, kind, session.proxies[proxy])
            case protocol.GetDraining(kind):
                return self._proxy(kind), self._proxy(kind).draining
            case protocol.SetApiRelay(subnet, port, managers):
                install = partial(self._relay.install, subnet, port, managers)
                return self._relay, install if subnet else self._relay.close
            case _:
                raise ValueError(f"unexpected order {type(order).__name__}")

    def _proxy(self, kind: protocol.ProxyKind) -> servers.Proxy:
        return self._loopback if kind == "loopback" else self._published

    async def _keep_dns(self, session: _Session) -> None:
        if session.is_serving:  # before that, the agent may not know its tasks
            await self._dns.keep(session.networks)

    async def _keep_gossip(self, pid: int, socket_fd: int) -> None:
        if self._predecessor is not None:
            await self._predecessor.take_gossip_port()
        await (self._gossip.keep(pid, socket_fd) if pid else self._gossip.end())

    async def _set_ingress(
        self, session: _Session, order: protocol.SetIngress
    ) -> Mapping[str, str]:
        errors: Mapping[str, str] = {}
        if order.change is None:
            session.ingress, self._awaits_keys = None, False
            await self._ingress.close()
        else:
            table = tables.next_ingress_table(session.ingress or IngressTable(), order.change)
            session.ingress, has_keys = table, all(one.key_pem for one in table.certificates)
            # The predecessor has the keys, so it serves until a manager has sent them again.
            self._awaits_keys = self._predecessor is not None and not has_keys
            if not self._awaits_keys:
                errors = await self._ingress.install(table, order.excluded)
        if session.is_serving and not self._established.is_set():
            await self._establish(session)
        return errors

    async def _establish(self, session: _Session) -> None:
        if session.ingress is None:
            await self._ingress.close()
        elif self._ingress.router is not None:
            await self._ingress.router.wait_for_workers()
        if not self._awaits_keys:
            self._gossip_orders.jobs.put_nowait(self._finish_takeover)

    async def _finish_takeover(self) -> None:
        """Runs among the gossip orders, which use the same connection to the predecessor."""
        if self._predecessor is not None:
            await self._predecessor.take_gossip_port()
            self._sockets.close_unused()
            self._predecessor.finish()
            self._predecessor = None
            log.info("takeover_finished")
        self._established.set()

    # --- without an agent

    async def _watch_agent(self) -> None:
        is_failing = False
        await self._established.wait()
        while True:
            await next_tick(self._clock, TICK_S)
            self._ticks_without_daemon += 1
            self._ticks_without_agent += 1
            self._gossip.report_daemon(is_absent=self._ticks_without_daemon >= ABSENT_TICKS)
            is_unattended = self._ticks_without_agent >= UNATTENDED_TICKS
            expiry_s = self._published.table.hold_expiry_s
            is_expired = expiry_s is not None and expiry_s <= self._clock.monotonic()
            if is_unattended or (is_expired and self._ticks_without_agent >= ABSENT_TICKS):
                for router in self._routers:
                    router.jobs.put_nowait(router.end_holds)
            if is_failing != (is_unattended and self._has_peers):
                is_failing = not is_failing
                log.warning("ingress_health_path_changed", is_failing=is_failing)
                job = partial(self._ingress.set_failing, is_failing=is_failing)
                self._ingress.jobs.put_nowait(job)

    async def _watch_unit(self) -> None:
        polls = 0
        while unit := self._hello.unit:
            await next_tick(self._clock, TICK_S)
            found = [] if self._session else await asyncio.to_thread(unit_watch.read_unit, unit)
            limit = unit_watch.inactive_polls_max(found)
            polls = polls + 1 if limit else 0
            if limit and polls >= limit:
                self.stop_requested.set()

    async def _retry_ports(self) -> None:
        """The agent retries too, but does not know of the errors after a crash of this process."""
        while True:
            await next_tick(self._clock, RETRY_PORTS_S)
            for router in self._routers:
                router.jobs.put_nowait(router.retry_ports)
