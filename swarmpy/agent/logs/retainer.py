"""Copies the logs of a task's containers before they are removed, and deletes them when due.

The container stays until its log is stored, so a daemon that is killed meanwhile starts the copy
again. Only the removal of a volume that it mounts and a restart within a pod wait for a stopped
container. They allow the copy `URGENT_S`, and the rest of the log is then recorded as missing.
"""

import asyncio
import errno
import shutil
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing, contextmanager, suppress
from pathlib import Path
from typing import Any, Final

import structlog

from swarmpy.agent.disk_pressure import RECOVERY_FACTOR
from swarmpy.agent.logs.containers import NoContainer, container_keys, read_batches
from swarmpy.agent.logs.directory import LogDirectory
from swarmpy.agent.logs.file_format import EncodedBlock, encode_block
from swarmpy.concurrency.steady_clock import SteadyClock
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.cluster.free_disk import MinFreeDisk
from swarmpy.core.container.logs.retention import origin_of
from swarmpy.errors import SwarmPyError, TaskRefused
from swarmpy.interfaces import Clock, Runtime
from swarmpy.pb.dispatcher_pb2 import LogOptions
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.retained_logs_pb2 import (
    LOG_GAP_REASON_SPACE,
    LOG_GAP_REASON_UNREAD,
    LogGap,
    LogGapReason,
    LogOrigin,
    LogOwners,
)
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING

log = structlog.get_logger()


PART_BYTES: Final = 4 << 20
"""A log is stored in files of about this compressed size, so that it can lose its oldest part."""
CONCURRENT_COPIES: Final = 2
COPY_TIMEOUT_S: Final = 600.0
URGENT_S: Final = 2.0
CHECK_INTERVAL_S: Final = 10.0
"""While there are files, the disk and their age are checked this often."""
REPORT_INTERVAL_S: Final = 30.0
"""While there are files, the leader is asked this often whether their owners still exist."""
EXPIRY_STEP_RATIO: Final = 0.005
"""Files expire in steps of this share of the retention time, because each step needs a listing."""


def spare_bytes(path: Path, min_free: MinFreeDisk) -> int:
    """Return the free space above the level at which disk pressure ends. Raises OSError."""
    usage = shutil.disk_usage(path)
    return usage.free - int(RECOVERY_FACTOR * min_free.bytes_of(usage.total))


class LogRetainer:
    """A node's retained logs. Logs are copied and deleted only while `run` lasts."""

    def __init__(self, directory: LogDirectory, runtime: Runtime, clock: Clock) -> None:
        self.directory = directory
        self._runtime = runtime
        self._clock = clock
        self._steady_clock = SteadyClock(clock)
        self._retention_s: float | None = None
        """None until a leader has sent it. Until then logs are retained, and none expires."""
        self._find_task: Callable[[str], Task | None] = lambda _task_id: None
        self._group: TaskGroup | None = None
        self._copies: dict[str, asyncio.Task[None]] = {}
        """By task id, also the finished ones."""
        self._slots = asyncio.Semaphore(CONCURRENT_COPIES)
        self._owner_ids: list[str] = []
        self._removed_owner_ids: set[str] = set()
        self._check_due, self._report_due = asyncio.Event(), asyncio.Event()
        self._writer = ThreadPoolExecutor(1, "log writer")
        self._readers = ThreadPoolExecutor(2, "log reader")

    async def run(self, find_task: Callable[[str], Task | None]) -> None:
        """Enforce the limits until cancelled. `find_task` returns a local task by its id."""
        self._find_task = find_task
        async with TaskGroup() as self._group:
            while True:
                self._check_due.clear()
                try:
                    await self._delete_due_files()
                except OSError as error:
                    log.warning("retained_logs_not_trimmed", error=str(error))
                with suppress(TimeoutError):
                    async with asyncio.timeout(CHECK_INTERVAL_S if self._owner_ids else None):
                        await self._check_due.wait()

    async def in_thread[T](self, work: Callable[..., T], *args: Any) -> T:
        """Run a step of a search. Searches have their own threads, so they delay nothing else."""
        return await asyncio.get_running_loop().run_in_executor(self._readers, work, *args)

    # --- the leader

    def set_retention(self, retention_s: float) -> None:
        """Apply the cluster setting."""
        if retention_s != self._retention_s:
            self._retention_s = retention_s
            self._check_due.set()
            self._report_due.set()

    async def next_owners(self) -> LogOwners:
        """Wait until the leader should be asked about the owners of the files, and return them."""
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(REPORT_INTERVAL_S if self._owner_ids else None):
                    await self._report_due.wait()
            self._report_due.clear()
            if self._owner_ids and self._retention_s is not None:
                return LogOwners(ids=self._owner_ids)

    def remove_owners(self, owner_ids: Collection[str]) -> None:
        """Delete the logs of owners that the leader has named as removed."""
        self._removed_owner_ids.update(owner_ids)
        self._check_due.set()

    async def _delete_due_files(self) -> None:
        removed, self._removed_owner_ids = self._removed_owner_ids, set()
        owner_ids = await self._write(self._apply_limits, removed)
        if owner_ids != self._owner_ids:
            self._owner_ids = owner_ids
            self._report_due.set()

    def _apply_limits(self, removed: Collection[str]) -> list[str]:
        """Delete what is due, and return the remaining owners."""
        directory, retention_s = self.directory, self._retention_s
        if retention_s == 0:
            removed = directory.owner_ids()
        if removed:
            directory.remove_owners(removed)
        expired_before_s = 0.0
        if retention_s and (now_s := self._steady_clock.expiry_time_s(retention_s)):
            expired_before_s = now_s - now_s % (retention_s * EXPIRY_STEP_RATIO) - retention_s
        directory.trim(int(expired_before_s * 1000))
        return directory.owner_ids()

    # --- copying

    async def retain(self, task_id: str) -> None:
        """Return once a task's logs are stored or given up. Cancelling does not end the copy."""
        if task_id not in self._copies:
            task = self._task_to_retain(task_id)
            if task is None:
                return
            assert self._group is not None, "tasks are found only while `run` lasts"
            self._copies[task_id] = self._group.create_task(self._copy_task(task))
        await asyncio.wait([self._copies[task_id]])

    async def retain_urgently(self, task_id: str) -> None:
        """Like `retain`, for a removal that something else waits for. The runtime calls it."""
        try:
            async with asyncio.timeout(URGENT_S):
                await self.retain(task_id)
        except TimeoutError:
            copy, task = self._copies.get(task_id), self._find_task(task_id)
            if copy is not None and task is not None and copy.cancel():
                self._record_gap(task, LOG_GAP_REASON_UNREAD)

    async def retain_earlier_run(self, task_id: str, container: str, until_ms: int) -> None:
        """Store a pod container's lines up to a time, because a restart is about to remove them."""
        task = self._task_to_retain(task_id)
        if task is None:
            return
        origin = origin_of(task, container)
        origin.is_earlier_run = True
        with self._recording_failure(task):
            async with asyncio.timeout(URGENT_S):
                await self._copy_container(origin, until_ms)

    def forget(self, task_id: str) -> None:
        """Drop the record of a task that has left the node."""
        self._copies.pop(task_id, None)

    def _task_to_retain(self, task_id: str) -> Task | None:
        task = self._find_task(task_id)
        if task is None or not task.log_owner_id or self._retention_s == 0:
            return None
        return task

    async def _copy_task(self, task: Task) -> None:
        with self._recording_failure(task):
            async with self._slots, asyncio.timeout(COPY_TIMEOUT_S):
                for container in container_keys(task):
                    await self._copy_container(origin_of(task, container))

    @contextmanager
    def _recording_failure(self, task: Task) -> Iterator[None]:
        """Record a failed or timed-out copy as a gap, so that the removal continues."""
        try:
            yield
        except (SwarmPyError, OSError) as error:
            log.warning("logs_not_retained", task=task.id, error=str(error))
            is_full = isinstance(error, OSError) and error.errno == errno.ENOSPC
            self._record_gap(task, LOG_GAP_REASON_SPACE if is_full else LOG_GAP_REASON_UNREAD)
        finally:
            self._check_due.set()

    async def _copy_container(self, origin: LogOrigin, until_ms: int = 0) -> None:
        options = LogOptions(
            tail=-1, stdout=True, stderr=True, container=origin.container, until_ms=until_ms
        )
        blocks: list[EncodedBlock] = []
        part = 0
        with suppress(NoContainer, TaskRefused):  # the latter: its log driver cannot be read
            async with aclosing(read_batches(self._runtime, origin.task_id, options)) as batches:
                async for lines in batches:
                    if not await self._write(self.directory.has_space):
                        raise OSError(errno.ENOSPC, "the disk is nearly full")
                    blocks.append(await self._write(encode_block, lines))
                    if sum(len(block.data) for block in blocks) >= PART_BYTES:
                        await self._store(origin, part, blocks)
                        blocks, part = [], part + 1
        if blocks:
            await self._store(origin, part, blocks)

    async def _store(self, origin: LogOrigin, part: int, blocks: list[EncodedBlock]) -> None:
        await self._write(self.directory.write, origin, part, blocks, self._now_ms())

    def _record_gap(self, task: Task, reason: LogGapReason.ValueType) -> None:
        """Queue the write without waiting for it, because the disk may be the cause."""
        has_ended = task.status.state > TASK_STATE_RUNNING
        gap = LogGap(
            workload=origin_of(task).workload,
            reason=reason,
            first_ms=task.created_at_ms,
            last_ms=task.status.since_ms if has_ended else self._now_ms(),
        )
        self._writer.submit(self.directory.add_gaps, task.log_owner_id, [gap])
        self._check_due.set()

    async def _write[T](self, work: Callable[..., T], *args: Any) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._writer, work, *args)

    def _now_ms(self) -> int:
        return int(self._clock.now() * 1000)
