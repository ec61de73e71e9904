"""Pending proposals. All that are queued before a step are appended to the log as one group.

propose ──> queued ──(step)──> appended ──(durable on a majority, applied here)──> index
              │                   │
              └─ leadership lost: └─ leadership lost:
                 NotLeader           OutcomeUnknown
"""

from __future__ import annotations

import asyncio
from collections import deque
from typing import TypeAlias

from swarmpy.errors import NotLeader, OutcomeUnknown
from swarmpy.raft.settings import RaftSettings
from swarmpy.raft.storage.commands import numbered
from swarmpy.raft.storage.full_disk import FullDisk, is_out_of_space
from swarmpy.raft.storage.log import RaftLog

_Proposal: TypeAlias = tuple[bytes, asyncio.Future[int]]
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
        self._want_room: list[asyncio.Future[None]] = []
        self._last_group = 0
        """The number of commands in the last appended group."""

    @property
    def are_full(self) -> bool:
        """Whether the limit of pending proposals is reached."""
        return len(self._queue) + len(self._appended) >= self._settings.proposals_waiting

    def room(self) -> asyncio.Future[None]:
        """Return a future that resolves when there may be capacity. Check `is_full` again then."""
        room: asyncio.Future[None] = self._loop.create_future()
        self._want_room.append(room)
        return room

    @property
    def has_more(self) -> bool:
        """Whether the next step has proposals to append."""
        return bool(self._queue) and not self.paused

    @property
    def is_lone(self) -> bool:
        """Whether waiting for a batch is unlikely to help: one command is queued, none is in
        flight, and the last group had at most one.
        """
        return len(self._queue) == 1 and not self._appended and self._last_group <= 1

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
        self._log.extend(numbered(commands, first_index, term))
        self._appended.update(enumerate(waiting, first_index))
        try:
            self._log.write_out()
        except OSError as error:
            if not is_out_of_space(error):
                raise
            last_index = self._log.last_index
            self._log.take_back_from(first_index)
            for index in range(first_index, last_index + 1):
                _fail(self._appended.pop(index), self._full_disk.error())
            self._tell_room()
            raise

    def applied(self, first_index: int, last_index: int) -> None:
        """Resolve the proposals of entries that have been applied."""
        if self._appended:
            take = self._appended.pop
            for index in range(first_index, last_index + 1):
                waiting = take(index, None)
                if waiting is not None and not waiting.done():
                    waiting.set_result(index)
        if self._want_room:
            self._tell_room()

    def fail_all(self, leader_address: str) -> None:
        """Fail all pending proposals after losing leadership."""
        while self._queue:
            _fail(self._queue.popleft()[1], NotLeader.ask(leader_address))
        for waiting in self._appended.values():
            _fail(waiting, _outcome_unknown())
        self._appended.clear()
        self._tell_room()

    def _tell_room(self) -> None:
        for room in self._want_room:
            if not room.done():
                room.set_result(None)
        self._want_room.clear()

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
