"""Validates and dispatches incoming messages, which are already authenticated and parsed."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from swarmpy.gossip.swim import validate
from swarmpy.gossip.swim.anti_entropy import AntiEntropy
from swarmpy.gossip.swim.context import SwimContext
from swarmpy.gossip.swim.local_state import LocalEndpoints
from swarmpy.gossip.swim.membership import MemberList, MemberStateMachine
from swarmpy.gossip.swim.probes import Prober
from swarmpy.gossip.swim.stream_sync import MAX_FRAME_ENTRIES, StreamSync
from swarmpy.gossip.swim.table import EndpointTable, key_of
from swarmpy.pb.gossip_pb2 import (
    GossipAck,
    GossipEndpoint,
    GossipFrame,
    GossipMember,
    GossipPacket,
    GossipRumour,
    GossipSet,
)

RECOVERY_WINDOW_S = 10.0
"""For this long after a member recovers from an uncertain death, its member list also revives other
uncertainly dead members.
"""
MAX_PACKET_ENTRIES = 200


@dataclass(frozen=True, slots=True)
class Components:
    """The components of one state machine."""

    ctx: SwimContext
    table: EndpointTable
    member_list: MemberList
    state_machine: MemberStateMachine
    local_endpoints: LocalEndpoints
    prober: Prober
    stream_sync: StreamSync
    anti_entropy: AntiEntropy


class MessageHandler:
    """Passes each part of a message to the component that handles it."""

    def __init__(self, parts: Components) -> None:
        self._parts = parts

    def receive(self, packet: GossipPacket, now: float) -> None:
        """Handle a datagram."""
        sender_id, rumours, endpoints = packet.sender_id, packet.rumours, packet.endpoints
        entries = len(rumours) + len(endpoints)
        if entries > MAX_PACKET_ENTRIES:
            self._parts.ctx.malformed += 1
            return
        if self._parts.member_list.is_forgotten(sender_id):
            return
        if entries:  # first, because a new member introduces itself in them
            self._apply_entries(rumours, endpoints, sender_id if packet.pulled else "", now)
        if not sender_id:
            if packet.HasField("ack"):
                self._handle_ack(packet.ack.number, now)
            return
        for rumour in rumours[:]:  # iterating over the container itself ends in a slow IndexError
            if rumour.member.node_id == sender_id and (record := self._rival(rumour.member)):
                reply = GossipPacket(sender_id=self._parts.ctx.me.node_id, rumours=[record])
                self._parts.ctx.send(rumour.member.address, reply)
                break
        self._record_contact(sender_id, now)
        self._handle_body(packet, now)

    def receive_stream(self, frame: GossipFrame, now: float) -> Iterator[GossipFrame]:
        """Handle a frame from an incoming or outgoing stream, and return the response frames."""
        if self._parts.member_list.is_forgotten(frame.sender.node_id):
            return iter(())
        if validate.is_member(frame.sender) and frame.sender.node_id != self._parts.ctx.me.node_id:
            self._parts.state_machine.apply_alive(frame.sender, now)
        if frame.sender.node_id:
            self._record_contact(frame.sender.node_id, now)
        match frame.WhichOneof("body"):
            case "ping":
                return self._handle_stream_ping(frame)
            case "ack":
                self._handle_ack(frame.ack.number, now)
            case "sums":
                return self._parts.stream_sync.handle_sums(frame.sums, now)
            case "owners":
                return self._parts.stream_sync.handle_owners(frame.owners)
            case "set":
                self._handle_set(frame.set, frame.sender.node_id, now)
            case None:
                self._parts.ctx.malformed += 1
        return iter(())

    def _handle_body(self, packet: GossipPacket, now: float) -> None:
        sender = self._parts.member_list.members.get(packet.sender_id)
        body = packet.WhichOneof("body")
        if body == "ping":
            self._parts.prober.handle_ping(packet.ping, packet.sender_id)
        elif body == "ack":
            self._handle_ack(packet.ack.number, now)
        elif body == "nack":
            self._parts.prober.handle_nack(packet.nack.number, packet.sender_id)
        elif body == "ping_request":
            self._parts.prober.relay(packet.ping_request, packet.sender_id, now)
        elif sender is not None and body == "recent":
            self._parts.anti_entropy.handle_recent(packet, sender, now)
        elif sender is not None and body == "want":
            self._parts.anti_entropy.handle_want(packet.want, sender)
        if sender is not None and body != "recent" and packet.HasField("digest"):
            self._parts.anti_entropy.handle_digest(packet.digest, sender, now)

    def _apply_entries(
        self,
        updates: Iterable[GossipRumour],
        endpoints: Iterable[GossipEndpoint],
        synced_from: str,
        now: float,
    ) -> None:
        """Apply updates. `synced_from` is the sender if they come from a sync, not a broadcast."""
        for update in updates:
            if validate.is_update(update):
                self._parts.state_machine.apply(update, now, synced_from=synced_from)
            else:
                self._parts.ctx.malformed += 1
        for endpoint in endpoints:
            if validate.is_endpoint(endpoint):
                self._apply_endpoint(endpoint, now, rebroadcast=not synced_from)
            else:
                self._parts.ctx.malformed += 1
        self._parts.local_endpoints.follow_epoch(now)

    def _apply_endpoint(self, endpoint: GossipEndpoint, now: float, *, rebroadcast: bool) -> None:
        if not self._parts.table.may_be_newer(endpoint):
            return
        copy = GossipEndpoint()
        copy.CopyFrom(endpoint)
        if not self._parts.table.merge(copy, now):
            return
        if copy.owner_id == self._parts.ctx.me.node_id:
            self._parts.local_endpoints.refute(copy, now)
        elif rebroadcast and not self._parts.ctx.endpoint_broadcasts.in_burst:
            # During a burst, anti-entropy spreads them with less traffic.
            self._parts.ctx.endpoint_broadcasts.add(key_of(copy), copy)

    def _handle_set(self, part: GossipSet, sender_id: str, now: float) -> None:
        if len(part.rumours) + len(part.endpoints) > MAX_FRAME_ENTRIES:
            self._parts.ctx.malformed += 1
            return
        self._parts.stream_sync.record_response(now)
        sender = self._parts.member_list.members.get(sender_id)
        if sender is not None and now - sender.recovered_at < RECOVERY_WINDOW_S:
            for update in part.rumours:
                self._parts.state_machine.revive_if_alive(update, now)
        self._apply_entries(part.rumours, part.endpoints, sender_id or "?", now)

    def _handle_ack(self, number: int, now: float) -> None:
        node_id = self._parts.prober.handle_ack(number)
        if node_id:
            self._record_contact(node_id, now)

    def _record_contact(self, node_id: str, now: float) -> None:
        member = self._parts.state_machine.record_contact(node_id, now)
        if member is not None:
            self._parts.stream_sync.request_members(member.info.address, now)

    def _handle_stream_ping(self, frame: GossipFrame) -> Iterator[GossipFrame]:
        if not self._parts.prober.is_for_this_node(frame.ping):
            return iter(())
        sender = GossipMember(node_id=self._parts.ctx.me.node_id)
        frames = [GossipFrame(sender=sender, ack=GossipAck(number=frame.ping.number))]
        if record := self._rival(frame.sender):
            frames.append(GossipFrame(sender=sender, set=GossipSet(rumours=[record])))
        return iter(frames)

    def _rival(self, sender: GossipMember) -> GossipRumour | None:
        """Return the sender's record if it has another address, such as that of a clone.

        All datagrams for the sender go there, so it would never learn that it must refute it.
        """
        known = self._parts.member_list.members.get(sender.node_id)
        if known is None or not validate.is_member(sender) or known.info.address == sender.address:
            return None
        return known.to_full_update(self._parts.ctx.me.node_id)
