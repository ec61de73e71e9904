"""Makes and lists the restore points of stacks, and follows their schedules."""

import asyncio
from collections import defaultdict
from copy import deepcopy
from functools import partial
from typing import Final

import structlog

from swarmpy.core.model.events import stack_event
from swarmpy.core.storage.backups.order import oldest_first
from swarmpy.core.storage.backups.repositories import find_repository
from swarmpy.core.storage.backups.schedule import (
    busy_reason,
    record_attempt,
    set_schedule,
)
from swarmpy.core.storage.backups.transfers import pause_limit_s
from swarmpy.core.storage.restore_points.decisions import PauseTooLong, predicted_failure
from swarmpy.core.storage.restore_points.tags import (
    point_position,
    point_selector,
    restore_points,
    trigger_name,
)
from swarmpy.errors import NotFound, NotLeader, SwarmPyError
from swarmpy.manager.auth.namespaces import Namespaces
from swarmpy.manager.brokers.transfer import TransferBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.storage.backups.attempt import BackupAttempts
from swarmpy.manager.storage.backups.listing import list_snapshots
from swarmpy.manager.storage.restore_points.attempt import SetAttempt
from swarmpy.manager.storage.restore_points.members import stack_data
from swarmpy.pb.backups_pb2 import BackupProgress, BackupStatus, Repository, VolumeSnapshot
from swarmpy.pb.objects_pb2 import Stack
from swarmpy.pb.restore_points_pb2 import (
    RESTORE_POINT_TRIGGER_MANUAL,
    RESTORE_POINT_TRIGGER_SCHEDULE,
    RestorePoint,
    RestorePointTrigger,
)
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

log = structlog.get_logger()

CONCURRENT_LISTINGS: Final = 2
"""Each listing is a restic process on the leader."""
POSTPONE_S: Final = 10.0
"""How soon a due set is considered again if none of its members can be saved now."""


class RestorePoints:
    def __init__(
        self, ctx: ManagerContext, transfers: TransferBroker, attempts: BackupAttempts
    ) -> None:
        self._ctx = ctx
        self._transfers = transfers
        self._attempts = attempts
        self._pause_locks = defaultdict[str, asyncio.Lock](asyncio.Lock)
        self._listings = asyncio.Semaphore(CONCURRENT_LISTINGS)

    async def create(
        self,
        stack_name: str,
        trigger: RestorePointTrigger.ValueType,
        *,
        hold_id: str = "",
    ) -> RestorePoint:
        """Make a restore point now. The call may be cancelled.

        The stack's volumes that `hold_id` holds are members, whatever their settings.
        If a manual one fails, the members are saved separately, and the error says so.

        Raises:
            NotFound: there is no such stack, or no repository.
            InUse: a member is being moved, restored or removed.
            SwarmPyError: why the set is empty or incomplete.
        """
        stack = self._ctx.store.view.stacks.resolve(stack_name)
        attempt = SetAttempt(self._ctx, self._attempts, stack, trigger, hold_id)
        try:
            point = await attempt.run(self._transfers, self._pause_locks)
        except NotLeader:
            raise
        except SwarmPyError as error:
            if trigger == RESTORE_POINT_TRIGGER_MANUAL:
                saved = ", ".join(await attempt.save_separately())
                outcome = f"saved separately instead: {saved}" if saved else "nothing was saved"
                error.message = f"made no restore point of {stack.name}: {error.message}; {outcome}"
            raise
        log.info("restore_point_created", stack=stack.name, id=point.id)
        await self._ctx.write(partial(self._record_success, stack.id, point))
        return point

    async def list(self, stack_name: str, *, needs_newest: bool = False) -> list[RestorePoint]:
        """Return the points of all stacks that have had this name, oldest first.

        They include those of other swarms. If an earlier repository of the stack cannot be read,
        the caller gets a warning. An unreadable snapshot causes one too, or with `needs_newest`,
        StorageCorrupt.
        """
        points = []
        selector = point_selector(stack_name)
        for index, row in enumerate(_repositories_of(self._ctx.store.view, stack_name)):
            try:
                async with self._listings:
                    listing = await list_snapshots(self._ctx, row, selector)
            except SwarmPyError as error:
                if index == 0:
                    raise
                warn(f"the restore points in {row.name} are not listed: {error.message}")
            else:
                if needs_newest:
                    command = f"swarmpy stack backup {stack_name} --list"
                    listing.require_complete(f"name a restore point from {command}")
                listing.warn_if_incomplete()
                readable = listing.for_caller(self._ctx.store.view, stack_name).snapshots
                points += restore_points(readable, row.name)
        return oldest_first(points, point_position)

    async def update_schedule(self, stack: Stack) -> bool:
        """Let a stack's status follow its setting. Return whether that has changed it."""
        if self._planned(stack) == stack.backup_status:
            return False
        await self._ctx.write(partial(self._update_status, stack.id))
        return True

    async def create_scheduled(self, stack: Stack) -> None:
        """Make the set that is due. A stored failure lets each member follow its own schedule."""
        ctx = self._ctx
        members = stack_data(ctx.store.view, stack).members.values()
        if all(busy_reason(member) or member.backup.is_blocked for member in members):
            await ctx.clock.sleep(POSTPONE_S)
            return
        failure: SwarmPyError | None = predicted_failure(stack, members)
        if failure is None:
            try:
                await self.create(stack.name, RESTORE_POINT_TRIGGER_SCHEDULE)
            except SwarmPyError as error:
                failure = error
        if failure is not None:
            log.warning("restore_point_failed", stack=stack.name, error=failure.message)
            await ctx.write(partial(self._record_failure, stack.id, failure))

    def _planned(self, stack: Stack) -> BackupStatus:
        status = deepcopy(stack.backup_status)
        policy = stack.backup.policy if stack.HasField("backup") else None
        set_schedule(status, policy, None, self._ctx.now_ms)
        return status

    def _update_status(self, stack_id: str, tx: Transaction) -> None:
        with tx.stacks.edit(stack_id) as stack:
            stack.backup_status.CopyFrom(self._planned(stack))

    def _record_success(self, stack_id: str, point: RestorePoint, tx: Transaction) -> None:
        ctx = self._ctx
        before = tx.view.stacks.get(stack_id)
        snapshot = VolumeSnapshot(id=point.id, at_ms=point.at_ms, repository=point.repository)
        outcome = BackupProgress(snapshot=snapshot, paused_s=point.paused_s)
        with tx.stacks.edit(stack_id) as stack:
            record_attempt(stack.backup_status, outcome, point.at_ms, ctx.now_ms)
        # Routine backups would displace the other events.
        if point.trigger != RESTORE_POINT_TRIGGER_SCHEDULE or before.backup_status.error:
            message = (
                f"saved restore point {point.id} in {point.repository} ({trigger_name(point)})"
            )
            event = stack_event(before, "RestorePointCreated", message)
            apply_actions(tx, [event], ctx.ids, ctx.now_ms)

    def _record_failure(self, stack_id: str, error: SwarmPyError, tx: Transaction) -> None:
        ctx = self._ctx
        before = tx.view.stacks.get(stack_id)
        with tx.stacks.edit(stack_id) as stack:
            # The schedule counts from the failure, so that the members' backups precede a retry.
            record_attempt(stack.backup_status, error, ctx.now_ms, ctx.now_ms)
            if isinstance(error, PauseTooLong):
                stack.backup_status.paused_s = pause_limit_s(stack.backup.policy)
        if error.message != before.backup_status.error:
            message = f"its volumes are backed up separately: {error.message}"
            event = stack_event(before, "RestorePointFailed", message, warning=True)
            apply_actions(tx, [event], ctx.ids, ctx.now_ms)


def _repositories_of(view: View, stack_name: str) -> list[Repository]:
    """Return the repositories that may have a stack's points, the current one first."""
    stack = Namespaces(view).named(stack_name) or Stack()
    pinned = {pin.repository for pin in stack.revision_pins}
    earlier = [row for row in view.repositories if row.name in pinned or not stack.id]
    try:
        current = find_repository(view.repositories, stack.backup.policy.repository)
    except NotFound:
        if not earlier:
            raise
        return earlier
    return [current, *(row for row in earlier if row.id != current.id)]
