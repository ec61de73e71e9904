"""Keeps commands from changing a stack while it is being restored."""

from swarmpy.errors import InUse
from swarmpy.pb.objects_pb2 import Stack
from swarmpy.pb.stack_restore_pb2 import STACK_RESTORE_PHASE_REPLACING
from swarmpy.store.transaction import Transaction


def is_committed(stack: Stack) -> bool:
    return stack.restore.phase == STACK_RESTORE_PHASE_REPLACING


def reject_if_restoring(stack: Stack) -> None:
    if not stack.HasField("restore"):
        return
    remedy = "repeat the command when the restore has finished"
    if not is_committed(stack):
        remedy += f", or cancel it: swarmpy stack restore {stack.name} --cancel"
    raise InUse(f"stack {stack.name!r} is being restored", remedy=remedy)


def protect_restores(tx: Transaction) -> None:
    """Raise InUse if a command deploys, changes or starts a workload of such a stack."""
    stack_ids = {row.stack_id for _, row in tx.stack_revisions.written()}
    for table in (tx.services, tx.cron_jobs):
        stack_ids.update(row.stack_id for _, row in table.written() if not row.removing)
    for stack_id in stack_ids:
        if stack_id and (stack := tx.stacks.find(stack_id)):
            reject_if_restoring(stack)
