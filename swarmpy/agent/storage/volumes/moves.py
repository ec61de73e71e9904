"""Serves this node's part of volume moves, as in core/storage/volumes/transfers.py."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final
from weakref import WeakValueDictionary

import structlog

from swarmpy.agent.images.lazy import PushedImages
from swarmpy.agent.tasks.dependencies import DependencyCache
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.model.standby import is_subvolume
from swarmpy.core.model.volumes import ANY_IDENTITY, data_kind, engine_name
from swarmpy.core.storage.volumes import transfers as kinds
from swarmpy.core.storage.volumes.identity import is_known
from swarmpy.core.storage.volumes.transfers import as_copy, incoming_copy
from swarmpy.errors import AlreadyExists, InUse, SwarmPyError, Unavailable
from swarmpy.interfaces import Clock, Runtime
from swarmpy.interfaces.transfer import Transfers, TransferStream
from swarmpy.interfaces.volume_data import CopyResult, Progress, Staging
from swarmpy.pb.dispatcher_pb2 import AssignmentSet
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.volume_move_pb2 import SyncProgress
from swarmpy.rpc.transfer_stream import in_background

log = structlog.get_logger()

PROGRESS_S: Final = 1.0
PULLING_S: Final = 30.0
UNUSED_WAIT_S: Final = 15.0
"""How long the final pass waits for containers that the managers no longer know to stop."""
UNUSED_POLL_S: Final = 0.25
CONFIRMED: Final = b"confirmed"
"""The source's last frame. In the final pass, it confirms that nothing had the volume mounted."""

Step = Callable[[bytes, Progress], Awaitable[SyncProgress | None]]
"""Takes the leader's request, and may return fields for the last frame."""


class VolumeMoveHandlers:
    """The handlers of a move's streams. They keep no state: the leader repeats a lost step."""

    def __init__(
        self,
        runtime: Runtime,
        transfers: Transfers,
        clock: Clock,
        images: PushedImages | None,
        inventory_due: asyncio.Event,
        dependencies: DependencyCache,
    ) -> None:
        self._dependencies = dependencies
        self._inventory_due = inventory_due
        self._runtime = runtime
        self._images = images
        self._transfers = transfers
        self._clock = clock
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        """By subject. A step that the leader has abandoned ends before the next one begins."""

    def register(self) -> None:
        self._transfers.serve(kinds.IMAGES, partial(self._serve, self._pull_images))
        self._transfers.serve(kinds.LOCATE, partial(self._serve, self._locate))
        self._transfers.serve(kinds.SYNC, partial(self._serve, self._sync))
        self._transfers.serve(kinds.UNUSED, partial(self._serve, self._confirm_unused))
        self._transfers.serve(kinds.COMMIT, partial(self._serve, self._commit))
        self._transfers.serve(kinds.CLEAN, partial(self._serve, self._clean))
        self._transfers.serve(kinds.SOURCE, self._serve_source)

    async def _serve(self, step: Step, stream: TransferStream, subject: str) -> None:
        """Run a step for the leader and report its progress. Cancel it if the leader is gone."""
        request = await stream.receive()
        if request is None:
            return
        progress, changed = SyncProgress(), asyncio.Event()

        def on_progress(totals: CopyResult) -> None:
            progress.data_bytes, progress.sent_bytes = totals.data_bytes, totals.sent_bytes
            changed.set()

        async def report() -> None:
            while True:
                await changed.wait()
                changed.clear()
                await stream.send(progress.SerializeToString())
                await self._clock.sleep(PROGRESS_S)

        async def watch_leader() -> None:
            await stream.receive()
            raise Unavailable("the leader has abandoned the transfer")

        try:
            async with self._locks.setdefault(subject, asyncio.Lock()), TaskGroup() as group:
                helpers = [group.create_task(report()), group.create_task(watch_leader())]
                progress.MergeFrom(await step(request, on_progress) or SyncProgress())
                for helper in helpers:
                    helper.cancel()
        except ExceptionGroup as errors:
            if all(isinstance(error, SwarmPyError) for error in errors.exceptions):
                raise errors.exceptions[0] from None
            raise
        progress.complete = True
        await stream.send(progress.SerializeToString())

    async def _pull_images(self, request: bytes, progress: Progress) -> None:
        first, *items = AssignmentSet.FromString(request).items
        cache = DependencyCache()
        cache.secrets = {item.secret.id: item.secret for item in items if item.HasField("secret")}
        cache.newest = {item.newest.id: item.newest for item in items if item.HasField("newest")}
        logins = (
            item.registry_credential for item in items if item.HasField("registry_credential")
        )
        cache.registries = {login.id: login for login in logins}

        async def keep_alive() -> None:  # pulls have their own time limits
            while True:
                await self._clock.sleep(PULLING_S)
                progress(CopyResult())

        async with in_background(keep_alive()):
            if self._images is not None:
                await self._images.provide(first.task, self._dependencies.node)
            await self._runtime.ensure_images(first.task, cache.for_task(first.task))

    async def _locate(self, request: bytes, _progress: Progress) -> SyncProgress:
        volume = Volume.FromString(request)
        return SyncProgress(
            identity=await self._identity(volume),
            location=await self._runtime.volume_data.location(volume),
        )

    async def _identity(self, volume: Volume) -> str:
        if data_kind(volume).is_host_path:
            return ANY_IDENTITY if await self._runtime.volume_data.location(volume) else ""
        return await self._runtime.volume_identity(engine_name(volume))

    async def _sync(self, request: bytes, progress: Progress) -> None:
        volume = Volume.FromString(request)
        data, move = self._runtime.volume_data, volume.move
        subject, volume = kinds.source_subject(volume), as_copy(volume, incoming_copy(volume))
        await self._refuse_existing(volume)
        async with self._transfers.open(move.source_node_id, kinds.SOURCE, subject) as source:
            totals = await data.sync_target(volume, kinds.staging_id(move.id), source, progress)
            if await source.receive() != CONFIRMED:
                raise Unavailable("the source node did not confirm the copy")
        await self._refuse_existing(volume)
        progress(totals)

    async def _refuse_existing(self, volume: Volume) -> None:
        if await self._runtime.volume_data.has_data(volume):
            name = volume.spec.name
            raise AlreadyExists(
                f"the target node already has data of volume {name!r}, which a move never "
                "overwrites",
                remedy="choose another node; or, if that data is outdated and can be lost, run "
                f"there: {kinds.removal_command(volume)}",
            )

    async def _confirm_unused(self, request: bytes, _progress: Progress) -> None:
        await self._require_unused(Volume.FromString(request), UNUSED_WAIT_S)

    async def _commit(self, request: bytes, _progress: Progress) -> SyncProgress:
        volume = Volume.FromString(request)
        copy, move_id = incoming_copy(volume), volume.move.id
        volume = as_copy(volume, copy)
        if copy.from_standby:
            await self._runtime.volume_snapshots.promote(volume, copy.snapshot_id, move_id)
        else:
            await self._runtime.volume_data.commit(volume, kinds.staging_id(move_id), replace=False)
        return SyncProgress(identity=await self._identity(volume))

    async def _clean(self, request: bytes, _progress: Progress) -> None:
        """Remove the one copy that the leader has listed, unless it has the volume's identity."""
        volume = Volume.FromString(request)
        [copy] = volume.copies
        await self._runtime.volume_data.discard(Staging(volume.id, kinds.staging_id(copy.move_id)))
        if not copy.has_volume:
            return
        found = await self._identity(volume)
        if is_known(found) and found == volume.identity:
            return
        expected = copy.identity if is_known(copy.identity) else ""
        if is_subvolume(volume):
            if found and expected not in {"", found}:
                return
            # The pool can also have the standby copy and diverged copies, which stay.
            snapshots, copy_id = self._runtime.volume_snapshots, kinds.staging_id(copy.move_id)
            await snapshots.demote(volume, copy_id)
            await snapshots.remove_diverged(volume.id, copy_id)
        elif found:
            volume.ClearField("identity")
            await self._runtime.remove_volume(volume, expected)
        self._inventory_due.set()
        log.info("volume_copy_removed", volume=volume.spec.name, id=volume.id)

    async def _serve_source(self, stream: TransferStream, subject: str) -> None:
        volume, is_final = kinds.parse_source_subject(subject)
        if is_final:
            await self._require_unused(volume, UNUSED_WAIT_S)
        await self._runtime.volume_data.sync_source(volume, stream)
        if is_final:
            await self._require_unused(volume, 0)
        await stream.send(CONFIRMED)

    async def _require_unused(self, volume: Volume, wait_s: float) -> None:
        deadline_s = self._clock.monotonic() + wait_s
        while await self._runtime.volume_data.in_use(volume):
            if self._clock.monotonic() >= deadline_s:
                name = engine_name(volume)
                raise InUse(
                    f"a container that is not one of its tasks uses volume {volume.spec.name!r}",
                    remedy=f"stop it on the source node; see docker ps --filter volume={name}",
                )
            await self._clock.sleep(UNUSED_POLL_S)
