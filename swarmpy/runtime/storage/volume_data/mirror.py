"""Updates a copy of a volume on the volume's own node, with both sides of a move's passes."""

from __future__ import annotations

import asyncio
import errno
import os
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from threading import Event, Lock
from typing import Final

from swarmpy.core.cluster.free_disk import STORAGE_RESERVE
from swarmpy.errors import StorageFull, Unavailable
from swarmpy.interfaces import Clock
from swarmpy.interfaces.volume_data import Pause
from swarmpy.runtime.disk_space import RESERVE_BYTES, disk_space
from swarmpy.runtime.storage.volume_data import sync
from swarmpy.runtime.storage.volume_data.entry import Totals
from swarmpy.runtime.storage.volume_data.pipe import Pipe, run_blocking, run_with_pipe
from swarmpy.runtime.storage.volume_data.staging import StagingCopy, opened
from swarmpy.runtime.storage.volume_data.syscalls import SECTOR_BYTES
from swarmpy.runtime.storage.volume_data.tree_reader import walk
from swarmpy.task_group import raising_first_error

MAX_LIVE_PASSES: Final = 3
SHORT_PASS_S: Final = 3.0
"""After a pass that took less, another one would not shorten the pause."""
SPACE_CHECK_S: Final = 0.05
SMALL_FILE_BYTES: Final = 64 << 10


class Mirror:
    """One update. Methods raise OSError, and what `sync` raises."""

    def __init__(
        self, name: str, source: Path, copy: StagingCopy, clock: Clock, totals: Totals
    ) -> None:
        """`totals.path` names the file that an error is about."""
        self._name = name
        self._source = source
        self._copy = copy
        self._clock = clock
        self._totals = totals
        self._space_checked_at = clock.monotonic()

    async def update(self, paused: Pause) -> None:
        before = await asyncio.to_thread(self._source.stat)
        is_cancelled = Event()
        await run_blocking(lambda: self._require_room(is_cancelled), is_cancelled.set)
        for _ in range(MAX_LIVE_PASSES):
            started_at = self._clock.monotonic()
            await self._pass()
            if self._clock.monotonic() - started_at < SHORT_PASS_S:
                break
        async with paused():
            await self._pass()
        if not os.path.samestat(before, await asyncio.to_thread(self._source.stat)):
            raise Unavailable(f"the data of volume {self._name!r} was replaced during its copy")
        self._totals.path = b""
        await run_blocking(self._copy.flush)

    async def _pass(self) -> None:
        lock = Lock()
        sender, receiver = _Turn(lock, self._totals), _Turn(lock, self._totals)

        def send(pipe: Pipe) -> None:
            with closing(sender), opened(self._source) as root:
                sync.Source(root, pipe, self._clock, self._totals).run()

        def receive(pipe: Pipe) -> None:
            with closing(receiver):
                sync.read_hello(pipe)
                self._copy.receive(pipe, Totals(), self._check_space)
                sync.confirm(pipe)

        self._totals.entries = self._totals.data_bytes = 0
        forward, backward = asyncio.Queue[bytes](2), asyncio.Queue[bytes](2)
        async with raising_first_error() as group:
            group.create_task(run_with_pipe(_QueueStream(backward, forward), send, sender.waiting))
            group.create_task(
                run_with_pipe(_QueueStream(forward, backward), receive, receiver.waiting)
            )

    def _require_room(self, is_cancelled: Event) -> None:
        """Refuse a copy that would nearly fill the disk, or use its reserve."""
        tree = self._copy.tree
        present = allocated_bytes(tree, is_cancelled.is_set) if tree.exists() else 0
        needed = max(0, allocated_bytes(self._source, is_cancelled.is_set) - present)
        space = disk_space(str(tree.parent))
        threshold = STORAGE_RESERVE.bytes_of(space.total_bytes)
        reserve = threshold if space.free_bytes >= threshold else RESERVE_BYTES
        if space.free_bytes - needed < reserve:
            raise StorageFull(
                f"no room for a local copy of volume {self._name!r}: it needs {needed >> 20} MiB, "
                f"and {reserve >> 20} of the free {space.free_bytes >> 20} MiB must stay free"
            )

    def _check_space(self) -> None:
        if (now := self._clock.monotonic()) >= self._space_checked_at + SPACE_CHECK_S:
            self._space_checked_at = now
            if disk_space(str(self._copy.tree)).free_bytes < RESERVE_BYTES:
                raise OSError(errno.ENOSPC, f"less than {RESERVE_BYTES >> 20} MiB are free")


class _Turn:
    """Keeps the two threads of a pass from running at once while the files are small.

    They would otherwise hand over the GIL at every system call, which doubles the time. Large
    blocks are read and written without the GIL, so there the threads gain by running in parallel.
    """

    def __init__(self, lock: Lock, totals: Totals) -> None:
        self._lock = lock
        self._totals = totals
        self._is_held = False

    @contextmanager
    def waiting(self) -> Iterator[None]:
        self.close()
        yield
        if self._totals.data_bytes < self._totals.entries * SMALL_FILE_BYTES:
            self._is_held = self._lock.acquire()

    def close(self) -> None:
        if self._is_held:
            self._is_held = False
            self._lock.release()


class _QueueStream:
    """One end of a `TransferStream` within the process."""

    def __init__(self, incoming: asyncio.Queue[bytes], outgoing: asyncio.Queue[bytes]) -> None:
        self._incoming = incoming
        self._outgoing = outgoing

    async def send(self, data: bytes) -> None:
        await self._outgoing.put(data)

    async def receive(self) -> bytes | None:
        return await self._incoming.get() or None

    async def end(self) -> None:
        await self._outgoing.put(b"")


def allocated_bytes(directory: Path, is_cancelled: Callable[[], bool]) -> int:
    total = 0
    with opened(directory) as root, closing(walk(root, Totals())) as tree:
        for found in tree:
            if is_cancelled():
                break
            total += 0 if found.first_path else found.status.st_blocks * SECTOR_BYTES
    return total
