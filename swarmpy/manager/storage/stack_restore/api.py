"""Starts and cancels the restores of stacks. A swarm without one loads none of their code."""

# ruff: noqa: PLC0415

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from swarmpy.errors import InUse, WrongState
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.keyed_jobs import KeyedJob, run_keyed_jobs
from swarmpy.manager.storage.stack_restore.admission import is_committed
from swarmpy.pb.control_pb2 import RestoreStackResponse
from swarmpy.pb.stack_restore_pb2 import (
    CancelStackRestoreRequest,
    RestoreStackRequest,
    StackRestore,
)
from swarmpy.store.transaction import Transaction

if TYPE_CHECKING:
    from swarmpy.manager.leader import LeaderState


class StackRestores:
    def __init__(self, ctx: ManagerContext, leader_state: Callable[[], LeaderState]) -> None:
        self._ctx = ctx
        self._leader_state = leader_state

    async def restore_stack(self, request: RestoreStackRequest) -> RestoreStackResponse:
        from swarmpy.manager.storage.stack_restore.plan import plan_and_begin

        return await plan_and_begin(self._ctx, self._leader_state(), request)

    async def cancel_stack_restore(self, request: CancelStackRestoreRequest) -> StackRestore:
        """End a restore, and start what it has stopped.

        Raises:
            WrongState: the stack has no restore.
            InUse: the restore is past its commit point.
        """
        from swarmpy.manager.storage.stack_restore.transitions import finish

        def decide(tx: Transaction) -> StackRestore:
            stack = tx.view.stacks.resolve(request.stack)
            if not stack.HasField("restore"):
                raise WrongState(f"stack {stack.name!r} is not being restored")
            if is_committed(stack):
                raise InUse(
                    f"the restore of stack {stack.name!r} is already replacing the data",
                    remedy="wait for it; if it cannot continue, swarmpy status says why",
                )
            finish(self._ctx, tx, stack, WrongState("the restore was cancelled"))
            return stack.restore

        return await self._ctx.write(decide)


async def run_stack_restores(ctx: ManagerContext, leader: LeaderState) -> None:
    """Run one job for each stack with a restore, until cancelled."""

    def jobs() -> Iterator[KeyedJob]:
        for stack in ctx.store.view.stacks.by("has_restore", "yes"):
            from swarmpy.manager.storage.stack_restore.job import StackRestoreJob

            yield stack.restore.id, StackRestoreJob(ctx, leader, stack).run

    await run_keyed_jobs(ctx.store, "stacks", jobs, "stack restore")
