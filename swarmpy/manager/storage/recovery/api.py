"""Handlers that start and cancel restores from repositories, and download from snapshots."""

import asyncio
import re
from collections.abc import Callable, Iterator
from contextlib import aclosing, contextmanager
from typing import Final

from swarmpy.concurrency.task_group import cancel_and_wait, raising_first_error
from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.core.findings.catalogue.protection import RESTORED_TO_DEFAULT_NAMESPACE
from swarmpy.core.model.service import NO_STACK
from swarmpy.core.storage.backups.files import normalized_path
from swarmpy.core.storage.backups.repositories import repository_to_read
from swarmpy.core.storage.backups.snapshots import OUTPUT_FILE, Snapshot, volume_snapshot
from swarmpy.core.storage.volumes.hold import check_available
from swarmpy.core.validation.volumes import validate_volume
from swarmpy.errors import InUse, InvalidInput, NotFound, WrongState
from swarmpy.manager.api.lookup import assign_namespace, caller_may, find_node
from swarmpy.manager.api.volumes import find_volume
from swarmpy.manager.auth.namespaces import Namespaces
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.leader import LeaderState
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.manager.server import Send
from swarmpy.manager.storage.backups.api import not_retried, snapshot_source
from swarmpy.manager.storage.volumes.archives import stall_timeout
from swarmpy.manager.storage.volumes.controllers import cluster_state
from swarmpy.manager.storage.volumes.restored import record_not_restored
from swarmpy.pb.backups_pb2 import (
    BackupOutputChunk,
    CancelVolumeRestoreRequest,
    DownloadBackupOutputRequest,
    Repository,
    RestoreSnapshotRequest,
    VolumeRestore,
)
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED, VolumeSpec
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

MAX_TIME_MS: Final = 253_402_300_799_000
"""The end of the year 9999."""
LOOKUP_S: Final = 20.0
"""If a repository takes longer to list its snapshots, the restore starts without that check."""
CONCURRENT_DOWNLOADS: Final = 2
"""Each download is a restic process on the leader."""


class VolumeRestores:
    def __init__(self, ctx: ManagerContext, leader_state: Callable[[], LeaderState]) -> None:
        self._ctx = ctx
        self._leader_state = leader_state
        self._downloads = asyncio.Semaphore(CONCURRENT_DOWNLOADS)

    async def download_backup_output(
        self, request: DownloadBackupOutputRequest, send: Send
    ) -> None:
        """Read from the snapshot that a restore would choose. It needs no other node."""
        from swarmpy.manager.storage.recovery.restores import find_snapshot  # noqa: PLC0415  seldom used
        from swarmpy.manager.storage.recovery.snapshot_files import SnapshotFiles  # noqa: PLC0415  seldom used

        _validate(request)
        path = normalized_path(request.files.path)
        wants_output = not request.HasField("files")
        is_output = True if wants_output else None  # every kind of snapshot has files
        view, engine = await self._ctx.read(), self._ctx.backup_engine()
        source, namespace = snapshot_source(view, request.volume, by_time=not request.snapshot_id)
        repository = repository_to_read(source, view.repositories, request.repository)
        wanted = Volume(restore=_selection(view, request, repository, source, namespace))
        # A prune would remove the files that restic is about to read.
        async with self._downloads, self._leader_state().backups.locks[repository.id].shared():
            with not_retried(), _as_plain_not_found():
                snapshot = await find_snapshot(self._ctx, wanted, is_output=is_output)
                files = SnapshotFiles(engine, repository.access, snapshot)
                if wants_output:
                    chunks = files.content(OUTPUT_FILE)
                elif request.files.list:
                    chunks = files.listing(path)
                else:
                    chunks = files.download(path)
                async with aclosing(chunks):
                    async for chunk in chunks:
                        async with stall_timeout():
                            await send(chunk)
        await send(BackupOutputChunk(snapshot=volume_snapshot(snapshot, repository.name)))

    async def restore_snapshot(self, request: RestoreSnapshotRequest) -> Volume:
        """Start a restore, which the leader continues. The result has it in `restore`.

        It replaces one that is waiting for its next attempt.

        Raises:
            InUse: the volume has a backup, a restore or a move in progress.
            WrongState, Ambiguous, CannotBePlaced: there is no node to restore it on.
        """
        from swarmpy.core.storage.recovery.volume_restore import choose_node  # noqa: PLC0415  seldom used

        _validate(request)
        ctx = self._ctx

        def decide(tx: Transaction) -> Volume:
            view = tx.view
            source, namespace = snapshot_source(
                view, request.volume, by_time=not request.snapshot_id
            )
            repository = repository_to_read(source, view.repositories, request.repository)
            row = self._target(tx, request)
            check_available(row, replaces_restore=bool(row.restore.error))
            restore = _selection(view, request, repository, source, namespace)
            restore.id, restore.force = ctx.ids.new_id(), request.force
            restore.has_requested_node = bool(request.node)
            is_still_new = row.restore.created_volume and not row.restore.is_committing
            restore.created_volume = row.id not in view.volumes or is_still_new
            with tx.volumes.edit(row.id) as volume:
                volume.restore.CopyFrom(restore)
                requested = find_node(view, request.node) if request.node else None
                node = choose_node(volume, requested, cluster_state(view, ctx.now_ms))
                volume.restore.node_id = node.id
                return volume

        if request.into and (planned := await ctx.dry_run(decide)).restore.created_volume:
            await self._require_snapshot(planned)
        return await ctx.write(decide)

    async def _require_snapshot(self, row: Volume) -> None:
        """Raise the error that a restore would begin with, before its volume is created."""
        from swarmpy.manager.storage.recovery.restores import find_snapshot  # noqa: PLC0415  seldom used

        async def look_up() -> None:
            with _as_plain_not_found():
                snapshot = await find_snapshot(self._ctx, row)
            _warn_if_in_default(self._ctx.store.view, row, snapshot)

        with not_retried():
            async with raising_first_error() as group:
                race = (
                    group.create_task(look_up()),
                    group.create_task(self._ctx.clock.sleep(LOOKUP_S)),
                )
                await asyncio.wait(race, return_when=asyncio.FIRST_COMPLETED)
                await cancel_and_wait(race)

    def _target(self, tx: Transaction, request: RestoreSnapshotRequest) -> Volume:
        if not request.into:
            try:
                return find_volume(tx.view, request.volume)
            except NotFound as error:
                remedy = f"deploy its stack first, or create it with --into {request.volume}"
                raise NotFound(error.message, remedy=remedy) from error
        if (row := volume_finder(tx.view)(request.into)) is not None:
            return row
        spec = VolumeSpec(name=request.into, scope=VOLUME_SCOPE_PINNED)
        validate_volume(spec)
        volume = Volume(id=self._ctx.ids.new_id(), spec=spec, has_sub_paths=True)
        assign_namespace(tx.view, [volume])
        return tx.volumes.create(volume)

    async def cancel_volume_restore(self, request: CancelVolumeRestoreRequest) -> Volume:
        """End a restore. The volume keeps the data that it has; one that it created is removed.

        Raises:
            WrongState: it has no restore.
            InUse: its node is replacing the data right now.
        """

        def decide(tx: Transaction) -> Volume:
            row = find_volume(tx.view, request.volume)
            name = row.spec.name
            if not row.HasField("restore"):
                raise WrongState(f"volume {name!r} is not being restored from a repository")
            if row.restore.is_committing and row.HasField("hold") and not row.hold.live:
                raise InUse(
                    f"the restore of volume {name!r} is replacing its data", remedy="wait for it"
                )
            with tx.volumes.edit(row.id) as volume:
                last = volume.last_restore
                last.CopyFrom(row.restore)
                last.error, last.remedy, last.error_class = "the restore was cancelled", "", ""
                last.finished_at_ms = self._ctx.now_ms
                if row.restore.created_volume:
                    record_not_restored(tx.view, volume, last.error)
                volume.ClearField("restore")
                return volume

        return await self._ctx.write(decide)


def _warn_if_in_default(view: View, row: Volume, snapshot: Snapshot) -> None:
    """Warn if a new volume puts the data of another namespace in the default one."""
    from swarmpy.core.storage.recovery.volume_restore import origin_stack  # noqa: PLC0415  seldom used

    name, source = row.spec.name, snapshot.tags.get("namespace", NO_STACK)
    has_namespace = row.stack_id or origin_stack(row, snapshot, Namespaces(view).owner(name))
    if source != NO_STACK and not has_namespace:
        warn(RESTORED_TO_DEFAULT_NAMESPACE(name, namespace=NO_STACK))


def _selection(
    view: View,
    request: RestoreSnapshotRequest | DownloadBackupOutputRequest,
    repository: Repository,
    source: Volume,
    namespace: str,
) -> VolumeRestore:
    """Return the fields of a restore that choose its snapshot."""
    return VolumeRestore(
        repository=repository.name,
        owner_id=repository.owner_id,
        namespace=namespace,
        source=source.spec.name,
        source_id=source.id,
        snapshot_id=request.snapshot_id,
        not_after_ms=request.not_after_ms,
        is_by_member=not caller_may(view, EVERYTHING),
    )


@contextmanager
def _as_plain_not_found() -> Iterator[None]:
    """Clients do not know the subclass NoSnapshot."""
    try:
        yield
    except NotFound as error:
        raise NotFound(error.message, remedy=error.remedy) from error


def _validate(request: RestoreSnapshotRequest | DownloadBackupOutputRequest) -> None:
    if request.snapshot_id and request.not_after_ms:
        raise InvalidInput("a restore takes a time or a snapshot id, not both")
    if not 0 <= request.not_after_ms <= MAX_TIME_MS:
        raise InvalidInput("the time of the snapshot is out of range")
    if not re.fullmatch(r"[0-9a-f]{0,64}", request.snapshot_id):
        raise InvalidInput(
            f"invalid snapshot id {request.snapshot_id[:80]!r}: expected hexadecimal digits",
            remedy="see swarmpy volume snapshots",
        )
