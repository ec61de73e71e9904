"""The restore points of a stack, and the actions that make and restore one."""

from functools import partial

from swarmpy.client.client import Client
from swarmpy.core.auth.rbac import needed_to_deploy
from swarmpy.core.findings.consent import Consent
from swarmpy.core.model.events import format_utc_time
from swarmpy.core.storage.restore_points.tags import trigger_name
from swarmpy.dashboard.plans import Plan, plan_of_findings, planned_changes
from swarmpy.dashboard.seen import seen_stack
from swarmpy.dashboard.status import Status
from swarmpy.dashboard.views import (
    Field,
    Json,
    Offer,
    Params,
    View,
    ViewContext,
    paged,
    permitted,
)
from swarmpy.errors import StateConflict
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import Stack
from swarmpy.pb.restore_points_pb2 import RestorePoint
from swarmpy.pb.stack_restore_pb2 import (
    STACK_RESTORE_PHASE_DOWNLOADING,
    STACK_RESTORE_PHASE_REPLACING,
    STACK_RESTORE_PHASE_SAVING,
    StackRestore,
)
from swarmpy.rpc.call_warnings import reported_to

REFRESH_S = 300.0
"""Each listing runs restic on the leader. The page also lists again when there is a new point."""
THROTTLE_S = 15.0
OUTCOME_SHOWN_MS = 3600_000
STEPS = {
    STACK_RESTORE_PHASE_DOWNLOADING: "Downloading the data. The stack keeps running.",
    STACK_RESTORE_PHASE_SAVING: "Stopping the stack. Its data has not been replaced yet.",
    STACK_RESTORE_PHASE_REPLACING: "Replacing the data.",
}


def _needed_to_restore(stack: str) -> list[AccessQuestion]:
    resource = "persistentvolumeclaims/restore"
    return [
        *needed_to_deploy(stack),
        AccessQuestion(verb="create", resource=resource, namespace=stack),
    ]


def restore_offer(stack: Stack, point_id: str) -> Offer:
    """The list of restore points sets the parameter `point` for each of its rows."""
    return Offer(
        "restore_stack",
        "Restore",
        {"name": stack.name, "point": point_id},
        _needed_to_restore(stack.name),
        confirm="The stack runs during the download. Then it stops, and its current data is saved "
        "as a restore point, with which you can undo this restore.",
        danger=True,
        fields=[
            Field("data_only", "Restore only the data, and keep the current revision", "checkbox"),
            Field("repeated", "Type the stack's name to confirm", "repeat"),
        ],
        seen=seen_stack(stack),
    )


async def backup_summary(ctx: ViewContext, stack: Stack) -> Json | None:
    """Return what a stack's page needs for its restore points, or None if it shows none."""
    status = stack.backup_status
    read = AccessQuestion(verb="list", resource="persistentvolumeclaims", namespace=stack.name)
    if not (stack.HasField("backup") or status.snapshot_id) or not await ctx.may_read(read):
        return None
    offer = Offer(
        "back_up_stack",
        "Back up now",
        {"name": stack.name},
        AccessQuestion(
            verb="create", resource="persistentvolumeclaims/backup", namespace=stack.name
        ),
        confirm="The containers that mount its data are paused while the last changes are copied.",
    )
    return {
        "name": stack.name,
        "last_id": status.snapshot_id,
        "undo_id": stack.last_restore.undo_point_id,
        "error": status.error,
        "restore_offers": await permitted(ctx, stack.name, [restore_offer(stack, "")]),
        "offers": await permitted(ctx, stack.name, [offer]),
    }


async def restore_notice(ctx: ViewContext, stack: Stack) -> Json | None:
    """Describe the restore that is running or has just ended, if there is one."""
    if not stack.HasField("restore"):
        if ctx.now_ms - stack.last_restore.finished_at_ms > OUTCOME_SHOWN_MS:
            return None
        return {"status": _outcome(stack.last_restore), "offers": []}
    cancellation = Offer(
        "cancel_restore", "Cancel the restore", {"name": stack.name}, _needed_to_restore(stack.name)
    )
    offers = [] if stack.restore.phase == STACK_RESTORE_PHASE_REPLACING else [cancellation]
    return {"status": _progress(stack.restore), "offers": await permitted(ctx, stack.name, offers)}


def _progress(state: StackRestore) -> Status:
    label = f"Restoring the data from {format_utc_time(state.at_ms)}"
    if state.error:
        return Status(label, "warn", f"Trying again: {_error_text(state)}")
    return Status(label, "info", STEPS.get(state.phase, ""))


def _outcome(state: StackRestore) -> Status:
    if state.error:
        return Status("The data was not restored", "warn", _error_text(state))
    label = f"Restored the data from {format_utc_time(state.at_ms)}"
    if state.undo_point_id:
        return Status(label, "ok", f"To undo this, restore the point {state.undo_point_id}.")
    return Status(label, "warn", "The previous data was not saved, so this cannot be undone.")


def _error_text(state: StackRestore) -> str:
    return "; ".join(filter(None, (state.error, state.remedy)))


def _row(point: RestorePoint) -> Json:
    return {
        "id": point.id,
        "at_ms": point.at_ms,
        "trigger": trigger_name(point),
        "revision": point.revision,
        "data": [member.key for member in point.members],
    }


async def restore_points(ctx: ViewContext) -> Json:
    """List a stack's restore points, newest first."""
    points = await ctx.client.restore_points(ctx.params.reference("name"))
    return await paged(ctx, points[::-1], _row, lambda point: f"{point.id} {trigger_name(point)}")


async def back_up(client: Client, params: Params) -> Json:
    point = await client.backup_stack(params.reference("name"))
    return {"message": f"Saved restore point {point.id} of {point.stack}"}


async def plan_restore(client: Client, params: Params) -> Plan:
    found: list[Finding] = []
    with reported_to(found.append):
        planned = await client.restore_stack(
            params.reference("name"),
            params.reference("point"),
            data_only=params.flag("data_only"),
            dry_run=True,
        )
    plan = plan_of_findings(found, Consent())
    plan.risks += (f"the restore is incomplete: {text}" for text in planned.obstacles)
    volumes = ", ".join(one.volume for one in planned.restore.volumes)
    since = format_utc_time(planned.restore.at_ms)
    plan.warnings.insert(0, f"all writes to {volumes} since {since} will be lost")
    if revision := planned.restore.revision:
        plan.notes.append(f"The stack returns to revision {revision}.")
    else:
        plan.notes.append("The stack keeps its current revision.")
    plan.changes = planned_changes(planned.changes)
    plan.params["obstacles"] = "; ".join(planned.obstacles)
    plan.params["base_revision"] = planned.base_revision
    return plan


async def restore(client: Client, params: Params) -> Json:
    """Start a restore, unless it has other obstacles than those that the user has accepted."""
    name = params.confirmed("name")
    request = partial(
        client.restore_stack,
        name,
        params.reference("point"),
        data_only=params.flag("data_only"),
        base_revision=params.number("base_revision", 0),
    )
    obstacles = "; ".join((await request(dry_run=True)).obstacles)
    if obstacles != params.text("obstacles", ""):
        raise StateConflict(
            f"nothing was restored, because stack {name!r} has changed since the plan",
            remedy="check the new plan",
        )
    await request(allow_incomplete=bool(obstacles), force=True, wait=False)
    return {"message": f"Restoring {name}"}


async def cancel(client: Client, params: Params) -> Json:
    name = params.reference("name")
    await client.cancel_stack_restore(name)
    return {"message": f"Cancelled the restore of {name}; its data is unchanged"}


VIEWS = {"restore_points": View(restore_points, (), REFRESH_S, THROTTLE_S)}
ACTIONS = {"back_up_stack": back_up, "restore_stack": restore, "cancel_restore": cancel}
PLANS = {"restore_stack": plan_restore}
