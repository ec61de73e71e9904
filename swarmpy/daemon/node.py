"""A running node: the agent, gossip, and the components of its current role."""

import asyncio
import contextlib
import random
from collections.abc import Callable, Iterator, Sequence
from functools import partial

import structlog

from swarmpy.agent.agent import Agent
from swarmpy.agent.disk_writer import ThreadWriter
from swarmpy.agent.network.listeners import NodeListeners
from swarmpy.agent.tasks.checkpoint import TaskCheckpoints
from swarmpy.agent.usage import host_memory
from swarmpy.concurrency.task_group import TaskGroup, cancel_and_wait
from swarmpy.core.cluster.slow_disk import is_stalled
from swarmpy.core.network.reserved_ports import GOSSIP
from swarmpy.daemon import systemd
from swarmpy.daemon.addresses import AddressWatch, is_on_host
from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.dashboard.relay import TlsDashboardRelay
from swarmpy.daemon.diagnostics.conditions import Reason, condition, from_fault
from swarmpy.daemon.diagnostics.disk_monitor import DiskMonitor
from swarmpy.daemon.diagnostics.status import NodeStatus
from swarmpy.daemon.heap import trim_heap
from swarmpy.daemon.keys.data_key_file import KeyFiles
from swarmpy.daemon.keys.node_keys import open_identity, open_node, stored_identity
from swarmpy.daemon.keys.renewal import Renewal
from swarmpy.daemon.known_managers import KnownManagers
from swarmpy.daemon.lifecycle import stop_report
from swarmpy.daemon.lifecycle.processes import STOP_TIMEOUT_S
from swarmpy.daemon.metrics.exporter import Exporter
from swarmpy.daemon.roles.backends import (
    backup_engine_factory,
    build_handler,
    create_fence,
    create_log_retainer,
    create_overlay,
    create_runtime,
    create_transfer_port,
    fence_error,
    traffic_hello,
)
from swarmpy.daemon.roles.data_plane import open_data_plane, policy_fault
from swarmpy.daemon.roles.docker_socket import DockerApi
from swarmpy.daemon.roles.gossip import GossipComponent, StoredGossipConfig
from swarmpy.daemon.roles.host_network import HostNetwork
from swarmpy.daemon.roles.listeners import node_listeners
from swarmpy.daemon.roles.runner import RoleRunner
from swarmpy.daemon.settings import Settings
from swarmpy.daemon.superseded.check import RecoveryCheck
from swarmpy.daemon.superseded.peers import ping_node
from swarmpy.daemon.superseded.record import RecoveryRecord
from swarmpy.dataplane.connections import server_sockets
from swarmpy.dataplane.container_prober import ContainerProber
from swarmpy.dataplane.resets import reset_connections
from swarmpy.ingress.node_log import NodeLog
from swarmpy.pb.dispatcher_pb2 import GossipAccess, PingNodeRequest
from swarmpy.pb.local_pb2 import NodeCondition
from swarmpy.pb.objects_pb2 import ManagerStatus, NodeFault
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, NodeRole
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.rpc.grpc_transport import GrpcTransport, is_listening
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.security.sealed import FileCipher
from swarmpy.traffic.clients import ApiRelayClient, DnsClient, IngressClient, ProxyClient
from swarmpy.traffic.link import TrafficLink
from swarmpy.traffic.protocol import KeepGossip

log = structlog.get_logger()

ADMISSION_WAIT_S = 5.0
"""How long a worker's gossip waits for a manager that neither answers nor fails."""
ADDRESS_WAIT_S = 1.0
ANNOUNCE_TIMEOUT_S = 5.0
"""Enough for an election. Without a quorum, no announcement succeeds."""
LISTENING_POLL_S = 0.05


class RecoveryOverriddenError(Exception):
    """A superseded node may run again, for which the daemon has to start again."""


class Node:
    """Built from a state directory that `bootstrap` prepared. See `run`."""

    def __init__(
        self,
        settings: Settings,
        unit: str,
        notify: Callable[[str], None],
        config_faults: Sequence[NodeFault],
    ) -> None:
        """`unit` is the systemd unit that runs this daemon, or "". `notify` reports to systemd."""
        self._settings = settings
        self.restart_requested = asyncio.Event()
        self._unit = unit
        self._config_faults = config_faults
        self._notify = notify
        self._agent: Agent | None = None
        self._traffic: TrafficLink
        """Set once the addresses are known."""
        self._control_tasks: list[asyncio.Task[None]] = []
        """The tasks that stop before a planned restart is announced."""
        self._disk = LocalDisk()
        self._clock = SystemClock()
        identity = stored_identity(self._disk, settings.state_dir)
        self._role, self._cluster_id = identity.role, identity.cluster_id
        self._transport = GrpcTransport(lambda: self._identity)
        self._known = KnownManagers(self._disk, settings.state_dir)
        record = RecoveryRecord(self._disk, settings.state_dir)
        self._recoveries = RecoveryCheck(
            record, lambda: self._identity, self._clock, self._ping_node
        )
        self._renewal: Renewal
        """Set once the TLS key has been decrypted."""
        self._listeners: NodeListeners
        self._access_log = NodeLog(settings.state_dir / "access-log", self._clock)
        self._disk_monitor = monitor = DiskMonitor(settings.state_dir, self._clock)
        self._writer = ThreadWriter(lambda: is_stalled(monitor.slow_disk()))
        self._status = NodeStatus(self._clock, [lambda: map(from_fault, monitor.faults())])
        self._exporter = Exporter(settings, self._status, self._clock)
        self._role_changed = asyncio.Event()
        self._gossip: GossipComponent | None = None
        """Set once the node is unlocked."""
        self._key_files = KeyFiles(
            self._disk,
            settings.state_dir,
            identity.node_id,
            identity.cluster_id,
            random.SystemRandom(),
        )

    @property
    def _identity(self) -> NodeIdentity:
        return self._renewal.identity

    async def run(self, stop_requested: asyncio.Event) -> None:
        """Run until a requested stop or restart is prepared."""

        async def restart() -> None:
            await self.restart_requested.wait()
            await self._prepare_restart()
            stop_requested.set()

        async with TaskGroup() as group:
            running = group.create_task(self._run(), name="node")
            restarting = group.create_task(restart(), name="restart")
            await stop_requested.wait()
            restarting.cancel()
            if not self.restart_requested.is_set():
                await self._prepare_stop()
            running.cancel()

    async def _run(self) -> None:
        addresses = await asyncio.to_thread(
            AddressWatch, self._settings, self._disk, self._clock, self._known, self._is_manager
        )
        await addresses.update_placeholders()
        self._settings = addresses.settings
        hello = traffic_hello(self._settings, self._cluster_id, self._unit)
        self._traffic = TrafficLink(self._settings.state_dir, hello, self._clock)
        with self._status.including(addresses.conditions):
            async with TaskGroup() as group:
                traffic = group.create_task(self._traffic.run(), name="traffic")
                self._control_tasks += [
                    group.create_task(addresses.run(), name="addresses"),
                    group.create_task(addresses.keep_placeholders(), name="placeholders"),
                    group.create_task(self._status.run(), name="status"),
                    group.create_task(self._disk_monitor.run(), name="disk monitor"),
                    group.create_task(self._report_listening(), name="listening"),
                    group.create_task(self._access_log.run(), name="access log"),
                    group.create_task(trim_heap(self._clock), name="heap"),
                ]
                self._settings.socket_path.parent.mkdir(parents=True, exist_ok=True)
                node_key, seal = await open_node(
                    self._key_files, self._settings.socket_path, self._status
                )
                self._renewal = Renewal(
                    open_identity(self._disk, self._settings.state_dir, seal),
                    self._settings,
                    self._disk,
                    seal,
                    self._clock,
                    self._known,
                    self._manager_addresses,
                    self._on_new_certificate,
                )
                self._role = self._identity.role
                with self._status.including(self._renewal.conditions):
                    renewal = group.create_task(self._renewal.run(), name="renewal")
                    self._control_tasks.append(renewal)
                    await self._run_until_superseded(addresses, node_key, seal)
                await cancel_and_wait([traffic, renewal])
                await self._run_stopped(seal)
                raise RecoveryOverriddenError

    async def _run_until_superseded(
        self, addresses: AddressWatch, node_key: bytes, seal: FileCipher
    ) -> None:
        await self._recoveries.before_start()
        if self._recoveries.stopped_by is not None:
            return
        async with TaskGroup() as group:
            components = group.create_task(self._run_components(addresses, node_key, seal))
            await self._recoveries.until_changed(lambda: self._status.has_leader)
            components.cancel()
        self._agent = None

    async def _ping_node(self, request: PingNodeRequest) -> bool:
        leader = "" if self._agent is None else self._agent.leader_address
        managers = [leader] if leader else self._known.api_addresses()
        return await ping_node(self._transport, managers, request)

    async def _run_stopped(self, seal: FileCipher) -> None:
        from swarmpy.daemon.superseded.stopped_node import StoppedNode  # noqa: PLC0415  rare

        settings = self._settings
        listeners = node_listeners(settings, is_manager=False)
        self._status.override_recovery = self._recoveries.override
        await StoppedNode(
            settings,
            self._recoveries,
            create_runtime(settings, self._identity.node_id, self._clock),
            TaskCheckpoints(self._disk, settings.state_dir / "agent" / "tasks", seal),
            create_transfer_port(settings, lambda: self._identity, listeners),
            self._status,
            self._clock,
        ).run()

    async def _run_components(
        self, addresses: AddressWatch, node_key: bytes, seal: FileCipher
    ) -> None:
        settings, rng, node_id = self._settings, random.SystemRandom(), self._identity.node_id
        dns_server = self._dns_server()
        runtime = create_runtime(settings, node_id, self._clock, dns_server)
        data_plane, choice = await asyncio.to_thread(
            open_data_plane, settings, self._disk, self._clock, partial(ProxyClient, self._traffic)
        )
        log.info("data_plane_selected", data_plane=choice.name, reason=choice.reason)
        overlay = await asyncio.to_thread(create_overlay, settings, node_id, self._clock)
        self._gossip = gossip = self._create_gossip(seal)
        gossip.outlive_daemon(self._traffic)
        ingress = self._create_ingress()
        host = HostNetwork(settings, node_id, choice.name, self._clock, gossip.neighbours)
        self._listeners = listeners = node_listeners(settings, is_manager=self._is_manager())
        gossip.report_errors_to(partial(listeners.report, GOSSIP, settings.gossip_port))
        transfer_port = create_transfer_port(settings, lambda: self._identity, listeners)
        agent = Agent(
            node_id=node_id,
            runtime=runtime,
            image_store=runtime.image_store,
            log_retainer=create_log_retainer(settings, runtime, self._disk, self._clock),
            backup_engine=backup_engine_factory(settings, self._clock),
            data_plane=data_plane,
            create_loopback_proxy=partial(ProxyClient, self._traffic, "loopback"),
            overlay=overlay,
            membership=gossip.neighbours,
            transport=self._transport,
            disk=self._disk,
            writer=self._writer,
            slow_disk=self._disk_monitor.slow_disk,
            directory=settings.state_dir / "agent",
            seal=seal,
            clock=self._clock,
            rng=rng,
            address=settings.advertise_address,
            private_address=settings.private_address,
            data_address=settings.data_address,
            hostname=settings.hostname,
            generic_resources=settings.generic_resources,
            reserved_memory_bytes=settings.system_reserved_memory_bytes,
            min_free_disk=settings.disk_threshold(),
            read_memory=host_memory,
            managers=self._manager_addresses,
            manager_status=self._manager_status,
            on_managers=self._on_managers,
            on_role=self._on_role,
            gossip_address=settings.gossip_address,
            on_gossip=partial(self._on_gossip, gossip),
            on_ca=self._renewal.on_ca_update,
            on_offline_policy=self._recoveries.apply_policy,
            dns_server=dns_server,
            api_relay=None
            if dns_server is None
            else ApiRelayClient(self._traffic, host.allow_api_relay),
            ingress=ingress,
            dashboard_relay=TlsDashboardRelay(lambda: self._identity, self._known.hosts),
            cluster_domain=settings.cluster_domain,
            path_prober=host,
            connectivity_prober=ContainerProber(),
            read_connections=server_sockets,
            reset_connections=reset_connections,
            name_containers=runtime.name_containers,
            published_address=settings.published_on,
            metrics_address=settings.metrics_address,
            missing_addresses=addresses.missing,
            can_use_addresses=addresses.are_usable,
            transfer_port=transfer_port,
            lease_port=transfer_port,
            create_fence=partial(create_fence, node_id, self._clock),
            policy_fault=partial(policy_fault, settings, choice.name),
            fence_error=partial(fence_error, settings),
            listeners=listeners,
        )
        agent.fault_sources += [host.faults, runtime.faults, self._recoveries.faults]
        self._disk_monitor.on_change = agent.announce
        agent.transfers.serve("image.build", build_handler(settings, self._clock, host_memory))
        if settings.address_change_pending:
            agent.apply_address_change()
        addresses.is_duplicate = lambda: agent.session_state.is_duplicate
        addresses.before_move = agent.before_restart  # its leases are for the old address
        self._status.watch_agent(agent.session_state, runtime)
        self._status.agent = agent
        docker_api = DockerApi(settings, agent, self._is_manager)
        roles = RoleRunner(
            settings,
            self._renewal,
            self._transport,
            self._disk,
            self._clock,
            self._known,
            self._key_files,
            node_key,
            seal,
            gossip,
            self._status,
            docker_api,
            self._exporter,
            listeners,
        )
        agent.fault_sources += [
            lambda: self._renewal.faults,
            roles.faults,
            lambda: self._config_faults,
            self._disk_monitor.faults,
        ]
        log.info("node_started", node=node_id, role=self._role_name())
        try:
            async with TaskGroup() as group:
                if dns_server is not None:
                    group.create_task(dns_server.run(), name="names")
                group.create_task(agent.run(), name="agent")
                group.create_task(self._recoveries.serve(transfer_port), name="recoveries")
                group.create_task(self._run_gossip(gossip, agent, addresses), name="gossip")
                self._control_tasks += [
                    group.create_task(host.run(), name="host network"),
                    group.create_task(runtime.watch_containers(agent.tasks), name="containers"),
                    group.create_task(self._report_serving(agent), name="serving"),
                    group.create_task(docker_api.run(), name="docker socket"),
                    group.create_task(self._export_metrics(agent), name="metrics"),
                    group.create_task(roles.run(self._role_changed), name="role"),
                ]
                self._agent = agent
        finally:
            self._status.forget_agent()
            await runtime.close()

    def _create_ingress(self) -> IngressClient | None:
        if not self._traffic.hello.ingress_ports:
            return None
        return IngressClient(self._traffic, self._access_log)

    def _create_gossip(self, seal: FileCipher) -> GossipComponent:
        stored = StoredGossipConfig(self._disk, self._settings.state_dir, seal, self._writer)
        return GossipComponent(
            self._settings, lambda: self._identity, self._disk, self._clock, self._known, stored
        )

    async def _run_gossip(
        self, gossip: GossipComponent, agent: Agent, addresses: AddressWatch
    ) -> None:
        """Run gossip, unless this host may be a clone, which would replace the original there.

        Managers that have moved need gossip to find each other, so they do not wait for a session.
        """
        settings, session = self._settings, agent.session_state
        has_moved = settings.address_change_pending and not self._is_manager()
        while not session.has_connected and (has_moved or not is_on_host(settings.bind_address)):
            await self._clock.sleep(ADDRESS_WAIT_S)
        await self._traffic.attached.wait()
        if not (self._is_manager() or self._traffic.is_taking_over):
            deadline_s = self._clock.monotonic() + ADMISSION_WAIT_S
            while session.may_be_duplicate or not (
                session.has_outcome or self._clock.monotonic() > deadline_s
            ):
                await self._clock.sleep(ADDRESS_WAIT_S if session.failures else LISTENING_POLL_S)
        async with TaskGroup() as group:
            running = group.create_task(gossip.run())
            while settings.address_change_pending and not session.is_duplicate:
                if session.has_connected:
                    addresses.change_applied()
                    break
                await self._clock.sleep(LISTENING_POLL_S)
            await session.found_duplicate.wait()
            running.cancel()
        await self._traffic.call(lambda: KeepGossip(0))

    async def _export_metrics(self, agent: Agent) -> None:
        await self._exporter.run(
            runtime=agent.runtime,
            tasks=agent.tasks,
            ingress=agent.ingress,
            renewal=self._renewal,
            transport=self._transport,
            managers=self._manager_addresses,
            listeners=self._listeners,
        )

    async def _report_listening(self) -> None:
        while not is_listening(self._settings.socket_path):
            await self._clock.sleep(LISTENING_POLL_S)
        self._notify("READY=1")

    def _dns_server(self) -> DnsClient | None:
        """Return the DNS server for containers. Plain processes use the host's resolver instead."""
        if self._settings.runtime == "process":
            return None
        return DnsClient(self._traffic, self._settings.cluster_domain, self._clock)

    # Planned stops and restarts

    async def _prepare_stop(self) -> None:
        agent = self._agent
        notes = (
            [] if agent is None or agent.session_state.is_duplicate else await agent.before_stop()
        )
        for note in notes:
            (log.warning if note.is_warning else log.info)("volume_at_stop", outcome=note.text)
        if notes:
            stop_report.write(self._settings.state_dir, notes)
        if agent and systemd.is_available() and await asyncio.to_thread(systemd.is_shutting_down):
            log.info("host_shutting_down")
            async with TaskGroup() as group:
                stopping = group.create_task(agent.stop_for_shutdown())
                while not stopping.done():  # grace periods can exceed the unit's stop timeout
                    self._notify(f"EXTEND_TIMEOUT_USEC={STOP_TIMEOUT_S * 1e6:.0f}")
                    await asyncio.wait([stopping], timeout=STOP_TIMEOUT_S / 3)
            log.info("tasks_stopped")

    async def _report_serving(self, agent: Agent) -> None:
        """Keep the node from being ready while it does not serve all ports."""
        is_serving = False

        def conditions() -> Iterator[NodeCondition]:
            if not agent.session_state.is_connected:
                return
            if not self._traffic.attached.is_set():
                yield condition(Reason.STARTING, "the traffic process is not running yet")
            elif not is_serving:
                yield condition(Reason.STARTING, "the daemon does not serve its ports yet")

        with self._status.including(conditions):
            await agent.serving.wait()
            await self._traffic.report_serving()
            is_serving = True
            await asyncio.Event().wait()

    async def _prepare_restart(self) -> None:
        """Release the leases and the leadership, and have the managers keep this node's tasks."""
        if (agent := self._agent) is None:
            return
        log.info("restarting")
        await agent.before_restart()
        # A leader transfers its leadership here, so the announcement reaches the next leader.
        await cancel_and_wait(self._control_tasks)
        await agent.detach()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(ANNOUNCE_TIMEOUT_S):
                await agent.announce_restart()

    # Callbacks for the agent

    def _manager_addresses(self) -> list[str]:
        own = [self._settings.api_address] if self._is_manager() else []
        recovered = self._recoveries.new_managers()
        return list(dict.fromkeys([*recovered, *self._known.api_addresses(), *own]))

    def _manager_status(self) -> ManagerStatus | None:
        if not self._is_manager():
            return None
        return ManagerStatus(
            raft_address=self._settings.raft_address,
            api_address=self._settings.api_address,
            kubernetes_address=self._settings.kubernetes_address,
            docker_address=self._settings.docker_address,
        )

    async def _on_managers(self, api_addresses: Sequence[str]) -> None:
        self._writer.write_later(
            "managers", partial(self._known.update_addresses, [*api_addresses])
        )

    def _on_gossip(self, gossip: GossipComponent, access: GossipAccess) -> None:
        gossip.configure(access)
        self._recoveries.foreign_members = list(access.foreign_members)

    async def _on_role(self, role: NodeRole.ValueType) -> None:
        """Renew the certificate if the assigned role has changed, which switches the role."""
        if role != self._identity.role:
            await self._renewal.renew()

    def _on_new_certificate(self, previous: NodeIdentity) -> None:
        if self._gossip is not None:
            self._gossip.reload_credentials()
        self._role = self._identity.role
        if previous.role != self._role:
            log.info("role_changed", role=self._role_name())
            self._role_changed.set()

    def _is_manager(self) -> bool:
        return self._role == NODE_ROLE_MANAGER

    def _role_name(self) -> str:
        return "manager" if self._is_manager() else "worker"
