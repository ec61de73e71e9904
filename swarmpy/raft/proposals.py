"""Pending proposals. All that are queued before a step are appended to the log as one group.

propose ──> queued ──(step)──> appended ──(durable on a majority, applied here)──> index
              │                   │
              └─ leadership lost: └─ leadership lost:
                 NotLeader           OutcomeUnknown
"""

import asyncio
from collections import deque

from swarmpy.errors import NotLeader, OutcomeUnknown
from swarmpy.raft.settings import RaftSettings
from swarmpy.raft.storage.commands import as_entries
from swarmpy.raft.storage.full_disk import FullDisk, is_out_of_space
from swarmpy.raft.storage.log import RaftLog

type _Proposal = tuple[bytes, asyncio.Future[int]]
"""A command and the future that resolves when it is applied."""


class Proposals:
    """Every proposal completes: it is applied, rejected, or fails with an unknown outcome."""

    def __init__(self, log: RaftLog, full_disk: FullDisk, settings: RaftSettings) -> None:
        self.paused = False
        """Set during a leadership transfer, to stop new entries from being appended."""
        self._loop = asyncio.get_running_loop()
        self._log = log
        self._full_disk = full_disk
        self._settings = settings
        self._queue: deque[_Proposal] = deque()
        self._appended: dict[int, asyncio.Future[int]] = {}
        self._capacity_waiters: list[asyncio.Future[None]] = []
        self._last_group = 0
        """The number of commands in the last appended group."""

    @property
    def is_full(self) -> bool:
        """Whether the limit of pending proposals is reached."""
        return len(self._queue) + len(self._appended) >= self._settings.proposals_waiting

    def wait_for_capacity(self) -> asyncio.Future[None]:
        """Return a future that resolves when there may be capacity. Check `is_full` again then."""
        waiter: asyncio.Future[None] = self._loop.create_future()
        self._capacity_waiters.append(waiter)
        return waiter

    @property
    def has_more(self) -> bool:
        """Whether the next step has proposals to append."""
        return bool(self._queue) and not self.paused

    @property
    def is_unbatched(self) -> bool:
        """Whether waiting for a batch is unlikely to help: one command is queued, none is in
        flight, and the last group had at most one.
        """
        return len(self._queue) == 1 and not self._appended and self._last_group <= 1

    @property
    def next_group_bytes(self) -> int:
        """The size of the group that `append_group` would write."""
        size = 0
        for command, _ in self._queue:
            size += len(command)
            if size >= self._settings.group_bytes:
                break
        return size

    def add(self, command: bytes) -> asyncio.Future[int]:
        """Queue a command for the next step. The future resolves to its index once applied."""
        applied: asyncio.Future[int] = asyncio.Future(loop=self._loop)
        self._queue.append((command, applied))
        return applied

    def append_group(self, term: int) -> None:
        """Append and write the queued proposals, up to `group_bytes`.

        If the disk is full, the group is removed from the log and rejected, which is safe because
        none of it has been sent. Raises OSError, also for a full disk.
        """
        if self.paused or not self._queue:
            return
        first_index = self._log.last_index + 1
        commands, waiting = zip(*self._take_group(), strict=True)
        self._last_group = len(commands)
        self._log.extend(as_entries(commands, first_index, term))
        self._appended.update(enumerate(waiting, first_index))
        try:
            self._log.write_out()
        except OSError as error:
            if not is_out_of_space(error):
                raise
            last_index = self._log.last_index
            self._log.discard_unwritten_from(first_index)
            for index in range(first_index, last_index + 1):
                _fail(self._appended.pop(index), self._full_disk.error())
            self._wake_capacity_waiters()
            raise

    def applied(self, first_index: int, last_index: int) -> None:
        """Resolve the proposals of entries that have been applied."""
        if self._appended:
            take = self._appended.pop
            for index in range(first_index, last_index + 1):
                waiting = take(index, None)
                if waiting is not None and not waiting.done():
                    waiting.set_result(index)
        if self._capacity_waiters:
            self._wake_capacity_waiters()

    def fail_all(self, leader_address: str) -> None:
        """Fail all pending proposals after losing leadership."""
        while self._queue:
            _fail(self._queue.popleft()[1], NotLeader.ask(leader_address))
        for waiting in self._appended.values():
            _fail(waiting, _outcome_unknown())
        self._appended.clear()
        self._wake_capacity_waiters()

    def _wake_capacity_waiters(self) -> None:
        for waiter in self._capacity_waiters:
            if not waiter.done():
                waiter.set_result(None)
        self._capacity_waiters.clear()

    def _take_group(self) -> list[_Proposal]:
        group: list[_Proposal] = []
        size = 0
        while self._queue and (not group or size < self._settings.group_bytes):
            group.append(self._queue.popleft())
            size += len(group[-1][0])
        return group


def _fail(waiting: asyncio.Future[int], error: Exception) -> None:
    if not waiting.done():
        waiting.set_exception(error)


def _outcome_unknown() -> OutcomeUnknown:
    return OutcomeUnknown(
        "the leader changed during this write; it may still be committed",
        remedy="check the current state before retrying",
    )
