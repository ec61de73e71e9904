"""The member list and SWIM's state transitions.

    alive ──probe fails──> suspect ──suspicion timeout──> dead
      ^                       │                            │
      └── refutation: a higher (epoch, incarnation), which only the member can issue

At equal versions the worse state wins, so all nodes converge regardless of message order. Two
transitions are local and not broadcast. One is an uncertain death: the suspicion was not confirmed,
or too many members failed at once, so the problem is probably local. The other is the immediate
recovery of such a member when a message from it arrives.

Source: SWIM (Das, Gupta, Motivala 2002), Lifeguard, hashicorp/memberlist.
"""

from collections.abc import Callable, Iterator
from heapq import heappop, heappush

from swarmpy.core.cluster.suspicion import Suspicion
from swarmpy.gossip.swim.context import SwimContext
from swarmpy.gossip.swim.events import (
    MemberChanged,
    MemberDead,
    MemberJoined,
    MemberLeft,
    MemberRecovered,
    MemberSuspected,
)
from swarmpy.gossip.swim.local_health import MassFailureDetector
from swarmpy.gossip.swim.member import Member, Version, copy_of, version_of
from swarmpy.gossip.swim.table import EndpointTable, RecentChanges
from swarmpy.pb.gossip_pb2 import (
    GOSSIP_STATE_ALIVE,
    GOSSIP_STATE_DEAD,
    GOSSIP_STATE_LEFT,
    GOSSIP_STATE_SUSPECT,
    GossipMember,
    GossipRumour,
    GossipState,
)

MAX_FORGOTTEN = 4096


class MemberList:
    """All known members and their digest. `MemberStateMachine` decides their state changes."""

    def __init__(self, ctx: SwimContext) -> None:
        self.members: dict[str, Member] = {}
        self.others: list[Member] = []
        """The values of `members` in random order, for peer selection."""
        self.newcomers: list[Member] = []
        """Members added since the prober last emptied this list."""
        self.dead: dict[str, Member] = {}
        """Dead members, which are pinged periodically."""
        self.alive = 1
        """The number of members that are up, including this node."""
        self.suspects = 0
        self.checksum = 0
        """The XOR of the fingerprints of all members in the digest, including this node."""
        self.local = Member(ctx.me, 0.0)
        """This node's own record, as an up-to-date peer would have it."""
        profile = ctx.profile
        self.recent: RecentChanges[str] = RecentChanges(profile.recent_s, profile.recent_entries)
        self._ctx = ctx
        self._forgotten: dict[str, None] = {}

    def pick(self, count: int, predicate: Callable[[Member], bool]) -> list[Member]:
        """Return up to `count` distinct random members that satisfy `predicate`."""
        others, random = self.others, self._ctx.rng.random
        total = len(others)
        picked: list[Member] = []
        if total > 4 * count:
            for _ in range(8 * count):
                member = others[int(random() * total)]
                if predicate(member) and member not in picked:
                    picked.append(member)
                    if len(picked) == count:
                        return picked
        candidates = [member for member in others if predicate(member)]
        self._ctx.rng.shuffle(candidates)
        return candidates[:count]

    def full_update(self, node_id: str) -> GossipRumour | None:
        """Return the full update for a member, which may be this node, or None if it is unknown."""
        me = self._ctx.me.node_id
        member = self.local if node_id == me else self.members.get(node_id)
        return member.to_full_update(me) if member is not None else None

    def full_updates(self) -> Iterator[GossipRumour]:
        """Yield the full update for every member."""
        yield self.local.to_full_update("")
        for member in list(self.members.values()):
            yield member.to_full_update(self._ctx.me.node_id)

    def is_forgotten(self, node_id: str) -> bool:
        """Return whether the node was removed from the swarm."""
        return node_id in self._forgotten

    def can_add(self, node_id: str) -> bool:
        """Return whether the list has room and the node was not removed from the swarm."""
        return node_id not in self._forgotten and len(self.members) < self._ctx.profile.members_max

    def add(self, info: GossipMember, now: float) -> Member:
        """Add a member. The caller updates the digest and the counters."""
        member = self.members[info.node_id] = Member(info, now)
        self.others.append(member)
        self.newcomers.append(member)
        index = int(self._ctx.rng.random() * len(self.others))
        self.others[index], self.others[-1] = self.others[-1], self.others[index]
        return member

    def add_to_digest(self, member: Member, now: float) -> None:
        """Add a member's current state to the digest."""
        member.digest_hash = member.fingerprint()
        self.recent.record(member.digest_hash, member.info.node_id, now)
        if member.in_digest:
            self.checksum ^= member.digest_hash
        self._ctx.changed_at = now

    def remove_from_digest(self, member: Member) -> None:
        """Remove a member from the digest, before its state changes."""
        self.recent.drop(member.digest_hash)
        if member.in_digest:
            self.checksum ^= member.digest_hash

    def set_state(self, member: Member, now: float, state: GossipState.ValueType) -> None:
        """Move a member to a new state. The caller updates the digest."""
        if member.suspicion is not None:
            member.suspicion = None
            self.suspects -= 1
        if state == GOSSIP_STATE_ALIVE:
            self.dead.pop(member.info.node_id, None)
            if not member.is_up:
                member.is_up = True
                self.alive += 1
            member.certain = True
        member.state, member.since = state, now

    def forget(self, node_id: str, now: float) -> None:
        """Drop a member permanently."""
        self._forgotten[node_id] = None
        while len(self._forgotten) > MAX_FORGOTTEN:
            del self._forgotten[next(iter(self._forgotten))]
        member = self.members.pop(node_id, None)
        if member is None:
            return
        self.remove_from_digest(member)
        self.set_state(member, now, GOSSIP_STATE_LEFT)
        self.others.remove(member)
        self.dead.pop(node_id, None)
        self.alive -= 1 if member.is_up else 0
        member.is_up = False
        self._ctx.member_broadcasts.drop(node_id)

    def readmit(self, node_id: str) -> None:
        self._forgotten.pop(node_id, None)


class LocalMember:
    """Broadcasts this node's own state: alive messages, refutations and the leave message."""

    def __init__(self, ctx: SwimContext, member_list: MemberList) -> None:
        self.is_leaving = False
        self.clone: GossipMember | None = None
        """The last record that another host has published with this node's id."""
        self._ctx = ctx
        self._member_list = member_list

    def start(self, now: float) -> None:
        """Add this node to the digest and broadcast that it is alive."""
        self._member_list.local.since = now
        self._member_list.add_to_digest(self._member_list.local, now)
        self._broadcast()

    def publish(self, info: GossipMember, now: float) -> None:
        """Broadcast a new record, which must have a higher version than the last one."""
        self._member_list.remove_from_digest(self._member_list.local)
        self._ctx.me = self._member_list.local.info = info
        self._member_list.local.version = version_of(info)
        self._member_list.add_to_digest(self._member_list.local, now)
        self._broadcast()

    def leave(self, now: float) -> None:
        """Broadcast that this node leaves, and stop refuting."""
        self.is_leaving = True
        self._member_list.remove_from_digest(self._member_list.local)
        (
            self._member_list.local.state,
            self._member_list.local.is_up,
            self._member_list.local.since,
        ) = (
            GOSSIP_STATE_LEFT,
            False,
            now,
        )
        self._member_list.add_to_digest(self._member_list.local, now)
        self._broadcast()

    def notice_clone(self, info: GossipMember) -> None:
        """Keep a newer record of this node that has another address. An older one is a move."""
        is_elsewhere = info.address not in {"", self._ctx.me.address}
        if is_elsewhere and version_of(info) > self._member_list.local.version:
            self.clone = copy_of(info)

    def refute(self, state: GossipState.ValueType, version: Version, now: float) -> None:
        """Refute an update about this node with a higher version, unless the update is stale."""
        current = self._member_list.local.version
        if (
            self.is_leaving
            or version < current
            or (version == current and state == GOSSIP_STATE_ALIVE)
        ):
            return
        self._ctx.health.penalize()
        epoch = version[0] + 1 if version[0] > current[0] else current[0]
        incarnation = 1 if epoch > current[0] else version[1] + 1
        info = copy_of(self._ctx.me)
        info.epoch, info.incarnation = epoch, incarnation
        self.publish(info, now)

    def _broadcast(self) -> None:
        self._ctx.member_broadcasts.add(self._ctx.me.node_id, self._member_list.local.to_update(""))


def next_incarnation(before: GossipMember, **fields: str | int) -> GossipMember | None:
    """Return the record with these fields and the next incarnation, or None if nothing changes."""
    if all(getattr(before, name) == value for name, value in fields.items()):
        return None
    info = GossipMember()
    info.CopyFrom(before)
    info.incarnation += 1
    for name, value in fields.items():
        setattr(info, name, value)
    return info


NEVER = float("inf")


class MemberStateMachine:
    """Applies state changes to the member list, broadcasts them, and shows or hides endpoints."""

    def __init__(
        self,
        ctx: SwimContext,
        member_list: MemberList,
        table: EndpointTable,
        local_member: LocalMember,
    ) -> None:
        self._ctx = ctx
        self._member_list = member_list
        self._table = table
        self._local_member = local_member
        self._deadlines: list[tuple[float, int, Member]] = []
        self._serial = 0
        self._mass_failure = MassFailureDetector(ctx.profile.mass_fraction)

    @property
    def next_deadline(self) -> float:
        """When the next suspicion times out. The result may be too early, but never too late."""
        while self._deadlines and self._deadlines[0][2].suspicion is None:
            heappop(self._deadlines)
        return self._deadlines[0][0] if self._deadlines else NEVER

    # --- incoming updates

    def apply(self, update: GossipRumour, now: float, *, synced_from: str = "") -> None:
        """Apply an update about one member.

        `synced_from` is the sender if the update comes from a state sync. A death is then treated
        as a suspicion, because it may have been refuted long ago.
        """
        info, state = update.member, update.state
        version = version_of(info)
        if info.node_id == self._ctx.me.node_id:
            self._local_member.notice_clone(info)
            self._local_member.refute(state, version, now)
        elif state == GOSSIP_STATE_ALIVE:
            self.apply_alive(info, now)
        elif state == GOSSIP_STATE_SUSPECT:
            self._add_if_unknown(info, now)
            source = update.source or synced_from
            self.suspect(info.node_id, version, source, now, refused=update.refused)
        elif state == GOSSIP_STATE_DEAD and synced_from:
            if not self._add_dead_if_unknown(info, version, now):
                self.suspect(info.node_id, version, synced_from, now)
        else:
            self._apply_dead_or_left(info.node_id, version, state, now)

    def apply_alive(self, info: GossipMember, now: float, *, broadcast: bool = True) -> None:
        """Apply an alive message. Without `broadcast`, a new member is not announced to others."""
        node_id, version = info.node_id, version_of(info)
        member = self._member_list.members.get(node_id)
        if member is None:
            self._join(copy_of(info) if broadcast else info, now, broadcast=broadcast)
            return
        if version <= member.version:
            if version == member.version > version_of(member.info):
                self._rewrite(member, info, now)
            return
        previous = member.state
        self._member_list.remove_from_digest(member)
        self._member_list.set_state(member, now, GOSSIP_STATE_ALIVE)
        member.info, member.version = copy_of(info), version
        self._member_list.add_to_digest(member, now)
        self._ctx.member_broadcasts.add(node_id, member.to_update(""))
        if previous == GOSSIP_STATE_ALIVE:
            self._ctx.events.append(MemberChanged(member.info))
        else:
            self._ctx.events.append(MemberRecovered(member.info))
            self._table.show(node_id)

    def suspect(
        self, node_id: str, version: Version, source: str, now: float, *, refused: bool = False
    ) -> None:
        """Record that `source` failed to probe a member, and whether its connection was
        `refused`.
        """
        member = self._member_list.members.get(node_id)
        if member is None or not member.is_up or version < member.version:
            return
        if member.suspicion is not None:
            if member.suspicion.confirm(source, refused=refused):
                self._schedule(member)
                self._broadcast_suspicion(member, source)
            return
        member.version = version
        profile, alive = self._ctx.profile, self._member_list.alive
        needed = profile.confirmations if alive - 2 >= profile.confirmations else 0
        bounds = profile.suspicion_bounds(alive)
        member.suspicion = Suspicion(self._ctx.me.node_id, now, bounds, needed)
        member.suspicion.confirm(source, refused=refused)
        member.state, member.since = GOSSIP_STATE_SUSPECT, now
        self._member_list.suspects += 1
        self._schedule(member)
        self._broadcast_suspicion(member, source)
        self._ctx.events.append(MemberSuspected(node_id, source))

    def record_refusal(self, node_id: str, version: Version, now: float) -> None:
        """Record a refused connection that was reported after its probe had ended."""
        member = self._member_list.members.get(node_id)
        if member is not None and member.suspicion is not None:
            self.suspect(node_id, version, self._ctx.me.node_id, now, refused=True)

    def expire(self, now: float) -> None:
        """Declare members dead whose suspicion has timed out."""
        while self.next_deadline <= now:
            _, _, member = heappop(self._deadlines)
            suspicion = member.suspicion
            if suspicion is None or suspicion.deadline > now:
                continue
            certain = suspicion.confirmed and not self._mass_failure.is_mass_failure(
                self._member_list.suspects, self._member_list.alive - 1, now
            )
            self._mark_down(member, GOSSIP_STATE_DEAD, now, certain=certain)

    def record_contact(self, node_id: str, now: float) -> Member | None:
        """Record a message from a member. If it was uncertainly dead, revive it and return it."""
        member = self._member_list.members.get(node_id)
        if member is None or member.certain:
            return None
        self._revive(member, now)
        return member

    def revive_if_alive(self, update: GossipRumour, now: float) -> None:
        """Revive an uncertainly dead member that a recently recovered peer reports as alive."""
        member = self._member_list.members.get(update.member.node_id)
        alive = update.state == GOSSIP_STATE_ALIVE
        if member is None or member.certain or not alive:
            return
        if version_of(update.member) == member.version:
            self._revive(member, now)

    # --- state transitions

    def _join(self, info: GossipMember, now: float, *, broadcast: bool) -> None:
        if not self._member_list.can_add(info.node_id):
            return
        member = self._member_list.add(info, now)
        self._member_list.add_to_digest(member, now)
        self._member_list.alive += 1
        if broadcast:
            self._ctx.member_broadcasts.add(info.node_id, member.to_update(""))
        self._ctx.events.append(MemberJoined(member.info))
        self._table.show(info.node_id)

    def _add_if_unknown(self, info: GossipMember, now: float) -> None:
        """Add an unknown member from a suspect message, if the message has its full record."""
        if info.address and info.node_id not in self._member_list.members:
            self._join(copy_of(info), now, broadcast=True)

    def _add_dead_if_unknown(self, info: GossipMember, version: Version, now: float) -> bool:
        """Record a synced death of an unknown member. Return False if the member is known."""
        if info.node_id in self._member_list.members:
            return False
        if info.address and self._member_list.can_add(info.node_id):
            member = self._member_list.add(copy_of(info), now)
            member.version = version
            member.state, member.is_up = GOSSIP_STATE_DEAD, False
            self._member_list.dead[info.node_id] = member
            self._member_list.add_to_digest(member, now)
        return True

    def _apply_dead_or_left(
        self, node_id: str, version: Version, state: GossipState.ValueType, now: float
    ) -> None:
        member = self._member_list.members.get(node_id)
        if member is None or version < member.version:
            return
        is_newer = (version, state) > (member.version, member.state)
        if member.is_up or not member.certain or is_newer:
            self._mark_down(member, state, now, certain=True, version=version)

    def _mark_down(
        self,
        member: Member,
        state: GossipState.ValueType,
        now: float,
        *,
        certain: bool,
        version: Version | None = None,
    ) -> None:
        was_up = member.is_up
        self._member_list.remove_from_digest(member)
        member.version = version or member.version
        self._member_list.set_state(member, now, state)
        member.certain = certain
        if was_up:
            self._member_list.alive -= 1
            member.is_up = False
            self._mass_failure.record_death(now)
        self._member_list.add_to_digest(member, now)
        self._announce_down(member)
        if was_up:
            self._table.hide(member.info.node_id, now)

    def _announce_down(self, member: Member) -> None:
        node_id, ctx = member.info.node_id, self._ctx
        if member.state == GOSSIP_STATE_LEFT:
            self._member_list.dead.pop(node_id, None)
            ctx.events.append(MemberLeft(node_id))
        else:
            self._member_list.dead[node_id] = member
            ctx.events.append(MemberDead(node_id, member.certain))
        if member.certain:
            ctx.member_broadcasts.add(node_id, member.to_update(""))
        else:
            ctx.member_broadcasts.drop(node_id)

    def _revive(self, member: Member, now: float) -> None:
        self._member_list.remove_from_digest(member)
        self._member_list.set_state(member, now, GOSSIP_STATE_ALIVE)
        self._member_list.add_to_digest(member, now)
        member.recovered_at = now
        self._ctx.events.append(MemberRecovered(member.info))
        self._table.show(member.info.node_id)

    def _rewrite(self, member: Member, info: GossipMember, now: float) -> None:
        """Store the record for a version that was known only from a suspicion or death."""
        self._member_list.remove_from_digest(member)
        member.info = copy_of(info)
        self._member_list.add_to_digest(member, now)

    # --- suspicions

    def _schedule(self, member: Member) -> None:
        assert member.suspicion is not None
        self._serial += 1
        heappush(self._deadlines, (member.suspicion.deadline, self._serial, member))

    def _broadcast_suspicion(self, member: Member, source: str) -> None:
        self._ctx.member_broadcasts.add(member.info.node_id, member.to_update(source))
