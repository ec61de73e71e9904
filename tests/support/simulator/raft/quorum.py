"""A simulated Raft cluster: its members, their network and the safety checker."""

import asyncio

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.errors import StorageCorrupt
from swarmpy.raft.node import RaftNode
from tests.support.simulator.raft.anatomy import core_of
from tests.support.simulator.raft.environment import Environment, random_stream
from tests.support.simulator.raft.member import SYNC_S, SimulatedMember

SIZES = (3, 3, 5)
LOOK_S = 0.25
"""Interval between comparisons of all logs."""

SETTLE_S = 15.0
"""Time allowed to converge after faults end: several failed elections plus log catch-up."""


class Quorum(Environment):
    """The initial members are m1, m2, ... In half of the seeds the membership changes."""

    def __init__(self, seed: int, tasks: TaskGroup) -> None:
        rng = random_stream(seed, "quorum")
        self.changes_members = rng.random() < 0.5
        in_order = rng.random() < 0.5
        super().__init__(seed, tasks, in_order=in_order)
        self.members: dict[str, SimulatedMember] = {}
        self.gone: dict[str, SimulatedMember] = {}
        """Members that were removed and stopped."""
        self.replacing: str | None = None
        """A member whose disk is lost, and that is to be removed."""
        self._size = rng.choice(SIZES)
        self.story.tell("QUORUM", seed=seed, size=self._size, in_order=in_order)

    def add(self) -> SimulatedMember:
        """Create a member without starting it. Names are never reused."""
        name = f"m{len(self.members) + len(self.gone) + 1}"
        self.members[name] = SimulatedMember(name, self)
        return self.members[name]

    @property
    def nodes(self) -> dict[str, RaftNode]:
        all_members = {**self.members, **self.gone}
        return {name: m.node for name, m in all_members.items() if m.node is not None}

    async def start(self) -> None:
        for _ in range(self._size):
            self.add()
        bootstrap = {name: member.address for name, member in self.members.items()}
        for member in self.members.values():
            await member.start(bootstrap)

    async def stop(self) -> None:
        for member in self.members.values():
            await member.kill()

    async def start_again(self, member: SimulatedMember) -> None:
        """Restart a member that is down. It stays down if its disk is full or failing."""
        if member.is_up or member.is_lost or member.name in self.gone:
            return
        try:
            await member.start()
        except OSError as error:
            self.story.tell("NOT_STARTED", member=member.name, error=str(error))
        except StorageCorrupt as error:
            self.story.blame(f"{member.name} failed to start: {error}")

    def may_lose_one(self) -> bool:
        """Return whether the cluster can lose a member permanently.

        The rest must form a majority even if a pending membership change removes another one.
        """
        leader = self.leader()
        if self.replacing is not None or leader is None or leader.node is None:
            return False
        return len(leader.node.members()) > (3 if self.changes_members else 2)

    async def retire(self, name: str) -> None:
        """Permanently stop a member that was removed."""
        member = self.members.pop(name)
        self.gone[name] = member
        await member.kill()

    def leader(self) -> SimulatedMember | None:
        """Return the leader with the highest term, if any."""
        leaders = [m for m in self.members.values() if m.leads]
        return max(leaders, key=_term, default=None)

    async def heal(self) -> None:
        """Clear all faults and restart the members that are down."""
        self.network.mend_all()
        for member in list(self.members.values()):
            member.disk.free()
            member.disk.recover()
            member.disk.sync_s = SYNC_S
            member.may_fail = False
            member.resume()
            member.clock.drift(1.0)
            await self.start_again(member)

    async def settled(self) -> SimulatedMember | None:
        """Wait until all members have applied the same index.

        Return the leader, or None on timeout.
        """
        loop = asyncio.get_running_loop()
        end_s = loop.time() + SETTLE_S
        while loop.time() < end_s:
            leader = self.leader()
            if leader is not None and self._agree_with(leader):
                return leader
            await asyncio.sleep(0.1)
        return None

    async def watch_logs(self) -> None:
        """Compare all logs periodically until cancelled."""
        while True:
            await asyncio.sleep(LOOK_S)
            self.judge.compare_logs(self.nodes)

    def _agree_with(self, leader: SimulatedMember) -> bool:
        assert leader.node is not None
        applied = core_of(leader.node).applied_index
        for name in leader.node.members():
            member = self.members.get(name)
            if member is not None and member.is_lost:
                continue
            if member is None or not member.is_up or member.node is None:
                return False
            if core_of(member.node).applied_index != applied:
                return False
        return True


def _term(member: SimulatedMember) -> int:
    return member.node.leadership.term if member.node is not None else 0
