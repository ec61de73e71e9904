"""The interface of the SWIM state machine: messages and time in, messages and events out.

    caller ── receive, receive_stream, tick, put, ... ──> Gossip ── outbox(), events() ──> caller

After every call that takes `now`, drain `outbox` and `events`, and call `tick` again at `wake_at`.
`now` is in seconds on any monotonic clock.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from swarmpy.core.cluster.gossip_profile import Profile
from swarmpy.gossip.swim import validate
from swarmpy.gossip.swim.anti_entropy import Differences
from swarmpy.gossip.swim.context import Chance, Desk, Outbox
from swarmpy.gossip.swim.events import Event, Key
from swarmpy.gossip.swim.inbound import Intake, Parts
from swarmpy.gossip.swim.local_state import Own
from swarmpy.gossip.swim.member import Member
from swarmpy.gossip.swim.membership import NEVER, Beliefs, Roster, Statement, restated
from swarmpy.gossip.swim.probes import Probes
from swarmpy.gossip.swim.streams import Streams
from swarmpy.gossip.swim.table import Table
from swarmpy.pb.gossip_pb2 import (
    GOSSIP_STATE_DEAD,
    GossipEndpoint,
    GossipFrame,
    GossipMember,
    GossipPacket,
    GossipState,
)


@dataclass(frozen=True, slots=True)
class MemberView:
    """The local view of one member."""

    member: GossipMember
    state: GossipState.ValueType
    age_s: float
    """Seconds since the member entered this state."""
    certain: bool
    """False only for an uncertain death, which is local to this node."""


REAP_S = 10.0


class Gossip:
    """The state machine of member `me`. Not thread-safe; never blocks or raises on remote input."""

    def __init__(self, me: GossipMember, profile: Profile, chance: Chance, now: float) -> None:
        """`me` needs a node_id, an address, and an epoch above all earlier epochs of this node."""
        said = GossipMember()
        said.CopyFrom(me)
        assert validate.is_member(said)
        self._desk = Desk(said, profile, chance, now)
        self._table = Table(self._desk)
        self._roster = Roster(self._desk)
        self._statement = Statement(self._desk, self._roster)
        self._beliefs = Beliefs(self._desk, self._roster, self._table, self._statement)
        self._own = Own(self._desk, self._table)
        self._probes = Probes(self._desk, self._roster, self._beliefs, now)
        self._streams = Streams(self._desk, self._roster, self._table, now)
        self._differences = Differences(self._desk, self._roster, self._table, self._streams)
        self._intake = Intake(
            Parts(
                self._desk,
                self._table,
                self._roster,
                self._beliefs,
                self._own,
                self._probes,
                self._streams,
                self._differences,
            )
        )
        self._gossiped_at = self._digested_at = now - chance.random() * profile.gossip_interval_s
        self._reap_at = now + REAP_S
        self._blind_until = now
        self._statement.begin(now)

    # --- time and messages

    def join(self, members: Iterable[GossipMember], now: float, *, ask: bool = True) -> None:
        """Mark these members alive and, if `sync` is set, fetch the full state from up to three.

        A member without a node_id is only an address to contact. This may be called again at any
        time. The messages are retained and must not be modified.
        """
        addresses = []
        for member in members:
            addresses.append(member.address)
            if validate.is_member(member) and member.node_id != self.me.node_id:
                self._beliefs.take_alive(member, now, is_news=False)
        if ask:
            self._streams.join(addresses, now)

    def leave(self, now: float) -> None:
        """Announce that this node leaves. Keep calling `tick` for a second to broadcast it."""
        self._own.leave(now)
        self._statement.leave(now)

    def receive(self, packet: GossipPacket, now: float) -> None:
        """Handle a datagram that is authenticated and parsed, but not yet validated."""
        self._intake.receive(packet, now)

    def receive_stream(self, frame: GossipFrame, now: float) -> Iterator[GossipFrame]:
        """Handle a frame from an incoming or outgoing stream, and return the response frames.

        They are generated lazily, with at most 200 entries each, so that the caller can yield to
        other work between frames.
        """
        return self._intake.receive_stream(frame, now)

    def refused(self, frame: GossipFrame, now: float) -> None:
        """Report that the connection for this frame was refused."""
        if frame.HasField("ping"):
            self._probes.refused(frame.ping.number, now)

    def tick(self, now: float) -> None:
        """Run the timers that are due. It is safe to call this early or late."""
        profile = self._desk.profile
        if now - self.wake_at > profile.probe_interval_s:
            # This process was paused, and refutations may still be waiting in the socket buffer.
            self._blind_until = now + profile.probe_interval_s
        if now >= self._blind_until:
            self._beliefs.expire(now)
        self._streams.tick(now)
        if self._statement.is_leaving:
            self._gossip(now)
            return
        if self._probes.tick(now, self._differences.digest):
            self._digested_at = now
        self._gossip(now)
        if now >= self._digest_at:
            self._digested_at = now
            self._differences.send_digest()
        if now >= self._reap_at:
            self._reap_at = now + REAP_S
            self._table.reap(now)

    @property
    def wake_at(self) -> float:
        """When `tick` must next be called, unless a message arrives first."""
        profile, desk = self._desk.profile, self._desk
        gossip_at = NEVER
        if desk.has_news():
            gossip_at = self._gossiped_at + profile.gossip_interval_s
        if self._statement.is_leaving:
            return gossip_at
        deadline = max(self._beliefs.next_deadline, self._blind_until)
        return min(
            gossip_at,
            self._digest_at,
            deadline,
            self._probes.wake_at,
            self._streams.wake_at,
            self._reap_at,
        )

    def outbox(self) -> Outbox:
        """Return and clear the outgoing messages."""
        desk = self._desk
        sent = Outbox(tuple(desk.datagrams), tuple(desk.streams))
        desk.datagrams.clear()
        desk.streams.clear()
        return sent

    def events(self) -> tuple[Event, ...]:
        """Return and clear the events since the last call."""
        events = tuple(self._desk.events)
        self._desk.events.clear()
        return events

    # --- local updates

    def describe(self, now: float, **fields: str | int) -> None:
        """Set fields of this node's `GossipMember`, and broadcast it if any has changed."""
        said = restated(self.me, **fields)
        if said is not None and not self._statement.is_leaving:
            self._statement.say(said, now)

    def put(self, endpoint: GossipEndpoint, now: float) -> None:
        """Publish an endpoint of this node. The owner and version are filled in here.

        Publishing the same content again does nothing. The size limit is `validate.ENDPOINT_BYTES`.
        """
        self._own.put(endpoint, now)

    def remove(self, key: Key, now: float) -> None:
        """Withdraw an endpoint of this node. An unknown key is ignored."""
        self._own.remove(key, now)

    def settle(self, now: float) -> None:
        """Withdraw this node's endpoints that have not been published in the current epoch.

        Until this is called, endpoints from an earlier epoch stay in place. A restarted node calls
        it after it has inspected all of its tasks.
        """
        self._own.settle(now)

    def forget(self, node_id: str, now: float) -> None:
        """Drop a node that was removed from the swarm, with its endpoints, and ignore its
        messages.
        """
        assert node_id != self.me.node_id
        self._roster.forget(node_id, now)
        self._table.forget(node_id)

    # --- queries

    @property
    def me(self) -> GossipMember:
        """The local member's record. Do not modify it."""
        return self._desk.me

    def members(self, now: float) -> list[MemberView]:
        """Return all members, including this node, sorted by id."""
        everybody = [self._roster.own, *self._roster.members.values()]
        views = [_view(member, now) for member in everybody]
        return sorted(views, key=lambda view: view.member.node_id)

    def member(self, node_id: str, now: float) -> MemberView | None:
        """Return one member, or None if it is unknown."""
        if node_id == self.me.node_id:
            return _view(self._roster.own, now)
        member = self._roster.members.get(node_id)
        return _view(member, now) if member is not None else None

    def endpoints(self) -> Iterator[GossipEndpoint]:
        """Return the endpoints whose owner is alive or suspect. Do not modify them."""
        return self._table.shown()

    @property
    def alive(self) -> int:
        """The number of alive or suspect members, including this node."""
        return self._roster.alive

    @property
    def table_hash(self) -> int:
        """A 64-bit hash of all endpoints, including hidden ones. Equal on nodes that are
        in sync.
        """
        return self._table.total

    @property
    def members_hash(self) -> int:
        """The same hash for members, except those that have left or are certainly dead."""
        return self._roster.total

    @property
    def health(self) -> int:
        """Lifeguard's local health score, from 0 (healthy) to `Profile.health_max`."""
        return self._desk.health.score

    @property
    def malformed(self) -> int:
        """The number of packets, frames and entries that were dropped as invalid."""
        return self._desk.malformed

    # --- internals

    @property
    def _digest_at(self) -> float:
        profile = self._desk.profile
        busy_at = self._digested_at + profile.digest_busy_s
        if self._desk.is_busy(busy_at):
            return busy_at
        return self._digested_at + profile.digest_interval_s

    def _gossip(self, now: float) -> None:
        """Send broadcasts to random members, including recently dead ones, which may refute."""
        profile, desk, roster = self._desk.profile, self._desk, self._roster
        if not desk.has_news() or now < self._gossiped_at + profile.gossip_interval_s:
            return
        self._gossiped_at = now
        told_after = now - profile.told_dead_s
        for member in roster.pick(
            profile.gossip_fanout, lambda member: _is_told(member, told_after)
        ):
            packet = GossipPacket(sender_id=desk.me.node_id)
            if not desk.fill(packet, roster.alive):
                return
            desk.send(member.info.address, packet)


def _is_told(member: Member, dead_after: float) -> bool:
    return member.is_up or (member.state == GOSSIP_STATE_DEAD and member.since >= dead_after)


def _view(member: Member, now: float) -> MemberView:
    return MemberView(member.info, member.state, now - member.since, member.certain)
