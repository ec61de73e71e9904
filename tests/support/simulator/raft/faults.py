"""Seeded injection of temporary faults for the Raft simulation.

Each seed uses a small random subset of the fault types. With all of them the cluster would be
leaderless most of the time, so a subset tests each one more deeply.
"""

import asyncio
from collections.abc import Awaitable, Callable

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.errors import StorageCorrupt
from tests.support.simulator.raft.damage import damage
from tests.support.simulator.raft.member import SYNC_S, SimulatedMember
from tests.support.simulator.raft.quorum import Quorum

PAUSE_S = (0.02, 0.5)
"""Range of the interval between faults."""
LASTS_S = (0.05, 1.2)
DIET = (2, 5)
"""Range of the number of fault types per seed."""
AT_ONCE = 3


class Faults:
    """Injects random faults for a period. `Quorum.heal` clears any that remain."""

    def __init__(self, quorum: Quorum) -> None:
        self._quorum = quorum
        self._rng = quorum.rng("faults")
        self._concurrency = asyncio.Semaphore(AT_ONCE)
        self._busy: set[str] = set()
        """Members that are down, or about to be."""
        kinds: tuple[Callable[[], Awaitable[None]], ...] = (
            self._crash,
            self._kill,
            self._crash_all,
            self._pause,
            self._isolate,
            self._stale_leader,
            self._cut,
            self._degrade_network,
            self._break_links,
            self._drift,
            self._slow_disk,
            self._fill_disk,
            self._fail_disk,
            self._bit_rot,
        )
        self._enabled_faults = self._rng.sample(kinds, self._rng.randint(*DIET))
        names = sorted(kind.__name__.strip("_") for kind in self._enabled_faults)
        quorum.story.tell("FAULT_TYPES", kinds=" ".join(names))

    async def run(self, seconds: float) -> None:
        """Inject faults for the given duration, then wait until all have ended."""
        loop = asyncio.get_running_loop()
        end_s = loop.time() + seconds
        async with TaskGroup() as faults:
            while loop.time() < end_s:
                await asyncio.sleep(self._rng.uniform(*PAUSE_S))
                faults.create_task(self._inject(self._rng.choice(self._enabled_faults)))

    async def _inject(self, kind: Callable[[], Awaitable[None]]) -> None:
        async with self._concurrency:
            await kind()

    # --- members

    async def _crash(self) -> None:
        await self._take_down(self._random_member(), SimulatedMember.crash)

    async def _kill(self) -> None:
        await self._take_down(self._random_member(), SimulatedMember.kill)

    async def _take_down(
        self, member: SimulatedMember, shut_down: Callable[[SimulatedMember], Awaitable[None]]
    ) -> None:
        if member.name in self._busy:
            return
        self._busy.add(member.name)
        await shut_down(member)
        await self._hold_fault()
        await self._quorum.start_again(member)
        self._busy.discard(member.name)

    async def _crash_all(self) -> None:
        """Cut power to all members at once, with writes in flight to every disk."""
        members = list(self._quorum.members.values())
        for member in members:
            member.disk.sync_s = 0.05
        await asyncio.sleep(self._rng.uniform(0.0, 0.2))
        for member in members:
            await member.crash()
        for member in members:
            member.disk.sync_s = SYNC_S
            await asyncio.sleep(self._rng.uniform(0.0, 0.2))
            await self._quorum.start_again(member)

    async def _pause(self) -> None:
        """Pause and resume a process. A paused leader resumes still acting as the leader."""
        member = self._leader_or_any()
        self._trace("PAUSE", member)
        member.pause()
        await self._hold_fault()
        member.resume()

    async def _drift(self) -> None:
        """Give every clock a random rate and wall-clock skew."""
        members = list(self._quorum.members.values())
        for member in members:
            member.clock.skew_s = self._rng.uniform(-1e4, 1e4)
            member.clock.drift(self._rng.choice((0.5, 0.8, 1.0, 1.3, 2.0)))
        await self._hold_fault()
        await self._hold_fault()
        for member in members:
            member.clock.drift(1.0)

    # --- the network

    async def _isolate(self) -> None:
        """Partition a member from all others, sometimes in one direction only."""
        member = self._leader_or_any()
        direction = self._rng.choice(("in", "out", "both"))
        self._trace("ISOLATE", member, ways=direction)
        others = [name for name in self._quorum.members if name != member.name]
        for other in others:
            if direction != "out":
                self._quorum.network.cut(other, member.name)
            if direction != "in":
                self._quorum.network.cut(member.name, other)
        await self._hold_fault()
        for other in others:
            self._restore_link(member.name, other)

    async def _stale_leader(self) -> None:
        """Isolate the leader, slow its clock and speed up the others' clocks.

        For a while, both the old and a new leader consider themselves the leader.
        """
        leader = self._quorum.leader()
        if leader is None:
            return
        self._trace("STALE_LEADER", leader)
        others = [member for member in self._quorum.members.values() if member is not leader]
        leader.clock.drift(0.3)
        for other in others:
            other.clock.drift(2.0)
            self._quorum.network.cut(leader.name, other.name)
            self._quorum.network.cut(other.name, leader.name)
        await asyncio.sleep(self._rng.uniform(0.5, 1.2))
        for other in others:
            other.clock.drift(1.0)
            self._restore_link(leader.name, other.name)
        leader.clock.drift(1.0)

    async def _cut(self) -> None:
        a, b = self._random_pair()
        self._quorum.network.cut(a, b)
        if self._rng.random() < 0.5:
            self._quorum.network.cut(b, a)
        await self._hold_fault()
        self._restore_link(a, b)

    async def _degrade_network(self) -> None:
        """Drop, duplicate and delay frames between some or all members."""
        pairs = [(a, b) for a in self._quorum.members for b in self._quorum.members if a != b]
        pairs = pairs if self._rng.random() < 0.5 else self._rng.sample(pairs, len(pairs) // 3)
        loss, twice, late = (self._rng.choice((0.0, 0.1, 0.4)) for _ in range(3))
        self._quorum.story.tell("LOSSY", loss=loss, twice=twice, late=late, ways=len(pairs))
        for pair in pairs:
            way = self._quorum.network.way(*pair)
            way.loss, way.twice, way.late = loss, twice, late
        await self._hold_fault()
        for pair in pairs:
            self._quorum.network.mend(*pair)

    async def _break_links(self) -> None:
        for _ in range(self._rng.randint(1, 6)):
            self._quorum.network.break_link(*self._random_pair())
            await asyncio.sleep(self._rng.uniform(0.0, 0.2))

    def _restore_link(self, a: str, b: str) -> None:
        self._quorum.network.mend(a, b)
        self._quorum.network.mend(b, a)

    # --- disks

    async def _slow_disk(self) -> None:
        members = list(self._quorum.members.values())
        if self._rng.random() < 0.5:
            members = [self._random_member()]
        for member in members:
            member.disk.sync_s = self._rng.uniform(0.01, 0.3)
        await self._hold_fault()
        for member in members:
            member.disk.sync_s = SYNC_S

    async def _fill_disk(self) -> None:
        member = self._leader_or_any()
        self._trace("FULL", member)
        member.disk.fill(self._rng.choice((0, 0, 100, 400)))
        await self._hold_fault()
        member.disk.free()

    async def _fail_disk(self) -> None:
        """Make a disk return EIO. The process must exit, and its unsynced data is lost."""
        member = self._random_member()
        if member.name in self._busy:
            return
        self._busy.add(member.name)
        self._trace("EIO", member)
        member.may_fail = True
        member.disk.fail()
        await self._hold_fault()
        member.disk.recover()
        await member.crash()
        member.may_fail = False
        await self._quorum.start_again(member)
        self._busy.discard(member.name)

    async def _bit_rot(self) -> None:
        """Flip a bit in durable data. The member must then refuse to start."""
        member = self._random_member()
        if not self._quorum.may_lose_one() or member.name in self._busy:
            return
        self._busy.add(member.name)
        await member.crash()
        path = damage(member.disk, member.encryption, self._rng)
        if path is not None:
            self._trace("ROT", member, path=str(path))
            await self._must_not_start(member, in_log="log" in path.parts)
        await self._quorum.start_again(member)
        self._busy.discard(member.name)

    async def _must_not_start(self, member: SimulatedMember, *, in_log: bool) -> None:
        """Require a corrupt log to prevent startup.

        A corrupt snapshot is tolerated if the log reaches back far enough.
        """
        try:
            await member.start()
        except StorageCorrupt:
            member.is_lost = True
            self._quorum.replacing = member.name
        except OSError as error:
            self._quorum.story.tell("NOT_STARTED", member=member.name, error=str(error))
        else:
            if in_log:
                self._quorum.story.blame(f"{member.name} started with a corrupt log")

    # --- random choices

    async def _hold_fault(self) -> None:
        await asyncio.sleep(self._rng.uniform(*LASTS_S))

    def _trace(self, event: str, member: SimulatedMember, **fields: object) -> None:
        self._quorum.story.tell(event, member=member.name, **fields)

    def _random_member(self) -> SimulatedMember:
        return self._quorum.members[self._rng.choice(sorted(self._quorum.members))]

    def _leader_or_any(self) -> SimulatedMember:
        leader = self._quorum.leader()
        return leader if leader is not None and self._rng.random() < 0.6 else self._random_member()

    def _random_pair(self) -> tuple[str, str]:
        a, b = self._rng.sample(sorted(self._quorum.members), 2)
        return a, b
