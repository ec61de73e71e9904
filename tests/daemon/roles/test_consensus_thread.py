"""Three managers in one process, each with Raft on its own thread."""

import asyncio
import random
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path

import pytest

from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.roles.consensus_thread import ConsensusThread, StoreProxy
from swarmpy.daemon.roles.threads import LoopThread
from swarmpy.errors import NotLeader, Unavailable
from swarmpy.pb.objects_pb2 import Config
from swarmpy.raft.node import RaftNode
from swarmpy.raft.settings import RaftSettings
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.raft.storage.encryption import Encryption
from swarmpy.raft.transport.tls_network import TlsPeerNetwork
from swarmpy.security.data_keys import DataKeys
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from tests.raft.ports import free_addresses
from tests.raft.transport.loopback import LoopbackPort

pytestmark = pytest.mark.slow

STALL_S = 1.5
"""Longer than an election takes."""
SETTINGS = RaftSettings(snapshot_entries=50, snapshot_keep=10)


class Manager:
    """A store on the main loop, and its Raft node on a separate thread."""

    def __init__(self, name: str, directory: Path) -> None:
        clock, rng = SystemClock(), random.Random(name)
        self.name = name
        self.thread = LoopThread(name)
        self.store = Store(clock, IdSource(rng))
        self.port = LoopbackPort(name)
        self.network = TlsPeerNetwork(name, self.port, clock)
        self.node = RaftNode(
            name,
            StoreProxy(self.store, self.thread),
            self.network,
            LocalDisk(),
            directory / name,
            clock,
            rng,
            Encryption("cluster", DataKeys.create(rng), rng),
            SETTINGS,
        )
        self.consensus = ConsensusThread(self.node, self.thread)
        self.store.connect(self.consensus.propose)

    @asynccontextmanager
    async def running(self, members: dict[str, str]) -> AsyncIterator[None]:
        port = int(members[self.name].rpartition(":")[2])
        async with self.thread.running():
            await self.thread.run(self.node.start(members))
            try:
                async with asyncio.TaskGroup() as tasks:
                    parts = [
                        tasks.create_task(self.thread.run(self._listen(port))),
                        tasks.create_task(self.thread.run(self.network.run())),
                        tasks.create_task(self.consensus.run()),
                    ]
                    yield
                    for part in parts:
                        part.cancel()
            finally:
                await self.thread.run(self.node.close())

    async def _listen(self, port: int) -> None:
        async with self.port.listening(port):
            await asyncio.Event().wait()

    async def write(self, name: str) -> None:
        async with self.store.update() as tx:
            row = Config(id=name)
            row.spec.name = name
            tx.configs.create(row)


@pytest.fixture
async def managers(tmp_path: Path) -> AsyncIterator[list[Manager]]:
    members = dict(zip("abc", free_addresses(3), strict=True))
    created = [Manager(name, tmp_path) for name in members]
    async with AsyncExitStack() as stack:
        for manager in created:
            await stack.enter_async_context(manager.running(members))
        yield created


async def leader_of(managers: list[Manager]) -> Manager:
    async with asyncio.timeout(10):
        while True:
            for manager in managers:
                if manager.consensus.leadership.is_self:
                    return manager
            await asyncio.sleep(0.02)


async def test_a_write_is_applied_on_the_main_loop_before_it_returns(
    managers: list[Manager],
) -> None:
    leader = await leader_of(managers)
    for number in range(200):
        await leader.write(f"c{number}")
        assert f"c{number}" in leader.store.view.configs
    async with asyncio.timeout(10):
        for manager in managers:
            while manager.store.index < leader.store.index:
                await asyncio.sleep(0.02)
    states = {b"".join(manager.store.as_bytes()) for manager in managers}
    assert len(states) == 1


async def test_a_read_barrier_shows_every_acknowledged_write(managers: list[Manager]) -> None:
    leader = await leader_of(managers)
    async with asyncio.TaskGroup() as tasks:
        for number in range(100):
            tasks.create_task(leader.write(f"c{number}"))
    await leader.consensus.read_barrier()
    assert len(leader.store.view.configs) == 100
    follower = next(manager for manager in managers if manager is not leader)
    with pytest.raises(NotLeader):
        await follower.consensus.read_barrier()


async def test_a_stalled_main_loop_causes_no_election(managers: list[Manager]) -> None:
    assert SETTINGS.election_min_s < STALL_S
    leader = await leader_of(managers)
    await leader.write("before")
    term = leader.consensus.leadership.term
    for _ in range(2):
        spin_for(STALL_S)
        await asyncio.sleep(0.01)
    await leader.write("after")
    assert leader.consensus.leadership.is_self
    assert leader.consensus.leadership.term == term


def spin_for(duration_s: float) -> None:
    """Block the event loop with CPU-bound work that competes for the GIL."""
    end = time.monotonic() + duration_s
    while time.monotonic() < end:
        sum(range(1000))


async def test_leadership_is_published_after_earlier_entries_are_applied(
    managers: list[Manager],
) -> None:
    leader = await leader_of(managers)
    for number in range(20):
        await leader.write(f"c{number}")
    async with asyncio.timeout(30):
        while leader.consensus.leadership.is_self:
            with suppress(Unavailable):  # on a busy machine, a follower can miss the deadline
                await leader.consensus.transfer_leadership()
    successor = await leader_of([manager for manager in managers if manager is not leader])
    assert len(successor.store.view.configs) == 20
    assert not leader.consensus.leadership.is_self
