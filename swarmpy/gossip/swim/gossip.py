"""The interface of the SWIM state machine: messages and time in, messages and events out.

    caller ── receive, receive_stream, tick, put, ... ──> Gossip ── outbox(), events() ──> caller

After every call that takes `now`, drain `outbox` and `events`, and call `tick` again at `wake_at`.
`now` is in seconds on any monotonic clock.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from swarmpy.core.cluster.gossip_profile import Profile
from swarmpy.gossip.swim import validate
from swarmpy.gossip.swim.anti_entropy import AntiEntropy
from swarmpy.gossip.swim.context import Outbox, Rng, SwimContext
from swarmpy.gossip.swim.events import Event, Key
from swarmpy.gossip.swim.inbound import Components, MessageHandler
from swarmpy.gossip.swim.local_state import LocalEndpoints
from swarmpy.gossip.swim.member import Member
from swarmpy.gossip.swim.membership import (
    NEVER,
    LocalMember,
    MemberList,
    MemberStateMachine,
    next_incarnation,
)
from swarmpy.gossip.swim.probes import Prober
from swarmpy.gossip.swim.stream_sync import StreamSync
from swarmpy.gossip.swim.table import EndpointTable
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


REAP_INTERVAL_S = 10.0


class Gossip:
    """The state machine of member `me`. Not thread-safe; never blocks or raises on remote input."""

    def __init__(self, me: GossipMember, profile: Profile, rng: Rng, now: float) -> None:
        """`me` needs a node_id, an address, and an epoch above all earlier epochs of this node."""
        info = GossipMember()
        info.CopyFrom(me)
        assert validate.is_member(info)
        self._ctx = SwimContext(info, profile, rng, now)
        self._table = EndpointTable(self._ctx)
        self._member_list = MemberList(self._ctx)
        self._local_member = LocalMember(self._ctx, self._member_list)
        self._state_machine = MemberStateMachine(
            self._ctx, self._member_list, self._table, self._local_member
        )
        self._local_endpoints = LocalEndpoints(self._ctx, self._table)
        self._prober = Prober(self._ctx, self._member_list, self._state_machine, now)
        self._stream_sync = StreamSync(self._ctx, self._member_list, self._table, now)
        self._anti_entropy = AntiEntropy(
            self._ctx, self._member_list, self._table, self._stream_sync
        )
        self._handler = MessageHandler(
            Components(
                self._ctx,
                self._table,
                self._member_list,
                self._state_machine,
                self._local_endpoints,
                self._prober,
                self._stream_sync,
                self._anti_entropy,
            )
        )
        self._gossiped_at = self._digested_at = now - rng.random() * profile.gossip_interval_s
        self._reap_at = now + REAP_INTERVAL_S
        self._defer_expiry_until = now
        self._local_member.start(now)

    # --- time and messages

    def join(self, members: Iterable[GossipMember], now: float, *, sync: bool = True) -> None:
        """Mark these members alive and, if `sync` is set, fetch the full state from up to three.

        A member without a node_id is only an address to contact. This may be called again at any
        time. The messages are retained and must not be modified.
        """
        addresses = []
        for member in members:
            addresses.append(member.address)
            if validate.is_member(member) and member.node_id != self.me.node_id:
                self._state_machine.apply_alive(member, now, broadcast=False)
        if sync:
            self._stream_sync.join(addresses, now)

    def leave(self, now: float) -> None:
        """Announce that this node leaves. Keep calling `tick` for a second to broadcast it."""
        self._local_endpoints.leave(now)
        self._local_member.leave(now)

    def receive(self, packet: GossipPacket, now: float) -> None:
        """Handle a datagram that is authenticated and parsed, but not yet validated."""
        self._handler.receive(packet, now)

    def receive_stream(self, frame: GossipFrame, now: float) -> Iterator[GossipFrame]:
        """Handle a frame from an incoming or outgoing stream, and return the response frames.

        They are generated lazily, with at most 200 entries each, so that the caller can yield to
        other work between frames.
        """
        return self._handler.receive_stream(frame, now)

    def refused(self, frame: GossipFrame, now: float) -> None:
        """Report that the connection for this frame was refused."""
        if frame.HasField("ping"):
            self._prober.refused(frame.ping.number, now)

    def tick(self, now: float) -> None:
        """Run the timers that are due. It is safe to call this early or late."""
        profile = self._ctx.profile
        if now - self.wake_at > profile.probe_interval_s:
            # This process was paused, and refutations may still be waiting in the socket buffer.
            self._defer_expiry_until = now + profile.probe_interval_s
        if now >= self._defer_expiry_until:
            self._state_machine.expire(now)
        self._stream_sync.tick(now)
        if self._local_member.is_leaving:
            self._gossip(now)
            return
        if self._prober.tick(now, self._anti_entropy.add_digest):
            self._digested_at = now
        self._gossip(now)
        if now >= self._digest_at:
            self._digested_at = now
            self._anti_entropy.send_digest()
        if now >= self._reap_at:
            self._reap_at = now + REAP_INTERVAL_S
            self._table.reap(now)

    @property
    def wake_at(self) -> float:
        """When `tick` must next be called, unless a message arrives first."""
        profile, ctx = self._ctx.profile, self._ctx
        gossip_at = NEVER
        if ctx.has_broadcasts():
            gossip_at = self._gossiped_at + profile.gossip_interval_s
        if self._local_member.is_leaving:
            return gossip_at
        if self.is_alone:
            # Probes, digests and broadcasts have no receiver. They are due once there is one.
            return min(self._stream_sync.wake_at, self._reap_at)
        deadline = max(self._state_machine.next_deadline, self._defer_expiry_until)
        return min(
            gossip_at,
            self._digest_at,
            deadline,
            self._prober.wake_at,
            self._stream_sync.wake_at,
            self._reap_at,
        )

    def outbox(self) -> Outbox:
        """Return and clear the outgoing messages."""
        ctx = self._ctx
        sent = Outbox(tuple(ctx.datagrams), tuple(ctx.streams))
        ctx.datagrams.clear()
        ctx.streams.clear()
        return sent

    def events(self) -> tuple[Event, ...]:
        """Return and clear the events since the last call."""
        events = tuple(self._ctx.events)
        self._ctx.events.clear()
        return events

    # --- local updates

    def describe(self, now: float, **fields: str | int) -> None:
        """Set fields of this node's `GossipMember`, and broadcast it if any has changed."""
        info = next_incarnation(self.me, **fields)
        if info is not None and not self._local_member.is_leaving:
            self._local_member.publish(info, now)

    def put(self, endpoint: GossipEndpoint, now: float) -> None:
        """Publish an endpoint of this node. The owner and version are filled in here.

        Publishing the same content again does nothing. The size limit is `validate.ENDPOINT_BYTES`.
        """
        self._local_endpoints.put(endpoint, now)

    def remove(self, key: Key, now: float) -> None:
        """Withdraw an endpoint of this node. An unknown key is ignored."""
        self._local_endpoints.remove(key, now)

    def settle(self, now: float) -> None:
        """Withdraw this node's endpoints that have not been published in the current epoch.

        Until this is called, endpoints from an earlier epoch stay in place. A restarted node calls
        it after it has inspected all of its tasks.
        """
        self._local_endpoints.settle(now)

    def forget(self, node_id: str, now: float) -> None:
        """Drop a node that was removed from the swarm, with its endpoints, and ignore its
        messages.
        """
        assert node_id != self.me.node_id
        self._member_list.forget(node_id, now)
        self._table.forget(node_id)

    def readmit(self, node_id: str) -> None:
        """Undo `forget`. The node is added again when it is next heard of."""
        self._member_list.readmit(node_id)

    # --- queries

    @property
    def me(self) -> GossipMember:
        """The local member's record. Do not modify it."""
        return self._ctx.me

    @property
    def clone(self) -> GossipMember | None:
        """The last record that another host has published with this node's id."""
        return self._local_member.clone

    def members(self, now: float) -> list[MemberView]:
        """Return all members, including this node, sorted by id."""
        all_members = [self._member_list.local, *self._member_list.members.values()]
        views = [_view(member, now) for member in all_members]
        return sorted(views, key=lambda view: view.member.node_id)

    def member(self, node_id: str, now: float) -> MemberView | None:
        """Return one member, or None if it is unknown."""
        if node_id == self.me.node_id:
            return _view(self._member_list.local, now)
        member = self._member_list.members.get(node_id)
        return _view(member, now) if member is not None else None

    def endpoints(self) -> Iterator[GossipEndpoint]:
        """Return the endpoints whose owner is alive or suspect. Do not modify them."""
        return self._table.visible()

    @property
    def alive(self) -> int:
        """The number of alive or suspect members, including this node."""
        return self._member_list.alive

    @property
    def is_alone(self) -> bool:
        """Whether no other member is known, not even a dead one."""
        return not self._member_list.others

    @property
    def table_hash(self) -> int:
        """A 64-bit hash of all endpoints, including hidden ones. Equal on nodes that are
        in sync.
        """
        return self._table.checksum

    @property
    def members_hash(self) -> int:
        """The same hash for members, except those that have left or are certainly dead."""
        return self._member_list.checksum

    @property
    def health(self) -> int:
        """Lifeguard's local health score, from 0 (healthy) to `Profile.health_max`."""
        return self._ctx.health.score

    @property
    def malformed(self) -> int:
        """The number of packets, frames and entries that were dropped as invalid."""
        return self._ctx.malformed

    # --- internals

    @property
    def _digest_at(self) -> float:
        profile = self._ctx.profile
        busy_at = self._digested_at + profile.digest_busy_s
        if self._ctx.is_busy(busy_at):
            return busy_at
        return self._digested_at + profile.digest_interval_s

    def _gossip(self, now: float) -> None:
        """Send broadcasts to random members, including recently dead ones, which may refute."""
        profile, ctx, member_list = self._ctx.profile, self._ctx, self._member_list
        if not ctx.has_broadcasts() or now < self._gossiped_at + profile.gossip_interval_s:
            return
        self._gossiped_at = now
        dead_after = now - profile.gossip_to_dead_s
        for member in member_list.pick(
            profile.gossip_fanout, lambda member: _is_gossip_target(member, dead_after)
        ):
            packet = GossipPacket(sender_id=ctx.me.node_id)
            if not ctx.piggyback(packet, member_list.alive):
                return
            ctx.send(member.info.address, packet)


def _is_gossip_target(member: Member, dead_after: float) -> bool:
    return member.is_up or (member.state == GOSSIP_STATE_DEAD and member.since >= dead_after)


def _view(member: Member, now: float) -> MemberView:
    return MemberView(member.info, member.state, now - member.since, member.certain)
