"""Runs three Raft member processes on loopback, with mutual TLS and fdatasync."""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from bench.raft.slices import Slice
from tests.e2e.child import Child, ChildExited
from tests.e2e.raft_member import create_identities
from tests.raft.ports import free_addresses

NAMES = "abc"
START_S = 60.0
TRY_S = 0.3
PAUSE_S = 0.005


class RaftCluster:
    """A three-member Raft cluster with default settings, except for the given ones."""

    def __init__(self, directory: Path, **settings: float) -> None:
        self._directory = directory
        self._settings = settings
        self._members = dict(zip(NAMES, free_addresses(len(NAMES)), strict=True))
        self._running: dict[str, Child] = {}

    @asynccontextmanager
    async def running(self) -> AsyncIterator[RaftCluster]:
        create_identities(self._directory, NAMES)
        try:
            for name in NAMES:
                await self._start(name)
            await self.settle()
            yield self
        finally:
            for child in self._running.values():
                await child.kill()

    async def load(self, outstanding: int, seconds: float) -> Slice:
        leader = await self._leader()
        return Slice(
            **await leader.ask("load", seconds + 60, outstanding=outstanding, seconds=seconds)
        )

    async def fill(self, count: int) -> None:
        """Commit `count` entries."""
        await (await self._leader()).ask("fill", 600, count=count)
        await self.settle()

    async def fail_over(self) -> float:
        """Kill the leader and return the seconds to the next commit; then restart it."""
        leader = await self._leader()
        name = self._name_of(leader)
        began = time.monotonic()
        await leader.kill()
        survivors = [child for other, child in self._running.items() if other != name]
        while not await self._one_writes(survivors):
            await asyncio.sleep(PAUSE_S)
        took_s = time.monotonic() - began
        await self._start(name)
        await self.settle()
        return took_s

    async def restart_follower(self) -> float:
        """Restart a follower; return the seconds until it has caught up."""
        leader = await self._leader()
        name = next(name for name, child in self._running.items() if child is not leader)
        await self._running[name].kill()
        began = time.monotonic()
        await self._start(name)
        await self.settle()
        return time.monotonic() - began

    def pids(self) -> list[int]:
        return [child.pid for child in self._running.values()]

    async def settle(self) -> None:
        """Return once one member leads and all have applied the same."""
        async with asyncio.timeout(START_S):
            while True:
                statuses = [await child.ask("where", START_S) for child in self._running.values()]
                leads = sum(place["leads"] for place in statuses)
                if leads == 1 and len({place["index"] for place in statuses}) == 1:
                    return
                await asyncio.sleep(0.02)

    async def _start(self, name: str) -> None:
        config = {
            "directory": str(self._directory / name),
            "members": self._members,
            "settings": self._settings,
        }
        log = self._directory / f"{name}.log"
        self._running[name] = await Child.start("bench.raft.member", config, log)

    async def _leader(self) -> Child:
        async with asyncio.timeout(START_S):
            while True:
                for child in self._running.values():
                    if (await child.ask("where"))["leads"]:
                        return child
                await asyncio.sleep(0.02)

    def _name_of(self, wanted: Child) -> str:
        return next(name for name, child in self._running.items() if child is wanted)

    @staticmethod
    async def _one_writes(children: list[Child]) -> bool:
        for child in children:
            try:
                if (await child.ask("write", TRY_S))["applied"]:
                    return True
            except ChildExited, TimeoutError:
                continue
        return False
