"""Makes one restore point: captures the members, pins the revision, and uploads the copies."""

import asyncio
from collections.abc import Mapping
from contextlib import AsyncExitStack
from typing import Final

from swarmpy.concurrency.task_group import raising_first_error
from swarmpy.core.release.composition import current_release
from swarmpy.core.storage.backups.repositories import find_repository
from swarmpy.core.storage.backups.snapshots import sequence_tags
from swarmpy.core.storage.backups.source import source_node, without_command
from swarmpy.core.storage.backups.transfers import pause_limit_s
from swarmpy.core.storage.restore_points.tags import member_tags, revision_ids
from swarmpy.errors import InUse, SwarmPyError, WrongState
from swarmpy.manager.brokers.transfer import TransferBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.deploy.history.stack_revisions import state_of
from swarmpy.manager.deploy.history.stored import revisions_of
from swarmpy.manager.storage.backups.attempt import BackupAttempts, BackupOptions, nodes_of
from swarmpy.manager.storage.restore_points.capture import Capture
from swarmpy.manager.storage.restore_points.members import stack_data
from swarmpy.pb.objects_pb2 import Stack
from swarmpy.pb.restore_points_pb2 import (
    RESTORE_POINT_TRIGGER_SCHEDULE,
    RestorePoint,
    RestorePointMember,
    RestorePointTrigger,
)
from swarmpy.pb.volume_archive_pb2 import CaptureJob
from swarmpy.store.transaction import Transaction

SCHEDULED_WAIT_S: Final = 30.0
"""The members wait for a scheduled set, so it waits only this long for the backup of one."""


class SetAttempt:
    def __init__(
        self,
        ctx: ManagerContext,
        attempts: BackupAttempts,
        stack: Stack,
        trigger: RestorePointTrigger.ValueType,
        hold_id: str,
    ) -> None:
        """Raises NotFound without a repository, and WrongState if the set would be empty."""
        view = ctx.store.view
        self._ctx = ctx
        self._attempts = attempts
        self._stack = stack
        self._hold_id = hold_id
        self._repository = find_repository(view.repositories, stack.backup.policy.repository)
        data = stack_data(view, stack, hold_id)
        if not data.members:
            reasons = "".join(f"; {key}: {reason}" for key, reason in data.outside.items())
            raise WrongState(
                f"stack {stack.name} has no data for a restore point{reasons}",
                remedy="a restore point has the data under the file's top-level x-swarmpy.backup",
            )
        self._members = data.members
        self._is_captured = False
        self._sequence_tags: dict[str, str] = {}
        """Those of the capture, which all members get however late their uploads begin."""
        self._point = RestorePoint(
            id=ctx.ids.new_id(), stack=stack.name, repository=self._repository.name, trigger=trigger
        )
        for key, volume in data.members.items():
            self._point.members.add(key=key, volume=volume.spec.name)

    async def run(
        self,
        transfers: TransferBroker,
        pause_locks: Mapping[str, asyncio.Lock],
    ) -> RestorePoint:
        """Return the point. If one upload fails, the others finish before its error is raised."""
        capture = Capture(self._ctx, pause_locks)
        volumes = self._members.values()
        async with AsyncExitStack() as resources:
            async with self._attempts.unless_overtaken(volumes, self._repository, self._hold_id):
                await self._wait_for_running_backups()
                locks = await self._lock_members(resources)
                jobs = self._jobs()
                async with self._attempts.node_slots(jobs):
                    await capture.start(transfers, jobs, resources)
                    await capture.run()
            self._describe(capture)
            await self._ctx.write(self._pin_revisions)
            self._is_captured = True
            async with raising_first_error() as group:
                uploads = [
                    group.create_task(self._upload(member, locks[member.key]))
                    for member in self._point.members
                ]
        for upload in uploads:
            if error := upload.result():
                raise error
        return self._point

    async def save_separately(self) -> list[str]:
        """After a failure, back up each member alone. Return the keys of those that are saved."""
        saved = [member.key for member in self._point.members if member.HasField("snapshot")]
        if self._is_captured:
            return saved  # each member has had its attempt
        for key, volume in self._members.items():
            try:
                await self._attempts.run(volume, self._repository, BackupOptions(is_manual=True))
            except SwarmPyError:
                continue  # the volume's status and events have the reason
            saved.append(key)
        return saved

    async def _wait_for_running_backups(self) -> None:
        """Hold no lock meanwhile, which would delay the backups of the other members."""
        is_scheduled = self._point.trigger == RESTORE_POINT_TRIGGER_SCHEDULE
        for key, volume in self._members.items():
            try:
                async with asyncio.timeout(SCHEDULED_WAIT_S if is_scheduled else None):
                    async with self._attempts.volume_lock(volume):
                        pass
            except TimeoutError:
                raise InUse(f"an earlier backup of {key} is still running") from None

    async def _lock_members(self, resources: AsyncExitStack) -> dict[str, AsyncExitStack]:
        """Return each member's lock by key, so that it can be released after its own upload."""
        locks = {}
        for key, volume in sorted(self._members.items(), key=lambda item: item[1].id):
            locks[key] = await resources.enter_async_context(AsyncExitStack())
            await locks[key].enter_async_context(self._attempts.volume_lock(volume))
        return locks

    def _jobs(self) -> dict[str, CaptureJob]:
        """Return the job of each node. Raises WrongState if one cannot take part."""
        view = self._ctx.store.view
        jobs: dict[str, CaptureJob] = {}
        for member in self._members.values():
            volume = view.volumes.get(member.id)
            node = source_node(volume, nodes_of(view, volume))
            if node.id not in jobs:
                jobs[node.id] = CaptureJob(
                    id=self._point.id,
                    access=self._repository.access,
                    set_size=len(self._members),
                    pause_limit_s=pause_limit_s(self._stack.backup.policy),
                )
            jobs[node.id].volumes.append(without_command(volume))
        return jobs

    def _describe(self, capture: Capture) -> None:
        """Complete the point from the stack's state. Raises InUse if it has got further data."""
        view = self._ctx.store.view
        stack = view.stacks.get(self._stack.id)
        captured_ids = {volume.id for volume in self._members.values()}
        for key, volume in stack_data(view, stack, self._hold_id).members.items():
            if volume.id not in captured_ids:
                raise InUse(f"{key} was added during the backup", remedy="repeat the command")
        revisions = revisions_of(view, stack.id)
        revision, returned = current_release(revisions, state_of(view, stack.id))
        ids = {row.number: row.id for row in revisions}
        self._point.returned.SetInParent()
        self._point.returned.revision_ids.update(
            {name: ids[number] for name, number in returned.items() if number in ids}
        )
        self._point.at_ms = capture.at_ms
        self._point.paused_s = capture.paused_s
        self._sequence_tags = sequence_tags(view.index, view.cluster.raft_log)
        self._point.revision = revision.number
        self._point.revision_id = revision.id

    def _pin_revisions(self, tx: Transaction) -> None:
        point = self._point
        with tx.stacks.edit(self._stack.id) as stack:
            pins = {
                x.revision_id: x for x in stack.revision_pins if x.repository == point.repository
            }
            for key in sorted(revision_ids(point)):
                if key not in pins:
                    pins[key] = stack.revision_pins.add(
                        revision_id=key, repository=point.repository
                    )
                pins[key].at_ms = point.at_ms

    async def _upload(
        self, member: RestorePointMember, lock: AsyncExitStack
    ) -> SwarmPyError | None:
        point = self._point
        options = BackupOptions(
            is_manual=point.trigger != RESTORE_POINT_TRIGGER_SCHEDULE,
            hold_id=self._hold_id,
            capture_id=point.id,
            captured_at_ms=point.at_ms,
            tags=member_tags(point, member.key) | self._sequence_tags,
        )
        try:
            async with lock:
                volume = self._members[member.key]
                result = await self._attempts.run_locked(volume, self._repository, options)
        except SwarmPyError as error:
            return error
        member.snapshot.CopyFrom(result.snapshot)
        return None
