"""Crash test: kills and freezes manager processes during writes, then checks what was stored.

clients ── key ──> presumed leader ── applied ──> acknowledgement log
   └── timeout or error: retry the key on another manager, with a new object id
faults ── kill -9 one, a minority or all; SIGSTOP the leader or a follower ──> managers

A key is a transaction id. Each attempt creates a different object, so a key that was applied twice
appears as two objects.
"""

import asyncio
import random
import signal
from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.e2e.child import Child, ChildExited, Response
from tests.e2e.raft_member import create_identities
from tests.raft.ports import free_addresses

MODULE = "tests.e2e.campaign_manager"
CLIENTS = 8
PAUSE_S = 0.015
RESPONSE_TIMEOUT_S = 1.0
RECOVERY_S = 30.0
"""Time allowed for writes to resume once all managers are running."""
STEADY_ACKS = 20


class Managers:
    """The manager processes, by name."""

    def __init__(self, directory: Path, count: int) -> None:
        self.names = list("abcdefg"[:count])
        self._directory = directory
        self._members = dict(zip(self.names, free_addresses(count), strict=True))
        self._running: dict[str, Child] = {}

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Run all managers for the duration of the block."""
        create_identities(self._directory, self.names)
        try:
            await self.start(self.names)
            yield
        finally:
            await self.kill(list(self._running))

    async def start(self, names: list[str]) -> None:
        for name in names:
            config = {"directory": str(self._directory / name), "members": self._members}
            log = self._directory / f"{name}.log"
            self._running[name] = await Child.start(MODULE, config, log)

    async def kill(self, names: list[str]) -> None:
        """Send SIGKILL to all named managers before waiting for any of them."""
        for name in names:
            self._running[name].signal(signal.SIGKILL)
        for name in names:
            await self._running.pop(name).kill()

    async def freeze(self, name: str, seconds: float) -> None:
        self._running[name].signal(signal.SIGSTOP)
        try:
            await asyncio.sleep(seconds)
        finally:
            self._running[name].signal(signal.SIGCONT)

    async def request(
        self, name: str, command: str, timeout_s: float = 10.0, **values: str
    ) -> Response:
        """Send a request. Raises if the manager is not running or does not respond in time."""
        child = self._running.get(name)
        if child is None:
            raise ChildExited
        return await child.ask(command, timeout_s, **values)

    async def wait_for_agreement(self) -> None:
        """Wait until there is one leader and all managers have applied the same index."""
        async with asyncio.timeout(RECOVERY_S):
            while True:
                statuses = [await self.request(name, "where", RECOVERY_S) for name in self.names]
                leads = sum(status["leads"] for status in statuses)
                if leads == 1 and len({status["index"] for status in statuses}) == 1:
                    return
                await asyncio.sleep(0.1)


class Clients:
    """Clients that write keys and retry each one until it is acknowledged."""

    def __init__(self, managers: Managers, acknowledged: Path) -> None:
        self.acks = 0
        self.leader = managers.names[0]
        """The presumed leader."""
        self._managers = managers
        self._acknowledged = acknowledged
        self._stopping = False

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Write for the duration of the block, and finish the pending keys on exit."""
        with self._acknowledged.open("a", buffering=1) as log:
            async with asyncio.TaskGroup() as tasks:
                for client in range(CLIENTS):
                    tasks.create_task(self._write_loop(client, lambda key: log.write(key + "\n")))
                yield
                self._stopping = True

    async def _write_loop(self, client: int, acknowledge: Callable[[str], object]) -> None:
        sequence = 0
        while not self._stopping:
            sequence += 1
            key = f"key-{client}-{sequence}"
            await self._write(key)
            acknowledge(key)
            self.acks += 1
            await asyncio.sleep(PAUSE_S)

    async def _write(self, key: str) -> None:
        tries = 0
        while True:
            tries += 1
            target = self.leader
            try:
                response = await self._managers.request(
                    target, "write", RESPONSE_TIMEOUT_S, key=key, row=f"{key}.{tries}"
                )
            except ChildExited, TimeoutError:
                response = {"applied": False, "leader": None}
            if response["applied"]:
                return
            if self.leader == target:
                self.leader = response["leader"] or self._next_manager(target)
            await asyncio.sleep(PAUSE_S)

    def _next_manager(self, name: str) -> str:
        names = self._managers.names
        return names[(names.index(name) + 1) % len(names)]


@dataclass(frozen=True, slots=True)
class CampaignResult:
    """The result of a campaign."""

    managers: int
    faults: int
    acknowledged: int
    lost: int
    """Number of acknowledged keys that are missing on some manager."""
    duplicated: int
    """Number of keys that are stored twice on some manager."""
    states_equal: bool
    """Whether all managers have byte-identical state."""

    @property
    def passed(self) -> bool:
        return self.states_equal and not self.lost and not self.duplicated


class Campaign:
    def __init__(self, directory: Path, count: int, seed: int) -> None:
        self._rng = random.Random(seed)
        self._acknowledged = directory / "acknowledged"
        self._managers = Managers(directory, count)
        self._clients = Clients(self._managers, self._acknowledged)

    async def run(self, faults: int) -> CampaignResult:
        """Inject `faults` faults and check the final state.

        Raises:
            TimeoutError: writes did not resume although all managers are running.
        """
        async with self._managers.running():
            async with AsyncExitStack() as writing:
                await writing.enter_async_context(self._clients.running())
                for _ in range(faults):
                    await self._pause_between_faults()
                    await self._inject_fault()
                await self._wait_for_writes()
            await self._managers.wait_for_agreement()
            return await self._check_state(faults)

    async def _pause_between_faults(self) -> None:
        """Pause between faults. Usually, but not always, wait for writes to resume first."""
        if self._rng.random() < 0.7:
            await self._wait_for_writes()
        await asyncio.sleep(self._rng.uniform(0, 0.5))

    async def _wait_for_writes(self) -> None:
        wanted = self._clients.acks + STEADY_ACKS
        async with asyncio.timeout(RECOVERY_S):
            while self._clients.acks < wanted:
                await asyncio.sleep(0.02)

    async def _inject_fault(self) -> None:
        names, leader = self._managers.names, self._clients.leader
        followers = [name for name in names if name != leader]
        minority = (len(names) - 1) // 2
        match self._rng.choice(["leader", "one", "minority", "all", "freeze", "freeze leader"]):
            case "leader":
                await self._kill([leader])
            case "one":
                await self._kill(self._rng.sample(names, 1))
            case "minority":
                await self._kill(self._rng.sample(names, minority))
            case "all":
                await self._kill(names)
            case "freeze":
                await self._freeze(self._rng.choice(followers))
            case _:
                await self._freeze(leader)

    async def _kill(self, names: list[str]) -> None:
        await self._managers.kill(names)
        await asyncio.sleep(self._rng.uniform(0, 1.0))
        await self._managers.start(names)

    async def _freeze(self, name: str) -> None:
        await self._managers.freeze(name, self._rng.uniform(0.5, 3.0))

    async def _check_state(self, faults: int) -> CampaignResult:
        acknowledged = self._acknowledged.read_text().split()
        lost: set[str] = set()
        duplicated: set[str] = set()
        states: set[str] = set()
        for name in self._managers.names:
            stored = await self._managers.request(name, "state", RECOVERY_S)
            times: Counter[str] = Counter(stored["keys"])
            lost.update(key for key in acknowledged if not times[key])
            duplicated.update(key for key, found in times.items() if found > 1)
            states.add(stored["state"])
        return CampaignResult(
            managers=len(self._managers.names),
            faults=faults,
            acknowledged=len(acknowledged),
            lost=len(lost),
            duplicated=len(duplicated),
            states_equal=len(states) == 1,
        )
