"""State sync over streams, for joining nodes and differences too old or too large for packets.

    A ── a checksum of each owner's endpoints ────────────────────────────────> B
    A <── all members; the endpoints and ids of the owners that differ ──────── B
    A ── its own copies of those owners' endpoints ───────────────────────────> B

A request without checksums returns the full state, which is how a node joins.
"""

from collections.abc import Iterable, Iterator

from swarmpy.gossip.swim.context import SwimContext
from swarmpy.gossip.swim.membership import NEVER, MemberList
from swarmpy.gossip.swim.table import EndpointTable
from swarmpy.pb.gossip_pb2 import (
    GossipDigest,
    GossipEndpoint,
    GossipFrame,
    GossipMember,
    GossipOwners,
    GossipRumour,
    GossipSet,
    GossipSum,
    GossipSums,
)

MAX_FRAME_ENTRIES = 200
"""Limit per frame. 200 entries take about a millisecond, and the event loop runs between frames."""


JOIN_SYNCS = 3
"""Contacts to sync with on join. One is not enough: two restarted nodes may find each
other first.
"""


class StreamSync:
    """Requests and serves state syncs."""

    def __init__(
        self, ctx: SwimContext, member_list: MemberList, table: EndpointTable, now: float
    ) -> None:
        self._ctx = ctx
        self._member_list = member_list
        self._table = table
        self._contacts: list[str] = []
        """Join addresses that have not responded yet."""
        self._syncs_left = 0
        self._is_awaiting = False
        self._next_request_at = NEVER
        self._budget = float(ctx.profile.syncs_per_second)
        self._budget_at = now

    @property
    def wake_at(self) -> float:
        """When the next contact is due."""
        return self._next_request_at

    def join(self, addresses: Iterable[str], now: float) -> None:
        """Request the full state from these addresses in turn, until enough have responded."""
        me = self._ctx.me.address
        new = [address for address in addresses if address != me]
        self._ctx.rng.shuffle(new)
        self._contacts += [address for address in new if address not in self._contacts]
        if self._contacts:
            self._syncs_left = JOIN_SYNCS
            self._is_awaiting = False
            self._next_request_at = now

    def tick(self, now: float) -> None:
        """Send a request to the next contact, if one is due."""
        if now < self._next_request_at:
            return
        if not self._contacts:
            self._next_request_at = NEVER
            return
        self._next_request_at = now + self._ctx.profile.stream_retry_s
        address = self._contacts.pop(0)
        self._contacts.append(address)
        self._is_awaiting = True
        self._open(address, GossipSums())

    def compare_all(self, address: str, digest: GossipDigest, now: float) -> None:
        """Start a sync to find differences that the lists of recent changes do not show."""
        if not self._take_token(now):
            return
        self._open(address, GossipSums(digest=digest, sums=self._sums()))

    def request_members(self, address: str, now: float) -> None:
        """Request the member list of a member that has just recovered."""
        if self._take_token(now):
            # Send an inverted digest to force a mismatch, so that the response has all members.
            digest = GossipDigest(members=~self._member_list.checksum & (2**64 - 1))
            self._open(address, GossipSums(digest=digest, sums=self._sums()))

    def record_response(self, now: float) -> None:
        """Record a response. Continue with more contacts, as the first may have
        incomplete state.
        """
        if not self._is_awaiting:
            return
        self._is_awaiting = False
        self._contacts.pop()
        self._syncs_left -= 1
        if self._syncs_left <= 0:
            self._contacts.clear()
        self._next_request_at = now if self._contacts else NEVER

    # --- responses

    def handle_sums(self, sums: GossipSums, now: float) -> Iterator[GossipFrame]:
        """Yield all entries that differ, and request the peer's copies of them."""
        if not self._take_token(now):
            return
        is_joining = not sums.HasField("digest")
        if is_joining or sums.digest.members != self._member_list.checksum:
            yield from self._sets(self._member_list.full_updates())
        remote = {total.owner_id: total.endpoints for total in sums.sums}
        local = self._table.sums()
        differing = [
            owner
            for owner in sorted(local.keys() | remote.keys())
            if local.get(owner, 0) != remote.get(owner, 0)
        ]
        yield from self._sets(self._of_owners(differing))
        wanted = [owner for owner in differing if owner in remote]
        for start in range(0, len(wanted), MAX_FRAME_ENTRIES):
            part = GossipOwners(owner_ids=wanted[start : start + MAX_FRAME_ENTRIES])
            yield GossipFrame(sender=self._sender(), owners=part)

    def handle_owners(self, owners: GossipOwners) -> Iterator[GossipFrame]:
        """Yield all endpoints of these owners."""
        yield from self._sets(self._of_owners(owners.owner_ids[:MAX_FRAME_ENTRIES]))

    def _of_owners(self, owner_ids: Iterable[str]) -> Iterator[GossipEndpoint]:
        for owner_id in owner_ids:
            yield from self._table.of_owner(owner_id)

    def _sets(self, entries: Iterable[GossipRumour | GossipEndpoint]) -> Iterator[GossipFrame]:
        for part in batched(entries, MAX_FRAME_ENTRIES):
            updates = [entry for entry in part if isinstance(entry, GossipRumour)]
            endpoints = [entry for entry in part if isinstance(entry, GossipEndpoint)]
            batch = GossipSet(rumours=updates, endpoints=endpoints)
            yield GossipFrame(sender=self._sender(), set=batch)

    def _sender(self) -> GossipMember:
        return GossipMember(node_id=self._ctx.me.node_id)

    def _sums(self) -> list[GossipSum]:
        sums = self._table.sums()
        return [GossipSum(owner_id=owner, endpoints=sums[owner]) for owner in sorted(sums)]

    def _open(self, address: str, sums: GossipSums) -> None:
        self._ctx.open_stream(address, GossipFrame(sender=self._ctx.me, sums=sums))

    def _take_token(self, now: float) -> bool:
        rate = self._ctx.profile.syncs_per_second
        self._budget = min(rate, self._budget + (now - self._budget_at) * rate)
        self._budget_at = now
        if self._budget < 1:
            return False
        self._budget -= 1
        return True


def batched[Entry](entries: Iterable[Entry], size: int) -> Iterator[list[Entry]]:
    """Lazily yield lists of up to `size` entries."""
    part: list[Entry] = []
    for entry in entries:
        part.append(entry)
        if len(part) == size:
            yield part
            part = []
    if part:
        yield part
