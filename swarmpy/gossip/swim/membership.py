"""What is believed of each member.

    alive ──does not answer──> suspect ──in time nothing──> dead
      ^                           │                          │
      └────── a newer (epoch, incarnation), which only the member itself can make ──────┘

At one version the worse state holds, so that all nodes come to believe the same in whatever
order they hear it. Two things stay a node's own business, told to nobody: an **uncertain**
death, which nobody confirmed or which came with too many others, because the fault is then
likely ours; and that such a member speaks to us again, which brings it back at once.

Source: SWIM (Das, Gupta, Motivala 2002), Lifeguard, hashicorp/memberlist.

What this node says of itself. Nobody else raises its version.

Who is a member: everybody that this node ever heard of, and what they come to.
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
    """All members but this node itself; `beliefs.py` says what becomes of them."""

    def __init__(self, desk: Desk) -> None:
        self.members: dict[str, Member] = {}
        self.others: list[Member] = []
        """The same, in random order for whoever picks."""
        self.newcomers: list[Member] = []
        """Whoever was added since this was emptied last."""
        self.dead: dict[str, Member] = {}
        """Those to be tried again."""
        self.alive = 1
        """Members that are up, this node included."""
        self.suspects = 0
        self.total = 0
        """XOR of the fingerprints of all that count, this node included."""
        self.own = Member(desk.me, 0.0)
        """What others believe of this node, if they have heard everything."""
        profile = desk.profile
        self.recent: Recent[str] = Recent(profile.recent_s, profile.recent_entries)
        self._desk = desk
        self._forgotten: dict[str, None] = {}

    def pick(self, count: int, fits: Callable[[Member], bool]) -> list[Member]:
        """Return up to `count` different members that fit, by chance."""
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
        """Return all that is believed of one, this node included; None when unknown."""
        me = self._desk.me.node_id
        member = self.own if node_id == me else self.members.get(node_id)
        return member.record(me) if member is not None else None

    def records(self) -> Iterator[GossipRumour]:
        """Return the same of everybody."""
        yield self.own.record("")
        for member in list(self.members.values()):
            yield member.record(self._desk.me.node_id)

    def is_forgotten(self, node_id: str) -> bool:
        """Whether it was removed from the swarm."""
        return node_id in self._forgotten

    def takes(self, node_id: str) -> bool:
        """Whether there is room for another member, and it was not removed."""
        return node_id not in self._forgotten and len(self.members) < self._desk.profile.members_max

    def add(self, said: GossipMember, now: float) -> Member:
        """Add a member, up or not; whoever adds it says what counts."""
        member = self.members[said.node_id] = Member(said, now)
        self.others.append(member)
        self.newcomers.append(member)
        place = int(self._desk.chance.random() * len(self.others))
        self.others[place], self.others[-1] = self.others[-1], self.others[place]
        return member

    def count(self, member: Member, now: float) -> None:
        """Let the digest cover a member as it is now."""
        member.print = member.fingerprint()
        self.recent.note(member.print, member.said.node_id, now)
        if member.counts:
            self.total ^= member.print
        self._desk.changed_at = now

    def uncount(self, member: Member) -> None:
        """Take it out before it changes."""
        self.recent.drop(member.print)
        if member.counts:
            self.total ^= member.print

    def enter(self, member: Member, now: float, state: GossipState.ValueType) -> None:
        """Leave whatever state a member was in for this one; counting is the caller's."""
        if member.suspicion is not None:
            member.suspicion = None
            self.suspects -= 1
        if state == GOSSIP_STATE_ALIVE:
            self.dead.pop(member.said.node_id, None)
            if not member.is_up:
                member.is_up = True
                self.alive += 1
            member.certain = True
        member.state, member.since = state, now

    def forget(self, node_id: str, now: float) -> None:
        """Drop a member for good."""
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
    """Says that it is there, something new, that it lives after all, and good-bye."""

    def __init__(self, desk: Desk, roster: Roster) -> None:
        self.is_leaving = False
        self._desk = desk
        self._roster = roster

    def begin(self, now: float) -> None:
        """Count this node itself, and tell that it is there."""
        self._roster.own.since = now
        self._roster.count(self._roster.own, now)
        self._tell()

    def say(self, said: GossipMember, now: float) -> None:
        """Say something new, with an incarnation that beats what was said before."""
        self._roster.uncount(self._roster.own)
        self._desk.me = self._roster.own.said = said
        self._roster.own.version = version_of(said)
        self._roster.count(self._roster.own, now)
        self._tell()

    def leave(self, now: float) -> None:
        """Say good-bye, and no longer answer what is said of this node."""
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
        """Others say this of us: when it beats what we said, say something newer."""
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
    """Return the next thing that a member says of itself; None when these fields are no news."""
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
    """Changes the roster, tells others, and shows and hides endpoints."""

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
        """When the next suspicion ends; perhaps earlier than it really does."""
        while self._deadlines and self._deadlines[0][2].suspicion is None:
            heappop(self._deadlines)
        return self._deadlines[0][0] if self._deadlines else NEVER

    # --- what is told

    def take(self, rumour: GossipRumour, now: float, *, from_set: str = "") -> None:
        """Take in what is told of one member.

        `from_set` is who told it as part of a table, not as news: a death is then doubted
        first, since it may be long refuted.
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
        """Take in what a member says of itself; without news, nobody else is told."""
        node_id, version = said.node_id, version_of(said)
        member = self._roster.members.get(node_id)
        if member is None:
            self._join(copy_of(said) if is_news else said, now, is_news=is_news)
            return
        if version <= member.version:
            if version == member.version > version_of(member.said):
                self._rewrite(member, said, now)
            return
        was = member.state
        self._roster.uncount(member)
        self._roster.enter(member, now, GOSSIP_STATE_ALIVE)
        member.said, member.version = copy_of(said), version
        self._roster.count(member, now)
        self._desk.rumours.add(node_id, member.rumour(""))
        if was == GOSSIP_STATE_ALIVE:
            self._desk.events.append(MemberChanged(member.said))
        else:
            self._desk.events.append(MemberBack(member.said))
            self._table.show(node_id)

    def suspect(
        self, node_id: str, version: Version, source: str, now: float, *, refused: bool = False
    ) -> None:
        """`source` got no answer from a member; or was `refused`, when nobody listens there."""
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
        """A connection of our own was refused, too late for the probe it was part of."""
        member = self._roster.members.get(node_id)
        if member is not None and member.suspicion is not None:
            self.suspect(node_id, version, self._desk.me.node_id, now, refused=True)

    def expire(self, now: float) -> None:
        """Declare dead whose time is over."""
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
        """A member itself spoke to us: return it when it was uncertainly dead and is back."""
        member = self._roster.members.get(node_id)
        if member is None or member.certain:
            return None
        self._find_back(member, now)
        return member

    def believe(self, rumour: GossipRumour, now: float) -> None:
        """Bring back whom one who has just been found back says to be alive."""
        member = self._roster.members.get(rumour.member.node_id)
        alive = rumour.state == GOSSIP_STATE_ALIVE
        if member is None or member.certain or not alive:
            return
        if version_of(rumour.member) == member.version:
            self._find_back(member, now)

    # --- changes of state

    def _join(self, said: GossipMember, now: float, *, is_news: bool) -> None:
        if not self._roster.takes(said.node_id):
            return
        member = self._roster.add(said, now)
        self._roster.count(member, now)
        self._roster.alive += 1
        if is_news:
            self._desk.rumours.add(said.node_id, member.rumour(""))
        self._desk.events.append(MemberJoined(member.said))
        self._table.show(said.node_id)

    def _learn(self, told: GossipMember, now: float) -> None:
        """Take in what a rumour about doubts says besides, if it says it."""
        if told.address and told.node_id not in self._roster.members:
            self._join(copy_of(told), now, is_news=True)

    def _learn_dead(self, told: GossipMember, version: Version, now: float) -> bool:
        """Return whether a death that a table tells of needs no doubt: nobody knew the dead."""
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
            self._table.hide(member.said.node_id, now)

    def _tell_end(self, member: Member) -> None:
        node_id, desk = member.said.node_id, self._desk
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
        member.found_back_at = now
        self._desk.events.append(MemberBack(member.said))
        self._table.show(member.said.node_id)

    def _rewrite(self, member: Member, said: GossipMember, now: float) -> None:
        """The version was known from doubts; now its content came as well."""
        self._roster.uncount(member)
        member.said = copy_of(said)
        self._roster.count(member, now)

    # --- suspicions

    def _schedule(self, member: Member) -> None:
        assert member.suspicion is not None
        self._serial += 1
        heappush(self._deadlines, (member.suspicion.deadline, self._serial, member))

    def _tell_suspicion(self, member: Member, source: str) -> None:
        self._desk.rumours.add(member.said.node_id, member.rumour(source))
