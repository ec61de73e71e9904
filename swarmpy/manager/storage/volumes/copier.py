"""Has the nodes do the work of volume moves: copy, commit, and remove obsolete copies.

The jobs follow from the stored volumes. A job is cancelled when its phase ends, and a new leader
starts the same jobs again. Only the controller changes a move's phase, except for a failure.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

import structlog

from swarmpy.core.model.events import task_name, volume_event
from swarmpy.core.model.task import is_running
from swarmpy.core.model.volumes import ANY_IDENTITY, data_kind, is_before_switch
from swarmpy.core.storage.volumes import transfers as kinds
from swarmpy.core.storage.volumes.copies import is_authoritative, may_remove
from swarmpy.core.storage.volumes.hold import writers
from swarmpy.core.storage.volumes.identity import is_known, mismatch
from swarmpy.core.storage.volumes.move import fail
from swarmpy.core.storage.volumes.move_plan import existing_data
from swarmpy.core.storage.volumes.transfers import as_copy, incoming_copy
from swarmpy.errors import (
    AlreadyExists,
    CannotBePlaced,
    Conflict,
    StorageCorrupt,
    StorageFull,
    SwarmPyError,
    TaskRefused,
    TimedOut,
    Unavailable,
    WrongState,
)
from swarmpy.manager.brokers.transfer import TransferBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.dispatcher.assignments import image_assignments
from swarmpy.manager.keyed_jobs import KeyedJob, run_keyed_jobs
from swarmpy.manager.storage.standby.space import NO_LIMIT, pool_limits
from swarmpy.manager.storage.volumes.controllers import cluster_state, volumes_of
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.standby_pb2 import StandbySnapshot
from swarmpy.pb.volume_move_pb2 import (
    COPY_STATE_KEPT,
    COPY_STATE_OBSOLETE,
    MOVE_KIND_CONVERSION,
    MOVE_KIND_COPY,
    MOVE_PHASE_COMMITTING,
    MOVE_PHASE_COPYING,
    MOVE_PHASE_FENCING,
    MOVE_PHASE_STOPPING,
    SyncProgress,
    VolumeCopy,
    VolumeMove,
)
from swarmpy.rpc.transfer_stream import in_background
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

log = structlog.get_logger()

RETRY_S: Final = 2.0
MAX_CLEAN_RETRY_S: Final = 30.0
ROUND_PROGRESS_S: Final = 30.0
MAX_LIVE_PASSES: Final = 3
SMALL_PASS_BYTES: Final = 64 << 20
"""After a pass that sent less, few changes are left to copy while the tasks are stopped."""


class VolumeCopier:
    """Runs one job for each move with unfinished work, and one for each obsolete copy."""

    def __init__(self, ctx: ManagerContext, transfers: TransferBroker) -> None:
        self._ctx = ctx
        self._transfers = transfers

    async def run(self) -> None:
        await run_keyed_jobs(self._ctx.store, "volumes", self._all_jobs, "volume move")

    def _all_jobs(self) -> Iterator[KeyedJob]:
        for volume in self._ctx.store.view.volumes.by("has_copies", "yes"):
            yield from self._jobs(volume)

    def _jobs(self, volume: Volume) -> Iterator[KeyedJob]:
        move = volume.move
        has_work = is_before_switch(move) and move.phase != MOVE_PHASE_STOPPING
        if has_work and not move.phase_complete:
            yield (move.id, move.phase), _PhaseJob(self._ctx, self._transfers, move).run
        for copy in volume.copies:
            if copy.state == COPY_STATE_OBSOLETE:
                # A job waits for this exact record, so any change to it needs a new job.
                key = (volume.id, copy.SerializeToString(deterministic=True))
                yield key, partial(self._clean, volume, copy)

    async def _clean(self, volume: Volume, copy: VolumeCopy) -> None:
        """Have a node remove a copy, however long the node is away."""
        request = _request(as_copy(volume, copy))
        request.copies.append(copy)

        def forget(tx: Transaction) -> None:
            row = tx.view.volumes.find(volume.id)
            if row is not None and copy in row.copies:
                with tx.volumes.edit(row.id) as edited:
                    edited.copies.remove(copy)
                if request.copies[0].has_volume:
                    message = f"removed the obsolete copy on {copy.hostname}"
                    event = volume_event(row, "VolumeCopyRemoved", message)
                    apply_actions(tx, [event], self._ctx.ids, self._ctx.now_ms)

        def is_due(view: View) -> bool:
            row = view.volumes.find(volume.id)
            return row is not None and may_remove(row, copy, view.nodes.find)

        delay_s = RETRY_S
        while True:
            await self._ctx.store.until(is_due, ("nodes", "volumes"))
            # Through a shared engine, the node can have the volume's current data under that name.
            row = self._ctx.store.view.volumes.find(volume.id) or volume
            request.identity = "" if row.removing else row.identity
            # A leader of the first release ignores copies, and may have reattached it there.
            request.copies[0].has_volume &= not is_authoritative(row, copy)
            if data_kind(row).is_host_path:  # something else may have come to use the old copy
                request.copies[0].has_volume &= row.host_path.movable and not row.removing
            try:
                await self._transfers.run_step(copy.node_id, kinds.CLEAN, volume.id, request)
                await self._ctx.write(forget)
            except SwarmPyError as error:
                log.info("volume_copy_not_removed", volume=volume.spec.name, reason=error.message)
            else:
                return
            await self._ctx.clock.sleep(delay_s)
            delay_s = min(2 * delay_s, MAX_CLEAN_RETRY_S)


class _PhaseJob:
    """The work of one phase of a move, for one volume after the other."""

    def __init__(self, ctx: ManagerContext, transfers: TransferBroker, move: VolumeMove) -> None:
        self._ctx = ctx
        self._transfers = transfers
        self._move = move
        self._sent_bytes = move.sent_bytes
        self._data_bytes: dict[str, int] = {}
        """By volume id: the most that a pass has covered."""
        self._has_progressed = False

    async def run(self) -> None:
        """Work until the outcome is stored. The controller ends a move that only retries."""
        while True:
            self._has_progressed = False
            try:
                await self._work()
            except SwarmPyError as error:
                with suppress(SwarmPyError):
                    await self._record_error(error)
            else:
                with suppress(SwarmPyError):
                    await self._record(phase_complete=True)
                    return
            await self._ctx.clock.sleep(RETRY_S)

    async def _work(self) -> None:
        store, move = self._ctx.store, self._move
        if move.phase == MOVE_PHASE_FENCING:
            from swarmpy.core.storage.leases.decision import are_fenced  # noqa: PLC0415

            await store.until(lambda view: are_fenced(volumes_of(view, move)), ("volumes",))
            return
        await store.until(self._is_target_clean, ("volumes",))
        if move.phase == MOVE_PHASE_COPYING and move.kind != MOVE_KIND_CONVERSION:
            await self._pull_images()
        replicated = []
        for volume in volumes_of(store.view, move):
            if move.phase == MOVE_PHASE_COMMITTING:
                await self._commit(volume)
            elif await self._is_in_place(volume):
                continue
            elif incoming_copy(volume).from_standby:
                replicated.append(volume)
            else:
                await self._copy(volume)
        if replicated:
            is_live = move.phase == MOVE_PHASE_COPYING
            await (self._catch_up if is_live else self._last_round)(replicated)

    async def _copy(self, volume: Volume) -> None:
        for _ in range(MAX_LIVE_PASSES):
            is_small = await self._sync(volume) < SMALL_PASS_BYTES
            if is_small or not writers(volume, partial(self._ctx.store.view.tasks.by, "node_id")):
                break

    async def _catch_up(self, volumes: Sequence[Volume]) -> None:
        """Run rounds while the tasks run, so that little is left for the last one."""

        async def keep_alive() -> None:  # the node ends a round that stalls
            while True:
                await self._ctx.clock.sleep(ROUND_PROGRESS_S)
                self._has_progressed = True
                with suppress(SwarmPyError):
                    await self._record()

        async with in_background(keep_alive()):
            for _ in range(MAX_LIVE_PASSES):
                if (await self._round(volumes)).sent_bytes < SMALL_PASS_BYTES:
                    break

    async def _last_round(self, volumes: Sequence[Volume]) -> None:
        """Send the snapshot that the target will promote. No container may write after it."""
        await self._require_unused(volumes)
        chosen = VolumeCopy(snapshot_id=(await self._round(volumes)).id)
        await self._require_unused(volumes)
        for volume in volumes:
            await self._edit(volume, lambda row: incoming_copy(row).MergeFrom(chosen))

    async def _round(self, volumes: Sequence[Volume]) -> StandbySnapshot:
        from swarmpy.manager.storage.standby.rounds import run_round  # noqa: PLC0415

        snapshot = await run_round(self._ctx, self._transfers, volumes)
        self._sent_bytes += snapshot.sent_bytes
        return snapshot

    async def _require_unused(self, volumes: Sequence[Volume]) -> None:
        source_id = self._move.source_node_id
        for volume in volumes:
            await self._transfers.run_step(source_id, kinds.UNUSED, volume.id, _request(volume))

    async def _is_in_place(self, volume: Volume) -> bool:
        """Find out and record whether there is nothing to copy.

        Raises:
            WrongState: the source has lost the volume's data.
            AlreadyExists: the volume does not exist yet, and the target has one of its name.
        """
        move = self._move
        incoming = as_copy(volume, incoming_copy(volume))
        source, target = [
            await self._transfers.run_step(node_id, kinds.LOCATE, volume.id, _request(row, move))
            for node_id, row in ((move.source_node_id, volume), (move.target_node_id, incoming))
        ]
        expected = ANY_IDENTITY if data_kind(volume).is_host_path else volume.identity
        if problem := mismatch(expected, source.identity):
            raise WrongState(
                f"the data of volume {volume.spec.name!r} on {move.source_hostname} {problem}",
                remedy="first use swarmpy volume restore, or swarmpy volume reattach",
            )
        if target.identity and not source.identity:
            raise existing_data(volume, move.target_hostname)
        in_place = source.location == target.location

        def change(row: Volume) -> None:
            incoming_copy(row).in_place = in_place
            row.identity = row.identity if is_known(row.identity) else source.identity

        await self._edit(volume, change)
        return in_place

    async def _commit(self, volume: Volume) -> None:
        if incoming_copy(volume).in_place:
            return
        target_id = self._move.target_node_id
        try:
            result = await self._transfers.run_step(target_id, kinds.COMMIT, volume.id, volume)
        except AlreadyExists:  # what the target has is not a copy, and must not be removed as one
            await self._edit(volume, lambda row: incoming_copy(row).ClearField("has_volume"))
            raise
        committed = VolumeCopy(identity=result.identity)
        await self._edit(volume, lambda row: incoming_copy(row).MergeFrom(committed))

    async def _edit(self, volume: Volume, change: Callable[[Volume], None]) -> None:
        """Change a volume, unless the phase has ended in the meantime."""

        def decide(tx: Transaction) -> None:
            if any(row.id == volume.id for row in self._current(tx.view)):
                with tx.volumes.edit(volume.id) as row:
                    change(row)

        await self._ctx.write(decide)

    async def _pull_images(self) -> None:
        """Have the target pull the running tasks' images, so that it can start them at once."""
        view = self._ctx.store.view
        tasks = {
            (task.service_id, task.spec_version): task
            for volume in volumes_of(view, self._move)
            for task in writers(volume, partial(view.tasks.by, "node_id"))
            if is_running(task)
        }

        async def on_progress(progress: SyncProgress) -> None:
            if not progress.complete:
                with suppress(SwarmPyError):
                    await self._record()

        for task in tasks.values():
            request, target_id = image_assignments(task, view), self._move.target_node_id
            try:
                await self._transfers.run_step(
                    target_id, kinds.IMAGES, task.id, request, on_progress
                )
            except TaskRefused as error:
                raise CannotBePlaced(
                    f"it cannot run {task_name(task)}: {error.message}", remedy=error.remedy
                ) from error

    def _is_target_clean(self, view: View) -> bool:
        """Return whether the target has removed what earlier moves left there.

        What an earlier conversion keeps has another name, and is no obstacle.
        """
        return not any(
            copy.node_id == self._move.target_node_id
            and copy.move_id != self._move.id
            and not (copy.engine_name and copy.state == COPY_STATE_KEPT)
            for volume in volumes_of(view, self._move)
            for copy in volume.copies
        )

    async def _sync(self, volume: Volume) -> int:
        """Make one pass, and return the bytes that it sent."""
        before = self._sent_bytes

        async def on_progress(progress: SyncProgress) -> None:
            self._has_progressed = True
            self._sent_bytes = before + progress.sent_bytes
            covered = self._data_bytes.get(volume.id, 0)
            self._data_bytes[volume.id] = max(covered, progress.data_bytes)
            with suppress(SwarmPyError):
                await self._record()

        request = _request(volume, self._move)
        limits = pool_limits(self._ctx, self._ctx.store.view)
        request.standby.pool_limit_bytes = limits.get(volume.id, NO_LIMIT).limit_bytes
        request.copies.append(incoming_copy(volume))
        target_id = self._move.target_node_id
        await self._transfers.run_step(target_id, kinds.SYNC, volume.id, request, on_progress)
        return self._sent_bytes - before

    def _current(self, view: View) -> list[Volume]:
        """Return the move's volumes, or none if the phase has ended in the meantime."""
        return [row for row in volumes_of(view, self._move) if row.move.phase == self._move.phase]

    async def _record(self, *, phase_complete: bool = False) -> None:
        def decide(tx: Transaction) -> None:
            for row in self._current(tx.view):
                with tx.volumes.edit(row.id) as volume:
                    move = volume.move
                    move.phase_complete, move.error = phase_complete, ""
                    move.progressed_at_ms, move.sent_bytes = now_ms, self._sent_bytes
                    move.data_bytes = sum(self._data_bytes.values()) or move.data_bytes

        now_ms = self._ctx.now_ms
        await self._ctx.write(decide)

    def _has_fixed_pool(self) -> bool:
        return any(row.spec.standby.pool_bytes for row in self._current(self._ctx.store.view))

    async def _record_error(self, error: SwarmPyError) -> None:
        """Fail the move, or store the reason for a retry."""
        log.warning("volume_move_error", volumes=list(self._move.volume_names), error=error.message)
        if isinstance(error, StorageFull) and self._move.kind == MOVE_KIND_COPY:
            error = StorageFull(
                f"the target's disk is full ({error.message})",
                remedy="free space on the target or choose another node, then repeat the command",
            )
        elif isinstance(error, StorageFull) and self._has_fixed_pool():
            remedy = "increase standby.pool_size, or free space on the node"
            error = StorageFull(error.message, remedy=remedy)

        def decide(tx: Transaction) -> None:
            rows, ctx = self._current(tx.view), self._ctx
            if rows and not isinstance(error, Unavailable | TimedOut | StorageCorrupt | Conflict):
                actions = fail(rows, error, cluster_state(tx.view, ctx.now_ms))
                apply_actions(tx, actions, ctx.ids, ctx.now_ms)
                return
            for row in rows:
                with tx.volumes.edit(row.id) as volume:
                    volume.move.error = error.message
                    volume.move.interruptions += self._has_progressed

        await self._ctx.write(decide)


def _request(volume: Volume, move: VolumeMove | None = None) -> Volume:
    """Return what a node needs to know of a volume."""
    return Volume(
        id=volume.id,
        spec=volume.spec,
        binding=volume.binding,
        engine_name=volume.engine_name,
        storage=volume.storage,
        host_path=volume.host_path if data_kind(volume).is_host_path else None,
        move=move,
    )
