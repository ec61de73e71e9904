"""Leadership transfer: on request, and automatically when the leader's disk is full.

    poll followers ──> pause proposals ──> a successor has the whole log ──> timeout_now

The poll (see `Elections.poll_followers`) finds the followers that have disk space. A leader whose
disk is full transfers only if they form a quorum. Otherwise no successor could commit either, and
this leader can at least serve reads and refuse writes with a clear error.
Source: Ongaro 2014, section 3.10.
"""

import asyncio

import structlog

from swarmpy.errors import NotLeader, Unavailable
from swarmpy.interfaces import Clock
from swarmpy.raft.commit import quorum_size
from swarmpy.raft.pysyncobj_adapter import Role
from swarmpy.raft.replica import Replica
from swarmpy.raft.settings import RaftSettings

log = structlog.get_logger()


class LeadershipTransfer:
    """Transfers the leadership of one member."""

    def __init__(self, member: Replica, clock: Clock, settings: RaftSettings) -> None:
        self._member = member
        self._clock = clock
        self._settings = settings
        self._lock = asyncio.Lock()

    async def transfer(self) -> None:
        """Transfer leadership to the most up-to-date follower that has disk space.

        Raises:
            NotLeader: this member is not the leader.
            Unavailable: no follower could take over; this member is still the leader.
        """
        if not self._member.core.is_established_leader:
            raise NotLeader.ask(self._member.leader_address)
        await self._transfer()
        if self._is_leader():
            raise Unavailable(
                "no other manager could take over leadership",
                remedy="check that the other managers are up and have disk space, then repeat",
            )

    async def run(self) -> None:
        """Transfer leadership whenever this member leads with a full disk, until cancelled."""
        member = self._member
        refused_in_term = 0
        while True:
            await member.leads_with_full_disk.wait()
            term = member.core.term
            if self._is_leader() and member.full_disk.is_full:
                await self._transfer()
                if self._is_leader() and refused_in_term != term:
                    refused_in_term = term
                    log.error(
                        "raft_leadership_not_transferred",
                        **member.full_disk.fields,
                        reason="its disk is full, and no quorum of other managers has disk space",
                    )
                if self._is_leader():
                    await self._clock.sleep(self._settings.space_check_s)
            member.leads_with_full_disk.clear()

    async def _transfer(self) -> None:
        async with self._lock:
            if self._is_leader():
                await self._poll_and_transfer()

    async def _poll_and_transfer(self) -> None:
        member = self._member
        # With a full disk the poll can fail for a long time, so keep rejecting writes instead of
        # pausing.
        member.proposals.paused = not member.full_disk.is_full
        try:
            if candidates := await self._candidates():
                member.proposals.paused = True
                await self._transfer_to_one_of(candidates)
        finally:
            member.proposals.paused = False

    async def _candidates(self) -> set[str]:
        """Return the followers that have disk space; none if there are too few of them."""
        member = self._member
        needed = quorum_size(member.log.members) if member.full_disk.is_full else 1
        if len(member.log.members.keys() - {member.node_id}) < needed:
            return set()
        responders = member.elections.poll_followers()
        timeout_s = self._settings.election_min_s
        if not await member.poll_while_leader(
            lambda: len(responders) >= needed, self._clock, timeout_s
        ):
            return set()
        return responders

    async def _transfer_to_one_of(self, candidates: set[str]) -> None:
        member, replication = self._member, self._member.replication

        def successor() -> str | None:
            best = replication.most_advanced(candidates & member.log.members.keys())
            has_all = best is not None and replication.durable()[best] == member.log.last_index
            return best if has_all else None

        await member.poll_while_leader(
            lambda: successor() is not None, self._clock, self._settings.election_min_s
        )
        peer = successor()
        if peer is None:
            return
        if member.full_disk.is_full:
            fields = member.full_disk.fields
            log.warning("raft_leadership_transfer", **fields, to=peer, reason="its disk is full")
        replication.send_timeout_now(peer, member.core.term)
        await member.poll_while_leader(
            lambda: not self._is_leader(), self._clock, self._settings.election_max_s
        )

    def _is_leader(self) -> bool:
        return self._member.core.role is Role.LEADER
