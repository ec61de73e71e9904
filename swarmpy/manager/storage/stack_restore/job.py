"""Runs the restore of one stack. It follows from `Stack.restore`, so a new leader continues it."""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack, suppress
from copy import deepcopy
from dataclasses import dataclass
from functools import partial
from typing import Final

import structlog

from swarmpy.concurrency.task_group import cancel_and_wait, raising_first_error
from swarmpy.core.model.standby import wanted_storage
from swarmpy.core.storage.backups.repositories import find_repository
from swarmpy.core.storage.backups.snapshots import Snapshot
from swarmpy.core.storage.hostnames import restored_hostnames
from swarmpy.core.storage.volumes.archive import DOWNLOAD
from swarmpy.core.storage.volumes.hold import writers
from swarmpy.errors import Conflict, NotFound, SwarmPyError, TimedOut, Unavailable
from swarmpy.manager.brokers.storage import StorageBroker
from swarmpy.manager.brokers.transfer import TransferBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.deploy import deployment
from swarmpy.manager.kubernetes.permissions import acting_as
from swarmpy.manager.storage.backups.scheduler import LeaderBackups
from swarmpy.manager.storage.recovery.download import Download
from swarmpy.manager.storage.recovery.restores import (
    MAX_RETRY_S,
    RETRY_S,
    describe_snapshot,
    find_snapshot,
)
from swarmpy.manager.storage.stack_restore import transitions
from swarmpy.manager.storage.stack_restore.admission import is_committed
from swarmpy.manager.storage.stack_restore.permissions import require_permissions
from swarmpy.manager.storage.stack_restore.placement import choose_nodes
from swarmpy.manager.storage.stack_restore.revision import close_history, resolve_revision
from swarmpy.manager.storage.volumes.restored import record_restored
from swarmpy.pb.backups_pb2 import SnapshotSource
from swarmpy.pb.objects_pb2 import KubernetesAuthor, Node, Stack, Task, Volume
from swarmpy.pb.restore_points_pb2 import RESTORE_POINT_TRIGGER_RESTORE
from swarmpy.rpc.call_warnings import reported_to
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

log = structlog.get_logger()

DOWNLOADS_AT_ONCE: Final = 4
MAX_INTERRUPTIONS: Final = 5
"""Before the commit point. The delays add up to more than nodes need to find a new leader."""
_INTERRUPTIONS: Final = (Unavailable, TimedOut, Conflict)


@dataclass(frozen=True, slots=True)
class _Copy:
    """A staging copy, which lasts for one attempt."""

    volume: Volume
    """Its `restore` names the snapshot."""
    snapshot: Snapshot
    node: Node
    download: Download


class StackRestoreJob:
    """It is cancelled when `Stack.restore` goes."""

    def __init__(
        self,
        ctx: ManagerContext,
        transfers: TransferBroker,
        backups: LeaderBackups,
        storage: StorageBroker,
        stack: Stack,
    ) -> None:
        self._ctx = ctx
        self._transfers = transfers
        self._backups = backups
        self._storage = storage
        self._stack_id = stack.id
        self._id = stack.restore.id
        self._slots = asyncio.Semaphore(DOWNLOADS_AT_ONCE)

    async def run(self) -> None:
        """Work until the outcome is stored."""
        delay_s = RETRY_S
        while True:
            try:
                with reported_to(lambda _: None):  # the plan has reported the findings
                    await self._attempt()
            except SwarmPyError as error:
                log.warning("stack_restore_error", stack=self._stack_id, error=error.message)
                with suppress(SwarmPyError):
                    await self._write(partial(self._record_error, error))
            await self._ctx.clock.sleep(delay_s)
            delay_s = min(2 * delay_s, MAX_RETRY_S)

    async def _attempt(self) -> None:
        async with AsyncExitStack() as streams:
            copies = await self._open(streams)
            async with raising_first_error() as group:
                for copy in copies:
                    group.create_task(self._download(copy))
            if not is_committed(self._stack(self._ctx.store.view)):
                await self._stop_and_commit(copies)
            await self._replace_all(copies)
        await self._write(self._finish)

    async def _open(self, streams: AsyncExitStack) -> list[_Copy]:
        view = await self._ctx.read()
        stack = self._stack(view)
        rows = []
        for pending in transitions.pending_volumes(view, stack):
            row = deepcopy(view.volumes.get(pending.volume_id))
            row.restore.CopyFrom(transitions.as_volume_restore(stack.restore, pending))
            rows.append(row)
        nodes = choose_nodes(view, rows, self._ctx.now_ms)
        copies = []
        for row in rows:
            node = nodes[row.id]
            if node.id not in (*row.node_ids, *row.candidate_node_ids):
                row.storage = wanted_storage(row)  # there is no data to convert
            snapshot = await find_snapshot(self._ctx, row)
            opened = self._transfers.open(node.id, DOWNLOAD, row.id)
            stream = await streams.enter_async_context(opened)
            copies.append(_Copy(row, snapshot, node, Download(stream)))
        return copies

    async def _download(self, copy: _Copy) -> None:
        ctx = self._ctx
        repository = find_repository(ctx.store.view.repositories, copy.volume.restore.repository)
        # A prune would remove the files that restic is about to read.
        async with self._slots, self._backups.locks[repository.id].shared():
            found = copy.snapshot
            source = SnapshotSource(access=repository.access, snapshot_id=found.id, tags=found.tags)
            await copy.download.start(copy.volume, source, ctx.ids.new_id(), force=True)
            await copy.download.wait_until_staged()

    async def _stop_and_commit(self, copies: Sequence[_Copy]) -> None:
        """The loss of a copy ends the attempt while the restore can still be cancelled."""
        async with raising_first_error() as group:
            watchers = [group.create_task(one.download.raise_when_lost()) for one in copies]
            await self._write(partial(transitions.stop_workloads, now_ms=self._ctx.now_ms))
            await self._wait_until_stopped(transitions.own_tasks)
            await self._write(transitions.stop_other_tasks)
            await self._wait_until_stopped(_tasks_with_data)
            await self._save_current_data()
            await cancel_and_wait(watchers)
        await self._commit()

    async def _wait_until_stopped(self, find: Callable[[View, Stack], list[Task]]) -> None:
        def have_stopped(view: View) -> bool:
            tasks = find(view, self._stack(view))
            transitions.require_reachable(view, tasks)
            return not tasks

        await self._ctx.store.until(have_stopped, ("tasks", "nodes"))

    async def _save_current_data(self) -> None:
        view = self._ctx.store.view
        stack = self._stack(view)
        restore = stack.restore
        held_ids = {row.id for row in transitions.held_volumes(view, stack) if row.node_ids}
        if restore.no_backup or restore.undo_point_id or held_ids.issubset(restore.unsaved_ids):
            return
        try:
            point = await self._backups.points.create(
                stack.name, RESTORE_POINT_TRIGGER_RESTORE, hold_id=self._id
            )
        except SwarmPyError as error:
            error.message = f"the current data cannot be saved: {error.message}"
            error.remedy = "correct that, or add --no-backup to lose that data permanently"
            raise

        def record(tx: Transaction, current: Stack) -> None:
            with tx.stacks.edit(current.id) as edited:
                edited.restore.undo_point_id = point.id

        await self._write(record)

    async def _commit(self) -> None:
        """Commit with the permissions that the user has now."""
        ctx, broker = self._ctx, self._storage
        stack = self._stack(ctx.store.view)
        restore = stack.restore

        def commit(tx: Transaction) -> None:
            require_permissions(tx.view, stack, restore)
            transitions.commit(tx, self._stack(tx.view), ctx.now_ms)
            close_history(ctx, tx, stack)

        with acting_as(KubernetesAuthor(user=restore.user, groups=restore.groups), None):
            if restore.revision:
                intent = await resolve_revision(ctx, broker, stack, restore, commit)
                await deployment.commit(ctx, broker, intent)
            else:
                await ctx.write(commit)

    async def _replace_all(self, copies: Sequence[_Copy]) -> None:
        """One failure does not interrupt the others, which would have to be downloaded again."""
        errors: list[SwarmPyError] = []

        async def replace(copy: _Copy) -> None:
            try:
                identity = await copy.download.commit()
                await self._write(partial(self._record_replaced, copy, identity))
            except SwarmPyError as error:
                errors.append(error)

        async with raising_first_error() as group:
            for copy in copies:
                group.create_task(replace(copy))
        if errors:
            raise errors[0]

    def _record_replaced(self, copy: _Copy, identity: str, tx: Transaction, stack: Stack) -> None:
        with tx.stacks.edit(stack.id) as edited:
            [entry] = (one for one in edited.restore.volumes if one.volume_id == copy.volume.id)
            entry.node_id = copy.node.id
        with tx.volumes.edit(copy.volume.id) as volume:
            volume.storage = copy.volume.storage
            volume.task_hostnames.update(restored_hostnames(copy.snapshot.tags, stack.name))
            if volume.anonymous.empty:  # an empty one is deleted with its last task
                volume.anonymous.empty = entry.snapshot.is_empty
            row = deepcopy(volume)
        if stack.restore.source == stack.name:  # else its time says nothing about migrations
            row.restore.CopyFrom(copy.volume.restore)
        origin = describe_snapshot(copy.volume.restore)
        record_restored(self._ctx, tx, row, copy.node, identity, origin)

    def _finish(self, tx: Transaction, stack: Stack) -> None:
        if not transitions.pending_volumes(tx.view, stack):
            transitions.finish(self._ctx, tx, stack)

    def _record_error(self, error: SwarmPyError, tx: Transaction, stack: Stack) -> None:
        if not _is_retried(stack, error):
            transitions.finish(self._ctx, tx, stack, error)
            return
        with tx.stacks.edit(stack.id) as edited:
            edited.restore.failures += 1
            edited.restore.error = error.message
            edited.restore.remedy = error.remedy

    async def _write(self, change: Callable[[Transaction, Stack], None]) -> None:
        await self._ctx.write(lambda tx: change(tx, self._stack(tx.view)))

    def _stack(self, view: View) -> Stack:
        stack = view.stacks.find(self._stack_id)
        if stack is None or stack.restore.id != self._id:
            raise NotFound("the restore was cancelled")
        return stack


def _is_retried(stack: Stack, error: SwarmPyError) -> bool:
    if is_committed(stack):
        return True
    return isinstance(error, _INTERRUPTIONS) and stack.restore.failures < MAX_INTERRUPTIONS


def _tasks_with_data(view: View, stack: Stack) -> list[Task]:
    on_node = partial(view.tasks.by, "node_id")
    return [task for row in transitions.held_volumes(view, stack) for task in writers(row, on_node)]
