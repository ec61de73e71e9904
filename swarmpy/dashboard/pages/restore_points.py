"""The restore points of a stack, and the action that makes one."""

from __future__ import annotations

from swarmpy.client.client import Client
from swarmpy.core.storage.restore_points.tags import trigger_name
from swarmpy.dashboard.views import Json, Offer, Params, View, ViewContext, paged, permitted
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.objects_pb2 import Stack
from swarmpy.pb.restore_points_pb2 import RestorePoint

REFRESH_S = 300.0
"""Each listing runs restic on the leader. The page also lists again when there is a new point."""
THROTTLE_S = 15.0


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
        "error": status.error,
        "offers": await permitted(ctx, stack.name, [offer]),
    }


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


VIEWS = {"restore_points": View(restore_points, (), REFRESH_S, THROTTLE_S)}
ACTIONS = {"back_up_stack": back_up}
