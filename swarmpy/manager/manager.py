"""A manager: serves the gRPC services and, while it is the leader, runs the background tasks.

leadership gained ──> LeaderState.run(): one TaskGroup for controllers, sessions and the rest
leadership lost   ──> the group is cancelled, and streams end with NotLeader
a task fails      ──> the same, and leadership is transferred to another manager
"""

import asyncio
import random
from collections.abc import Callable, Mapping
from typing import Any

import grpc
import structlog

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.errors import NoLeader, SwarmPyError
from swarmpy.interfaces import Clock, Consensus, GossipMembership, ImageResolver, Transport
from swarmpy.interfaces.backups import BackupEngineFactory, no_backup_engine
from swarmpy.interfaces.notifications import NotificationSender
from swarmpy.manager.api.access.audit import LocalAudit
from swarmpy.manager.api.handlers import control_handlers
from swarmpy.manager.auth.audit import audited, denials_recorded
from swarmpy.manager.auth.join import JoinServer, StoreLoopRunner, run_inline
from swarmpy.manager.auth.oidc.gateway import SignInGateway
from swarmpy.manager.auth.permission import require_manager
from swarmpy.manager.context import Executor, ManagerContext
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.dispatcher.agents import SessionHandler
from swarmpy.manager.dispatcher.attachments import Attachments
from swarmpy.manager.dispatcher.membership import Membership
from swarmpy.manager.dispatcher.streams import AgentStreams
from swarmpy.manager.forwarding import ControlForwarder
from swarmpy.manager.git.interface import GitBackend, no_git_backend
from swarmpy.manager.health.exporter import ManagerExporter
from swarmpy.manager.health.slow_disks import refused_during_stall, slow_disk_error
from swarmpy.manager.kubernetes.interface import KubernetesBackend
from swarmpy.manager.leader import CONTROLLERS, LeaderState
from swarmpy.manager.metric_history.archive import MetricArchive
from swarmpy.manager.metric_history.copies import HistoryCopies
from swarmpy.manager.notifications.lazy import report_quorum_loss
from swarmpy.manager.notifications.sender import ProcessSender
from swarmpy.manager.server import (
    Behaviour,
    Context,
    Method,
    ResponseWriter,
    add_to_server,
    bind_methods,
    complete_stream,
    invoke,
)
from swarmpy.manager.settings import ManagerSettings
from swarmpy.manager.storage.leases.lazy import LeaseHandler
from swarmpy.observe.audit_log import AuditLog
from swarmpy.pb import audit_pb2, control_pb2, dispatcher_pb2, metric_files_pb2, monitoring_pb2
from swarmpy.pb.audit_pb2 import AuditEntry
from swarmpy.pb.gossip_pb2 import SlowDisk
from swarmpy.rpc.peer import Peer, peer_of
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store

log = structlog.get_logger()

RETRY_FIRST_S = 1.0
RETRY_MAX_S = 30.0


class Manager:
    """Call `register` for each gRPC server of the node, then `run` in a task that the node owns."""

    def __init__(  # noqa: PLR0913  all dependencies are injected
        self,
        *,
        store: Store,
        consensus: Consensus,
        transport: Transport,
        clock: Clock,
        ids: IdSource,
        rng: random.Random,
        neighbours: GossipMembership,
        settings: ManagerSettings | None = None,
        controllers: tuple[type[Controller], ...] = CONTROLLERS,
        identify_peer: Callable[[Context], Peer] = peer_of,
        on_store_loop: StoreLoopRunner = run_inline,
        images: ImageResolver | None = None,
        audit: AuditLog | None = None,
        kubernetes: KubernetesBackend | None = None,
        backup_engine: BackupEngineFactory = no_backup_engine,
        sender: NotificationSender | None = None,
        executor: Executor = asyncio.to_thread,
        git_backend: Callable[[], GitBackend] = no_git_backend,
        slow_disks: Callable[[], Mapping[str, SlowDisk]] = dict,
        is_consensus_blocked: Callable[[], bool] = lambda: False,
        metric_archive: MetricArchive | None = None,
    ) -> None:
        """`rng` generates join token secrets, so it must be a `random.SystemRandom` in production.
        `on_store_loop` is needed when another event loop serves the cluster port.
        """
        settings = settings or ManagerSettings()
        self._ctx = ManagerContext(
            store,
            consensus,
            clock,
            ids,
            rng,
            neighbours,
            settings,
            images,
            audit,
            kubernetes,
            backup_engine,
            sender or ProcessSender(),
            executor,
            git_backend,
            slow_disks,
            is_consensus_blocked,
            metric_archive or MetricArchive(),
        )
        self._transport = transport
        self._controllers = controllers
        self._identify_peer = identify_peer
        self._leader_state: LeaderState | None = None
        self._should_lead = False
        self._forwarder = ControlForwarder(self._ctx, transport, self.leader_state, identify_peer)
        self._history_copies = HistoryCopies(self._ctx, transport)
        self.exporter = ManagerExporter(self._ctx)
        self.join_server = JoinServer(self._ctx, transport, on_store_loop)
        self.sign_in_gateway = SignInGateway(self._ctx, transport, on_store_loop)

    def slow_disk_error(self) -> NoLeader | None:
        """Return why this manager cannot serve calls, if the cause is the disk of a manager."""
        return slow_disk_error(self._ctx)

    def register(self, server: grpc.aio.Server) -> None:
        """Serve all gRPC services of a manager. May be called for several servers."""
        control = control_pb2.DESCRIPTOR.services_by_name["Control"]
        handlers = control_handlers(self._ctx, self.leader_state, self._transport)
        methods = bind_methods(control, handlers)
        self._ctx.control_methods.update((method.name, method) for method in methods)
        add_to_server(server, control, methods, self._control_behaviour)
        dispatcher = dispatcher_pb2.DESCRIPTOR.services_by_name["Dispatcher"]
        agents: list[object] = [
            SessionHandler(self._ctx, self.leader_state),
            Membership(self._ctx, self.leader_state),
            AgentStreams(self._ctx, self.leader_state),
            Attachments(self._ctx),
            LeaseHandler(self._ctx, lambda: self.leader_state().leases),
        ]
        add_to_server(
            server, dispatcher, bind_methods(dispatcher, agents), self._dispatcher_behaviour
        )
        for service, handler in (
            (audit_pb2.DESCRIPTOR.services_by_name["Audit"], LocalAudit(self._ctx)),
            (metric_files_pb2.DESCRIPTOR.services_by_name["MetricFiles"], self._history_copies),
        ):
            add_to_server(server, service, bind_methods(service, [handler]), self._peer_behaviour)
        monitoring = monitoring_pb2.DESCRIPTOR.services_by_name["Monitoring"]
        add_to_server(
            server,
            monitoring,
            bind_methods(monitoring, [self.exporter]),
            self._monitoring_behaviour,
        )

    def record(self, entry: AuditEntry) -> None:
        """Add an entry to the audit log. May be called from any thread."""
        self._ctx.record_audit(entry)

    def leader_state(self) -> LeaderState:
        """Return the leader-only state. Raises NotLeader."""
        if self._leader_state is None or not self._ctx.is_leader:
            raise self._ctx.not_leader()
        return self._leader_state

    async def run(self) -> None:
        """Run the leader's tasks whenever this manager is the leader, until cancelled."""
        try:
            async with TaskGroup() as group:
                leading: asyncio.Task[None] | None = None
                reporting = group.create_task(report_quorum_loss(self._ctx), name="quorum loss")
                copying = group.create_task(self._history_copies.run(), name="metric files")
                try:
                    async for leadership in self._ctx.consensus.watch_leadership():
                        if leadership.is_self and leading is None:
                            self._should_lead = True
                            leading = group.create_task(self._lead(leadership.term))
                        elif not leadership.is_self and leading is not None:
                            self._should_lead = False
                            leading.cancel()
                            await asyncio.wait([leading])
                            leading = None
                finally:
                    self._should_lead = False
                    reporting.cancel()
                    copying.cancel()
                    if leading is not None:
                        leading.cancel()
        finally:
            await self._forwarder.close()

    async def _lead(self, term: int) -> None:
        """Run the leader's tasks. If one fails and no other manager takes over, restart them after
        a backoff.

        A task that fails during cancellation hides the cancellation, because its TaskGroup raises
        only the failure. The loop therefore checks `_should_lead` instead.
        """
        backoff_s = RETRY_FIRST_S
        while True:
            log.info("leading", node=self._ctx.node_id, term=term)
            await self._lead_once()
            if not self._should_lead:
                return
            await self._transfer_leadership()
            await self._ctx.clock.sleep(backoff_s)
            backoff_s = min(2 * backoff_s, RETRY_MAX_S)

    async def _lead_once(self) -> None:
        """Run the leader's tasks. Returns only when one of them has failed."""
        await self._ctx.store.until(lambda view: len(view.clusters) > 0, ("clusters",))
        leader_state = LeaderState(self._ctx, self._controllers)
        self._leader_state = leader_state
        try:
            await leader_state.run()
        except Exception:  # whatever the cause, another manager may not be affected
            if self._ctx.is_leader:
                log.exception("leader_task_failed", node=self._ctx.node_id)
        finally:
            self._leader_state = None
            leader_state.close()
            log.info("leadership_ended", node=self._ctx.node_id)

    async def _transfer_leadership(self) -> None:
        try:
            await self._ctx.consensus.transfer_leadership()
        except SwarmPyError as error:
            log.warning("leadership_not_transferred", error=str(error))

    def _control_behaviour(self, method: Method) -> Behaviour:
        """Return the gRPC behaviour for a control API method."""
        forwarded = self._forwarder.behaviour_of(method)
        recorded = audited(self._ctx, method, forwarded, self._identify_peer)
        return refused_during_stall(self._ctx, method, recorded)

    def _peer_behaviour(self, method: Method) -> Behaviour:
        """Return the gRPC behaviour for a unary method that each manager serves to the others."""

        async def behaviour(request: bytes, context: Context) -> bytes:
            peer = self._identify_peer(context)
            with denials_recorded(self._ctx, method, context, peer):
                require_manager(self._ctx.store.view, peer)
            response: bytes = (
                await method.handler(method.request.FromString(request))
            ).SerializeToString()
            return response

        return behaviour

    def _monitoring_behaviour(self, method: Method) -> Behaviour:
        """Return the gRPC behaviour for a unary method that checks its caller itself."""

        async def behaviour(request: bytes, context: Context) -> bytes:
            peer, parsed = self._identify_peer(context), method.request.FromString(request)
            response: bytes = (await method.handler(peer, parsed)).SerializeToString()
            return response

        return behaviour

    def _dispatcher_behaviour(self, method: Method) -> Behaviour:
        """Return the gRPC behaviour for a dispatcher method, which only the leader serves."""

        async def behaviour(request: Any, context: Context) -> bytes | None:
            peer = self._identify_peer(context)
            if method.streams_request and not method.streams_response:
                request = complete_stream(request, context)
            with denials_recorded(self._ctx, method, context, peer):
                if method.name != "Session":  # it decides which host is refused
                    self.leader_state().sessions.duplicates.require_not_refused(peer)
                return await invoke(
                    self.leader_state(), method, request, ResponseWriter(context).send, peer
                )

        return behaviour
