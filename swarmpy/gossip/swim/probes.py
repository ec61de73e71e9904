"""SWIM's failure detector: probes one member at a time, directly, indirectly and over TCP.

    ping ── ack_timeout_s ──> k ping requests and a TCP ping ── interval ends ──> suspect
      └────────────── ack ────────────── ack, by any path ──────────────> alive

A refused TCP connection shortens the suspicion; see core/cluster/suspicion.py.

Source: SWIM; Lifeguard for nacks and local health; hashicorp/memberlist for the TCP fallback.
"""

from collections.abc import Callable
from dataclasses import dataclass, field

from swarmpy.gossip.swim import fingerprint
from swarmpy.gossip.swim.context import SwimContext
from swarmpy.gossip.swim.member import Member, Version
from swarmpy.gossip.swim.membership import NEVER, MemberList, MemberStateMachine
from swarmpy.pb.gossip_pb2 import (
    GOSSIP_STATE_ALIVE,
    GossipAck,
    GossipFrame,
    GossipNack,
    GossipPacket,
    GossipPing,
    GossipPingRequest,
)

SEQUENCE_LIMIT = 1 << 32
MAX_RELAYS = 256
"""Limit on concurrent pings on behalf of other members. Further requests are ignored."""
MAX_TCP_PINGS = 8
"""Limit on tracked TCP pings. A refusal may arrive after its probe has ended."""

AddDigest = Callable[[GossipPacket], None]


@dataclass(slots=True)
class _Probe:
    number: int
    member: Member
    indirect_at: float
    ends_at: float
    indirect_probes: int = 0
    refused: bool = False
    nacks: set[str] = field(default_factory=set)


@dataclass(frozen=True, slots=True)
class _Relay:
    address: str
    number: int
    nack_at: float


class Prober:
    """Runs at most one probe at a time, and relays indirect probes for other members."""

    def __init__(
        self,
        ctx: SwimContext,
        member_list: MemberList,
        state_machine: MemberStateMachine,
        now: float,
    ) -> None:
        self._ctx = ctx
        self._member_list = member_list
        self._state_machine = state_machine
        interval_s = ctx.profile.probe_interval_s
        self._next_at = now + ctx.rng.random() * interval_s
        self._order: list[Member] = []
        self._number = int(ctx.rng.random() * SEQUENCE_LIMIT)
        self._probe: _Probe | None = None
        self._relays: dict[int, _Relay] = {}
        self._tcp_pings: dict[int, tuple[str, Version]] = {}
        """The target of each TCP ping, by sequence number."""
        self._retry_at = now + ctx.rng.random() * ctx.profile.retry_interval_s
        self._retried: tuple[int, Member] | None = None
        self._me_tag = fingerprint.of_node(ctx.me.node_id)

    @property
    def wake_at(self) -> float:
        """When the next timer is due."""
        wake_at = self._next_at
        if self._probe is not None:
            wake_at = min(wake_at, self._probe.ends_at, self._probe.indirect_at)
        if self._relays:
            wake_at = min(wake_at, next(iter(self._relays.values())).nack_at)
        if self._member_list.dead:
            wake_at = min(wake_at, self._retry_at)
        return wake_at

    def tick(self, now: float, add_digest: AddDigest) -> bool:
        """Run the timers that are due. Return whether a ping, which carries the digest,
        was sent.
        """
        self._send_nacks(now)
        probe = self._probe
        if probe is not None and now >= probe.indirect_at:
            if now >= probe.ends_at:
                self._abandon_probe()
            else:
                self._probe_indirectly(probe)
        elif probe is not None and now >= probe.ends_at:
            self._fail(probe, now)
        pinged = False
        if now >= self._next_at:
            pinged = self._start_probe(now, add_digest)
        if self._member_list.dead and now >= self._retry_at:
            self._ping_dead_member(now, add_digest)
        return pinged

    # --- incoming messages

    def handle_ping(self, ping: GossipPing, sender_id: str) -> None:
        """Ack a ping. If the sender is not considered alive, include that so it can
        refute at once.
        """
        if not self.is_for_this_node(ping):
            return
        sender = self._member_list.members.get(sender_id)
        if sender is None:
            return
        packet = GossipPacket()
        packet.ack.number = ping.number
        if sender.state != GOSSIP_STATE_ALIVE and self._ctx.profile.notify_suspects:
            packet.rumours.append(sender.to_update(self._ctx.me.node_id))
        self._ctx.piggyback(packet, self._member_list.alive)
        self._ctx.send(sender.info.address, packet)

    def is_for_this_node(self, ping: GossipPing) -> bool:
        """Return whether a ping is for this node, and not for an earlier node at this address."""
        return ping.target == self._me_tag

    def relay(self, request: GossipPingRequest, sender_id: str, now: float) -> None:
        """Ping a member on behalf of another."""
        sender = self._member_list.members.get(sender_id)
        if sender is None or len(self._relays) >= MAX_RELAYS or not request.target_address:
            return
        profile = self._ctx.profile
        number = self._new_number()
        nack_at = now + profile.ack_timeout_s * profile.nack_fraction
        self._relays[number] = _Relay(sender.info.address, request.number, nack_at)
        tag = fingerprint.of_node(request.target_id)
        packet = GossipPacket(
            sender_id=self._ctx.me.node_id, ping=GossipPing(number=number, target=tag)
        )
        self._ctx.send(request.target_address, packet)

    def handle_ack(self, number: int) -> str:
        """Handle an ack. Return the target's id if it is for this node's own ping, else ""."""
        probe = self._probe
        if probe is not None and probe.number == number:
            self._probe = None
            self._ctx.health.probe_succeeded()
            return probe.member.info.node_id
        if self._retried is not None and self._retried[0] == number:
            return self._retried[1].info.node_id
        relay = self._relays.pop(number, None)
        if relay is not None:
            packet = GossipPacket(ack=GossipAck(number=relay.number))
            self._ctx.send(relay.address, packet)
        return ""

    def handle_nack(self, number: int, sender_id: str) -> None:
        """Record a nack: the indirect prober is reachable, but got no ack either."""
        if self._probe is not None and self._probe.number == number:
            self._probe.nacks.add(sender_id)

    def refused(self, number: int, now: float) -> None:
        """Record that the connection for this TCP ping was refused."""
        target = self._tcp_pings.pop(number, None)
        if target is None:
            return
        if self._probe is not None and self._probe.number == number:
            self._probe.refused = True
        else:
            self._state_machine.record_refusal(*target, now)

    # --- timers

    def _start_probe(self, now: float, add_digest: AddDigest) -> bool:
        self._next_at = now + self._ctx.profile.probe_interval_s * self._ctx.health.factor
        member = self._next_member()
        if member is None:
            return False
        number = self._new_number()
        indirect_at = now + self._ctx.profile.ack_timeout_s
        self._probe = _Probe(number, member, indirect_at, self._next_at)
        self._ping(member, number, add_digest)
        return True

    def _ping(self, member: Member, number: int, add_digest: AddDigest) -> None:
        me = self._ctx.me.node_id
        packet = GossipPacket(sender_id=me)
        ping = packet.ping  # filled in place: the constructor would copy a submessage
        ping.number, ping.target = number, member.tag
        add_digest(packet)
        if member.state != GOSSIP_STATE_ALIVE and self._ctx.profile.notify_suspects:
            packet.rumours.append(member.to_update(me))
            # It may have restarted with an empty member list, and needs our address for the ack.
            packet.rumours.append(self._member_list.local.to_update(me))
        self._ctx.piggyback(packet, self._member_list.alive)
        self._ctx.send(member.info.address, packet)

    def _next_member(self) -> Member | None:
        """Return the next member that is up, in round-robin order that is reshuffled each round."""
        member_list = self._member_list
        self._insert_new_members()
        for _ in range(2):
            while self._order:
                member = self._order.pop()
                if member.is_up:
                    return member
            self._order = [member for member in member_list.others if member.is_up]
            self._ctx.rng.shuffle(self._order)
        return None

    def _insert_new_members(self) -> None:
        """Insert new members at random positions in this round, as the next may be minutes away."""
        newcomers = self._member_list.newcomers
        if len(newcomers) > len(self._order):
            self._order += newcomers
            self._ctx.rng.shuffle(self._order)
        else:
            for member in newcomers:
                index = int(self._ctx.rng.random() * (len(self._order) + 1))
                self._order.insert(index, member)
        newcomers.clear()

    def _probe_indirectly(self, probe: _Probe) -> None:
        probe.indirect_at = NEVER
        target = probe.member
        relays = self._member_list.pick(
            self._ctx.profile.indirect_probes,
            lambda member: member.state == GOSSIP_STATE_ALIVE and member is not target,
        )
        request = GossipPingRequest(
            number=probe.number,
            target_id=target.info.node_id,
            target_address=target.info.address,
        )
        for relay in relays:
            packet = GossipPacket(sender_id=self._ctx.me.node_id, ping_request=request)
            self._ctx.piggyback(packet, self._member_list.alive)
            self._ctx.send(relay.info.address, packet)
        probe.indirect_probes = len(relays)
        self._tcp_pings[probe.number] = (target.info.node_id, target.version)
        if len(self._tcp_pings) > MAX_TCP_PINGS:
            del self._tcp_pings[next(iter(self._tcp_pings))]
        ping = GossipPing(number=probe.number, target=target.tag)
        self._ctx.open_stream(target.info.address, GossipFrame(sender=self._ctx.me, ping=ping))

    def _fail(self, probe: _Probe, now: float) -> None:
        self._probe = None
        self._ctx.health.probe_failed(
            probe.indirect_probes, min(probe.indirect_probes, len(probe.nacks))
        )
        member, me = probe.member, self._ctx.me.node_id
        self._state_machine.suspect(
            member.info.node_id, member.version, me, now, refused=probe.refused
        )

    def _abandon_probe(self) -> None:
        """Abandon a probe after a local pause: no indirect probe was sent and the ack may be
        unread.
        """
        self._probe = None
        self._ctx.health.penalize()

    def _send_nacks(self, now: float) -> None:
        while self._relays:
            number, relay = next(iter(self._relays.items()))
            if relay.nack_at > now:
                return
            del self._relays[number]
            packet = GossipPacket(
                sender_id=self._ctx.me.node_id, nack=GossipNack(number=relay.number)
            )
            self._ctx.send(relay.address, packet)

    def _ping_dead_member(self, now: float, add_digest: AddDigest) -> None:
        """Ping a random dead member, so that partitions heal and hosts rejoin automatically."""
        member_list = self._member_list
        dead = list(member_list.dead.values())
        scale = max(1.0, member_list.alive / (4 * len(dead)))
        self._retry_at = now + self._ctx.profile.retry_interval_s * scale
        member = dead[int(self._ctx.rng.random() * len(dead))]
        number = self._new_number()
        self._retried = (number, member)
        self._ping(member, number, add_digest)

    def _new_number(self) -> int:
        self._number = (self._number + 1) % SEQUENCE_LIMIT
        return self._number
