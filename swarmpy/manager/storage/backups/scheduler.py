"""Runs the backup schedule of each stack and volume, and the retention of each repository.

Everything follows from the stored `BackupStatus`, so a new leader repeats an interrupted backup.
"""

# ruff: noqa: PLC0415

import asyncio
from collections import defaultdict
from collections.abc import Callable, Coroutine, Iterator
from contextlib import suppress
from contextvars import Context
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, Final

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.model.clock_steps import CLOCK_STEPPED, SCHEDULE_CONTINUES
from swarmpy.core.model.events import volume_event
from swarmpy.core.storage.backups.repositories import repository_for
from swarmpy.core.storage.backups.schedule import (
    busy_reason,
    due_at_ms,
    has_future_time,
    planned_status,
)
from swarmpy.core.storage.backups.source import check_source
from swarmpy.errors import SwarmPyError
from swarmpy.manager.brokers.transfer import TransferBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.keyed_jobs import KeyedJob, run_keyed_jobs
from swarmpy.manager.storage.backups.attempt import BackupAttempts, BackupOptions, nodes_of
from swarmpy.manager.storage.backups.locks import RepositoryLock
from swarmpy.manager.storage.backups.retention import Retention
from swarmpy.manager.storage.users import stopped_backup_services
from swarmpy.pb.backups_pb2 import BackupStatus
from swarmpy.pb.objects_pb2 import Stack, Volume
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

if TYPE_CHECKING:
    from swarmpy.manager.storage.restore_points.points import RestorePoints


RETRY_S: Final = 1.0
RECONNECT_S: Final = 10.0
"""How long a new leader lets the agents connect before it starts a backup."""
MAX_WAIT_S: Final = 60.0
"""The wall clock can jump during a wait."""


class LeaderBackups:
    def __init__(self, ctx: ManagerContext, transfers: TransferBroker) -> None:
        self._ctx = ctx
        self._transfers = transfers
        self.locks = defaultdict[str, RepositoryLock](RepositoryLock)
        """By repository id. Whatever writes to a repository for this swarm holds its lock."""
        self.attempts = BackupAttempts(ctx, transfers, self.locks)
        self._not_before_s = ctx.clock.monotonic() + RECONNECT_S
        self._group: TaskGroup | None = None

    @cached_property
    def points(self) -> RestorePoints:
        from swarmpy.manager.storage.restore_points.points import RestorePoints

        return RestorePoints(self._ctx, self._transfers, self.attempts)

    async def run(self) -> None:
        store = self._ctx.store
        async with TaskGroup() as group:
            group.create_task(run_keyed_jobs(store, "volumes", self._schedules, "backup schedule"))
            group.create_task(run_keyed_jobs(store, "stacks", self._stacks, "restore points"))
            self._group = group
            try:
                await run_keyed_jobs(store, "repositories", self._retentions, "retention")
            finally:
                self._group = None

    def start[T](self, work: Callable[[], Coroutine[Any, Any, T]]) -> asyncio.Task[T]:
        """Start work of the leader that may outlast the call that needs it. Raises NotLeader."""
        if self._group is None:
            raise self._ctx.not_leader()
        return self._group.create_task(work(), context=Context())

    def _schedules(self) -> Iterator[KeyedJob]:
        for volume in self._ctx.store.view.volumes.by("has_backup", "yes"):
            key = (volume.id, volume.spec.HasField("backup"))
            yield key, partial(self._follow_schedule, volume.id)

    def _stacks(self) -> Iterator[KeyedJob]:
        for stack in self._ctx.store.view.stacks.by("has_backup", "yes"):
            if not stack.removing:
                yield (stack.id, stack.HasField("backup")), partial(self._follow_stack, stack.id)

    def _retentions(self) -> Iterator[KeyedJob]:
        for row in self._ctx.store.view.repositories:
            yield row.id, Retention(self._ctx, row.id, self.locks[row.id]).run

    async def _follow_stack(self, stack_id: str) -> None:
        while (stack := self._ctx.store.view.stacks.find(stack_id)) is not None:
            try:
                await self._step_stack(stack)
            except SwarmPyError:
                await self._ctx.clock.sleep(RETRY_S)

    async def _step_stack(self, stack: Stack) -> None:
        if await self.points.update_schedule(stack):
            return
        wait_s = self._wait_s(due_at_ms(stack.backup.policy, stack.backup_status))
        if wait_s is not None and wait_s <= 0:
            await self.points.create_scheduled(stack)
            return
        await self._wait(wait_s, lambda view: view.stacks.find(stack.id) != stack, ("stacks",))

    async def _follow_schedule(self, volume_id: str) -> None:
        while (volume := self._ctx.store.view.volumes.find(volume_id)) is not None:
            try:
                await self._step(volume)
            except SwarmPyError:  # a failed attempt is stored, and anything else is repeated
                await self._ctx.clock.sleep(RETRY_S)

    async def _step(self, volume: Volume) -> None:
        ctx, view = self._ctx, self._ctx.store.view
        if self._planned(view, volume) != volume.backup:
            await ctx.write(partial(self._update_status, volume.id))
            return
        is_waiting = busy_reason(volume) or _awaits_set(view, volume, ctx.now_ms)
        wait_s = self._wait_s(None if is_waiting else due_at_ms(volume.spec.backup, volume.backup))
        if wait_s is not None and wait_s <= 0:
            repository = repository_for(volume, view.repositories)
            await self.attempts.run(volume, repository, BackupOptions())
            return
        seen = _versions(view, volume.id)
        tables = ("volumes", "repositories", "nodes", "services", "stacks")
        await self._wait(wait_s, lambda now: _versions(now, volume.id) != seen, tables)

    def _wait_s(self, due_ms: int | None) -> float | None:
        if due_ms is None:
            return None
        least_s = self._not_before_s - self._ctx.clock.monotonic()
        return max((due_ms - self._ctx.now_ms) / 1000, round(least_s, 3))

    async def _wait(
        self, wait_s: float | None, has_changed: Callable[[View], bool], tables: tuple[str, ...]
    ) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(None if wait_s is None else min(wait_s, MAX_WAIT_S)):
                await self._ctx.store.until(has_changed, tables)

    def _planned(self, view: View, volume: Volume) -> BackupStatus:
        try:
            check_source(volume)
            repository_for(volume, view.repositories)
        except SwarmPyError as obstacle:
            return planned_status(volume, obstacle, self._ctx.now_ms)
        is_paused = bool(stopped_backup_services(view, volume))
        return planned_status(volume, None, self._ctx.now_ms, is_paused=is_paused)

    def _update_status(self, volume_id: str, tx: Transaction) -> None:
        row = tx.view.volumes.get(volume_id)
        status = self._planned(tx.view, row)
        with tx.volumes.edit(volume_id) as volume:
            volume.backup.CopyFrom(status)
            if not status.ListFields():
                volume.ClearField("backup")
        if has_future_time(row.backup, self._ctx.now_ms):
            message = f"backup: {SCHEDULE_CONTINUES}"
            event = volume_event(row, CLOCK_STEPPED, message, warning=True)
            apply_actions(tx, [event], self._ctx.ids, self._ctx.now_ms)
        if status.is_blocked and status.error != row.backup.error:
            event = volume_event(row, "VolumeBackupFailed", status.error, warning=True)
            apply_actions(tx, [event], self._ctx.ids, self._ctx.now_ms)


def _stack_of_member(view: View, volume: Volume) -> Stack | None:
    from swarmpy.manager.storage.restore_points.members import stack_of_member

    return stack_of_member(view, volume)


def _awaits_set(view: View, volume: Volume, now_ms: int) -> bool:
    from swarmpy.core.storage.restore_points.decisions import awaits_set

    stack = _stack_of_member(view, volume)
    return stack is not None and awaits_set(stack, volume, now_ms)


def _versions(view: View, volume_id: str) -> list[int]:
    """Return the versions of the rows that a volume's schedule depends on."""
    volume = view.volumes.find(volume_id)
    if volume is None:
        return []
    stack = _stack_of_member(view, volume) or Stack()
    rows: list[Any] = [volume, stack, *nodes_of(view, volume).values(), *view.repositories]
    return [len(stopped_backup_services(view, volume)), *(row.version for row in rows)]
