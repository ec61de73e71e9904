"""A simulated Raft member: a real RaftNode with its own fake disk, clock and network endpoint."""

import asyncio
import random
from collections.abc import Awaitable, Callable
from pathlib import Path

from swarmpy.errors import StorageCorrupt, SwarmPyError, Unavailable
from swarmpy.raft.node import RaftNode
from swarmpy.raft.settings import RaftSettings
from swarmpy.raft.storage.encryption import Encryption
from swarmpy.security.data_keys import DataKeys
from tests.support.fakes.faulty_disk import FaultyDisk
from tests.support.simulator.raft.clock import DriftingClock
from tests.support.simulator.raft.environment import Environment
from tests.support.simulator.raft.peers import HostilePeers
from tests.support.simulator.raft.registers import Registers

DIRECTORY = Path("/raft")
CLUSTER_ID = "simulated"
SYNC_S = 0.002
DEAF_S = 0.03
"""Maximum delay after a pause before a member receives its peers' messages."""

SETTINGS = RaftSettings(
    election_min_s=0.3,
    election_max_s=0.6,
    heartbeat_s=0.05,
    tick_s=0.025,
    linger_s=0.005,
    proposal_bytes=4096,
    proposals_waiting=16,
    group_bytes=500,
    append_bytes=300,
    window_frames=4,
    snapshot_entries=25,
    snapshot_keep=5,
    snapshot_chunk_bytes=150,
    segment_bytes=1500,
    log_ahead_bytes=700,
    space_check_s=0.15,
    catch_up_s=1.5,
    inbox_frames=64,
)
"""Small limits, so that a short run reaches each of them."""


class SimulatedMember:
    """A member whose disk and clock survive its crashes."""

    def __init__(self, name: str, environment: Environment) -> None:
        self.name = name
        self.address = f"{name}:4242"
        self.node: RaftNode | None = None
        """The most recent node. It is kept while the member is down."""
        self.machine: Registers
        self.clock = DriftingClock(asyncio.get_running_loop())
        self.disk = FaultyDisk(environment.rng(f"disk {name}"), self.clock, SYNC_S)
        self.disk.garbles = True
        rng = environment.rng(f"sealing {name}")
        self.encryption = Encryption(CLUSTER_ID, DataKeys.create(rng), rng)
        self.may_fail = False
        """Set while its disk is failing, when an exit is expected."""
        self.is_lost = False
        """Set once its disk is permanently corrupt. It must never start again."""
        self._environment = environment
        self._rng = environment.rng(f"member {name}")
        self._peers: HostilePeers
        self._running: asyncio.Task[None] | None = None
        self._serving: dict[asyncio.Task[object], None] = {}

    @property
    def is_up(self) -> bool:
        return self._running is not None and not self._running.done()

    @property
    def leads(self) -> bool:
        return self.is_up and self.node is not None and self.node.leadership.is_self

    # --- lifecycle

    async def start(self, bootstrap: dict[str, str] | None = None) -> None:
        """Start from the state on disk.

        Raises:
            StorageCorrupt: the stored state is corrupt.
            OSError: the disk is full or failing.
        """
        assert not self.is_up
        assert not self.is_lost
        before, judge = self.node, self._environment.judge
        self.machine = Registers(
            lambda index, entry, digest: judge.changed(self.name, index, entry, digest)
        )
        self._peers = HostilePeers(self._environment.network, self.name, self._before_send)
        node = RaftNode(
            self.name,
            self.machine,
            self._peers,
            self.disk,
            DIRECTORY,
            self.clock,
            random.Random(self._rng.random()),
            self.encryption,
            SETTINGS,
        )
        judge.came_back(self.name, None, node)
        try:
            await node.start(bootstrap)
        except StorageCorrupt, OSError:
            await self._peers.close()
            raise
        judge.came_back(self.name, before, node)
        self.node = node
        self._running = asyncio.get_running_loop().create_task(self._run(node))
        self._running.add_done_callback(self._on_exit)
        self._environment.story.tell("START", member=self.name)

    async def crash(self) -> None:
        """Simulate a power loss, which drops or garbles unsynced data."""
        self.disk.switch_off()
        could_fail, self.may_fail = self.may_fail, True
        await self.kill()
        self.may_fail = could_fail
        self.disk.switch_on()

    async def kill(self) -> None:
        """Kill the process. The disk keeps all written data."""
        self.resume()
        running, self._running = self._running, None
        if running is None or self.node is None:
            return
        self._environment.story.tell("DOWN", member=self.name)
        tasks = [running, *self._serving]
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        await self.node.close()

    def pause(self) -> None:
        """Suspend the process, as SIGSTOP does."""
        if self.is_up:
            self.clock.pause()
            self._peers.pause()

    def resume(self) -> None:
        if self.clock.is_paused:
            self.clock.resume()
            self._peers.resume(self._rng.uniform(0.0, DEAF_S))

    # --- requests

    def serve[T](self, work: Callable[[RaftNode], Awaitable[T]]) -> asyncio.Task[T | SwarmPyError]:
        """Run `work` in the member's process. A SwarmPyError is returned instead of raised.

        If the process exits, the task is cancelled and the outcome is unknown.
        """
        task = self._environment.tasks.create_task(self._serve(work))
        self._serving[task] = None
        task.add_done_callback(lambda done: self._serving.pop(done, None))
        return task

    async def _serve[T](self, work: Callable[[RaftNode], Awaitable[T]]) -> T | SwarmPyError:
        if not self.is_up or self.node is None:
            return Unreachable(f"{self.name} is down")
        node = self.node
        await self.clock.goes_on()
        try:
            return await work(node)
        except SwarmPyError as error:
            return error

    async def _run(self, node: RaftNode) -> None:
        try:
            await node.run()
        except StorageCorrupt as error:
            self._environment.story.tell("DIED", member=self.name, error=str(error))
            if not self.may_fail:
                self._environment.story.blame(f"{self.name} exited: {error}")

    def _on_exit(self, running: asyncio.Task[None]) -> None:
        error = None if running.cancelled() else running.exception()
        if error is not None:
            self._environment.story.blame_error(f"{self.name} crashed", error)

    def _before_send(self) -> None:
        if self.node is not None:
            self._environment.judge.spoke(self.name, self.node)


class Unreachable(Unavailable):
    """The member was down, so the request had no effect."""
