"""Has a volume's node make one backup, and stores the outcome."""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from typing import Final
from weakref import WeakValueDictionary

import structlog

from swarmpy.concurrency.task_group import raising_first_error
from swarmpy.core.model.events import node_display_name, volume_event
from swarmpy.core.model.volumes import engine_name
from swarmpy.core.storage.backups import transfers as kinds
from swarmpy.core.storage.backups.repositories import is_scheduled_to
from swarmpy.core.storage.backups.schedule import busy_reason, record_attempt
from swarmpy.core.storage.backups.snapshots import (
    NAMESPACE_ID_TAG,
    NODE_TAG,
    Snapshot,
    sequence_tags,
    volume_snapshot,
    volume_tags,
)
from swarmpy.core.storage.backups.source import command_container, source_node, without_command
from swarmpy.core.storage.hostnames import hostname_tags
from swarmpy.errors import InUse, SwarmPyError, Unavailable
from swarmpy.manager.auth.namespaces import Namespaces
from swarmpy.manager.brokers.transfer import TransferBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.storage.backups.locks import RepositoryLock
from swarmpy.manager.storage.hostnames import Hostnames
from swarmpy.pb.backups_pb2 import BACKUP_PHASE_DONE, BackupProgress, Repository
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.pb.volume_archive_pb2 import BackupJob
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

log = structlog.get_logger()

BACKUPS_PER_NODE: Final = 2
type OnProgress = Callable[[BackupProgress], Awaitable[None]]


@dataclass(frozen=True, slots=True)
class BackupOptions:
    is_manual: bool = False
    on_progress: OnProgress | None = None
    hold_id: str = ""
    """A hold that does not prevent the backup."""
    capture_id: str = ""
    """For a member of a set: the capture whose copy is uploaded. Its time and tags follow."""
    captured_at_ms: int = 0
    tags: Mapping[str, str] = field(default_factory=dict)


class BackupAttempts:
    """Runs one backup per volume at a time. It takes no hold, so it delays no other operation."""

    def __init__(
        self, ctx: ManagerContext, transfers: TransferBroker, locks: Mapping[str, RepositoryLock]
    ) -> None:
        self._ctx = ctx
        self._transfers = transfers
        self._repository_locks = locks
        self._volume_locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._node_slots = defaultdict[str, asyncio.Semaphore](
            lambda: asyncio.Semaphore(BACKUPS_PER_NODE)
        )

    async def run(
        self, volume: Volume, repository: Repository, options: BackupOptions
    ) -> BackupProgress:
        """Back up a volume.

        Raises:
            InUse: a move, a restore or a removal has priority. This is not stored as a failure.
            SwarmPyError: why the backup failed.
        """
        async with self.volume_lock(volume):
            return await self.run_locked(volume, repository, options)

    async def run_locked(
        self, volume: Volume, repository: Repository, options: BackupOptions
    ) -> BackupProgress:
        """Like `run`, for a caller that holds the `volume_lock`."""
        started_ms = options.captured_at_ms or self._ctx.now_ms
        async with self.unless_overtaken([volume], repository, options.hold_id):
            try:
                outcome = await self._back_up(volume, repository, options)
            except SwarmPyError as error:
                _require_unchanged(self._ctx.store.view, volume, repository, options.hold_id)
                await self._record(volume, repository, error, started_ms)
                raise
        await self._record(volume, repository, outcome, started_ms)
        return outcome

    def volume_lock(self, volume: Volume) -> asyncio.Lock:
        """Take several in the order of their ids, and before any `node_slots`."""
        return self._volume_locks.setdefault(volume.id, asyncio.Lock())

    @asynccontextmanager
    async def node_slots(self, node_ids: Iterable[str]) -> AsyncIterator[None]:
        """Count the block as one backup on each of the nodes."""
        async with AsyncExitStack() as slots:
            for node_id in sorted(node_ids):
                await slots.enter_async_context(self._node_slots[node_id])
            yield

    @asynccontextmanager
    async def unless_overtaken(
        self, volumes: Collection[Volume], repository: Repository, hold_id: str
    ) -> AsyncIterator[None]:
        """Abort the block with InUse when a move, a restore or a removal needs a volume."""

        def check() -> None:
            for volume in volumes:
                _require_unchanged(self._ctx.store.view, volume, repository, hold_id)

        async def watch() -> None:
            async for _ in self._ctx.store.watch(("volumes", "repositories")):
                check()

        check()
        async with raising_first_error() as group:
            watching = group.create_task(watch())
            yield
            watching.cancel()

    async def _back_up(
        self, volume: Volume, repository: Repository, options: BackupOptions
    ) -> BackupProgress:
        store = self._ctx.store
        node = source_node(volume, nodes_of(store.view, volume))
        async with self._node_slots[node.id], self._repository_locks[repository.id].shared():
            _require_unchanged(store.view, volume, repository, options.hold_id)
            job = self._job(volume.id, repository.id, node, options)
            result = await self._transfer(node, job, options.on_progress)
        hostname, saved = node_display_name(node), result.snapshot
        snapshot = Snapshot(saved.id, saved.at_ms, job.tags, hostname)
        result.snapshot.CopyFrom(volume_snapshot(snapshot, repository.name))
        return result

    def _job(
        self, volume_id: str, repository_id: str, node: Node, options: BackupOptions
    ) -> BackupJob:
        view = self._ctx.store.view
        volume, repository = view.volumes.get(volume_id), view.repositories.get(repository_id)
        if options.capture_id:
            volume = without_command(volume)
        namespaces = Namespaces(view)
        namespace = namespaces.of_object(volume)
        tags = volume_tags(
            view.cluster.id, repository, namespace, volume, is_manual=options.is_manual
        )
        if (stack := namespaces.named(namespace)) is not None:
            tags[NAMESPACE_ID_TAG] = stack.id
        tags[NODE_TAG] = node.id
        tags |= sequence_tags(view.index, view.cluster.raft_log)
        tags |= hostname_tags(Hostnames(view).of_volume(volume))
        job = BackupJob(
            volume=volume,
            access=repository.access,
            tags={**tags, **options.tags},
            now_ms=options.captured_at_ms or self._ctx.now_ms,
            capture_id=options.capture_id,
        )
        if volume.spec.backup.HasField("command"):
            tasks = (
                task
                for task in view.tasks.by("node_id", node.id)
                if (service := view.services.find(task.service_id)) is not None
                and namespaces.of_object(service) == namespace
            )
            task, job.container = command_container(volume, tasks)
            job.task_id = task.id
        return job

    async def _transfer(
        self, node: Node, job: BackupJob, on_progress: OnProgress | None
    ) -> BackupProgress:
        try:
            async with self._transfers.open(node.id, kinds.BACKUP, job.volume.id) as stream:
                await stream.send(job.SerializeToString())
                while (frame := await stream.receive()) is not None:
                    progress = BackupProgress.FromString(frame)
                    if progress.phase == BACKUP_PHASE_DONE:
                        return progress
                    if on_progress is not None:
                        await on_progress(progress)
            raise Unavailable("the node ended the backup without a result")
        except SwarmPyError as error:
            error.message = f"the backup on {node_display_name(node)} failed: {error.message}"
            raise

    async def _record(
        self,
        volume: Volume,
        repository: Repository,
        outcome: BackupProgress | SwarmPyError,
        started_ms: int,
    ) -> None:
        """The status of a volume with a schedule describes only the schedule's repository."""
        ctx, name = self._ctx, volume.spec.name
        if isinstance(outcome, SwarmPyError):
            log.warning("volume_backup_failed", volume=name, error=outcome.message)
        else:
            log.info("volume_backed_up", volume=name, snapshot=outcome.snapshot.id)

        def decide(tx: Transaction) -> None:
            row = tx.view.volumes.find(volume.id)
            if row is None:
                return
            has_failed = isinstance(outcome, SwarmPyError)
            has_schedule = row.spec.HasField("backup")
            if is_scheduled_to(row, repository) if has_schedule else not has_failed:
                with tx.volumes.edit(row.id) as edited:
                    record_attempt(edited.backup, outcome, started_ms, ctx.now_ms)
            if isinstance(outcome, SwarmPyError):
                event = volume_event(row, "VolumeBackupFailed", outcome.message, warning=True)
            elif outcome.snapshot.is_manual or row.backup.error or not row.backup.snapshot_id:
                message = f"saved snapshot {outcome.snapshot.id[:8]} in {repository.name}"
                event = volume_event(row, "VolumeBackedUp", message)
            else:
                return  # routine backups would displace the other events
            apply_actions(tx, [event], ctx.ids, ctx.now_ms)

        await ctx.write(decide)


def nodes_of(view: View, volume: Volume) -> dict[str, Node]:
    return {node.id: node for node in map(view.nodes.find, volume.node_ids) if node is not None}


def _require_unchanged(view: View, volume: Volume, repository: Repository, hold_id: str) -> None:
    """Raise InUse if the data that a backup has set out to read may no longer be the volume's."""
    row = view.volumes.find(volume.id)
    reason = "it was removed" if row is None else busy_reason(row, hold_id)
    if row is not None and (row.node_ids, engine_name(row)) != (
        volume.node_ids,
        engine_name(volume),
    ):
        reason = reason or "it has changed its node or storage"
    if view.repositories.find(repository.id) is None:
        reason = f"repository {repository.name} was removed"
    if reason:
        raise InUse(
            f"cannot back up volume {volume.spec.name!r}: {reason}",
            remedy="repeat the command later; see swarmpy volume ls",
        )
