"""Starts and cancels the restores of stacks. A swarm without one loads none of their code."""

# ruff: noqa: PLC0415

from collections.abc import Callable

from swarmpy.errors import InUse, WrongState
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.leader import LeaderState
from swarmpy.manager.storage.stack_restore.admission import is_committed
from swarmpy.pb.control_pb2 import RestoreStackResponse
from swarmpy.pb.stack_restore_pb2 import (
    CancelStackRestoreRequest,
    RestoreStackRequest,
    StackRestore,
)
from swarmpy.store.transaction import Transaction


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
