"""Simulated operators who add and remove members (also the leader) and transfer leadership."""

import asyncio
from collections.abc import Awaitable, Callable

from swarmpy.errors import SwarmPyError
from swarmpy.raft.node import RaftNode
from tests.support.simulator.raft.quorum import Quorum

PAUSE_S = (0.2, 1.2)
FEWEST, MOST = 3, 6
PATIENCE_S = 4.0


class Operators:
    """Makes one change at a time. Each may fail or have an unknown outcome."""

    def __init__(self, quorum: Quorum) -> None:
        self._quorum = quorum
        self._rng = quorum.rng("operators")

    async def run(self) -> None:
        """Make random changes until cancelled. Removing a lost member takes priority."""
        while True:
            await asyncio.sleep(self._rng.uniform(*PAUSE_S))
            if self._quorum.replacing is not None:
                await self.replace_lost()
            elif self._quorum.changes_members:
                await self._change()
            elif self._rng.random() < 0.3:
                await self._transfer()

    async def replace_lost(self) -> bool:
        """Remove the member whose disk was lost. Return False if that is not possible yet."""
        lost = self._quorum.replacing
        if lost is not None and await self._remove(lost):
            self._quorum.replacing = None
        return self._quorum.replacing is None

    async def _change(self) -> None:
        members = self._members()
        kinds = [self._transfer]
        if len(members) > FEWEST:
            kinds += [self._remove_any, self._remove_leader]
        if len(self._quorum.members) < MOST:
            kinds += [self._add, self._add]
        await self._rng.choice(kinds)()

    async def _add(self) -> None:
        """Add a new member, or retry an addition whose outcome was unknown."""
        known = self._members()
        non_members = [m for name, m in self._quorum.members.items() if name not in known]
        newcomer = non_members[0] if non_members else self._quorum.add()
        if newcomer.node is None:
            await newcomer.start()
        await self._run_on_leader(
            f"add {newcomer.name}", lambda node: node.add_member(newcomer.name, newcomer.address)
        )

    async def _remove_any(self) -> None:
        await self._remove(self._rng.choice(self._members()))

    async def _remove_leader(self) -> None:
        leader = self._quorum.leader()
        if leader is not None:
            await self._remove(leader.name)

    async def _remove(self, name: str) -> bool:
        """Remove a member and stop it, once the removal is known to be committed."""
        done = await self._run_on_leader(f"remove {name}", lambda node: node.remove_member(name))
        if done and name in self._quorum.members:
            await asyncio.sleep(self._rng.uniform(0.0, 0.5))
            await self._quorum.retire(name)
        return done

    async def _transfer(self) -> None:
        await self._run_on_leader("transfer", lambda node: node.transfer_leadership())

    async def _run_on_leader(self, what: str, work: Callable[[RaftNode], Awaitable[None]]) -> bool:
        """Run a request on the leader. Return False if it failed or its outcome is unknown."""
        leader = self._quorum.leader()
        if leader is None:
            return False
        serving = leader.serve(work)
        await asyncio.wait([serving], timeout=PATIENCE_S)
        known = serving.done() and not serving.cancelled()
        result = serving.result() if known else "unknown"
        summary = type(result).__name__ if isinstance(result, SwarmPyError) else result
        self._quorum.story.tell("OPERATOR", what=what, leader=leader.name, answer=summary)
        return result is None

    def _members(self) -> list[str]:
        """Return the leader's member list, or all simulated members if there is no leader."""
        leader = self._quorum.leader()
        if leader is None or leader.node is None:
            return sorted(self._quorum.members)
        return sorted(leader.node.members())
