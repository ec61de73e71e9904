"""Handles the `Session` RPC: registers a node, sends its assignments and processes its reports."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence

import structlog

from swarmpy.core.cluster.protocol_versions import SUPPORTED, to_wire
from swarmpy.core.model.events import port_name
from swarmpy.core.network.host_subnets import ANOTHER_SUBNET, clashes
from swarmpy.errors import InvalidInput, TimedOut
from swarmpy.manager.auth.credential_check import require_valid
from swarmpy.manager.auth.permission import require_node
from swarmpy.manager.cancel_scope import until_first_ends
from swarmpy.manager.context import Seat
from swarmpy.manager.dispatcher.liveness import store_state
from swarmpy.manager.dispatcher.session import Session
from swarmpy.manager.dispatcher.version_check import VersionCheck
from swarmpy.manager.dispatcher.volume_inventory import record_inventory
from swarmpy.manager.events import name_of, tell_of_node
from swarmpy.manager.leader import Lead
from swarmpy.manager.server import Send
from swarmpy.pb.dispatcher_pb2 import (
    AgentMessage,
    Hello,
    ManagerMessage,
    VolumesRemoved,
    Welcome,
)
from swarmpy.pb.objects_pb2 import ClosedPort, Node, NodeDescription
from swarmpy.pb.types_pb2 import NODE_STATE_READY
from swarmpy.rpc.peer import Peer
from swarmpy.store.transaction import Editor

log = structlog.get_logger()


class Agents:
    """Serves agent sessions."""

    def __init__(self, seat: Seat, lead: Callable[[], Lead]) -> None:
        self._seat = seat
        self._lead = lead
        self._versions = VersionCheck(seat)

    async def session(self, peer: Peer, messages: AsyncIterator[AgentMessage], send: Send) -> None:
        """Serve one agent until it disconnects or is removed, or leadership is lost."""
        lead = self._lead()
        require_node(self._seat.store.view, peer)
        require_valid(self._seat.store.view, peer.certificate)
        hello = await self._first(messages)
        async with self._versions.admitted(peer, hello):
            await self._serve(lead, peer, hello, messages, send)
        log.info("session_ended", node=peer.node_id)

    async def _serve(
        self,
        lead: Lead,
        peer: Peer,
        hello: Hello,
        messages: AsyncIterator[AgentMessage],
        send: Send,
    ) -> None:
        store = self._seat.store
        with lead.roster.opened(peer) as session:
            async with session.leash.held():
                await self._enlist(peer, hello)
                lead.liveness.heard(peer.node_id)
                log.info("session_opened", node=peer.node_id)
                await send(self._welcome(peer))
                await until_first_ends(
                    session.write(
                        store.view, lead.roster.balancers, self._seat.api_addresses, send
                    ),
                    self._listen(lead, session, messages),
                )

    async def _first(self, messages: AsyncIterator[AgentMessage]) -> Hello:
        timeout_s = self._seat.settings.hello_timeout_s
        try:
            async with asyncio.timeout(timeout_s):
                async for message in messages:
                    if message.HasField("hello"):
                        return message.hello
                    break
        except TimeoutError:
            raise TimedOut(f"the agent did not send a Hello within {timeout_s} s") from None
        raise InvalidInput("the first message of a session must be a Hello")

    async def _enlist(self, peer: Peer, hello: Hello) -> None:
        """Store the node's description and addresses, and mark it ready if its engine responds."""

        def decide(tx: Editor) -> None:
            require_node(tx.view, peer)
            with tx.nodes.edit(peer.node_id) as node:
                self._take(tx, node, hello.description)
                node.status.address = hello.address
                node.status.gossip_address = hello.gossip_address
                node.status.incompatibility = ""
                node.role = peer.role
                if hello.HasField("manager") and peer.node_id in self._seat.consensus.members():
                    node.manager.CopyFrom(hello.manager)
                has_engine = not node.status.engine_silence
            if has_engine:
                store_state(self._seat, tx, peer.node_id, NODE_STATE_READY)

        await self._seat.write(decide)

    def _welcome(self, peer: Peer) -> ManagerMessage:
        return ManagerMessage(
            welcome=Welcome(
                heartbeat_s=self._seat.heartbeat_s,
                node_id=peer.node_id,
                now_ms=self._seat.now_ms,
                protocols=to_wire(SUPPORTED),
            )
        )

    async def _listen(
        self, lead: Lead, session: Session, messages: AsyncIterator[AgentMessage]
    ) -> None:
        async for message in messages:
            lead.liveness.heard(session.node_id)
            match message.WhichOneof("message"):
                case "statuses":
                    lead.statuses.report(session, message.statuses.reports)
                case "heartbeat":
                    lead.liveness.table_hashes[session.node_id] = message.heartbeat.table_hash
                    await lead.liveness.clock_of(session.node_id, message.heartbeat.sent_at_ms)
                case "description":
                    await self._describe(session.node_id, message.description)
                case "volumes_removed":
                    await self._volumes_removed(session.node_id, message.volumes_removed)
                case "closed_ports":
                    await self._close_ports(session.node_id, message.closed_ports.ports)
                case "routes_index":
                    lead.roster.routes_follow(session.node_id, message.routes_index)
                case "disk":
                    await self._note_disk(session.node_id, message.disk.pressure)
                case "engine":
                    await self._note_engine(session.node_id, message.engine.silence)
                case _:
                    await self._take_other(lead, session.node_id, message)

    async def _take_other(self, lead: Lead, node_id: str, message: AgentMessage) -> None:
        if message.HasField("volume_inventory"):
            await record_inventory(self._seat, lead.roster, node_id, message.volume_inventory)
        else:
            _take_answer(lead, node_id, message)

    async def _describe(self, node_id: str, description: NodeDescription) -> None:
        def decide(tx: Editor) -> None:
            with tx.nodes.edit(node_id) as node:
                self._take(tx, node, description)

        await self._seat.write(decide)

    def _take(self, tx: Editor, node: Node, description: NodeDescription) -> None:
        """Store a node's description, and warn if a network overlaps one of its new subnets."""
        new = [way for way in description.subnets if way not in node.description.subnets]
        node.description.CopyFrom(description)
        changed = Node(description=NodeDescription(hostname=name_of(node), subnets=new))
        for clash in clashes(tx.view.networks, [changed]):
            said = f"{clash}; {ANOTHER_SUBNET}"
            tell_of_node(self._seat, tx, node, "SubnetHidden", said, warning=True)

    async def _volumes_removed(self, node_id: str, removed: VolumesRemoved) -> None:
        def decide(tx: Editor) -> None:
            for volume_id in removed.volume_ids:
                row = tx.view.volumes.find(volume_id)
                if row is not None and row.removing and node_id in row.node_ids:
                    with tx.volumes.edit(volume_id) as volume:
                        volume.node_ids.remove(node_id)

        await self._seat.write(decide)

    async def _note_disk(self, node_id: str, pressure: str) -> None:
        """Store a node's disk pressure, and record an event when it changes."""
        if self._seat.store.view.nodes.get(node_id).status.disk_pressure == pressure:
            return

        def decide(tx: Editor) -> None:
            with tx.nodes.edit(node_id) as node:
                node.status.disk_pressure = pressure
                reason = "DiskPressure" if pressure else "DiskRoom"
                said = (
                    f"not accepting new tasks: {pressure}"
                    if pressure
                    else "disk pressure has ended"
                )
                tell_of_node(self._seat, tx, node, reason, said, warning=bool(pressure))

        await self._seat.write(decide)

    async def _note_engine(self, node_id: str, silence: str) -> None:
        """Store whether a node's engine responds, and record an event when that changes."""
        if self._seat.store.view.nodes.get(node_id).status.engine_silence == silence:
            return

        def decide(tx: Editor) -> None:
            with tx.nodes.edit(node_id) as node:
                node.status.engine_silence = silence
                node.status.engine_silent_since_ms = self._seat.now_ms if silence else 0
                reason = "EngineSilent" if silence else "EngineAnswers"
                said = (
                    f"not accepting new tasks: {silence}"
                    if silence
                    else "the engine is responding again"
                )
                tell_of_node(self._seat, tx, node, reason, said, warning=bool(silence))

        await self._seat.write(decide)

    async def _close_ports(self, node_id: str, ports: Sequence[ClosedPort]) -> None:
        """Store the published ports that a node failed to open, and record events for new ones."""

        def decide(tx: Editor) -> None:
            with tx.nodes.edit(node_id) as node:
                for port in ports:
                    if port not in node.status.closed_ports:
                        name = port_name(port.protocol, port.port)
                        said = f"cannot open port {name} on this node: {port.reason}"
                        tell_of_node(self._seat, tx, node, "PortNotOpened", said, warning=True)
                del node.status.closed_ports[:]
                node.status.closed_ports.extend(ports)

        await self._seat.write(decide)


def _take_answer(lead: Lead, node_id: str, message: AgentMessage) -> None:
    """Pass a node's response to the broker that requested it."""
    match message.WhichOneof("message"):
        case "probes":
            lead.probes.reported(node_id, message.probes)
        case "ingress":
            lead.ingress.reported(node_id, message.ingress)
        case "usage":
            lead.measuring.reported(node_id, message.usage)
        case _:
            raise InvalidInput("unexpected agent message: a second Hello or an unknown type")
