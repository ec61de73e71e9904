"""Has the nodes restore volumes from repositories.

The jobs follow from `Volume.restore`, so a new leader starts them again. An attempt downloads into
a staging copy under a hold, and then stops the tasks and commits the copy, as for an archive.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import structlog

from swarmpy.core.model.events import format_utc_time, node_display_name, volume_event
from swarmpy.core.model.node import is_down, is_ready
from swarmpy.core.model.standby import wanted_storage
from swarmpy.core.model.volumes import is_moving, is_per_node
from swarmpy.core.storage.backups.repositories import find_repository
from swarmpy.core.storage.backups.snapshots import SHORT_ID_LENGTH, Snapshot, volume_selector
from swarmpy.core.storage.hostnames import restored_hostnames
from swarmpy.core.storage.recovery.volume_restore import (
    NoSnapshot,
    choose_node,
    choose_snapshot,
    is_final,
    origin_stack,
)
from swarmpy.core.storage.volumes.archive import DOWNLOAD
from swarmpy.errors import AlreadyExists, InUse, NotFound, SwarmPyError, Unavailable, wire_name
from swarmpy.manager.auth.namespaces import Namespaces
from swarmpy.manager.brokers.transfer import TransferBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.storage.backups.listing import list_snapshots
from swarmpy.manager.storage.recovery.download import Download
from swarmpy.manager.storage.volumes.controllers import cluster_state
from swarmpy.manager.storage.volumes.holds import Hold, hold_volume
from swarmpy.manager.storage.volumes.restored import record_not_restored, record_restored
from swarmpy.pb.backups_pb2 import SnapshotSource, VolumeRestore
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

log = structlog.get_logger()

RETRY_S: Final = 2.0
MAX_RETRY_S: Final = 30.0


class RestoreJob:
    """One restore of a volume. It is cancelled when `Volume.restore` gets another id or goes."""

    def __init__(
        self, ctx: ManagerContext, transfers: TransferBroker, row: Volume, slots: asyncio.Semaphore
    ) -> None:
        self._ctx = ctx
        self._transfers = transfers
        self._volume_id, self._id = row.id, row.restore.id
        self._slots = slots
        self._snapshot: Snapshot | None = None

    async def run(self) -> None:
        """Work until the outcome is stored."""
        ctx, delay_s = self._ctx, RETRY_S
        while True:
            await ctx.store.until(self._can_begin, ("volumes", "nodes"))
            try:
                async with self._slots:
                    await self._attempt()
            except SwarmPyError as error:
                log.warning("volume_restore_error", volume=self._volume_id, error=error.message)
                with suppress(SwarmPyError):
                    await self._record_error(error)
            await ctx.clock.sleep(delay_s)
            delay_s = min(2 * delay_s, MAX_RETRY_S)

    def _can_begin(self, view: View) -> bool:
        """The hold may be a former leader's. A restored swarm's nodes have to connect first."""
        row = view.volumes.find(self._volume_id)
        if row is None or row.HasField("hold") or is_moving(row):
            return False
        is_connecting = any(not is_ready(node) and not is_down(node) for node in view.nodes)
        if row.restore.is_automatic and is_connecting:
            return False
        return any(map(is_ready, view.nodes))

    async def _attempt(self) -> None:
        ctx, row = self._ctx, self._row(self._ctx.store.view)
        access = find_repository(ctx.store.view.repositories, row.restore.repository).access
        snapshot = self._snapshot = self._snapshot or await self._find_snapshot(row)
        node = await ctx.write(self._claim_node)
        row = self._row(ctx.store.view)
        source = SnapshotSource(access=access, snapshot_id=snapshot.id, tags=snapshot.tags)
        only_on = node.id if is_per_node(row) else ""
        async with (
            self._transfers.open(node.id, DOWNLOAD, row.id) as stream,
            hold_volume(ctx, row.id, "restore", node_id=only_on, live=True) as hold,
        ):
            await self._transfer(row, node, source, Download(stream), hold)

    async def _find_snapshot(self, row: Volume) -> Snapshot:
        snapshot = await find_snapshot(self._ctx, row)

        def change(volume: Volume) -> None:
            volume.restore.snapshot_id, volume.restore.snapshot_at_ms = snapshot.id, snapshot.at_ms
            if volume.restore.created_volume and not volume.stack_id:
                owner = Namespaces(self._ctx.store.view).owner(volume.spec.name)
                volume.origin_stack = origin_stack(volume, snapshot, owner)

        await self._edit(change)
        return snapshot

    def _claim_node(self, tx: Transaction) -> Node:
        """Record the node, so that the other volumes of the same tasks follow."""
        view, row = tx.view, self._row(tx.view)
        is_chosen = row.restore.is_committing or row.restore.has_requested_node
        requested = view.nodes.find(row.restore.node_id) if is_chosen else None
        node = choose_node(row, requested, cluster_state(view, self._ctx.now_ms))
        with tx.volumes.edit(row.id) as volume:
            restore = volume.restore
            restore.is_committing &= restore.node_id == node.id
            restore.node_id, restore.hostname = node.id, node_display_name(node)
            has_data = any(key in view.nodes for key in (*row.node_ids, *row.candidate_node_ids))
            if not (has_data or restore.is_committing or is_per_node(row)):
                volume.storage = wanted_storage(row)
        return node

    async def _transfer(
        self, row: Volume, node: Node, source: SnapshotSource, download: Download, hold: Hold
    ) -> None:
        was_committing = row.restore.is_committing
        await download.start(row, source, hold.owner_id, force=row.restore.force or was_committing)
        await self._edit(_clear_error)
        # Tasks keep running on existing data, but none may fill an empty volume meanwhile.
        if not row.restore.force:
            await hold.stop_tasks()
        await download.wait_until_staged()
        await hold.stop_tasks()
        await hold.wait_until_stopped()
        await hold.check()
        await self._set_committing(row, is_committing=True)
        try:
            identity = await download.commit()
        except InUse, AlreadyExists:  # the node refuses before it changes anything
            await self._set_committing(row, is_committing=was_committing)
            raise
        await self._ctx.write(lambda tx: self._record_success(tx, node, source, identity))

    async def _set_committing(self, before: Volume, *, is_committing: bool) -> None:
        def change(volume: Volume) -> None:
            is_same = (volume.node_ids, volume.storage) == (before.node_ids, before.storage)
            if not (is_same or is_per_node(volume)):
                raise Unavailable(f"volume {volume.spec.name!r} has just changed its node")
            volume.restore.is_committing = is_committing

        await self._edit(change)

    def _record_success(
        self, tx: Transaction, node: Node, source: SnapshotSource, identity: str
    ) -> None:
        ctx, row = self._ctx, self._row(tx.view)
        restore = row.restore
        with tx.volumes.edit(row.id) as volume:
            _clear_error(volume)
            _finish(volume, ctx.now_ms)
            namespace = Namespaces(tx.view).of_object(row)
            volume.task_hostnames.update(restored_hostnames(source.tags, namespace))
            if restore.is_automatic:
                backup = volume.backup
                backup.snapshot_id, backup.repository = restore.snapshot_id, restore.repository
                backup.snapshot_at_ms = restore.snapshot_at_ms
        record_restored(ctx, tx, row, node, identity, describe_snapshot(restore))

    async def _record_error(self, error: SwarmPyError) -> None:
        """End the restore, or store the reason for a retry."""

        def decide(tx: Transaction) -> None:
            row = self._row(tx.view)
            with tx.volumes.edit(row.id) as volume:
                restore = volume.restore
                restore.failures += 1
                restore.error, restore.remedy = error.message, error.remedy
                restore.error_class = wire_name(
                    NotFound if isinstance(error, NoSnapshot) else type(error)
                )
                if not is_final(restore, error):
                    return
                if restore.is_automatic and not row.node_ids:  # no task had used it
                    volume.ClearField("restore")
                    return
                record_not_restored(tx.view, volume, error.message)
                _finish(volume, self._ctx.now_ms)
            event = volume_event(row, "VolumeRestoreFailed", error.message, warning=True)
            apply_actions(tx, [event], self._ctx.ids, self._ctx.now_ms)

        await self._ctx.write(decide)

    async def _edit(self, change: Callable[[Volume], None]) -> None:
        def decide(tx: Transaction) -> None:
            with tx.volumes.edit(self._row(tx.view).id) as volume:
                change(volume)

        await self._ctx.write(decide)

    def _row(self, view: View) -> Volume:
        row = view.volumes.find(self._volume_id)
        if row is None or row.removing or row.restore.id != self._id:
            raise NotFound("the restore was cancelled")
        return row


async def find_snapshot(
    ctx: ManagerContext, row: Volume, *, is_output: bool | None = False
) -> Snapshot:
    """Return the snapshot for `row.restore`. `is_output` is as in `choose_snapshot`.

    Raises as `choose_snapshot`, and StorageCorrupt if an unreadable one may be the right one.
    """
    restore = row.restore
    repository = find_repository(ctx.store.view.repositories, restore.repository)
    listing = await list_snapshots(ctx, repository, volume_selector(restore.source))
    # `swarmpy restore` has named the unreadable snapshots before it began an automatic restore.
    if not (restore.snapshot_id or restore.is_automatic):
        command = f"swarmpy volume snapshots {restore.source} --repository {repository.name}"
        listing.require_complete(f"choose one with --snapshot, from {command}")
    if restore.is_by_member:
        listing = listing.for_members(ctx.store.view, restore.namespace)
    return choose_snapshot(listing.snapshots, row, ctx.store.view.cluster.id, is_output=is_output)


def describe_snapshot(restore: VolumeRestore) -> str:
    return (
        f"snapshot {restore.snapshot_id[:SHORT_ID_LENGTH]} of "
        f"{format_utc_time(restore.snapshot_at_ms)} in {restore.repository}"
    )


def _clear_error(volume: Volume) -> None:
    volume.restore.error = volume.restore.remedy = volume.restore.error_class = ""


def _finish(volume: Volume, now_ms: int) -> None:
    volume.last_restore.CopyFrom(volume.restore)
    volume.last_restore.finished_at_ms = now_ms
    volume.ClearField("restore")
