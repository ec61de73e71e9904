"""Serves agents: registers a node, sends its assignments and processes its reports."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import suppress

import structlog

from swarmpy.core.cluster.protocol_versions import SUPPORTED, to_wire
from swarmpy.core.container.logs.retention import owner_row_id, stack_log_owner
from swarmpy.core.model.events import node_display_name, port_name
from swarmpy.core.model.node import DUPLICATE_NODE
from swarmpy.core.network.host_subnets import SUBNET_OVERLAP_REMEDY, subnet_conflicts
from swarmpy.errors import Conflict, InvalidInput, StorageFull, TimedOut, Unavailable
from swarmpy.manager.auth.credential_check import require_valid
from swarmpy.manager.auth.permission import require_node
from swarmpy.manager.cancel_scope import run_until_first_done
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.dispatcher.assignments import file_bytes
from swarmpy.manager.dispatcher.duplicates import Host
from swarmpy.manager.dispatcher.liveness import set_node_state
from swarmpy.manager.dispatcher.session import Session, effective_role
from swarmpy.manager.dispatcher.version_check import VersionCheck
from swarmpy.manager.events import record_node_event
from swarmpy.manager.leader import LeaderState
from swarmpy.manager.server import Send
from swarmpy.manager.storage.volumes.inventory import record_inventory
from swarmpy.pb.dispatcher_pb2 import (
    AgentMessage,
    Hello,
    ListRemovedSlotsRequest,
    ListRemovedSlotsResponse,
    ManagerMessage,
    VolumesRemoved,
    Welcome,
)
from swarmpy.pb.objects_pb2 import ClosedPort, Node, NodeDescription, NodeFault
from swarmpy.pb.retained_logs_pb2 import LogOwners
from swarmpy.pb.types_pb2 import NODE_ROLE_WORKER, NODE_STATE_READY
from swarmpy.rpc.peer import Peer
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

log = structlog.get_logger()


class SessionHandler:
    """Serves agent sessions."""

    def __init__(self, ctx: ManagerContext, leader_state: Callable[[], LeaderState]) -> None:
        self._ctx = ctx
        self._leader_state = leader_state
        self._versions = VersionCheck(ctx)

    async def session(self, peer: Peer, messages: AsyncIterator[AgentMessage], send: Send) -> None:
        """Serve one agent until it disconnects or is removed, or leadership is lost."""
        leader_state = self._leader_state()
        require_node(self._ctx.store.view, peer)
        require_valid(self._ctx.store.view, peer.certificate)
        hello = await self._read_hello(messages)
        host = leader_state.sessions.duplicates.admit(peer, hello)
        async with self._versions.admitted(peer, hello):
            host.is_connected = True
            try:
                await self._serve(leader_state, peer, hello, host, messages, send)
            finally:
                host.is_connected = False
        log.info("session_ended", node=peer.node_id)

    async def list_removed_slots(
        self, peer: Peer, _request: ListRemovedSlotsRequest
    ) -> ListRemovedSlotsResponse:
        """Return none. A restore calls this to see whether the old swarm still has a leader."""
        self._leader_state()
        view = await self._ctx.read()
        require_node(view, peer)
        require_valid(view, peer.certificate)
        return ListRemovedSlotsResponse()

    async def _serve(
        self,
        leader_state: LeaderState,
        peer: Peer,
        hello: Hello,
        host: Host,
        messages: AsyncIterator[AgentMessage],
        send: Send,
    ) -> None:
        view, balancers = self._ctx.store.view, leader_state.sessions.balancers

        async def send_update(message: ManagerMessage) -> None:
            leader_state.liveness.record_transfer(peer.node_id, file_bytes(message))
            await send(message)

        with leader_state.sessions.opened(peer) as session:
            async with session.scope.enter():
                with leader_state.liveness.handling_message(peer.node_id):
                    await self._register(peer, hello)
                log.info("session_opened", node=peer.node_id)
                await send(self._welcome(peer))
                await run_until_first_done(
                    session.write(view, balancers, self._ctx.api_addresses, send_update),
                    self._receive(leader_state, session, messages, host),
                )

    async def _read_hello(self, messages: AsyncIterator[AgentMessage]) -> Hello:
        timeout_s = self._ctx.settings.hello_timeout_s
        try:
            async with asyncio.timeout(timeout_s):
                async for message in messages:
                    if message.HasField("hello"):
                        return message.hello
                    break
        except TimeoutError:
            raise TimedOut(f"the agent did not send a Hello within {timeout_s} s") from None
        raise InvalidInput("the first message of a session must be a Hello")

    async def _register(self, peer: Peer, hello: Hello) -> None:
        """Store the node's description and addresses, and mark it ready if its engine responds."""

        def decide(tx: Transaction) -> None:
            require_node(tx.view, peer)
            with tx.nodes.edit(peer.node_id) as node:
                self._store_description(tx, node, hello.description)
                node.status.address = hello.address
                node.status.gossip_address = hello.gossip_address
                node.status.incompatibility = ""
                node.status.restart_announced_ms = 0
                # A node that was demoted while it was down still has a manager's certificate.
                is_worker = effective_role(node) == NODE_ROLE_WORKER
                node.role = NODE_ROLE_WORKER if is_worker else peer.role
                if hello.HasField("manager") and peer.node_id in self._ctx.consensus.members():
                    node.manager.CopyFrom(hello.manager)
                has_engine = not node.status.engine_silence
            if has_engine:
                set_node_state(self._ctx, tx, peer.node_id, NODE_STATE_READY)

        await self._ctx.write(decide)

    def _welcome(self, peer: Peer) -> ManagerMessage:
        return ManagerMessage(
            welcome=Welcome(
                heartbeat_s=self._ctx.heartbeat_s,
                node_id=peer.node_id,
                now_ms=self._ctx.now_ms,
                protocols=to_wire(SUPPORTED),
            )
        )

    async def _receive(
        self,
        leader_state: LeaderState,
        session: Session,
        messages: AsyncIterator[AgentMessage],
        host: Host,
    ) -> None:
        async for message in messages:
            host.last_seen_s = self._ctx.clock.monotonic()
            with leader_state.liveness.handling_message(session.node_id):
                await self._handle(leader_state, session, message, host.source)

    async def _handle(  # noqa: C901  # one case per message
        self, leader_state: LeaderState, session: Session, message: AgentMessage, source: str
    ) -> None:
        match message.WhichOneof("message"):
            case "statuses":
                leader_state.statuses.report(session, message.statuses.reports)
            case "heartbeat":
                leader_state.liveness.table_hashes[session.node_id] = message.heartbeat.table_hash
                await leader_state.clock_skew.check(session.node_id, message.heartbeat.sent_at_ms)
                with suppress(Conflict, StorageFull):  # the next heartbeat tries again
                    await self._update_faults(leader_state, session.node_id)
                await self._record_inventory(leader_state, session)
            case "volume_inventory":
                session.inventory = message.volume_inventory
                await self._record_inventory(leader_state, session)
            case "description":
                await self._update_description(session.node_id, message.description)
            case "volumes_removed":
                _forget_removed(self._ctx.store.view, session, message.volumes_removed)
                await self._volumes_removed(session.node_id, message.volumes_removed)
            case "closed_ports":
                await self._update_closed_ports(session.node_id, message.closed_ports.ports)
            case "routes_index":
                leader_state.sessions.acknowledge_routes(
                    session.node_id, message.routes_index, message.draining
                )
            case "disk":
                await self._update_disk_pressure(session.node_id, message.disk.pressure)
                await self._update_memory_pressure(session.node_id, message.disk.memory_pressure)
                await self._update_faults(leader_state, session.node_id, message.disk.faults)
            case "engine":
                await self._update_engine_state(session.node_id, message.engine.silence)
            case "log_owners":
                _send_removed_log_owners(self._ctx.store.view, session, message.log_owners)
            case _:
                _record_source(message, source)
                _route_response(leader_state, session.node_id, message)

    async def _record_inventory(self, leader_state: LeaderState, session: Session) -> None:
        if session.inventory is not None:
            with suppress(Conflict, StorageFull):  # the next heartbeat tries again
                sessions = leader_state.sessions
                await record_inventory(self._ctx, sessions, session.node_id, session.inventory)

    async def _update_description(self, node_id: str, description: NodeDescription) -> None:
        def decide(tx: Transaction) -> None:
            with tx.nodes.edit(node_id) as node:
                self._store_description(tx, node, description)

        await self._ctx.write(decide)

    def _store_description(self, tx: Transaction, node: Node, description: NodeDescription) -> None:
        """Store a node's description, and warn if a network overlaps one of its new subnets."""
        known = {(one.subnet, one.interface) for one in node.description.subnets}
        new = [one for one in description.subnets if (one.subnet, one.interface) not in known]
        node.description.CopyFrom(description)
        changed = Node(description=NodeDescription(hostname=node_display_name(node), subnets=new))
        for overlap in subnet_conflicts(tx.view.networks, [changed]):
            message = f"{overlap}; {SUBNET_OVERLAP_REMEDY}"
            record_node_event(self._ctx, tx, node, "SubnetHidden", message, warning=True)

    async def _volumes_removed(self, node_id: str, removed: VolumesRemoved) -> None:
        def decide(tx: Transaction) -> None:
            for volume_id in removed.volume_ids:
                row = tx.view.volumes.find(volume_id)
                if row is not None and row.removing and node_id in row.node_ids:
                    with tx.volumes.edit(volume_id) as volume:
                        volume.node_ids.remove(node_id)

        await self._ctx.write(decide)

    async def _update_disk_pressure(self, node_id: str, pressure: str) -> None:
        """Store a node's disk pressure, and record an event when it changes."""
        if self._ctx.store.view.nodes.get(node_id).status.disk_pressure == pressure:
            return

        def decide(tx: Transaction) -> None:
            with tx.nodes.edit(node_id) as node:
                node.status.disk_pressure = pressure
                reason = "DiskPressure" if pressure else "DiskRoom"
                message = (
                    f"not accepting new tasks: {pressure}"
                    if pressure
                    else "disk pressure has ended"
                )
                record_node_event(self._ctx, tx, node, reason, message, warning=bool(pressure))

        await self._ctx.write(decide)

    async def _update_memory_pressure(self, node_id: str, pressure: str) -> None:
        """Store a node's memory pressure, and record an event when it changes."""
        if self._ctx.store.view.nodes.get(node_id).status.memory_pressure == pressure:
            return

        def decide(tx: Transaction) -> None:
            with tx.nodes.edit(node_id) as node:
                node.status.memory_pressure = pressure
                reason = "MemoryPressure" if pressure else "MemoryPressureEnded"
                message = pressure or "memory pressure has ended"
                record_node_event(self._ctx, tx, node, reason, message, warning=bool(pressure))

        await self._ctx.write(decide)

    async def _update_faults(
        self, leader_state: LeaderState, node_id: str, reported: Sequence[NodeFault] | None = None
    ) -> None:
        """Store a node's faults, and record an event when one begins or ends."""
        stored = self._ctx.store.view.nodes.get(node_id)
        if reported is None:
            reported = [one for one in stored.status.faults if one.reason != DUPLICATE_NODE]
        faults = [*reported, *leader_state.sessions.duplicates.faults(stored)]
        if list(stored.status.faults) == faults:
            return

        def decide(tx: Transaction) -> None:
            with tx.nodes.edit(node_id) as node:
                before = {one.reason: one.cause for one in node.status.faults if not one.peer}
                if any(one.peer for one in node.status.faults):
                    node.status.path_fault_ms = self._ctx.now_ms
                del node.status.faults[:]
                node.status.faults.extend(faults)
                now = {one.reason: one.cause for one in faults if not one.peer}
                for reason in sorted(now.keys() - before.keys()):
                    record_node_event(self._ctx, tx, node, reason, now[reason], warning=True)
                for reason in sorted(before.keys() - now.keys()):
                    message = f"resolved: {before[reason]}"
                    record_node_event(self._ctx, tx, node, "FaultEnded", message)

        await self._ctx.write(decide)

    async def _update_engine_state(self, node_id: str, engine_error: str) -> None:
        """Store whether a node's engine responds, and record an event when that changes."""
        if self._ctx.store.view.nodes.get(node_id).status.engine_silence == engine_error:
            return

        def decide(tx: Transaction) -> None:
            with tx.nodes.edit(node_id) as node:
                node.status.engine_silence = engine_error
                node.status.engine_silent_since_ms = self._ctx.now_ms if engine_error else 0
                reason = "EngineSilent" if engine_error else "EngineAnswers"
                message = (
                    f"not accepting new tasks: {engine_error}"
                    if engine_error
                    else "the engine is responding again"
                )
                record_node_event(self._ctx, tx, node, reason, message, warning=bool(engine_error))

        await self._ctx.write(decide)

    async def _update_closed_ports(self, node_id: str, ports: Sequence[ClosedPort]) -> None:
        """Store the ports that a node failed to open, and record events for new ones."""

        def decide(tx: Transaction) -> None:
            with tx.nodes.edit(node_id) as node:
                for port in ports:
                    if port not in node.status.closed_ports:
                        name = port_name(port.protocol, port.port)
                        message = f"cannot open port {name} on this node: {port.reason}"
                        record_node_event(
                            self._ctx, tx, node, "PortNotOpened", message, warning=True
                        )
                del node.status.closed_ports[:]
                node.status.closed_ports.extend(ports)

        await self._ctx.write(decide)


def _send_removed_log_owners(view: View, session: Session, owners: LogOwners) -> None:
    """Tell a node which of its retained logs to delete. It keeps all that are not named."""
    removed = [owner_id for owner_id in owners.ids if not _log_owner_exists(view, owner_id)]
    if removed:
        with suppress(Unavailable):  # the node asks again
            session.send_request(ManagerMessage(removed_log_owners=LogOwners(ids=removed)))


def _log_owner_exists(view: View, owner_id: str) -> bool:
    if (stack := view.stacks.find(owner_row_id(owner_id))) is not None:
        return stack_log_owner(stack) == owner_id
    return owner_id in view.services or owner_id in view.cron_jobs


def _forget_removed(view: View, session: Session, removed: VolumesRemoved) -> None:
    """Keep the last inventory from recording an anonymous volume again that was just removed."""
    names = {row.engine_name for row in map(view.volumes.find, removed.volume_ids) if row}
    if (inventory := session.inventory) is not None:
        for report in [one for one in inventory.anonymous if one.name in names]:
            inventory.anonymous.remove(report)


def _record_source(message: AgentMessage, source: str) -> None:
    """Add the session's IPv4 source address to a node's local probe, which reveals NAT."""
    for probe in message.probes.probes:
        probe.source_address = source if probe.from_id == probe.to_id and "." in source else ""


def _route_response(leader_state: LeaderState, node_id: str, message: AgentMessage) -> None:
    """Pass a node's response to the broker that requested it."""
    match message.WhichOneof("message"):
        case "probes":
            leader_state.connectivity.on_report(node_id, message.probes)
        case "ingress":
            leader_state.ingress.on_report(node_id, message.ingress)
        case "access_log":
            leader_state.access_log.on_report(node_id, message.access_log)
        case "storage":
            leader_state.storage.on_report(node_id, message.storage)
        case "usage":
            leader_state.stats.on_report(node_id, message.usage)
        case _:
            raise InvalidInput("unexpected agent message: a second Hello or an unknown type")
