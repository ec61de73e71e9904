"""SWIM's failure detector: probes one member at a time, directly, indirectly and over TCP.

    ping ── ack_timeout_s ──> k ping requests and a TCP ping ── interval ends ──> suspect
      └────────────── ack ────────────── ack, by any path ──────────────> alive

A refused TCP connection shortens the suspicion; see core/cluster/suspicion.py.

Source: SWIM; Lifeguard for nacks and local health; hashicorp/memberlist for the TCP fallback.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from swarmpy.gossip.swim import fingerprint
from swarmpy.gossip.swim.context import Desk
from swarmpy.gossip.swim.member import Member, Version
from swarmpy.gossip.swim.membership import NEVER, Beliefs, Roster
from swarmpy.pb.gossip_pb2 import (
    GOSSIP_STATE_ALIVE,
    GossipAck,
    GossipDigest,
    GossipFrame,
    GossipNack,
    GossipPacket,
    GossipPing,
    GossipPingRequest,
)

NUMBERS = 1 << 32
RELAYS_MOST = 256
"""Limit on concurrent pings on behalf of other members. Further requests are ignored."""
KNOCKS_MOST = 8
"""Limit on tracked TCP pings. A refusal may arrive after its probe has ended."""


@dataclass(slots=True)
class _Probe:
    number: int
    member: Member
    ask_others_at: float
    ends_at: float
    asked: int = 0
    refused: bool = False
    nacks: set[str] = field(default_factory=set)


@dataclass(frozen=True, slots=True)
class _Relay:
    address: str
    number: int
    nack_at: float


class Probes:
    """Runs at most one probe at a time, and relays indirect probes for other members."""

    def __init__(self, desk: Desk, roster: Roster, beliefs: Beliefs, now: float) -> None:
        self._desk = desk
        self._roster = roster
        self._beliefs = beliefs
        interval_s = desk.profile.probe_interval_s
        self._next_at = now + desk.chance.random() * interval_s
        self._order: list[Member] = []
        self._number = int(desk.chance.random() * NUMBERS)
        self._probe: _Probe | None = None
        self._relays: dict[int, _Relay] = {}
        self._knocks: dict[int, tuple[str, Version]] = {}
        """The target of each TCP ping, by sequence number."""
        self._retry_at = now + desk.chance.random() * desk.profile.retry_interval_s
        self._retried: tuple[int, Member] | None = None
        self._me_tag = fingerprint.of_node(desk.me.node_id)

    @property
    def wake_at(self) -> float:
        """When the next timer is due."""
        wake_at = self._next_at
        if self._probe is not None:
            wake_at = min(wake_at, self._probe.ends_at, self._probe.ask_others_at)
        if self._relays:
            wake_at = min(wake_at, next(iter(self._relays.values())).nack_at)
        if self._roster.dead:
            wake_at = min(wake_at, self._retry_at)
        return wake_at

    def tick(self, now: float, digest: Callable[[], GossipDigest]) -> bool:
        """Run the timers that are due. Return whether a ping, which carries the digest,
        was sent.
        """
        self._send_nacks(now)
        probe = self._probe
        if probe is not None and now >= probe.ask_others_at:
            if now >= probe.ends_at:
                self._oversleep()
            else:
                self._ask_others(probe)
        elif probe is not None and now >= probe.ends_at:
            self._fail(probe, now)
        pinged = False
        if now >= self._next_at:
            pinged = self._begin(now, digest())
        if self._roster.dead and now >= self._retry_at:
            self._retry(now, digest())
        return pinged

    # --- incoming messages

    def answer(self, ping: GossipPing, sender_id: str) -> None:
        """Ack a ping. If the sender is not considered alive, include that so it can
        refute at once.
        """
        if not self.is_meant(ping):
            return
        sender = self._roster.members.get(sender_id)
        if sender is None:
            return
        packet = GossipPacket(ack=GossipAck(number=ping.number))
        if sender.state != GOSSIP_STATE_ALIVE and self._desk.profile.tells_suspects:
            packet.rumours.append(sender.rumour(self._desk.me.node_id))
        self._desk.fill(packet, self._roster.alive)
        self._desk.send(sender.info.address, packet)

    def is_meant(self, ping: GossipPing) -> bool:
        """Return whether a ping is for this node, and not for an earlier node at this address."""
        return ping.target == self._me_tag

    def relay(self, request: GossipPingRequest, sender_id: str, now: float) -> None:
        """Ping a member on behalf of another."""
        sender = self._roster.members.get(sender_id)
        if sender is None or len(self._relays) >= RELAYS_MOST or not request.target_address:
            return
        profile = self._desk.profile
        number = self._new_number()
        nack_at = now + profile.ack_timeout_s * profile.nack_fraction
        self._relays[number] = _Relay(sender.info.address, request.number, nack_at)
        tag = fingerprint.of_node(request.target_id)
        packet = GossipPacket(
            sender_id=self._desk.me.node_id, ping=GossipPing(number=number, target=tag)
        )
        self._desk.send(request.target_address, packet)

    def take_ack(self, number: int) -> str:
        """Handle an ack. Return the target's id if it is for this node's own ping, else ""."""
        probe = self._probe
        if probe is not None and probe.number == number:
            self._probe = None
            self._desk.health.probe_succeeded()
            return probe.member.info.node_id
        if self._retried is not None and self._retried[0] == number:
            return self._retried[1].info.node_id
        relay = self._relays.pop(number, None)
        if relay is not None:
            packet = GossipPacket(ack=GossipAck(number=relay.number))
            self._desk.send(relay.address, packet)
        return ""

    def take_nack(self, number: int, sender_id: str) -> None:
        """Record a nack: the indirect prober is reachable, but got no ack either."""
        if self._probe is not None and self._probe.number == number:
            self._probe.nacks.add(sender_id)

    def refused(self, number: int, now: float) -> None:
        """Record that the connection for this TCP ping was refused."""
        knock = self._knocks.pop(number, None)
        if knock is None:
            return
        if self._probe is not None and self._probe.number == number:
            self._probe.refused = True
        else:
            self._beliefs.was_refused(*knock, now)

    # --- timers

    def _begin(self, now: float, digest: GossipDigest) -> bool:
        self._next_at = now + self._desk.profile.probe_interval_s * self._desk.health.factor
        member = self._next_member()
        if member is None:
            return False
        number = self._new_number()
        ask_others_at = now + self._desk.profile.ack_timeout_s
        self._probe = _Probe(number, member, ask_others_at, self._next_at)
        self._ping(member, number, digest)
        return True

    def _ping(self, member: Member, number: int, digest: GossipDigest) -> None:
        me = self._desk.me.node_id
        packet = GossipPacket(
            sender_id=me, ping=GossipPing(number=number, target=member.tag), digest=digest
        )
        if member.state != GOSSIP_STATE_ALIVE and self._desk.profile.tells_suspects:
            packet.rumours.append(member.rumour(me))
            # It may have restarted with an empty member list, and needs our address for the ack.
            packet.rumours.append(self._roster.own.rumour(me))
        self._desk.fill(packet, self._roster.alive)
        self._desk.send(member.info.address, packet)

    def _next_member(self) -> Member | None:
        """Return the next member that is up, in round-robin order that is reshuffled each round."""
        roster = self._roster
        self._place_newcomers()
        for _ in range(2):
            while self._order:
                member = self._order.pop()
                if member.is_up:
                    return member
            self._order = [member for member in roster.others if member.is_up]
            self._desk.chance.shuffle(self._order)
        return None

    def _place_newcomers(self) -> None:
        """Insert new members at random positions in this round, as the next may be minutes away."""
        newcomers = self._roster.newcomers
        if len(newcomers) > len(self._order):
            self._order += newcomers
            self._desk.chance.shuffle(self._order)
        else:
            for member in newcomers:
                place = int(self._desk.chance.random() * (len(self._order) + 1))
                self._order.insert(place, member)
        newcomers.clear()

    def _ask_others(self, probe: _Probe) -> None:
        probe.ask_others_at = NEVER
        target = probe.member
        helpers = self._roster.pick(
            self._desk.profile.indirect_probes,
            lambda member: member.state == GOSSIP_STATE_ALIVE and member is not target,
        )
        request = GossipPingRequest(
            number=probe.number,
            target_id=target.info.node_id,
            target_address=target.info.address,
        )
        for helper in helpers:
            packet = GossipPacket(sender_id=self._desk.me.node_id, ping_request=request)
            self._desk.fill(packet, self._roster.alive)
            self._desk.send(helper.info.address, packet)
        probe.asked = len(helpers)
        self._knocks[probe.number] = (target.info.node_id, target.version)
        if len(self._knocks) > KNOCKS_MOST:
            del self._knocks[next(iter(self._knocks))]
        ping = GossipPing(number=probe.number, target=target.tag)
        self._desk.open_stream(target.info.address, GossipFrame(sender=self._desk.me, ping=ping))

    def _fail(self, probe: _Probe, now: float) -> None:
        self._probe = None
        self._desk.health.probe_failed(probe.asked, min(probe.asked, len(probe.nacks)))
        member, me = probe.member, self._desk.me.node_id
        self._beliefs.suspect(member.info.node_id, member.version, me, now, refused=probe.refused)

    def _oversleep(self) -> None:
        """Abandon a probe after a local pause: no indirect probe was sent and the ack may be
        unread.
        """
        self._probe = None
        self._desk.health.was_doubted()

    def _send_nacks(self, now: float) -> None:
        while self._relays:
            number, relay = next(iter(self._relays.items()))
            if relay.nack_at > now:
                return
            del self._relays[number]
            packet = GossipPacket(
                sender_id=self._desk.me.node_id, nack=GossipNack(number=relay.number)
            )
            self._desk.send(relay.address, packet)

    def _retry(self, now: float, digest: GossipDigest) -> None:
        """Ping a random dead member, so that partitions heal and hosts rejoin automatically."""
        roster = self._roster
        dead = list(roster.dead.values())
        pace = max(1.0, roster.alive / (4 * len(dead)))
        self._retry_at = now + self._desk.profile.retry_interval_s * pace
        member = dead[int(self._desk.chance.random() * len(dead))]
        number = self._new_number()
        self._retried = (number, member)
        self._ping(member, number, digest)

    def _new_number(self) -> int:
        self._number = (self._number + 1) % NUMBERS
        return self._number
