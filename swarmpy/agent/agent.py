"""Assembles the agent's components and maintains its session with the leader.

Tasks and routes keep working while no manager is reachable. Stopping the agent stops no task.
"""

import asyncio
import random
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import grpc
import structlog

from swarmpy.agent.description import NodeDescriber
from swarmpy.agent.disk_writer import DiskWriter, InlineWriter
from swarmpy.agent.engine_watch import EngineWatch
from swarmpy.agent.images.lazy import PushedImages
from swarmpy.agent.logs.publish import local_logs
from swarmpy.agent.logs.retainer import LogRetainer
from swarmpy.agent.logs.source import LogSource
from swarmpy.agent.network.diagnostics import ConnectivityChecker
from swarmpy.agent.network.dns import DnsSync
from swarmpy.agent.network.dns_monitor import DnsMonitor
from swarmpy.agent.network.gossip_sync import GossipSync
from swarmpy.agent.network.http_routes import HttpRoutes
from swarmpy.agent.network.listeners import NodeListeners
from swarmpy.agent.network.loopback import LoopbackPorts
from swarmpy.agent.network.overlays import OverlaySync
from swarmpy.agent.network.path_monitor import PathMonitor
from swarmpy.agent.network.resets import LostTaskResets
from swarmpy.agent.network.routes import RouteSync
from swarmpy.agent.network.task_ports import TaskPortRoutes
from swarmpy.agent.network.vip_monitor import VipMonitor
from swarmpy.agent.offline.files import AssignmentFiles
from swarmpy.agent.offline.gate import AWAITING_LEADER, OfflineGate
from swarmpy.agent.offline.health import OfflineHealth
from swarmpy.agent.offline.keeper import AssignmentKeeper
from swarmpy.agent.pressure_watch import FaultSource, MemoryReader, PressureWatch
from swarmpy.agent.reporter import Reporter
from swarmpy.agent.restart import announce_restart
from swarmpy.agent.session import Session, SessionComponents, SessionState
from swarmpy.agent.storage.backups.handlers import NodeBackups
from swarmpy.agent.storage.leases.lazy import Leases
from swarmpy.agent.storage.leases.parts import StopNote
from swarmpy.agent.storage.standby.lazy import serve_standbys
from swarmpy.agent.storage.volumes.archives import VolumeArchives
from swarmpy.agent.storage.volumes.inventory import VolumeSync
from swarmpy.agent.storage.volumes.moves import VolumeMoveHandlers
from swarmpy.agent.swarm_time import SwarmTime
from swarmpy.agent.tasks.address_change import fail_tasks_on_old_address
from swarmpy.agent.tasks.checkpoint import TaskCheckpoints
from swarmpy.agent.tasks.dependencies import DependencyCache
from swarmpy.agent.tasks.live_files import LiveFiles
from swarmpy.agent.tasks.pull_reports import PullReports
from swarmpy.agent.tasks.task_runner import RunnerContext
from swarmpy.agent.tasks.worker import Worker
from swarmpy.agent.transfers import NodeTransfers
from swarmpy.concurrency.task_group import TaskGroup, cancel_and_wait
from swarmpy.core.cluster import slow_disk
from swarmpy.core.cluster.free_disk import DEFAULT_MIN_FREE, MinFreeDisk
from swarmpy.core.container.restarts.offline_start import Hold
from swarmpy.core.dns.zone import DOMAIN
from swarmpy.core.network.gossip_endpoints import node_announcement
from swarmpy.errors import NotLeader, PermissionDenied, SwarmPyError
from swarmpy.interfaces import (
    ApiRelay,
    Clock,
    ConnectivityProber,
    DataPlane,
    Disk,
    GossipMembership,
    Ingress,
    NameServer,
    Overlay,
    PathProber,
    Runtime,
    Transport,
)
from swarmpy.interfaces.backups import BackupEngineFactory, no_backup_engine
from swarmpy.interfaces.dataplane import ConnectionReader, ConnectionResetter
from swarmpy.interfaces.fence import Fence, LeasePort
from swarmpy.interfaces.images import ImageStore
from swarmpy.interfaces.ingress import DashboardRelay
from swarmpy.pb.dispatcher_pb2 import AssignmentSet, CaUpdate, GossipAccess, Hello, OfflinePolicy
from swarmpy.pb.dispatcher_pb2_grpc import DispatcherStub
from swarmpy.pb.gossip_pb2 import GossipEndpoint, SlowDisk
from swarmpy.pb.local_pb2 import LocalLogsRequest, LocalLogsResponse
from swarmpy.pb.objects_pb2 import ManagerStatus, Network, NodeFault, Task
from swarmpy.pb.specs_pb2 import TaskSpec
from swarmpy.pb.types_pb2 import NodeRole
from swarmpy.rpc.transfer_port import TransferPort
from swarmpy.security.sealed import FileCipher

log = structlog.get_logger()

RECONNECT_MIN_S = 0.1
RECONNECT_MAX_S = 3.0
HOLD_POLL_S = 0.2


@dataclass(kw_only=True, slots=True)
class Agent:
    """A node's agent. All dependencies are injected, and `run` lasts until it is cancelled."""

    node_id: str
    runtime: Runtime
    """The caller closes it."""
    data_plane: DataPlane
    """Started and closed by `run`."""
    overlay: Overlay
    membership: GossipMembership
    transport: Transport
    disk: Disk
    writer: DiskWriter = field(default_factory=InlineWriter)
    slow_disk: Callable[[], SlowDisk | None] = lambda: None
    """Returns the state directory's disk while it is slow. Call `announce` after a change."""
    directory: Path
    """The directory for task checkpoints; created if it is missing."""
    seal: FileCipher
    """Encrypts the checkpoints."""
    clock: Clock
    rng: random.Random
    address: str
    """The advertised address, at which other nodes reach this one."""
    private_address: str = ""
    """The host's own address, if `address` is behind NAT."""
    data_address: str = ""
    """The address for overlay traffic; defaults to `address`."""
    hostname: str = ""
    """Defaults to the hostname that the runtime reports."""
    generic_resources: Mapping[str, int] = field(default_factory=dict)
    """Resources that the engine does not report, such as {"gpu": 2}."""
    reserved_memory_bytes: int | None = 0
    """The memory that tasks cannot reserve. None: a default that depends on the host's size."""
    min_free_disk: MinFreeDisk = DEFAULT_MIN_FREE
    read_memory: MemoryReader | None = None
    """If None, the node reports no memory pressure."""
    fault_sources: list[FaultSource] = field(default_factory=list)
    policy_fault: Callable[[], NodeFault | None] = lambda: None
    """Why network policies are not enforced. The node then gets no new selected service."""
    managers: Callable[[], Sequence[str]]
    """Returns the managers' API addresses, likely leader first. Called before every attempt."""
    manager_status: Callable[[], ManagerStatus | None]
    """Returns None unless this node is a manager."""
    on_managers: Callable[[Sequence[str]], Awaitable[None]]
    on_role: Callable[[NodeRole.ValueType], Awaitable[None]]
    gossip_address: str = ""
    """host:port; empty if this node does not take part in gossip."""
    on_gossip: Callable[[GossipAccess], None] = lambda _access: None
    """Called with the gossip keys and the addresses to join."""
    on_ca: Callable[[CaUpdate], None] = lambda _update: None
    """Called for each phase of a CA rotation."""
    on_offline_policy: Callable[[OfflinePolicy], None] = lambda _policy: None
    dns_server: NameServer | None = None
    """None if the runtime has no containers that could query it."""
    api_relay: ApiRelay | None = None
    """None if the runtime has no containers that could use it. `run` closes it."""
    ingress: Ingress | None = None
    """None disables HTTP ingress. `run` starts and closes it as routes are added and removed."""
    create_loopback_proxy: Callable[[], DataPlane] | None = None
    """Called for the first loopback port of a task. If None, no such port is opened."""
    dashboard_relay: DashboardRelay | None = None
    """If None, this node responds with 503 for the dashboard's ingress host."""
    cluster_domain: str = DOMAIN
    path_prober: PathProber | None = None
    """If None, paths are not monitored, and network diagnostics test only gossip."""
    connectivity_prober: ConnectivityProber | None = None
    """If None, network diagnostics skip the checks from containers and to published ports."""
    read_connections: ConnectionReader | None = None
    """If None, a stopping task waits only for the requests that routers report."""
    reset_connections: ConnectionResetter | None = None
    """If None, connections to lost tasks are left to time out."""
    name_containers: Callable[[Task], Awaitable[None]] | None = None
    """Applies `Task.engine_names`. If None, they are ignored."""
    published_address: str = ""
    """The address that published ports listen on; empty for all addresses."""
    missing_addresses: Callable[[], Sequence[str]] = tuple
    """Returns the configured addresses that the host has lost."""
    can_use_addresses: Callable[[], bool] = lambda: True
    """Returns False if a missing address has no placeholder, as on a host that may be a clone."""
    metrics_address: str = ""
    """host:port of the TLS metrics listener; empty if it is disabled."""
    image_store: ImageStore | None = None
    """If None, the node neither stores nor runs pushed images."""
    log_retainer: LogRetainer | None = None
    """If None, logs are removed with their containers."""
    backup_engine: BackupEngineFactory = no_backup_engine
    transfer_port: TransferPort | None = None
    """If None, transfers between nodes pass through the leader."""
    create_fence: Callable[[], Fence] | None = None
    """Called for the node's first lease. It and `lease_port` are needed for automatic failover."""
    lease_port: LeasePort | None = None
    fence_error: Callable[[], str] = lambda: "it has no fence"
    """Returns why the node cannot fence containers, or ""."""
    listeners: NodeListeners = field(default_factory=NodeListeners)
    """The daemon's own ports, which published ports must leave alone."""
    transfers: NodeTransfers = field(init=False)
    session_state: SessionState = field(default_factory=SessionState)
    """Kept up to date by `run`."""
    serving: asyncio.Event = field(default_factory=asyncio.Event)
    """Set once the data plane, the ingress and DNS serve the first full assignment set."""
    _has_tried_to_connect: bool = field(default=False, init=False)
    _had_address: bool = field(default=False, init=False)
    _manager_address: str = field(default="", init=False)
    _detach_requested: asyncio.Event = field(default_factory=asyncio.Event, init=False)
    _detached: asyncio.Event = field(default_factory=asyncio.Event, init=False)
    task_added: asyncio.Event = field(init=False, default_factory=asyncio.Event)
    """See `Worker.task_added`."""
    _worker: Worker | None = field(init=False, default=None)
    _offline: OfflineGate | None = field(init=False, default=None)
    _leases: Leases | None = field(init=False, default=None)

    def __post_init__(self) -> None:
        self.transfers = NodeTransfers(self.transport, self.clock, self.transfer_port)

    @property
    def leader_address(self) -> str:
        """The API address at which this node has its session, or "" without one."""
        return self._reachable(self._manager_address) if self.session_state.is_connected else ""

    def tasks(self) -> list[Task]:
        """Return the local tasks, each with its last reported status."""
        return [] if self._worker is None else self._worker.tasks()

    def tasks_matching(self, matches: Callable[[TaskSpec], bool]) -> list[Task]:
        """Like `tasks`, for those whose spec matches."""
        return [] if self._worker is None else self._worker.tasks_matching(matches)

    def logs(self, request: LocalLogsRequest) -> AsyncGenerator[LocalLogsResponse]:
        """Return the logs of local tasks, without a manager."""
        return local_logs(self._log_source(), self.hostname or self.address, request)

    def _log_source(self) -> LogSource:
        status = self._worker.status if self._worker else lambda _task_id: None
        return LogSource(self.runtime, self.clock, status, self.tasks, self.log_retainer)

    def networks(self) -> list[Network]:
        """Return the networks of the local tasks."""
        return [] if self._worker is None else self._worker.networks()

    def announce(self) -> None:
        """Update what this node announces by gossip."""
        if self._worker is not None:
            self._worker.notify_changed()

    def held_tasks(self) -> dict[Hold, set[str]]:
        """Return the services whose tasks do not start without a leader, by the cause."""
        if self._worker is None or self._offline is None or self._offline.had_leader:
            return {}
        return self._offline.held(self._worker.wanted_tasks())

    async def start_held_tasks(self) -> set[str]:
        """Override the holds that an operator may, and return the names of their services."""
        while self._offline is None or AWAITING_LEADER in self.held_tasks():
            await self.clock.sleep(HOLD_POLL_S)
        names = {name for hold, one in self.held_tasks().items() if hold.may_force for name in one}
        if names:
            log.warning("held_tasks_released", services=sorted(names))
            self._offline.is_forced = True
        return names

    def apply_address_change(self) -> None:
        """Have the tasks replaced that depend on the node's previous address. Call before `run`.

        Raises:
            OSError: the disk fails; calling again is safe.
        """
        checkpoints = TaskCheckpoints(self.disk, self.directory / "tasks", self.seal)
        fail_tasks_on_old_address(checkpoints, int(self.clock.now() * 1000))

    async def run(self) -> None:
        """Run tasks, maintain routes, and keep a session with the leader."""
        reporter, time = Reporter(), SwarmTime(self.clock)
        dependencies = DependencyCache(self.address)
        data_address = self.data_address or self.address
        overlays = OverlaySync(
            self.overlay, dependencies.networks, self.node_id, data_address, self.clock, self._hosts
        )
        self._offline = offline = OfflineGate(dependencies, time.now_ms())
        offline.may_be_clone = lambda: self.session_state.may_be_duplicate
        offline.can_use_addresses = self.can_use_addresses
        context = RunnerContext(
            runtime=self.runtime,
            checkpoints=TaskCheckpoints(self.disk, self.directory / "tasks", self.seal),
            writer=self.writer,
            reporter=reporter,
            dependencies=dependencies,
            overlays=overlays,
            clock=self.clock,
            time=time,
            offline=offline,
            host=self.private_address or self.address,
            images=self._create_images(),
            log_retainer=self.log_retainer,
            read_connections=self.read_connections,
            name_containers=self.name_containers,
            is_held=lambda service_id: routes.is_held(service_id),  # noqa: PLW0108  # defined below
            hold_left_s=lambda service_id: routes.hold_left_s(service_id),  # noqa: PLW0108
            policy_wait_reason=lambda task: routes.policy_wait_reason(task),  # noqa: PLW0108
            leases=(leases := self._create_leases(dependencies)),
        )
        dns = self._create_dns_sync(dependencies)
        http = HttpRoutes(self.ingress, self.node_id, self.dashboard_relay)
        task_ports = TaskPortRoutes(
            self.overlay,
            dependencies.networks,
            self.node_id,
            self.address,
            data_address,
            self.clock,
        )
        routes = RouteSync(
            self.data_plane,
            self.node_id,
            dependencies.networks,
            dns,
            http,
            supports_overlays=not self.overlay.unable,
            listeners=self.listeners,
        )
        routes.task_ports, routes.api_relay = task_ports, self.api_relay
        self.fault_sources.append(lambda: routes.policy_faults(self.policy_fault()))
        routes.loopback = self._create_loopback_ports(dependencies, time)
        due = context.inventory_due
        VolumeMoveHandlers(
            self.runtime, self.transfers, self.clock, context.images, due, dependencies
        ).register()
        serve_standbys(self.runtime, self.transfers, due, leases)
        volumes = VolumeSync(context.dependencies, self.runtime, self.clock, due)
        self._worker = worker = Worker(context, routes, volumes, self.task_added)
        components = SessionComponents(
            worker=worker,
            reporter=reporter,
            routes=routes,
            overlays=overlays,
            volumes=volumes,
            transfers=self.transfers,
            logs=self._log_source(),
            disk=PressureWatch(
                self.runtime, self.clock, self.read_memory, self.fault_sources, self.min_free_disk
            ),
            engine=EngineWatch(self.runtime, self.clock),
            description=NodeDescriber(
                self.runtime,
                self.clock,
                self.hostname,
                self.generic_resources,
                self.overlay,
                ingress_ports=() if self.ingress is None else self.ingress.port_numbers,
                listeners=self.listeners.described(),
                metrics_address=self.metrics_address,
                reserved_memory_bytes=self.reserved_memory_bytes,
                missing_addresses=self.missing_addresses,
                can_use_addresses=self.can_use_addresses,
                fence_error=self.fence_error,
                policy_fault=self.policy_fault,
                answers_probes=self.path_prober.answers_probes if self.path_prober else bool,
            ),
            runtime=self.runtime,
            membership=self.membership,
            clock=self.clock,
            time=time,
            on_managers=self.on_managers,
            on_role=self.on_role,
            on_gossip=self.on_gossip,
            on_ca=self.on_ca,
            on_offline_policy=self.on_offline_policy,
            on_sync_leases=(lambda: None) if leases is None else leases.sync_due.set,
            path_prober=self.path_prober,
            paths=self._create_path_monitor(routes, dependencies),
            connectivity_checker=self._create_connectivity_checker(routes, dns, dependencies),
        )
        await task_ports.start()
        await self.data_plane.start()
        if dns is not None:
            dns.has_virtual_addresses = self.data_plane.carries_virtual_addresses
            dns.has_virtual_ports = self.data_plane.carries_virtual_ports
            dns.pid_of = worker.pid_of
            dns.supports_overlays = not self.overlay.unable
        try:
            async with TaskGroup() as group:
                group.create_task(http.run(), name="http routes")
                reconciling = group.create_task(self._reconcile(context, components, dns))
                await self._detach_requested.wait()
                await cancel_and_wait([reconciling])
                self._detached.set()
                await asyncio.Event().wait()
        finally:
            await self._close(routes)

    async def _close(self, routes: RouteSync) -> None:
        if self.api_relay is not None:
            self.api_relay.close()
        try:
            await self.data_plane.close()
        finally:
            if routes.loopback is not None:
                await routes.loopback.close()

    def _create_loopback_ports(
        self, dependencies: DependencyCache, time: SwarmTime
    ) -> LoopbackPorts | None:
        if self.create_loopback_proxy is None:
            return None
        return LoopbackPorts(self.create_loopback_proxy, self.runtime, dependencies.networks, time)

    async def _reconcile(
        self, context: RunnerContext, components: SessionComponents, dns: DnsSync | None
    ) -> None:
        """Run everything that changes the node or talks to managers. `detach` cancels it."""
        worker, routes, overlays = components.worker, components.routes, components.overlays
        assert routes.task_ports is not None
        self.fault_sources.append(worker.check_faults)
        files = AssignmentFiles(self.disk, self.directory, self.seal)
        keeper = AssignmentKeeper(self.node_id, files, context, worker, self.membership)
        health = OfflineHealth(context, worker, self.membership, components.disk)
        async with TaskGroup() as group:
            if self.log_retainer is not None:
                group.create_task(self.log_retainer.run(worker.find_task), name="retained logs")
            group.create_task(worker.run(), name="worker")
            group.create_task(keeper.run(), name="stored assignments")
            group.create_task(health.run(), name="offline health")
            if context.leases is not None:
                group.create_task(context.leases.run(), name="leases")
            group.create_task(overlays.run(), name="overlays")
            group.create_task(LiveFiles(context, worker).run(), name="live files")
            group.create_task(PullReports(context, worker).run(), name="pull reports")
            group.create_task(self._reset_lost_connections(context, routes), name="resets")
            group.create_task(routes.run(), name="routes")
            group.create_task(routes.task_ports.run(), name="task ports")
            group.create_task(self.data_plane.keep(), name="data plane")
            group.create_task(components.volumes.run(), name="volumes")
            archives = VolumeArchives(self.runtime, self.transfers, self.clock, self.backup_engine)
            group.create_task(archives.run(), name="volume archives")
            backups = NodeBackups(self.runtime, self.backup_engine, self.transfers, self.clock)
            cleanup = backups.run(context.dependencies, self.serving)
            group.create_task(cleanup, name="volume backups")
            gossip_sync = GossipSync(
                self.membership,
                worker,
                routes,
                overlays,
                keeper,
                dns,
                node_endpoints=lambda: [*self._node_endpoints(), *health.announcements()],
            )
            group.create_task(gossip_sync.run(), name="gossip sync")
            if dns is not None:
                group.create_task(dns.run(), name="dns")
                group.create_task(self._probe_services(context, routes, dns), name="probes")
            if components.paths is not None:
                group.create_task(components.paths.run(), name="path monitor")
            if self.transfer_port is not None:
                group.create_task(self.transfer_port.run(), name="transfer port")
            session = self._maintain_session(components, context.dependencies)
            group.create_task(session, name="session")
            group.create_task(self._report_serving(routes), name="serving")

    async def before_stop(self) -> list[StopNote]:
        """Hand standby volumes over or keep them here. Call it while the whole node still runs."""
        return [] if self._leases is None else await self._leases.before_stop()

    async def stop_for_shutdown(self) -> None:
        """Stop all containers, dependents first, so that the next agent starts them again."""
        if self._worker is not None:
            await self._worker.stop_for_shutdown(has_peers=len(self.membership.picture.members) > 1)

    async def before_restart(self) -> None:
        """Release the leases of volumes. Call it while the whole node still runs."""
        if self._leases is not None:
            await self._leases.before_restart()

    async def detach(self) -> None:
        """End the session and stop changing anything. Traffic is served while `run` lasts."""
        self._detach_requested.set()
        await self._detached.wait()

    async def announce_restart(self) -> None:
        """Ask the leader to keep this node's tasks while its daemon restarts. Call `detach` first.

        It can take as long as the grace period, and may be cancelled once the next daemon runs.
        """
        own = self.manager_status()
        managers = [item for item in self.managers() if own is None or item != own.api_address]
        if not self._has_tried_to_connect or not managers or self.session_state.is_duplicate:
            return
        if await announce_restart(self.transport, managers, self.clock):
            log.info("restart_announced")
        else:
            log.warning("restart_not_announced", managers=managers)

    async def _reset_lost_connections(self, context: RunnerContext, routes: RouteSync) -> None:
        if reset := self.reset_connections:
            networks, time = context.dependencies.networks, context.time
            resets = LostTaskResets(reset, routes.merger, networks, self.tasks, self.clock, time)
            routes.on_installed = resets.set_services
            await resets.run()

    async def _probe_services(
        self, context: RunnerContext, routes: RouteSync, dns: DnsSync
    ) -> None:
        if prober := self.connectivity_prober:
            networks = context.dependencies.networks
            vips = VipMonitor(
                self.node_id, prober, self.membership, dns, networks, routes.guards, self.clock
            )
            names = DnsMonitor(prober, dns, networks, routes.guards, self.clock)
            self.fault_sources += (vips.faults, names.faults)
            async with TaskGroup() as group:
                group.create_task(vips.run())
                group.create_task(names.run())

    async def _report_serving(self, routes: RouteSync) -> None:
        await routes.wait_until_serving()
        self.serving.set()

    def _hosts(self) -> list[str]:
        """Return the addresses of this node and of the managers, which must stay reachable."""
        managers = (address.rpartition(":")[0] for address in self.managers())
        return [self.address, self.private_address, self.data_address, *managers]

    def _node_endpoints(self) -> list[GossipEndpoint]:
        """Return the gossip endpoints that describe the node itself."""
        endpoints = []
        if self.data_plane.keeps_clients:
            endpoints.append(node_announcement(self.node_id, self.address))
        if (disk := self.slow_disk()) is not None:
            endpoints.append(slow_disk.announcement(self.node_id, disk))
        return endpoints

    def _create_leases(self, dependencies: DependencyCache) -> Leases | None:
        if self.create_fence is None or self.lease_port is None:
            return None
        self._leases = leases = Leases(
            node_id=self.node_id,
            address=self._lease_address,
            runtime=self.runtime,
            create_fence=self.create_fence,
            port=self.lease_port,
            disk=self.disk,
            directory=self.directory,
            clock=self.clock,
            managers=self.managers,
            channel=self._channel_to,
            tasks=self.tasks,
            volumes=dependencies.volumes,
        )
        leases.load()
        self.fault_sources.append(leases.faults)
        return leases

    def _lease_address(self) -> str:
        """A host that has not had the node's address since the daemon started may be a clone."""
        own = self.private_address or self.address
        self._had_address = self._had_address or own not in self.missing_addresses()
        return self.address if self._had_address and not self.session_state.may_be_duplicate else ""

    def _channel_to(self, address: str) -> grpc.aio.Channel:
        return self.transport.channel(self._reachable(address))

    def _reachable(self, address: str) -> str:
        """Return the address at which this node reaches a manager."""
        host, _, port = address.rpartition(":")
        is_own_nat = self.private_address and host == self.address  # it may not route this back
        return f"{self.private_address}:{port}" if is_own_nat else address

    def _create_images(self) -> PushedImages | None:
        if self.image_store is None:
            return None
        directory = self.directory / "images"
        return PushedImages(
            self.node_id, directory, self.image_store, self.transfers, self.clock, self.rng
        )

    def _create_dns_sync(self, dependencies: DependencyCache) -> DnsSync | None:
        if self.dns_server is None:
            return None
        return DnsSync(
            self.dns_server,
            self.node_id,
            self.address,
            dependencies.networks,
            domain=self.cluster_domain,
        )

    def _create_path_monitor(self, routes: RouteSync, cache: DependencyCache) -> PathMonitor | None:
        if self.path_prober is None:
            return None
        monitor = PathMonitor(
            self.node_id, self.path_prober, self.membership, routes, cache.networks, self.clock,
            leader=lambda: self._manager_address if self.session_state.is_connected else "",
        )  # fmt: skip
        self.fault_sources.append(monitor.faults)
        return monitor

    def _create_connectivity_checker(
        self, routes: RouteSync, dns: DnsSync | None, dependencies: DependencyCache
    ) -> ConnectivityChecker | None:
        if self.connectivity_prober is None:
            return None
        host = self.published_address or self.private_address or self.address
        return ConnectivityChecker(
            self.connectivity_prober, self.runtime, routes, dns, dependencies.networks, host
        )

    async def _maintain_session(
        self, components: SessionComponents, dependencies: DependencyCache
    ) -> None:
        """Connect to each manager in turn, following redirects to the leader."""
        leader, address, turn, failures = "", "", 0, 0
        while True:
            dependencies.node = await components.description.first()
            self._has_tried_to_connect = True
            hello = Hello(
                description=dependencies.node,
                address=self.address,
                manager=self.manager_status(),
                gossip_address=self.gossip_address,
                is_duplicate=self.session_state.is_duplicate,
            )
            last, address, leader = address, leader, ""
            if not address and (addresses := self.managers()):
                if addresses[turn % len(addresses)] == last:  # that manager may be hung
                    turn += 1
                address, turn = addresses[turn % len(addresses)], turn + 1
            was_accepted = False
            if address:
                leader, was_accepted = await self._run_session(address, hello, components)
            failures = 0 if was_accepted or self._awaits_own_manager() else failures + 1
            # Follow the first redirect without back-off. Later ones back off, as they may loop.
            await self.clock.sleep(self._reconnect_delay_s(failures - 1 if leader else failures))

    def _awaits_own_manager(self) -> bool:
        """Return whether this daemon has just started, and its manager may be about to respond."""
        offline = self._offline
        is_starting = offline is not None and not (offline.had_leader or offline.is_due)
        return is_starting and self.manager_status() is not None

    def _reconnect_delay_s(self, failures: int) -> float:
        """Return a jittered back-off, so that agents do not all reconnect to a new leader
        at once.
        """
        longest_s = min(RECONNECT_MAX_S, RECONNECT_MIN_S * 2.0 ** min(max(failures, 0) + 1, 10))
        return self.rng.uniform(RECONNECT_MIN_S, longest_s)

    async def _run_session(
        self, address: str, hello: Hello, components: SessionComponents
    ) -> tuple[str, bool]:
        """Run one session. Return the leader's address if redirected, and whether it was
        accepted.
        """
        target, self._manager_address = self._reachable(address), address
        channel = self.transport.channel(target)
        session = Session(DispatcherStub(channel), components)
        try:
            with self.session_state.tracking(session, address), self.transfers.using_leader(target):
                await session.run(hello)
        except SwarmPyError as error:
            is_duplicate = self.session_state.is_duplicate
            if is_duplicate and not hello.is_duplicate:
                components.worker.apply_set(AssignmentSet())  # the other host runs the tasks
            is_denied = is_duplicate or isinstance(error, PermissionDenied)
            components.worker.end_session(is_denied=is_denied)
            if isinstance(error, NotLeader):
                return error.leader, session.was_accepted
            log.info("session_ended", manager=address, reason=error.message)
            return "", session.was_accepted
        finally:
            await channel.close(None)
        raise AssertionError("a session ends with an error")
