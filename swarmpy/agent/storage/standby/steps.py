"""Runs the leader's steps on this node's pools, as in core/storage/standby/transfers.py."""

import asyncio
from collections.abc import Sequence
from contextlib import AsyncExitStack
from typing import Final
from weakref import WeakValueDictionary

import structlog

from swarmpy.agent.storage.leases.lazy import Leases
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.model.node import ENGINE_REMEDY
from swarmpy.core.model.volumes import engine_name
from swarmpy.core.storage.standby.transfers import SEND, parse_steps_subject, send_subject
from swarmpy.core.storage.volumes.identity import mismatch
from swarmpy.errors import (
    AlreadyExists,
    PermissionDenied,
    StorageCorrupt,
    SwarmPyError,
    TimedOut,
    Unavailable,
    WrongState,
)
from swarmpy.interfaces import Runtime
from swarmpy.interfaces.transfer import Transfers, TransferStream
from swarmpy.pb import standby_steps_pb2 as pb
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.standby_steps_pb2 import StandbyStep, StandbyStepResult

log = structlog.get_logger()

PAUSE_LIMIT_S: Final = 10.0
"""How long containers may be paused for the snapshots of several volumes."""
STALL_S: Final = 120.0
"""How long the source may send nothing."""


class StandbySteps:
    """The handlers of the streams. They keep nothing on disk: the leader repeats a lost step."""

    def __init__(
        self,
        runtime: Runtime,
        transfers: Transfers,
        inventory_due: asyncio.Event,
        leases: Leases | None,
    ) -> None:
        self._runtime = runtime
        self._transfers = transfers
        self._inventory_due = inventory_due
        self._leases = leases
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        """By volume id. A stream that the leader has abandoned ends before the next one begins."""
        self._offered: dict[str, tuple[Volume, str]] = {}
        """By volume id: the snapshot of the round in progress, which the standby may read."""

    async def serve_steps(self, stream: TransferStream, subject: str) -> None:
        """Run the leader's steps in order. A step is cancelled if the leader is gone."""
        volume_ids = sorted(set(parse_steps_subject(subject)))
        requests: asyncio.Queue[bytes] = asyncio.Queue(1)

        async def work() -> None:
            async with AsyncExitStack() as stack:
                for volume_id in volume_ids:
                    await stack.enter_async_context(
                        self._locks.setdefault(volume_id, asyncio.Lock())
                    )
                    stack.callback(self._offered.pop, volume_id, None)
                await stream.send(b"")
                while True:
                    result = await self._run(StandbyStep.FromString(await requests.get()))
                    await stream.send(result.SerializeToString())

        try:
            async with TaskGroup() as group:
                working = group.create_task(work())
                while (request := await stream.receive()) is not None:
                    await requests.put(request)
                working.cancel()
        except ExceptionGroup as errors:
            if all(isinstance(error, SwarmPyError) for error in errors.exceptions):
                raise errors.exceptions[0] from None
            raise

    async def serve_send(self, stream: TransferStream, subject: str) -> None:
        volume_id, parent_id = subject.partition("/")[0], subject.rpartition("/")[2]
        volume, snapshot_id = self._offered.get(volume_id, (None, ""))
        if volume is None or subject != send_subject(volume, snapshot_id, parent_id):
            raise Unavailable("the round has ended on the source")
        snapshots = self._runtime.volume_snapshots
        if parent_id and parent_id not in await snapshots.snapshots(volume_id):
            raise PermissionDenied(f"the source has no snapshot {parent_id!r}")
        await snapshots.send(volume, snapshot_id, parent_id, stream)

    async def _run(self, step: StandbyStep) -> StandbyStepResult:
        snapshots, volume = self._runtime.volume_snapshots, step.volumes[0]
        match step.action:
            case pb.STANDBY_ACTION_PREPARE_SOURCE:
                return await self._prepare_source(volume, without_engine=step.without_engine)
            case pb.STANDBY_ACTION_PREPARE_STANDBY:
                await self._require_no_volume(volume)
                return await self._prepare(volume)
            case pb.STANDBY_ACTION_SNAPSHOT:
                snapshot = self._snapshot_without_engine if step.without_engine else self._snapshot
                await snapshot(step.volumes, step.id)
            case pb.STANDBY_ACTION_RECEIVE:
                sent_bytes = await self._receive_any(volume, step.id, step.parent_id)
                return StandbyStepResult(sent_bytes=sent_bytes)
            case pb.STANDBY_ACTION_REMOVE_SNAPSHOT:
                await snapshots.remove(volume.id, step.id)
            case pb.STANDBY_ACTION_DEMOTE:
                return StandbyStepResult(path=await self._demote(volume, step.id))
            case pb.STANDBY_ACTION_REMOVE_DIVERGED:
                await snapshots.remove_diverged(volume.id, step.id)
            case pb.STANDBY_ACTION_RELEASE:
                if volume.id in await snapshots.stored():
                    await snapshots.release(volume.id)
            case _:
                raise WrongState(
                    f"the node does not know standby step {step.action}",
                    remedy="upgrade it (docs/operations/upgrades.md)",
                )
        return StandbyStepResult()

    async def _prepare_source(self, volume: Volume, *, without_engine: bool) -> StandbyStepResult:
        if without_engine:  # the snapshot verifies the identity
            snapshot_ids = await self._runtime.volume_snapshots.snapshots(volume.id)
            return StandbyStepResult(pool=volume.standby.source_pool, snapshot_ids=snapshot_ids)
        await self._require_identity(volume)
        return await self._prepare(volume)

    async def _prepare(self, volume: Volume) -> StandbyStepResult:
        snapshots = self._runtime.volume_snapshots
        pool = await snapshots.prepare(volume)
        return StandbyStepResult(pool=pool, snapshot_ids=await snapshots.snapshots(volume.id))

    async def _require_identity(self, volume: Volume) -> None:
        found = await self._runtime.volume_identity(engine_name(volume))
        if problem := mismatch(volume.identity, found):
            self._inventory_due.set()
            raise WrongState(
                f"the data of volume {volume.spec.name!r} {problem}", remedy="see swarmpy status"
            )

    async def _require_no_volume(self, volume: Volume) -> None:
        """A failover could not create the volume in the engine."""
        if await self._runtime.volume_identity(name := engine_name(volume)):
            raise AlreadyExists(
                f"its engine already has a volume {name}",
                remedy="a standby needs its own engine; if that volume is outdated and can be "
                f"lost, run there: docker volume rm {name}",
            )

    async def _snapshot(self, volumes: Sequence[Volume], snapshot_id: str) -> None:
        """Snapshot the volumes at one instant. A single snapshot is atomic without a pause."""
        async with AsyncExitStack() as stack:
            if len(volumes) > 1:
                await stack.enter_async_context(self._runtime.paused(volumes, PAUSE_LIMIT_S))
            for volume in volumes:
                await self._runtime.volume_snapshots.create(volume, snapshot_id)
        for volume in volumes:
            await self._require_identity(volume)
            self._offered[volume.id] = volume, snapshot_id

    async def _snapshot_without_engine(self, volumes: Sequence[Volume], snapshot_id: str) -> None:
        """Nothing can pause the containers, so several volumes must be unused throughout."""
        unused_since_s = self._unused_since_s(volumes)
        if len(volumes) > 1 and None in unused_since_s:
            raise Unavailable(
                "its engine does not respond, so it cannot pause the containers of several volumes",
                remedy=ENGINE_REMEDY,
            )
        for volume in volumes:
            await self._runtime.volume_snapshots.create_without_engine(volume, snapshot_id)
        if len(volumes) > 1 and self._unused_since_s(volumes) != unused_since_s:
            raise Unavailable("a container may have started between the snapshots")
        for volume in volumes:
            self._offered[volume.id] = volume, snapshot_id

    def _unused_since_s(self, volumes: Sequence[Volume]) -> list[float | None]:
        leases = self._leases
        return [None if leases is None else leases.unused_since_s(one.id) for one in volumes]

    async def _receive_any(self, volume: Volume, snapshot_id: str, parent_id: str) -> int:
        """Receive the changes since a parent or, if they cannot be applied, the whole snapshot."""
        try:
            return await self._receive(volume, snapshot_id, parent_id)
        except StorageCorrupt as error:
            if not parent_id:
                raise
            log.warning("standby_copied_in_full", volume=volume.spec.name, reason=error.message)
        return await self._receive(volume, snapshot_id, "")

    async def _receive(self, volume: Volume, snapshot_id: str, parent_id: str) -> int:
        subject = send_subject(volume, snapshot_id, parent_id)
        async with self._transfers.open(volume.node_ids[0], SEND, subject) as stream:
            snapshots = self._runtime.volume_snapshots
            return await snapshots.receive(volume, snapshot_id, _StallLimit(stream))

    async def _demote(self, volume: Volume, copy_id: str) -> str:
        found = await self._runtime.volume_identity(engine_name(volume))
        if found and found == volume.identity:
            raise WrongState(f"the node has the current data of volume {volume.spec.name!r}")
        path = await self._runtime.volume_snapshots.demote(volume, copy_id)
        self._inventory_due.set()
        log.info("volume_demoted", volume=volume.spec.name, path=str(path or ""))
        return str(path or "")


class _StallLimit:
    """A stream whose `receive` fails after STALL_S."""

    def __init__(self, stream: TransferStream) -> None:
        self._stream = stream
        self.send, self.end = stream.send, stream.end

    async def receive(self) -> bytes | None:
        try:
            async with asyncio.timeout(STALL_S):
                return await self._stream.receive()
        except TimeoutError:
            raise TimedOut(
                f"the source sent nothing for {STALL_S:g} s",
                remedy="check the connection between the nodes: swarmpy net doctor",
            ) from None
