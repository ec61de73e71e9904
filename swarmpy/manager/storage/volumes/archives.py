"""Handlers that relay a volume's archive between a client and the volume's node.

Both hold the volume for the whole call, so a lost client or leader starts its tasks again. The
frames of the transfer streams are described in agent/storage/volumes/archives.py.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial

from swarmpy.core.findings.finding import sentence
from swarmpy.core.model.events import node_display_name, task_name
from swarmpy.core.model.references import task_spec
from swarmpy.core.model.volumes import ANY_IDENTITY, is_per_node, mounted_volumes
from swarmpy.core.storage.volumes.archive import EXPORT, IMPORT, RESTORE_PREFIX
from swarmpy.core.storage.volumes.archive_node import backup_node, restore_node
from swarmpy.core.storage.volumes.hold import writers
from swarmpy.errors import (
    InvalidInput,
    NotFound,
    OutcomeUnknown,
    SwarmPyError,
    TimedOut,
    Unavailable,
)
from swarmpy.interfaces.transfer import MAX_FRAME_BYTES, TransferStream
from swarmpy.manager.api.lookup import find_node
from swarmpy.manager.api.volumes import find_volume
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.leader import LeaderState
from swarmpy.manager.server import Send
from swarmpy.manager.storage.recovery.migrations import undated_data_warnings
from swarmpy.manager.storage.volumes.holds import Hold, hold_volume
from swarmpy.manager.storage.volumes.restored import record_restored
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.pb.volume_archive_pb2 import (
    VOLUME_ARCHIVE_PHASE_COPYING,
    VOLUME_ARCHIVE_PHASE_DONE,
    VOLUME_ARCHIVE_PHASE_FAILED,
    VOLUME_ARCHIVE_PHASE_STOPPING,
    BackupVolumeRequest,
    RestoreVolumeFrame,
    VolumeArchiveEvent,
    VolumeArchiveStart,
    VolumeArchiveSummary,
)
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

CLIENT_STALL_S = 300.0
"""A client that neither sends nor receives for this long must not keep the tasks stopped."""
UPLOAD_STOP_S = 5.0
"""How long a failed restore waits for the client to stop sending."""


class VolumeArchives:
    def __init__(self, ctx: ManagerContext, leader_state: Callable[[], LeaderState]) -> None:
        self._ctx = ctx
        self._leader_state = leader_state

    async def backup_volume(self, request: BackupVolumeRequest, send: Send) -> None:
        def choose(view: View, row: Volume) -> Node:
            return backup_node(row, _members(view), _requested(view, request.node))

        async with self._session(request.volume, "backup", choose, send) as session:
            await session.backup(live=request.live)
        await send(VolumeArchiveEvent(phase=VOLUME_ARCHIVE_PHASE_DONE, summary=session.summary))

    async def restore_volume(self, frames: AsyncIterator[RestoreVolumeFrame], send: Send) -> None:
        first = await anext(frames, RestoreVolumeFrame())
        upload = _Upload(frames)

        def choose(view: View, row: Volume) -> Node:
            requested, has_constraints = _requested(view, first.node), _has_constraints(view, row)
            return restore_node(row, _members(view), requested, has_constraints=has_constraints)

        try:
            async with self._session(first.volume, "restore", choose, send) as session:
                await session.restore(upload, force=first.force)
        except SwarmPyError:
            await upload.stop(send)
            raise
        await send(VolumeArchiveEvent(phase=VOLUME_ARCHIVE_PHASE_DONE, summary=session.summary))

    @asynccontextmanager
    async def _session(
        self, reference: str, purpose: str, choose: Callable[[View, Volume], Node], send: Send
    ) -> AsyncIterator[_Session]:
        """Hold a volume, without stopping its tasks yet, and open a stream to its node."""
        ctx = self._ctx
        view = await ctx.read()
        row = _find(view, reference)
        node = choose(view, row)
        only_on = node.id if is_per_node(row) else ""
        kind = EXPORT if purpose == "backup" else IMPORT
        async with (
            self._leader_state().transfers.open(node.id, kind, row.id) as stream,
            hold_volume(ctx, row.id, purpose, node_id=only_on, live=True) as hold,
        ):
            session = _Session(ctx, row, node, hold, stream, send)
            session.require_same_node(row)
            yield session


class _Upload:
    """The client's frames after the first."""

    def __init__(self, frames: AsyncIterator[RestoreVolumeFrame]) -> None:
        self._frames = frames
        self._is_running = False

    async def relay(self, stream: TransferStream, send: Send) -> int:
        """Ask for the archive, pass it on, and return its size."""
        await send(VolumeArchiveEvent(phase=VOLUME_ARCHIVE_PHASE_COPYING))
        self._is_running, size = True, 0
        while True:
            async with stall_timeout():
                frame = await self._next()
            if frame.cancel:
                raise InvalidInput("the client cancelled the restore")
            data = frame.data
            for offset in range(0, len(data), MAX_FRAME_BYTES):
                await stream.send(data[offset : offset + MAX_FRAME_BYTES])
            size += len(data)
            if frame.end:
                await stream.send(b"")
                return size

    async def stop(self, send: Send) -> None:
        """Wait until no frame is in flight: gRPC would replace the call's error with its own."""
        with suppress(SwarmPyError, TimeoutError):
            async with asyncio.timeout(UPLOAD_STOP_S):
                if self._is_running:
                    await send(VolumeArchiveEvent(phase=VOLUME_ARCHIVE_PHASE_FAILED))
                while self._is_running:
                    await self._next()

    async def _next(self) -> RestoreVolumeFrame:
        frame = await anext(self._frames, RestoreVolumeFrame(cancel=True))
        self._is_running = not (frame.end or frame.cancel)
        return frame


class _Session:
    """One backup or restore of a held volume."""

    def __init__(
        self,
        ctx: ManagerContext,
        row: Volume,
        node: Node,
        hold: Hold,
        stream: TransferStream,
        send: Send,
    ) -> None:
        self._ctx = ctx
        self._row = row
        self._node = node
        self._hold = hold
        self._stream = stream
        self._send = send
        self.summary = VolumeArchiveSummary(
            volume=row.spec.name, node_id=node.id, hostname=node_display_name(node)
        )

    async def backup(self, *, live: bool) -> None:
        await self._ask(VolumeArchiveStart(volume=self._row, live=live).SerializeToString())
        if not live:
            await self._stop_tasks()
        await self._send(VolumeArchiveEvent(phase=VOLUME_ARCHIVE_PHASE_COPYING))
        data = await self._ask(b"")
        while data:
            following = await self._receive()
            if not following:
                # The last frame has the checksum. Without it, an invalid copy cannot be restored.
                await self._hold.check()
            async with stall_timeout():
                await self._send(VolumeArchiveEvent(data=data))
            self.summary.archive_bytes += len(data)
            data = following
        self.summary.MergeFromString(await self._receive())

    async def restore(self, upload: _Upload, *, force: bool) -> None:
        staging_id = f"{RESTORE_PREFIX}{self._hold.owner_id}"
        start = VolumeArchiveStart(volume=self._row, force=force, staging_id=staging_id)
        await self._ask(start.SerializeToString())
        # Tasks keep running on existing data, but none may fill an empty volume meanwhile.
        stops_first = not force or self._node.id not in self._row.node_ids
        if stops_first:
            await self._stop_tasks()
        self.summary.archive_bytes = await upload.relay(self._stream, self._send)
        self.summary.MergeFromString(await self._receive())
        if not stops_first:
            await self._stop_tasks()
        await self._hold.check()
        try:
            identity = (await self._ask(b"")).decode() or ANY_IDENTITY
            await self._ctx.write(partial(self._record_restore, identity))
            self.summary.warnings.extend(
                map(sentence, undated_data_warnings(self._ctx.store.view, self._row, "archive"))
            )
        except Unavailable as error:
            raise OutcomeUnknown(
                f"the restore of volume {self._row.spec.name!r} was interrupted at its last step, "
                f"so the volume has either all old or all new data: {error.message}",
                remedy="repeat the command with --force, which replaces all of its data",
            ) from error

    def require_same_node(self, before: Volume) -> None:
        """Raise Unavailable if a bound volume has changed its node since it was chosen."""
        row = self._ctx.store.view.volumes.get(before.id)
        is_elsewhere = row.node_ids not in (before.node_ids, [self._node.id])
        if not is_per_node(row) and is_elsewhere:
            raise Unavailable(
                f"volume {row.spec.name!r} has just changed its node", remedy="repeat the command"
            )

    async def _stop_tasks(self) -> None:
        await self._hold.stop_tasks()
        self.require_same_node(self._row)
        view = self._ctx.store.view
        tasks = writers(view.volumes.get(self._row.id), partial(view.tasks.by, "node_id"))
        if names := sorted({task_name(task) for task in tasks}):
            self.summary.stopped_tasks[:] = names
            await self._send(VolumeArchiveEvent(phase=VOLUME_ARCHIVE_PHASE_STOPPING, tasks=names))
        await self._hold.wait_until_stopped()

    def _record_restore(self, identity: str, tx: Transaction) -> None:
        row = tx.view.volumes.get(self._row.id)
        self.require_same_node(self._row)
        record_restored(self._ctx, tx, row, self._node, identity, "an archive")

    async def _ask(self, frame: bytes) -> bytes:
        await self._stream.send(frame)
        return await self._receive()

    async def _receive(self) -> bytes:
        frame = await self._stream.receive()
        if frame is None:
            raise Unavailable(f"node {self.summary.hostname} ended the transfer early")
        return frame


@asynccontextmanager
async def stall_timeout() -> AsyncIterator[None]:
    try:
        async with asyncio.timeout(CLIENT_STALL_S):
            yield
    except TimeoutError:
        raise TimedOut(
            f"the client transferred no data for {CLIENT_STALL_S:g} s",
            remedy="check the program at the other end of the pipe, and repeat the command",
        ) from None


def _find(view: View, reference: str) -> Volume:
    try:
        return find_volume(view, reference)
    except NotFound as error:
        raise NotFound(
            error.message,
            remedy="see swarmpy volume ls; swarmpy volume create or stack deploy declares a volume",
        ) from error


def _members(view: View) -> dict[str, Node]:
    return {node.id: node for node in view.nodes}


def _requested(view: View, reference: str) -> Node | None:
    return find_node(view, reference) if reference else None


def _has_constraints(view: View, row: Volume) -> bool:
    specs = (task_spec(user) for user in (*view.services, *view.cron_jobs))
    name = row.made_like or row.spec.name
    return any(spec.placement.constraints for spec in specs if name in mounted_volumes(spec))
