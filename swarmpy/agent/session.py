"""Runs one dispatcher session with a manager, and tracks the agent's connection state."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol

import structlog

from swarmpy.agent.description import NodeDescriber
from swarmpy.agent.engine_watch import EngineWatch
from swarmpy.agent.exec import attach_exec
from swarmpy.agent.logs.publish import publish_logs
from swarmpy.agent.logs.retainer import LogRetainer
from swarmpy.agent.logs.source import LogSource
from swarmpy.agent.network.diagnostics import ConnectivityChecker, add_failures, probe_all
from swarmpy.agent.network.overlays import OverlaySync
from swarmpy.agent.network.path_monitor import PathMonitor
from swarmpy.agent.network.routes import RouteReport, RouteSync
from swarmpy.agent.pressure_watch import PressureWatch
from swarmpy.agent.reporter import Reporter
from swarmpy.agent.storage.requests import serve_storage_request
from swarmpy.agent.storage.volumes.inventory import VolumeSync
from swarmpy.agent.storage.volumes.sizes import VolumeMeter
from swarmpy.agent.stream import Stream
from swarmpy.agent.swarm_time import SwarmTime
from swarmpy.agent.tasks.worker import Worker
from swarmpy.agent.transfers import NodeTransfers
from swarmpy.agent.usage import measure_usage
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.cluster.protocol_versions import (
    SUPPORTED,
    from_wire,
    protocols_with_leader,
    require_compatible,
)
from swarmpy.core.model.node import DUPLICATE_NODE
from swarmpy.errors import (
    InvalidInput,
    NotLeader,
    PermissionDenied,
    StorageCorrupt,
    StorageFull,
    SwarmPyError,
    TimedOut,
    Unavailable,
    WrongState,
)
from swarmpy.interfaces import Clock, GossipMembership, PathProber, Runtime
from swarmpy.pb.dispatcher_pb2 import (
    AccessLogAnswer,
    AgentMessage,
    CaUpdate,
    GossipAccess,
    Heartbeat,
    Hello,
    IngressAnswer,
    ManagerMessage,
    Managers,
    NodeProbe,
    OfflinePolicy,
    ProbeReport,
    ProbeRequest,
)
from swarmpy.pb.storage_pb2 import StorageReport
from swarmpy.pb.types_pb2 import NodeRole

REFUSALS = (PermissionDenied, WrongState, InvalidInput, StorageFull, StorageCorrupt)
"""Errors that retrying does not resolve."""


class Attempt(Protocol):
    was_accepted: bool


class SessionState:
    """Written by the agent, read by the node's status."""

    def __init__(self) -> None:
        self._current: Attempt | None = None
        self._had_session = False
        self.refusal: SwarmPyError | None = None
        """The last error with which a manager refused a session, since one was accepted."""
        self.failures: dict[str, SwarmPyError] = {}
        """The last other error for each manager address, since a session was accepted."""
        self.found_duplicate = asyncio.Event()
        """Set permanently once a leader has found that another host runs this node."""

    @property
    def is_duplicate(self) -> bool:
        return self.found_duplicate.is_set()

    @property
    def may_be_duplicate(self) -> bool:
        """Whether a leader has said that another host runs this node, or may do so."""
        errors = () if self.is_connected else self.failures.values()
        return self.is_duplicate or any(x.fields.get("reason") == DUPLICATE_NODE for x in errors)

    @property
    def has_outcome(self) -> bool:
        """Whether an attempt to connect has succeeded or failed. A redirect is neither."""
        failures = (
            x for x in self.failures.values() if not (isinstance(x, NotLeader) and x.leader)
        )
        return self.is_connected or self.refusal is not None or any(failures)

    @property
    def is_connected(self) -> bool:
        return self._current is not None and self._current.was_accepted

    @property
    def has_connected(self) -> bool:
        """Whether a leader has accepted a session since the daemon started, however briefly."""
        return self._had_session or self.is_connected

    @property
    def has_no_leader(self) -> bool:
        """Whether managers respond, but none of them knows a leader."""
        responses = [error for error in self.failures.values() if isinstance(error, NotLeader)]
        return bool(responses) and not any(error.leader for error in responses)

    @contextmanager
    def tracking(self, attempt: Attempt, address: str) -> Iterator[None]:
        """Record the outcome of the session with `address` that runs within the block."""
        self._current = attempt
        try:
            yield
        except SwarmPyError as error:
            if attempt.was_accepted:
                self.refusal, self.failures = None, {}
            elif isinstance(error, REFUSALS):
                self.refusal = error
                if error.fields.get("reason") == DUPLICATE_NODE:
                    self.found_duplicate.set()
            else:
                self.failures[address] = error
            raise
        finally:
            self._had_session |= attempt.was_accepted
            self._current = None


if TYPE_CHECKING:
    from swarmpy.pb.dispatcher_pb2_grpc import DispatcherAsyncStub

log = structlog.get_logger()

WELCOME_TIMEOUT_S = 10.0
MAX_CONCURRENT_REQUESTS = 64
"""The limit on concurrent requests, such as logs and exec, per session. Others are dropped."""


@dataclass(frozen=True, slots=True)
class SessionComponents:
    """The agent components that a session uses."""

    worker: Worker
    reporter: Reporter
    routes: RouteSync
    overlays: OverlaySync
    volumes: VolumeSync
    transfers: NodeTransfers
    logs: LogSource
    disk: PressureWatch
    engine: EngineWatch
    description: NodeDescriber
    runtime: Runtime
    membership: GossipMembership
    clock: Clock
    time: SwarmTime
    on_managers: Callable[[Sequence[str]], Awaitable[None]]
    on_role: Callable[[NodeRole.ValueType], Awaitable[None]]
    on_gossip: Callable[[GossipAccess], None]
    on_ca: Callable[[CaUpdate], None] = lambda _update: None
    on_offline_policy: Callable[[OfflinePolicy], None] = lambda _policy: None
    on_sync_leases: Callable[[], None] = lambda: None
    path_prober: PathProber | None = None
    paths: PathMonitor | None = None
    connectivity_checker: ConnectivityChecker | None = None


class Session:
    """One session, from Hello until either side closes it. Not reusable."""

    def __init__(self, stub: DispatcherAsyncStub, components: SessionComponents) -> None:
        self.was_accepted = False
        self._node_id = ""
        self._stub = stub
        self._components = components
        self._call: Stream[AgentMessage, ManagerMessage] = Stream(
            stub.Session()  # type: ignore[call-arg]  # the stubs want an iterator
        )
        self._volume_meter = VolumeMeter(components.runtime, components.clock)
        self._requests = asyncio.Semaphore(MAX_CONCURRENT_REQUESTS)
        self._forwarded_connections = asyncio.Semaphore(MAX_CONCURRENT_REQUESTS)

    async def run(self, hello: Hello) -> None:
        """Run the session until it fails.

        Raises:
            NotLeader: with the leader's address, if the manager knows it.
            SwarmPyError: the reason for the failure; a new session may succeed.
        """
        failures: list[SwarmPyError] = []
        try:
            heartbeat_s = await self._open(hello)
            self._components.routes.set_connected(has_leader=True)
            async with TaskGroup() as group:
                group.create_task(self._receive(group))
                group.create_task(self._send_heartbeats(heartbeat_s))
                group.create_task(self._components.reporter.run(self._call.send))
                group.create_task(self._send_descriptions())
                group.create_task(
                    self._send_changes("closed_ports", self._components.routes.closed_ports)
                )
                group.create_task(self._send_route_reports())
                group.create_task(
                    self._send_changes("volumes_removed", self._components.volumes.removed)
                )
                group.create_task(self._send_changes("disk", self._components.disk.report))
                group.create_task(self._send_changes("engine", self._components.engine.report))
                group.create_task(
                    self._send_changes("volume_inventory", self._components.volumes.inventory)
                )
                if (retainer := self._components.logs.retainer) is not None:
                    group.create_task(self._send_log_owners(retainer))
        except* SwarmPyError as group_of_errors:
            failures = _flatten_errors(group_of_errors)
        finally:
            self._call.cancel()
        self._components.routes.set_connected(has_leader=False)
        raise next((error for error in failures if isinstance(error, NotLeader)), failures[0])

    async def _open(self, hello: Hello) -> float:
        """Perform the handshake and return the heartbeat interval."""
        try:
            async with asyncio.timeout(WELCOME_TIMEOUT_S):
                await self._call.send(AgentMessage(hello=hello))
                welcome = (await self._read()).welcome
        except TimeoutError:
            raise TimedOut(f"the manager did not answer within {WELCOME_TIMEOUT_S:g} s") from None
        # A leader of the first release admits any node, so the agent checks too.
        leader = from_wire(welcome.protocols)
        protocols = protocols_with_leader(is_manager=hello.HasField("manager"))
        require_compatible(protocols, ("this node", SUPPORTED), ("the leader", leader))
        self._components.time.synchronize(welcome.now_ms)
        self.was_accepted = True
        self._node_id = welcome.node_id
        log.info("session_opened", node=welcome.node_id)
        return welcome.heartbeat_s

    async def _read(self) -> ManagerMessage:
        message = await self._call.read()
        if message is None:
            raise Unavailable("the manager ended the session")
        return message

    async def _receive(self, group: TaskGroup) -> None:  # noqa: C901  # one case per message
        components = self._components
        while True:
            message = await self._read()
            match message.WhichOneof("message"):
                case "assignments" | "diff" | "left":
                    self._apply_assignments(message)
                case "acknowledged":
                    components.reporter.acknowledged(message.acknowledged.sequence)
                case "managers":
                    await self._update_managers(message.managers)
                case "role":
                    group.create_task(self._change_role(message.role))
                case "gossip":
                    components.on_gossip(message.gossip)
                case "ca":
                    components.on_ca(message.ca)
                case "sync_leases":
                    components.on_sync_leases()
                case "removed_log_owners" if components.logs.retainer is not None:
                    components.logs.retainer.remove_owners(message.removed_log_owners.ids)
                case "probe" | "usage" | "ingress" | "access_log" | "storage":
                    group.create_task(self._report(message))
                case "logs" | "exec" | "transfer":
                    group.create_task(self._serve(message))
                case unknown:
                    log.warning("unknown_message", message=unknown)

    def _apply_assignments(self, message: ManagerMessage) -> None:
        worker = self._components.worker
        if message.HasField("assignments"):
            worker.apply_set(message.assignments)
            self._apply_policy(message.assignments.offline)
        elif message.HasField("diff"):
            worker.apply_diff(message.diff)
            if message.diff.HasField("offline"):
                self._apply_policy(message.diff.offline)
        else:
            worker.set_traffic(message.left.traffic)
            worker.mark_unrouted(message.left.ids)

    def _apply_policy(self, policy: OfflinePolicy) -> None:
        self._components.on_offline_policy(policy)
        if (retainer := self._components.logs.retainer) is not None:
            retainer.set_retention(policy.log_retention_s)

    async def _update_managers(self, managers: Managers) -> None:
        if (relay := self._components.routes.api_relay) is not None:
            relay.set_managers(managers.kubernetes_addresses)
        await self._components.on_managers(managers.api_addresses)

    async def _change_role(self, role: NodeRole.ValueType) -> None:
        """Change the node's role without interrupting the session."""
        try:
            await self._components.on_role(role)
        except SwarmPyError as error:
            log.warning("role_change_failed", role=NodeRole.Name(role), error=error.message)

    async def _serve(self, message: ManagerMessage) -> None:
        if message.HasField("transfer"):  # these have their own limit
            await self._components.transfers.accept(message.transfer)
            return
        slots = self._forwarded_connections if message.exec.port else self._requests
        if slots.locked():
            log.warning("request_dropped", limit=MAX_CONCURRENT_REQUESTS)
            return
        async with slots:
            if message.HasField("logs"):
                await publish_logs(self._stub, self._components.logs, message.logs)
            else:
                await attach_exec(self._stub, self._components.runtime, message.exec)

    async def _send_heartbeats(self, heartbeat_s: float) -> None:
        while True:
            now_ms = int(self._components.clock.now() * 1000)
            table_hash = self._components.membership.picture.table_hash
            beat = Heartbeat(sent_at_ms=now_ms, table_hash=table_hash)
            await self._call.send(AgentMessage(heartbeat=beat))
            await self._components.clock.sleep(heartbeat_s)

    async def _report(self, message: ManagerMessage) -> None:
        """Respond to a probe, ingress, access log, storage or usage request."""
        if self._requests.locked():
            log.warning("request_dropped", limit=MAX_CONCURRENT_REQUESTS)
            return
        components = self._components
        async with self._requests:
            if message.HasField("probe"):
                report = AgentMessage(probes=await self._probe(message.probe))
            elif message.HasField("ingress"):
                ingress_report = await components.routes.http.report()
                answer = IngressAnswer(question_id=message.ingress.id, report=ingress_report)
                if message.ingress.services_only:
                    del answer.report.upstreams[:], answer.report.routes[:]
                report = AgentMessage(ingress=answer)
            elif message.HasField("access_log"):
                question = message.access_log
                entries = await components.routes.http.read_log(question.request)
                report = AgentMessage(
                    access_log=AccessLogAnswer(question_id=question.id, log=entries)
                )
            elif message.storage.measure_volumes:
                sizes = await self._volume_meter.measure(message.storage.measure_volumes)
                storage = StorageReport(request_id=message.storage.id, volume_sizes=sizes)
                report = AgentMessage(storage=storage)
            elif message.HasField("storage"):
                storage = await serve_storage_request(
                    components.runtime,
                    components.clock,
                    components.worker.status,
                    message.storage,
                    components.logs.retainer,
                )
                report = AgentMessage(storage=storage)
            else:
                report = AgentMessage(
                    usage=await measure_usage(components.runtime, components.clock, message.usage)
                )
            await self._call.send(report)

    async def _probe(self, request: ProbeRequest) -> ProbeReport:
        """Probe the other nodes and run the local connectivity checks, concurrently."""
        components = self._components
        host = components.path_prober.host_state() if components.path_prober else NodeProbe()
        async with TaskGroup() as group:
            checkers = [components.connectivity_checker] if components.connectivity_checker else []
            own = [group.create_task(checker.run(request, self._node_id)) for checker in checkers]
            paths = components.paths and group.create_task(components.paths.failing_ports())
            found = await probe_all(
                components.membership, components.path_prober, request, self._node_id
            )
            for tunnel in (
                await components.overlays.probe_tunnel(),
                await components.routes.probe_nodes(),
            ):
                for probed in found.probes:
                    if probed.to_id in tunnel:
                        probed.ports.append(tunnel[probed.to_id])
        add_failures(found, paths.result() if paths else {})
        for check in own:
            check.result().MergeFrom(host)
            found.probes.append(check.result())
        return found

    async def _send_descriptions(self) -> None:
        while True:
            description = await self._components.description.changed()
            await self._call.send(AgentMessage(description=description))

    async def _send_log_owners(self, retainer: LogRetainer) -> None:
        while True:
            await self._call.send(AgentMessage(log_owners=await retainer.next_owners()))

    async def _send_route_reports(self) -> None:
        report = RouteReport()
        while True:
            report = await self._components.routes.next_report(report)
            await self._call.send(AgentMessage(routes_index=report.index, draining=report.draining))

    async def _send_changes(
        self, field: str, next_change: Callable[[Any], Awaitable[Any]], last_sent: Any = None
    ) -> None:
        """Send each result of `next_change`, which waits for a value that differs from its
        argument.
        """
        while True:
            last_sent = await next_change(last_sent)
            await self._call.send(AgentMessage(**{field: last_sent}))


def _flatten_errors(group: BaseExceptionGroup[SwarmPyError]) -> list[SwarmPyError]:
    errors: list[SwarmPyError] = []
    for error in group.exceptions:
        errors.extend(_flatten_errors(error) if isinstance(error, BaseExceptionGroup) else [error])
    return errors
