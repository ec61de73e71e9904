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

from __future__ import annotations

from collections.abc import Callable, Iterator
from heapq import heappop, heappush

from swarmpy.core.cluster.suspicion import Suspicion
from swarmpy.gossip.swim.context import Desk
from swarmpy.gossip.swim.events import (
    MemberBack,
    MemberChanged,
    MemberDead,
    MemberJoined,
    MemberLeft,
    MemberSuspected,
)
from swarmpy.gossip.swim.local_health import Vanishing
from swarmpy.gossip.swim.member import Member, Version, copy_of, version_of
from swarmpy.gossip.swim.table import Recent, Table
from swarmpy.pb.gossip_pb2 import (
    GOSSIP_STATE_ALIVE,
    GOSSIP_STATE_DEAD,
    GOSSIP_STATE_LEFT,
    GOSSIP_STATE_SUSPECT,
    GossipMember,
    GossipRumour,
    GossipState,
)

FORGOTTEN_MOST = 4096


class Roster:
    """All known members and their digest. `MemberStateMachine` decides their state changes."""

    def __init__(self, desk: Desk) -> None:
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
        self.total = 0
        """The XOR of the fingerprints of all members in the digest, including this node."""
        self.own = Member(desk.me, 0.0)
        """This node's own record, as an up-to-date peer would have it."""
        profile = desk.profile
        self.recent: Recent[str] = Recent(profile.recent_s, profile.recent_entries)
        self._desk = desk
        self._forgotten: dict[str, None] = {}

    def pick(self, count: int, fits: Callable[[Member], bool]) -> list[Member]:
        """Return up to `count` distinct random members that satisfy `predicate`."""
        others, random = self.others, self._desk.chance.random
        total = len(others)
        picked: list[Member] = []
        if total > 4 * count:
            for _ in range(8 * count):
                member = others[int(random() * total)]
                if fits(member) and member not in picked:
                    picked.append(member)
                    if len(picked) == count:
                        return picked
        fitting = [member for member in others if fits(member)]
        self._desk.chance.shuffle(fitting)
        return fitting[:count]

    def record(self, node_id: str) -> GossipRumour | None:
        """Return the full update for a member, which may be this node, or None if it is unknown."""
        me = self._desk.me.node_id
        member = self.own if node_id == me else self.members.get(node_id)
        return member.record(me) if member is not None else None

    def records(self) -> Iterator[GossipRumour]:
        """Yield the full update for every member."""
        yield self.own.record("")
        for member in list(self.members.values()):
            yield member.record(self._desk.me.node_id)

    def is_forgotten(self, node_id: str) -> bool:
        """Return whether the node was removed from the swarm."""
        return node_id in self._forgotten

    def takes(self, node_id: str) -> bool:
        """Return whether the list has room and the node was not removed from the swarm."""
        return node_id not in self._forgotten and len(self.members) < self._desk.profile.members_max

    def add(self, said: GossipMember, now: float) -> Member:
        """Add a member. The caller updates the digest and the counters."""
        member = self.members[said.node_id] = Member(said, now)
        self.others.append(member)
        self.newcomers.append(member)
        place = int(self._desk.chance.random() * len(self.others))
        self.others[place], self.others[-1] = self.others[-1], self.others[place]
        return member

    def count(self, member: Member, now: float) -> None:
        """Add a member's current state to the digest."""
        member.digest_hash = member.fingerprint()
        self.recent.note(member.digest_hash, member.info.node_id, now)
        if member.counts:
            self.total ^= member.digest_hash
        self._desk.changed_at = now

    def uncount(self, member: Member) -> None:
        """Remove a member from the digest, before its state changes."""
        self.recent.drop(member.digest_hash)
        if member.counts:
            self.total ^= member.digest_hash

    def enter(self, member: Member, now: float, state: GossipState.ValueType) -> None:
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
        while len(self._forgotten) > FORGOTTEN_MOST:
            del self._forgotten[next(iter(self._forgotten))]
        member = self.members.pop(node_id, None)
        if member is None:
            return
        self.uncount(member)
        self.enter(member, now, GOSSIP_STATE_LEFT)
        self.others.remove(member)
        self.dead.pop(node_id, None)
        self.alive -= 1 if member.is_up else 0
        member.is_up = False
        self._desk.rumours.drop(node_id)


class Statement:
    """Broadcasts this node's own state: alive messages, refutations and the leave message."""

    def __init__(self, desk: Desk, roster: Roster) -> None:
        self.is_leaving = False
        self._desk = desk
        self._roster = roster

    def begin(self, now: float) -> None:
        """Add this node to the digest and broadcast that it is alive."""
        self._roster.own.since = now
        self._roster.count(self._roster.own, now)
        self._tell()

    def say(self, said: GossipMember, now: float) -> None:
        """Broadcast a new record, which must have a higher version than the last one."""
        self._roster.uncount(self._roster.own)
        self._desk.me = self._roster.own.info = said
        self._roster.own.version = version_of(said)
        self._roster.count(self._roster.own, now)
        self._tell()

    def leave(self, now: float) -> None:
        """Broadcast that this node leaves, and stop refuting."""
        self.is_leaving = True
        self._roster.uncount(self._roster.own)
        self._roster.own.state, self._roster.own.is_up, self._roster.own.since = (
            GOSSIP_STATE_LEFT,
            False,
            now,
        )
        self._roster.count(self._roster.own, now)
        self._tell()

    def refute(self, state: GossipState.ValueType, version: Version, now: float) -> None:
        """Refute an update about this node with a higher version, unless the update is stale."""
        mine = self._roster.own.version
        if self.is_leaving or version < mine or (version == mine and state == GOSSIP_STATE_ALIVE):
            return
        self._desk.health.was_doubted()
        epoch = version[0] + 1 if version[0] > mine[0] else mine[0]
        incarnation = 1 if epoch > mine[0] else version[1] + 1
        said = copy_of(self._desk.me)
        said.epoch, said.incarnation = epoch, incarnation
        self.say(said, now)

    def _tell(self) -> None:
        self._desk.rumours.add(self._desk.me.node_id, self._roster.own.rumour(""))


def restated(before: GossipMember, **fields: str | int) -> GossipMember | None:
    """Return the record with these fields and the next incarnation, or None if nothing changes."""
    if all(getattr(before, name) == value for name, value in fields.items()):
        return None
    said = GossipMember()
    said.CopyFrom(before)
    said.incarnation += 1
    for name, value in fields.items():
        setattr(said, name, value)
    return said


NEVER = float("inf")


class Beliefs:
    """Applies state changes to the member list, broadcasts them, and shows or hides endpoints."""

    def __init__(self, desk: Desk, roster: Roster, table: Table, statement: Statement) -> None:
        self._desk = desk
        self._roster = roster
        self._table = table
        self._statement = statement
        self._deadlines: list[tuple[float, int, Member]] = []
        self._serial = 0
        self._vanishing = Vanishing(desk.profile.mass_fraction)

    @property
    def next_deadline(self) -> float:
        """When the next suspicion times out. The result may be too early, but never too late."""
        while self._deadlines and self._deadlines[0][2].suspicion is None:
            heappop(self._deadlines)
        return self._deadlines[0][0] if self._deadlines else NEVER

    # --- incoming updates

    def take(self, rumour: GossipRumour, now: float, *, from_set: str = "") -> None:
        """Apply an update about one member.

        `synced_from` is the sender if the update comes from a state sync. A death is then treated
        as a suspicion, because it may have been refuted long ago.
        """
        told, state = rumour.member, rumour.state
        version = version_of(told)
        if told.node_id == self._desk.me.node_id:
            self._statement.refute(state, version, now)
        elif state == GOSSIP_STATE_ALIVE:
            self.take_alive(told, now)
        elif state == GOSSIP_STATE_SUSPECT:
            self._learn(told, now)
            source = rumour.source or from_set
            self.suspect(told.node_id, version, source, now, refused=rumour.refused)
        elif state == GOSSIP_STATE_DEAD and from_set:
            if not self._learn_dead(told, version, now):
                self.suspect(told.node_id, version, from_set, now)
        else:
            self._end(told.node_id, version, state, now)

    def take_alive(self, said: GossipMember, now: float, *, is_news: bool = True) -> None:
        """Apply an alive message. Without `broadcast`, a new member is not announced to others."""
        node_id, version = said.node_id, version_of(said)
        member = self._roster.members.get(node_id)
        if member is None:
            self._join(copy_of(said) if is_news else said, now, is_news=is_news)
            return
        if version <= member.version:
            if version == member.version > version_of(member.info):
                self._rewrite(member, said, now)
            return
        was = member.state
        self._roster.uncount(member)
        self._roster.enter(member, now, GOSSIP_STATE_ALIVE)
        member.info, member.version = copy_of(said), version
        self._roster.count(member, now)
        self._desk.rumours.add(node_id, member.rumour(""))
        if was == GOSSIP_STATE_ALIVE:
            self._desk.events.append(MemberChanged(member.info))
        else:
            self._desk.events.append(MemberBack(member.info))
            self._table.show(node_id)

    def suspect(
        self, node_id: str, version: Version, source: str, now: float, *, refused: bool = False
    ) -> None:
        """Record that `source` failed to probe a member, and whether its connection was
        `refused`.
        """
        member = self._roster.members.get(node_id)
        if member is None or not member.is_up or version < member.version:
            return
        if member.suspicion is not None:
            if member.suspicion.confirm(source, refused=refused):
                self._schedule(member)
                self._tell_suspicion(member, source)
            return
        member.version = version
        profile, alive = self._desk.profile, self._roster.alive
        needed = profile.confirmations if alive - 2 >= profile.confirmations else 0
        bounds = profile.suspicion_bounds(alive)
        member.suspicion = Suspicion(self._desk.me.node_id, now, bounds, needed)
        member.suspicion.confirm(source, refused=refused)
        member.state, member.since = GOSSIP_STATE_SUSPECT, now
        self._roster.suspects += 1
        self._schedule(member)
        self._tell_suspicion(member, source)
        self._desk.events.append(MemberSuspected(node_id, source))

    def was_refused(self, node_id: str, version: Version, now: float) -> None:
        """Record a refused connection that was reported after its probe had ended."""
        member = self._roster.members.get(node_id)
        if member is not None and member.suspicion is not None:
            self.suspect(node_id, version, self._desk.me.node_id, now, refused=True)

    def expire(self, now: float) -> None:
        """Declare members dead whose suspicion has timed out."""
        while self.next_deadline <= now:
            _, _, member = heappop(self._deadlines)
            suspicion = member.suspicion
            if suspicion is None or suspicion.deadline > now:
                continue
            certain = suspicion.confirmed and not self._vanishing.is_mass(
                self._roster.suspects, self._roster.alive - 1, now
            )
            self._bury(member, GOSSIP_STATE_DEAD, now, certain=certain)

    def heard(self, node_id: str, now: float) -> Member | None:
        """Record a message from a member. If it was uncertainly dead, revive it and return it."""
        member = self._roster.members.get(node_id)
        if member is None or member.certain:
            return None
        self._find_back(member, now)
        return member

    def believe(self, rumour: GossipRumour, now: float) -> None:
        """Revive an uncertainly dead member that a recently recovered peer reports as alive."""
        member = self._roster.members.get(rumour.member.node_id)
        alive = rumour.state == GOSSIP_STATE_ALIVE
        if member is None or member.certain or not alive:
            return
        if version_of(rumour.member) == member.version:
            self._find_back(member, now)

    # --- state transitions

    def _join(self, said: GossipMember, now: float, *, is_news: bool) -> None:
        if not self._roster.takes(said.node_id):
            return
        member = self._roster.add(said, now)
        self._roster.count(member, now)
        self._roster.alive += 1
        if is_news:
            self._desk.rumours.add(said.node_id, member.rumour(""))
        self._desk.events.append(MemberJoined(member.info))
        self._table.show(said.node_id)

    def _learn(self, told: GossipMember, now: float) -> None:
        """Add an unknown member from a suspect message, if the message has its full record."""
        if told.address and told.node_id not in self._roster.members:
            self._join(copy_of(told), now, is_news=True)

    def _learn_dead(self, told: GossipMember, version: Version, now: float) -> bool:
        """Record a synced death of an unknown member. Return False if the member is known."""
        if told.node_id in self._roster.members:
            return False
        if told.address and self._roster.takes(told.node_id):
            member = self._roster.add(copy_of(told), now)
            member.version = version
            member.state, member.is_up = GOSSIP_STATE_DEAD, False
            self._roster.dead[told.node_id] = member
            self._roster.count(member, now)
        return True

    def _end(
        self, node_id: str, version: Version, state: GossipState.ValueType, now: float
    ) -> None:
        member = self._roster.members.get(node_id)
        if member is None or version < member.version:
            return
        is_news = (version, state) > (member.version, member.state)
        if member.is_up or not member.certain or is_news:
            self._bury(member, state, now, certain=True, version=version)

    def _bury(
        self,
        member: Member,
        state: GossipState.ValueType,
        now: float,
        *,
        certain: bool,
        version: Version | None = None,
    ) -> None:
        was_up = member.is_up
        self._roster.uncount(member)
        member.version = version or member.version
        self._roster.enter(member, now, state)
        member.certain = certain
        if was_up:
            self._roster.alive -= 1
            member.is_up = False
            self._vanishing.note_death(now)
        self._roster.count(member, now)
        self._tell_end(member)
        if was_up:
            self._table.hide(member.info.node_id, now)

    def _tell_end(self, member: Member) -> None:
        node_id, desk = member.info.node_id, self._desk
        if member.state == GOSSIP_STATE_LEFT:
            self._roster.dead.pop(node_id, None)
            desk.events.append(MemberLeft(node_id))
        else:
            self._roster.dead[node_id] = member
            desk.events.append(MemberDead(node_id, member.certain))
        if member.certain:
            desk.rumours.add(node_id, member.rumour(""))
        else:
            desk.rumours.drop(node_id)

    def _find_back(self, member: Member, now: float) -> None:
        self._roster.uncount(member)
        self._roster.enter(member, now, GOSSIP_STATE_ALIVE)
        self._roster.count(member, now)
        member.recovered_at = now
        self._desk.events.append(MemberBack(member.info))
        self._table.show(member.info.node_id)

    def _rewrite(self, member: Member, said: GossipMember, now: float) -> None:
        """Store the record for a version that was known only from a suspicion or death."""
        self._roster.uncount(member)
        member.info = copy_of(said)
        self._roster.count(member, now)

    # --- suspicions

    def _schedule(self, member: Member) -> None:
        assert member.suspicion is not None
        self._serial += 1
        heappush(self._deadlines, (member.suspicion.deadline, self._serial, member))

    def _tell_suspicion(self, member: Member, source: str) -> None:
        self._desk.rumours.add(member.info.node_id, member.rumour(source))
