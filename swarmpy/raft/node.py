"""The public interface of Raft: implements `interfaces.Consensus` and drives the replica.

frames, ticker ──── now ──> step ──> group commit (background sync) ── now ──> step
proposals, reads ── soon ──>    └──> snapshots (written in chunks)  ── soon ─>

Received frames trigger a step immediately. Work that benefits from batching waits for the next
event loop iteration.
"""

import asyncio
import random
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

import structlog

from swarmpy.concurrency.task_group import TaskGroup, uninterrupted
from swarmpy.errors import InvalidInput, NotLeader, StorageCorrupt, SwarmPyError
from swarmpy.interfaces import Clock, Disk, Leadership, PeerNetwork, StateMachine
from swarmpy.raft.failures import Failures
from swarmpy.raft.leadership_transfer import LeadershipTransfer
from swarmpy.raft.membership import Membership
from swarmpy.raft.pysyncobj_adapter import Role
from swarmpy.raft.replica import Replica
from swarmpy.raft.settings import RaftSettings
from swarmpy.raft.storage import log_end
from swarmpy.raft.storage.commands import addresses_of, transaction
from swarmpy.raft.storage.encryption import Encryption
from swarmpy.raft.storage.full_disk import FullDisk
from swarmpy.raft.storage.group_commit import GroupCommit
from swarmpy.raft.storage.log import RaftLog
from swarmpy.raft.storage.recovery import bootstrap as begin_log
from swarmpy.raft.storage.recovery import recover
from swarmpy.raft.storage.segments import Segments
from swarmpy.raft.storage.snapshot_file import Snapshot
from swarmpy.raft.storage.snapshot_writer import SnapshotWriter
from swarmpy.raft.storage.snapshots import SnapshotStore


class StepScheduler:
    """Runs steps one at a time between `start` and `stop`, and none after a failure."""

    def __init__(self, step: Callable[[], None], failures: Failures) -> None:
        self._step = step
        self._failures = failures
        self._loop: asyncio.AbstractEventLoop | None = None
        """None while stopped."""
        self._is_scheduled = False
        self._is_running = False

    def start(self) -> None:
        self._loop = asyncio.get_running_loop()
        self.soon()

    def stop(self) -> None:
        self._loop = None

    def soon(self) -> None:
        """Schedule one step for the next loop iteration, shared by all callers until then."""
        if self._loop is not None and not self._is_scheduled:
            self._is_scheduled = True
            self._loop.call_soon(self._run_scheduled)

    def now(self) -> None:
        """Run a step immediately, or schedule one if a step is already running."""
        if self._is_running:
            self.soon()
        elif self._loop is not None and self._failures.is_empty:
            self._is_running = True
            with self._failures:
                self._step()
            self._is_running = False

    def _run_scheduled(self) -> None:
        self._is_scheduled = False
        self.now()


log = structlog.get_logger()

LOG_END_INTERVAL_S = 1.0


class RaftNode:
    """A Raft node. Call `start`, run `run` in the parent's TaskGroup, then `close`.

    A node that starts without members, as a joining manager does with an empty directory, stays
    passive until a leader replicates the log to it.
    """

    def __init__(  # noqa: PLR0913, PLR0917 - dependencies are injected
        self,
        node_id: str,
        machine: StateMachine,
        network: PeerNetwork,
        disk: Disk,
        directory: Path,
        clock: Clock,
        rng: random.Random,
        encryption: Encryption,
        settings: RaftSettings | None = None,
        *,
        hostname: str = "",
    ) -> None:
        """`hostname` identifies this node in errors and log events, next to its id."""
        self._node_id = node_id
        self._machine = machine
        self._network = network
        self._clock = clock
        self._rng = rng
        self._settings = settings or RaftSettings()
        self._directory = directory
        self._disk = disk
        self._recorded_end = log_end.LogEnd()
        self._store = SnapshotStore(
            disk, directory / "snapshots", clock, self._settings.snapshot_chunk_bytes, encryption
        )
        self._log = RaftLog(
            Segments(
                disk,
                directory / "log",
                self._settings.segment_bytes,
                encryption,
                self._settings.log_ahead_bytes,
            )
        )
        self._full_disk = FullDisk(
            node_id, hostname, disk, directory, self._log, self._settings, clock.monotonic
        )
        self._commit_unsent = asyncio.Event()
        self._stepped = asyncio.Event()
        self._failures = Failures()
        self._steps = StepScheduler(self._step, self._failures)
        self._commit = GroupCommit(self._log, self._on_durable, self._failures)
        self._running = False

    # --- lifecycle

    async def start(self, bootstrap: Mapping[str, str] | None) -> None:
        """Recover the state on disk and open the network. Raft does not run until `run`.

        `bootstrap` (node id -> host:port) initializes a new log and is ignored if one exists.

        Raises:
            StorageCorrupt: the data on disk is corrupt.
            OSError: a disk operation failed.
        """
        snapshot = recover(self._log, self._store, self._settings.snapshot_keep)
        if bootstrap is not None:
            begin_log(self._log, bootstrap)
        self._member = Replica(
            self._node_id,
            self._log,
            self._store,
            self._full_disk,
            self._machine,
            self._network,
            self._rng,
            self._settings,
            self._clock.monotonic(),
            self._received_snapshot,
            self._commit.sync,
        )
        self._snapshots = SnapshotWriter(
            self._member, self._store, self._clock, self._settings, self._steps.soon
        )
        self._membership = Membership(self._member, self._enqueue, self._clock, self._settings)
        self._leadership_transfer = LeadershipTransfer(self._member, self._clock, self._settings)
        self._network.set_handlers(self._on_frames, self._on_link)
        await self._network.start()
        self._member.start(snapshot)

    async def run(self) -> None:
        """Run Raft until cancelled.

        Raises:
            StorageCorrupt: the disk failed. The process must exit, because data that it
                considers written may be lost.
        """
        self._running = True
        self._steps.start()
        try:
            async with TaskGroup() as tasks:
                tasks.create_task(self._failures.raise_first())
                tasks.create_task(self._tick())
                tasks.create_task(self._send_delayed_commits())
                tasks.create_task(self._snapshots.run())
                tasks.create_task(self._leadership_transfer.run())
                tasks.create_task(self._membership.record_log_ids())
        except BaseExceptionGroup as failures:
            raise self._root_cause(failures) from failures
        finally:
            self._running = False
            self._steps.stop()
            self._commit.stop()
            self._member.stop()

    async def close(self) -> None:
        """Close the network and the files. `run` must have returned."""
        assert not self._running
        await self._network.close()
        self._log.close()

    # --- storage

    @property
    def last_index(self) -> int:
        return self._log.last_index

    @property
    def is_disk_full(self) -> bool:
        return self._full_disk.is_full

    async def _record_log_end(self) -> None:
        if (end := self._log.durable_end) != self._recorded_end:
            write = partial(self._disk.replace, self._directory / "log" / log_end.FILE_NAME)
            with suppress(OSError):  # the previous record remains true
                loop = asyncio.get_running_loop()
                await uninterrupted(loop.run_in_executor(None, write, end.encode()))
                self._recorded_end = end

    async def keep_recording_log_end(self) -> None:
        """Record how far the log is durable (see `log_end`), until cancelled. It uses a thread."""
        try:
            while True:
                await self._record_log_end()
                if self._log.durable_end == self._recorded_end:
                    self._stepped.clear()
                    await self._stepped.wait()
                await self._clock.sleep(LOG_END_INTERVAL_S)
        finally:
            await self._record_log_end()

    # --- Consensus

    @property
    def node_id(self) -> str:
        return self._node_id

    @property
    def leadership(self) -> Leadership:
        return self._member.leadership.current

    def watch_leadership(self) -> AsyncIterator[Leadership]:
        return self._member.leadership.watch()

    def members(self) -> Mapping[str, str]:
        return addresses_of(self._log.members)

    def reachable(self) -> frozenset[str]:
        reachable_peers = self._member.reachable.among(self._log.members, self._clock.monotonic())
        return reachable_peers | ({self._node_id} & self._log.members.keys())

    async def propose(self, entry: bytes) -> int:
        if len(entry) > self._settings.proposal_bytes:
            raise InvalidInput(
                f"a change of {len(entry)} bytes is larger than "
                f"{self._settings.proposal_bytes} bytes",
                remedy="split it into several smaller changes",
            )
        proposals = self._member.proposals
        while proposals.is_full:
            await proposals.wait_for_capacity()
        return await self._enqueue(transaction(entry))

    async def read_barrier(self) -> None:
        if not (self._running and self._member.core.is_established_leader):
            raise NotLeader.ask(self._member.leader_address)
        self._steps.soon()
        await self._member.reads.barrier()

    async def add_member(self, node_id: str, address: str) -> None:
        self._steps.now()  # restarts the timers of a sole member
        await self._membership.add(node_id, address)

    async def remove_member(self, node_id: str) -> None:
        await self._membership.remove(node_id)

    async def transfer_leadership(self) -> None:
        await self._leadership_transfer.transfer()

    # --- internals

    def _enqueue(self, command: bytes) -> asyncio.Future[int]:
        """Queue a command and return a future for its index.

        This is not a coroutine: a membership change must be queued in the state that it was based
        on, and every write passes through here.
        """
        if not self._running or self._member.core.role is not Role.LEADER:
            raise NotLeader.ask(self._member.leader_address)
        proposals = self._member.proposals
        joins_others = proposals.has_more
        applied = proposals.add(command)
        if not joins_others:
            (self._steps.now if proposals.is_unbatched else self._steps.soon)()
        return applied

    def _on_frames(self, peer: str, frames: Sequence[bytes]) -> None:
        for frame in frames:
            self._member.deliver(peer, frame)
        self._steps.now()

    def _on_durable(self) -> None:
        if self._member.became_durable():
            self._steps.now()

    def _on_link(self, peer: str, up: bool) -> None:
        log.info("raft_link", node=self._node_id, peer=peer, up=up)
        self._member.link_changed(peer, up=up)

    def _received_snapshot(self, leader: str, snapshot: Snapshot) -> None:
        self._snapshots.received(leader, snapshot)

    def _step(self) -> None:
        self._member.step(self._clock.monotonic())
        self._stepped.set()
        if not self._commit_unsent.is_set() and self._member.has_unsent_commit:
            self._commit_unsent.set()
        self._snapshots.take_if_due()
        if self._member.proposals.has_more:
            self._steps.soon()

    async def _tick(self) -> None:
        while True:
            self._member.tick(self._clock.monotonic())
            self._steps.now()
            if not (self._member.has_timers or self._membership.is_changing):
                self._stepped.clear()
                await self._stepped.wait()
            await self._clock.sleep(self._settings.tick_s)

    async def _send_delayed_commits(self) -> None:
        while True:
            await self._commit_unsent.wait()
            unsent_index = self._member.core.commit_index
            await self._clock.sleep(self._settings.linger_s)
            self._commit_unsent.clear()
            self._steps.now()
            self._member.send_commit(unsent_index)

    def _root_cause(self, failures: BaseExceptionGroup[BaseException]) -> BaseException:
        """Return the first cause of a `run` failure, converting disk errors to StorageCorrupt."""
        failure: BaseException = failures
        while isinstance(failure, BaseExceptionGroup):
            failure = failure.exceptions[0]
        if isinstance(failure, OSError) and not isinstance(failure, SwarmPyError):
            return StorageCorrupt(
                f"the disk under {self._directory} failed: {failure}",
                remedy="check the disk; if it is lost, remove this manager and join it again",
            )
        return failure
