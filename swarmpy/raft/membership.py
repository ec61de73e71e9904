"""Single-server membership changes.

    add:     replicate as a learner ──> caught up ──> membership entry ──> committed
    remove:  membership entry ──> committed ──> replicate until it has that entry ──> disconnect

A new member counts towards the quorum only once it has caught up, so one that never responds does
not block the others. Two concurrent changes could create two disjoint majorities; one change at a
time cannot. Source: Ongaro 2014, chapter 4.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

from swarmpy.errors import NotLeader, StorageFull, TimedOut, Unavailable, WrongState
from swarmpy.interfaces import Clock
from swarmpy.raft.pysyncobj_adapter import Role
from swarmpy.raft.replica import Replica
from swarmpy.raft.settings import RaftSettings
from swarmpy.raft.storage.commands import Members, Voter, membership

CATCH_UP_LAG_MAX = 64
"""Entries that a learner may be behind when it becomes a voter. A higher value slows the first
commits after the change. With a lower one, it may never catch up under load.
"""


class Membership:
    """Adds and removes voters. Raises NotLeader unless this member is an established leader."""

    def __init__(
        self,
        member: Replica,
        propose: Callable[[bytes], Awaitable[int]],
        clock: Clock,
        settings: RaftSettings,
    ) -> None:
        self._member = member
        self._propose = propose
        self._clock = clock
        self._settings = settings
        self._lock = asyncio.Lock()

    @property
    def is_changing(self) -> bool:
        return self._lock.locked()

    async def add(self, node_id: str, address: str) -> None:
        """Add a voter or change a voter's address.

        Raises:
            TimedOut: the node did not catch up in time. The membership is unchanged.
            WrongState: the node is a member but has lost the log that it joined with.
            Also the errors of `propose`.
        """
        log_ids = self._member.log_ids
        async with self._lock:
            voter = (await self._committed_members()).get(node_id)
            if log_ids.has_lost_log(node_id):
                raise WrongState(
                    f"{node_id} is a manager but has lost its log, so it cannot rejoin the quorum",
                    remedy=f"swarmpy node demote {node_id}, then promote it",
                )
            if voter is not None and voter.address == address:
                return
            try:
                if voter is None:
                    await self._catch_up(node_id, address)
                members = await self._committed_members()
                log_id = voter.log_id if voter else log_ids.of(node_id)
                await self._propose(membership({**members, node_id: Voter(address, log_id)}))
            finally:
                self._member.voters.remove_learner(node_id)

    async def remove(self, node_id: str) -> None:
        """Remove a voter. A leader that removes itself steps down once that is committed.

        Raises:
            WrongState: it is the last voter.
            Also the errors of `propose`.
        """
        async with self._lock:
            members = dict(await self._committed_members())
            voter = members.pop(node_id, None)
            if voter is None:
                return
            if not members:
                raise WrongState(
                    f"{node_id} is the last manager of this swarm",
                    remedy="promote another node to manager first",
                )
            if node_id != self._member.node_id:
                self._member.voters.add_learner(node_id, voter.address)
            try:
                index = await self._propose(membership(members))
                await self._member.poll_while_leader(
                    lambda: self._has_replicated(node_id, index),
                    self._clock,
                    self._settings.election_min_s,
                )
                if self._is_leader():
                    core = self._member.core
                    self._member.replication.send_commit(core.term, core.commit_index)
            finally:
                self._member.voters.remove_learner(node_id)

    async def record_log_ids(self) -> None:
        """Add missing log ids to the membership, until cancelled.

        They are missing for bootstrap members and for members that joined before logs had ids.
        """
        while True:
            await self._clock.sleep(self._settings.election_max_s)
            if not self._member.core.is_established_leader:
                continue
            if self._with_log_ids() == self._member.log.members:
                continue
            async with self._lock:
                with contextlib.suppress(Unavailable, StorageFull):
                    await self._committed_members()
                    await self._propose(membership(self._with_log_ids()))

    # --- internals

    def _with_log_ids(self) -> Members:
        return self._member.log_ids.fill_in(self._member.log.members)

    async def _committed_members(self) -> Members:
        """Wait until no membership change is in progress, and return the members."""
        raft_log = self._require_leader().log
        core = self._member.core
        await self._member.poll_while_leader(
            lambda: core.commit_index >= raft_log.members_index,
            self._clock,
            self._settings.election_max_s,
        )
        self._require_leader()
        if core.commit_index < raft_log.members_index:
            raise Unavailable(
                "another change of managers is in progress",
                remedy="repeat the command when it has finished",
            )
        return raft_log.members

    async def _catch_up(self, node_id: str, address: str) -> None:
        self._member.voters.add_learner(node_id, address)
        await self._member.poll_while_leader(
            lambda: self._has_caught_up(node_id), self._clock, self._settings.catch_up_s
        )
        self._require_leader()
        if not self._has_caught_up(node_id):
            raise TimedOut(
                f"{node_id} at {address} did not catch up with the Raft log within "
                f"{self._settings.catch_up_s:g} s; it was not added as a manager",
                remedy="check that it runs and that its cluster port is open to this node",
            )

    def _has_caught_up(self, node_id: str) -> bool:
        progress = self._member.replication.progress.get(node_id)
        if progress is None or not progress.match_index:
            return False
        return progress.match_index + CATCH_UP_LAG_MAX >= self._member.log.last_index

    def _has_replicated(self, node_id: str, index: int) -> bool:
        progress = self._member.replication.progress.get(node_id)
        return progress is None or progress.match_index >= index

    def _is_leader(self) -> bool:
        return self._member.core.role is Role.LEADER

    def _require_leader(self) -> Replica:
        if not self._member.core.is_established_leader:
            raise NotLeader.ask(self._member.leader_address)
        return self._member
