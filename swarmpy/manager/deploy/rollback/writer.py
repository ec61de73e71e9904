"""Writes a part of an automatic rollback, with the current permissions of the deployer."""

from dataclasses import replace
from functools import partial

from swarmpy.core.auth.audit import ADMINISTRATOR
from swarmpy.errors import (
    Conflict,
    NotFound,
    NotLeader,
    OutcomeUnknown,
    StateConflict,
    StorageFull,
    SwarmPyError,
)
from swarmpy.manager.brokers.storage import StorageBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.deploy.history.route_versions import route_changes
from swarmpy.manager.deploy.history.stored import releases_of
from swarmpy.manager.deploy.rollback.restoration import Attempt, Restoration
from swarmpy.manager.deploy.stack_changes import StackChanges
from swarmpy.manager.kubernetes.permissions import acting_as
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.manager.storage.binds import inspect_and_plan, needs_plan
from swarmpy.pb.objects_pb2 import KubernetesAuthor
from swarmpy.rpc.call_warnings import reported_to
from swarmpy.store.transaction import Transaction

RETRY_S = 1.0


async def restore(
    ctx: ManagerContext, broker: StorageBroker, restoration: Restoration
) -> Attempt | None:
    """Return the result of the write, or None if it has to be tried again."""
    revision = ctx.store.view.stack_revisions.find(restoration.revision_id)
    if revision is None:
        return None
    user = "" if revision.deployed_by == ADMINISTRATOR else revision.deployed_by
    try:
        # The findings were reported when the restored revision was deployed.
        with acting_as(KubernetesAuthor(user=user), None), reported_to(lambda _: None):
            located = await _with_nodes(ctx, broker, restoration)
            await ctx.write(partial(_write, ctx, revision.stack_id, located))
    except Conflict, NotLeader, OutcomeUnknown, StorageFull:
        await ctx.clock.sleep(RETRY_S)
        return None
    except SwarmPyError as error:
        return Attempt(restoration, error.message)
    return Attempt(restoration)


async def _with_nodes(
    ctx: ManagerContext, broker: StorageBroker, restoration: Restoration
) -> Restoration:
    """Find the nodes of its bind mounts and devices. A missing directory is not created."""
    if not needs_plan(restoration.spec, ()):
        return restoration
    find = volume_finder(ctx.store.view)
    binds = await inspect_and_plan(ctx, broker, restoration.spec, (), find, file=None)
    if missing := sorted(path for paths in binds.create.values() for path in paths):
        raise NotFound(f"no node has {missing[0]}")
    return replace(restoration, spec=binds.spec)


def _write(ctx: ManagerContext, stack_id: str, restoration: Restoration, tx: Transaction) -> None:
    newest_ids = [row.id for row in releases_of(tx.view, stack_id)[-1:]]
    if newest_ids != [restoration.revision_id] or tx.view.stacks.get(stack_id).removing:
        raise StateConflict("the stack has changed")
    StackChanges(ctx, tx, "restored").restore(stack_id, restoration)
    # The newest revision does not list them, and the next deployment must be able to remove them.
    tables = map(tx.table, ("services", "networks", "routes", "cron_jobs"))
    ids = {row.id for table in tables for _, row in table.written() if row.stack_id == stack_id}
    with tx.stacks.edit(stack_id) as stack:
        stack.dropped.ids[:] = sorted({*stack.dropped.ids, *ids})
    apply_actions(tx, route_changes(tx, stack_id), ctx.ids, ctx.now_ms)
