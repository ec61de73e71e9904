"""Simulated clients that read, write and swap registers on the leader and record a history."""

import asyncio
import itertools
from dataclasses import replace

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.errors import NotLeader, StorageFull
from swarmpy.raft.node import RaftNode
from tests.support.simulator.linearizability import Operation, Value
from tests.support.simulator.raft.member import SimulatedMember, Unreachable
from tests.support.simulator.raft.quorum import Quorum
from tests.support.simulator.raft.registers import entry_of

KEYS = ("x", "y", "z")
THINK_S = 0.08
AT_ONCE = (1, 1, 1, 4)
"""Choices for the number of operations that a client starts concurrently."""
LOSS = 0.02
"""Probability that a request or a response is lost."""
NETWORK_S = (0.0005, 0.01)
PATIENCE_S = (0.05, 1.0)
NEVER_HAPPENED = (NotLeader, StorageFull, Unreachable)


class Clients:
    """All clients of a Raft cluster and their shared history."""

    def __init__(self, quorum: Quorum, count: int) -> None:
        self.done: dict[float, Operation] = {}
        """Operations by invocation time. Those still in flight have an unknown outcome."""
        self._quorum = quorum
        self._timestamps = itertools.count(1)
        self._numbers = itertools.count(1)
        self._clients = [_Client(self, quorum, number) for number in range(count)]

    async def run(self) -> None:
        """Issue random operations until cancelled."""
        async with TaskGroup() as tasks:
            for client in self._clients:
                tasks.create_task(client.run())

    async def use_all(self, leader: SimulatedMember) -> bool:
        """Write and read every register once. Return False if any operation was rejected."""
        client = self._clients[0]
        done = []
        for key in KEYS:
            number = self.number()
            done.append(await client.execute(Operation("write", key, number), number, leader))
            done.append(await client.execute(Operation("read", key), number, leader))
        return all(done)

    @property
    def history(self) -> list[Operation]:
        return list(self.done.values())

    def moment(self) -> float:
        return float(next(self._timestamps))

    def number(self) -> int:
        return next(self._numbers)


class _Client:
    def __init__(self, clients: Clients, quorum: Quorum, number: int) -> None:
        self._clients = clients
        self._quorum = quorum
        self._rng = quorum.rng(f"client {number}")
        self._leader = ""
        """The presumed leader. While it is empty, requests go to a random member."""
        self._last_seen: dict[str, Value] = {}

    async def run(self) -> None:
        while True:
            await asyncio.sleep(self._rng.uniform(0.0, THINK_S))
            async with TaskGroup() as tasks:
                for _ in range(self._rng.choice(AT_ONCE)):
                    number = self._clients.number()
                    tasks.create_task(self.execute(self._choose(number), number, self._target()))

    async def execute(self, operation: Operation, number: int, target: SimulatedMember) -> bool:
        """Run one operation on a member and record it. Return False if it definitely failed."""
        moment = self._clients.moment()
        done = self._clients.done
        done[moment] = replace(operation, invoked=moment)
        response = await self._send_request(operation, number, target)
        if isinstance(response, NEVER_HAPPENED):
            del done[moment]
            self._leader = (
                response.leader.partition(":")[0] if isinstance(response, NotLeader) else ""
            )
            return False
        if not isinstance(response, _Observed):
            self._leader = ""
        done[moment] = self._with_response(done[moment], response)
        self._quorum.story.tell("DID", what=str(done[moment]))
        return True

    def _with_response(self, operation: Operation, response: object) -> Operation:
        if not isinstance(response, _Observed):
            return operation
        self._last_seen[operation.key] = response.value
        return replace(operation, seen=response.value, completed=self._clients.moment())

    async def _send_request(
        self, operation: Operation, number: int, target: SimulatedMember
    ) -> object:
        """Return the result, an error, or None if no response arrived."""
        await asyncio.sleep(self._rng.uniform(*NETWORK_S))
        if self._rng.random() < LOSS:
            return None
        work = target.serve(lambda node: self._handle(operation, number, target, node))
        await asyncio.wait([work], timeout=self._rng.uniform(*PATIENCE_S))
        if not work.done() or work.cancelled() or self._rng.random() < LOSS:
            return None
        await asyncio.sleep(self._rng.uniform(*NETWORK_S))
        return work.result()

    async def _handle(
        self, operation: Operation, number: int, target: SimulatedMember, node: RaftNode
    ) -> _Observed:
        """Execute the operation inside the member's process."""
        if operation.kind == "read":
            await node.read_barrier()
            return _Observed(target.machine.get(operation.key))
        entry = entry_of(operation, number)
        index = await node.propose(entry)
        self._quorum.judge.acknowledged(node, index, entry, self._quorum.nodes)
        return _Observed(target.machine.met[index])

    # --- random choices

    def _choose(self, number: int) -> Operation:
        key = self._rng.choice(KEYS)
        match self._rng.choice(("read", "read", "write", "swap")):
            case "read":
                return Operation("read", key)
            case "write":
                return Operation("write", key, number)
            case _:
                return Operation("swap", key, number, self._last_seen.get(key))

    def _target(self) -> SimulatedMember:
        members = self._quorum.members
        if self._leader in members and self._rng.random() < 0.9:
            return members[self._leader]
        return members[self._rng.choice(sorted(members))]


class _Observed:
    """The register value that an operation observed."""

    def __init__(self, value: Value) -> None:
        self.value = value
