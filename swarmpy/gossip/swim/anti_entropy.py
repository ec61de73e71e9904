"""Anti-entropy: repairs differences between two nodes, with traffic proportional to the difference.

    A ── digest, on a ping or alone ──────────────────> B        if equal, done
    A <── short fingerprints of recent changes ──────── B
    A ── entries that B lacks; a request for B's ─────> B
    A <── the requested entries ─────────────────────── B

If two rounds find nothing and the digests still differ, the difference is older, and
`stream_sync.py` repairs it.
"""

from collections.abc import Iterable, Sequence

from swarmpy.gossip.swim.context import PACKET_BYTES, SwimContext
from swarmpy.gossip.swim.fingerprint import SHORT_MASK
from swarmpy.gossip.swim.member import Member
from swarmpy.gossip.swim.membership import MemberList
from swarmpy.gossip.swim.stream_sync import MAX_FRAME_ENTRIES, StreamSync
from swarmpy.gossip.swim.table import EndpointTable, RecentChanges
from swarmpy.pb.gossip_pb2 import (
    GossipDigest,
    GossipEndpoint,
    GossipFrame,
    GossipPacket,
    GossipRecent,
    GossipRumour,
    GossipSet,
    GossipWant,
)

MAX_FINGERPRINTS = 300
"""Limit on short fingerprints per packet, at 4 bytes each."""
MAX_EMPTY_ROUNDS = 2
RESPONSES_PER_SECOND = 20
"""Rate limit on responses to digests. It is above what a member receives in normal operation."""


class AntiEntropy:
    """Exchanges digests and repairs the recent differences that they reveal."""

    def __init__(
        self,
        ctx: SwimContext,
        member_list: MemberList,
        table: EndpointTable,
        stream_sync: StreamSync,
    ) -> None:
        self._ctx = ctx
        self._member_list = member_list
        self._table = table
        self._stream_sync = stream_sync
        self._empty_rounds = 0
        self._tokens = float(RESPONSES_PER_SECOND)
        self._refilled_at = 0.0

    def digest(self) -> GossipDigest:
        """Return the digest of the member list and the endpoint table."""
        return GossipDigest(members=self._member_list.checksum, endpoints=self._table.checksum)

    def add_digest(self, packet: GossipPacket) -> None:
        """Write the digest into a packet."""
        digest = packet.digest
        digest.members, digest.endpoints = self._member_list.checksum, self._table.checksum

    def send_digest(self) -> None:
        """Send the digest to one random member."""
        for member in self._member_list.pick(1, lambda member: member.is_up):
            packet = GossipPacket(sender_id=self._ctx.me.node_id, digest=self.digest())
            self._ctx.piggyback(packet, self._member_list.alive)
            self._ctx.send(member.info.address, packet)

    # --- incoming messages

    def handle_digest(self, digest: GossipDigest, sender: Member, now: float) -> None:
        """If a member's digest differs, send it the fingerprints of recent changes."""
        if (
            digest.members == self._member_list.checksum
            and digest.endpoints == self._table.checksum
        ):
            return
        local = self.digest()
        self._ctx.changed_at = now
        if not self._take_token(now):
            return
        shorts = [
            list(_recent_fingerprints(self._member_list.recent, now))
            if digest.members != local.members
            else [],
            list(_recent_fingerprints(self._table.recent, now))
            if digest.endpoints != local.endpoints
            else [],
        ]
        for low, high in _ranges(shorts[0] + shorts[1]):
            recent = GossipRecent(
                low=low,
                high=high,
                members=[short for short in shorts[0] if low <= short <= high],
                endpoints=[short for short in shorts[1] if low <= short <= high],
            )
            me = self._ctx.me.node_id
            packet = GossipPacket(sender_id=me, recent=recent, digest=local)
            self._ctx.send(sender.info.address, packet)

    def handle_recent(self, packet: GossipPacket, sender: Member, now: float) -> None:
        """Send a member the entries that it lacks, and request those that this node lacks."""
        recent, remote, local = packet.recent, packet.digest, self.digest()
        want = GossipWant()
        members: list[int] = []
        endpoints: list[int] = []
        if remote.members != local.members:
            known = self._member_list.recent
            want.members.extend(s for s in recent.members if s not in known)
            members = _missing_at_peer(known, recent, recent.members, now)
        if remote.endpoints != local.endpoints:
            changed = self._table.recent
            want.endpoints.extend(s for s in recent.endpoints if s not in changed)
            endpoints = _missing_at_peer(changed, recent, recent.endpoints, now)
        wants = bool(want.members or want.endpoints)
        if wants:
            self._ctx.changed_at = now
            packet = GossipPacket(sender_id=self._ctx.me.node_id, want=want)
            self._ctx.send(sender.info.address, packet)
        self._send_entries(members, endpoints, sender)
        fresh_s = now - self._ctx.profile.busy_s
        is_fresh = _changed_after(
            self._member_list.recent, members, fresh_s, now
        ) or _changed_after(self._table.recent, endpoints, fresh_s, now)
        if remote != local and not wants and not is_fresh:
            self._empty_rounds += 1
            if self._empty_rounds >= MAX_EMPTY_ROUNDS:
                self._empty_rounds = 0
                self._stream_sync.compare_all(sender.info.address, self.digest(), now)
        else:
            self._empty_rounds = 0

    def handle_want(self, want: GossipWant, sender: Member) -> None:
        """Send the requested entries."""
        self._send_entries(
            want.members[:MAX_FINGERPRINTS], want.endpoints[:MAX_FINGERPRINTS], sender
        )

    # --- outgoing messages

    def _send_entries(self, members: Sequence[int], endpoints: Sequence[int], to: Member) -> None:
        updates = [
            update
            for short in members
            if (node_id := self._member_list.recent.subject(short)) is not None
            and (update := self._member_list.full_update(node_id)) is not None
        ]
        entries = [
            endpoint
            for short in endpoints
            if (key := self._table.recent.subject(short)) is not None
            and (endpoint := self._table.get(key)) is not None
        ]
        if not updates and not entries:
            return
        size = sum(message.ByteSize() for message in (*updates, *entries))
        if size > self._ctx.profile.stream_bytes:
            self._send_on_stream(updates, entries, to)
            return
        for packet in _pack(self._ctx.me.node_id, updates, entries):
            self._ctx.send(to.info.address, packet)

    def _send_on_stream(
        self, updates: list[GossipRumour], entries: list[GossipEndpoint], to: Member
    ) -> None:
        me, step = self._ctx.me, MAX_FRAME_ENTRIES
        for start in range(0, len(updates), step):
            part = GossipSet(rumours=updates[start : start + step])
            self._ctx.open_stream(to.info.address, GossipFrame(sender=me, set=part))
        for start in range(0, len(entries), step):
            part = GossipSet(endpoints=entries[start : start + step])
            self._ctx.open_stream(to.info.address, GossipFrame(sender=me, set=part))

    def _take_token(self, now: float) -> bool:
        gained = (now - self._refilled_at) * RESPONSES_PER_SECOND
        self._tokens = min(self._tokens + gained, RESPONSES_PER_SECOND)
        self._refilled_at = now
        if self._tokens < 1:
            return False
        self._tokens -= 1
        return True


def _recent_fingerprints(
    recent: RecentChanges[str] | RecentChanges[tuple[str, str]], now: float
) -> Iterable[int]:
    return recent.changed(now)


def _ranges(shorts: list[int]) -> list[tuple[int, int]]:
    """Partition the fingerprint space into ranges that hold about one packet of `shorts` each.

    Each packet describes only its own range, so a lost packet is not mistaken for missing entries.
    """
    if len(shorts) <= MAX_FINGERPRINTS:
        return [(0, SHORT_MASK)]
    ordered = sorted(set(shorts))
    starts = [0, *ordered[MAX_FINGERPRINTS::MAX_FINGERPRINTS]]
    ends = [start - 1 for start in starts[1:]] + [SHORT_MASK]
    return list(zip(starts, ends, strict=True))


def _missing_at_peer(
    known: RecentChanges[str] | RecentChanges[tuple[str, str]],
    recent: GossipRecent,
    listed: Iterable[int],
    now: float,
) -> list[int]:
    """Return the recent local changes that are in the peer's range but not in its list."""
    remote = set(listed)
    low, high = recent.low, recent.high
    return [short for short in known.changed(now) if low <= short <= high and short not in remote]


def _changed_after(
    known: RecentChanges[str] | RecentChanges[tuple[str, str]],
    shorts: list[int],
    after: float,
    now: float,
) -> bool:
    changed = known.changed(now)
    return any(changed[short] > after for short in shorts if short in changed)


def _pack(
    sender_id: str, updates: list[GossipRumour], entries: list[GossipEndpoint]
) -> list[GossipPacket]:
    """Pack the entries, in order, into as few packets as possible."""
    packets: list[GossipPacket] = []
    free = 0
    messages: list[GossipRumour | GossipEndpoint] = [*updates, *entries]
    for message in messages:
        need = message.ByteSize() + 3
        if need > free:
            packets.append(GossipPacket(sender_id=sender_id, pulled=True))
            free = PACKET_BYTES - packets[-1].ByteSize()
        free -= need
        if isinstance(message, GossipRumour):
            packets[-1].rumours.append(message)
        else:
            packets[-1].endpoints.append(message)
    return packets
