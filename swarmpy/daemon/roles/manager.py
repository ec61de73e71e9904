"""Assembles and runs a manager: the cluster port, Raft, the store and the API."""

import asyncio
import random
import socket
from collections.abc import Callable, Iterator
from contextlib import suppress

import grpc
import structlog

from swarmpy.agent.network.listeners import NodeListeners
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.concurrency.ticks import next_tick
from swarmpy.core.auth.sso import SIGN_IN_PROTOCOL
from swarmpy.core.cluster import slow_disk
from swarmpy.core.cluster.capabilities import require_known
from swarmpy.core.cluster.keyring import KEY_BYTES
from swarmpy.daemon.bootstrap_state import BootstrapState
from swarmpy.daemon.diagnostics.conditions import Reason, condition, from_fault
from swarmpy.daemon.diagnostics.local_faults import full_disk
from swarmpy.daemon.diagnostics.status import NodeStatus
from swarmpy.daemon.keys.data_key_file import RaftKeys
from swarmpy.daemon.keys.offline import new_store
from swarmpy.daemon.keys.rewrap import KeyRewrapper
from swarmpy.daemon.keys.self_signing import sign_from_log
from swarmpy.daemon.known_managers import KnownManagers, host_of
from swarmpy.daemon.metrics.exporter import Exporter
from swarmpy.daemon.restore.local_backup import BackupWriter, LocalBackup
from swarmpy.daemon.roles.api_ports import ApiPorts
from swarmpy.daemon.roles.backends import backup_engine_factory, git_backend_factory
from swarmpy.daemon.roles.consensus_thread import ConsensusThread, StoreProxy
from swarmpy.daemon.roles.docker_socket import DockerApi
from swarmpy.daemon.roles.gossip import GossipComponent, advertise_manager
from swarmpy.daemon.roles.locked import NotLocked, serve_lock
from swarmpy.daemon.roles.raft_port import RaftPort
from swarmpy.daemon.roles.threads import LoopThread
from swarmpy.daemon.settings import Settings, record_capabilities
from swarmpy.dataplane.overlay.lan import read_subnets
from swarmpy.errors import NoLeader, NotLeader, SwarmPyError, lost_managers_hint
from swarmpy.interfaces import Clock, Disk
from swarmpy.kubernetes.lazy import LazyBackend, preload_backend
from swarmpy.manager.bootstrap import bootstrap_cluster
from swarmpy.manager.manager import Manager
from swarmpy.manager.metric_history.archive import MetricArchive
from swarmpy.manager.queries.selectors import cluster_settings
from swarmpy.observe.audit_log import AuditLog
from swarmpy.pb.dispatcher_pb2 import Hello, JoinQuorumRequest
from swarmpy.pb.dispatcher_pb2_grpc import DispatcherStub
from swarmpy.pb.gossip_pb2 import SlowDisk
from swarmpy.pb.local_pb2 import NodeCondition
from swarmpy.pb.objects_pb2 import ManagerStatus, NodeDescription
from swarmpy.raft.node import RaftNode
from swarmpy.raft.storage.encryption import Encryption
from swarmpy.raft.storage.full_disk import is_out_of_space
from swarmpy.raft.storage.offline import OfflineStorage
from swarmpy.raft.transport.tls_network import TlsPeerNetwork
from swarmpy.rpc.address import join_address
from swarmpy.rpc.cluster_port import JOIN_PROTOCOL, ClusterPort
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from swarmpy.rpc.grpc_transport import GrpcTransport, serve_local
from swarmpy.rpc.streams import on_streams
from swarmpy.runtime.docker.images.registry import DockerImageResolver
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.security.sealed import FileCipher
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store

log = structlog.get_logger()

STOP_GRACE_S = 1.0
TRANSFER_TIMEOUT_S = 2.0
RETRY_S = 0.5
ADDRESS_CHECK_S = 2.0
CALL_TIMEOUT_S = 10.0


class ManagerRole:
    """The components that run while the node is a manager."""

    def __init__(  # noqa: PLR0913, PLR0917  its dependencies are injected
        self,
        settings: Settings,
        identity: Callable[[], NodeIdentity],
        transport: GrpcTransport,
        disk: Disk,
        clock: Clock,
        known: KnownManagers,
        keys: RaftKeys,
        seal: FileCipher,
        gossip: GossipComponent,
        status: NodeStatus,
        docker_api: DockerApi,
        exporter: Exporter,
        listeners: NodeListeners,
    ) -> None:
        self._listeners = listeners
        self._settings = settings
        self._disk = disk
        self._transport = transport
        self._clock = clock
        self._identity = identity
        self._known = known
        self._keys = keys
        self._seal = seal
        self._neighbours = gossip.neighbours
        self._node_status = status
        self._docker_api = docker_api
        self._exporter = exporter
        self._removed_ids = frozenset(gossip.removed_node_ids or ())
        """Replaced as a whole, because Raft's thread reads it."""
        self._knows_removals = gossip.removed_node_ids is not None
        self._node_id = identity().node_id
        rng = random.SystemRandom()
        ids = IdSource(rng)
        self._port = ClusterPort(identity)
        self._store = Store(clock, ids)
        self._raft_loop = LoopThread("raft")
        self._encryption = Encryption(identity().cluster_id, keys.keys, rng)
        raft_port = RaftPort(self._port, lambda: self._removed_ids, self._other_hosts)
        self._network = TlsPeerNetwork(self._node_id, raft_port, clock)
        self._node = RaftNode(
            self._node_id,
            StoreProxy(self._store, self._raft_loop),
            self._network,
            disk,
            settings.raft_dir,
            clock,
            rng,
            self._encryption,
            hostname=settings.hostname or socket.gethostname(),
        )
        self._raft = ConsensusThread(self._node, self._raft_loop)
        self._store.connect(self._raft.propose)
        self._offline = OfflineStorage(disk, settings.raft_dir, clock, self._encryption)
        self.backup = LocalBackup(disk, settings.state_dir, self._encryption)
        self._backup_writer = BackupWriter(self.backup, self._store, self._raft, clock)
        self.has_opened_state = False
        self._images = DockerImageResolver(settings.engine_host)
        self._audit = AuditLog(settings.state_dir / "audit")
        self._metric_archive = MetricArchive(settings.metric_history_dir)
        self._manager = Manager(
            store=self._store,
            consensus=self._raft,
            transport=transport,
            clock=clock,
            ids=ids,
            rng=rng,
            neighbours=self._neighbours,
            on_store_loop=self._raft_loop.run_on_main,
            images=None if settings.runtime == "process" else self._images,
            audit=self._audit,
            kubernetes=LazyBackend(),
            backup_engine=backup_engine_factory(settings, clock),
            git_backend=git_backend_factory(settings),
            slow_disks=self._slow_disks,
            is_consensus_blocked=self._raft_loop.is_blocked,
            metric_archive=self._metric_archive,
        )
        self._port.register(
            JOIN_PROTOCOL, on_streams(self._manager.join_server.handle), needs_certificate=False
        )
        sign_in = on_streams(self._manager.sign_in_gateway.handle)
        self._port.register(SIGN_IN_PROTOCOL, sign_in, needs_certificate=False)

    async def sign_locally(self, identity: NodeIdentity) -> NodeIdentity:
        """Return a new identity signed with the stored CA key. Raises as `sign_from_log`."""
        return await asyncio.to_thread(sign_from_log, self._offline, identity, self._clock.now())

    async def run(self) -> None:
        """Run the manager until cancelled. A leader transfers leadership before it stops."""
        settings = self._settings
        bootstrap_state = BootstrapState.load(self._disk, settings.state_dir, self._seal)
        self._port.bind(join_address(settings.listen_address, settings.cluster_port))
        try:
            async with self._raft_loop.running():
                await self._serve(bootstrap_state)
        finally:
            self._port.close()
            self._audit.close()
            self._metric_archive.close()
            self._images.close()

    async def _serve(self, bootstrap_state: BootstrapState | None) -> None:
        settings = self._settings
        initial_members = (
            {self._node_id: settings.raft_address} if bootstrap_state is not None else None
        )
        try:
            await self._raft_loop.run(self._node.start(initial_members))
            await asyncio.to_thread(self.backup.require_in_log, self._node.last_index)
            if not self._knows_removals:
                self._removed_ids = await asyncio.to_thread(self._removals_in_log)
            self.has_opened_state = True
            api = join_address(settings.listen_address, settings.api_port)
            server = await self._transport.serve(api, self._manager.register)
            with (
                self._node_status.including(self._conditions),
                self._node_status.including_dashboard(
                    lambda: cluster_settings(self._store.view).dashboard
                ),
                self._exporter.including(self._manager.exporter),
            ):
                local = await serve_local(settings.socket_path, self._register_local)
                try:
                    await self._run_components(bootstrap_state)
                finally:
                    await local.stop(STOP_GRACE_S)
                    await server.stop(STOP_GRACE_S)
        finally:
            await self._raft_loop.run(self._node.close())

    def _register_local(self, server: grpc.aio.Server) -> None:
        self._manager.register(server)
        serve_lock(server, NotLocked(), self._node_status)

    def _slow_disks(self) -> dict[str, SlowDisk]:
        disks = slow_disk.announced(self._neighbours.picture.endpoints.values())
        disks.pop(self._node_id, None)  # the node's own measurement is newer
        agent = self._node_status.agent
        if agent is not None and (own := agent.slow_disk()) is not None:
            disks[self._node_id] = own
        return disks

    def _conditions(self) -> Iterator[NodeCondition]:
        members, address = self._raft.members(), self._settings.raft_address
        if self._node.is_disk_full or is_out_of_space(self._backup_writer.error):
            yield from_fault(full_disk(self._settings.state_dir))
        elif failure := self._backup_writer.error:
            yield condition(
                Reason.DAMAGED_FILE,
                f"cannot update {self.backup.path}: {failure.strerror}",
                "repair the disk, or remove that path; the manager keeps trying",
            )
        if self._node.is_disk_full and self._raft.leadership.leader_id is None:
            yield condition(Reason.NO_LEADER, "this manager cannot vote while its disk is full")
        elif self._node_id not in members:
            yield condition(
                Reason.NOT_IN_QUORUM,
                "this manager has not been added to the Raft quorum yet",
                f"check that there is a leader, and that it can reach {address}; if this "
                "manager has lost its Raft log, demote it and promote it again",
            )
        elif disk_error := self._manager.slow_disk_error():
            yield condition(Reason.NO_LEADER, disk_error.message, disk_error.remedy)
        elif self._raft.leadership.leader_id is None:
            reachable = self._raft.reachable()
            error = NoLeader.counted(len(reachable), len(members))
            silent = ", ".join(sorted(members[key] for key in members.keys() - reachable))
            yield condition(
                Reason.NO_LEADER,
                error.message + (f"; no response from {silent}" if silent else ""),
                "start the other managers, unlock them if autolock is on, and check that no "
                "firewall blocks their cluster port; if their addresses have changed: "
                "swarmpy start --manager ADDRESS; " + lost_managers_hint(on_manager=True),
            )
        elif self._has_moved():
            yield condition(
                Reason.NOT_IN_QUORUM,
                f"the Raft quorum still lists this manager at {members[self._node_id]}",
                "check that this node can reach the leader's API port",
            )

    def _other_hosts(self) -> list[str]:
        """Return the managers' hosts that the Raft membership does not list."""
        listed = {self._settings.advertise_address, *map(host_of, self._raft.members().values())}
        return [host for host in self._known.hosts() if host not in listed]

    def _removals_in_log(self) -> frozenset[str]:
        """The running store has them only once there is a leader, which is too late."""
        self._offline.read_into(store := new_store())
        return frozenset(key for row in store.view.clusters for key in row.removed_node_ids)

    async def _follow_removals(self) -> None:
        async for _ in self._store.watch(("clusters",)):
            for cluster in self._store.view.clusters:
                self._removed_ids = self._removed_ids.union(cluster.removed_node_ids)

    async def _record_capabilities(self) -> None:
        """Raises WrongState if the swarm has begun to use something that this version lacks."""
        recorded: set[str] = set()
        async for _ in self._store.watch(("clusters",)):
            clusters = self._store.view.clusters
            required = {name for cluster in clusters for name in cluster.required_capabilities}
            if required != recorded:
                recorded = required
                with suppress(OSError):  # a full disk; it is repeated at the next start
                    record_capabilities(self._settings.state_dir, self._disk, required)
                require_known(required, "the swarm's state")

    async def _run_components(self, bootstrap_state: BootstrapState | None) -> None:
        async with TaskGroup() as group:
            group.create_task(self._raft_loop.run(self._port.run()), name="cluster port")
            group.create_task(self._raft_loop.run(self._network.run()), name="raft network")
            raft = group.create_task(self._raft.run(), name="raft")
            manager = group.create_task(self._manager.run(), name="manager")
            rewrapper = KeyRewrapper(self._store, self._keys, self._encryption, self._clock)
            group.create_task(rewrapper.run(), name="keys")
            group.create_task(self._backup_writer.run(), name="local backup")
            log_end = self._raft_loop.run(self._node.keep_recording_log_end())
            group.create_task(log_end, name="log end")
            group.create_task(self._maintain_membership(bootstrap_state), name="enter")
            group.create_task(self._follow_removals(), name="removals")
            group.create_task(self._record_capabilities(), name="capabilities")
            group.create_task(preload_backend(self._store), name="kubernetes backend")
            advertising = advertise_manager(
                self._neighbours, self._raft, self._settings.api_address
            )
            group.create_task(advertising, name="gossip")
            ports = ApiPorts(
                self._settings,
                self._identity,
                self._store,
                self._clock,
                self._manager.record,
                self._listeners,
            )
            group.create_task(ports.serve_kubernetes(), name="kubernetes")
            group.create_task(ports.serve_docker(self._docker_api), name="docker")
            group.create_task(
                ports.serve_dashboard(self._manager.sign_in_gateway), name="dashboard"
            )
            try:
                await asyncio.Event().wait()
            except asyncio.CancelledError:
                await self._transfer_leadership()
                manager.cancel()
                await asyncio.wait([manager])
                raft.cancel()
                raise

    async def _transfer_leadership(self) -> None:
        """Transfer leadership before stopping, so that the swarm does not wait for an election."""
        if not self._raft.leadership.is_self or len(self._raft.members()) == 1:
            return
        try:
            async with asyncio.timeout(TRANSFER_TIMEOUT_S):
                await self._raft.transfer_leadership()
        except (SwarmPyError, TimeoutError) as error:
            log.warning("leadership_transfer_failed", error=str(error))

    # Creating or joining the Raft cluster

    async def _maintain_membership(self, bootstrap_state: BootstrapState | None) -> None:
        """Create the swarm or join the quorum, then keep this member's address up to date."""
        if bootstrap_state is not None:
            await self._create_cluster(bootstrap_state)
        while self._node_id not in self._raft.members():
            await self._request_join()
            await self._clock.sleep(RETRY_S)
        while True:
            if self._has_moved() and self._raft.leadership.leader_id is not None:
                await self._request_join()
            await next_tick(self._clock, RETRY_S if self._has_moved() else ADDRESS_CHECK_S)

    def _has_moved(self) -> bool:
        return self._raft.members().get(self._node_id) not in {None, self._settings.raft_address}

    async def _create_cluster(self, bootstrap_state: BootstrapState) -> None:
        async for leadership in self._raft.watch_leadership():
            if leadership.is_self:
                break
        if not len(self._store.view.clusters):
            await bootstrap_cluster(
                self._store,
                bootstrap_state.authority,
                cluster_id=bootstrap_state.cluster_id,
                node_id=self._node_id,
                hello=Hello(
                    address=self._settings.advertise_address,
                    manager=self._status(),
                    description=NodeDescription(subnets=await asyncio.to_thread(read_subnets)),
                ),
                gossip_key=random.SystemRandom().randbytes(KEY_BYTES),
                now_ms=int(self._clock.now() * 1000),
                unlock_key=bootstrap_state.unlock_key,
                settings=bootstrap_state.settings,
            )
        BootstrapState.delete(self._disk, self._settings.state_dir)

    async def _request_join(self) -> None:
        """Request that the leader list this manager at its address. Try each known manager once.

        This manager is tried first: it may be the leader, or know the leader's current address.
        """
        untried, tried = [self._settings.api_address, *self._known.api_addresses()], {""}
        while untried:
            address = untried.pop(0)
            if address in tried:
                continue
            tried.add(address)
            channel: grpc.aio.Channel = self._transport.channel(address)
            try:
                with convert_grpc_errors():
                    stub = DispatcherStub(channel)
                    request = JoinQuorumRequest(manager=self._status())
                    await stub.JoinQuorum(request, timeout=CALL_TIMEOUT_S)
                    return
            except NotLeader as error:
                untried.insert(0, error.leader)
            except SwarmPyError as error:
                log.info("raft_join_pending", manager=address, error=str(error))
            finally:
                await channel.close(None)

    def _status(self) -> ManagerStatus:
        return ManagerStatus(
            raft_address=self._settings.raft_address,
            api_address=self._settings.api_address,
            kubernetes_address=self._settings.kubernetes_address,
            docker_address=self._settings.docker_address,
        )
